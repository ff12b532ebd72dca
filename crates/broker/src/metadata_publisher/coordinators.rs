//! What this node coordinates goes with the leadership of the partitions that it is written to.

use std::sync::Arc;

use ottla_metadata::delta::LocalPartition;
use uuid::Uuid;

use crate::coordinator::{GroupCoordinator, TransactionCoordinator};
use crate::metadata::topic_names;
use crate::partition::{Partition, ReplicaManager};
use crate::share::{ShareCoordinator, SharePartitionManager};

/// The coordinators, and what share groups read here.
#[derive(Clone)]
pub(crate) struct Coordinators {
    pub(crate) groups: Arc<GroupCoordinator>,
    pub(crate) transactions: Arc<TransactionCoordinator>,
    pub(crate) share_coordinator: Arc<ShareCoordinator>,
    pub(crate) share: Arc<SharePartitionManager>,
    pub(crate) replicas: Arc<ReplicaManager>,
}

impl Coordinators {
    /// It is led in another epoch than before: what it coordinates is read.
    pub(super) fn begin_to_lead(
        &self,
        partition: &Arc<Partition>,
        local: &LocalPartition,
        leader_epoch: i32,
    ) {
        // Another broker may have led it meanwhile, and given out records: what members did there is read anew.
        self.share.partition_left(local.topic_id, local.index);
        // A shard is there at once, so that whoever gives it up later finds it.
        let (index, journal) = (local.index, partition.clone());
        match local.topic.as_ref() {
            topic_names::OFFSETS => {
                if let Some(loading) = self.groups.lead(index, journal, leader_epoch) {
                    let groups = self.groups.clone();
                    self.replicas.disk().run(move || groups.load(&loading));
                }
            }
            topic_names::TRANSACTIONS => {
                if let Some(loading) = self.transactions.lead(index, journal, leader_epoch) {
                    let transactions = self.transactions.clone();
                    self.replicas.disk().run(move || transactions.load(&loading));
                }
            }
            topic_names::SHARE => {
                if let Some(loading) = self.share_coordinator.lead(index, journal, leader_epoch) {
                    let coordinator = self.share_coordinator.clone();
                    self.replicas.disk().run(move || coordinator.load(&loading));
                }
            }
            _ => {}
        }
    }

    /// A partition is not led here any more, or gone: neither is what it coordinates.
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
