//! A node's lifecycle state, identity and fatal errors (the state of Kafka's `BrokerLifecycleManager`).

pub(crate) mod clock;
pub(crate) mod descriptors;
pub(crate) mod pause;
pub(crate) mod resources;
pub(crate) mod supervise;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU8, Ordering};
use std::sync::{Arc, OnceLock};

use ottla_status::State;
use tokio::sync::{Notify, watch};
use tracing::error;
use uuid::Uuid;

use pause::Pause;

/// A node's lifecycle state. The numbers are those of Kafka's `BrokerState`, and the state only moves
/// forward.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Phase {
    /// Opening the log directories and waiting for a quorum (`STARTING`).
    Starting = 1,
    /// Catching up with the metadata and registering with the active controller (`RECOVERY`).
    Recovering = 2,
    /// Serving requests (`RUNNING`).
    Running = 3,
    /// Transferring partition leadership (`PENDING_CONTROLLED_SHUTDOWN`).
    Leaving = 6,
    /// Closing connections and logs (`SHUTTING_DOWN`).
    Stopping = 7,
}

impl From<Phase> for State {
    fn from(phase: Phase) -> State {
        match phase {
            Phase::Starting => State::Starting,
            Phase::Recovering => State::Recovery,
            Phase::Running => State::Running,
            Phase::Leaving => State::PendingControlledShutdown,
            Phase::Stopping => State::ShuttingDown,
        }
    }
}

impl Phase {
    pub(crate) fn of(number: u8) -> Phase {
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

/// The state of one incarnation of a node, from start to stop.
#[derive(Debug)]
pub(crate) struct Lifecycle {
    cluster_id: String,
    /// Distinguishes this run from all others with the same node id.
    incarnation_id: Uuid,
    /// Addresses that listeners are bound to, by listener name.
    bound: Vec<(String, SocketAddr)>,
    /// The broker epoch before a clean shutdown, or -1.
    previous_broker_epoch: i64,
    broker_epoch: AtomicI64,
    phase: AtomicU8,
    /// Set by the caller to abort a startup that is waiting for other nodes.
    interrupt: Arc<AtomicBool>,
    stopping: AtomicBool,
    /// Becomes true when the node starts serving clients.
    serving: watch::Sender<bool>,
    failed: Notify,
    /// The first fatal error.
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

    /// Stores the broker epoch that the controller assigned.
    pub(crate) fn registered(&self, broker_epoch: i64) {
        self.broker_epoch.store(broker_epoch, Ordering::Release);
    }

    pub(crate) fn phase(&self) -> Phase {
        Phase::of(self.phase.load(Ordering::Acquire))
    }

    /// Advances to `phase`, never backwards: a node that is stopped during startup must not start running.
    pub(crate) fn enter(&self, phase: Phase) {
        self.phase.fetch_max(phase as u8, Ordering::AcqRel);
    }

    /// Marks the node as running.
    pub(crate) fn run(&self) {
        self.enter(Phase::Running);
        self.serving.send_replace(true);
    }

    /// Returns whether startup has finished. Stays true during shutdown.
    pub(crate) fn is_serving(&self) -> bool {
        self.phase() >= Phase::Running
    }

    /// Returns a receiver that becomes true when the node starts serving clients.
    pub(crate) fn serving(&self) -> watch::Receiver<bool> {
        self.serving.subscribe()
    }

    /// Starts the shutdown. Returns false if it had already started.
    pub(crate) fn begin_stop(&self) -> bool {
        !self.stopping.swap(true, Ordering::SeqCst)
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::SeqCst)
    }

    /// Returns whether the caller has aborted startup.
    pub(crate) fn is_interrupted(&self) -> bool {
        self.interrupt.load(Ordering::SeqCst)
    }

    /// Returns the switch that pauses the node's threads in tests.
    pub(crate) fn pause(&self) -> &Arc<Pause> {
        &self.pause
    }

    /// Logs a fatal error and wakes [`Lifecycle::failed`]. The node's owner must then stop it.
    pub(crate) fn fail(&self, why: &str) {
        error!("fatal error, this node cannot continue: {why}");
        self.failure.get_or_init(|| why.to_owned());
        self.failed.notify_one();
    }

    /// The first reason given to [`Lifecycle::fail`].
    pub(crate) fn failure(&self) -> Option<&str> {
        self.failure.get().map(String::as_str)
    }

    /// Waits for a fatal error.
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
    fn phases_only_advance() {
        let lifecycle = Lifecycle::default();
        assert!(lifecycle.begin_stop() && !lifecycle.begin_stop());
        lifecycle.enter(Phase::Leaving);
        lifecycle.run();
        assert_eq!(lifecycle.phase(), Phase::Leaving, "stopped during startup");
    }
}
