//! The [`CoordinatorShard`] implementation of the transaction coordinator.

use ottla_base::ids::{NO_SEQUENCE, Offset};
use ottla_coordinator::{CoordinatorShard, Effect, LogRecord, Moment};
use ottla_protocol::error_code::ErrorCode;

use super::Shard;
use crate::api::{AppendId, Markers, Notice, Response};
use crate::config::Config;
use crate::record::ReplayError;

impl CoordinatorShard for Shard {
    type Config = Config;
    type Response = Response;
    type Task = Markers;
    type Notice = Notice;
    type ReplayError = ReplayError;
    const NAME: &str = "TransactionCoordinator";
    const TOPIC: &str = "__transaction_state";
    const BASE_SEQUENCE: i32 = NO_SEQUENCE;

    fn build(config: Config, leader_epoch: i32) -> Shard {
        Shard::new(config, leader_epoch)
    }

    fn on_leader_epoch(&mut self, leader_epoch: i32) {
        self.set_coordinator_epoch(leader_epoch);
    }

    fn replay(&mut self, record: LogRecord<'_>) -> Result<(), ReplayError> {
        Shard::replay(self, record.key, record.value)
    }

    fn on_loaded(&mut self, now: Moment) {
        self.loaded(now);
    }

    fn on_unloaded(&mut self, _: Moment) {
        self.unload();
    }

    fn on_appended(&mut self, now: Moment, id: AppendId, outcome: Result<Offset, ErrorCode>) {
        self.appended(now, id, outcome.map(drop));
    }

    fn next_deadline(&self) -> Option<i64> {
        Shard::next_deadline(self)
    }

    fn on_timer(&mut self, now: Moment) {
        self.tick(now);
    }

    fn next_effect(&mut self) -> Option<Effect<Shard>> {
        self.context.effects.pop_front()
    }

    fn summary(&self) -> String {
        format!("{} transactional ids", self.size())
    }
}
