//! The quorum's thread (Kafka's `KafkaRaftClientDriver`): polls an [`Engine`], and sleeps until a command
//! arrives or a timer is due.

use std::thread::{Builder, JoinHandle};
use std::time::{Duration, Instant};

use ottla_records::clock::now_ms;

use crate::engine::Engine;
use crate::handle::Handle;
use crate::listener::{Listener, Transport};
use crate::replica::{QuorumError, ReplicaConfig, Time};

/// The configuration of a [`Driver`].
#[derive(Clone, Debug)]
pub struct DriverConfig {
    /// The replica.
    pub replica: ReplicaConfig,
    /// Name of the thread.
    pub thread_name: String,
}

impl DriverConfig {
    /// Creates a configuration with the thread name `quorum`.
    pub fn new(replica: ReplicaConfig) -> Self {
        Self { replica, thread_name: "quorum".to_owned() }
    }
}

/// The running thread.
#[derive(Debug)]
pub struct Driver {
    thread: JoinHandle<Result<(), QuorumError>>,
}

impl Driver {
    /// Opens the replica on the calling thread, so that directory errors are returned here, and then starts
    /// the quorum's thread. `listener` gets its first calls before this returns. `transport` is built from
    /// the handle through which it delivers responses.
    ///
    /// An observer fails before it changes its log, if that belongs to an earlier quorum with the same cluster id.
    pub fn start<L: Listener, T: Transport>(
        config: DriverConfig,
        listener: L,
        transport: impl FnOnce(Handle) -> T,
    ) -> Result<(Driver, Handle), QuorumError> {
        let clock = Clock::start();
        let (engine, handle) = Engine::open_as(config.replica, listener, transport, clock.now(), true)?;
        let run = move || run(engine, &clock);
        let thread = Builder::new().name(config.thread_name).spawn(run).map_err(QuorumError::Thread)?;
        Ok((Driver { thread }, handle))
    }

    /// Waits for the thread to end. It ends after [`Handle::shutdown`], or when the disk fails.
    pub fn join(self) -> Result<(), QuorumError> {
        match self.thread.join() {
            Ok(result) => result,
            Err(panic) => std::panic::resume_unwind(panic),
        }
    }

    /// Returns whether the thread has ended.
    pub fn is_finished(&self) -> bool {
        self.thread.is_finished()
    }
}

/// Both clocks of [`Time`].
struct Clock(Instant);

impl Clock {
    fn start() -> Self {
        Self(Instant::now())
    }

    fn now(&self) -> Time {
        let monotonic = self.0.elapsed().as_millis() as i64;
        let wall = now_ms();
        Time { monotonic, wall }
    }
}

fn run<L: Listener, T: Transport>(mut engine: Engine<L, T>, clock: &Clock) -> Result<(), QuorumError> {
    let mut last = Ok(());
    while last.is_ok() && !engine.is_stopped() {
        let wait = engine.due().saturating_sub(clock.now().monotonic).max(0);
        let pending = engine.wait(Duration::from_millis(wait as u64));
        last = engine.poll(clock.now(), pending);
    }
    engine.end(clock.now(), last)
}
