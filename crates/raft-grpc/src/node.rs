//! The public handle of a cluster member, and its startup and shutdown.

use std::net::TcpListener;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use bytes::Bytes;
use ottla_base::clock::now_ms;
use ottla_quorum::{Driver, DriverConfig};
use ottla_raft::VoterSet;
use parking_lot::{Mutex, RwLock};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{Semaphore, oneshot};
use uuid::Uuid;

use crate::apply::QuorumListener;
use crate::member::Member;
use crate::metrics::{self, Metrics};
use crate::network::{Tcp, client_tls};
use crate::opening::{self, Opening, Parts};
use crate::peers::GrpcTransport;
use crate::proposals::stopped;
use crate::{Error, Settings, StateMachine, bootstrap, directory, server};

/// The number of network threads, independent of the application's runtime.
const THREADS: usize = 2;
/// How long a stopping leader waits for a successor.
const HANDOVER_TIMEOUT: Duration = Duration::from_millis(500);

/// A running member of a cluster. Clones share the same member.
///
/// * **Threads.** A member runs its own threads for Raft, the state machine and the network. Its async
///   methods can be awaited on any executor and called concurrently.
/// * **Durability.** A command that returned `Ok` has been fsynced on a majority and applied on the leader.
///   Other members may apply it a little later; [`Self::read`] waits for that.
/// * **Cancellation.** Dropping the future of [`Self::propose`] does not withdraw the command.
/// * **Shutdown.** [`Self::stop`] hands over the leadership first. Dropping the last clone stops the member
///   without waiting for a successor, and blocks until its threads have ended.
/// * **Failure.** After a disk error the member stops, and calls return [`Error::Stopped`].
pub struct Node<M> {
    member: Arc<Member>,
    machine: Arc<RwLock<M>>,
    running: Arc<Running>,
    /// Limits the commands being forwarded to the leader. Each is a task on the threads that also carry
    /// Raft's messages.
    forwards: Arc<Semaphore>,
}

impl<M> Clone for Node<M> {
    fn clone(&self) -> Node<M> {
        Node {
            member: self.member.clone(),
            machine: self.machine.clone(),
            running: self.running.clone(),
            forwards: self.forwards.clone(),
        }
    }
}

impl<M> std::fmt::Debug for Node<M> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node").field("id", &self.member.id).finish_non_exhaustive()
    }
}

impl<M: StateMachine> Node<M> {
    /// Starts a member. `machine` is the initial state, to which the directory's snapshot and log are
    /// applied.
    ///
    /// Blocks until the directory is open and the address is bound, and until any read lease from before a
    /// restart has expired. It does not wait for a leader; later calls do.
    ///
    /// # Errors
    /// [`Error::Settings`] for invalid settings or an address in use. [`Error::Directory`] if the directory
    /// is locked, unusable or belongs to another member.
    pub fn start(mut settings: Settings, machine: M) -> Result<Node<M>, Error> {
        let members = settings.check()?;
        let directory = directory::open(&settings)?;
        let listener = listen(&mut settings)?;
        let runtime = OwnRuntime::start().map_err(cannot_start)?;
        let network = Tcp { tls: settings.tls.as_ref().map(client_tls), timeout: settings.leader_timeout };
        let Parts { member, machine, feed, applier } =
            opening::assemble(&settings, directory.id, machine, Arc::new(network));
        let applier = applier.start().map_err(cannot_start)?;
        let (stop_serving, stop) = oneshot::channel();
        let services = {
            // A listener belongs to the runtime on which it is made.
            let _context = runtime.handle.enter();
            let listener = tokio::net::TcpListener::from_std(listener).map_err(cannot_start)?;
            server::services(member.clone(), settings.tls.as_ref())?.serve(listener, stop)
        };
        runtime.handle.spawn(services);
        let running = Arc::new(Running {
            member: member.clone(),
            quorum: Arc::default(),
            applier: Mutex::new(Some(applier)),
            stop_serving: Mutex::new(Some(stop_serving)),
            runtime,
        });
        let quorum = running.quorum.clone();
        let forwards = Arc::new(Semaphore::new(settings.max_waiting_commands.min(Semaphore::MAX_PERMITS)));
        let opening = Opening::new(settings, members, directory);
        Start { member: member.clone(), opening, feed, quorum }.begin(&running.runtime.handle)?;
        Ok(Node { member, machine, running, forwards })
    }

    /// Replicates a command and returns the result of [`StateMachine::apply`], once the command is durable on
    /// a majority. It can be called on any member; a follower forwards it to the leader.
    ///
    /// # Errors
    /// After [`Error::Unknown`] the command may or may not have been applied, and after [`Error::Panicked`]
    /// it was. After any other error it was not, and it is safe to retry.
    pub async fn propose(&self, command: impl Into<Bytes>) -> Result<Bytes, Error> {
        let command = command.into();
        if self.member.leads() {
            match self.member.propose_here(command.clone()).await {
                Err(Error::NoLeader) => {}
                result => return result,
            }
        }
        let member = self.member.clone();
        let permit = self.forwards.clone().try_acquire_owned().map_err(|_| Error::Busy)?;
        self.change(async move {
            let _permit = permit;
            member.propose(command).await
        })
        .await
    }

