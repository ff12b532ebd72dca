//! Moves partitions between this node's log directories (KIP-113, Kafka's `ReplicaAlterLogDirsManager`).
//!
//! Up to `num.replica.alter.log.dirs.threads` threads run while there is work. Each copies one partition until it is
//! done or the destination is full. The controller learns of the new directory before the future log replaces the
//! current one, so even after a crash the metadata names a directory that has a copy.

use std::collections::VecDeque;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use ottla_log::{AppendError, Log};
use parking_lot::Mutex;
use tracing::{error, info, warn};

use crate::controller::{ControllerHost, assign_directory};
use crate::lifecycle::clock::wall_ms;
use crate::log_manager::throttler::Throttler;
use crate::partition::ReplicaManager;
use crate::partition::{Copied, Partition, Relocation};

/// The retry backoff when the destination is full or the controller is unavailable.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);
/// The interval at which a waiting thread checks for cancellation.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A pending move. Its future log exists on disk.
struct Job {
    partition: Arc<Partition>,
    relocation: Arc<Relocation>,
    /// The copy, once it is open.
    copy: Option<Log>,
    /// The earliest time of the next attempt.
    due: Instant,
}

/// The outcome of working on a job.
enum JobOutcome {
    Moved,
    /// The partition was deleted or the move was cancelled.
    Cancelled,
    /// The destination is full, or the node is stopping.
    Later,
}

/// The next step once the future log has caught up.
#[derive(Clone, Copy)]
enum Stage {
    Assign,
    /// Flush what arrived during AssignReplicasToDirs, so that the swap blocks appends only briefly.
    Flush,
    Swap,
}

#[derive(Default)]
struct Queue {
    jobs: VecDeque<Job>,
    running: usize,
    threads: Vec<JoinHandle<()>>,
}

/// The queue and threads for moves between log directories.
#[derive(Default)]
pub(crate) struct LogDirMover {
    queue: Arc<Mutex<Queue>>,
    /// The throttler that all threads share.
    pace: Arc<Throttler>,
}

/// One thread that moves partitions.
struct MoverThread {
    queue: Arc<Mutex<Queue>>,
    pace: Arc<Throttler>,
    replicas: Arc<ReplicaManager>,
    controller: Arc<ControllerHost>,
}

impl LogDirMover {
    /// Queues a move whose future log has been created, and cancels the partition's earlier move.
    pub(crate) fn begin(
        &self,
        (replicas, controller): (&Arc<ReplicaManager>, &Arc<ControllerHost>),
        partition: Arc<Partition>,
        relocation: Relocation,
    ) {
        let relocation = Arc::new(relocation);
        partition.begin_relocation(&relocation);
        let configured = replicas.config().settings().integer_or_none("num.replica.alter.log.dirs.threads");
        let most =
            configured.map_or(replicas.dirs().len(), |count| usize::try_from(count).unwrap_or(1)).max(1);
        let mut queue = self.queue.lock();
        queue.jobs.push_back(Job { partition, relocation, copy: None, due: Instant::now() });
        if queue.running >= most {
            return;
        }
        queue.threads.retain(|thread| !thread.is_finished());
        let (replicas, controller) = (replicas.clone(), controller.clone());
        let mover = MoverThread { queue: self.queue.clone(), pace: self.pace.clone(), replicas, controller };
        match std::thread::Builder::new().name("mover".into()).spawn(move || mover.run()) {
            Ok(thread) => {
                queue.running += 1;
                queue.threads.push(thread);
            }
            Err(error) => {
                error!("failed to start a thread to move partitions between log directories: {error}")
            }
        }
    }

    /// Removes the future logs of cancelled moves that are still queued, so that a restart does not resume
    /// them. Moves that the controller knows of are left to the threads, which correct the assignment first.
    pub(crate) fn discard_cancelled(&self, replicas: &ReplicaManager) {
        let is_over = |job: &Job| job.relocation.is_cancelled() && !job.relocation.is_assigned();
        let over = {
            let mut queue = self.queue.lock();
            let (over, left): (VecDeque<Job>, _) = queue.jobs.drain(..).partition(is_over);
            queue.jobs = left;
            over
        };
        over.into_iter().for_each(|job| job.discard(replicas));
    }

    /// Joins the threads and closes the future logs. Their moves resume after a restart.
    pub(crate) fn stop(&self, replicas: &ReplicaManager) {
        let threads = std::mem::take(&mut self.queue.lock().threads);
        for thread in threads {
            if thread.join().is_err() {
                error!("a thread that moved partitions had panicked");
            }
        }
        let jobs = std::mem::take(&mut self.queue.lock().jobs);
        for job in jobs {
            if job.relocation.is_cancelled() {
                job.discard(replicas);
            } else {
                job.close(replicas);
            }
        }
    }
}

impl Job {
    fn discard(self, replicas: &ReplicaManager) {
        drop(self.copy);
        replicas.dirs()[self.relocation.to].discard_future_log(&self.relocation.name);
    }

    fn close(self, replicas: &ReplicaManager) {
        let dir = &replicas.dirs()[self.relocation.to];
        if let Some(Err(error)) = self.copy.map(|copy| dir.close_copy(&self.relocation.name, copy)) {
            warn!(
                "failed to close the future log of {:?}: {error}; it will be recovered at the next startup",
                self.partition
            );
        }
    }
}

