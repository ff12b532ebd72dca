//! The requests behind a [`Survey`].

use std::time::Duration;

use ottla_base::sort::StableSort;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use ottla_protocol::messages::{
    DescribeQuorumRequest, DescribeQuorumResponse, ListPartitionReassignmentsRequest, MetadataResponse,
};
use ottla_status::NodeStatus;
use ottla_status::report::{MissingReason, NodeReport, TierReport};
use tokio::time::timeout;

use super::{Broker, MinIsrCache, Survey, View, Voters, disk, reports};
use crate::{CallError, Cluster, ClusterError};

/// The time limit for a request that needs the active controller, where one is expected.
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(3);

/// The result of DescribeQuorum.
#[derive(Debug, PartialEq)]
pub(super) enum Described {
    Quorum(DescribeQuorumResponse),
    /// The client may not describe it.
    Denied,
    /// The cluster does not use KRaft.
    Unsupported,
    /// There is no active controller, for this reason.
    Missing(String),
}

impl Survey {
    /// Queries the cluster.
    ///
    /// # Errors
    /// [`ClusterError`] if the nodes, topics or topic configurations cannot be fetched.
    pub async fn fetch(cluster: &Cluster) -> Result<Survey, ClusterError> {
        Survey::fetch_on(cluster, None, &MinIsrCache::default()).await
    }

    /// Like [`Survey::fetch`], for a caller that repeats it, and that may run inside the node `own`.
    ///
    /// Connect again if the result has [`View::no_quorum`]: a request may still wait for a controller, and block later ones.
    ///
    /// # Errors
    /// As [`Survey::fetch`].
    pub async fn fetch_on(
        cluster: &Cluster,
        own: Option<&NodeStatus>,
        cache: &MinIsrCache,
    ) -> Result<Survey, ClusterError> {
        let nodes = cluster.describe_listed(false).await?;
        let mut survey = Survey { of_controllers: cluster.of_controllers(), ..Survey::default() };
        let mut metadata = MetadataResponse::default();
        if !survey.of_controllers {
            metadata = cluster.metadata(None).await?;
            survey.min_isr = cache.refresh(cluster, &metadata.topics).await?;
        }
        let ids: Vec<i32> = nodes.brokers.iter().map(|node| node.broker_id).collect();
        let (reports, tiers, disks) = tokio::join!(
            reports::fetch_each::<NodeReport>(cluster, ids.clone()),
            reports::fetch_each::<Option<TierReport>>(cluster, ids),
            disk::fetch(cluster)
        );
        survey.reports = reports;
        survey.tiers = tiers.into_iter().filter_map(|(id, report)| Some((id, report.ok()??))).collect();
        survey.disks = disks;
        // This follows the others, because a request to a quorum that has just been lost blocks its connection.
        let described = describe_quorum(cluster, own).await;
        let response = if let Described::Quorum(response) = &described { Some(response) } else { None };
        survey.view = View::of(&nodes, &metadata, response);
        survey.metadata = metadata.topics;
        survey.metadata.stable_sort_by(|a, b| a.name.cmp(&b.name));
        survey.find_down_nodes(described, own);
        survey.fetch_reassignments(cluster).await;
        Ok(survey)
    }

