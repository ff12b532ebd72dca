//! The share coordinator's request handlers. Each request writes at most one record.

use ottla_base::mutant;
use ottla_coordinator::{Record, Token};
use ottla_protocol::coordinator_records::share_snapshot_value::ShareSnapshotValue;
use ottla_protocol::coordinator_records::share_update_value::ShareUpdateValue;
use ottla_protocol::error_code::ErrorCode;

use super::{PartitionState, Request, Shard, StoredState, Write};
use crate::key::SharePartitionKey;
use crate::record;
use crate::state_batch::{StateBatch, merge};

/// The value of an unknown leader epoch or count.
const UNKNOWN: i32 = -1;

/// The full state of a share partition.
type Snapshot = (ShareSnapshotValue, Vec<StateBatch>);

/// The changes in an update record.
pub(super) struct Update {
    leader_epoch: i32,
    start_offset: i64,
    delivery_complete_count: i32,
    batches: Vec<StateBatch>,
}

impl Shard {
    pub(super) fn serve(&mut self, token: Token, key: &SharePartitionKey, request: Request) {
        match request {
            Request::Initialize { state_epoch, start_offset } => {
                self.initialize(token, key, state_epoch, start_offset);
            }
            Request::Read { leader_epoch } => self.read(token, key, leader_epoch),
            Request::Write { leader_epoch, state_epoch, start_offset, delivery_complete_count, batches } => {
                let held = match self.current(key, leader_epoch) {
                    Ok(held) if held.state.state_epoch > state_epoch => Err(ErrorCode::FencedStateEpoch),
                    held => held,
                };
                match held.map(|held| (held.state.leader_epoch, held.state.start_offset)) {
                    // A write does not change the stored leader epoch.
                    Ok((leader_epoch, start)) => {
                        // A late write must not move the start offset back.
                        let is_late = (0..start).contains(&start_offset) && !mutant::is("late-write-counts");
                        let start_offset = if is_late { start } else { start_offset };
                        let update = Update { leader_epoch, start_offset, delivery_complete_count, batches };
                        self.update(key, update);
                        self.reply_in_order(token, Ok(StoredState::default()));
                    }
                    Err(error) => self.reply_in_order(token, Err(error)),
                }
            }
            Request::Summarize => {
                let stored =
                    self.held.get(key).map(|held| StoredState { batches: Vec::new(), ..stored(held) });
                self.reply_in_order(token, Ok(stored.unwrap_or_default()));
            }
            Request::Delete => {
                if self.held.contains_key(key) {
                    self.store(vec![(key.clone(), None)]);
                }
                self.reply_in_order(token, Ok(StoredState::default()));
            }
        }
    }

    fn initialize(&mut self, token: Token, key: &SharePartitionKey, state_epoch: i32, start_offset: i64) {
        let before = self.held.get(key).map(|held| &held.state);
        if before.is_some_and(|before| before.state_epoch > state_epoch) {
            return self.reply_in_order(token, Err(ErrorCode::FencedStateEpoch));
        }
        // A duplicate request. The group may have consumed since, so keep the state.
        let is_known = before.is_some_and(|before| before.state_epoch == state_epoch) && start_offset < 0;
        if is_known {
            return self.reply_in_order(token, Ok(StoredState::default()));
        }
        let state = ShareSnapshotValue {
            snapshot_epoch: before.map_or(0, |before| before.snapshot_epoch.wrapping_add(1)),
            state_epoch,
            // No leader has read it yet.
            leader_epoch: 0,
            start_offset,
            delivery_complete_count: if start_offset < 0 { UNKNOWN } else { 0 },
            create_timestamp: self.now.wall_ms,
            write_timestamp: self.now.wall_ms,
            state_batches: Vec::new(),
        };
        self.store(vec![(key.clone(), Some((state, Vec::new())))]);
        self.reply_in_order(token, Ok(StoredState::default()));
    }

    fn read(&mut self, token: Token, key: &SharePartitionKey, leader_epoch: i32) {
        let held = match self.current(key, leader_epoch) {
            Ok(held) => held,
            Err(error) => return self.reply_in_order(token, Err(error)),
        };
        let response = stored(held);
        if leader_epoch != UNKNOWN && leader_epoch != held.state.leader_epoch {
            let update = Update {
                leader_epoch,
                start_offset: held.state.start_offset,
                delivery_complete_count: held.state.delivery_complete_count,
                batches: Vec::new(),
            };
            self.update(key, update);
        }
        self.reply_in_order(token, Ok(response));
    }