impl MoverThread {
    fn run(&self) {
        let dirs = self.replicas.dirs();
        while let Some(mut job) = self.next() {
            match self.relocate(&mut job) {
                Ok(JobOutcome::Moved) => {}
                // Other moves may finish meanwhile and free space.
                Ok(JobOutcome::Later) => self.retry_later(job),
                Err(AppendError::Storage(error)) if error.is_transient() => self.retry_later(job),
                Ok(JobOutcome::Cancelled) => {
                    self.give_up(&job);
                    job.discard(&self.replicas);
                }
                Err(why) => {
                    let to = dirs[job.relocation.to].path().display();
                    error!(
                        "failed to move {:?} to {to}: {why}; it stays in its current directory",
                        job.partition
                    );
                    self.give_up(&job);
                    if dirs[job.partition.dir()].is_online() {
                        job.discard(&self.replicas);
                    } else {
                        // It may be all that is left of the partition on this node.
                        job.close(&self.replicas);
                    }
                }
            }
        }
    }

    fn retry_later(&self, mut job: Job) {
        job.due = Instant::now() + RETRY_BACKOFF;
        self.queue.lock().jobs.push_back(job);
    }

    /// Waits for the next job: a cancelled one first, otherwise the first that is due. `None` ends the
    /// thread.
    fn next(&self) -> Option<Job> {
        loop {
            let mut queue = self.queue.lock();
            if queue.jobs.is_empty() || self.replicas.is_stopping() {
                queue.running -= 1;
                return None;
            }
            let now = Instant::now();
            let ended = queue.jobs.iter().position(|job| job.relocation.is_cancelled());
            if let Some(at) = ended.or_else(|| queue.jobs.iter().position(|job| job.due <= now)) {
                return queue.jobs.remove(at);
            }
            drop(queue);
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn relocate(&self, job: &mut Job) -> Result<JobOutcome, AppendError> {
        let replicas = &self.replicas;
        let Job { partition, relocation, copy: held, .. } = job;
        let dir = &replicas.dirs()[relocation.to];
        let max_bytes = replicas.config().settings().long("replica.fetch.max.bytes").max(1) as usize;
        let mut stage = Stage::Assign;
        loop {
            replicas.lifecycle().pause().wait();
            if relocation.is_cancelled() {
                return Ok(JobOutcome::Cancelled);
            }
            dir.log().check()?;
            if replicas.is_stopping() || dir.is_full() {
                return Ok(JobOutcome::Later);
            }
            let Some(copy) = held.as_mut() else {
                let (name, to) = (&relocation.name, dir.path().display());
                let Some(copy) = partition.open_future_log(relocation, dir)? else {
                    warn!(
                        "removing the future log {name} in {to}: it belongs to an earlier topic with the same name"
                    );
                    return Ok(JobOutcome::Cancelled);
                };
                info!("moving {partition:?} to {to}, starting at offset {}", copy.log_end());
                *held = Some(copy);
                continue;
            };
            match (partition.copy(relocation, copy, max_bytes)?, stage) {
                (Copied::Bytes(bytes), _) => {
                    let should_continue = || !replicas.is_stopping() && !relocation.is_cancelled();
                    self.pace.take(bytes, &|| limit(replicas), &should_continue);
                }
                (Copied::Cancelled, _) => return Ok(JobOutcome::Cancelled),
                (Copied::DiskFull | Copied::SourceDamaged, _) => return Ok(JobOutcome::Later),
                (Copied::CaughtUp, Stage::Assign) => {
                    copy.flush(wall_ms())?;
                    // Set the flag first, so that the new directory is not corrected when it appears in the
                    // metadata.
                    relocation.assign();
                    match assign_directory(&self.controller, partition, dir.id()) {
                        Ok(()) => stage = Stage::Flush,
                        Err(why) => {
                            warn!(
                                "AssignReplicasToDirs failed for the move of {partition:?}: {why}; retrying"
                            );
                            pause(replicas, relocation, RETRY_BACKOFF);
                        }
                    }
                }
                (Copied::CaughtUp, Stage::Flush) => {
                    copy.flush(wall_ms())?;
                    stage = Stage::Swap;
                }
                (Copied::CaughtUp, Stage::Swap) => {
                    if let Some(copy) = held.take() {
                        *held = partition.replace_with_future_log(relocation, copy, dir)?;
                    }
                    if held.is_none() {
                        info!("moved {partition:?} to {}", dir.path().display());
                        return Ok(JobOutcome::Moved);
                    }
                }
            }
        }
    }

    /// Cancels the move, and reverts the directory assignment at the controller if it was changed.
    fn give_up(&self, job: &Job) {
        job.partition.end_relocation(&job.relocation);
        let replicas = &self.replicas;
        let dir = &replicas.dirs()[job.partition.recorded_dir()];
        if job.relocation.is_assigned()
            && replicas.partitions().by_id(job.partition.topic_id(), job.partition.index()).is_some()
            && let Err(why) = assign_directory(&self.controller, &job.partition, dir.id())
        {
            warn!("AssignReplicasToDirs failed for the cancelled move of {:?}: {why}", job.partition);
        }
    }
}

/// Returns the byte rate limit for all moves together.
fn limit(replicas: &ReplicaManager) -> f64 {
    replicas.config().settings().long("replica.alter.log.dirs.io.max.bytes.per.second") as f64
}

/// Sleeps for `time`, or until the move is cancelled or the node stops.
fn pause(replicas: &ReplicaManager, relocation: &Relocation, time: Duration) {
    let until = Instant::now() + time;
    while !replicas.is_stopping() && !relocation.is_cancelled() {
        let left = until.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return;
        }
        std::thread::sleep(left.min(POLL_INTERVAL));
    }
}

#[cfg(test)]
mod tests;
