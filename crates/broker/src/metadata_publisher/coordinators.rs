//! Loads and unloads coordinator shards as the leadership of their partitions changes.

use std::sync::Arc;

use ottla_metadata::delta::LocalPartition;
use uuid::Uuid;

use crate::coordinator::{GroupCoordinator, TransactionCoordinator};
use crate::metadata::topic_names;
use crate::partition::Partition;
use crate::share::{ShareCoordinator, SharePartitionManager};

/// The coordinators and the share partition manager.
#[derive(Clone)]
pub(crate) struct Coordinators {
    pub(crate) groups: Arc<GroupCoordinator>,
    pub(crate) transactions: Arc<TransactionCoordinator>,
    pub(crate) share_coordinator: Arc<ShareCoordinator>,
    pub(crate) share: Arc<SharePartitionManager>,
}

impl Coordinators {
    /// Handles a new leader epoch on this node, and loads the partition's coordinator shard if it has one.
    pub(super) fn on_election(&self, partition: &Arc<Partition>, local: &LocalPartition, leader_epoch: i32) {
        // Another broker may have led it and delivered records meanwhile, so reload the share partition
        // state.
        self.share.partition_left(local.topic_id, local.index);
        self.load_shard(partition, leader_epoch);
    }

    /// Loads the shard of a partition that this node leads, if damage has kept it from loading.
    pub(crate) fn retry_loading(&self, partition: &Arc<Partition>) {
        if topic_names::is_of_coordinator(partition.topic()) {
            let (coordinators, own) = (self.clone(), partition.clone());
            // That queue orders it with elections and resignations.
            partition.io().changes.run(move || {
                own.led_epoch().into_iter().for_each(|epoch| coordinators.load_shard(&own, epoch));
            });
        }
    }

    fn load_shard(&self, partition: &Arc<Partition>, leader_epoch: i32) {
        // Create the shard synchronously, so that a later resignation finds it.
        let (index, journal) = (partition.index(), partition.clone());
        match partition.topic() {
            topic_names::OFFSETS => {
                if let Some(loading) = self.groups.lead(index, journal, leader_epoch) {
                    let groups = self.groups.clone();
                    partition.io().reads.run(move || groups.load(&loading));
                }
            }
            topic_names::TRANSACTIONS => {
                if let Some(loading) = self.transactions.lead(index, journal, leader_epoch) {
                    let transactions = self.transactions.clone();
                    partition.io().reads.run(move || transactions.load(&loading));
                }
            }
            topic_names::SHARE => {
                if let Some(loading) = self.share_coordinator.lead(index, journal, leader_epoch) {
                    let coordinator = self.share_coordinator.clone();
                    partition.io().reads.run(move || coordinator.load(&loading));
                }
            }
            _ => {}
        }
    }

    /// Unloads the shard and share state of a partition that this node no longer leads.
    pub(super) fn resign(&self, topic: &str, topic_id: Uuid, index: i32) {
        match topic {
            topic_names::OFFSETS => self.groups.resign(index),
            topic_names::TRANSACTIONS => self.transactions.resign(index),
            topic_names::SHARE => self.share_coordinator.resign(index),
            _ => {}
        }
        self.share.partition_left(topic_id, index);
    }
}
