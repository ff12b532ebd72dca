//! Group commit: flushes that arrive during one round of fsyncs are served together by the next.
//!
//! A flush has three steps. [`Log::flush_work`](crate::Log::flush_work) collects the files under the log's
//! lock, the fsyncs run without it, and [`Log::flushed`](crate::Log::flushed) applies the result.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_records::ids::Offset;
use parking_lot::{Condvar, Mutex};
use smallvec::SmallVec;

use crate::dir::LogDir;
use crate::epochs::{self, Replacement};
use crate::error::Error;
use crate::fs::DiskFile;
use crate::index::FileKind;

/// The current path of a partition's directory, shared by a log and its pending flushes; `None` once the log is deleted.
///
/// A flush can wait in the queue while its partition is renamed or deleted, and another partition can take the old name.
pub(crate) type Location = Arc<Mutex<Option<PathBuf>>>;

/// The files that must be synced before a log's recovery point can advance. Keeps them open.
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
    pub(crate) files: SmallVec<[(FlushFile, Arc<dyn DiskFile>); 1]>,
    /// New content of `leader-epoch-checkpoint`.
    pub(crate) epochs: Option<Replacement>,
    /// Whether the partition directory needs an fsync because its entries changed.
    pub(crate) names: bool,
    /// Whether the partition's directory itself is new.
    pub(crate) new_dir: bool,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum FlushFile {
    Segment(Offset, FileKind),
    Snapshot(Offset),
    PartitionMetadata,
}

/// The result of a [`FlushWork`]. Pass it to [`Log::flushed`](crate::Log::flushed) on the same log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Flushed {
    /// All records below this offset are durable.
    pub up_to: Offset,
    /// The rolled segments whose files are all durable.
    pub(crate) segments: SmallVec<[Offset; 2]>,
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
            self.dir.changed("sync", &self.path_of(*file), handle.sync())?;
        }
        self.finish()
    }

    /// Writes the leader epoch checkpoint, before the files are synced.
    fn prepare(&self) -> Result<(), Error> {
        self.dir.check()?;
        if let Some(replacement) = &self.epochs
            && let Some(path) = &*self.location.lock()
        {
            let replaced = replacement.write(&**self.dir.disk(), path);
            self.dir.changed("write", &path.join(epochs::FILE), replaced)?;
        }
        Ok(())
    }

    /// Syncs the directories, after the files.
    fn finish(self) -> Result<Flushed, Error> {
        if (self.names || self.epochs.is_some())
            && let Some(path) = &*self.location.lock()
        {
            self.dir.sync_dir(path)?;
        }
        if self.new_dir {
            self.dir.sync_dir(self.dir.path())?;
        }
        Ok(self.flushed)
    }

    fn path_of(&self, file: FlushFile) -> PathBuf {
        self.path.join(match file {
            FlushFile::Segment(base, kind) => format!("{base:020}.{}", kind.extension()),
            FlushFile::Snapshot(offset) => format!("{offset:020}.snapshot"),
            FlushFile::PartitionMetadata => "partition.metadata".to_owned(),
        })
    }
}

/// A callback that receives the result of a flush, on the thread that ran it. A failed fsync takes the
/// directory offline, which fails the other flushes too.
pub type FlushDone = Box<dyn FnOnce(Result<Flushed, Error>) + Send>;

/// The group commit queue of one directory, returned by [`LogDir::flusher`]. Thread-safe.
///
/// Each round syncs every queued file once, or the whole file system if that has recently been faster.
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
    // Deduplicate by address. All handles exist before the first is dropped, so addresses are unique.
    let address = |handle: &Arc<dyn DiskFile>| Arc::as_ptr(handle).cast::<()>().addr();
    let mut left: hashbrown::HashSet<usize, foldhash::fast::FixedState> =
        good().flat_map(|work| &work.files).map(|(_, handle)| address(handle)).collect();
    let count = left.len();
    let started = Instant::now();
    let mut syncfs = None;
    if costs.syncfs_is_cheaper(count) {
        syncfs = good().next().and_then(|work| {
            let synced = work.dir.handle().sync_file_system()?;
            Some(work.dir.changed("sync", work.dir.path(), synced).is_ok())
        });
    }
    if syncfs == Some(true) {
        left.clear();
    }
    for work in prepared {
        outcomes.push(work.and_then(|work| {
            // If syncing everything has failed, the directory is offline.
            work.dir.check()?;
            for (file, handle) in &work.files {
                if left.remove(&address(handle)) {
                    work.dir.changed("sync", &work.path_of(*file), handle.sync())?;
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
