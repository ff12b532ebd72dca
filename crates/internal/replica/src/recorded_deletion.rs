//! DeleteRecords while the ISR is below `min.insync.replicas`.
//!
//! A replica that is down may then be elected later (KIP-966), and would bring the deleted records back. The leader cannot wait for
//! it, so it records the deletion in the cluster's metadata, which every later leader reads before it serves. The record is a
//! cluster-wide setting, because Apache Kafka accepts those without knowing them. The leader removes it once the ISR has recovered.

use std::collections::BTreeMap;

use ottla_base::{mutant, uuid_text};
use ottla_log::Log;
use ottla_protocol::ErrorCode;
use uuid::Uuid;

use crate::{Host, Replica};

/// A partition's log start offset, as the setting `ottla.deleted.records.TOPIC_ID.PARTITION.OFFSET=LEADER_EPOCH`.
///
/// The offset is part of the key, so that a delayed request neither lowers nor removes a later deletion.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordedDeletion {
    /// The partition's topic.
    pub topic_id: Uuid,
    /// The partition's index.
    pub index: i32,
    /// The records before this offset are deleted.
    pub offset: i64,
    /// Records of later leader epochs are not deleted. They have such offsets only after an unclean election.
    pub leader_epoch: i32,
}

impl RecordedDeletion {
    /// The start of each key.
    pub const PREFIX: &str = "ottla.deleted.records.";

    /// Returns the key of the setting. Its value is the leader epoch.
    #[must_use]
    pub fn key(&self) -> String {
        format!("{}{}", partition_prefix(self.topic_id, self.index), self.offset)
    }

    /// Returns the deletions among the cluster-wide settings.
    pub fn all(settings: &BTreeMap<String, String>) -> impl Iterator<Item = RecordedDeletion> {
        with_prefix(settings, Self::PREFIX.to_owned())
    }

    /// Returns the last deletion of a partition.
    #[must_use]
    pub fn latest(
        settings: &BTreeMap<String, String>,
        topic_id: Uuid,
        index: i32,
    ) -> Option<RecordedDeletion> {
        with_prefix(settings, partition_prefix(topic_id, index)).max_by_key(|it| (it.leader_epoch, it.offset))
    }

    fn parse(key: &str, value: &str) -> Option<RecordedDeletion> {
        let (topic_id, rest) = key.strip_prefix(Self::PREFIX)?.split_once('.')?;
        let (index, offset) = rest.split_once('.')?;
        Some(RecordedDeletion {
            topic_id: uuid_text::decode(topic_id).ok()?,
            index: index.parse().ok()?,
            offset: offset.parse().ok()?,
            leader_epoch: value.parse().ok()?,
        })
    }

    /// Deletes the records from the log of a replica that is about to lead. Returns whether it had any.
    pub(crate) fn apply(&self, log: &mut Log) -> bool {
        !mutant::is("recorded-deletion-ignored") && log.follow_log_start(self.end_in(log))
    }

    /// Returns the offset before which the records of `log` are deleted.
    fn end_in(&self, log: &Log) -> i64 {
        let later_epoch = log.epochs().iter().find(|it| it.epoch > self.leader_epoch);
        later_epoch.map_or(self.offset, |it| it.start_offset.min(self.offset))
    }
}

fn partition_prefix(topic_id: Uuid, index: i32) -> String {
    format!("{}{}.{index}.", RecordedDeletion::PREFIX, uuid_text::encode(&topic_id))
}

fn with_prefix(
    settings: &BTreeMap<String, String>,
    prefix: String,
) -> impl Iterator<Item = RecordedDeletion> {
    let found = settings.range(prefix.clone()..).take_while(move |(key, _)| key.starts_with(&prefix));
    found.filter_map(|(key, value)| RecordedDeletion::parse(key, value))
}

impl Replica {
    /// Returns what the host must record if [`Replica::recorded_deletion_progress`] fails with NOT_ENOUGH_REPLICAS_AFTER_APPEND.
    #[must_use]
    pub fn deletion_to_record(&self, topic_id: Uuid, index: i32) -> Option<RecordedDeletion> {
        let offset = self.leader()?.log_start();
        Some(RecordedDeletion { topic_id, index, offset, leader_epoch: self.leader_epoch })
    }

    /// Like [`Replica::deletion_progress`], but waits only for the ISR if the deletion is recorded. New metadata sets no effect, so the
    /// caller must also poll.
    ///
    /// # Errors
    /// As [`Replica::deletion_progress`].
    pub fn recorded_deletion_progress(&self, offset: i64, host: &impl Host) -> Result<i64, ErrorCode> {
        let progress = self.deletion_progress(offset);
        let (Err(ErrorCode::NotEnoughReplicasAfterAppend), Some(leader)) = (progress, self.leader()) else {
            return progress;
        };
        let is_recorded = host.recorded_deletion().is_some_and(|recorded| recorded.offset >= offset);
        // A successor that was elected before the record has not applied it.
        let is_before_next_election = host.is_electable(self.leader_epoch).is_some();
        if !is_recorded || !is_before_next_election {
            return progress;
        }
        let followers = leader.remotes().iter().filter(|remote| leader.in_maximal_isr(remote.id()));
        let low_watermark =
            followers.map(|remote| remote.log_start().unwrap_or(-1)).fold(leader.log_start(), i64::min);
        Ok(self.log_start.durable(low_watermark))
    }

    /// Returns whether this replica leads, and no replica that can be elected still needs the record of a deletion.
    #[must_use]
    pub fn has_outlived(&self, deletion: &RecordedDeletion) -> bool {
        let Some(offset) = self.log.as_ref().map(|log| deletion.end_in(log)) else { return false };
        self.leader_epoch >= deletion.leader_epoch
            && self.deletion_progress(offset).is_ok_and(|low| low >= offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_finds_only_its_own_latest_deletion() {
        let topic_id = Uuid::from_u128(7);
        let deletion = |index, offset| RecordedDeletion { topic_id, index, offset, leader_epoch: 3 };
        let recorded = [deletion(1, 9), deletion(1, 10), deletion(12, 50)];
        let mut settings: BTreeMap<String, String> =
            recorded.iter().map(|it| (it.key(), "3".to_owned())).collect();
        settings.insert(format!("{}mistyped", RecordedDeletion::PREFIX), "3".to_owned());
        settings.insert("retention.ms".to_owned(), "3".to_owned());
        assert_eq!(RecordedDeletion::latest(&settings, topic_id, 1), Some(deletion(1, 10)));
        assert_eq!(RecordedDeletion::latest(&settings, topic_id, 2), None);
        assert_eq!(RecordedDeletion::all(&settings).count(), 3);
    }
}
