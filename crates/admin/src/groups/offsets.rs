//! Fetches, sets and deletes the offsets of groups, and computes their lag.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_client::{TaskSet, TopicPartition};
use ottla_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use ottla_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use ottla_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use ottla_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use ottla_protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest,
    ListOffsetsRequest, OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest,
};
use tokio::time::timeout;

use crate::error::{check, only};
use crate::{Admin, Error, GroupDescription, GroupType, Offsets, Result, Results, TopicIndex, by_topic};

/// The first version of OffsetFetch that has a list of groups.
const BATCHED_FROM: i16 = 8;

/// Returns the lag in one partition, or `None` if its end offset is unknown.
pub fn lag(end: Option<&i64>, committed: i64) -> Option<i64> {
    end.map(|end| (end - committed).max(0))
}

/// How far a group has consumed its partitions.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct GroupOffsets {
    /// The committed offsets, or a share group's start offsets.
    pub offsets: Offsets,
    /// The leader epochs of those offsets, where they are known.
    pub leader_epochs: BTreeMap<TopicPartition, i32>,
    /// A share group's lag. Records after the start offset may be completed too, so only the broker knows it.
    pub share_lags: Option<Offsets>,
    /// A share group's partitions that have no start offset, because nothing has been fetched from them yet.
    pub unread: BTreeSet<TopicPartition>,
    /// The log start offsets of the group's partitions that have no committed offset, after [`GroupOffsets::add_uncommitted`].
    pub uncommitted: Offsets,
    /// The partitions whose offsets could not be read.
    pub errors: Vec<(TopicPartition, Error)>,
}

impl GroupOffsets {
    /// Returns the lag in a partition whose log ends at `end`. Fetch that after the group's offsets.
    pub fn lag(&self, at: &TopicPartition, end: Option<&i64>) -> Option<i64> {
        match &self.share_lags {
            Some(lags) => lags.get(at).copied(),
            None => lag(end, *self.offsets.get(at).or(self.uncommitted.get(at))?),
        }
    }

    /// Returns the partitions in which the group can have lag.
    pub fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.offsets.keys().chain(self.uncommitted.keys())
    }

    /// Returns the group's partitions that have no committed offset. If `group` has members, those are among the assigned ones.
    /// Otherwise they are the other partitions of the topics in which it has offsets.
    pub fn without_offset(
        &self,
        group: Option<&GroupDescription>,
        topics: &TopicIndex,
    ) -> BTreeSet<TopicPartition> {
        let mut all: BTreeSet<TopicPartition> = match group.filter(|group| !group.members.is_empty()) {
            Some(group) => group.committing_partitions().cloned().collect(),
            None if self.share_lags.is_some() => BTreeSet::new(),
            None => {
                let names: BTreeSet<&str> = self.offsets.keys().map(|at| &*at.topic).collect();
                names.into_iter().filter_map(|name| topics.partitions(name)).flatten().collect()
            }
        };
        all.retain(|at| !self.offsets.contains_key(at));
        all
    }

    /// Counts all records of such partitions as lag, given the log start offsets.
    pub fn add_uncommitted(&mut self, partitions: BTreeSet<TopicPartition>, starts: &Offsets) {
        self.uncommitted =
            partitions.into_iter().filter_map(|at| starts.get(&at).map(|start| (at, *start))).collect();
    }

    fn add(&mut self, at: TopicPartition, result: Result<()>, offset: i64, leader_epoch: i32, lag: i64) {
        match (result, &mut self.share_lags) {
            (Err(error), _) => self.errors.push((at, error)),
            (Ok(()), Some(_)) if offset < 0 => _ = self.unread.insert(at),
            (Ok(()), None) if offset < 0 => {}
            (Ok(()), lags) => {
                if let Some(lags) = lags.as_mut().filter(|_| lag >= 0) {
                    lags.insert(at.clone(), lag);
                }
                if leader_epoch >= 0 {
                    self.leader_epochs.insert(at.clone(), leader_epoch);
                }
                self.offsets.insert(at, offset);
            }
        }
    }
}

