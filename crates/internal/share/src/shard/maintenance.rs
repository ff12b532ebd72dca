//! Append completion and periodic work: write timeouts, snapshots of cold partitions, and pruning.

use ottla_base::ids::Offset;
use ottla_coordinator::{AppendId, Effect, Moment};
use ottla_protocol::error_code::ErrorCode;

use super::{BackgroundTask, Notice, PartitionState, Phase, Shard, Timer};

/// Maps a log append error to the error for the caller.
fn map_write_error(error: ErrorCode) -> ErrorCode {
    use ErrorCode::*;
    match error {
        UnknownTopicOrPartition | NotEnoughReplicas | NotEnoughReplicasAfterAppend | RequestTimedOut => {
            CoordinatorNotAvailable
        }
        NotLeaderOrFollower | KafkaStorageError => NotCoordinator,
        MessageTooLarge | RecordListTooLarge => UnknownServerError,
        other => other,
    }
}

impl Shard {
    pub(super) fn plan(&mut self) {
        let after = |ms: i64| self.now.running_ms.saturating_add(ms.max(1));
        let (cold, prune) =
            (after(self.config.cold_snapshot_interval_ms), after(self.config.prune_interval_ms));
        self.timers.set(Timer::ColdSnapshots, cold);
        self.timers.set(Timer::Prune, prune);
    }

    pub(super) fn tick(&mut self, now: Moment) {
        self.now = now;
        while let Some(timer) = self.timers.pop(now.running_ms) {
            match timer {
                Timer::Write(id) => {
                    // The append's outcome still applies when it arrives.
                    let replies = self.writes.get_mut(&id).map(|write| {
                        write.has_timed_out = true;
                        std::mem::take(&mut write.replies)
                    });
                    for (token, _) in replies.unwrap_or_default() {
                        self.reply(token, Err(map_write_error(ErrorCode::RequestTimedOut)));
                    }
                }
                Timer::ColdSnapshots => {
                    self.snapshot_cold();
                    let next = now.running_ms.saturating_add(self.config.cold_snapshot_interval_ms.max(1));
                    self.timers.set(Timer::ColdSnapshots, next);
                }
                Timer::Prune => {
                    self.prune();
                    let next = now.running_ms.saturating_add(self.config.prune_interval_ms.max(1));
                    self.timers.set(Timer::Prune, next);
                }
            }
        }
    }

    /// Snapshots idle share partitions so that older records can be pruned. Skipped if all already have a
    /// cold snapshot.
    fn snapshot_cold(&mut self) {
        let was_cold = |held: &PartitionState| held.state.create_timestamp != held.state.write_timestamp;
        if self.held.values().all(was_cold) {
            return;
        }
        let now_ms = self.now.wall_ms;
        let is_old = |held: &PartitionState| {
            now_ms.saturating_sub(held.state.write_timestamp) >= self.config.cold_snapshot_interval_ms
        };
        let cold = self.held.iter().filter(|(_, held)| is_old(held));
        let changes: Vec<_> = cold
            .map(|(key, held)| {
                let mut state = held.state.clone();
                state.snapshot_epoch = state.snapshot_epoch.wrapping_add(1);
                state.write_timestamp = now_ms;
                (key.clone(), Some((state, held.batches.clone())))
            })
            .collect();
        if !changes.is_empty() {
            self.store(changes);
        }
    }

    /// Requests deletion of the records before the oldest snapshot still in use.
    fn prune(&mut self) {
        let needed = self.held.values().map(|held| held.snapshot_at).min().flatten();
        if let Some(needed) = needed.filter(|needed| *needed > self.pruned) {
            self.pruned = needed;
            self.effects.push_back(Effect::Task(BackgroundTask::Prune(needed)));
        }
    }

    pub(super) fn on_append_complete(
        &mut self,
        now: Moment,
        id: AppendId,
        outcome: Result<Offset, ErrorCode>,
    ) {
        if self.phase == Phase::Unloaded {
            return;
        }
        self.now = now;
        let write = self.writes.remove(&id).expect("SHARE-6 an append has one outcome");
        self.timers.cancel(&Timer::Write(id));
        match outcome {
            Ok(base) => {
                for (key, index) in write.snapshots {
                    // A later snapshot may be in flight.
                    let is_last =
                        !self.writes.values().any(|it| it.snapshots.iter().any(|(at, _)| *at == key));
                    if let Some(held) = self.held.get_mut(&key).filter(|_| is_last) {
                        held.snapshot_at = Some(base.saturating_add(index as i64));
                    }
                }
            }
            Err(error) => {
                if let Some((key, _)) = write.undo.first() {
                    self.notice(Notice::WriteFailed { key: key.clone(), error });
                }
                for (key, before) in write.undo.into_iter().rev() {
                    self.roll_back(key, before);
                }
            }
        }
        for (token, response) in write.replies {
            let response = outcome.map_err(map_write_error).and(response);
            self.reply(token, response);
        }
    }

    /// Rolls back one change of a failed append. If a later append changed the same key, that append inherits
    /// the undo value instead.
    fn roll_back(&mut self, key: crate::SharePartitionKey, before: Option<PartitionState>) {
        let mut later = self.writes.values_mut().flat_map(|write| &mut write.undo);
        if let Some((_, undo)) = later.find(|(at, _)| *at == key) {
            *undo = before;
            return;
        }
        match before {
            Some(before) => drop(self.held.insert(key, before)),
            None => drop(self.held.remove(&key)),
        }
    }
}
