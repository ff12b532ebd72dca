//! `GET /api/nodes`: the brokers and controllers, the metadata quorum and the feature levels.

use std::collections::BTreeMap;
use std::time::Duration;

use hyper::StatusCode;
use ottla_base::sort::StableSort;
use ottla_client::overview::View;
use ottla_client::overview::reports;
use ottla_client::{Cluster, TaskSet};
use ottla_metadata::features::MetadataVersion;
use ottla_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use ottla_protocol::messages::{
    ApiVersionsRequest, DescribeQuorumRequest, DescribeQuorumResponse, MetadataResponse,
};
use ottla_status::report::{MissingNode, NodeReport, ScrubReport};
use serde::Serialize;
use tokio::time::timeout;

use super::check_code;
use super::log_dirs::{self, LogDir};
use crate::api::{ApiError, Call, Empty};

/// The time limit for the quorum and for each node. One that is down must not delay the others.
const NODE_TIMEOUT: Duration = Duration::from_secs(3);
/// A running node fetches the metadata log at least twice a second. After this many ms without, it is unreachable.
const SILENCE_MS: i64 = 5_000;

/// The nodes of the cluster.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct NodeList {
    /// Sorted by id.
    nodes: Vec<NodeRow>,
    /// Whether a controller-only node responds. It knows neither partitions nor the addresses of brokers.
    is_controller_view: bool,
    quorum: Option<NodeQuorum>,
    /// The reason why `quorum` is null.
    quorum_error: Option<String>,
    features: Vec<FeatureLevel>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
enum NodeRowState {
    Up,
    /// The controller has fenced the broker: it is stopped or starting.
    Fenced,
    /// The node does not respond, or does not fetch the metadata log.
    Unreachable,
    /// There is no quorum leader to report on this controller.
    #[default]
    Unknown,
}

/// A broker, a controller, or both. Fields that are unknown or do not apply are null.
#[derive(Default, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct NodeRow {
    id: i32,
    is_broker: bool,
    is_controller: bool,
    state: NodeRowState,
    address: Option<String>,
    rack: Option<String>,
    /// The Ottla release.
    version: Option<String>,
    uptime_ms: Option<u64>,
    scrub: Option<ScrubReport>,
    /// The reasons why it is not ready, and its warnings.
    notices: Vec<String>,
    /// The reason why a request for the version failed. Apache Kafka nodes do not report theirs.
    missing_report: Option<MissingNode>,
    /// The number of partitions that it leads.
    leaders: Option<usize>,
    replicas: Option<usize>,
    /// The number of its replicas that are not in the ISR.
    out_of_sync: Option<usize>,
    /// The size of its replicas in bytes.
    size: Option<u64>,
    /// The used fraction of its fullest disk, from 0 to 1.
    disk_usage: Option<f64>,
    offline_log_dirs: usize,
    /// Whether all of its log directories are cordoned, as after a drain.
    is_cordoned: bool,
    /// The reason why the disk usage of an unfenced broker is missing.
    error: Option<String>,
}

