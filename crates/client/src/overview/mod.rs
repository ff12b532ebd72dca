//! A snapshot of cluster health for `ottla status`, `health`, `doctor` and the console. The cluster is
//! queried once; evaluating the snapshot needs no I/O.

mod disk;
mod health;
mod refusals;
mod survey;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_base::sort::{CollectBTree, StableSort};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{
    ApiVersionsRequest, DescribeConfigsRequest, DescribeConfigsResponse, DescribeQuorumRequest,
    DescribeQuorumResponse, MetadataResponse, describe_cluster_response::DescribeClusterResponse,
    describe_configs_request::DescribeConfigsResource, describe_quorum_request,
};
use tokio::time::timeout;

pub use disk::Disk;
pub use health::Health;
pub use survey::Survey;

use crate::tasks::Boxed;
use crate::{CallError, Cluster, ClusterError, TaskSet};

const TOPIC: i8 = 2;
const MIN_ISR: &str = "min.insync.replicas";
/// The timeout for probing a broker.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// A broker and its replica counts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Broker {
    /// Node id.
    pub id: i32,
    /// The advertised `host:port`.
    pub address: String,
    /// `broker.rack`
    pub rack: Option<String>,
    /// Whether the broker is registered but not serving (stopped, crashed or starting): the controller has
    /// fenced it, or it failed a probe.
    pub fenced: bool,
    /// Partitions it leads.
    pub leads: usize,
    /// Partitions it has a replica of.
    pub replicas: usize,
    /// The number of its replicas that are not in the ISR.
    pub behind: usize,
}

/// A voter or an observer of the metadata quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Node id.
    pub id: i32,
    /// Whether it is a voter.
    pub votes: bool,
    /// Its lag behind the leader in records, or -1 if unknown.
    pub lag: i64,
    /// When it last caught up, in milliseconds since the Unix epoch, or -1 if unknown.
    pub caught_up_ms: i64,
}

/// The metadata quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Quorum {
    /// Node id of the leader; -1 none.
    pub leader: i32,
    /// The leader epoch.
    pub epoch: i32,
    /// The high watermark of the metadata log.
    pub high_watermark: i64,
    /// Voters first, then observers, by id.
    pub members: Vec<Member>,
}

/// The state of an unhealthy partition, most severe first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PartitionHealth {
    /// The partition has no leader and can be neither read nor written.
    Offline,
    /// The ISR is smaller than `min.insync.replicas`, so writes with `acks=all` fail.
    UnderMinIsr,
    /// The ISR is smaller than the replica set.
    UnderReplicated,
}

/// A snapshot of a cluster's brokers, metadata quorum and partition health.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct View {
    /// The cluster id.
    pub cluster_id: String,
    /// Brokers by id, fenced ones included.
    pub brokers: Vec<Broker>,
    /// The metadata quorum, if the cluster describes it.
    pub quorum: Option<Quorum>,
    /// The error message if there is no active controller.
    pub no_quorum: Option<String>,
    /// The number of topics, including internal ones.
    pub topics: usize,
    /// The total number of partitions.
    pub partitions: usize,
    /// The most severe problem of each unhealthy partition.
    pub troubles: BTreeMap<(String, i32), PartitionHealth>,
}

impl View {
    /// Queries the cluster.
    ///
    /// # Errors
    /// [`ClusterError`] if the nodes, topics or topic configurations cannot be fetched. A failed
    /// DescribeQuorum only leaves `quorum` empty.
    pub async fn fetch(cluster: &Cluster) -> Result<View, ClusterError> {
        View::fetch_with(cluster, true).await
    }

