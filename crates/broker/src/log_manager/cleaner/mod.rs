//! The log cleaner threads (`log.cleaner.*`). Each repeatedly picks the dirtiest log and compacts it.
//!
//! A log that fails is reported and retried after a backoff, while the others continue. On a full disk, the logs that
//! fit in the free space are compacted smallest first, to free more.

mod metrics;
mod state;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use ottla_config::node::Cleaner as Settings;
use ottla_log::{Compactor, Error};
use ottla_replica::{Backlog, Compacted};
use parking_lot::{Condvar, Mutex};
use tracing::{debug, info, warn};

use crate::lifecycle::clock::wall_ms;
use crate::lifecycle::supervise::{Supervised, panic_if_requested};
use crate::log_manager::housekeeping;
use crate::log_manager::throttler::Throttler;
use crate::partition::{Partition, ReplicaManager};
use state::{CleanerState, Outcome};

/// The owner of the log cleaner threads.
#[derive(Default)]
pub(crate) struct LogCleaner {
    threads: Mutex<Threads>,
    shared: Arc<Shared>,
    /// Whether a reconfiguration is queued and has not read the configuration yet.
    is_reconfiguring: AtomicBool,
}

#[derive(Default)]
struct Threads {
    running: Vec<JoinHandle<()>>,
    settings: Option<Settings>,
}

#[derive(Default)]
struct Shared {
    /// Incremented to stop the running threads.
    generation: AtomicU64,
    changed: Condvar,
    state: Mutex<CleanerState>,
    /// Serializes the choice of a log. Separate from the state's lock, which health checks also take.
    choosing: Mutex<()>,
}

/// One log cleaner thread.
struct Worker {
    shared: Arc<Shared>,
    generation: u64,
    settings: Settings,
    pace: Arc<Throttler>,
}

impl LogCleaner {
    /// Starts the configured number of threads.
    pub(crate) fn start(&self, replicas: &Arc<ReplicaManager>) {
        self.run(replicas, &mut self.threads.lock());
    }

    /// Restarts the threads if the cleaner configuration has changed.
    /// That happens in the background, because a thread may be waiting for a disk.
    pub(crate) fn reconfigure(self: &Arc<Self>, replicas: &Arc<ReplicaManager>) {
        if self.is_reconfiguring.swap(true, Ordering::SeqCst) {
            return;
        }
        let (cleaner, own) = (self.clone(), replicas.clone());
        replicas.background().run(move || {
            let mut threads = cleaner.threads.lock();
            cleaner.is_reconfiguring.store(false, Ordering::SeqCst);
            if threads.settings.as_ref().is_some_and(|settings| *settings != own.config().cleaner) {
                cleaner.end(&mut threads);
                cleaner.run(&own, &mut threads);
            }
        });
    }

    fn run(&self, replicas: &Arc<ReplicaManager>, threads: &mut Threads) {
        let settings = replicas.config().cleaner.clone();
        threads.settings = Some(settings.clone());
        if !settings.enabled {
            info!("log compaction is disabled: log.cleaner.enable=false");
            return;
        }
        let pace = Arc::new(Throttler::default());
        for index in 0..settings.threads.max(1) {
            let worker = Worker {
                shared: self.shared.clone(),
                generation: self.shared.generation.load(Ordering::Acquire),
                settings: settings.clone(),
                pace: pace.clone(),
            };
            let supervised = Supervised::new(replicas.lifecycle(), "log cleaner");
            let replicas = Arc::downgrade(replicas);
            let name = format!("cleaner-{index}");
            let started = std::thread::Builder::new().name(name).spawn(move || {
                let _supervised = supervised;
                worker.run(&replicas);
            });
            match started {
                Ok(thread) => threads.running.push(thread),
                Err(error) => warn!("failed to start a log cleaner thread: {error}"),
            }
        }
    }

    /// Stops and joins the threads. A log whose compaction is aborted stays intact.
    pub(crate) fn stop(&self) {
        let mut threads = self.threads.lock();
        // A queued reconfiguration must not start them again.
        threads.settings = None;
        self.end(&mut threads);
    }

    fn end(&self, threads: &mut Threads) {
        {
            let _state = self.shared.state.lock();
            self.shared.generation.fetch_add(1, Ordering::AcqRel);
        }
        self.shared.changed.notify_all();
        for thread in threads.running.drain(..) {
            let _ = thread.join();
        }
    }

    /// Returns one warning for each uncleanable log.
    pub(crate) fn warnings(&self) -> Vec<String> {
        self.shared.state.lock().warnings()
    }
}

impl Worker {
    fn should_continue(&self) -> bool {
        self.shared.generation.load(Ordering::Acquire) == self.generation
    }

    fn run(&self, replicas: &std::sync::Weak<ReplicaManager>) {
        let threads = self.settings.threads.max(1) as usize;
        let map_bytes = usize::try_from(self.settings.dedupe_buffer_bytes).unwrap_or(0) / threads;
        let chunk_bytes = usize::try_from(self.settings.io_buffer_bytes).unwrap_or(0) / threads / 2;
        let mut tools = Compactor::new(map_bytes, self.settings.load_factor, chunk_bytes);
        while self.should_continue() {
            let Some(replicas) = replicas.upgrade() else { return };
            if !self.round(&replicas, &mut tools) {
                drop(replicas);
                self.rest();
            }
        }
    }

