//! The [`CoordinatorShard`] implementation of the share coordinator.

use std::collections::{BTreeMap, VecDeque};

use ottla_base::ids::Offset;
use ottla_coordinator::{AppendId, CoordinatorShard, Effect, LogRecord, Moment, Timers};
use ottla_protocol::error_code::ErrorCode;

use super::{BackgroundTask, Config, Notice, PartitionState, Phase, Response, Shard};
use crate::record::{Parsed, ReplayError, parse};

impl CoordinatorShard for Shard {
    type Config = Config;
    type Response = Response;
    type Task = BackgroundTask;
    type Notice = Notice;
    type ReplayError = ReplayError;
    const NAME: &str = "ShareCoordinator";
    const TOPIC: &str = "__share_group_state";

    fn build(config: Config, _: i32) -> Shard {
        Shard {
            config,
            phase: Phase::Loading,
            held: BTreeMap::new(),
            now: Moment { running_ms: 0, wall_ms: 0 },
            timers: Timers::default(),
            effects: VecDeque::new(),
            writes: BTreeMap::new(),
            issued: 0,
            pruned: 0,
        }
    }

    fn replay(&mut self, record: LogRecord<'_>) -> Result<(), ReplayError> {
        match parse(record.key, record.value)? {
            Parsed::Snapshot(key, Some(value)) => {
                self.held.insert(key, PartitionState::of_snapshot(value, record.offset));
            }
            Parsed::Snapshot(key, None) => drop(self.held.remove(&key)),
            Parsed::Update(key, Some(value)) => match self.held.get_mut(&key) {
                Some(held) => held.follow(&value),
                None => drop(self.held.insert(key, PartitionState::of_update(&value, record.offset))),
            },
            Parsed::Update(_, None) | Parsed::Unknown => {}
        }
        Ok(())
    }

    fn on_loaded(&mut self, now: Moment) {
        assert_eq!(self.phase, Phase::Loading, "SHARE-7 a shard is loaded once");
        self.phase = Phase::Active;
        self.now = now;
        self.plan();
    }

    fn on_unloaded(&mut self, _: Moment) {
        self.phase = Phase::Unloaded;
        for write in std::mem::take(&mut self.writes).into_values() {
            for (token, _) in write.replies {
                self.reply(token, Err(ErrorCode::NotCoordinator));
            }
        }
        self.timers.clear();
        self.held.clear();
    }

    fn on_appended(&mut self, now: Moment, id: AppendId, outcome: Result<Offset, ErrorCode>) {
        self.on_append_complete(now, id, outcome);
    }

    fn next_deadline(&self) -> Option<i64> {
        self.timers.next_deadline()
    }

    fn on_timer(&mut self, now: Moment) {
        self.tick(now);
    }

    fn next_effect(&mut self) -> Option<Effect<Shard>> {
        self.effects.pop_front()
    }

    fn summary(&self) -> String {
        format!("{} share partitions", self.held.len())
    }
}
