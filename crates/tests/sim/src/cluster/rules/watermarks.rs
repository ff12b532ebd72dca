//! Invariants 19 and 23: a replica's high watermark stays within its log and never decreases, so the log is never truncated
//! below it.

use std::collections::BTreeMap;

use super::exemptions::Exemption;
use super::hold;
use super::records::PartitionHistory;
use crate::cluster::partition::Partition;
use crate::cluster::rpc::Key;

/// A replica at the last check.
#[derive(Debug, Clone, Copy)]
struct Seen {
    high_watermark: i64,
    is_empty: bool,
    is_damaged: bool,
    compared_in: Option<i32>,
}

/// High watermarks of all replicas.
#[derive(Debug, Default)]
pub struct Watermarks(BTreeMap<(usize, Key), Seen>);

impl Watermarks {
    /// Forgets the high watermark that a log had before it was opened.
    pub fn opened(&mut self, node: usize, key: Key) {
        self.0.remove(&(node, key));
    }

    /// Checks a replica's high watermark.
    pub fn look(&mut self, node: usize, partition: &Partition, history: &PartitionHistory) {
        let (log, id) = (partition.log(), node + 1);
        let (now, end) = (log.high_watermark(), log.log_end());
        hold!(19, now <= end, "node {id} has high watermark {now}, above its log end offset {end}");
        let seen = Seen {
            high_watermark: now,
            is_empty: log.log_start() == end,
            is_damaged: log.is_damaged(),
            compared_in: partition.compared_in,
        };
        let Some(before) = self.0.insert((node, partition.key), seen).filter(|it| now < it.high_watermark)
        else {
            return;
        };
        let is_exempt = Exemption::NotCompared
            .applies(before.compared_in.is_none_or(|it| history.is_replaced(it)))
            || Exemption::DamagedFollower
                .applies(before.is_damaged && partition.electable_in.is_some_and(|it| !it.1))
            || Exemption::EmptyLog.applies(before.is_empty)
            || Exemption::RestartedCopy
                .applies(seen.is_empty && log.is_partial_copy() && log.config().compact);
        let before = before.high_watermark;
        hold!(
            23,
            is_exempt || end >= before,
            "node {id} truncated to {end}, below its high watermark {before}"
        );
        hold!(19, is_exempt, "the high watermark of node {id} fell from {before} to {now}");
    }
}
