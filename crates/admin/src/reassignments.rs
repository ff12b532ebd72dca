//! Partition reassignments (KIP-455), their throttles, and leader elections.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::TopicPartition;
use ottla_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use ottla_protocol::messages::elect_leaders_request::TopicPartitions;
use ottla_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsTopics;
pub use ottla_protocol::messages::list_partition_reassignments_response::OngoingPartitionReassignment as Reassignment;
use ottla_protocol::messages::{
    AlterPartitionReassignmentsRequest, ElectLeadersRequest, ListPartitionReassignmentsRequest,
};

use crate::error::check;
use crate::{Admin, Result, Results, by_topic, indexes};

const TIMEOUT_MS: i32 = 60_000;

/// Replicas by partition.
pub type Assignment = BTreeMap<TopicPartition, Vec<i32>>;
/// The ongoing reassignments.
pub type Reassignments = BTreeMap<TopicPartition, Reassignment>;

/// The rule of a leader election.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ElectionType {
    /// Elects the first replica if it is in sync.
    Preferred = 0,
    /// Elects any live replica of a partition that has no leader. This can lose committed records.
    Unclean = 1,
}

/// The replicas and brokers to throttle during reassignments.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Throttles {
    /// Each topic's `leader.replication.throttled.replicas` and `follower.replication.throttled.replicas`.
    pub replicas: BTreeMap<String, (String, String)>,
    /// The brokers that send or receive data.
    pub brokers: BTreeSet<i32>,
}

impl Throttles {
    /// The brokers' limits for replication, in bytes per second.
    pub const REPLICATION_RATES: [&str; 2] =
        ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
    /// A broker's limit for moves between its log directories.
    pub const LOG_DIR_RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";

    /// Covers the ongoing reassignments, and the moves from `current` to `proposed`. An ongoing one keeps its sources.
    pub fn of(ongoing: &Reassignments, proposed: &Assignment, current: &Assignment) -> Throttles {
        let mut parts: BTreeMap<&str, [BTreeSet<String>; 2]> = BTreeMap::new();
        let mut brokers = BTreeSet::new();
        for at in ongoing.keys().chain(proposed.keys()) {
            let adding = ongoing.get(at).map(|of| &of.adding_replicas);
            let is_source = |id: &&i32| adding.is_none_or(|adding| !adding.contains(id));
            let replicas = ongoing.get(at).map(|of| &of.replicas).or(current.get(at));
            let sources: Vec<&i32> = replicas.into_iter().flatten().filter(is_source).collect();
            let targets = proposed.get(at).or(adding).into_iter().flatten();
            let new = targets.filter(|id| !sources.contains(id)).collect();
            for (entries, ids) in parts.entry(&at.topic).or_default().iter_mut().zip([sources, new]) {
                entries.extend(ids.iter().map(|id| format!("{}:{id}", at.partition)));
                brokers.extend(ids);
            }
        }
        let text = |entries: BTreeSet<String>| Vec::from_iter(entries).join(",");
        let lists = |(topic, [leaders, followers]): (&str, [_; 2])| {
            (topic.to_owned(), (text(leaders), text(followers)))
        };
        Throttles { replicas: parts.into_iter().map(lists).collect(), brokers }
    }
}

impl Admin {
    /// Lists the ongoing reassignments of `partitions`, or all.
    pub async fn list_reassignments(&self, partitions: Option<&[TopicPartition]>) -> Result<Reassignments> {
        let topic = |(name, partition_indexes)| ListPartitionReassignmentsTopics { name, partition_indexes };
        let request = ListPartitionReassignmentsRequest {
            timeout_ms: self.timeout_ms.unwrap_or(TIMEOUT_MS),
            topics: partitions.map(|all| indexes(all).map(topic).collect()),
        };
        let response = self.cluster.controller(&request).await?;
        check(response.error_code, response.error_message)?;
        let mut ongoing = Reassignments::new();
        for topic in response.topics {
            for of in topic.partitions {
                ongoing.insert(TopicPartition::new(topic.name.as_str(), of.partition_index), of);
            }
        }
        Ok(ongoing)
    }

