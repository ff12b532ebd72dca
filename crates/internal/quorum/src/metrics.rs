//! The counters behind Kafka's `raft-metrics`.

use ottla_raft::Node;

use crate::listener::Status;

/// A replica's counters since it was opened.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Metrics {
    /// The candidate that this node voted for in the current epoch.
    pub voted_for: Option<i32>,
    /// The records that it appended as the leader.
    pub appended_records: u64,
    /// The records that it fetched from leaders.
    pub fetched_records: u64,
    /// The completed elections in which it asked for votes.
    pub elections: u64,
    /// Their total duration.
    pub election_ms: u64,
    /// The start of the current election.
    election_since_ms: Option<i64>,
}

impl Metrics {
    /// Accounts for one iteration of the replica.
    pub(crate) fn update(&mut self, node: &Node, before: &Status, after: &Status, now_ms: i64) {
        self.voted_for = if node.is_leader() { node.leader() } else { node.voted_for() };
        // A snapshot moves the log's start and end without any record being fetched.
        let records = u64::try_from(after.log_end - before.log_end.max(after.log_start)).unwrap_or(0);
        if node.is_leader() {
            self.appended_records += records;
        } else {
            self.fetched_records += records;
        }
        match after.role {
            "Prospective" | "Candidate" => _ = self.election_since_ms.get_or_insert(now_ms),
            "Leader" | "Follower" => {
                if let Some(since_ms) = self.election_since_ms.take() {
                    self.elections += 1;
                    self.election_ms += u64::try_from(now_ms - since_ms).unwrap_or(0);
                }
            }
            _ => {}
        }
    }
}
