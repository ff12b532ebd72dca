//! Periodic log tasks (retention, checkpoints, flushes, producer id expiration, file deletion), and closing
//! the logs at shutdown. Each log directory runs its tasks in its own queue.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ottla_log::disk_space::Level;
use ottla_log::{CheckpointEntry, CheckpointKind, ClosedLog};
use tokio::time::Instant;
use tracing::{debug, error, info, warn};

use crate::lifecycle::clock::wall_ms;
use crate::log_manager::budget;
use crate::partition::{Partition, ReplicaManager};
use crate::storage::disk_pool::{DiskPool, in_parallel};

/// The interval for removing deleted files and directories, and for retrying the checkpoints of DeleteRecords.
const REMOVAL_MS: u64 = 1_000;
/// The interval at which idle partitions release memory and open files.
const RELEASE_MS: u64 = 60_000;

/// The interval for checking `ottla.topics.max.bytes`, unless the retention check interval is shorter.
const BUDGET_MS: u64 = 10_000;

/// The interval for checking whether an operator has removed the logs that raised alarms.
const ALARMS_MS: u64 = 10_000;

/// A job for the log directory with this index.
type DirJob = fn(&ReplicaManager, usize);

/// A periodic job.
struct PeriodicJob {
    every_ms: u64,
    next: Instant,
    job: Job,
    /// For each log directory, whether the job is queued or running.
    is_running: Vec<Arc<AtomicBool>>,
}

#[derive(Clone, Copy)]
enum Job {
    EachDir(DirJob),
    AllDirs(fn(&ReplicaManager)),
}

/// Clears a job's running flag on drop.
struct RunningGuard(Arc<AtomicBool>);

impl Drop for RunningGuard {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Release);
    }
}

/// Queues a job unless its previous run has not finished.
fn run_once(queue: &DiskPool, is_running: &Arc<AtomicBool>, job: impl FnOnce() + Send + 'static) {
    if !is_running.swap(true, Ordering::AcqRel) {
        let running = RunningGuard(is_running.clone());
        queue.run(move || {
            let _running = running;
            job();
        });
    }
}

/// Schedules the jobs until the node's runtime ends.
pub(crate) async fn run(replicas: Arc<ReplicaManager>) {
    let config = replicas.config();
    let log = &config.log;
    let millis = |ms: i64| u64::try_from(ms).unwrap_or(1).max(1);
    let flush_every = millis(log.flush_scheduler_interval_ms.min(i64::from(i32::MAX)));
    let start = Instant::now();
    let mut rounds: Vec<PeriodicJob> = [
        (millis(log.retention_check_interval_ms), Job::EachDir(retention)),
        (millis(log.high_watermark_checkpoint_interval_ms), Job::EachDir(high_watermarks)),
        (millis(log.recovery_point_checkpoint_interval_ms.into()), Job::EachDir(recovery_points)),
        (millis(log.start_offset_checkpoint_interval_ms.into()), Job::EachDir(log_starts)),
        (millis(log.producer_id_check_interval_ms.into()), Job::EachDir(expire_producers)),
        (flush_every.clamp(1, 3_600_000), Job::EachDir(flush)),
        (REMOVAL_MS, Job::EachDir(remove_files)),
        (REMOVAL_MS, Job::EachDir(retry_log_starts)),
        (REMOVAL_MS, Job::EachDir(table_offsets)),
        (RELEASE_MS, Job::EachDir(release)),
        (ALARMS_MS, Job::EachDir(clear_alarms)),
        (BUDGET_MS.min(millis(log.retention_check_interval_ms)), Job::AllDirs(budget::keep)),
    ]
    .into_iter()
    .map(|(every_ms, job)| {
        let next = start + Duration::from_millis(every_ms);
        let is_running = (0..replicas.dirs().len().max(1)).map(|_| Arc::default()).collect();
        PeriodicJob { every_ms, next, job, is_running }
    })
    .collect();
    loop {
        let Some(next) = rounds.iter().map(|r| r.next).min() else { return };
        tokio::time::sleep_until(next).await;
        let now = Instant::now();
        for round in rounds.iter_mut().filter(|r| r.next <= now) {
            round.next = now + Duration::from_millis(round.every_ms);
            match round.job {
                Job::AllDirs(job) => {
                    let own = replicas.clone();
                    run_once(replicas.background(), &round.is_running[0], move || job(&own));
                }
                Job::EachDir(job) => {
                    for (at, dir) in replicas.dirs().iter().enumerate() {
                        let own = replicas.clone();
                        run_once(&dir.io().maintenance, &round.is_running[at], move || job(&own, at));
                    }
                }
            }
        }
    }
}

