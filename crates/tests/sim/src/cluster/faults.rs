//! Fault injection for the cluster simulation.

use ottla_controller::{snapshot_id, write_snapshot};
use ottla_log::fs::Fault as DiskFault;
use ottla_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use ottla_protocol::messages::{AlterPartitionReassignmentsRequest, ElectLeadersRequest};
use uuid::Uuid;

use super::plan::FaultKind;
use super::rpc::{NodeRequest, Party, Purpose};
use super::world::{Event, World};

impl World {
    /// Injects one fault and schedules the next.
    pub(super) fn inject_fault(&mut self) {
        if !self.injecting_faults || self.plan.faults.is_empty() {
            return;
        }
        let after = self.random.between(1, self.plan.gap_ms);
        self.post(after, Event::Fault);
        let kind = self.plan.faults[self.random.index(self.plan.faults.len())];
        let node = self.random.index(self.nodes.len());
        let other = self.random.index(self.nodes.len());
        let up = self.nodes[node].process.is_some();
        if self.would_lose_other_copy(kind, node) {
            return;
        }
        self.note(format_args!("fault: {kind:?} {} {}", node + 1, other + 1));
        match kind {
            FaultKind::Kill if up => self.down(node),
            FaultKind::PowerCut => {
                self.nodes[node].disk.power_off();
                self.down(node);
            }
            FaultKind::PowerCutInCall => self.inject_disk_fault(node, DiskFault::PowerCut),
            FaultKind::DiskError => {
                let kind = std::io::ErrorKind::Other;
                let half = self.random.chance(300);
                self.inject_disk_fault(
                    node,
                    if half { DiskFault::HalfDone(kind) } else { DiskFault::Error(kind) },
                );
            }
            FaultKind::DiskSwap => {
                let node = self.plan.controllers + self.random.index(self.plan.brokers);
                self.swap_disk(node);
            }
            FaultKind::Isolate => {
                (0..self.nodes.len()).for_each(|other| self.network.cut(node, other));
                self.schedule_unblock(6_000);
            }
            FaultKind::OneWay => {
                self.network.block(node, other);
                self.schedule_unblock(6_000);
            }
            FaultKind::Split => {
                let side: Vec<bool> = self.nodes.iter().map(|_| self.random.chance(500)).collect();
                for one in 0..side.len() {
                    (0..one)
                        .filter(|other| side[one] != side[*other])
                        .for_each(|other| self.network.cut(one, other));
                }
                self.schedule_unblock(6_000);
            }
            FaultKind::Loss => self.network.loss = self.random.below(200),
            FaultKind::Duplicates => self.network.duplicates = self.random.below(400),
            FaultKind::Delay => self.network.delay_ms = [4, 4, 40, 300, 1_500][self.random.index(5)],
            FaultKind::SlowDisk => self.nodes[node].sync_ms = [0, 0, 5, 50, 300][self.random.index(5)],
            FaultKind::Pause => {
                let until = self.now + self.random.between(100, 8_000);
                let node = &mut self.nodes[node];
                node.held_until = node.held_until.max(until);
            }
            FaultKind::ClockJump => {
                self.nodes[node].skew_ms = self.random.between(-3_600_000, 3_600_000);
            }
            FaultKind::Shutdown if up => self.leave(node),
            FaultKind::Resign => {
                let active = (0..self.nodes.len())
                    .find(|index| self.nodes[*index].process.as_ref().is_some_and(|it| it.is_active()));
                if let Some(active) = active {
                    self.step(active, |replica, time| replica.resign(time, replica.node().epoch()));
                }
            }
            FaultKind::Snapshot => self.take_snapshot(node),
            FaultKind::Reassign => self.reassign(),
            FaultKind::Prefer => {
                let request =
                    ElectLeadersRequest { election_type: 0, topic_partitions: None, timeout_ms: 1_000 };
                self.administer(NodeRequest::Elect(request));
            }
            FaultKind::Refusal => {
                self.restart_proxy(other);
                self.post(1, Event::PeerRefused { node, peer: other });
            }
            FaultKind::StalledDisk => self.stall_disk(node),
            FaultKind::StoreOutage
            | FaultKind::StoreDelay
            | FaultKind::StoreErrors
            | FaultKind::MetadataLag
            | FaultKind::MetadataErrors => self.disturb_remote(kind, node),
            FaultKind::StaleUploader => {
                self.isolate_uploader(node);
                self.schedule_unblock(8_000);
            }
            FaultKind::LostEpochs
            | FaultKind::LostReplicas
            | FaultKind::LostMetadata
            | FaultKind::UnknownTopic
            | FaultKind::FullStore => self.lose_knowledge(kind, node),
            FaultKind::LowDisk => _ = self.free_uploaded(node),
            FaultKind::DeleteRecords if self.plan.tier.is_some() => _ = self.delete_records(node),
            FaultKind::DeleteRecords => self.request_deletion(node),
            FaultKind::Cascade => self.replace_isr(other),
            FaultKind::LostStateFile => self.damage_state_file(node),
            FaultKind::DamagedSegment => self.damage_segment(node),
            FaultKind::Retention => self.apply_retention(node),
            FaultKind::Kill | FaultKind::Shutdown => {}
        }
    }

