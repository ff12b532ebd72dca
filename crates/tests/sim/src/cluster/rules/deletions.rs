//! Invariants 70 and 71: a log start offset rises only past records that retention or DeleteRecords has given up, and an
//! acknowledged DeleteRecords is never undone.

use std::collections::BTreeMap;

use ottla_log::Log;
use ottla_records::Batch;

use super::exemptions::Exemption;
use super::records::{self, Record};
use super::{Rules, hold};
use crate::cluster::partition::Partition;
use crate::cluster::plan::Plan;

/// The decisions to delete records of one partition.
#[derive(Debug, Default)]
pub struct Deletions {
    /// For a batch's base offset and leader epoch, the offset before which its records may be deleted. The records that get
    /// the same offsets after an unclean election have another epoch.
    permitted: BTreeMap<(i64, i32), i64>,
    /// The highest offset of an acknowledged DeleteRecords.
    acknowledged: i64,
    /// For each broker, the highest such offset that was acknowledged while it was in the ISR.
    promised: BTreeMap<i32, i64>,
}

impl Deletions {
    /// Checks that `log` starts no later than the first of the `committed` records that must be kept.
    pub fn check_kept<'a>(&self, log: &Log, committed: impl Iterator<Item = &'a Record>) {
        let start = log.log_start();
        for record in committed.take_while(|it| it.base < start) {
            let permitted = self.permitted.get(&(record.base, record.epoch)).copied();
            hold!(
                70,
                permitted >= Some(record.next.min(start)),
                "{} starts at {start}, but nothing has deleted {record:?}",
                log.path().display()
            );
        }
    }

    /// Checks the log of a leader, or of a member of the ISR.
    pub fn check_deleted(&self, log: &Log) {
        let (start, offset) = (log.log_start(), self.acknowledged);
        let name = log.path().display();
        hold!(71, start >= offset, "{name} starts at {start}, but the records before {offset} were deleted");
    }

    /// Records a DeleteRecords response, and the brokers in the ISR.
    pub fn acknowledge(&mut self, offset: i64, electable: impl Iterator<Item = i32>) {
        self.acknowledged = self.acknowledged.max(offset);
        self.promised.extend(electable.map(|id| (id, self.acknowledged)));
    }

    /// Records that broker `id` won an unclean election. Only the deletions that waited for it are durable there.
    pub fn elected_uncleanly(&mut self, id: i32) {
        let durable = self.promised.get(&id).copied().unwrap_or(0);
        if Exemption::UncleanElection.applies(durable < self.acknowledged) {
            self.acknowledged = durable;
        }
    }

    /// Takes the log of an uncleanly elected leader.
    pub fn unclean_leader(&mut self, log: &Log) {
        if Exemption::UncleanElection.applies(log.log_start() < self.acknowledged) {
            self.acknowledged = log.log_start();
        }
        // The other replicas may have to restart at a lower offset.
        self.promised.clear();
    }

    /// Checks a log that broker `id` has just opened.
    pub fn opened(&mut self, id: i32, log: &Log) {
        let (start, offset) = (log.log_start(), self.promised.get(&id).copied().unwrap_or(0));
        if start == log.log_end() {
            self.promised.remove(&id);
        } else {
            hold!(
                71,
                start >= offset,
                "broker {id} restarts at {start}, but had deleted the records before {offset}"
            );
        }
    }

    fn permit(&mut self, record: &Record, before: i64) {
        let permitted = self.permitted.entry((record.base, record.epoch)).or_default();
        *permitted = before.min(record.next).max(*permitted);
    }
}

impl Rules {
    /// Records that a leader is about to get DeleteRecords for `offset`.
    pub fn deletion_requested(&mut self, leader: &Partition, offset: i64) {
        let deletions = &mut self.histories.entry(leader.key).or_default().deletions;
        records::each(leader, 0, offset, |record, _| deletions.permit(&record, offset));
    }

    /// Records the batches that the retention limits allow a replica to delete at `wall_ms`.
    pub fn retention_due(&mut self, partition: &Partition, wall_ms: i64, plan: &Plan) {
        let (log, mut batches) = (partition.log(), Vec::new());
        records::each(partition, 0, log.log_end(), |record, bytes| {
            let timestamp = Batch::parse(bytes).expect("SIM: a valid batch").header().max_timestamp;
            batches.push((record, bytes.len() as i64, timestamp));
        });
        let deletions = &mut self.histories.entry(partition.key).or_default().deletions;
        let mut following: i64 = batches.iter().map(|(_, size, _)| size).sum();
        for (record, size, timestamp) in batches.iter().take_while(|(it, ..)| it.next <= log.high_watermark())
        {
            following -= size;
            let is_expired = (0..wall_ms - timestamp).contains(&plan.retention_ms);
            if !is_expired && !(0..=following).contains(&plan.retention_bytes) {
                break;
            }
            deletions.permit(record, record.next);
        }
    }
}
