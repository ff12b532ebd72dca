//! Offset commits and offset lookups.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_base::sort::CollectBTree;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::OffsetCommitRequest;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::group::Identity;
use super::{Committed, Consumer, ConsumerError, Mode, tasks};
use crate::tasks::Boxed;
use crate::{
    Cluster, ClusterError, CoordinatorKind, Isolation, OffsetAndTimestamp, OffsetSpec, TopicPartition,
};

/// How long to wait for a new member epoch. Longer than the coordinator's heartbeat interval.
const EPOCH_WITHIN: Duration = Duration::from_secs(20);

impl Consumer {
    /// Commits the current positions, which cover all records that `poll` has returned, and waits for the
    /// result (`commitSync`).
    ///
    /// # Errors
    /// [`ConsumerError::CommitFailed`] if the consumer is no longer a member of the group,
    /// [`ConsumerError::NoGroup`] without a `group.id`, or the coordinator's error.
    pub async fn commit(&mut self) -> Result<(), ConsumerError> {
        self.rewind_unread();
        let offsets = self.consumed();
        self.commit_offsets(&offsets).await
    }

    /// Commits the given offsets. Each is the offset of the next record to read.
    ///
    /// # Errors
    /// As [`Consumer::commit`].
    pub async fn commit_offsets(
        &mut self,
        offsets: &[(TopicPartition, Committed)],
    ) -> Result<(), ConsumerError> {
        let (group, request) = self.commit_request(offsets)?;
        if offsets.is_empty() {
            return Ok(());
        }
        commit(&self.cluster, &group, request, self.epochs()).await
    }

    /// Returns a watch on the member epoch, with `group.protocol=consumer`.
    fn epochs(&self) -> Option<watch::Receiver<i32>> {
        Some(self.membership.as_ref()?.heartbeat_task.as_ref()?.epoch.clone())
    }

    fn consumed(&self) -> Vec<(TopicPartition, Committed)> {
        let known = self.places.iter().filter(|(_, place)| place.start.is_none());
        let offset = |(partition, place): (&TopicPartition, &super::PartitionState)| {
            let (offset, leader_epoch) = (place.position, place.position_epoch);
            (partition.clone(), Committed { offset, leader_epoch, metadata: String::new() })
        };
        known.map(offset).collect()
    }

    fn commit_request(
        &self,
        offsets: &[(TopicPartition, Committed)],
    ) -> Result<(String, OffsetCommitRequest), ConsumerError> {
        let membership = self.membership.as_ref().ok_or(ConsumerError::NoGroup)?;
        let member = matches!(self.mode, Mode::Topics(_) | Mode::Matching { .. });
        let identity = if member {
            Identity { generation: membership.generation(), ..membership.identity.clone() }
        } else {
            Identity::unknown()
        };
        let mut topics: BTreeMap<&str, Vec<OffsetCommitRequestPartition>> = BTreeMap::new();
        for (partition, committed) in offsets {
            topics.entry(&partition.topic).or_default().push(OffsetCommitRequestPartition {
                partition_index: partition.partition,
                committed_offset: committed.offset,
                committed_leader_epoch: committed.leader_epoch,
                committed_metadata: Some(committed.metadata.clone()),
            });
        }
        let topic = |(name, partitions): (&str, _)| OffsetCommitRequestTopic {
            name: name.to_owned(),
            partitions,
            ..Default::default()
        };
        let group = membership.settings.id.clone();
        let request = OffsetCommitRequest {
            group_id: group.clone(),
            generation_id_or_member_epoch: identity.generation,
            member_id: identity.member,
            group_instance_id: if member { membership.settings.instance.clone() } else { None },
            topics: topics.into_iter().map(topic).collect(),
            ..Default::default()
        };
        Ok((group, request))
    }

    /// Starts an asynchronous auto-commit if `auto.commit.interval.ms` has passed.
    pub(super) fn maybe_auto_commit(&mut self) {
        let Some(interval) = self.settings.auto_commit else { return };
        let now = Instant::now();
        if now < self.commit_at {
            return;
        }
        self.commit_at = now + interval;
        let offsets = self.consumed();
        if offsets.is_empty() {
            return;
        }
        if let Ok((group, request)) = self.commit_request(&offsets) {
            let (cluster, epochs) = (self.cluster.clone(), self.epochs());
            tokio::spawn(async move {
                if let Err(error) = commit(&cluster, &group, request, epochs).await {
                    tracing::warn!("auto-commit of offsets failed for group {group}: {error}");
                }
            });
        }
    }

