//! Group commit: flushes that arrive during one round of fsyncs are served together by the next.
//!
//! A flush has three steps. [`Log::flush_work`](crate::Log::flush_work) collects the files under the log's
//! lock, the fsyncs run without it, and [`Log::flushed`](crate::Log::flushed) applies the result.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use ottla_base::ids::Offset;
use ottla_base::mutant;
use ottla_platform::device_id;
use parking_lot::{Condvar, Mutex};
use smallvec::SmallVec;

use crate::dir::LogDir;
use crate::epochs::{self, Replacement};
use crate::error::Error;
use crate::fs::{DiskFile, OpenMode};
use crate::index::FileKind;
use crate::location::Location;

/// The files that must be synced before a log's recovery point can advance. It does not keep them open, so any
/// number of flushes can wait for a slow disk.
///
/// Run it without the log's lock, with [`FlushWork::run`] or a [`Flusher`], and pass the result to
/// [`Log::flushed`](crate::Log::flushed).
#[derive(Debug)]
#[must_use = "nothing is durable before it is run"]
pub struct FlushWork {
    pub(crate) dir: LogDir,
    /// The partition's directory when the work was created, for error messages.
    pub(crate) path: PathBuf,
    pub(crate) location: Location,
    pub(crate) flushed: Flushed,
    pub(crate) files: SmallVec<[(FlushFile, Handle); 1]>,
    /// New content of `leader-epoch-checkpoint`.
    pub(crate) epochs: Option<Replacement>,
    /// Whether the partition directory needs an fsync because its entries changed.
    pub(crate) names: bool,
    /// Whether the partition's directory itself is new.
    pub(crate) new_dir: bool,
    /// Whether it flushes only rolled segments, which no response waits for.
    pub(crate) is_background: bool,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum FlushFile {
    Segment(Offset, FileKind),
    Snapshot(Offset),
    PartitionMetadata,
}

impl FlushFile {
    fn name(self) -> String {
        match self {
            FlushFile::Segment(base, kind) => format!("{base:020}.{}", kind.extension()),
            FlushFile::Snapshot(offset) => format!("{offset:020}.snapshot"),
            FlushFile::PartitionMetadata => "partition.metadata".to_owned(),
        }
    }
}

/// How a flush reaches a file.
#[derive(Debug)]
pub(crate) enum Handle {
    /// It is opened by its name.
    Closed,
    /// It was in the cache of open files. If it has been closed since, it is opened by its name.
    Cached(Weak<dyn DiskFile>),
    /// It is kept open, because its name can change.
    Held(Arc<dyn DiskFile>),
}

impl Handle {
    /// Returns a number that two handles share only if they belong to the same file.
    fn address(&self) -> Option<usize> {
        match self {
            Handle::Closed => None,
            Handle::Cached(file) => Some(file.as_ptr().cast::<()>().addr()),
            Handle::Held(file) => Some(Arc::as_ptr(file).cast::<()>().addr()),
        }
    }

    fn open_file(&self) -> Option<Arc<dyn DiskFile>> {
        match self {
            Handle::Closed => None,
            Handle::Cached(file) => file.upgrade(),
            Handle::Held(file) => Some(file.clone()),
        }
    }
}

/// The result of a [`FlushWork`]. Pass it to [`Log::flushed`](crate::Log::flushed) on the same log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Flushed {
    /// All records below this offset are durable.
    pub up_to: Offset,
    /// The rolled segments whose files are all durable.
    pub(crate) segments: SmallVec<[Offset; 2]>,
    /// The last producer snapshot that is durable. A roll may have written another one at `up_to` since.
    pub(crate) last_snapshot: Option<Offset>,
    /// The log's change counters when the work was created.
    pub(crate) epochs: Option<u32>,
    pub(crate) names: u32,
    pub(crate) truncations: u32,
}

impl FlushWork {
    /// Returns the offset below which records will be durable.
    pub fn up_to(&self) -> Offset {
        self.flushed.up_to
    }

    /// Runs the fsyncs on this thread, without group commit. A failed fsync takes the directory offline.
    pub fn run(self) -> Result<Flushed, Error> {
        self.prepare()?;
        for (file, handle) in &self.files {
            self.sync(*file, handle)?;
        }
        self.finish()
    }

