//! A simulated host: a disk, a clock, and a process that is killed and restarted.

use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::TryRecvError;
use std::time::Duration;

use ottla_base::random::Random;
use ottla_log::fs::{Disk, SimDisk};
use ottla_log::{DirOptions, LogDir, MetaProperties};
use ottla_quorum::{Engine, Time};
use parking_lot::{Mutex, RwLock};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::Plan;
use super::net::{Net, PORT, View};
use crate::apply::{Applier, PendingSnapshot};
use crate::member::Member;
use crate::opening::{self, Opening, Parts};
use crate::peers::GrpcTransport;
use crate::proposals::stopped;
use crate::{Error, Settings, StateMachine, bootstrap, directory, server};

const CLUSTER: &str = "simulated";
const DIRECTORY: &str = "/d";
/// Wall clock at the beginning.
const EPOCH_MS: i64 = 1_700_000_000_000;

/// The replicated state.
#[derive(Default)]
pub(super) struct Number(pub(super) i64);

impl StateMachine for Number {
    fn apply(&mut self, _: &[u8]) -> Vec<u8> {
        self.0 += 1;
        self.0.to_string().into_bytes()
    }

    fn snapshot(&self, into: &mut dyn Write) -> io::Result<()> {
        into.write_all(&self.0.to_be_bytes())
    }

    fn restore(&mut self, from: &mut dyn Read) -> io::Result<()> {
        let mut bytes = [0; 8];
        from.read_exact(&mut bytes)?;
        self.0 = i64::from_be_bytes(bytes);
        Ok(())
    }
}

type Process = (Arc<Member>, Arc<RwLock<Number>>);

pub(super) struct Host {
    pub(super) id: i32,
    pub(super) plan: Plan,
    net: Arc<Net>,
    start: Instant,
    /// The clock rate, in thousandths of real time.
    rate: i64,
    disk: Mutex<SimDisk>,
    random: Mutex<Random>,
    process: Mutex<Option<Process>>,
    task: Mutex<Option<JoinHandle<Result<(), Error>>>>,
    /// The maximum delay of each iteration.
    slow_ms: Mutex<i64>,
    /// A one-time delay for the next iteration.
    pause: Mutex<Duration>,
}

impl Host {
    pub(super) fn new(id: i32, start: Instant, plan: Plan, net: Arc<Net>, seed: u64) -> Host {
        let mut random = Random::new(seed);
        let rate = 1_000 + random.below(2 * plan.drift + 1) - plan.drift;
        let host = Host {
            id,
            plan,
            net,
            start,
            rate,
            disk: Mutex::new(SimDisk::new()),
            random: Mutex::new(random),
            process: Mutex::default(),
            task: Mutex::default(),
            slow_ms: Mutex::default(),
            pause: Mutex::default(),
        };
        host.replace_disk();
        host
    }

    /// Installs a disk that is empty except for `meta.properties`.
    pub(super) fn replace_disk(&self) {
        let disk = SimDisk::new();
        disk.create_dir(Path::new(DIRECTORY)).expect("an empty disk");
        disk.sync_dir(Path::new("/")).expect("an empty disk");
        let options = DirOptions { disk: Arc::new(disk.clone()), ..DirOptions::default() };
        let log_dir = LogDir::open(Path::new(DIRECTORY), options).expect("an empty disk");
        let directory_id = Uuid::from_u64_pair(self.random.lock().bits(), 1);
        let identity = MetaProperties::new(CLUSTER.to_owned(), self.id, directory_id);
        log_dir.write_meta_properties(&identity).expect("an empty disk");
        *self.disk.lock() = disk;
    }

    fn settings(&self) -> Settings {
        let address = |id: i32| format!("member:{}", i32::from(PORT) + id);
        let founders = (1..=3).map(|id| (id, address(id)));
        let mut settings = Settings::new(CLUSTER, self.id, address(self.id), DIRECTORY).members(founders);
        settings.disk = Arc::new(self.disk.lock().clone());
        settings.leader_timeout = Duration::from_millis(800);
        settings.read_lease = Duration::from_millis(self.plan.lease_ms);
        settings.retry_timeout = Duration::from_millis(1_500);
        settings.snapshot_after_bytes = 4_000;
        settings
    }

    fn now(&self) -> Time {
        let since = self.start.elapsed().as_millis() as i64;
        Time { monotonic: since * self.rate / 1_000, wall: EPOCH_MS + since }
    }

    /// The process, if it runs.
    pub(super) fn process(&self) -> Option<Process> {
        self.process.lock().clone()
    }

    pub(super) fn leads(&self) -> bool {
        self.process().is_some_and(|(member, _)| member.leads())
    }

    pub(super) fn is_up(&self) -> bool {
        self.task.lock().as_ref().is_some_and(|task| !task.is_finished())
    }

