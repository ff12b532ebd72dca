//! Fault injection.

use std::sync::Arc;
use std::time::Duration;

use ottla_base::random::Random;
use tokio::time::sleep;

use super::Plan;
use super::host::Host;
use super::net::Net;

pub(super) struct Faults {
    hosts: Vec<Arc<Host>>,
    net: Arc<Net>,
    random: Random,
    loss: Loss,
}

/// The permanent loss injected so far.
///
/// At most one disk is lost, because a second might hold the last copy. Members may be removed afterwards,
/// even while the lost one is still a voter: the cluster itself rejects a removal that leaves no majority. No
/// disk is lost after a removal, because a half-finished change may need that disk.
#[derive(Clone, Copy, PartialEq)]
enum Loss {
    Nothing,
    Disk,
    Members,
}

fn ms(ms: i64) -> Duration {
    Duration::from_millis(ms as u64)
}

impl Faults {
    /// The first three begin the cluster, the fourth joins it some time later.
    pub(super) fn new(hosts: Vec<Arc<Host>>, net: Arc<Net>, random: Random) -> Faults {
        hosts[..3].iter().for_each(Host::begin);
        Faults { hosts, net, random, loss: Loss::Nothing }
    }

    fn any(&mut self) -> Arc<Host> {
        self.hosts[self.random.index(self.hosts.len())].clone()
    }

    /// The leader more often than the others.
    fn victim(&mut self) -> Arc<Host> {
        let leader = self.hosts.iter().find(|host| host.leads()).cloned();
        leader.filter(|_| self.random.below(3) > 0).unwrap_or_else(|| self.any())
    }

    fn others(&self, id: i32) -> impl Iterator<Item = i32> + use<> {
        (1..=self.hosts.len() as i32).filter(move |other| *other != id)
    }

    /// Injects one fault after a short delay.
    pub(super) async fn next(&mut self) {
        sleep(ms(50 + self.random.below(400))).await;
        self.check().await;
        let victim = self.victim();
        let fault = match victim.plan {
            Plan { shrinks: true, .. } => [2, 10, 11, 11, 13][self.random.index(5)],
            Plan { restarts: true, .. } => [9, 13, 13][self.random.index(3)],
            _ => self.random.below(14),
        };
        match fault {
            0 => victim.kill().await,
            1 => victim.cut_power().await,
            2 => {
                victim.kill().await;
                victim.begin();
            }
            3 => self.others(victim.id).for_each(|other| {
                self.net.cut(victim.id, other);
                self.net.cut(other, victim.id);
            }),
            4 => {
                let other = self.any().id;
                self.net.cut(victim.id, other);
            }
            5 => self.net.refuse(victim.id, self.others(victim.id)),
            6 => {
                // While it is paused, the others see it as dead.
                victim.pause(ms(300 + self.random.below(900)));
                self.net.refuse(victim.id, self.others(victim.id));
            }
            7 => victim.slow_down(self.random.below(40)),
            8 => self.net.slow_down(5 + self.random.below(60)),
            9 => self.restart_all_but(victim).await,
            10 if self.loss == Loss::Nothing => {
                self.loss = Loss::Disk;
                victim.kill().await;
                victim.replace_disk();
                victim.begin();
            }
            11 => {
                if self.loss == Loss::Nothing {
                    self.loss = Loss::Members;
                }
                self.take_out(victim).await;
            }
            _ => self.mend(),
        }
    }

    /// Restarts all other members and makes this one unreachable.
    async fn restart_all_but(&mut self, victim: Arc<Host>) {
        self.net.refuse(victim.id, self.others(victim.id));
        for host in self.hosts.iter().filter(|host| host.id != victim.id) {
            host.kill().await;
            host.begin();
        }
        sleep(ms(300)).await;
    }

    /// A member leaves the cluster, and comes back.
    async fn take_out(&mut self, victim: Arc<Host>) {
        if let Some((member, _)) = self.any().process() {
            // This may fail: no leader, another change in progress, or too many members down.
            let _ = member.remove(victim.id, victim.plan.removes_blindly).await;
        }
        victim.kill().await;
        victim.begin();
    }

    /// Ends all faults and starts all processes.
    fn mend(&mut self) {
        self.net.heal();
        for host in &self.hosts {
            host.slow_down(0);
            if !host.is_up() {
                host.begin();
            }
        }
    }

    pub(super) async fn end(&mut self) {
        for host in self.hosts.iter().filter(|host| !host.is_up()) {
            // Finds out why it stopped, if it did by itself.
            host.kill().await;
        }
        self.mend();
    }

    /// A process must not end without a reason.
    pub(super) async fn check(&self) {
        for host in &self.hosts {
            host.check().await;
        }
    }

    pub(super) fn summary(&self) -> String {
        let status = |host: &Arc<Host>| {
            let metrics = host.process().map(|(member, _)| crate::metrics::read(&member));
            format!("\n  {}: {metrics:?}", host.id)
        };
        self.hosts.iter().map(status).collect()
    }
}