impl Admin {
    /// Fetches a group's offsets. Brokers identify topics by id, so offsets in topics that are not in `topics` are omitted.
    /// Without `topics`, the group's topics are fetched if that is necessary.
    pub async fn group_offsets(
        &self,
        group_type: GroupType,
        group: &str,
        topics: Option<&TopicIndex>,
    ) -> Result<GroupOffsets> {
        if group_type == GroupType::Share {
            return only(self.share_offsets(None, vec![group.to_owned()]).await?)?.1;
        }
        let connection = self.cluster.connection(self.group_coordinator(group).await?.id).await;
        let version = connection.ok().and_then(|it| it.version_of::<OffsetFetchRequest>().ok());
        if version.is_none_or(|version| version >= BATCHED_FROM) {
            return only(self.committed_offsets(None, vec![group.to_owned()], topics).await?)?.1;
        }
        let request = OffsetFetchRequest { group_id: group.to_owned(), topics: None, ..Default::default() };
        let response = self.send_to_coordinator(None, group, &request).await?;
        check(response.error_code, None)?;
        let mut found = GroupOffsets::default();
        for topic in response.topics {
            for it in topic.partitions {
                let at = TopicPartition::new(topic.name.as_str(), it.partition_index);
                found.add(at, check(it.error_code, None), it.committed_offset, it.committed_leader_epoch, -1);
            }
        }
        Ok(found)
    }

    /// Fetches the topics in which a group has offsets or assigned partitions.
    pub async fn topic_index_for(
        &self,
        group: &GroupDescription,
        found: &GroupOffsets,
    ) -> Result<TopicIndex> {
        let assigned = group.members.iter().flat_map(|member| &member.assignment);
        let all = assigned.chain(found.offsets.keys()).chain(&found.unread);
        let names: BTreeSet<&str> = all.map(|at| &*at.topic).collect();
        if names.is_empty() {
            return Ok(TopicIndex::default());
        }
        let mut metadata = self.cluster.metadata(Some(&Vec::from_iter(names))).await?;
        metadata.topics.retain(|topic| !topic.partitions.is_empty());
        Ok(TopicIndex::of(&metadata))
    }

    /// Fetches the offsets of several groups with one request to the broker that has listed them. Share groups need a call of
    /// their own; the other types may be mixed.
    pub async fn group_offsets_on(
        &self,
        node: i32,
        group_type: GroupType,
        ids: Vec<String>,
        topics: &TopicIndex,
    ) -> Result<Results<String, GroupOffsets>> {
        match group_type {
            GroupType::Share => self.share_offsets(Some(node), ids).await,
            _ => self.committed_offsets(Some(node), ids, Some(topics)).await,
        }
    }

    async fn committed_offsets(
        &self,
        node: Option<i32>,
        ids: Vec<String>,
        topics: Option<&TopicIndex>,
    ) -> Result<Results<String, GroupOffsets>> {
        let first = ids.first().cloned().unwrap_or_default();
        let group =
            |group_id| OffsetFetchRequestGroup { group_id, member_id: None, member_epoch: -1, topics: None };
        let request =
            OffsetFetchRequest { groups: ids.into_iter().map(group).collect(), ..Default::default() };
        let groups = self.send_to_coordinator(node, &first, &request).await?.groups;
        let unnamed = groups.iter().flat_map(|group| &group.topics).filter(|topic| topic.name.is_empty());
        let known = match topics {
            Some(known) => known,
            None => &self.topic_index_of(unnamed.map(|topic| topic.topic_id).collect()).await?,
        };
        let mut results = Results::new();
        for group in groups {
            let mut found = GroupOffsets::default();
            for topic in group.topics {
                let Some(name) = known.name(&topic.name, topic.topic_id) else { continue };
                for it in topic.partitions {
                    let at = TopicPartition::new(name.clone(), it.partition_index);
                    found.add(
                        at,
                        check(it.error_code, None),
                        it.committed_offset,
                        it.committed_leader_epoch,
                        -1,
                    );
                }
            }
            results.push((group.group_id, check(group.error_code, None).map(|()| found)));
        }
        Ok(results)
    }

