//! Who moves partitions from one directory of this node to another (KIP-113): `num.replica.alter.log.dirs.threads`
//! threads while there is something to move, each with one partition at a time until that is through.
//!
//! The controller hears of the new directory before the copy takes the log's place: whatever happens in between, the
//! metadata names a directory in which there is a copy.

use std::collections::VecDeque;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use ottla_log::{AppendError, Error, Log};
use parking_lot::Mutex;
use tracing::{error, info, warn};

use crate::controller::{ControllerHost, assign_directory};
use crate::log_manager::pace::Pace;
use crate::partition::ReplicaManager;
use crate::partition::{Copied, Partition, Relocation};

/// Between two attempts where there is no room, or no controller.
const AGAIN: Duration = Duration::from_secs(1);
/// How often who waits looks whether there is still something to wait for.
const LOOK: Duration = Duration::from_millis(50);

/// A partition that is to move.
struct Job {
    partition: Arc<Partition>,
    relocation: Arc<Relocation>,
    /// Whether the copy was begun by an earlier process.
    is_begun: bool,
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
    /// Moves the partition when it is its turn; a move that it makes already ends.
    pub(crate) fn begin(
        &self,
        (replicas, controller): (&Arc<ReplicaManager>, &Arc<ControllerHost>),
        partition: Arc<Partition>,
        relocation: Relocation,
        is_begun: bool,
    ) {
        let relocation = Arc::new(relocation);
        partition.begin_relocation(Some(relocation.clone()));
        let configured = replicas.config().settings().integer_or_none("num.replica.alter.log.dirs.threads");
        let most =
            configured.map_or(replicas.dirs().len(), |count| usize::try_from(count).unwrap_or(1)).max(1);
        let mut queue = self.queue.lock();
        queue.jobs.push_back(Job { partition, relocation, is_begun });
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

    /// Ends the threads, and leaves the copies as they are: the next start goes on with them.
    pub(crate) fn stop(&self) {
        let threads = {
            let mut queue = self.queue.lock();
            queue.jobs.clear();
            std::mem::take(&mut queue.threads)
        };
        for thread in threads {
            if thread.join().is_err() {
                error!("a thread that moved partitions had panicked");
            }
        }
    }
}

impl Mover {
    fn run(&self) {
        loop {
            let job = {
                let mut queue = self.queue.lock();
                let job = queue.jobs.pop_front();
                queue.running -= usize::from(job.is_none());
                job
            };
            let Some(job) = job else { return };
            if let Err(why) = self.relocate(&job) {
                let to = self.replicas.dirs()[job.relocation.to].path().display();
                error!("{:?} is not moved to {to}: {why}; it stays where it is", job.partition);
                // The copy stays, too: if its disk works again, the next start goes on with it.
                if job.partition.relocation().is_some_and(|now| Arc::ptr_eq(&now, &job.relocation)) {
                    job.partition.begin_relocation(None);
                }
                self.tell_controller(&job);
            }
        }
    }

    fn relocate(&self, job: &Job) -> Result<(), String> {
        let replicas = &self.replicas;
        let Job { partition, relocation, is_begun } = job;
        if relocation.is_cancelled() && !is_begun {
            return Ok(());
        }
        let dir = &replicas.dirs()[relocation.to];
        let mut copy = partition.open_copy(relocation, dir, *is_begun).map_err(|error| error.to_string())?;
        info!("{partition:?} moves to {}, from offset {} on", dir.path().display(), copy.log_end());
        let mut is_accepted = false;
        let max_bytes = replicas.config().settings().long("replica.fetch.max.bytes").max(1) as usize;
        loop {
            replicas.life().pause().wait();
            if replicas.is_stopping() {
                // What is durable or not the next start finds out.
                return copy.close().map_err(|error| error.to_string());
            }
            match partition.copy(relocation, &mut copy, max_bytes) {
                Ok(Copied::Bytes(bytes)) => {
                    let goes_on = || !replicas.is_stopping() && !relocation.is_cancelled();
                    self.pace.take(bytes, &|| limit(replicas), &goes_on);
                }
                Ok(Copied::Over) => {
                    drop(copy);
                    dir.doom(relocation.name.clone(), 0);
                    self.tell_controller(job);
                    return Ok(());
                }
                Ok(Copied::All) if !is_accepted => {
                    flush(&mut copy)?;
                    // Said first: when the metadata shows it, nobody here is to object.
                    relocation.assign();
                    match assign_directory(&self.controller, partition, dir.id()) {
                        Ok(()) => is_accepted = true,
                        Err(why) => {
                            warn!("the controller does not know yet that {partition:?} moves: {why}");
                            pause(replicas, relocation, AGAIN);
                        }
                    }
                }
                Ok(Copied::All) => match partition.move_in(relocation, copy, dir) {
                    Ok(None) => {
                        info!("{partition:?} lies in {} now", dir.path().display());
                        return Ok(());
                    }
                    Ok(Some(back)) => copy = back,
                    Err(error) => return Err(error.to_string()),
                },
                Ok(Copied::NoRoom) | Err(AppendError::Storage(Error::DiskFull { .. })) => {
                    pause(replicas, relocation, AGAIN);
                }
                Err(error) => return Err(error.to_string()),
            }
        }
    }

    /// Where the partition lies, if the controller was told otherwise.
    fn tell_controller(&self, job: &Job) {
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

fn flush(copy: &mut Log) -> Result<(), String> {
    copy.flush(crate::lifecycle::clock::wall_ms()).map(drop).map_err(|error| error.to_string())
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