    /// A crashed broker is fenced only when its session expires, and never without an active controller. So one that does not
    /// respond counts as down, unless the controller hears from it: a wrong advertised address also makes it unreachable.
    pub(super) fn find_down_nodes(&mut self, described: Described, own: Option<&NodeStatus>) {
        let is_hidden = described == Described::Denied;
        if let Described::Missing(why) = described {
            self.view.no_quorum = Some(why);
        }
        let is_silent = |broker: &&Broker| {
            let missing = self.reports.get(&broker.id).and_then(|report| report.as_ref().err());
            let is_suspect = match &self.quorum {
                Some(quorum) => quorum.has_lost_contact(broker.id),
                None => self.no_quorum.is_some(),
            };
            !broker.fenced
                && own.is_none_or(|own| own.node_id != broker.id)
                && missing.is_some_and(|it| {
                    matches!(it.reason, MissingReason::Unreachable | MissingReason::Refused)
                })
                && (is_suspect || (broker.replicas > 0 && broker.behind == broker.replicas))
        };
        self.silent = self.brokers.iter().filter(is_silent).map(|broker| broker.id).collect();
        for broker in &mut self.view.brokers {
            broker.fenced |= self.silent.contains(&broker.id);
        }
        self.voters = match &self.quorum {
            Some(quorum) => Voters {
                leader: Some(quorum.leader).filter(|leader| *leader >= 0),
                ids: quorum.members.iter().filter(|member| member.votes).map(|member| member.id).collect(),
                down: self.voters_away(),
                is_hidden,
            },
            None => {
                let ids = own.map(|own| own.voters.clone()).unwrap_or_default();
                let is_down = |id: &i32| self.brokers.iter().any(|broker| broker.id == *id && broker.fenced);
                let down = ids.iter().copied().filter(is_down).collect();
                Voters { leader: own.and_then(|own| own.leader).filter(|_| is_hidden), ids, down, is_hidden }
            }
        };
    }

    /// Lists the reassignments if a running replica is out of sync. Without the list, such replicas count as lagging.
    async fn fetch_reassignments(&mut self, cluster: &Cluster) {
        let has_lagging_replica = self.each_partition().any(|partition| {
            partition.metadata.replica_nodes.iter().any(|id| self.is_up(*id) && !partition.isr.contains(id))
        });
        if !has_lagging_replica || self.voters.is_hidden || self.voters.spare().is_none() {
            return;
        }
        let timeout_ms = CONTROLLER_TIMEOUT.as_millis() as i32;
        let request = ListPartitionReassignmentsRequest { timeout_ms, topics: None };
        let Ok(Ok(response)) = timeout(CONTROLLER_TIMEOUT, cluster.controller(&request)).await else {
            return;
        };
        for topic in response.topics {
            let adding = topic.partitions.into_iter().map(|it| (it.partition_index, it.adding_replicas));
            self.adding.entry(topic.name).or_default().extend(adding);
        }
    }
}

async fn describe_quorum(cluster: &Cluster, own: Option<&NodeStatus>) -> Described {
    let partitions = vec![PartitionData { partition_index: 0 }];
    let request = DescribeQuorumRequest {
        topics: vec![TopicData { topic_name: "__cluster_metadata".to_owned(), partitions }],
    };
    let response = async {
        // Any broker forwards the request. Among controllers, only the active one serves it.
        Described::of(match cluster.of_controllers() {
            true => cluster.controller(&request).await,
            false => cluster.any(&request).await,
        })
    };
    let missing = |why: &str| Described::Missing(format!("no controller: {why}"));
    match own.map(|own| own.leader) {
        // A broker's error, which takes longer, names the controllers that it cannot reach.
        None => response.await,
        Some(None) => missing("the metadata quorum has no leader"),
        Some(Some(_)) => timeout(CONTROLLER_TIMEOUT, response)
            .await
            .unwrap_or_else(|_| missing("the active one did not respond")),
    }
}

impl Described {
    pub(super) fn of(response: Result<DescribeQuorumResponse, ClusterError>) -> Described {
        let response = match response {
            Ok(response) => response,
            Err(ClusterError::Call { why: CallError::Unsupported { .. }, .. }) => {
                return Described::Unsupported;
            }
            Err(ClusterError::Code { code: ErrorCode::ClusterAuthorizationFailed, .. }) => {
                return Described::Denied;
            }
            Err(error) => return Described::Missing(format!("no controller responded: {error}")),
        };
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let mut codes = [response.error_code].into_iter().chain(partitions.map(|it| it.error_code));
        let Some(code) = codes.find(|code| *code != 0) else { return Described::Quorum(response) };
        // Versions without a message are read as an empty one.
        match (ErrorCode::from_i16(code), response.error_message.filter(|message| !message.is_empty())) {
            (Some(ErrorCode::ClusterAuthorizationFailed), _) => Described::Denied,
            (_, Some(message)) => Described::Missing(message),
            (code, None) => Described::Missing(format!(
                "no controller responded: {}",
                code.map_or("an unknown error", ErrorCode::name)
            )),
        }
    }
}
