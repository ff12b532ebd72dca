//! The broker's implementation of the replica's [`Host`] interface.

use std::sync::Arc;

use ottla_log::Error;
use ottla_quota::replication;
use ottla_replica::{Host, ProducerBatch, RecordedDeletion};
use ottla_replication::{Broker, BrokerId, Brokers};

use super::{Partition, State};
use crate::lifecycle::clock::wall_ms;
use crate::storage::dirs::Dir;

/// The clock, broker states and checkpoints that [`Partition::call`] passes to a replica.
pub(crate) struct ReplicaHost<'a> {
    pub(super) partition: &'a Partition,
    pub(super) dir: &'a Dir,
    /// Whether the leader replication quota applies to this call.
    pub(super) is_throttled: bool,
}

impl Brokers for ReplicaHost<'_> {
    fn broker(&self, id: BrokerId) -> Option<Broker> {
        self.partition.brokers.broker(id)
    }

    fn last_fetch_ms(&self, id: BrokerId) -> Option<i64> {
        self.partition.brokers.last_fetch_ms(id)
    }
}

impl Host for ReplicaHost<'_> {
    fn id(&self) -> BrokerId {
        self.partition.brokers.node_id()
    }

    fn now_ms(&self) -> i64 {
        self.partition.brokers.now_ms()
    }

    fn wall_ms(&self) -> i64 {
        wall_ms()
    }

    fn replica_lag_time_max_ms(&self) -> i64 {
        self.partition.brokers.lag_time_max_ms()
    }

    fn fetch_backoff_ms(&self) -> i64 {
        self.partition.brokers.fetch_backoff_ms()
    }

    fn verifies_transactions(&self) -> bool {
        self.partition.brokers.verifies_transactions()
    }

    fn has_current_metadata(&self) -> bool {
        self.partition.brokers.has_current_metadata()
    }

    fn is_electable(&self, leader_epoch: i32) -> Option<bool> {
        self.partition.brokers.is_electable(self.partition.topic_id, self.partition.index, leader_epoch)
    }

    fn is_being_added(&self) -> bool {
        self.partition.brokers.is_being_added(self.partition.topic_id, self.partition.index)
    }

    fn recorded_deletion(&self) -> Option<RecordedDeletion> {
        self.partition.brokers.recorded_deletion(self.partition.topic_id, self.partition.index)
    }

    fn reports_flushes(&self) -> bool {
        true
    }

    fn has_lease(&self) -> bool {
        self.partition.has_lease()
    }

    fn admits_first_batch(&self, batch: ProducerBatch) -> bool {
        self.partition.brokers.admits_first_batch(self.partition, batch)
    }

    fn can_import(&self, id: BrokerId) -> bool {
        self.partition.brokers.can_import(id)
    }

    fn rack(&self, id: BrokerId) -> Option<Arc<str>> {
        self.partition.brokers.rack(id)
    }

    fn may_send(&self) -> bool {
        !self.is_throttled || !self.partition.brokers.leader_quota.is_exceeded(self.now_ms())
    }

    fn lower_checkpoints(&self, recovery_point: i64, first_dirty: i64) -> Result<(), Error> {
        self.dir.lower_checkpoints(&self.partition.topic, self.partition.index, recovery_point, first_dirty)
    }

    fn prepare_truncation(&self, offset: i64) -> Result<(), Error> {
        if let Some(relocation) = self.partition.relocation() {
            relocation.record_truncation(offset);
        }
        self.dir.prepare_truncation(&self.partition.topic, self.partition.index, offset)
    }
}

impl Partition {
    /// Returns whether the leader replication quota applies to this partition
    /// (`leader.replication.throttled.replicas`).
    pub(super) fn is_leader_throttled(&self, state: &State) -> bool {
        let list = &state.replica.config().leader_throttled;
        self.brokers.leader_quota.is_on() && replication::names(list, self.index, self.brokers.node_id())
    }

    /// Returns whether the follower replication quota applies to this partition
    /// (`follower.replication.throttled.replicas`).
    pub(super) fn is_follower_throttled(&self, state: &State) -> bool {
        let list = &state.replica.config().follower_throttled;
        self.brokers.follower_quota.is_on() && replication::names(list, self.index, self.brokers.node_id())
    }
}
