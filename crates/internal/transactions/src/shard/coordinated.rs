//! The [`CoordinatorShard`] implementation of the transaction coordinator.

use ottla_coordinator::{Append, CoordinatorShard, Effect, LogRecord, Moment, ShardOutput};
use ottla_protocol::error_code::ErrorCode;
use ottla_records::ids::{NO_SEQUENCE, Offset};

use super::Shard;
use crate::api::{self, AppendId, Markers, Notice, Response};
use crate::config::Config;
use crate::record::ReplayError;

impl CoordinatorShard for Shard {
    type Config = Config;
    type Response = Response;
    type Errand = Markers;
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
        Some(match self.poll_effect()? {
            api::Effect::Append(api::Append { id, records }) => {
                Effect::Append(Append { id, records, transaction: None })
            }
            api::Effect::Mark(markers) => Effect::Say(ShardOutput::Errand(markers)),
            api::Effect::Reply { token, response } => Effect::Say(ShardOutput::Reply { token, response }),
            api::Effect::Notice(notice) => Effect::Say(ShardOutput::Notice(notice)),
        })
    }

    fn holds(&self) -> String {
        format!("{} transactional ids", self.size())
    }
}