    /// Fetches the group's committed offsets. A partition without one maps to `None`.
    ///
    /// # Errors
    /// [`ConsumerError::NoGroup`] without a `group.id`, or the coordinator's error.
    pub async fn committed(
        &mut self,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, Option<Committed>>, ConsumerError> {
        let group = &self.membership.as_ref().ok_or(ConsumerError::NoGroup)?.settings.id;
        let stable = self.settings.isolation == Isolation::ReadCommitted;
        let mut found = tasks::committed(&self.cluster, group, partitions, stable).await?;
        Ok(partitions.iter().map(|partition| (partition.clone(), found.remove(partition))).collect_btree())
    }

    /// Fetches the log start offsets (`beginningOffsets`).
    ///
    /// # Errors
    /// [`ConsumerError::Partition`] for an unknown partition.
    pub async fn begin_offsets(
        &self,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, i64>, ConsumerError> {
        self.ends(partitions, OffsetSpec::Earliest).await
    }

    /// Fetches the high watermarks, or the last stable offsets with `read_committed`.
    ///
    /// # Errors
    /// [`ConsumerError::Partition`] for an unknown partition.
    pub async fn end_offsets(
        &self,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, i64>, ConsumerError> {
        self.ends(partitions, OffsetSpec::Latest).await
    }

    async fn ends(
        &self,
        partitions: &[TopicPartition],
        spec: OffsetSpec,
    ) -> Result<BTreeMap<TopicPartition, i64>, ConsumerError> {
        let wanted: Vec<_> = partitions.iter().map(|partition| (partition.clone(), spec)).collect();
        let found = self.look_up(&wanted).await?;
        Ok(found.into_iter().map(|(partition, found)| (partition, found.offset)).collect_btree())
    }

    /// Finds the first record at or after each timestamp, in milliseconds since the Unix epoch. A partition
    /// without one maps to `None`.
    ///
    /// # Errors
    /// [`ConsumerError::Partition`] for an unknown partition.
    pub async fn offsets_for_times(
        &self,
        partitions: &[(TopicPartition, i64)],
    ) -> Result<BTreeMap<TopicPartition, Option<OffsetAndTimestamp>>, ConsumerError> {
        let spec = |(partition, at): &(TopicPartition, i64)| (partition.clone(), OffsetSpec::Timestamp(*at));
        let wanted: Vec<_> = partitions.iter().map(spec).collect();
        let found = self.look_up(&wanted).await?.into_iter();
        Ok(found
            .map(|(partition, found)| (partition, Some(found).filter(|found| found.offset >= 0)))
            .collect_btree())
    }

    async fn look_up(
        &self,
        wanted: &[(TopicPartition, OffsetSpec)],
    ) -> Result<BTreeMap<TopicPartition, OffsetAndTimestamp>, ConsumerError> {
        let found = self.cluster.list_offsets(wanted, self.settings.isolation).await?;
        let sound = found.into_iter().map(|(partition, found)| match found {
            Ok(found) => Ok((partition, found)),
            Err(code) => Err(ConsumerError::Partition { partition, code }),
        });
        sound.collect()
    }
}

/// Commits offsets. After `STALE_MEMBER_EPOCH`, waits for a heartbeat to deliver the new epoch and retries.
fn commit<'a>(
    cluster: &'a Cluster,
    group: &'a str,
    mut request: OffsetCommitRequest,
    mut epochs: Option<watch::Receiver<i32>>,
) -> Boxed<'a, Result<(), ConsumerError>> {
    Box::pin(async move {
        loop {
            let sent = send(cluster, group, &request).await;
            let is_stale =
                sent.as_ref().is_err_and(|error| error.code() == Some(ErrorCode::StaleMemberEpoch));
            let Some(epochs) = epochs.as_mut().filter(|_| is_stale) else { return sent };
            let stale = request.generation_id_or_member_epoch;
            request.generation_id_or_member_epoch =
                match timeout(EPOCH_WITHIN, epochs.wait_for(|epoch| *epoch > stale)).await {
                    Ok(Ok(epoch)) => *epoch,
                    _ => return Err(ConsumerError::CommitFailed),
                };
        }
    })
}

async fn send(cluster: &Cluster, group: &str, request: &OffsetCommitRequest) -> Result<(), ConsumerError> {
    let most = tasks::BY_NAME_UP_TO;
    let response = cluster.coordinator_at(CoordinatorKind::Group, group, most, request).await?;
    for topic in response.topics {
        for partition in topic.partitions {
            let code = ErrorCode::from_i16(partition.error_code).unwrap_or(ErrorCode::UnknownServerError);
            match code {
                ErrorCode::None => {}
                ErrorCode::IllegalGeneration | ErrorCode::UnknownMemberId => {
                    return Err(ConsumerError::CommitFailed);
                }
                ErrorCode::RebalanceInProgress => {
                    return Err(ConsumerError::Group { code, message: None });
                }
                ErrorCode::CoordinatorLoadInProgress
                | ErrorCode::CoordinatorNotAvailable
                | ErrorCode::NotCoordinator => {
                    return Err(ClusterError::of_code("OffsetCommit", code.code(), None).into());
                }
                code => {
                    let partition = TopicPartition::new(topic.name.as_str(), partition.partition_index);
                    return Err(ConsumerError::Partition { partition, code });
                }
            }
        }
    }
    Ok(())
}