    /// Writes the leader epoch checkpoint, before the files are synced.
    fn prepare(&self) -> Result<(), Error> {
        self.dir.check()?;
        if let Some(replacement) = &self.epochs
            && let Some(path) = &*self.location.read()
        {
            let replaced = replacement.write(&**self.dir.disk(), path);
            self.dir.changed("write", &path.join(epochs::FILE), replaced)?;
        }
        Ok(())
    }

    /// Syncs the directories, after the files.
    fn finish(self) -> Result<Flushed, Error> {
        if (self.names || self.epochs.is_some())
            && let Some(path) = &*self.location.read()
        {
            self.dir.sync_dir(path)?;
        }
        if self.new_dir {
            self.dir.sync_dir(self.dir.path())?;
        }
        Ok(self.flushed)
    }

    /// Syncs a file, unless it has been deleted since the work was created.
    fn sync(&self, file: FlushFile, handle: &Handle) -> Result<(), Error> {
        if self.files.len() >= Costs::MIN_FILES_FOR_SYNCFS && mutant::is("syncfs-reaches-nothing") {
            return Ok(());
        }
        let Some(open) = handle.open_file().map_or_else(|| self.reopen(file), |open| Ok(Some(open)))? else {
            return Ok(());
        };
        open.sync().or_else(|error| self.dir.changed("sync", &self.path.join(file.name()), Err(error)))
    }

    fn reopen(&self, file: FlushFile) -> Result<Option<Arc<dyn DiskFile>>, Error> {
        let Some(path) = &*self.location.read() else { return Ok(None) };
        match self.dir.open_file(&path.join(file.name()), OpenMode::Write) {
            Err(Error::Io { source, .. }) if source.kind() == ErrorKind::NotFound => {
                // The file must not come back after a power loss, because its contents were never synced.
                self.dir.sync_dir(path).map(|()| None)
            }
            opened => opened.map(Some),
        }
    }
}

/// A callback that receives the result of a flush, on the thread that ran it. A failed fsync takes the
/// directory offline, which fails the other flushes too.
pub type FlushDone = Box<dyn FnOnce(Result<Flushed, Error>) + Send>;

/// The group commit queue of one directory, returned by [`LogDir::flusher`]. Thread-safe.
///
/// Each round syncs every queued file once, or the whole file system if that is equivalent and has recently been faster.
/// Rolled segments alone never cause the latter.
#[derive(Debug, Default)]
pub struct Flusher {
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
    /// Locked by the thread that runs a round.
    costs: Mutex<Costs>,
}

#[derive(Default)]
struct State {
    queue: Vec<(FlushWork, FlushDone)>,
    running: bool,
    thread: bool,
    closed: bool,
    rounds: u64,
    flushes: u64,
}

impl std::fmt::Debug for State {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("State").field("queued", &self.queue.len()).field("running", &self.running).finish()
    }
}

impl Flusher {
    /// Queues `work` for the next round and returns. The flusher thread starts on first use; if it cannot,
    /// the round runs on this thread.
    ///
    /// `done` runs inside the round, so it must not block or call [`Flusher::flush`].
    pub fn submit(&self, work: FlushWork, done: impl FnOnce(Result<Flushed, Error>) + Send + 'static) {
        let mut state = self.shared.state.lock();
        state.queue.push((work, Box::new(done)));
        if !state.thread {
            state.thread = true;
            let shared = self.shared.clone();
            let spawned = std::thread::Builder::new().name("log-flush".into()).spawn(move || shared.serve());
            if spawned.is_err() {
                // No thread is available, so run the round here.
                state.thread = false;
                drop(self.shared.run_round(state));
                return;
            }
        }
        drop(state);
        self.shared.changed.notify_all();
    }

    /// Queues `work` and blocks until it is done. Runs the round on this thread if none is in progress.
    pub fn flush(&self, work: FlushWork) -> Result<Flushed, Error> {
        let outcome = Arc::new(Mutex::new(None));
        let slot = outcome.clone();
        let mut state = self.shared.state.lock();
        state.queue.push((work, Box::new(move |result| *slot.lock() = Some(result))));
        loop {
            if let Some(result) = outcome.lock().take() {
                return result;
            }
            if state.running {
                self.shared.changed.wait(&mut state);
            } else {
                state = self.shared.run_round(state);
            }
        }
    }

    /// Returns the number of rounds run and the number of flushes they served.
    pub fn served(&self) -> (u64, u64) {
        let state = self.shared.state.lock();
        (state.rounds, state.flushes)
    }
}

impl Drop for Flusher {
    fn drop(&mut self) {
        self.shared.state.lock().closed = true;
        self.shared.changed.notify_all();
    }
}

