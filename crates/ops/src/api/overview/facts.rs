//! The state of the cluster from which problems and fault tolerance are derived, and the requests that fetch it.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use ottla_admin::Admin;
use ottla_client::Cluster;
use ottla_client::overview::{Quorum, View};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use ottla_protocol::messages::{
    DescribeConfigsResponse, DescribeQuorumRequest, DescribeQuorumResponse, MetadataResponse,
    describe_quorum_request,
};
use ottla_status::report::{NodeReport, TierReport};
use tokio::time::{Instant, timeout};

use crate::api::{ApiError, Call};
use crate::node_report::{self, MissingNode, MissingReason};
use crate::observed::NodeStatus;

const QUORUM_TIMEOUT: Duration = Duration::from_secs(3);
/// A broker that does not respond is down if it also lags the metadata log by this much.
const SILENT_MS: i64 = 1_000;
const MIN_ISR: &str = "min.insync.replicas";
/// Topics per DescribeConfigs request. With more topics than this, the results are reused for [`MIN_ISR_AGE`].
const TOPIC_BATCH: usize = 500;
const MIN_ISR_AGE: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct Facts {
    pub(super) brokers: BTreeMap<i32, BrokerFacts>,
    pub(super) topics: Vec<MetadataResponseTopic>,
    /// `min.insync.replicas` by topic; `None` if the user may not read it.
    pub(super) min_isr: HashMap<String, Option<usize>>,
    pub(super) quorum: QuorumFacts,
    pub(super) reports: BTreeMap<i32, Result<NodeReport, MissingNode>>,
    /// The reports of the brokers that have tiered storage.
    pub(super) tiers: BTreeMap<i32, TierReport>,
    pub(super) adding: AddingReplicas,
}

/// The replicas that reassignments are adding, by topic and partition.
type AddingReplicas = HashMap<String, HashMap<i32, Vec<i32>>>;

#[derive(Debug, Default)]
pub(super) struct BrokerFacts {
    pub(super) address: String,
    pub(super) rack: Option<String>,
    pub(super) is_fenced: bool,
    /// Whether it is fenced, or responds neither to this node nor to the active controller.
    pub(super) is_down: bool,
}

#[derive(Debug, Default)]
pub(super) struct QuorumFacts {
    pub(super) leader: Option<i32>,
    pub(super) voters: Vec<i32>,
    /// The voters that are known to be unavailable.
    pub(super) down: Vec<i32>,
}

impl QuorumFacts {
    pub(super) fn majority(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    pub(super) fn up(&self) -> impl Iterator<Item = i32> {
        self.voters.iter().copied().filter(|id| !self.down.contains(id))
    }

    /// Returns how many more voters may fail, or `None` if there is no working quorum.
    pub(super) fn spare(&self) -> Option<usize> {
        self.leader.and(self.up().count().checked_sub(self.majority()))
    }
}

/// A partition, with the dead brokers that the controller has not yet removed taken into account.
pub(super) struct PartitionFacts<'a> {
    pub(super) topic: &'a str,
    pub(super) metadata: &'a MetadataResponsePartition,
    pub(super) has_leader: bool,
    pub(super) isr: Vec<i32>,
    pub(super) min_isr: usize,
}

impl Facts {
    /// A replica on a broker that is no longer registered is down too.
    pub(super) fn is_up(&self, id: i32) -> bool {
        self.brokers.get(&id).is_some_and(|broker| !broker.is_down)
    }

