//! The summaries of cluster health: `/api/overview`, and the diagnosis in `/api/problems`.

mod diagnosis;
mod groups;

use std::collections::BTreeMap;
use std::time::Duration;

use hyper::StatusCode;
use ottla_client::overview::{self, MinIsrCache, PartitionHealth, Survey};
use serde::Serialize;
use tokio::time::timeout;

use super::{ApiError, Call, Empty, Route};
use crate::health::Node;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get(
            "/api/overview",
            "cluster health, brokers, quorum and unhealthy partitions; this node's traffic",
            get,
        ),
        Route::get(
            "/api/problems",
            "the cluster's problems, worst first; the failures that it survives; key figures",
            diagnosis::get,
        ),
    ]
}

/// The data that a user's overview keeps between requests.
#[derive(Default)]
pub(crate) struct OverviewCache {
    min_isr: MinIsrCache,
    pub(super) histories: tokio::sync::Mutex<super::history::NodeHistories>,
}

/// The time limit for querying the cluster. It is shorter than that of the routes.
const QUERY_TIMEOUT: Duration = Duration::from_secs(9);
/// The maximum number of unhealthy partitions listed.
const MAX_LISTED_PARTITIONS: usize = 100;

/// The node's traffic metrics, as `(JSON field, metric name)`.
const TRAFFIC: &[(&str, &str)] = &[
    ("messages_in", "kafka_server_brokertopicmetrics_messagesin_total"),
    ("bytes_in", "kafka_server_brokertopicmetrics_bytesin_total"),
    ("bytes_out", "kafka_server_brokertopicmetrics_bytesout_total"),
    ("requests", "kafka_network_requestmetrics_requests_total"),
    ("connections", "kafka_server_socket_server_metrics_connection_count"),
];

/// The node's status and traffic, and the cluster's health.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Overview {
    /// The logged-in user. Null if authentication is disabled.
    user: Option<String>,
    node: Node,
    traffic: BTreeMap<&'static str, u64>,
    cluster: Option<ClusterView>,
    /// The error, if the cluster could not be queried.
    error: Option<String>,
}

/// The cluster's health. On a controller-only node, which has no partition data, the fields that need it are
/// null.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct ClusterView {
    id: String,
    health: Option<&'static str>,
    complaints: Vec<String>,
    brokers: Vec<Broker>,
    quorum: Option<Quorum>,
    topics: Option<usize>,
    partitions: Option<usize>,
    offline: usize,
    under_min_isr: usize,
    under_replicated: usize,
    troubles: Vec<UnhealthyPartition>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "OverviewBroker"))]
struct Broker {
    id: i32,
    address: String,
    rack: Option<String>,
    is_fenced: bool,
    leads: usize,
    replicas: usize,
    behind: usize,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "OverviewQuorum"))]
struct Quorum {
    leader: i32,
    epoch: i32,
    high_watermark: i64,
    /// The number of further voter failures that the quorum tolerates.
    survives: Option<usize>,
    members: Vec<Member>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "OverviewMember"))]
