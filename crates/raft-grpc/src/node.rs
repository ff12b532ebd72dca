//! A member of a cluster: started with its state machine, then asked to change it and to read it.

use std::net::TcpListener;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use ottla_quorum::{Driver, DriverConfig};
use ottla_raft::VoterSet;
use parking_lot::{Mutex, RwLock};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{Semaphore, oneshot};
use uuid::Uuid;

use crate::apply::Feed;
use crate::member::Member;
use crate::metrics::{self, Metrics};
use crate::network::{Tcp, client_tls};
use crate::opening::{self, Opening, Parts};
use crate::peers::Wire;
use crate::proposals::stopped;
use crate::{Error, Settings, StateMachine, directory, founding, server};

/// Two threads carry messages, whatever the program does with its own.
const THREADS: usize = 2;
/// How long a leader that stops looks for a successor.
const HANDOVER: Duration = Duration::from_millis(500);

/// A member of a cluster. Clones are the same one; it stops at [`Self::stop`], or when the last clone is dropped.
pub struct Node<M> {
    member: Arc<Member>,
    machine: Arc<RwLock<M>>,
    running: Arc<Running>,
    /// Room for commands on their way to a leader: each is a task of the threads that carry Raft's messages too.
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
    /// Starts a member. `machine` is the state before the first command; what the directory holds is applied to it.
    ///
    /// It returns when the directory is open and the address is listened on. Calls wait for a leader by themselves.
    ///
    /// # Errors
    /// Settings that cannot work, a directory in use or of another member, an address in use.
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

    /// Has a command applied on every member, and returns what [`StateMachine::apply`] said to it. By then it is on the disks
    /// of a majority. Any member may be asked: it finds the leader.
    ///
    /// # Errors
    /// [`Error::Unknown`] if the leader was lost meanwhile, and the command may or may not be applied; all others but
    /// [`Error::Panicked`] mean that it is not.
    pub async fn propose(&self, command: impl Into<Bytes>) -> Result<Bytes, Error> {
        let command = command.into();
        if self.member.leads() {
            match self.member.propose_here(command.clone()).await {
                Err(Error::NoLeader) => {}
                answer => return answer,
            }
        }
        let member = self.member.clone();
        let room = self.forwards.clone().try_acquire_owned().map_err(|_| Error::Busy)?;
        self.change(async move {
            let _room = room;
            member.propose(command).await
        })
        .await
    }

    /// Reads the state. Linearizable: it knows every command that was answered, by any member, before this call.
    ///
    /// # Errors
    /// [`Error::NoLeader`], [`Error::Stopped`].
    pub async fn read<R>(&self, look: impl FnOnce(&M) -> R) -> Result<R, Error> {
        let here = if self.member.leads() { self.member.catch_up_here().await } else { Err(Error::NoLeader) };
        match here {
            Err(Error::NoLeader) => {
                let member = self.member.clone();
                self.on_runtime(async move { member.catch_up().await }).await?;
            }
            here => here?,
        }
        Ok(look(&self.machine.read()))
    }

    /// Reads the state as this member has it now, which may be behind.
    pub fn read_local<R>(&self, look: impl FnOnce(&M) -> R) -> R {
        look(&self.machine.read())
    }

    /// Takes a member out of the cluster, whether it still lives or not. One that lives goes on without a vote, and joins again
    /// when it is started again.
    ///
    /// # Errors
    /// [`Error::NoMajority`] if those that answer could commit nothing without it: take the dead ones out first.
    /// [`Error::Members`] if there is no such member, or it is the last one.
    /// [`Error::Unknown`] if the leader was lost meanwhile, and the member may or may not be out.
    pub async fn remove(&self, id: i32) -> Result<(), Error> {
        let member = self.member.clone();
        self.change(async move { member.remove(id, false).await }).await
    }

    /// [`Self::remove`], even if those that answer are no majority without it. Nothing is committed then, this change among it, until
    /// enough of the others are back: for those that are sure to come back. If one of them does not, the cluster is lost.
    ///
    /// # Errors
    /// [`Error::Unknown`] if the others were not back for as long as [`Settings::patience`]; the member goes when they are, or stays.
    /// [`Error::Members`] if there is no such member, or it is the last one.
    pub async fn force_remove(&self, id: i32) -> Result<(), Error> {
        let member = self.member.clone();
        self.change(async move { member.remove(id, true).await }).await
    }

    /// Takes this member out of the cluster, and stops it.
    ///
    /// # Errors
    /// Those of [`Self::remove`]; it goes on then.
    pub async fn leave(&self) -> Result<(), Error> {
        self.remove(self.member.id).await?;
        self.stop().await;
        Ok(())
    }

