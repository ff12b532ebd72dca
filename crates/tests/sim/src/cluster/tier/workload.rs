//! The transactions and the additional faults of a run with tiered storage.

use ottla_coordinator::TransactionCheck;
use ottla_records::control::end_transaction_batch;
use ottla_records::{BatchBuilder, NewRecord};
use ottla_tiering::ABANDONED_AFTER_MS;

use super::remote::IN_FLIGHT_MS;
use crate::cluster::coordinator::append_own;
use crate::cluster::plan::FaultKind;
use crate::cluster::rpc::Key;
use crate::cluster::world::World;

impl World {
    /// Sometimes appends a transactional batch or a marker on a leader. There is no coordinator, so that transactions can
    /// also be checked across unclean elections.
    pub(super) fn write_transaction(&mut self, node: usize, key: Key, rate: u64) {
        if self.led_epoch(node, key).is_none() || !self.random.chance(rate) {
            return;
        }
        let producer = (self.random.between(1, 3), 0);
        let (ends, commits) = (!self.writing || self.random.chance(500), self.random.chance(500));
        let (writing, timestamp) = (self.writing, crate::cluster::node::EPOCH_MS + self.now);
        // A leader without enough in-sync replicas rejects the append.
        let _ = self.at_broker(node, key, |partition, host| {
            let is_open = partition
                .log()
                .producers()
                .any(|(id, it)| id == producer.0 && it.open_transaction().is_some());
            let (batch, guard) = if is_open && ends {
                (end_transaction_batch(0, -1, timestamp, producer, commits, 0), None)
            } else if writing {
                let mut batch = BatchBuilder::new(0).producer(producer.0, producer.1, 0).transactional(true);
                batch.append(&NewRecord::new(timestamp, None, Some(&[b't'; 150])));
                (batch.build(), partition.replica.begin_verification(producer, 0, false, host)?)
            } else {
                return Ok(());
            };
            let check =
                TransactionCheck { guard: guard.map(ottla_log::VerificationGuard::number), version: 0 };
            append_own(partition, &batch, None, check, host).map(drop)
        });
    }

    /// Changes the links of one node or of all nodes to the store or the metadata topic.
    pub(in crate::cluster) fn disturb_remote(&mut self, kind: FaultKind, node: usize) {
        let until = self.now + self.random.between(200, 6_000);
        let delay_ms = [0, 0, 100, 500, IN_FLIGHT_MS][self.random.index(5)];
        let failures = [0, 100, 400][self.random.index(3)];
        let affected = if self.random.chance(300) { 0..self.nodes.len() } else { node..node + 1 };
        for tier in self.nodes[affected].iter_mut().map(|node| &mut node.tier) {
            match kind {
                FaultKind::StoreOutage => tier.store.down_until = until,
                FaultKind::StoreDelay => tier.store.delay_ms = delay_ms,
                FaultKind::StoreErrors => tier.store.failures = failures,
                FaultKind::MetadataLag => tier.lags_until = until,
                _ => (tier.topic.failures, tier.topic.delay_ms) = (failures, delay_ms / 5),
            }
        }
    }

    /// Slows down the uploads of a leader, isolates it, and sets the other nodes' clocks ahead.
    pub(in crate::cluster) fn isolate_uploader(&mut self, node: usize) {
        let leader = self.random_partition().and_then(|key| self.first_leader(node, key));
        let Some((leader, _)) = leader else { return };
        for (other, host) in self.nodes.iter_mut().enumerate() {
            self.network.cut(leader, other);
            (host.skew_ms, host.tier.store.delay_ms) =
                if other == leader { (0, IN_FLIGHT_MS) } else { (2 * ABANDONED_AFTER_MS, 0) };
        }
    }

    /// Returns the first node from `node` on that considers itself the leader, and its epoch.
    pub(super) fn first_leader(&self, node: usize, key: Key) -> Option<(usize, i32)> {
        (node..self.nodes.len()).chain(0..node).find_map(|it| Some((it, self.led_epoch(it, key)?)))
    }

    pub(super) fn random_partition(&mut self) -> Option<Key> {
        Some((self.topic?, self.random.index(self.plan.partitions as usize) as i32))
    }

    /// Deletes all local segments of a replica that are uploaded, as on a low disk.
    pub(in crate::cluster) fn free_uploaded(&mut self, node: usize) -> Option<usize> {
        let key = self.random_partition()?;
        let remote = self.nodes[node].tier.remote_log(key)?;
        self.on_disk(node, key, |partition, host| {
            partition.replica.delete_uploaded(usize::MAX, &remote, host.wall_ms)
        })
    }

    /// Sends DeleteRecords, for a batch boundary, to the first leader from `node` on. Returns the log start offset.
    pub(in crate::cluster) fn delete_records(&mut self, node: usize) -> Option<i64> {
        let key = self.random_partition()?;
        let (node, epoch) = self.first_leader(node, key)?;
        let high_watermark = self.replica_on(node, key)?.log().high_watermark();
        let offset = self.random.between(0, high_watermark * 9 / 8).min(high_watermark);
        let offset = self.rules.delete_records(key, epoch, offset);
        self.note(format_args!("{} tier: deletes the records of -{} before {offset}", node + 1, key.1));
        self.at_broker(node, key, |partition, host| partition.delete_records(offset, host)).ok()
    }
}