fn retention(replicas: &ReplicaManager, dir: usize) {
    replicas.brokers().tier().into_iter().for_each(|tier| tier.confirm_store());
    let is_low = replicas.dirs().get(dir).is_some_and(|dir| dir.log().level() >= Level::Low);
    replicas.partitions().in_dir(dir).iter().for_each(|partition| retain(partition, wall_ms(), is_low));
}

/// Applies retention to all partitions as of `now_ms`.
pub(crate) fn retention_at(replicas: &Arc<ReplicaManager>, now_ms: i64) {
    replicas.partitions().all().iter().for_each(|partition| retain(partition, now_ms, false));
}

fn retain(partition: &Arc<Partition>, now_ms: i64, is_disk_low: bool) {
    match if is_disk_low {
        partition.apply_retention_despite_table(now_ms)
    } else {
        partition.apply_retention(now_ms)
    } {
        Ok(0) => {}
        Ok(segments) => {
            info!("retention deleted {segments} segments of {}-{}", partition.topic(), partition.index())
        }
        Err(error) => {
            error!("failed to apply retention to {}-{}: {error}", partition.topic(), partition.index())
        }
    }
}

fn table_offsets(replicas: &ReplicaManager, dir: usize) {
    let floors = replicas.brokers().table_floors.load_full();
    if floors.is_empty() {
        return;
    }
    for partition in replicas.partitions().in_dir(dir) {
        let offset =
            floors.get(&partition.topic_id()).and_then(|offsets| offsets.get(partition.index() as usize));
        offset.into_iter().for_each(|offset| partition.set_table_offset(*offset));
    }
}

/// Starts freeing space on disks that run low: applies retention if `expires`, deletes uploaded segments, and removes
/// deleted files without their delay.
pub(crate) fn reclaim_space(replicas: &Arc<ReplicaManager>, expires: bool) {
    for (at, dir) in replicas.dirs().iter().enumerate().filter(|(_, dir)| dir.log().level() >= Level::Low) {
        let replicas = replicas.clone();
        run_once(&dir.io().maintenance, dir.is_reclaiming(), move || {
            if expires {
                retention(&replicas, at);
            }
            budget::free_uploaded(&replicas, at);
            replicas.dirs()[at].remove_scheduled(i64::MAX);
        });
    }
}

fn expire_producers(replicas: &ReplicaManager, dir: usize) {
    replicas.partitions().in_dir(dir).iter().for_each(|partition| partition.expire_producers(wall_ms()));
}

fn flush(replicas: &ReplicaManager, dir: usize) {
    replicas.partitions().in_dir(dir).iter().for_each(|partition| partition.flush_if_due(wall_ms()));
}

fn release(replicas: &ReplicaManager, dir: usize) {
    for partition in replicas.partitions().in_dir(dir) {
        if let Err(error) = partition.release_if_idle() {
            debug!("{}-{}: {error}", partition.topic(), partition.index());
        }
    }
}

fn clear_alarms(replicas: &ReplicaManager, dir: usize) {
    replicas.dirs()[dir].clear_alarms(&replicas.brokers().alarms);
}

fn remove_files(replicas: &ReplicaManager, dir: usize) {
    replicas.dirs()[dir].remove_scheduled(wall_ms());
    if replicas.dirs().iter().all(|dir| !dir.is_online()) {
        replicas.fail("all log directories have failed");
    }
}

fn high_watermarks(replicas: &ReplicaManager, dir: usize) {
    write(replicas, dir, CheckpointKind::HighWatermark);
}

fn recovery_points(replicas: &ReplicaManager, dir: usize) {
    write(replicas, dir, CheckpointKind::RecoveryPoint);
}

fn retry_log_starts(replicas: &ReplicaManager, dir: usize) {
    replicas.brokers().log_starts.start(dir, &replicas.dirs()[dir]);
}

fn log_starts(replicas: &ReplicaManager, dir: usize) {
    write(replicas, dir, CheckpointKind::LogStart);
}

/// Writes one checkpoint file of a directory. Retries a few times if a log is truncated concurrently, then leaves it to
/// the next interval.
pub(crate) fn write(replicas: &ReplicaManager, at: usize, kind: CheckpointKind) {
    const TRIES: usize = 3;
    let dir = &replicas.dirs()[at];
    for _ in 0..TRIES {
        let truncations = dir.truncations();
        let partitions = replicas.partitions().in_dir(at);
        let entries = partitions.iter().filter_map(|partition| {
            let offset = partition.checkpoints()?.of_kind(kind)?;
            // The offset may be that of the log in another directory, if the partition has just moved.
            (partition.dir() == at).then(|| entry(partition, offset))
        });
        if dir.write_checkpoint(kind, entries.collect(), truncations) || !dir.is_online() {
            return;
        }
    }
}

