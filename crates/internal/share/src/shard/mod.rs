//! The share coordinator for one partition of `__share_group_state` (Kafka's `ShareCoordinatorShard`).
//!
//! A share partition's state is a snapshot plus later updates. Requests apply immediately to the latest
//! state. Responses wait for the commit, and a failed write is rolled back.

mod coordinated;
mod maintenance;
mod serve;

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use ottla_base::ids::Offset;
use ottla_coordinator::{Append, AppendId, Effect, Moment, Record, Timers, Token};
use ottla_protocol::coordinator_records::share_snapshot_value::ShareSnapshotValue;
use ottla_protocol::error_code::ErrorCode;
use uuid::Uuid;

use crate::key::SharePartitionKey;
use crate::state_batch::StateBatch;

/// The settings of a shard, with the defaults of Kafka 4.3.1; each field names its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// `share.coordinator.snapshot.update.records.per.snapshot`: the number of updates between snapshots.
    pub updates_per_snapshot: u32,
    /// `share.coordinator.write.timeout.ms`: how long a response waits for its records before it fails with
    /// COORDINATOR_NOT_AVAILABLE.
    pub write_timeout_ms: i64,
    /// `share.coordinator.cold.partition.snapshot.interval.ms`: an idle share partition gets a new snapshot
    /// after this time, so that older records can be pruned.
    pub cold_snapshot_interval_ms: i64,
    /// `share.coordinator.state.topic.prune.interval.ms`: how often redundant records are deleted.
    pub prune_interval_ms: i64,
}

impl Default for Config {
    fn default() -> Self {
        Config {
            updates_per_snapshot: 500,
            write_timeout_ms: 5_000,
            cold_snapshot_interval_ms: 300_000,
            prune_interval_ms: 300_000,
        }
    }
}

/// A request about one share partition. The caller has made sure that the partition exists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Request {
    /// InitializeShareGroupState: creates or resets the state.
    Initialize {
        /// The group's epoch.
        state_epoch: i32,
        /// The start offset, or -1 to let the group's configuration decide.
        start_offset: i64,
    },
    /// ReadShareGroupState: returns the state and fences older leaders.
    Read {
        /// The caller's leader epoch, or -1 to read without fencing.
        leader_epoch: i32,
    },
    /// WriteShareGroupState.
    Write {
        /// The caller's leader epoch.
        leader_epoch: i32,
        /// The state epoch that the leader knows.
        state_epoch: i32,
        /// The new start offset, or -1 to keep it.
        start_offset: i64,
        /// The number of complete records from the start offset on, or -1 if unknown.
        delivery_complete_count: i32,
        /// The changed state batches.
        batches: Vec<StateBatch>,
    },
    /// ReadShareGroupStateSummary.
    Summarize,
    /// DeleteShareGroupState.
    Delete,
}

/// The stored state of a share partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredState {
    /// The group epoch at which the state was initialized.
    pub state_epoch: i32,
    /// The epoch of the leader that read it last.
    pub leader_epoch: i32,
    /// The share-partition start offset, or -1 if it has not been set.
    pub start_offset: i64,
    /// The number of complete records from the start offset on, or -1 if unknown.
    pub delivery_complete_count: i32,
    /// The state batches from the start offset on. Set only for [`Request::Read`].
    pub batches: Vec<StateBatch>,
}

impl Default for StoredState {
    /// Returns the state reported for an unknown share partition.
    fn default() -> Self {
        StoredState {
            state_epoch: 0,
            leader_epoch: 0,
            start_offset: -1,
            delivery_complete_count: -1,
            batches: Vec::new(),
        }
    }
}

/// The response to a request. Requests that return no state get the default value.
pub type Response = Result<StoredState, ErrorCode>;

/// Work that the shard asks its caller to run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BackgroundTask {
    /// Delete the records before this offset, which are redundant.
    Prune(Offset),
}

/// An event to log.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Notice {
    /// Records could not be stored.
    WriteFailed { key: SharePartitionKey, error: ErrorCode },
    /// The state of deleted topics was removed.
    TopicsDeleted { partitions: usize },
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Notice::WriteFailed { key, error } => {
                write!(f, "failed to write the state of share partition {key}: {error}")
            }
            Notice::TopicsDeleted { partitions } => {
                write!(f, "deleted the state of {partitions} share partitions of deleted topics")
            }
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Loading,
    Active,
    Unloaded,
}