/// The KRaft metadata quorum.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct NodeQuorum {
    leader: i32,
    epoch: i32,
    high_watermark: i64,
    /// The number of further voter failures that it tolerates. Null without a majority.
    survives: Option<usize>,
    /// Voters first, then observers.
    members: Vec<NodeQuorumMember>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct NodeQuorumMember {
    id: i32,
    is_voter: bool,
    /// Its lag behind the leader in records.
    lag: Option<i64>,
    /// The time since it last caught up, by the leader's clock.
    caught_up_ago_ms: Option<i64>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct FeatureLevel {
    name: String,
    /// The finalized level. Zero means that the feature is off.
    level: i16,
    /// The lowest level that the responding node supports.
    min: i16,
    /// The highest level that the responding node supports.
    max: i16,
    /// The release name of a `metadata.version`, such as `4.3-IV0`.
    release: Option<&'static str>,
}

pub(super) async fn get(call: Call, _: Empty) -> Result<NodeList, ApiError> {
    let (cluster, status) = (call.cluster().await?, call.shared.node.status());
    let is_controller_view = cluster.of_controllers();
    let metadata =
        if is_controller_view { MetadataResponse::default() } else { cluster.metadata(None).await? };
    let described = cluster.describe_listed(false).await?;
    let features = features(&cluster).await?;

    let mut probes = TaskSet::default();
    for node in described.brokers.iter().filter(|node| !node.is_fenced) {
        probes.spawn(probe(cluster.clone(), node.broker_id));
    }
    let probes = probes.join_all().await;

    // This goes last, because a request to a quorum that has just been lost blocks its connection.
    let quorum = match status.leader {
        Some(_) => describe_quorum(&cluster).await,
        None => Err(ApiError::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "the metadata quorum has no leader; start the controllers that are down",
        )),
    };
    if quorum.as_ref().is_err_and(|error| error.status == StatusCode::GATEWAY_TIMEOUT) {
        call.caller.client_handle.forget().await;
    }
    let view = View::of(&described, &metadata, quorum.as_ref().ok());
    let mut nodes = rows(&view, quorum.as_ref().ok(), &status.voters, is_controller_view);
    for (id, report, dirs) in probes {
        let Some(row) = nodes.get_mut(&id) else { continue };
        row.add_report(report);
        if let Some(dirs) = dirs {
            row.add_log_dirs(dirs);
        }
    }
    Ok(NodeList {
        nodes: nodes.into_values().collect(),
        is_controller_view,
        quorum: NodeQuorum::of(&view),
        quorum_error: quorum.err().map(|error| error.why),
        features,
    })
}

fn timed_out(what: &str) -> ApiError {
    ApiError::new(
        StatusCode::GATEWAY_TIMEOUT,
        format!("{what} did not respond within {} s", NODE_TIMEOUT.as_secs()),
    )
}

/// Fetches a node's report and, from a broker, its log directories.
async fn probe(
    cluster: Cluster,
    id: i32,
) -> (i32, Result<NodeReport, MissingNode>, Option<Result<Vec<LogDir>, ApiError>>) {
    let dirs = async {
        if cluster.of_controllers() {
            return None;
        }
        let dirs = timeout(NODE_TIMEOUT, log_dirs::fetch(&cluster, id, 0)).await;
        Some(dirs.unwrap_or_else(|_| Err(timed_out("the broker"))))
    };
    let (report, dirs) = tokio::join!(reports::fetch::<NodeReport>(&cluster, id), dirs);
    (id, report, dirs)
}

async fn describe_quorum(cluster: &Cluster) -> Result<DescribeQuorumResponse, ApiError> {
    let partitions = vec![PartitionData { partition_index: 0 }];
    let request = DescribeQuorumRequest {
        topics: vec![TopicData { topic_name: "__cluster_metadata".to_owned(), partitions }],
    };
    let response = async {
        // Any broker forwards the request. Among controllers, only the active one serves it.
        if cluster.of_controllers() {
            cluster.controller(&request).await
        } else {
            cluster.any(&request).await
        }
    };
    let response =
        timeout(NODE_TIMEOUT, response).await.map_err(|_| timed_out("the active controller"))??;
    check_code("DescribeQuorum", response.error_code, response.error_message.as_deref())?;
    for partition in response.topics.iter().flat_map(|topic| &topic.partitions) {
        check_code("DescribeQuorum", partition.error_code, partition.error_message.as_deref())?;
    }
    Ok(response)
}

async fn features(cluster: &Cluster) -> Result<Vec<FeatureLevel>, ApiError> {
    let request = ApiVersionsRequest {
        client_software_name: "ottla".into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        ..Default::default()
    };
    let response = cluster.any(&request).await?;
    check_code("ApiVersions", response.error_code, None)?;
    let mut features = Vec::new();
    for supported in
        response.supported_features.into_iter().filter(|it| it.name != ottla_metadata::features::IMPORT)
    {
        let finalized = response.finalized_features.iter().find(|feature| feature.name == supported.name);
        let level = finalized.map_or(0, |feature| feature.max_version_level);
        let release = MetadataVersion::from_level(level).filter(|_| supported.name == "metadata.version");
        features.push(FeatureLevel {
            name: supported.name,
            level,
            min: supported.min_version,
            max: supported.max_version,
            release: release.map(MetadataVersion::name),
        });
    }
    features.stable_sort_by(|a, b| a.name.cmp(&b.name));
    Ok(features)
}