    /// Runs `reader` on the state. The read is linearizable: it sees every command that any member acknowledged
    /// before this call. No command is applied while `reader` runs.
    ///
    /// # Errors
    /// [`Error::NoLeader`], [`Error::Stopped`].
    pub async fn read<R>(&self, reader: impl FnOnce(&M) -> R) -> Result<R, Error> {
        let here = if self.member.leads() { self.member.catch_up_here().await } else { Err(Error::NoLeader) };
        match here {
            Err(Error::NoLeader) => {
                let member = self.member.clone();
                self.on_runtime(async move { member.catch_up().await }).await?;
            }
            here => here?,
        }
        Ok(reader(&self.machine.read()))
    }

    /// Runs `reader` on this member's current state, which may be stale.
    pub fn read_local<R>(&self, reader: impl FnOnce(&M) -> R) -> R {
        reader(&self.machine.read())
    }

    /// Removes a live or dead member from the cluster. A live one continues as a non-voter and rejoins when
    /// it is restarted.
    ///
    /// # Errors
    /// * [`Error::NoMajority`] if the remaining reachable members would not form a majority. Remove dead
    ///   members first.
    /// * [`Error::Members`] if there is no such member, or it is the last one.
    /// * [`Error::Unknown`] if the leader was lost, so that the member may or may not have been removed.
    pub async fn remove(&self, id: i32) -> Result<(), Error> {
        let member = self.member.clone();
        self.change(async move { member.remove(id, false).await }).await
    }

    /// Like [`Self::remove`], but without the majority check. Nothing is committed, including this change,
    /// until enough members are back. Use it only if they are sure to return: otherwise the cluster is lost.
    ///
    /// # Errors
    /// * [`Error::Unknown`] if the others did not return within [`Settings::retry_timeout`]. The removal may still
    ///   take effect when they do.
    /// * [`Error::Members`] if there is no such member, or it is the last one.
    pub async fn force_remove(&self, id: i32) -> Result<(), Error> {
        let member = self.member.clone();
        self.change(async move { member.remove(id, true).await }).await
    }

    /// Removes this member from the cluster and stops it.
    ///
    /// # Errors
    /// Those of [`Self::remove`]. The member then keeps running.
    pub async fn leave(&self) -> Result<(), Error> {
        self.remove(self.member.id).await?;
        self.stop().await;
        Ok(())
    }

    /// Stops the member gracefully: a leader hands over (waiting up to 500 ms), committed commands are
    /// applied, and the log and the listener are closed.
    pub async fn stop(&self) {
        let running = self.running.clone();
        let (sender, stopped) = oneshot::channel();
        // Use a separate thread, because this shuts the runtime down.
        let stopping = std::thread::Builder::new().name("stopping".to_owned()).spawn(move || {
            running.end(HANDOVER_TIMEOUT);
            _ = sender.send(());
        });
        if stopping.is_ok() {
            let _ = stopped.await;
        }
    }

    /// Returns the member's current status and counters.
    pub fn metrics(&self) -> Metrics {
        metrics::read(&self.member)
    }

    /// Like [`Self::on_runtime`], for changes: if this member stops midway, the leader may still have made
    /// them.
    async fn change<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, Error>> + Send + 'static,
    ) -> Result<T, Error> {
        self.member.check_open()?;
        self.running.runtime.handle.spawn(work).await.unwrap_or(Err(Error::Unknown))
    }

    /// Runs `work` on the member's runtime. Timers and connections need tokio, and the caller may use another
    /// executor.
    async fn on_runtime<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, Error>> + Send + 'static,
    ) -> Result<T, Error> {
        let done = self.running.runtime.handle.spawn(work).await;
        done.unwrap_or_else(|_| Err(self.member.check_open().err().unwrap_or_else(stopped)))
    }
}

fn cannot_start(error: std::io::Error) -> Error {
    Error::Settings(format!("failed to start the member: {error}"))
}

fn listen(settings: &mut Settings) -> Result<TcpListener, Error> {
    let failed = |error| Error::Settings(format!("cannot listen on {}: {error}", settings.address));
    let listener = match settings.listener.take() {
        Some(listener) => listener,
        None => TcpListener::bind(&settings.address).map_err(failed)?,
    };
    listener.set_nonblocking(true).map_err(failed)?;
    Ok(listener)
}