/// The key of a timer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Timer {
    /// The timeout of the responses that wait for an append.
    Write(AppendId),
    ColdSnapshots,
    Prune,
}

/// The in-memory state of a share partition.
#[derive(Debug, Clone, PartialEq)]
struct PartitionState {
    /// The fields of the next snapshot, without the batches.
    state: ShareSnapshotValue,
    batches: Vec<StateBatch>,
    /// Updates since the last snapshot.
    updates: u32,
    /// The offset of the last snapshot, or `None` while it is being written.
    snapshot_at: Option<Offset>,
}

/// An in-flight append.
#[derive(Debug, Default)]
struct Write {
    replies: Vec<(Token, Response)>,
    /// The previous states, for rollback.
    undo: Vec<(SharePartitionKey, Option<PartitionState>)>,
    /// The snapshots in it, by the positions of their records.
    snapshots: Vec<(SharePartitionKey, usize)>,
    /// Whether its timer has fired. A response that starts to wait for it afterwards gets a new timeout.
    has_timed_out: bool,
}

/// The share coordinator's shard of one partition of `__share_group_state`.
pub struct Shard {
    config: Config,
    phase: Phase,
    held: BTreeMap<SharePartitionKey, PartitionState>,
    now: Moment,
    timers: Timers<Timer>,
    effects: VecDeque<Effect<Shard>>,
    writes: BTreeMap<AppendId, Write>,
    issued: AppendId,
    pruned: Offset,
}

impl Shard {
    /// Handles a request for `key`. Exactly one reply with its `token` follows.
    pub fn handle(&mut self, now: Moment, token: Token, key: &SharePartitionKey, request: Request) {
        self.now = now;
        let rejection = match self.phase {
            Phase::Loading => Some(ErrorCode::CoordinatorLoadInProgress),
            Phase::Unloaded => Some(ErrorCode::NotCoordinator),
            Phase::Active => None,
        };
        match rejection {
            Some(error) => self.reply(token, Err(error)),
            None => self.serve(token, key, request),
        }
    }

    /// Deletes the share state of deleted topics.
    pub fn topics_deleted(&mut self, now: Moment, topics: &[Uuid]) {
        self.now = now;
        if self.phase != Phase::Active {
            return;
        }
        let gone: Vec<SharePartitionKey> =
            self.held.keys().filter(|key| topics.contains(&key.topic_id)).cloned().collect();
        if gone.is_empty() {
            return;
        }
        let changes: Vec<_> = gone.into_iter().map(|key| (key, None)).collect();
        self.notice(Notice::TopicsDeleted { partitions: changes.len() });
        self.store(changes);
    }

    /// Returns the persistent state, one line per share partition, in a fixed order. Shards that replayed the
    /// same log return the same lines, and so does the shard that wrote it once it is idle.
    pub fn dump(&self) -> Vec<String> {
        let line = |(key, held): (&SharePartitionKey, &PartitionState)| {
            format!("{key} {:?} {:?} {}", held.state, held.batches, held.updates)
        };
        self.held.iter().map(line).collect()
    }

    fn reply(&mut self, token: Token, response: Response) {
        self.effects.push_back(Effect::Reply { token, response });
    }

    fn notice(&mut self, notice: Notice) {
        self.effects.push_back(Effect::Notice(notice));
    }

    /// Sends the response once all earlier appends are committed.
    fn reply_in_order(&mut self, token: Token, response: Response) {
        let Some((id, last)) = self.writes.iter_mut().next_back() else { return self.reply(token, response) };
        last.replies.push((token, response));
        if std::mem::take(&mut last.has_timed_out) {
            let deadline = self.now.running_ms.saturating_add(self.config.write_timeout_ms);
            self.timers.set(Timer::Write(*id), deadline);
        }
    }

    fn append(&mut self, records: Vec<Record>, write: Write) {
        self.issued += 1;
        let id = self.issued;
        let deadline = self.now.running_ms.saturating_add(self.config.write_timeout_ms);
        self.timers.set(Timer::Write(id), deadline);
        self.writes.insert(id, write);
        self.effects.push_back(Effect::Append(Append { id, records, transaction: None }));
    }
}

#[cfg(test)]
mod tests;