    /// Returns whether the only replicas outside the ISR are healthy ones that a reassignment is adding.
    pub(super) fn is_only_moving(&self, partition: &PartitionFacts<'_>) -> bool {
        let PartitionFacts { topic, metadata, isr, .. } = partition;
        let adding = self.adding.get(*topic).and_then(|topic| topic.get(&metadata.partition_index));
        adding.is_some_and(|adding| {
            let mut behind = metadata.replica_nodes.iter().filter(|id| !isr.contains(id));
            metadata.offline_replicas.is_empty() && behind.all(|id| adding.contains(id) && self.is_up(*id))
        })
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = PartitionFacts<'_>> {
        self.topics.iter().flat_map(move |topic| {
            let name = topic.name.as_deref().unwrap_or_default();
            let min_isr = self.min_isr.get(name).copied().flatten().unwrap_or(1);
            topic.partitions.iter().map(move |metadata| PartitionFacts {
                topic: name,
                metadata,
                has_leader: self.is_up(metadata.leader_id),
                isr: metadata.isr_nodes.iter().copied().filter(|id| self.is_up(*id)).collect(),
                // The leader caps it at the replication factor.
                min_isr: min_isr.min(metadata.replica_nodes.len()),
            })
        })
    }

    /// Queries the cluster. A controller-only node learns only about the quorum and the other controllers.
    pub(super) async fn fetch(call: &Call, cluster: &Cluster, own: &NodeStatus) -> Result<Facts, ApiError> {
        let mut nodes = cluster.describe_listed(false).await?;
        let mut facts = Facts::default();
        if !cluster.of_controllers() {
            facts.topics = cluster.metadata(None).await?.topics;
            let mut cache = call.caller.overview_cache.min_isr.lock().await;
            facts.min_isr = cache.refresh(cluster, &facts.topics).await?;
        }
        let ids: Vec<i32> = nodes.brokers.iter().map(|node| node.broker_id).collect();
        let (reports, tiers, response) = tokio::join!(
            node_report::fetch_each::<NodeReport>(cluster, ids.clone()),
            node_report::fetch_each::<Option<TierReport>>(cluster, ids),
            describe_quorum(call, cluster, own)
        );
        facts.tiers = tiers.into_iter().filter_map(|(id, report)| Some((id, report.ok()??))).collect();
        let is_denied =
            response.as_ref().is_some_and(|it| it.error_code == ErrorCode::ClusterAuthorizationFailed.code());
        let view_of = |nodes: &_| {
            View::of(
                nodes,
                &MetadataResponse::default(),
                response.as_ref(),
                &DescribeConfigsResponse::default(),
            )
        };
        let registered = view_of(&nodes);
        for broker in &registered.brokers {
            let report = reports.get(&broker.id).and_then(|report| report.as_ref().err());
            let is_silent =
                broker.id != own.node_id && report.is_some_and(|it| it.reason == MissingReason::Unreachable);
            // A wrong advertised address also makes a broker unreachable, so the controller's view must agree.
            let is_suspect =
                registered.quorum.as_ref().map_or(!is_denied, |quorum| is_behind(quorum, broker.id));
            let (address, rack, is_fenced) = (broker.address.clone(), broker.rack.clone(), broker.fenced);
            let is_down = is_fenced || (is_silent && is_suspect);
            facts.brokers.insert(broker.id, BrokerFacts { address, rack, is_fenced, is_down });
        }
        nodes.brokers.iter_mut().for_each(|node| node.is_fenced = !facts.is_up(node.broker_id));
        let view = view_of(&nodes);
        facts.quorum = match &view.quorum {
            Some(quorum) => QuorumFacts {
                leader: Some(quorum.leader).filter(|leader| *leader >= 0),
                voters: quorum.members.iter().filter(|member| member.votes).map(|member| member.id).collect(),
                down: view.voters_away(),
            },
            None => {
                let is_down = |id: &i32| facts.brokers.get(id).is_some_and(|broker| broker.is_down);
                let down = own.voters.iter().copied().filter(is_down).collect();
                QuorumFacts { leader: own.leader.filter(|_| is_denied), voters: own.voters.clone(), down }
            }
        };
        if cluster.of_controllers() {
            facts.brokers.clear();
        }
        facts.reports = reports;
        facts.adding = adding_replicas(call, cluster, &facts).await.unwrap_or_default();
        Ok(facts)
    }
}

