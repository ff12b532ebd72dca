//! The summaries of cluster health: `/api/overview`, and the diagnosis in `/api/problems`.

mod diagnosis;
mod facts;
mod problems;
#[cfg(test)]
mod tests;
mod tier;
mod tolerance;

use std::collections::BTreeMap;
use std::time::Duration;

use hyper::StatusCode;
use ottla_client::overview::{self, PartitionHealth, Survey};
use serde::Serialize;
use tokio::time::timeout;

use super::ApiError;
use crate::auth::ConsoleUser;
use crate::cluster_client::ClusterClient;
use crate::health::Node;
use crate::route::Shared;
pub(super) use facts::fetch_min_isr;

pub(super) fn routes() -> Vec<super::Route> {
    use super::{Call, Route};
    vec![
        Route::get(
            "/api/overview",
            "cluster health, brokers, quorum and unhealthy partitions; this node's traffic",
            |call: Call, _: super::Empty| async move { Ok(get(&call.shared, &call.caller).await) },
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
    min_isr: tokio::sync::Mutex<facts::MinIsrCache>,
    pub(super) histories: tokio::sync::Mutex<super::history::NodeHistories>,
}

/// The time limit for querying the cluster. It is short because the view refreshes periodically.
const QUERY_TIMEOUT: Duration = Duration::from_secs(4);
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
pub(super) async fn get(shared: &Shared, caller: &ConsoleUser) -> Overview {
    let mut sums = vec![0.0; TRAFFIC.len()];
    shared.node.measure(&mut |sample| {
        if let Some(at) = TRAFFIC.iter().position(|(_, name)| *name == sample.name)
            && !is_counted_elsewhere(&sample)
        {
            sums[at] += sample.value;
        }
    });
    let traffic = TRAFFIC.iter().zip(sums).map(|((name, _), sum)| (*name, sum as u64)).collect();
    let (cluster, error) = match query_cluster(shared, &caller.client_handle).await {
        Ok((view, controller)) => (Some(ClusterView::of(&view, controller)), None),
        Err(api_error) => (None, Some(api_error.why)),
    };
    Overview { user: caller.user.clone(), node: shared.node.status().into(), traffic, cluster, error }
}

/// Returns whether other samples of the family count the same events: the broker's total repeats its topics,
/// and `Fetch` includes both kinds of fetch.
fn is_counted_elsewhere(sample: &crate::MetricSample<'_>) -> bool {
    sample.labels.is_empty()
        || sample.labels.iter().any(|label| matches!(label, ("request", "FetchConsumer" | "FetchFollower")))
}

/// Queries the cluster. A request to a quorum that has just been lost blocks later requests on its
/// connection, so the client is discarded after an incomplete result.
async fn query_cluster(shared: &Shared, client_handle: &ClusterClient) -> Result<(Survey, bool), ApiError> {
    let is_led = shared.node.status().leader.is_some();
    let cluster = client_handle.cluster().await?;
    let view = timeout(QUERY_TIMEOUT, Survey::fetch_with(&cluster, is_led)).await;
    // A user who may not describe the quorum gets neither a quorum nor an error.
    let is_whole = |view: &Survey| view.quorum.is_some() == is_led || view.no_quorum.is_none();
    if !matches!(&view, Ok(Ok(view)) if is_whole(view)) {
        client_handle.forget().await;
    }
    let late = || ApiError::new(StatusCode::GATEWAY_TIMEOUT, "timed out waiting for the cluster");
    Ok((view.map_err(|_| late())??, cluster.of_controllers()))
}

impl ClusterView {
    fn of(view: &Survey, of_controllers: bool) -> ClusterView {
        let of_brokers = |count: usize| (!of_controllers).then_some(count);
        let troubles =
            view.troubles.iter().take(MAX_LISTED_PARTITIONS).map(|((topic, partition), trouble)| {
                let trouble = match trouble {
                    PartitionHealth::Offline => "offline",
                    PartitionHealth::UnderMinIsr => "under_min_isr",
                    PartitionHealth::UnderReplicated => "under_replicated",
                };
                UnhealthyPartition { topic: topic.clone(), partition: *partition, trouble }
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