    /// Like [`View::fetch`]. Pass `quorum = false` if there is known to be no active controller, to skip
    /// DescribeQuorum, which would wait for one.
    ///
    /// # Errors
    /// As [`View::fetch`].
    pub async fn fetch_with(cluster: &Cluster, quorum: bool) -> Result<View, ClusterError> {
        let mut nodes = cluster.describe_listed(false).await?;
        // Controllers do not serve Metadata.
        let metadata = match cluster.of_controllers() {
            true => MetadataResponse::default(),
            false => cluster.metadata(None).await?,
        };
        let request = DescribeQuorumRequest {
            topics: vec![describe_quorum_request::TopicData {
                topic_name: "__cluster_metadata".to_owned(),
                partitions: vec![describe_quorum_request::PartitionData { partition_index: 0 }],
            }],
        };
        // A non-KRaft cluster does not support DescribeQuorum; its quorum is shown as unknown. Among
        // controllers, only the active one serves it.
        let response = match (quorum, cluster.of_controllers()) {
            (false, _) => None,
            (true, true) => Some(cluster.controller(&request).await),
            (true, false) => Some(cluster.any(&request).await),
        };
        let asked = quorum;
        let quorum = match response {
            Some(Err(ClusterError::Call { why: CallError::Unsupported { .. }, .. })) => None,
            response => response,
        };
        let mut least = DescribeConfigsResponse::default();
        if !metadata.topics.is_empty() {
            let names = metadata.topics.iter().filter_map(|topic| topic.name.clone());
            let resources = names.map(|resource_name| DescribeConfigsResource {
                resource_type: TOPIC,
                resource_name,
                configuration_keys: Some(vec![MIN_ISR.to_owned()]),
            });
            let request = DescribeConfigsRequest { resources: resources.collect(), ..Default::default() };
            least = cluster.any(&request).await?;
        }
        let why = match asked {
            true => quorum.as_ref().and_then(no_quorum),
            false => Some("no controller: the metadata quorum has no leader".to_owned()),
        };
        let quorum_response = quorum.as_ref().and_then(|response| response.as_ref().ok());
        let mut view = View { no_quorum: why, ..View::of(&nodes, &metadata, quorum_response, &least) };
        let silent = silent(cluster, view.suspects()).await;
        if !silent.is_empty() {
            for broker in &mut nodes.brokers {
                broker.is_fenced |= silent.contains(&broker.broker_id);
            }
            view = View { no_quorum: view.no_quorum, ..View::of(&nodes, &metadata, quorum_response, &least) };
        }
        Ok(view)
    }

    /// Builds a snapshot from the responses.
    pub fn of(
        nodes: &DescribeClusterResponse,
        metadata: &MetadataResponse,
        quorum: Option<&DescribeQuorumResponse>,
        configs: &DescribeConfigsResponse,
    ) -> View {
        let mut brokers: BTreeMap<i32, Broker> = BTreeMap::new();
        for node in &nodes.brokers {
            let address = if node.host.contains(':') {
                format!("[{}]:{}", node.host, node.port)
            } else {
                format!("{}:{}", node.host, node.port)
            };
            let broker = Broker {
                id: node.broker_id,
                address,
                rack: node.rack.clone(),
                fenced: node.is_fenced,
                leads: 0,
                replicas: 0,
                behind: 0,
            };
            brokers.insert(node.broker_id, broker);
        }
        let least: BTreeMap<&str, usize> = configs
            .results
            .iter()
            .filter_map(|result| {
                let value = result.configs.iter().find(|config| config.name == MIN_ISR)?.value.as_deref()?;
                Some((result.resource_name.as_str(), value.parse().ok()?))
            })
            .collect_btree();
        let (mut partitions, mut troubles) = (0, BTreeMap::new());
        for topic in &metadata.topics {
            let name = topic.name.as_deref().unwrap_or_default();
            let least = least.get(name).copied().unwrap_or(1);
            for partition in &topic.partitions {
                partitions += 1;
                // The leader caps `min.insync.replicas` at the replication factor.
                let least = least.min(partition.replica_nodes.len());
                let is_led = partition.leader_id >= 0
                    && brokers.get(&partition.leader_id).is_none_or(|leader| !leader.fenced);
                if let Some(leader) = brokers.get_mut(&partition.leader_id) {
                    leader.leads += 1;
                }
                for replica in &partition.replica_nodes {
                    if let Some(broker) = brokers.get_mut(replica) {
                        broker.replicas += 1;
                        broker.behind += usize::from(!partition.isr_nodes.contains(replica));
                    }
                }
                // A dead broker stays in the ISR until a controller removes it, so do not count it.
                let is_up = |id: &&i32| brokers.get(id).is_none_or(|broker| !broker.fenced);
                let in_sync = partition.isr_nodes.iter().filter(is_up).count();
                let trouble = if !is_led {
                    PartitionHealth::Offline
                } else if in_sync < least {
                    PartitionHealth::UnderMinIsr
                } else if in_sync < partition.replica_nodes.len() {
                    PartitionHealth::UnderReplicated
                } else {
                    continue;
                };
                troubles.insert((name.to_owned(), partition.partition_index), trouble);
            }
        }
        View {
            cluster_id: nodes.cluster_id.clone(),
            brokers: brokers.into_values().collect(),
            quorum: quorum.and_then(quorum_of),
            no_quorum: None,
            topics: metadata.topics.len(),
            partitions,
            troubles,
        }
    }
}

/// Probes the given brokers and returns those that do not respond.
fn silent(cluster: &Cluster, suspects: Vec<i32>) -> Boxed<'_, Vec<i32>> {
    Box::pin(async move {
        let mut asked = TaskSet::default();
        for id in suspects {
            let cluster = cluster.clone();
            asked.spawn(async move {
                let response = async {
                    cluster.connection(id).await.ok()?.call(&ApiVersionsRequest::default()).await.ok()
                };
                (id, matches!(timeout(PROBE_TIMEOUT, response).await, Ok(Some(_))))
            });
        }
        let responses = asked.join_all().await;
        responses.into_iter().filter(|(_, responses)| !responses).map(|(id, _)| id).collect()
    })
}