impl Shared {
    fn serve(&self) {
        let mut state = self.state.lock();
        loop {
            if !state.queue.is_empty() && !state.running {
                state = self.run_round(state);
            } else if state.closed {
                return;
            } else {
                self.changed.wait(&mut state);
            }
        }
    }

    /// Runs one round for everything in the queue.
    fn run_round<'a>(
        &'a self,
        mut state: parking_lot::MutexGuard<'a, State>,
    ) -> parking_lot::MutexGuard<'a, State> {
        let queue = std::mem::take(&mut state.queue);
        state.running = true;
        state.rounds += 1;
        state.flushes += queue.len() as u64;
        drop(state);
        let (works, dones): (Vec<_>, Vec<_>) = queue.into_iter().unzip();
        let outcomes = run_together(works, &mut self.costs.lock());
        for (done, outcome) in dones.into_iter().zip(outcomes) {
            done(outcome);
        }
        let mut state = self.state.lock();
        state.running = false;
        self.changed.notify_all();
        state
    }
}

/// Runs several flushes, syncing either each distinct file once or the whole file system.
fn run_together(works: Vec<FlushWork>, costs: &mut Costs) -> Vec<Result<Flushed, Error>> {
    let mut outcomes = Vec::with_capacity(works.len());
    let prepared: Vec<_> = works.into_iter().map(|work| work.prepare().map(|()| work)).collect();
    let good = || prepared.iter().flatten();
    // The handles that are still to be synced. All exist before the first is dropped, so their addresses are unique.
    let addresses = || good().flat_map(|work| &work.files).map(|(_, handle)| handle.address());
    let mut left: hashbrown::HashSet<usize, foldhash::fast::FixedState> = addresses().flatten().collect();
    let count = left.len() + addresses().filter(Option::is_none).count();
    let started = Instant::now();
    let mut syncfs = None;
    // `syncfs` writes the dirty pages of every partition, which a background flush does not justify.
    let urgent: usize = good().filter(|work| !work.is_background).map(|work| work.files.len()).sum();
    // A partition's directory can be a mount point, or a link to another file system.
    let is_on_one_device = || {
        let device = good().next().and_then(|work| device_id(work.dir.path()));
        good().all(|work| device_id(&work.path) == device)
    };
    if costs.syncfs_is_cheaper(count.min(urgent)) && is_on_one_device() {
        syncfs = good().next().and_then(|work| {
            let synced = work.dir.handle().sync_file_system()?;
            Some(work.dir.changed("sync", work.dir.path(), synced).is_ok())
        });
    }
    for work in prepared {
        outcomes.push(work.and_then(|work| {
            // If syncing everything has failed, the directory is offline.
            work.dir.check()?;
            for (file, handle) in work.files.iter().filter(|_| syncfs != Some(true)) {
                let address = handle.address();
                if address.is_none_or(|address| left.contains(&address)) {
                    work.sync(*file, handle)?;
                    address.inspect(|address| _ = left.remove(address));
                }
            }
            work.finish()
        }));
    }
    costs.record(count, syncfs.is_some(), started.elapsed());
    outcomes
}

/// Moving averages of the cost of per-file fsyncs and of `syncfs`. The cost of `syncfs` hardly depends on the
/// number of files, but it also waits for other processes' writes.
#[derive(Debug)]
struct Costs {
    /// Nanoseconds per fsync.
    per_file: u64,
    /// Nanoseconds per `syncfs`.
    syncfs: u64,
}

impl Default for Costs {
    fn default() -> Costs {
        Costs { per_file: 200_000, syncfs: 1_000_000 }
    }
}

impl Costs {
    const MIN_FILES_FOR_SYNCFS: usize = 4;

    fn syncfs_is_cheaper(&self, files: usize) -> bool {
        files >= Costs::MIN_FILES_FOR_SYNCFS && self.syncfs < self.per_file.saturating_mul(files as u64)
    }

    fn record(&mut self, files: usize, syncfs: bool, took: Duration) {
        let took = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        let mix = |old: u64, new: u64| old - old / 8 + new / 8;
        if syncfs {
            self.syncfs = mix(self.syncfs, took);
        } else if files > 0 {
            self.per_file = mix(self.per_file, took / files as u64);
            // Decay the estimate, so that one slow `syncfs` does not rule it out forever.
            self.syncfs -= self.syncfs / 32;
        }
    }
}

#[cfg(test)]
mod tests;