/// A member whose quorum is not open yet.
struct Start {
    member: Arc<Member>,
    opening: Opening,
    feed: QuorumListener,
    quorum: Arc<Mutex<Quorum>>,
}

impl Start {
    /// Opens the quorum now or, at a cluster's first start, in the background once all members are reachable.
    fn begin(self, runtime: &tokio::runtime::Handle) -> Result<(), Error> {
        let Some(own) = self.opening.founder()? else { return self.open(runtime) };
        if self.opening.members().len() == 1 {
            self.opening.found(VoterSet::from_voters([own]), now_ms())?;
            return self.open(runtime);
        }
        let context = runtime.clone();
        runtime.spawn(async move {
            let voters = bootstrap::agree(self.member.peers.clone(), own, self.opening.members()).await;
            let member = self.member.clone();
            let opened = tokio::task::spawn_blocking(move || {
                voters.map_or(Ok(()), |voters| self.opening.found(voters, now_ms()))?;
                self.open(&context)
            });
            if let Ok(Err(error)) = opened.await {
                tracing::error!(%error, "failed to start this member");
                member.progress.end(error);
            }
        });
        Ok(())
    }

    fn open(self, runtime: &tokio::runtime::Handle) -> Result<(), Error> {
        let Start { member, opening, feed, quorum } = self;
        std::thread::sleep(opening.lease_wait()?);
        let replica = opening.replica(Uuid::new_v4().as_u64_pair().0)?;
        let mut place = quorum.lock();
        if place.is_over {
            return Err(stopped());
        }
        let (peers, runtime) = (member.peers.clone(), runtime.clone());
        let wire = |quorum| GrpcTransport::new(peers, runtime, quorum);
        let (driver, quorum) = Driver::start(DriverConfig::new(replica), feed, wire)
            .map_err(|error| Error::Directory(error.to_string()))?;
        place.driver = Some(driver);
        // The state machine had no handle with which to resume delivery, and may have caught up in the
        // meantime.
        quorum.resume_delivery();
        let quorum = member.progress.quorum.get_or_init(|| quorum);
        member.check_open().inspect_err(|_| _ = quorum.shutdown(0))
    }
}

/// The quorum's thread, if it has started, and whether the member has been stopped.
#[derive(Default)]
struct Quorum {
    driver: Option<Driver>,
    is_over: bool,
}

/// The member's network runtime. It can be dropped anywhere, even in a task of another runtime.
struct OwnRuntime {
    handle: tokio::runtime::Handle,
    runtime: Mutex<Option<Runtime>>,
}

impl OwnRuntime {
    fn start() -> std::io::Result<OwnRuntime> {
        let mut builder = Builder::new_multi_thread();
        let runtime = builder.worker_threads(THREADS).thread_name("raft-grpc").enable_all().build()?;
        Ok(OwnRuntime { handle: runtime.handle().clone(), runtime: Mutex::new(Some(runtime)) })
    }

    /// Shuts the runtime down and waits until its sockets are closed, so that the address is free.
    fn end(&self) {
        let Some(runtime) = self.runtime.lock().take() else { return };
        // tokio does not allow blocking on a runtime's shutdown from a thread of another runtime.
        let ending = move || runtime.shutdown_timeout(Duration::from_secs(1));
        if let Ok(ending) = std::thread::Builder::new().name("stopping".to_owned()).spawn(ending) {
            let _ = ending.join();
        }
    }
}

impl Drop for OwnRuntime {
    fn drop(&mut self) {
        self.end();
    }
}

/// A member's threads, stopped on drop.
struct Running {
    member: Arc<Member>,
    quorum: Arc<Mutex<Quorum>>,
    applier: Mutex<Option<JoinHandle<()>>>,
    stop_serving: Mutex<Option<oneshot::Sender<()>>>,
    runtime: OwnRuntime,
}

impl Running {
    /// Stops the quorum, then the state machine, then the network.
    fn end(&self, handover: Duration) {
        let driver = {
            let mut quorum = self.quorum.lock();
            quorum.is_over = true;
            quorum.driver.take()
        };
        if let Some(driver) = driver {
            if let Some(quorum) = self.member.progress.quorum.get() {
                // The quorum may have stopped already.
                let _ = quorum.shutdown(i64::try_from(handover.as_millis()).unwrap_or(i64::MAX));
            }
            // The quorum has already logged any error and reported it to the waiting callers.
            let _ = driver.join();
            // Apply and acknowledge the committed commands before closing the connections.
            self.join_applier();
        }
        self.member.progress.end(stopped());
        drop(self.stop_serving.lock().take());
        self.runtime.end();
        // If the quorum never opened, a task on the runtime held the state machine's channel open.
        self.join_applier();
    }

    fn join_applier(&self) {
        let applier = self.applier.lock().take();
        if let Some(applier) = applier {
            let _ = applier.join();
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.end(Duration::ZERO);
    }
}