    /// Hands over if it leads, writes everything down, and stops.
    pub async fn stop(&self) {
        let running = self.running.clone();
        let (sender, stopped) = oneshot::channel();
        // Not on the runtime: that is what ends.
        let stopping = std::thread::Builder::new().name("stopping".to_owned()).spawn(move || {
            running.end(HANDOVER);
            _ = sender.send(());
        });
        if stopping.is_ok() {
            let _ = stopped.await;
        }
    }

    /// How it is doing.
    pub fn metrics(&self) -> Metrics {
        metrics::read(&self.member)
    }

    /// As [`Self::on_runtime`], of work that the leader may have done although this member stops in the middle of it.
    async fn change<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, Error>> + Send + 'static,
    ) -> Result<T, Error> {
        self.member.check_open()?;
        self.running.runtime.handle.spawn(work).await.unwrap_or(Err(Error::Unknown))
    }

    /// Timers and connections need the runtime, and the caller may have another, or none.
    async fn on_runtime<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, Error>> + Send + 'static,
    ) -> Result<T, Error> {
        let done = self.running.runtime.handle.spawn(work).await;
        done.unwrap_or_else(|_| Err(self.member.check_open().err().unwrap_or_else(stopped)))
    }
}

fn cannot_start(error: std::io::Error) -> Error {
    Error::Settings(format!("cannot start: {error}"))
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
    feed: Feed,
    quorum: Arc<Mutex<Quorum>>,
}

impl Start {
    /// Opens the quorum here, or, at the first start of a cluster, when all its members are there.
    fn begin(self, runtime: &tokio::runtime::Handle) -> Result<(), Error> {
        let Some(own) = self.opening.founder()? else { return self.open(runtime) };
        if self.opening.members().len() == 1 {
            self.opening.found(VoterSet::from_voters([own]), now_ms())?;
            return self.open(runtime);
        }
        let context = runtime.clone();
        runtime.spawn(async move {
            let voters = founding::agree(self.member.peers.clone(), own, self.opening.members()).await;
            let member = self.member.clone();
            let opened = tokio::task::spawn_blocking(move || {
                voters.map_or(Ok(()), |voters| self.opening.found(voters, now_ms()))?;
                self.open(&context)
            });
            if let Ok(Err(error)) = opened.await {
                tracing::error!(%error, "this member does not start");
                member.progress.end(error);
            }
        });
        Ok(())
    }

    fn open(self, runtime: &tokio::runtime::Handle) -> Result<(), Error> {
        let Start { member, opening, feed, quorum } = self;
        std::thread::sleep(opening.is_bound_for()?);
        let replica = opening.replica(Uuid::new_v4().as_u64_pair().0)?;
        let mut place = quorum.lock();
        if place.is_over {
            return Err(stopped());
        }
        let (peers, runtime) = (member.peers.clone(), runtime.clone());
        let wire = |quorum| Wire { peers, runtime, quorum, has_voted: false };
        let (driver, quorum) = Driver::start(DriverConfig::new(replica), feed, wire)
            .map_err(|error| Error::Directory(error.to_string()))?;
        place.driver = Some(driver);
        // Until now nobody could ask it, nor be told how much it holds. The state machine may have caught up meanwhile.
        quorum.go_on();
        let quorum = member.progress.quorum.get_or_init(|| quorum);
        member.check_open().inspect_err(|_| _ = quorum.shutdown(0))
    }
}

fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as i64)
}

/// The quorum's thread, if it was started yet, and whether it is to be.
#[derive(Default)]
struct Quorum {
    driver: Option<Driver>,
    is_over: bool,
}

/// Carries messages. It may be let go of anywhere, also by a task of another runtime.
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

    /// Waits until nothing of it holds a socket any more: the address is free then.
    fn end(&self) {
        let Some(runtime) = self.runtime.lock().take() else { return };
        // A runtime refuses to be waited for on a thread of another one.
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

/// The threads of a member. They end with it.
struct Running {
    member: Arc<Member>,
    quorum: Arc<Mutex<Quorum>>,
    applier: Mutex<Option<JoinHandle<()>>>,
    stop_serving: Mutex<Option<oneshot::Sender<()>>>,
    runtime: OwnRuntime,
}

impl Running {
    /// Ends the quorum, then the state machine, then the way to others.
    fn end(&self, handover: Duration) {
        let driver = {
            let mut quorum = self.quorum.lock();
            quorum.is_over = true;
            quorum.driver.take()
        };
        if let Some(driver) = driver {
            if let Some(quorum) = self.member.progress.quorum.get() {
                // Stopped already is as good.
                let _ = quorum.shutdown(i64::try_from(handover.as_millis()).unwrap_or(i64::MAX));
            }
            // What went wrong was said by the quorum, and to everybody who waited.
            let _ = driver.join();
            // What is committed is applied, and answered, before the way to those who wait is closed.
            self.join_applier();
        }
        self.member.progress.end(stopped());
        drop(self.stop_serving.lock().take());
        self.runtime.end();
        // Without a quorum it was the runtime that kept it.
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