/// Merges the described nodes with the quorum's members. `voters` are those that this node knows of.
fn rows(
    view: &View,
    quorum: Option<&DescribeQuorumResponse>,
    voters: &[i32],
    of_controllers: bool,
) -> BTreeMap<i32, NodeRow> {
    let mut rows = BTreeMap::new();
    for node in &view.brokers {
        let count = |count: usize| (!of_controllers).then_some(count);
        let state = match (of_controllers, node.fenced) {
            (true, _) => NodeRowState::Unknown,
            (false, true) => NodeRowState::Fenced,
            (false, false) => NodeRowState::Up,
        };
        let row = NodeRow {
            id: node.id,
            is_broker: !of_controllers,
            is_controller: of_controllers,
            state,
            address: Some(node.address.clone()),
            rack: node.rack.clone(),
            leaders: count(node.leads),
            replicas: count(node.replicas),
            out_of_sync: count(node.behind),
            ..NodeRow::default()
        };
        rows.insert(node.id, row);
    }
    for &id in voters {
        rows.entry(id).or_insert_with(|| NodeRow { id, ..NodeRow::default() }).is_controller = true;
    }
    let Some(quorum) = quorum else { return rows };
    let partitions = || quorum.topics.iter().flat_map(|topic| &topic.partitions);
    let members =
        || partitions().flat_map(|partition| partition.current_voters.iter().chain(&partition.observers));
    // The leader reports its own clock as its last fetch.
    let now = members().map(|member| member.last_fetch_timestamp).max().unwrap_or(0);
    for member in members() {
        let id = member.replica_id;
        let is_fetching = member.last_fetch_timestamp >= 0 && now - member.last_fetch_timestamp < SILENCE_MS;
        let is_voter =
            partitions().any(|partition| partition.current_voters.iter().any(|voter| voter.replica_id == id));
        if !is_voter && !is_fetching && !of_controllers && !rows.contains_key(&id) {
            // The leader remembers an unregistered broker for some minutes.
            continue;
        }
        // An observer that was not described has the other role.
        let row = rows.entry(id).or_insert_with(|| NodeRow {
            id,
            is_broker: of_controllers && !is_voter,
            is_controller: !of_controllers,
            ..NodeRow::default()
        });
        row.is_controller |= is_voter;
        if row.state == NodeRowState::Unknown {
            row.state = if is_fetching { NodeRowState::Up } else { NodeRowState::Unreachable };
        }
        let listener =
            quorum.nodes.iter().find(|node| node.node_id == id).and_then(|node| node.listeners.first());
        if let (None, Some(listener)) = (&row.address, listener) {
            let (host, port) = (&listener.host, listener.port);
            row.address =
                Some(if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") });
        }
    }
    rows
}

impl NodeRow {
    fn add_report(&mut self, report: Result<NodeReport, MissingNode>) {
        match report {
            Ok(report) => {
                if self.state == NodeRowState::Unknown {
                    self.state = NodeRowState::Up;
                }
                (self.version, self.uptime_ms) = (Some(report.version), Some(report.uptime_ms));
                self.scrub = report.scrub;
                self.notices = [report.obstacles, report.notices].concat();
            }
            Err(missing) => self.missing_report = Some(missing),
        }
    }

    fn add_log_dirs(&mut self, dirs: Result<Vec<LogDir>, ApiError>) {
        match dirs {
            Ok(dirs) => {
                let online = || dirs.iter().filter(|dir| dir.error.is_none());
                self.size = Some(online().fold(0, |sum, dir| dir.size.saturating_add(sum)));
                self.disk_usage = online().filter_map(LogDir::disk_usage).max_by(f64::total_cmp);
                self.offline_log_dirs = dirs.len() - online().count();
                self.is_cordoned = online().count() > 0 && online().all(|dir| dir.is_cordoned);
            }
            Err(error) => {
                if error.status != StatusCode::FORBIDDEN {
                    self.state = NodeRowState::Unreachable;
                }
                self.error = Some(error.why);
            }
        }
    }
}

impl NodeQuorum {
    fn of(view: &View) -> Option<NodeQuorum> {
        let quorum = view.quorum.as_ref()?;
        let now = quorum.members.iter().map(|member| member.caught_up_ms).max().unwrap_or(0);
        let members = quorum.members.iter().map(|member| NodeQuorumMember {
            id: member.id,
            is_voter: member.votes,
            lag: (member.lag >= 0).then_some(member.lag),
            caught_up_ago_ms: (member.caught_up_ms >= 0).then(|| now - member.caught_up_ms),
        });
        Some(NodeQuorum {
            leader: quorum.leader,
            epoch: quorum.epoch,
            high_watermark: quorum.high_watermark,
            survives: view.survives(),
            members: members.collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::messages::DescribeClusterResponse;
    use ottla_protocol::messages::describe_cluster_response::DescribeClusterBroker;
    use ottla_protocol::messages::describe_quorum_response as response;

    use super::NodeRowState::{Fenced, Unknown, Unreachable, Up};
    use super::*;

    /// Voters 1 and 2, of which 2 is silent, and observers 3 and 4, of which 4 is silent.
    fn quorum() -> DescribeQuorumResponse {
        let member = |(replica_id, last_fetch_timestamp): (i32, i64)| response::ReplicaState {
            replica_id,
            last_fetch_timestamp,
            ..Default::default()
        };
        let partition = response::PartitionData {
            leader_id: 1,
            current_voters: [(1, 60_000), (2, 1_000)].map(member).to_vec(),
            observers: [(3, 59_900), (4, 1_000)].map(member).to_vec(),
            ..Default::default()
        };
        let topic = response::TopicData { topic_name: String::new(), partitions: vec![partition] };
        DescribeQuorumResponse { topics: vec![topic], ..Default::default() }
    }

    /// Returns `(id, is_broker, is_controller, state)` for the described `(id, is_fenced)`.
    fn merged(
        nodes: &[(i32, bool)],
        quorum: Option<&DescribeQuorumResponse>,
        of_controllers: bool,
    ) -> Vec<(i32, bool, bool, NodeRowState)> {
        let brokers = nodes.iter().map(|&(broker_id, is_fenced)| DescribeClusterBroker {
            broker_id,
            is_fenced,
            ..Default::default()
        });
        let described = DescribeClusterResponse { brokers: brokers.collect(), ..Default::default() };
        let view = View::of(&described, &MetadataResponse::default(), quorum);
        let rows = rows(&view, quorum, &[1, 2], of_controllers).into_values();
        rows.map(|row| (row.id, row.is_broker, row.is_controller, row.state)).collect()
    }

    #[test]
    fn a_broker_lists_controllers_from_the_quorum() {
        assert_eq!(
            merged(&[(1, false), (3, true)], Some(&quorum()), false),
            [(1, true, true, Up), (2, false, true, Unreachable), (3, true, false, Fenced)]
        );
        assert_eq!(merged(&[(1, false)], None, false), [(1, true, true, Up), (2, false, true, Unknown)]);
    }

    #[test]
    fn a_controller_lists_brokers_from_the_quorum() {
        assert_eq!(
            merged(&[(1, false), (2, false)], Some(&quorum()), true),
            [
                (1, false, true, Up),
                (2, false, true, Unreachable),
                (3, true, false, Up),
                (4, true, false, Unreachable)
            ]
        );
    }

    #[test]
    fn a_denied_request_does_not_make_a_broker_unreachable() {
        let state = |status| {
            let mut row = NodeRow { state: Up, ..NodeRow::default() };
            row.add_log_dirs(Err(ApiError::new(status, "why")));
            (row.state, row.error.is_some())
        };
        assert_eq!(
            [StatusCode::FORBIDDEN, StatusCode::GATEWAY_TIMEOUT].map(state),
            [(Up, true), (Unreachable, true)]
        );
    }
}
