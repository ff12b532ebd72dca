//! The [`CoordinatorShard`] implementation of the group coordinator.

use ottla_base::ids::{Offset, ProducerId};
use ottla_coordinator::{CoordinatorShard, Effect, LogRecord, Moment};
use ottla_protocol::error_code::ErrorCode;

use super::Shard;
use crate::api::{AppendId, BackgroundTask, Notice, Response};
use crate::record::ReplayError;
use crate::settings::Settings;

impl CoordinatorShard for Shard {
    type Config = Settings;
    type Response = Response;
    type Task = BackgroundTask;
    type Notice = Notice;
    type ReplayError = ReplayError;
    const NAME: &str = "GroupCoordinator";
    const TOPIC: &str = "__consumer_offsets";

    fn build(settings: Settings, _leader_epoch: i32) -> Shard {
        Shard::with(settings)
    }

    fn replay(&mut self, record: LogRecord<'_>) -> Result<(), ReplayError> {
        Shard::replay(self, record)
    }

    fn replay_end_transaction_marker(&mut self, producer_id: ProducerId, commit: bool) {
        self.replay_marker(producer_id, commit);
    }

    fn on_loaded(&mut self, now: Moment) {
        self.at(now).loaded(now.running_ms);
    }

    fn on_unloaded(&mut self, _: Moment) {
        self.unload();
    }

    fn on_appended(&mut self, now: Moment, id: AppendId, outcome: Result<Offset, ErrorCode>) {
        self.at(now).appended(now.running_ms, id, outcome);
    }

    fn next_deadline(&self) -> Option<i64> {
        Shard::next_deadline(self)
    }

    fn on_timer(&mut self, now: Moment) {
        self.at(now).tick(now.running_ms);
    }

    fn next_effect(&mut self) -> Option<Effect<Shard>> {
        self.context.effects.pop_front()
    }

    fn summary(&self) -> String {
        let (groups, offsets) = self.size();
        format!("{groups} groups, {offsets} offsets")
    }
}