fn entry(partition: &Partition, offset: i64) -> CheckpointEntry {
    CheckpointEntry { topic: partition.shared_topic(), partition: partition.index(), offset }
}

/// Drops every log without closing it. The next startup recovers them.
pub(crate) fn abandon_all(replicas: &ReplicaManager) {
    replicas.partitions().all().iter().for_each(|partition| partition.abandon());
    unlock_all(replicas);
}

/// Releases the directory locks for the next node. Remaining handles only read.
fn unlock_all(replicas: &ReplicaManager) {
    replicas.brokers().repairs.clear();
    replicas.dirs().iter().for_each(|dir| dir.log().unlock());
}

/// Closes every log, writes the final checkpoints and writes the clean shutdown markers.
pub(crate) fn close_all(replicas: &ReplicaManager, broker_epoch: i64) {
    let online: Vec<_> = replicas.dirs().iter().filter(|dir| dir.is_online()).collect();
    let threads = replicas.config().log.recovery_threads_per_dir.max(1) as usize;
    let mut partitions: Vec<Vec<Arc<Partition>>> = vec![Vec::new(); replicas.dirs().len()];
    for partition in replicas.partitions().all() {
        partitions[partition.dir()].push(partition);
    }
    let closed = in_parallel(partitions, threads, |partition| {
        let closed = partition.close();
        (partition, closed)
    });
    let mut clean: Vec<bool> = replicas.dirs().iter().map(|dir| dir.may_be_marked_clean()).collect();
    let mut files: [Vec<Vec<CheckpointEntry>>; 3] =
        std::array::from_fn(|_| replicas.dirs().iter().map(|_| Vec::new()).collect());
    let mut logs: Vec<Vec<ClosedLog>> = replicas.dirs().iter().map(|_| Vec::new()).collect();
    for (partition, closed) in closed {
        match closed {
            Ok(Some((c, log))) => {
                let at = partition.dir();
                logs[at].extend(log);
                files[0][at].push(entry(&partition, c.recovery_point));
                files[1][at].push(entry(&partition, c.high_watermark));
                files[2][at].extend(c.log_start.map(|offset| entry(&partition, offset)));
            }
            Ok(None) => {}
            Err(error) => {
                error!("cannot close {}-{}: {error}", partition.topic(), partition.index());
                clean[partition.dir()] = false;
            }
        }
    }
    // Sync once per directory. The checkpoints may be written only after that.
    for (dir, clean) in replicas.dirs().iter().zip(&mut clean) {
        if let Err(error) = dir.log().sync_closed_logs() {
            error!("cannot sync {}: {error}", dir.path().display());
            *clean = false;
        }
    }
    let kinds = [CheckpointKind::RecoveryPoint, CheckpointKind::HighWatermark, CheckpointKind::LogStart];
    for (kind, entries) in kinds.into_iter().zip(files) {
        for (at, (dir, entries)) in replicas.dirs().iter().zip(entries).enumerate() {
            // A clean shutdown requires the checkpoints.
            clean[at] &= dir.write_checkpoint(kind, entries, dir.truncations());
        }
    }
    for ((dir, clean), logs) in replicas.dirs().iter().zip(clean).zip(logs) {
        if !clean {
            continue;
        }
        // Without its epoch, the broker leaves the ELRs at its next start, so that a damaged replica can be fetched again.
        let broker_epoch = if dir.has_damaged_logs() { -1 } else { broker_epoch };
        if let Err(error) = dir.log().mark_clean_shutdown(broker_epoch) {
            error!("{}: cannot mark the clean shutdown: {error}", dir.path().display());
        } else if let Err(error) = dir.log().write_closed_logs(logs) {
            warn!("failed to write the summary of closed logs: {error}; the next startup will be slower");
        }
    }
    // The exit status must show that records may not have reached the disk.
    if let Some(error) = online.iter().find_map(|dir| dir.log().offline()) {
        replicas.fail(&format!("the logs could not be closed: {error}"));
    } else if online.is_empty() && replicas.lifecycle().failure().is_none() {
        replicas.fail("all log directories have failed");
    }
    unlock_all(replicas);
}