    /// Returns a share partition's state, unless `leader_epoch` is fenced.
    fn current(&self, key: &SharePartitionKey, leader_epoch: i32) -> Result<&PartitionState, ErrorCode> {
        let held = self.held.get(key).ok_or(ErrorCode::InvalidRequest)?;
        let is_fenced = leader_epoch < held.state.leader_epoch && !mutant::is("former-leader-stores");
        match leader_epoch != UNKNOWN && is_fenced {
            true => Err(ErrorCode::FencedLeaderEpoch),
            false => Ok(held),
        }
    }

    /// Writes an update record, or a snapshot after enough updates.
    fn update(&mut self, key: &SharePartitionKey, update: Update) {
        let held = self.held.get_mut(key).expect("SHARE-5 an updated share partition exists");
        let mut next = held.after(&update);
        if held.updates >= self.config.updates_per_snapshot {
            next.state.snapshot_epoch = next.state.snapshot_epoch.wrapping_add(1);
            (next.state.create_timestamp, next.state.write_timestamp) = (self.now.wall_ms, self.now.wall_ms);
            return self.store(vec![(key.clone(), Some((next.state, next.batches)))]);
        }
        let value = ShareUpdateValue {
            snapshot_epoch: held.state.snapshot_epoch,
            leader_epoch: update.leader_epoch,
            start_offset: update.start_offset,
            delivery_complete_count: update.delivery_complete_count,
            state_batches: merge(&[], &update.batches, update.start_offset).iter().map(Into::into).collect(),
        };
        let before = std::mem::replace(held, next);
        let records = vec![record::update(key, &value)];
        self.append(records, Write { undo: vec![(key.clone(), Some(before))], ..Write::default() });
    }

    /// Writes snapshots and tombstones (`None`) as one batch.
    pub(super) fn store(&mut self, changes: Vec<(SharePartitionKey, Option<Snapshot>)>) {
        let mut write = Write::default();
        let mut records: Vec<Record> = Vec::new();
        for (key, next) in changes {
            let before = match next {
                None => {
                    records.push(record::tombstone(&key));
                    self.held.remove(&key)
                }
                Some((state, batches)) => {
                    write.snapshots.push((key.clone(), records.len()));
                    let value = ShareSnapshotValue {
                        state_batches: batches.iter().map(Into::into).collect(),
                        ..state
                    };
                    records.push(record::snapshot(&key, &value));
                    let state = ShareSnapshotValue { state_batches: Vec::new(), ..value };
                    self.held
                        .insert(key.clone(), PartitionState { state, batches, updates: 0, snapshot_at: None })
                }
            };
            write.undo.push((key, before));
        }
        self.append(records, write);
    }
}

fn stored(held: &PartitionState) -> StoredState {
    StoredState {
        state_epoch: held.state.state_epoch,
        leader_epoch: held.state.leader_epoch,
        start_offset: held.state.start_offset,
        delivery_complete_count: held.state.delivery_complete_count,
        batches: held.batches.clone(),
    }
}

impl PartitionState {
    /// Returns the state with `update` applied, whether replayed or about to be written.
    fn after(&self, update: &Update) -> PartitionState {
        let mut state = self.state.clone();
        if update.start_offset >= 0 {
            state.start_offset = update.start_offset;
        }
        if update.leader_epoch != UNKNOWN {
            state.leader_epoch = update.leader_epoch;
        }
        state.delivery_complete_count = update.delivery_complete_count;
        let batches = merge(&self.batches, &update.batches, state.start_offset);
        PartitionState { state, batches, updates: self.updates + 1, snapshot_at: self.snapshot_at }
    }

    /// Builds the state from a snapshot.
    pub(super) fn of_snapshot(mut value: ShareSnapshotValue, at: i64) -> PartitionState {
        let batches = std::mem::take(&mut value.state_batches).iter().map(Into::into).collect();
        PartitionState { state: value, batches, updates: 0, snapshot_at: Some(at) }
    }

    /// Builds the state from an update whose snapshot has been removed.
    pub(super) fn of_update(value: &ShareUpdateValue, at: i64) -> PartitionState {
        let state = ShareSnapshotValue {
            snapshot_epoch: value.snapshot_epoch,
            leader_epoch: value.leader_epoch,
            start_offset: value.start_offset,
            delivery_complete_count: value.delivery_complete_count,
            ..Default::default()
        };
        let batches = value.state_batches.iter().map(Into::into).collect();
        PartitionState { state, batches, updates: 0, snapshot_at: Some(at) }
    }

    /// Replays an update.
    pub(super) fn follow(&mut self, value: &ShareUpdateValue) {
        let update = Update {
            leader_epoch: value.leader_epoch,
            start_offset: value.start_offset,
            delivery_complete_count: value.delivery_complete_count,
            batches: value.state_batches.iter().map(Into::into).collect(),
        };
        *self = self.after(&update);
    }
}
