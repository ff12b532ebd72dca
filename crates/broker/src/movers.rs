//! Who moves partitions from one directory of this node to another (KIP-113): `num.replica.alter.log.dirs.threads`
//! threads while there is something to move, each with one partition at a time until that is through, or finds no room.
//!
//! The controller hears of the new directory before the copy takes the log's place: whatever happens in between, the
//! metadata names a directory in which there is a copy.

use std::collections::VecDeque;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use ottla_log::{AppendError, Log};
use parking_lot::Mutex;
use tracing::{error, info, warn};

use crate::controller::{ControllerHost, assign_directory};
use crate::lifecycle::clock::wall_ms;
use crate::log_manager::pace::Pace;
use crate::partition::ReplicaManager;
use crate::partition::{Copied, Partition, Relocation};

/// Between two attempts where there is no room, or no controller.
const AGAIN: Duration = Duration::from_secs(1);
/// How often who waits looks whether there is still something to wait for.
const LOOK: Duration = Duration::from_millis(50);

/// A partition that is to move. Its copy is on the disk.
struct Job {
    partition: Arc<Partition>,
    relocation: Arc<Relocation>,
    /// The copy, once it is open.
    copy: Option<Log>,
    /// Not before this.
    due: Instant,
}

/// Why a thread lets go of a job.
enum Turn {
    Moved,
    /// The partition is gone, or is to stay where it is.
    Over,
    /// The disk that it goes to is full, or the node stops.
    Later,
}

/// What is next once the copy has everything.
#[derive(Clone, Copy)]
enum Stage {
    Ask,
    /// What came while the controller was asked, so that little is left for when appends wait.
    Flush,
    Swap,
}

#[derive(Default)]
struct Queue {
    jobs: VecDeque<Job>,
    running: usize,
    threads: Vec<JoinHandle<()>>,
}

/// The moves of a node.
#[derive(Default)]
pub(crate) struct Movers {
    queue: Arc<Mutex<Queue>>,
    /// Of all threads together.
    pace: Arc<Pace>,
}

/// What one thread works with.
struct Mover {
    queue: Arc<Mutex<Queue>>,
    pace: Arc<Pace>,
    replicas: Arc<ReplicaManager>,
    controller: Arc<ControllerHost>,
}

impl Movers {
    /// Moves the partition, whose copy is made, when it is its turn; a move that it makes already ends.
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
        let mover = Mover { queue: self.queue.clone(), pace: self.pace.clone(), replicas, controller };
        match std::thread::Builder::new().name("mover".into()).spawn(move || mover.run()) {
            Ok(thread) => {
                queue.running += 1;
                queue.threads.push(thread);
            }
            Err(error) => error!("no thread to move partitions: {error}"),
        }
    }

    /// Removes the copies of moves that have ended while they waited for a thread: a start would go on with them. Those that
    /// the controller has heard of are left to the threads, which tell it first.
    pub(crate) fn clear_away(&self, replicas: &ReplicaManager) {
        let is_over = |job: &Job| job.relocation.is_cancelled() && !job.relocation.is_assigned();
        let over = {
            let mut queue = self.queue.lock();
            let (over, left): (VecDeque<Job>, _) = queue.jobs.drain(..).partition(is_over);
            queue.jobs = left;
            over
        };
        over.into_iter().for_each(|job| job.discard(replicas));
    }

    /// Ends the threads, and leaves the copies as they are: the next start goes on with them.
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
        replicas.dirs()[self.relocation.to].discard_copy(&self.relocation.name);
    }

    fn close(self, replicas: &ReplicaManager) {
        let dir = &replicas.dirs()[self.relocation.to];
        if let Some(Err(error)) = self.copy.map(|copy| dir.close_copy(&self.relocation.name, copy)) {
            warn!("cannot close the copy of {:?}: {error}; the next start checks it", self.partition);
        }
    }
}

