//! Fault injection for the quorum simulation.

use ottla_log::fs::Fault as DiskFault;
use ottla_raft::Request;
use ottla_raft::message::{AddVoterRequest, RemoveVoterRequest};

use crate::plan::FaultKind;
use crate::world::{Event, World};

/// The ticket of a request whose response is discarded.
const NOBODY: u64 = u64::MAX;

impl World {
    /// Injects one fault and schedules the next.
    pub(crate) fn inject_fault(&mut self) {
        if !self.writing || self.plan.faults.is_empty() {
            return;
        }
        let after = self.random.between(1, self.plan.gap_ms);
        self.post(after, Event::Fault);
        let kind = self.plan.faults[self.random.index(self.plan.faults.len())];
        let node = self.random.index(self.hosts.len());
        let other = self.random.index(self.hosts.len());
        let up = self.hosts[node].replica.is_some();
        self.note(format_args!("fault: {kind:?} {} {}", node + 1, other + 1));
        match kind {
            FaultKind::Kill if up => {
                self.hosts[node].kill();
                self.come_back(node);
            }
            FaultKind::PowerCut => self.cut_power(node),
            FaultKind::PowerCutInCall => self.inject_disk_fault(node, 60, DiskFault::PowerCut),
            FaultKind::DiskError => {
                let kind = std::io::ErrorKind::StorageFull;
                let half = self.random.chance(300);
                self.inject_disk_fault(
                    node,
                    60,
                    if half { DiskFault::HalfDone(kind) } else { DiskFault::Error(kind) },
                );
            }
            FaultKind::Isolate => {
                (0..self.hosts.len()).for_each(|other| self.network.cut(node, other));
                self.schedule_unblock(4_000);
            }
            FaultKind::OneWay => {
                self.network.block(node, other);
                self.schedule_unblock(4_000);
            }
            FaultKind::Split => {
                let side: Vec<bool> = self.hosts.iter().map(|_| self.random.chance(500)).collect();
                for one in 0..side.len() {
                    (0..one).filter(|other| side[one] != side[*other]).for_each(|other| {
                        self.network.cut(one, other);
                    });
                }
                self.schedule_unblock(4_000);
            }
            FaultKind::Loss => self.network.loss = self.random.below(300),
            FaultKind::Duplicates => self.network.duplicates = self.random.below(400),
            FaultKind::Delay => self.network.delay_ms = [4, 4, 40, 300, 2_000][self.random.index(5)],
            FaultKind::SlowDisk => self.hosts[node].sync_ms = [0, 0, 5, 50, 400][self.random.index(5)],
            FaultKind::Pause => {
                let until = self.now + self.random.between(100, 5_000);
                let host = &mut self.hosts[node];
                host.held_until = host.held_until.max(until);
            }
            FaultKind::ClockJump => {
                self.hosts[node].skew_ms = self.random.between(-3_600_000, 3_600_000);
            }
            FaultKind::Shutdown if up => self.step(node, |replica, time| replica.shutdown(time, 1_000)),
            FaultKind::Resign => {
                if let Some(leader) = self.leader() {
                    self.step(leader, |replica, time| replica.resign(time, replica.node().epoch()));
                }
            }
            // Two logs can be compared only while they overlap.
            FaultKind::Snapshot if !self.hosts[node].is_refounded() => self.begin_snapshot(node),
            FaultKind::VoterChange if !self.has_mistake() => self.change_voters(node),
            FaultKind::MoveAll if self.random.chance(200) && !self.has_mistake() => self.move_all(),
            FaultKind::Refound => self.refound(node),
            FaultKind::Misadvertise => self.misadvertise(node),
            FaultKind::Move if up && self.may_move() => {
                self.hosts[node].kill();
                self.hosts[node].moves = (self.hosts[node].moves + 1) % 50;
                self.come_back(node);
            }
            FaultKind::Kill
            | FaultKind::Shutdown
            | FaultKind::Snapshot
            | FaultKind::VoterChange
            | FaultKind::Move
            | FaultKind::MoveAll => {}
        }
    }

    /// Removes all faults and starts every stopped node.
    pub fn heal(&mut self) {
        self.writing = false;
        self.network.heal();
        self.correct_mistake();
        self.note(format_args!("fault injection ends"));
        for node in 0..self.hosts.len() {
            let host = &mut self.hosts[node];
            host.sync_ms = 0;
            host.held_until = self.now;
            host.clear_disk_faults();
            self.start(node);
        }
    }

    fn cut_power(&mut self, node: usize) {
        let seed = self.random.bits();
        self.hosts[node].cut_power(seed);
        self.come_back(node);
    }

    pub(crate) fn come_back(&mut self, node: usize) {
        let after = self.random.between(50, 6_000);
        self.post(after, Event::Start { node });
    }

    /// Makes one of the next `within` disk calls fail.
    fn inject_disk_fault(&mut self, node: usize, within: u64, fault: DiskFault) {
        let call = self.hosts[node].disk.calls() + self.random.below(within);
        self.hosts[node].inject_disk_fault(call, fault);
    }

    /// Usually schedules the end of the network partition.
    fn schedule_unblock(&mut self, within: i64) {
        if self.random.chance(600) {
            let after = self.random.between(200, within);
            self.post(after, Event::Unblock);
        }
    }

    fn may_move(&self) -> bool {
        self.addresses_are_known().is_some_and(|voters| voters > 2)
    }

    /// Returns the number of voters, if the committed voter set has the current address of each.
    ///
    /// Voters find each other by the addresses in the log, and by the bootstrap servers. Those are only the first voters, unless
    /// the plan has [`FaultKind::MoveAll`].
    pub(crate) fn addresses_are_known(&self) -> Option<usize> {
        let leader = self.leader().and_then(|leader| self.hosts[leader].replica.as_ref());
        let node = leader?.node();
        if !self.plan.dynamic {
            return Some(self.plan.voters);
        }
        let voters = node.voters_at(node.high_watermark()? - 1)?;
        let right = voters == node.voters()
            && voters.iter().all(|voter| *voter == self.hosts[voter.key.id as usize - 1].voter());
        right.then_some(voters.len())
    }

    fn change_voters(&mut self, node: usize) {
        let Some(leader) = self.leader() else { return };
        if self.hosts[leader].held_until > self.now {
            return;
        }
        let Some(replica) = &self.hosts[leader].replica else { return };
        if self.plan.faults.contains(&FaultKind::Move) && self.addresses_are_known().is_none() {
            return;
        }
        let own = self.hosts[node].voter();
        let request = if replica.node().voters().contains(&own.key) {
            Request::RemoveVoter(RemoveVoterRequest { cluster_id: None, voter: own.key })
        } else {
            Request::AddVoter(AddVoterRequest {
                cluster_id: None,
                timeout_ms: 1_000,
                voter: own.key,
                endpoints: own.endpoints,
                ack_when_committed: self.random.chance(500),
            })
        };
        self.ask(leader, NOBODY, request);
    }
}
