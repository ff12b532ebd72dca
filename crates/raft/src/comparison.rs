//! Finds out whether a leader's log continues this node's.
//!
//! Raft takes two logs for equal up to a record that has the same offset and epoch in both. That holds within one quorum. But a
//! quorum that was formatted again, or reset to an earlier state, uses the same offsets and epochs for other records. So before a
//! node follows a leader, it reads back the last batch that both logs seem to share, with ordinary Fetch requests that Apache Kafka
//! also serves. The logs have *different histories* if that batch differs, or if the leader lacks a committed record.

use ottla_base::ids::{LeaderEpoch, Offset};
use ottla_base::mutant;

use crate::message::{FetchRequest, FetchResponse};
use crate::node::Node;
use crate::{ReplicaKey, Request};

/// A comparison in progress.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Comparison {
    /// The epoch of the leader.
    pub(crate) epoch: LeaderEpoch,
    /// The logs share no record from this offset on.
    end: Offset,
    /// What the node knew to be committed when the comparison began.
    committed: Offset,
    /// Whether the node knew no later epoch then, so that its own quorum's leader has all of that.
    is_current: bool,
}

/// What a response has shown.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Verdict {
    /// An earlier batch must be compared.
    Open,
    /// The leader has all that this node knows to be committed.
    Continues,
    /// The leader lacks some of that, but it may only have been replaced.
    Outdated,
    /// The logs have different histories from this offset on, or from an earlier one.
    Differs(Offset),
}

impl Comparison {
    pub(crate) fn new(node: &Node, epoch: LeaderEpoch) -> Comparison {
        let end = node.log.end_of_epoch(epoch).end_offset;
        Comparison { epoch, end, committed: node.committed(), is_current: epoch >= node.epoch }
    }

    /// Returns the offset and the epoch of the record to compare, if the log knows one.
    fn record(&self, node: &Node) -> Option<(Offset, LeaderEpoch)> {
        Some((self.end - 1, node.log.epoch_before(self.end).filter(|epoch| *epoch <= self.epoch)?))
    }

    /// Returns the next request. It is a client's, so that the leader does not take it for an acknowledgement.
    pub(crate) fn request(&self, node: &Node) -> Request {
        let (offset, last_epoch) = self.record(node).unwrap_or_default();
        Request::Fetch(FetchRequest {
            cluster_id: Some(node.config.cluster_id.clone()),
            replica: ReplicaKey { id: -1, directory: None },
            epoch: self.epoch,
            offset,
            last_epoch,
            high_watermark: -1,
            max_wait_ms: 0,
            max_bytes: 1,
        })
    }

    /// Takes the leader's successful response to [`Comparison::request`].
    pub(crate) fn step(&mut self, node: &Node, response: &FetchResponse) -> Verdict {
        let Comparison { committed, is_current, .. } = *self;
        let mut is_last = true;
        if let Some((offset, epoch)) = self.record(node) {
            match (response.diverging, response.snapshot, response.batches.first()) {
                (Some(theirs), ..) => {
                    self.end = node.log.truncation_point(theirs).min(theirs.end_offset).clamp(0, offset);
                    is_last = false;
                }
                // The leader has deleted the batch, or has no record of its epoch.
                (_, Some(snapshot), _) if snapshot.end_offset >= offset.min(committed) => {}
                (_, Some(snapshot), _) if is_current => return Verdict::Differs(snapshot.end_offset),
                (_, Some(_), _) => return Verdict::Outdated,
                (.., Some(batch)) if batch.epoch == epoch => {
                    if batch.conflicts && !mutant::is("same-epoch-same-history") {
                        return Verdict::Differs(batch.base_offset);
                    }
                }
                _ => {
                    self.end = offset;
                    is_last = false;
                }
            }
        }
        let lacks_committed = self.end < committed;
        // A replaced leader cannot commit, so only another quorum's leader has committed something else there.
        if lacks_committed && (is_current || response.high_watermark > self.end) {
            Verdict::Differs(self.end)
        } else if !is_last && self.record(node).is_some() {
            Verdict::Open
        } else if lacks_committed {
            Verdict::Outdated
        } else {
            Verdict::Continues
        }
    }
}