    /// Starts reassignments, and cancels those whose target is `None`. They continue on the brokers, without a throttle unless
    /// one is set. Without `may_change_factor`, a target of another size is rejected, which needs Kafka 4.1.
    pub async fn alter_reassignments(
        &self,
        targets: &BTreeMap<TopicPartition, Option<Vec<i32>>>,
        may_change_factor: bool,
    ) -> Result<Results<TopicPartition>> {
        let entries = targets.iter().map(|(at, to)| {
            (at, ReassignablePartition { partition_index: at.partition, replicas: to.clone() })
        });
        let request = AlterPartitionReassignmentsRequest {
            timeout_ms: self.timeout_ms.unwrap_or(TIMEOUT_MS),
            allow_replication_factor_change: may_change_factor,
            topics: by_topic(entries)
                .map(|(name, partitions)| ReassignableTopic { name, partitions })
                .collect(),
        };
        let response = self.cluster.controller(&request).await?;
        check(response.error_code, response.error_message)?;
        let mut results = Results::new();
        for topic in response.responses {
            for it in topic.partitions {
                let at = TopicPartition::new(topic.name.as_str(), it.partition_index);
                results.push((at, check(it.error_code, it.error_message)));
            }
        }
        Ok(results)
    }

    /// Elects the leaders of `partitions`, or of all. A partition that needs no election has the error `ELECTION_NOT_NEEDED`.
    pub async fn elect_leaders(
        &self,
        election: ElectionType,
        partitions: Option<&[TopicPartition]>,
    ) -> Result<Results<TopicPartition>> {
        Ok(self.elect_leaders_with_remedies(election, partitions).await?.0)
    }

    /// Like [`Admin::elect_leaders`]. Also returns, by topic, what must be done because an unclean election has broken it.
    pub async fn elect_leaders_with_remedies(
        &self,
        election: ElectionType,
        partitions: Option<&[TopicPartition]>,
    ) -> Result<(Results<TopicPartition>, BTreeMap<String, String>)> {
        let topic = |(topic, partitions)| TopicPartitions { topic, partitions };
        let request = ElectLeadersRequest {
            election_type: election as i8,
            topic_partitions: partitions.map(|all| indexes(all).map(topic).collect()),
            timeout_ms: self.timeout_ms(),
        };
        let response = self.cluster.controller(&request).await?;
        check(response.error_code, None)?;
        let (mut results, mut remedies) = (Results::new(), BTreeMap::new());
        for topic in response.replica_election_results {
            for it in topic.partition_result {
                if let Some(remedy) =
                    it.error_message.as_ref().filter(|text| it.error_code == 0 && !text.is_empty())
                {
                    remedies.insert(topic.topic.clone(), remedy.clone());
                }
                let at = TopicPartition::new(topic.topic.as_str(), it.partition_id);
                results.push((at, check(it.error_code, it.error_message)));
            }
        }
        Ok((results, remedies))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn throttles_name_sources_for_leaders_and_newcomers_for_followers() {
        let at = |partition| TopicPartition::new("t", partition);
        let of = Reassignment {
            partition_index: 0,
            replicas: vec![1, 2, 3],
            adding_replicas: vec![3],
            removing_replicas: vec![1],
        };
        let ongoing = Reassignments::from([(at(0), of)]);
        let proposed = Assignment::from([(at(0), vec![2, 4]), (at(10), vec![1, 3])]);
        let current = Assignment::from([(at(0), vec![9]), (at(10), vec![1, 2])]);
        let throttles = Throttles::of(&ongoing, &proposed, &current);
        assert_eq!(throttles.replicas["t"], ("0:1,0:2,10:1,10:2".to_owned(), "0:4,10:3".to_owned()));
        assert_eq!(throttles.brokers, BTreeSet::from([1, 2, 3, 4]));
        let alone = Throttles::of(&ongoing, &Assignment::new(), &current);
        assert_eq!(alone.replicas["t"], ("0:1,0:2".to_owned(), "0:3".to_owned()));
    }
}
