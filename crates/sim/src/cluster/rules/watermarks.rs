//! Invariants 19 and 23: a replica's high watermark stays within its log and never decreases, and the log is
//! never truncated below it, except after an unclean election.

use std::collections::BTreeMap;

use super::hold;
use super::records::PartitionHistory;
use crate::cluster::partition::Partition;
use crate::cluster::rpc::Key;

/// A partition's high watermark in one process.
#[derive(Debug, Clone, Copy)]
struct WatermarkState {
    /// The checkpointed value at startup. After a power loss the checkpoint may be newer than the log.
    began: i64,
    now: i64,
}

/// High watermarks of all processes.
#[derive(Debug, Default)]
pub struct Watermarks(BTreeMap<(usize, Key), WatermarkState>);

impl Watermarks {
    /// Forgets the high watermarks of a restarted node.
    pub fn started(&mut self, node: usize) {
        self.0.retain(|(index, _), _| *index != node);
    }

    /// Checks a replica's high watermark.
    pub fn look(&mut self, node: usize, partition: &Partition, history: &PartitionHistory) {
        let (now, end) = (partition.log().high_watermark(), partition.log().log_end());
        hold!(19, now <= end, "node {} has high watermark {now}, above its log end offset {end}", node + 1);
        let known = self.0.entry((node, partition.key)).or_insert(WatermarkState { began: now, now });
        let before = std::mem::replace(&mut known.now, now);
        // A replica that moved away and came back begins with an empty log.
        let fell = now < before && end > 0 && before > known.began && !history.had_unclean_election();
        hold!(19, !fell, "the high watermark of node {} fell from {before} to {now}", node + 1);
    }

    /// Checks a follower's truncation below its high watermark. It is allowed if the high watermark came only
    /// from the checkpoint, not from a leader. Other invariants check that no committed record is lost.
    pub fn lost(&self, history: &PartitionHistory, node: usize, key: Key, records: i64) {
        let told = self.0.get(&(node, key)).is_some_and(|known| known.now > known.began);
        let allowed = records == 0 || !told || history.had_unclean_election();
        hold!(23, allowed, "node {} truncated {records} records below its high watermark", node + 1);
    }
}