    pub(super) fn note_storage_fault(&mut self, node: usize) {
        self.rules.registrations.storage_fault(self.nodes[node].id());
    }

    pub(super) fn swap_disk(&mut self, node: usize) {
        let dir_id = Uuid::from_u128((0x3000 << 64) | u128::from(self.random.bits()));
        self.down(node);
        self.note_storage_fault(node);
        self.nodes[node].swap_disk(dir_id);
        self.remote.lost_journal.extend(self.nodes[node].tier.wipe());
    }

    /// Removes all faults and starts every stopped node.
    pub fn heal(&mut self) {
        self.injecting_faults = false;
        self.network.heal();
        self.note(format_args!("fault injection ends"));
        for index in 0..self.nodes.len() {
            let node = &mut self.nodes[index];
            (node.sync_ms, node.held_until, node.proxy_down_until) = (0, self.now, 0);
            node.clear_disk_faults();
            if node.process.is_none() {
                self.start(index);
            }
        }
    }

    /// Stops the ISR of a partition and starts its other replicas, so that one that is behind may be elected. If there is none,
    /// stops one replica instead.
    fn replace_isr(&mut self, pick: usize) {
        let key = self.topic.map(|topic| (topic, pick as i32 % self.plan.partitions));
        let Some(registered) = key.and_then(|key| self.rules.registered(key)) else { return };
        let node = |id: &i32| *id as usize - 1;
        let (mut in_sync, behind): (Vec<i32>, Vec<i32>) =
            registered.replicas.iter().partition(|id| registered.isr.contains(id));
        if behind.is_empty() {
            in_sync = vec![in_sync[self.random.index(in_sync.len())]];
        }
        for node in in_sync.iter().map(node) {
            match self.random.chance(500) {
                _ if self.nodes[node].process.is_none() => {}
                true => self.leave(node),
                false => self.down(node),
            }
        }
        behind.iter().map(node).for_each(|node| self.start(node));
    }

    /// Makes one of a node's next disk calls fail, if the plan has such faults.
    pub(super) fn interrupt_disk_work(&mut self, node: usize) {
        if self.would_lose_other_copy(FaultKind::PowerCutInCall, node) {
            return;
        }
        if self.plan.faults.contains(&FaultKind::PowerCutInCall) {
            self.inject_disk_fault(node, DiskFault::PowerCut);
        } else if self.plan.faults.contains(&FaultKind::DiskError) {
            self.inject_disk_fault(node, DiskFault::Error(std::io::ErrorKind::Other));
        }
    }

    fn inject_disk_fault(&mut self, node: usize, fault: DiskFault) {
        let call = self.nodes[node].disk.calls() + self.random.below(60);
        self.nodes[node].inject_disk_fault(call, fault);
    }

    /// Usually schedules the end of the network partition.
    fn schedule_unblock(&mut self, within: i64) {
        if self.random.chance(700) {
            let after = self.random.between(200, within);
            self.post(after, Event::Unblock);
        }
    }

    fn take_snapshot(&mut self, node: usize) {
        let host = &mut self.nodes[node];
        let time = host.time(self.now);
        let Some(process) = &mut host.process else { return };
        if host.held_until > self.now {
            return;
        }
        let image = process.loader.image().clone();
        let Some(id) = snapshot_id(&image) else { return };
        let stamp = image.provenance.timestamp_ms;
        let Ok(mut writer) = process.replica.begin_snapshot(id, stamp, time) else { return };
        let written = write_snapshot(&image, &mut writer);
        self.note(format_args!("{} makes snapshot {id:?}", node + 1));
        match written.and_then(|()| Ok(writer.finish()?)) {
            Err(error) => self.failed(node, &error.to_string()),
            Ok(size) => self.try_step(node, |replica, time| {
                replica.snapshot_finished(id, size);
                replica.clean(time)
            }),
        }
    }

    fn reassign(&mut self) {
        let mut brokers = self.plan.broker_ids();
        for at in (1..brokers.len()).rev() {
            brokers.swap(at, self.random.index(at + 1));
        }
        brokers.truncate(self.plan.replicas as usize);
        // Sometimes cancel the reassignment instead.
        let replicas = (!self.random.chance(200)).then_some(brokers);
        let topics = self.plan.topics();
        let of_coordinators = self.plan.groups > 0 && self.random.chance(700);
        let (name, count) = match topics.len() {
            _ if !of_coordinators => topics[0],
            2 => topics[1],
            all => topics[1 + self.random.index(all - 1)],
        };
        let partition_index = self.random.index(count as usize) as i32;
        let topic = ReassignableTopic {
            name: name.to_owned(),
            partitions: vec![ReassignablePartition { partition_index, replicas }],
        };
        let request = AlterPartitionReassignmentsRequest { topics: vec![topic], ..Default::default() };
        self.administer(NodeRequest::Reassign(request));
    }

    /// Sends an admin request to the active controller, if there is one.
    pub(super) fn administer(&mut self, ask: NodeRequest) {
        let active = (0..self.nodes.len())
            .find(|index| self.nodes[*index].process.as_ref().is_some_and(|it| it.is_active()));
        if let Some(active) = active {
            self.send(Party::Nobody, active, ask, Purpose::Nothing);
        }
    }
}