impl Mover {
    fn run(&self) {
        let dirs = self.replicas.dirs();
        while let Some(mut job) = self.next() {
            match self.relocate(&mut job) {
                Ok(Turn::Moved) => {}
                // Others may get through meanwhile, and make the room.
                Ok(Turn::Later) => self.retry_later(job),
                Err(AppendError::Storage(error)) if error.is_transient() => self.retry_later(job),
                Ok(Turn::Over) => {
                    self.give_up(&job);
                    job.discard(&self.replicas);
                }
                Err(why) => {
                    let to = dirs[job.relocation.to].path().display();
                    error!("{:?} is not moved to {to}: {why}; it stays where it is", job.partition);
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
        job.due = Instant::now() + AGAIN;
        self.queue.lock().jobs.push_back(job);
    }

    /// A move that has ended, else the first that is due, for which it waits. Nothing ends the thread.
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
            std::thread::sleep(LOOK);
        }
    }

    fn relocate(&self, job: &mut Job) -> Result<Turn, AppendError> {
        let replicas = &self.replicas;
        let Job { partition, relocation, copy: held, .. } = job;
        let dir = &replicas.dirs()[relocation.to];
        let max_bytes = replicas.config().settings().long("replica.fetch.max.bytes").max(1) as usize;
        let mut stage = Stage::Ask;
        loop {
            replicas.life().pause().wait();
            if relocation.is_cancelled() {
                return Ok(Turn::Over);
            }
            dir.log().check()?;
            if replicas.is_stopping() || dir.is_full() {
                return Ok(Turn::Later);
            }
            let Some(copy) = held.as_mut() else {
                let (name, to) = (&relocation.name, dir.path().display());
                let Some(copy) = partition.open_copy(relocation, dir)? else {
                    warn!("{name} in {to} is the copy of an earlier topic of this name; it is removed");
                    return Ok(Turn::Over);
                };
                info!("{partition:?} moves to {to}, from offset {} on", copy.log_end());
                *held = Some(copy);
                continue;
            };
            match (partition.copy(relocation, copy, max_bytes)?, stage) {
                (Copied::Bytes(bytes), _) => {
                    let goes_on = || !replicas.is_stopping() && !relocation.is_cancelled();
                    self.pace.take(bytes, &|| limit(replicas), &goes_on);
                }
                (Copied::Over, _) => return Ok(Turn::Over),
                (Copied::NoRoom, _) => return Ok(Turn::Later),
                (Copied::All, Stage::Ask) => {
                    copy.flush(wall_ms())?;
                    // Said first: when the metadata shows it, nobody here is to object.
                    relocation.assign();
                    match assign_directory(&self.controller, partition, dir.id()) {
                        Ok(()) => stage = Stage::Flush,
                        Err(why) => {
                            warn!("the controller does not know yet that {partition:?} moves: {why}");
                            pause(replicas, relocation, AGAIN);
                        }
                    }
                }
                (Copied::All, Stage::Flush) => {
                    copy.flush(wall_ms())?;
                    stage = Stage::Swap;
                }
                (Copied::All, Stage::Swap) => {
                    if let Some(copy) = held.take() {
                        *held = partition.move_in(relocation, copy, dir)?;
                    }
                    if held.is_none() {
                        info!("{partition:?} lies in {} now", dir.path().display());
                        return Ok(Turn::Moved);
                    }
                }
            }
        }
    }

    /// Ends the move, and tells the controller where the partition lies if it was told otherwise.
    fn give_up(&self, job: &Job) {
        job.partition.end_relocation(&job.relocation);
        let replicas = &self.replicas;
        let dir = &replicas.dirs()[job.partition.recorded_dir()];
        if job.relocation.is_assigned()
            && replicas.partitions().by_id(job.partition.topic_id(), job.partition.index()).is_some()
            && let Err(why) = assign_directory(&self.controller, &job.partition, dir.id())
        {
            warn!("the controller does not know yet that {:?} stays: {why}", job.partition);
        }
    }
}

/// Bytes a second that all moves together may copy.
fn limit(replicas: &ReplicaManager) -> f64 {
    replicas.config().settings().long("replica.alter.log.dirs.io.max.bytes.per.second") as f64
}

/// Waits, but not for a move that is taken back.
fn pause(replicas: &ReplicaManager, relocation: &Relocation, time: Duration) {
    let until = Instant::now() + time;
    while !replicas.is_stopping() && !relocation.is_cancelled() {
        let left = until.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return;
        }
        std::thread::sleep(left.min(LOOK));
    }
}

#[cfg(test)]
mod tests;