    /// Panics if the process ended without being killed.
    pub(super) async fn check(&self) {
        let ended = self.task.lock().take_if(|task| task.is_finished());
        if let Some(task) = ended {
            match task.await {
                Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                ended => panic!("member {} ended by itself: {ended:?}", self.id),
            }
        }
    }

    pub(super) fn slow_down(&self, ms: i64) {
        *self.slow_ms.lock() = ms;
    }

    pub(super) fn pause(&self, pause: Duration) {
        *self.pause.lock() = pause;
    }

    /// Starts the process.
    pub(super) fn begin(self: &Arc<Host>) {
        let host = self.clone();
        *self.task.lock() = Some(tokio::spawn(async move { host.live().await }));
    }

    /// Kills the process.
    pub(super) async fn kill(&self) {
        self.net.hang_up(self.id);
        let process = self.process.lock().take();
        let task = self.task.lock().take();
        if let Some(task) = task {
            task.abort();
            match task.await {
                Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                // It had stopped by itself: its disk failed, or it was cancelled just now.
                _ => {}
            }
        }
        if let Some((member, _)) = process {
            // The simulated clients survive and see what a broken connection would show.
            member.progress.end(stopped());
            member.progress.finish();
        }
    }

    /// Kills the process and loses all unsynced data.
    pub(super) async fn cut_power(&self) {
        let disk = self.disk.lock().clone();
        disk.power_off();
        self.kill().await;
        disk.power_on(self.random.lock().bits());
    }

    /// The equivalent of [`crate::Node`] on simulated time, network and disk.
    async fn live(&self) -> Result<(), Error> {
        let settings = self.settings();
        let members = settings.check()?;
        let directory = directory::open(&settings)?;
        let network = Arc::new(View { net: self.net.clone(), from: self.id });
        let Parts { member, machine, feed, mut applier } =
            opening::assemble(&settings, directory.id, Number::default(), network);
        self.net.listen(self.id, server::routes(&member));
        *self.process.lock() = Some((member.clone(), machine));
        let opening = Opening::new(settings, members, directory);
        if let Some(own) = opening.founder()?
            && let Some(voters) = bootstrap::agree(member.peers.clone(), own, opening.members()).await
        {
            opening.found(voters, self.now().wall)?;
        }
        if !self.plan.forgets_promises {
            sleep(opening.lease_wait()? * 1_000 / self.rate as u32).await;
        }
        let replica = opening.replica(self.random.lock().bits())?;
        let (peers, runtime) = (member.peers.clone(), tokio::runtime::Handle::current());
        let wire = |quorum| GrpcTransport::new(peers, runtime, quorum);
        let opened = Engine::open(replica, feed, wire, self.now());
        let (mut engine, quorum) = opened.map_err(|error| Error::Directory(error.to_string()))?;
        quorum.resume_delivery();
        member.progress.quorum.get_or_init(|| quorum);

        let mut due = None;
        loop {
            let early = self.now();
            if self.plan.looks_early {
                self.take_time().await;
            }
            let arrived = engine.take();
            let now = if self.plan.looks_early { early } else { self.now() };
            if !self.plan.looks_early {
                self.take_time().await;
            }
            if !arrived.is_empty() || now.monotonic >= engine.due() {
                self.disk.lock().set_time(now.wall);
                let turned = engine.poll(now, arrived);
                if turned.is_err() || engine.is_stopped() {
                    let ended = engine.end(now, turned);
                    return ended.map_err(|error| Error::Stopped(error.to_string()));
                }
            }
            // Let the state machine lag occasionally.
            if self.random.lock().below(4) > 0 {
                apply(&mut applier, &mut due)?;
            }
            sleep(Duration::from_millis(1)).await;
        }
    }

    /// Simulates a slow disk or a process pause in the middle of an iteration.
    async fn take_time(&self) {
        let pause = std::mem::take(&mut *self.pause.lock());
        let slow_ms = *self.slow_ms.lock();
        let slow = if slow_ms > 0 { self.random.lock().below(slow_ms) } else { 0 };
        let time = pause + Duration::from_millis(slow as u64);
        if !time.is_zero() {
            sleep(time).await;
        }
    }
}

/// Applies all queued events.
fn apply(applier: &mut Applier<Number>, due: &mut Option<PendingSnapshot>) -> Result<(), Error> {
    loop {
        if let Some(snapshot) = due.take() {
            match snapshot.header.try_recv() {
                Ok(header) => applier.make_snapshot(&snapshot, header),
                Err(TryRecvError::Empty) => {
                    *due = Some(snapshot);
                    return Ok(());
                }
                Err(TryRecvError::Disconnected) => {}
            }
        }
        let Ok(event) = applier.inbox.try_recv() else { return Ok(()) };
        *due = applier.handle(event)?;
    }
}
