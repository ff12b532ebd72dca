//! Where a node is in its life, under which name it lives it, and what ends it (the state of Kafka's `BrokerLifecycleManager`).

pub(crate) mod clock;
pub(crate) mod descriptors;
pub(crate) mod pause;
pub(crate) mod supervise;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU8, Ordering};
use std::sync::{Arc, OnceLock};

use tokio::sync::{Notify, watch};
use tracing::error;
use uuid::Uuid;

use pause::Pause;

/// Where a node is in its life; the numbers are those of Kafka's `BrokerState`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Phase {
    /// Its logs are opened, and it waits for a quorum.
    Starting = 1,
    /// It catches up with the metadata and registers with the active controller.
    Recovering = 2,
    /// It serves what its roles are for.
    Running = 3,
    /// It hands over what it leads.
    Leaving = 6,
    /// It closes its connections and logs.
    Stopping = 7,
}

impl Phase {
    fn of(number: u8) -> Phase {
        match number {
            1 => Phase::Starting,
            2 => Phase::Recovering,
            3 => Phase::Running,
            6 => Phase::Leaving,
            7 => Phase::Stopping,
            other => panic!("OBSERVE-1 {other} is no phase of a node"),
        }
    }
}

/// One life of a node, from its start to its stop.
#[derive(Debug)]
pub(crate) struct Lifecycle {
    cluster_id: String,
    /// This process, among all that ever ran under this node id.
    incarnation_id: Uuid,
    /// Addresses that listeners are bound to, by listener name.
    bound: Vec<(String, SocketAddr)>,
    /// Epoch of the last life's registration, if that left its directories in order; else -1.
    previous_broker_epoch: i64,
    broker_epoch: AtomicI64,
    phase: AtomicU8,
    /// Set by whoever wants a start to end that waits for others.
    interrupt: Arc<AtomicBool>,
    stopping: AtomicBool,
    /// Whether clients are answered, for those who wait for it.
    serving: watch::Sender<bool>,
    failed: Notify,
    /// The first reason why the node cannot go on.
    failure: OnceLock<String>,
    pause: Arc<Pause>,
}

impl Lifecycle {
    pub(crate) fn new(
        cluster_id: String,
        bound: Vec<(String, SocketAddr)>,
        previous_broker_epoch: i64,
        interrupt: Arc<AtomicBool>,
    ) -> Lifecycle {
        Lifecycle {
            cluster_id,
            incarnation_id: Uuid::new_v4(),
            bound,
            previous_broker_epoch,
            broker_epoch: AtomicI64::new(-1),
            phase: AtomicU8::new(Phase::Starting as u8),
            interrupt,
            stopping: AtomicBool::new(false),
            serving: watch::Sender::new(false),
            failed: Notify::new(),
            failure: OnceLock::new(),
            pause: Arc::default(),
        }
    }

    pub(crate) fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    pub(crate) fn incarnation_id(&self) -> Uuid {
        self.incarnation_id
    }

    pub(crate) fn bound(&self) -> &[(String, SocketAddr)] {
        &self.bound
    }

    /// The port that a listener is bound to.
    pub(crate) fn bound_port(&self, listener: &str) -> Option<u16> {
        self.bound.iter().find(|(name, _)| name == listener).map(|(_, address)| address.port())
    }

    pub(crate) fn previous_broker_epoch(&self) -> i64 {
        self.previous_broker_epoch
    }

    /// The epoch of this broker's registration; -1 before it is registered.
    pub(crate) fn broker_epoch(&self) -> i64 {
        self.broker_epoch.load(Ordering::Acquire)
    }

    /// The active controller has registered this broker.
    pub(crate) fn registered(&self, broker_epoch: i64) {
        self.broker_epoch.store(broker_epoch, Ordering::Release);
    }

    pub(crate) fn phase(&self) -> Phase {
        Phase::of(self.phase.load(Ordering::Acquire))
    }

    /// A life goes only forward: a node that is told to stop while it starts does not run afterwards.
    pub(crate) fn enter(&self, phase: Phase) {
        self.phase.fetch_max(phase as u8, Ordering::AcqRel);
    }

    /// It serves what its roles are for.
    pub(crate) fn run(&self) {
        self.enter(Phase::Running);
        self.serving.send_replace(true);
    }

    /// Whether clients are answered.
    pub(crate) fn is_serving(&self) -> bool {
        self.phase() >= Phase::Running
    }

    /// Becomes true when clients are answered.
    pub(crate) fn serving(&self) -> watch::Receiver<bool> {
        self.serving.subscribe()
    }

    /// Begins the stop; false if it has begun before.
    pub(crate) fn begin_stop(&self) -> bool {
        !self.stopping.swap(true, Ordering::SeqCst)
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::SeqCst)
    }

    /// Whether a start that waits has to end.
    pub(crate) fn is_interrupted(&self) -> bool {
        self.interrupt.load(Ordering::SeqCst)
    }

    /// What holds the node's threads when it is to stand still.
    pub(crate) fn pause(&self) -> &Arc<Pause> {
        &self.pause
    }

    /// The node cannot go on, for this reason.
    pub(crate) fn fail(&self, why: &str) {
        error!("this node cannot go on: {why}");
        self.failure.get_or_init(|| why.to_owned());
        self.failed.notify_one();
    }

    /// The first reason given to [`Lifecycle::fail`].
    pub(crate) fn failure(&self) -> Option<&str> {
        self.failure.get().map(String::as_str)
    }

    /// Waits until the node cannot go on.
    pub(crate) async fn failed(&self) {
        self.failed.notified().await;
    }
}

#[cfg(test)]
impl Default for Lifecycle {
    fn default() -> Lifecycle {
        Lifecycle::new("test-cluster".to_owned(), Vec::new(), -1, Arc::default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_life_goes_only_forward() {
        let life = Lifecycle::default();
        assert!(life.begin_stop() && !life.begin_stop());
        life.enter(Phase::Leaving);
        life.run();
        assert_eq!(life.phase(), Phase::Leaving, "told to stop while it starts");
    }
}