/// Returns whether a node has stopped fetching the metadata log.
fn is_behind(quorum: &Quorum, id: i32) -> bool {
    let caught_up_ms =
        |id| quorum.members.iter().find(|member| member.id == id).map(|member| member.caught_up_ms);
    caught_up_ms(quorum.leader)
        .zip(caught_up_ms(id))
        .is_none_or(|(leader, own)| leader.saturating_sub(own) > SILENT_MS)
}

/// Lists the reassignments if a running replica is out of sync. Without the list, such replicas count as lagging.
async fn adding_replicas(call: &Call, cluster: &Cluster, facts: &Facts) -> Option<AddingReplicas> {
    facts.quorum.spare()?;
    facts.partitions().find(|partition| {
        partition.metadata.replica_nodes.iter().any(|id| facts.is_up(*id) && !partition.isr.contains(id))
    })?;
    let admin = Admin::new(cluster).broker_timeout(QUORUM_TIMEOUT);
    let response = timeout(QUORUM_TIMEOUT, admin.list_reassignments(None)).await;
    if response.is_err() {
        // As in `describe_quorum`.
        call.caller.client_handle.forget().await;
    }
    let mut adding = AddingReplicas::new();
    for (at, of) in response.ok()?.ok()? {
        adding.entry(at.topic.to_string()).or_default().insert(at.partition, of.adding_replicas);
    }
    Some(adding)
}

async fn describe_quorum(call: &Call, cluster: &Cluster, own: &NodeStatus) -> Option<DescribeQuorumResponse> {
    // Without a leader the request would wait for one.
    own.leader?;
    let request = DescribeQuorumRequest {
        topics: vec![describe_quorum_request::TopicData {
            topic_name: "__cluster_metadata".to_owned(),
            partitions: vec![describe_quorum_request::PartitionData { partition_index: 0 }],
        }],
    };
    let response = async {
        if cluster.of_controllers() {
            cluster.controller(&request).await
        } else {
            cluster.any(&request).await
        }
    };
    let response = timeout(QUORUM_TIMEOUT, response).await;
    if response.is_err() {
        // The request is still waiting for a controller, and would block later ones on its connection.
        call.caller.client_handle.forget().await;
    }
    response.ok()?.ok()
}

/// The topics' `min.insync.replicas`. Describing thousands of topics on every refresh would burden a broker.
#[derive(Default)]
pub(super) struct MinIsrCache {
    values: HashMap<String, Option<usize>>,
    since: Option<Instant>,
}

impl MinIsrCache {
    async fn refresh(
        &mut self,
        cluster: &Cluster,
        topics: &[MetadataResponseTopic],
    ) -> Result<HashMap<String, Option<usize>>, ApiError> {
        if topics.len() <= TOPIC_BATCH || self.since.is_none_or(|since| since.elapsed() > MIN_ISR_AGE) {
            *self = MinIsrCache { values: HashMap::new(), since: Some(Instant::now()) };
        }
        let names = topics.iter().filter_map(|topic| topic.name.clone());
        let unknown: Vec<String> = names.filter(|name| !self.values.contains_key(name)).collect();
        // Each batch is kept, so that a request that times out still makes progress.
        for batch in unknown.chunks(TOPIC_BATCH) {
            self.values.extend(fetch_min_isr(cluster, batch).await?);
        }
        Ok(self.values.clone())
    }
}

/// Fetches `min.insync.replicas` of each topic. It is `None` if the user may not read it.
pub(in crate::api) async fn fetch_min_isr(
    cluster: &Cluster,
    topics: &[String],
) -> Result<HashMap<String, Option<usize>>, ApiError> {
    let mut values = HashMap::new();
    for batch in topics.chunks(TOPIC_BATCH) {
        for (name, configs) in
            Admin::new(cluster).describe_topic_configs(batch.to_vec(), Some(&[MIN_ISR])).await?
        {
            let value = configs.iter().flatten().find(|config| config.name == MIN_ISR);
            values.insert(name, value.and_then(|it| it.value.as_deref()?.parse().ok()));
        }
    }
    Ok(values)
}