    async fn share_offsets(
        &self,
        node: Option<i32>,
        ids: Vec<String>,
    ) -> Result<Results<String, GroupOffsets>> {
        let first = ids.first().cloned().unwrap_or_default();
        let groups =
            ids.into_iter().map(|group_id| DescribeShareGroupOffsetsRequestGroup { group_id, topics: None });
        let request = DescribeShareGroupOffsetsRequest { groups: groups.collect() };
        let mut results = Results::new();
        for group in self.send_to_coordinator(node, &first, &request).await?.groups {
            let mut found = GroupOffsets { share_lags: Some(Offsets::new()), ..GroupOffsets::default() };
            for topic in group.topics {
                for it in topic.partitions {
                    let at = TopicPartition::new(topic.topic_name.as_str(), it.partition_index);
                    found.add(
                        at,
                        check(it.error_code, it.error_message),
                        it.start_offset,
                        it.leader_epoch,
                        it.lag,
                    );
                }
            }
            results.push((group.group_id, check(group.error_code, group.error_message).map(|()| found)));
        }
        Ok(results)
    }

    /// Looks up an offset in each partition, to compute lag. The timestamp -1 stands for the high watermark, and -2 for the log
    /// start. Returns the offset and its record's timestamp, or `None` if no record is that new.
    ///
    /// Unlike `Cluster::list_offsets`, it sends one request to each leader in `topics`, and omits the partitions that fail or
    /// take longer than `limit`.
    pub async fn poll_offsets(
        &self,
        topics: &TopicIndex,
        timestamps: &BTreeMap<TopicPartition, i64>,
        limit: Duration,
    ) -> Vec<(TopicPartition, Option<(i64, i64)>)> {
        let mut by_leader: BTreeMap<i32, Vec<_>> = BTreeMap::new();
        for (at, &timestamp) in timestamps {
            let Some(leader) = topics.leaders.get(at) else { continue };
            let entry =
                ListOffsetsPartition { partition_index: at.partition, current_leader_epoch: -1, timestamp };
            by_leader.entry(*leader).or_default().push((at, entry));
        }
        let mut requests = TaskSet::default();
        for (leader, entries) in by_leader {
            let topics =
                by_topic(entries).map(|(name, partitions)| ListOffsetsTopic { name, partitions }).collect();
            let (cluster, request) =
                (self.cluster.clone(), ListOffsetsRequest { replica_id: -1, topics, ..Default::default() });
            let call = async move { cluster.connection(leader).await.ok()?.call(&request).await.ok() };
            requests.spawn(timeout(limit, call));
        }
        let mut found = Vec::new();
        for topic in
            requests.join_all().await.into_iter().flatten().flatten().flat_map(|response| response.topics)
        {
            let name: Arc<str> = topic.name.into();
            found.extend(topic.partitions.iter().filter(|it| it.error_code == 0).map(|it| {
                (
                    TopicPartition::new(name.clone(), it.partition_index),
                    (it.offset >= 0).then_some((it.offset, it.timestamp)),
                )
            }));
        }
        found
    }

