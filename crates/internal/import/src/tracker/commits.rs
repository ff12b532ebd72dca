//! The committed transactions that `__transaction_state` shows.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use ottla_base::ids::{Offset, ProducerId};
use ottla_base::mutant;
use ottla_protocol::coordinator_records::transaction_log_value::TransactionLogValue;

use super::{Ends, decode};
use crate::PartitionId;

/// The key type of a transaction's record, and the two states of its commit.
const TRANSACTION_KEY: [u8; 2] = [0, 0];
const PREPARE_COMMIT: i8 = 2;
const COMPLETE_COMMIT: i8 = 4;

#[derive(Debug)]
pub(super) struct Commit {
    /// The partition of `__transaction_state`.
    log: usize,
    /// The offset of PrepareCommit. All records precede it in time, and all markers follow it.
    prepared: Offset,
    /// The offset of CompleteCommit. All markers precede it in time, and the producer's next transaction follows it.
    completed: Option<Offset>,
    pub(super) epoch: i16,
    pub(super) partitions: Vec<PartitionId>,
}

/// One of a survey's two readings of `__transaction_state`.
#[derive(Clone, Copy)]
pub(super) enum Reading<'a> {
    First(&'a [Ends]),
    Second(&'a [Ends]),
}

impl Commit {
    fn end(&self, reading: Reading<'_>) -> Offset {
        match reading {
            Reading::First(ends) => ends.get(self.log).map_or(0, |ends| ends.first),
            Reading::Second(ends) => ends.get(self.log).map_or(0, |ends| ends.second),
        }
    }

    pub(super) fn is_prepared(&self, reading: Reading<'_>) -> bool {
        self.prepared < self.end(reading)
    }

    pub(super) fn is_completed(&self, reading: Reading<'_>) -> bool {
        self.completed.is_some_and(|offset| offset < self.end(reading))
    }
}

/// The commits that were not complete at the last survey.
#[derive(Debug, Default)]
pub(super) struct Commits {
    /// In the order in which each producer made them.
    pub(super) by_producer: BTreeMap<ProducerId, VecDeque<Commit>>,
    /// The producer and log of each record key whose state is PrepareCommit.
    preparing: BTreeMap<Vec<u8>, (ProducerId, usize)>,
}

impl Commits {
    /// Applies a record of partition `log`. Returns the number of entries added.
    pub(super) fn replay(
        &mut self,
        log: usize,
        offset: Offset,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<usize, String> {
        if !key.starts_with(&TRANSACTION_KEY) {
            return Ok(0);
        }
        let value = value.map(|value| decode::<TransactionLogValue>(value, 1)).transpose()?;
        let is_complete = value.as_ref().is_some_and(|value| value.transaction_status == COMPLETE_COMMIT);
        let Some(value) = value.filter(|value| value.transaction_status == PREPARE_COMMIT) else {
            let commits = self.preparing.remove(key).and_then(|(id, _)| self.by_producer.get_mut(&id));
            let Some(commits) = commits else { return Ok(0) };
            if is_complete || mutant::is("point-counts-revoked-commit") {
                commits.back_mut().into_iter().for_each(|commit| commit.completed = Some(offset));
            } else {
                // The coordinator's write of PrepareCommit has timed out, and it has gone on without it. Or compaction has
                // removed CompleteCommit, and then no survey needs the commit.
                commits.pop_back();
            }
            return Ok(0);
        };
        let mut partitions = Vec::new();
        for of_topic in value.transaction_partitions.unwrap_or_default() {
            let topic: Arc<str> = of_topic.topic.into();
            partitions
                .extend(of_topic.partition_ids.iter().map(|index| PartitionId::new(topic.clone(), *index)));
        }
        partitions.sort_unstable();
        let last = self.by_producer.get(&value.producer_id).and_then(VecDeque::back);
        let last = last.filter(|last| last.completed.is_none() && last.epoch == value.producer_epoch);
        // A coordinator writes the same state again after a timeout.
        if last.is_some_and(|last| last.partitions == partitions) {
            return Ok(0);
        }
        // Compaction may have removed the states in between.
        self.replay(log, offset, key, None)?;
        self.preparing.insert(key.to_vec(), (value.producer_id, log));
        let added = 1 + partitions.len();
        let commit =
            Commit { log, prepared: offset, completed: None, epoch: value.producer_epoch, partitions };
        self.by_producer.entry(value.producer_id).or_default().push_back(commit);
        Ok(added)
    }

    /// Returns the number of entries of completed commits.
    pub(super) fn entries(&self) -> usize {
        let completed = self.by_producer.values().flatten().filter(|commit| commit.completed.is_some());
        completed.map(|commit| 1 + commit.partitions.len()).sum()
    }

    /// Drops the commits that were complete at `reading`, or all complete ones.
    pub(super) fn drop_completed(&mut self, reading: Option<Reading<'_>>) {
        self.retain(|commit| reading.map_or(commit.completed.is_none(), |it| !commit.is_completed(it)));
    }

    /// Drops what partition `log` has shown.
    pub(super) fn drop_log(&mut self, log: usize) {
        self.preparing.retain(|_, (_, of)| *of != log);
        self.retain(|commit| commit.log != log);
    }

    fn retain(&mut self, keeps: impl Fn(&Commit) -> bool) {
        self.by_producer.retain(|_, commits| {
            commits.retain(&keeps);
            !commits.is_empty()
        });
    }
}