/// Returns an error message if DescribeQuorum shows that there is no active controller.
fn no_quorum(response: &Result<DescribeQuorumResponse, ClusterError>) -> Option<String> {
    let code = match response {
        Ok(response) if response.error_code == ErrorCode::ClusterAuthorizationFailed.code() => return None,
        Err(ClusterError::Code { code: ErrorCode::ClusterAuthorizationFailed, .. }) => return None,
        Ok(response) if response.error_code != 0 => {
            // Versions without a message are read as an empty one.
            if let Some(message) = response.error_message.as_ref().filter(|message| !message.is_empty()) {
                return Some(message.clone());
            }
            response.error_code
        }
        Ok(response) => response.topics.first()?.partitions.first()?.error_code,
        Err(error) => return Some(format!("no controller responded: {error}")),
    };
    // An authorization failure says nothing about the quorum's health.
    (code != 0 && code != ErrorCode::ClusterAuthorizationFailed.code()).then(|| {
        let name = ErrorCode::from_i16(code).map_or("an unknown error", ErrorCode::name);
        format!("no controller responded: {name}")
    })
}

fn quorum_of(response: &DescribeQuorumResponse) -> Option<Quorum> {
    let partition = response.topics.first()?.partitions.first()?;
    if response.error_code != 0 || partition.error_code != 0 {
        return None;
    }
    let end = partition
        .current_voters
        .iter()
        .find(|voter| voter.replica_id == partition.leader_id)
        .map_or(partition.high_watermark, |leader| leader.log_end_offset);
    let member = |votes| {
        move |state: &ottla_protocol::messages::describe_quorum_response::ReplicaState| Member {
            id: state.replica_id,
            votes,
            lag: if state.log_end_offset < 0 { -1 } else { (end - state.log_end_offset).max(0) },
            caught_up_ms: state.last_caught_up_timestamp,
        }
    };
    let mut voters: Vec<Member> = partition.current_voters.iter().map(member(true)).collect();
    let mut observers: Vec<Member> = partition.observers.iter().map(member(false)).collect();
    voters.stable_sort_by_key(|member| member.id);
    observers.stable_sort_by_key(|member| member.id);
    voters.append(&mut observers);
    Some(Quorum {
        leader: partition.leader_id,
        epoch: partition.leader_epoch,
        high_watermark: partition.high_watermark,
        members: voters,
    })
}

/// Deprecated name of [`PartitionHealth`].
#[deprecated(note = "renamed to `PartitionHealth`")]
pub use self::PartitionHealth as Trouble;

impl View {
    /// Deprecated name of [`View::fetch`].
    #[deprecated(note = "renamed to `fetch`")]
    pub async fn ask(cluster: &Cluster) -> Result<View, ClusterError> {
        View::fetch(cluster).await
    }

    /// Deprecated name of [`View::fetch_with`].
    #[deprecated(note = "renamed to `fetch_with`")]
    pub async fn ask_of(cluster: &Cluster, quorum: bool) -> Result<View, ClusterError> {
        View::fetch_with(cluster, quorum).await
    }

    /// Deprecated name of [`View::problems`].
    #[deprecated(note = "renamed to `problems`")]
    pub fn complaints(&self) -> Vec<(Health, String)> {
        self.problems()
    }
}

impl Survey {
    /// Deprecated name of [`Survey::fetch`].
    #[deprecated(note = "renamed to `fetch`")]
    pub async fn ask(cluster: &Cluster) -> Result<Survey, ClusterError> {
        Survey::fetch(cluster).await
    }

    /// Deprecated name of [`Survey::fetch_with`].
    #[deprecated(note = "renamed to `fetch_with`")]
    pub async fn ask_of(cluster: &Cluster, quorum: bool) -> Result<Survey, ClusterError> {
        Survey::fetch_with(cluster, quorum).await
    }

    /// Deprecated name of [`Survey::problems`].
    #[deprecated(note = "renamed to `problems`")]
    pub fn complaints(&self) -> Vec<(Health, String)> {
        self.problems()
    }
}

impl Disk {
    /// Deprecated name of [`Disk::problem`].
    #[deprecated(note = "renamed to `problem`")]
    pub fn complaint(&self) -> Option<(Health, String)> {
        self.problem()
    }
}

impl Health {
    /// Deprecated name of [`Health::as_str`].
    #[deprecated(note = "renamed to `as_str`")]
    pub fn word(self) -> &'static str {
        self.as_str()
    }
}