    /// Sets the committed offsets, or a share group's start offsets. The coordinator rejects this while the group has members,
    /// but does not compare the offsets with the logs: see [`Admin::plan_offset_reset`]. `topics` supplies the topic ids.
    pub async fn alter_group_offsets(
        &self,
        group_type: GroupType,
        group: &str,
        offsets: &Offsets,
        topics: &TopicIndex,
    ) -> Result<Results<TopicPartition>> {
        if group_type == GroupType::Share {
            return self.alter_share_offsets(group, offsets).await;
        }
        let entries = offsets.iter().map(|(at, offset)| {
            let entry = OffsetCommitRequestPartition {
                partition_index: at.partition,
                committed_offset: *offset,
                committed_leader_epoch: -1,
                committed_metadata: Some(String::new()),
            };
            (at, entry)
        });
        let topic = |(name, partitions): (String, _)| OffsetCommitRequestTopic {
            topic_id: topics.id(&name),
            name,
            partitions,
        };
        let request = OffsetCommitRequest {
            group_id: group.to_owned(),
            generation_id_or_member_epoch: -1,
            topics: by_topic(entries).map(topic).collect(),
            ..Default::default()
        };
        let mut results = Results::new();
        for topic in self.send_to_coordinator(None, group, &request).await?.topics {
            let name = topics.name(&topic.name, topic.topic_id).unwrap_or_default();
            for it in topic.partitions {
                results.push((
                    TopicPartition::new(name.clone(), it.partition_index),
                    check(it.error_code, None),
                ));
            }
        }
        Ok(results)
    }

    async fn alter_share_offsets(&self, group: &str, offsets: &Offsets) -> Result<Results<TopicPartition>> {
        let entries = offsets.iter().map(|(at, &start_offset)| {
            (at, AlterShareGroupOffsetsRequestPartition { partition_index: at.partition, start_offset })
        });
        let topics = by_topic(entries)
            .map(|(topic_name, partitions)| AlterShareGroupOffsetsRequestTopic { topic_name, partitions });
        let request = AlterShareGroupOffsetsRequest { group_id: group.to_owned(), topics: topics.collect() };
        let response = self.send_to_coordinator(None, group, &request).await?;
        check(response.error_code, response.error_message)?;
        let mut results = Results::new();
        for topic in response.responses {
            for it in topic.partitions {
                let at = TopicPartition::new(topic.topic_name.as_str(), it.partition_index);
                results.push((at, check(it.error_code, it.error_message)));
            }
        }
        Ok(results)
    }

    /// Deletes committed offsets. The coordinator rejects this for topics that a member subscribes to.
    pub async fn delete_group_offsets(
        &self,
        group: &str,
        partitions: &BTreeSet<TopicPartition>,
    ) -> Result<Results<TopicPartition>> {
        let entries =
            partitions.iter().map(|at| (at, OffsetDeleteRequestPartition { partition_index: at.partition }));
        let topics =
            by_topic(entries).map(|(name, partitions)| OffsetDeleteRequestTopic { name, partitions });
        let request = OffsetDeleteRequest { group_id: group.to_owned(), topics: topics.collect() };
        let response = self.send_to_coordinator(None, group, &request).await?;
        check(response.error_code, None)?;
        let mut results = Results::new();
        for topic in response.topics {
            for it in topic.partitions {
                results.push((
                    TopicPartition::new(topic.name.as_str(), it.partition_index),
                    check(it.error_code, None),
                ));
            }
        }
        Ok(results)
    }

    /// Deletes the state of a share group that has no members in whole topics.
    pub async fn delete_share_group_offsets(
        &self,
        group: &str,
        topics: Vec<String>,
    ) -> Result<Results<String>> {
        let topics = topics.into_iter().map(|topic_name| DeleteShareGroupOffsetsRequestTopic { topic_name });
        let request = DeleteShareGroupOffsetsRequest { group_id: group.to_owned(), topics: topics.collect() };
        let response = self.send_to_coordinator(None, group, &request).await?;
        check(response.error_code, response.error_message)?;
        Ok(response
            .responses
            .into_iter()
            .map(|it| (it.topic_name, check(it.error_code, it.error_message)))
            .collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_is_never_negative_and_needs_an_end_offset() {
        assert_eq!(lag(Some(&10), 7), Some(3));
        assert_eq!(lag(Some(&10), 12), Some(0));
        assert_eq!(lag(None, 12), None);
    }
}