    fn rest(&self) {
        let pause = Duration::from_millis(self.settings.backoff_ms.max(1).unsigned_abs());
        let mut state = self.shared.state.lock();
        if self.should_continue() {
            self.shared.changed.wait_for(&mut state, pause);
        }
    }

    /// Compacts one log. Returns whether there was one.
    fn round(&self, replicas: &Arc<ReplicaManager>, tools: &mut Compactor) -> bool {
        panic_if_requested("cleaner");
        let Some(partition) = self.choose(replicas) else { return false };
        let started = Instant::now();
        let ended = match self.compact(replicas, &partition, tools) {
            Ok(Some(compacted)) => {
                log_compaction(&partition, &compacted, started.elapsed());
                Outcome::Done(compacted.counts, started.elapsed())
            }
            Ok(None) => Outcome::Stopped,
            // The partition was deleted during the run.
            Err(_) if !partition.is_compacted() => Outcome::Stopped,
            Err(error @ Error::DiskFull { .. }) => {
                debug!("postponed the compaction of {partition:?}: {error}");
                Outcome::DiskFull
            }
            Err(error) => Outcome::Failed(error.to_string()),
        };
        if let Outcome::Failed(why) = &ended {
            warn!("cannot compact {partition:?}: {why}");
        }
        let was_done = matches!(ended, Outcome::Done(..));
        self.shared.state.lock().end(&partition, ended, wall_ms());
        was_done
    }

    fn compact(
        &self,
        replicas: &Arc<ReplicaManager>,
        partition: &Arc<Partition>,
        tools: &mut Compactor,
    ) -> Result<Option<Compacted>, Error> {
        let limit = || self.settings.max_bytes_per_second;
        let mut pace = |bytes| {
            replicas.lifecycle().pause().wait();
            self.pace.take(bytes, &limit, &|| self.should_continue()) && partition.is_compacted()
        };
        partition.compact(tools, &mut pace, &|kind| housekeeping::write(replicas, partition.dir(), kind))
    }

    /// Claims the highest-priority log that is due and not already being compacted.
    fn choose(&self, replicas: &Arc<ReplicaManager>) -> Option<Arc<Partition>> {
        let now_ms = wall_ms();
        let is_responsive: Vec<bool> = replicas.dirs().iter().map(|dir| !dir.is_unresponsive()).collect();
        let all = replicas.partitions().all();
        let _turn = self.shared.choosing.lock();
        let state = || self.shared.state.lock();
        // The state's lock is never held while waiting for a partition's.
        let may_be_compacted = |it: &&Arc<Partition>| !is_responsive[it.dir()] || it.is_compacted();
        let has_backoffs = state().has_backoffs();
        let compacted: Vec<_> =
            all.iter().filter(|it| has_backoffs && may_be_compacted(it)).cloned().collect();
        state().begin_scan(has_backoffs.then_some(&compacted));
        // Free bytes of the disks that are full.
        let full =
            replicas.dirs().iter().map(|dir| dir.is_full().then(|| dir.space().map_or(0, |(_, free)| free)));
        let full: Vec<Option<u64>> = full.collect();
        let mut chosen: Option<(Priority, Arc<Partition>)> = None;
        for partition in all {
            if !is_responsive[partition.dir()] || !state().may_begin(&partition, now_ms) {
                continue;
            }
            let backlog = match partition.backlog(now_ms) {
                Ok(Some(backlog)) => backlog,
                Ok(None) => continue,
                // Full and offline disks are reported separately.
                Err(error @ (Error::DiskFull { .. } | Error::Offline { .. })) => {
                    debug!("{partition:?}: {error}");
                    continue;
                }
                Err(error) => {
                    warn!("cannot compact {partition:?}: {error}");
                    state().scan_failed(&partition, error.to_string(), now_ms);
                    continue;
                }
            };
            state().scanned(&partition, &backlog.dirtiness);
            let Some(priority) = priority(&backlog, full[partition.dir()]).filter(|_| backlog.is_due) else {
                continue;
            };
            if chosen.as_ref().is_none_or(|(most, _)| priority > *most) {
                chosen = Some((priority, partition));
            }
        }
        let (_, partition) = chosen?;
        state().begin(&partition);
        Some(partition)
    }
}

/// The compaction priority of a log. Greater is more urgent.
#[derive(Debug, Clone, Copy, PartialEq, PartialOrd)]
enum Priority {
    /// The dirty ratio.
    Dirty(f64),
    /// On a full disk: the negated number of bytes that the run needs, so that the smallest goes first.
    Space(f64),
}

/// Returns a log's priority. `full` is the disk's free bytes, if it is full; a run that needs more than half
/// of them gives `None`.
fn priority(backlog: &Backlog, full: Option<u64>) -> Option<Priority> {
    match full {
        None => Some(Priority::Dirty(backlog.dirtiness.ratio())),
        Some(free) => (backlog.room <= free / 2).then_some(Priority::Space(-(backlog.room as f64))),
    }
}

fn log_compaction(partition: &Partition, compacted: &Compacted, took: Duration) {
    let Compacted { counts, dirty } = compacted;
    debug!(
        "compacted {partition:?}, dirty offsets {} to {}: retained {} of {} records, {} of {} bytes, in {} ms",
        dirty.0,
        dirty.1,
        counts.records_kept,
        counts.records_read,
        counts.bytes_written,
        counts.bytes_read,
        took.as_millis()
    );
    if counts.records_without_key > 0 {
        info!(
            "{} records of {partition:?} have no key: compaction keeps them; delete them with kafka-delete-records.sh",
            counts.records_without_key
        );
    }
}
