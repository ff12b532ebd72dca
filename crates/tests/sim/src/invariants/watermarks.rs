//! Invariants 3 and 4: a process's high watermark never decreases, and a leader's is durable on a majority of
//! the current voters.

use std::collections::BTreeMap;

use ottla_raft::Node;

use super::hold;

/// High watermarks of all processes.
#[derive(Debug, Default)]
pub struct Watermarks(BTreeMap<usize, i64>);

impl Watermarks {
    /// Forgets the high watermark of a restarted node.
    pub fn started(&mut self, node: usize) {
        self.0.remove(&node);
    }

    /// Checks a node's high watermark. `log_end` returns a voter's durable log end offset.
    pub fn look(&mut self, index: usize, node: &Node, log_end: &dyn Fn(i32) -> i64) {
        let Some(now) = node.high_watermark() else { return };
        let before = self.0.insert(index, now);
        hold!(3, before.is_none_or(|before| before <= now), "watermark of node {} fell to {now}", index + 1);
        if before == Some(now) || !node.is_leader() {
            return;
        }
        let voters = node.voters();
        let holding = voters.ids().filter(|id| log_end(*id) >= now).count();
        hold!(
            4,
            holding >= voters.majority(),
            "leader {} commits up to {now}, which {holding} of {} voters have on disk",
            index + 1,
            voters.len()
        );
    }
}