struct Member {
    id: i32,
    votes: bool,
    lag: i64,
    caught_up_ms: i64,
    leads: bool,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct UnhealthyPartition {
    topic: String,
    partition: i32,
    trouble: &'static str,
}

/// Builds the overview. An unreachable cluster is reported in the `error` field rather than as a failure,
/// because the console must work during an outage.
async fn get(call: Call, _: Empty) -> Result<Overview, ApiError> {
    let mut sums = vec![0.0; TRAFFIC.len()];
    call.shared.node.measure(&mut |sample| {
        if let Some(at) = TRAFFIC.iter().position(|(_, name)| *name == sample.name)
            && !is_counted_elsewhere(&sample)
        {
            sums[at] += sample.value;
        }
    });
    let traffic = TRAFFIC.iter().zip(sums).map(|((name, _), sum)| (*name, sum as u64)).collect();
    let (survey, node) = tokio::join!(survey(&call), call.node());
    let (cluster, error) = match survey {
        Ok(survey) => (Some(ClusterView::of(&survey, !call.shared.node.status().is_broker)), None),
        Err(api_error) => (None, Some(api_error.why)),
    };
    Ok(Overview { user: call.caller.user.clone(), node, traffic, cluster, error })
}

/// Returns whether other samples of the family count the same events: the broker's total repeats its topics,
/// and `Fetch` includes both kinds of fetch.
fn is_counted_elsewhere(sample: &crate::MetricSample<'_>) -> bool {
    sample.labels.is_empty()
        || sample.labels.iter().any(|label| matches!(label, ("request", "FetchConsumer" | "FetchFollower")))
}

/// Queries the cluster. A request to a quorum that has just been lost blocks later requests on its
/// connection, so the client is discarded after an incomplete result.
async fn survey(call: &Call) -> Result<Survey, ApiError> {
    let survey = timeout(QUERY_TIMEOUT, async {
        let (cluster, own) = (call.cluster().await?, call.shared.node.status());
        Ok(Survey::fetch_on(&cluster, Some(&own), &call.caller.overview_cache.min_isr).await?)
    });
    let late = |_| Err(ApiError::new(StatusCode::GATEWAY_TIMEOUT, "timed out waiting for the cluster"));
    let survey = survey.await.unwrap_or_else(late);
    if !survey.as_ref().is_ok_and(|survey| survey.no_quorum.is_none()) {
        call.caller.client_handle.forget().await;
    }
    survey
}

impl ClusterView {
    fn of(view: &Survey, of_controllers: bool) -> ClusterView {
        let of_brokers = |count: usize| (!of_controllers).then_some(count);
        let troubles = view.troubles().take(MAX_LISTED_PARTITIONS).map(|(topic, partition, trouble)| {
            let trouble = match trouble {
                PartitionHealth::Offline => "offline",
                PartitionHealth::UnderMinIsr => "under_min_isr",
                PartitionHealth::UnderReplicated => "under_replicated",
            };
            UnhealthyPartition { topic: topic.to_owned(), partition, trouble }
        });
        ClusterView {
            id: view.cluster_id.clone(),
            health: (!of_controllers).then(|| view.health().as_str()),
            complaints: view.problems().into_iter().map(|(_, problem)| problem).collect(),
            brokers: view.brokers.iter().map(Broker::of).collect(),
            quorum: view.quorum.as_ref().map(|quorum| Quorum::of(quorum, view.survives())),
            topics: of_brokers(view.topics),
            partitions: of_brokers(view.partitions),
            offline: view.count(PartitionHealth::Offline),
            under_min_isr: view.count(PartitionHealth::UnderMinIsr),
            under_replicated: view.count(PartitionHealth::UnderReplicated),
            troubles: troubles.collect(),
        }
    }
}

impl Broker {
    fn of(broker: &overview::Broker) -> Broker {
        Broker {
            id: broker.id,
            address: broker.address.clone(),
            rack: broker.rack.clone(),
            is_fenced: broker.fenced,
            leads: broker.leads,
            replicas: broker.replicas,
            behind: broker.behind,
        }
    }
}

impl Quorum {
    fn of(quorum: &overview::Quorum, survives: Option<usize>) -> Quorum {
        let members = quorum.members.iter().map(|member| Member {
            id: member.id,
            votes: member.votes,
            lag: member.lag,
            caught_up_ms: member.caught_up_ms,
            leads: member.id == quorum.leader,
        });
        Quorum {
            leader: quorum.leader,
            epoch: quorum.epoch,
            high_watermark: quorum.high_watermark,
            survives,
            members: members.collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn controller_reports_no_partition_health() {
        assert_eq!(ClusterView::of(&Survey::default(), false).health, Some("healthy"));
        let cluster_view = ClusterView::of(&Survey::default(), true);
        assert_eq!((cluster_view.health, cluster_view.partitions), (None, None));
    }
}
