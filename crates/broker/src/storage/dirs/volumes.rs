//! The disk space monitor: measures the file systems of the log directories and reacts when they fill up (see
//! [`ottla_log::disk_space`]).

use std::collections::HashSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use ottla_config::NodeConfig;
use ottla_log::LogDir;
use ottla_log::disk_space::{Bounds, DiskSpaceMonitor, DiskUsage, Level};
use parking_lot::{Condvar, Mutex};
use tracing::{error, info, warn};

use super::Dirs;
use crate::config::dynamic::DynamicConfig;
use crate::lifecycle::Lifecycle;
use crate::lifecycle::clock::wall_ms;

/// The retention interval while a disk is low. On a full disk, retention runs with every measurement.
const SWEEP_MS: i64 = 30_000;
/// The interval between attempts to move leadership away from a full disk.
const HAND_OVER_MS: i64 = 2_000;
const MB: f64 = 1e6;

/// One file system.
struct Volume {
    device: u64,
    gauge: DiskSpaceMonitor,
    dirs: Vec<LogDir>,
}

/// The disk space status of one file system.
#[derive(Debug, Clone)]
pub(crate) struct VolumeStatus {
    pub(crate) dirs: Vec<PathBuf>,
    pub(crate) level: Level,
    pub(crate) space: DiskUsage,
    /// The estimated seconds until produce requests are rejected, at the recent write rate.
    pub(crate) full_in_seconds: Option<u64>,
}

/// The node's reactions to disk failures and low disk space.
pub(crate) trait DiskEvents: Send + Sync + 'static {
    /// A log directory has failed.
    fn directory_failed(&self);
    /// Starts freeing space on the low disks, without waiting: removes deleted files and, if `expires`, applies retention.
    fn reclaim_space(&self, expires: bool);
    /// Moves leadership away from a full disk.
    fn move_leadership(&self);
}

/// The node's file systems and the thread that monitors them.
pub(crate) struct DiskMonitor {
    all: Mutex<Vec<Volume>>,
    is_over: Mutex<bool>,
    over: Condvar,
    thread: Mutex<Option<JoinHandle<()>>>,
    /// The result of the last measurement. It has its own lock, because a measurement may wait for a disk.
    status: Mutex<Vec<VolumeStatus>>,
    /// Set by a test to simulate full disks.
    are_full: AtomicBool,
}

impl DiskMonitor {
    /// Groups the directories by file system and measures them, so that a full disk is known before the first
    /// write.
    pub(crate) fn new(dirs: &Dirs, config: &NodeConfig) -> DiskMonitor {
        let logs = dirs.all.iter().map(|dir| dir.log().clone()).chain([dirs.metadata.clone()]);
        let mut all: Vec<Volume> = Vec::new();
        for log in logs {
            let Some(device) = device(&log) else { continue };
            match all.iter_mut().find(|volume| volume.device == device) {
                Some(volume) if volume.dirs.iter().any(|dir| dir.path() == log.path()) => {}
                Some(volume) => volume.dirs.push(log),
                None => all.push(Volume { device, gauge: DiskSpaceMonitor::default(), dirs: vec![log] }),
            }
        }
        let volumes = DiskMonitor {
            all: Mutex::new(all),
            is_over: Mutex::new(false),
            over: Condvar::new(),
            thread: Mutex::default(),
            status: Mutex::default(),
            are_full: AtomicBool::new(false),
        };
        volumes.measure_all(config);
        volumes
    }

    /// Measures every file system. Returns the worst level and the milliseconds until the next measurement.
    fn measure_all(&self, config: &NodeConfig) -> (Level, u64) {
        self.measure_all_with(config, wall_ms, measure)
    }

    /// Like [`DiskMonitor::measure_all`], with an injected clock and measurement.
    fn measure_all_with(
        &self,
        config: &NodeConfig,
        now_ms: impl Fn() -> i64,
        measure: impl Fn(&LogDir) -> Option<DiskUsage>,
    ) -> (Level, u64) {
        let (mut worst, mut again_ms) = (Level::Plenty, 1_000);
        let mut all = self.all.lock();
        for volume in &mut *all {
            volume.dirs.iter().for_each(|dir| check_still_mounted(dir, volume.device));
            let Some(mut measured) = volume.dirs.iter().find_map(&measure) else { continue };
            if self.are_full.load(Ordering::Relaxed) {
                measured.free = 0;
            }
            let bounds = bounds(config, measured.total);
            let before = volume.gauge.level();
            let disk_status = volume.gauge.update(now_ms(), measured, bounds);
            for dir in &volume.dirs {
                dir.set_level(disk_status.level);
                let reserve = if disk_status.reserve { bounds.reserve / volume.dirs.len() as u64 } else { 0 };
                // Best effort: not every file system can preallocate. A reserve that was released on a full
                // disk is recreated only once there is free space again.
                if disk_status.reserve || disk_status.level == Level::Plenty {
                    let _ = dir.keep_reserve(reserve);
                }
            }
            if disk_status.level != before {
                log_level_change(volume, before, measured, bounds);
            }
            worst = worst.max(disk_status.level);
            again_ms = again_ms.min(disk_status.again_ms);
        }
        *self.status.lock() = all.iter().filter_map(Volume::status).collect();
        (worst, again_ms)
    }

    /// Starts or ends the simulation of full disks. The levels are updated before this returns.
    pub(crate) fn simulate_full(&self, are_full: bool, config: &NodeConfig) {
        self.are_full.store(are_full, Ordering::Relaxed);
        self.measure_all(config);
        // Wake the monitor thread to react.
        self.over.notify_all();
    }

    /// Starts the monitor thread, which reports to `events` until [`DiskMonitor::stop`].
    pub(crate) fn watch<E: DiskEvents>(
        self: &Arc<Self>,
        (config, lifecycle): (&Arc<DynamicConfig>, &Arc<Lifecycle>),
        events: &Arc<E>,
    ) -> std::io::Result<()> {
        let (volumes, events) = (self.clone(), events.clone());
        let (config, lifecycle) = (config.clone(), lifecycle.clone());
        let thread = std::thread::Builder::new().name("disk-watch".into()).spawn(move || {
            let (mut swept_ms, mut handed_over_ms, mut failed) = (0, 0, HashSet::new());
            loop {
                lifecycle.pause().wait();
                let (worst, again_ms) = volumes.measure_all(&config.current());
                if volumes.report_failures(&mut failed) {
                    events.directory_failed();
                }
                if worst >= Level::Refuse && wall_ms() - handed_over_ms >= HAND_OVER_MS {
                    handed_over_ms = wall_ms();
                    events.move_leadership();
                }
                if worst >= Level::Low {
                    let expires = worst >= Level::Refuse || wall_ms() - swept_ms >= SWEEP_MS;
                    if expires {
                        swept_ms = wall_ms();
                    }
                    events.reclaim_space(expires);
                }
                let mut is_over = volumes.is_over.lock();
                if !*is_over {
                    volumes.over.wait_for(&mut is_over, Duration::from_millis(again_ms));
                }
                if *is_over || lifecycle.is_interrupted() {
                    return volumes.stop_waiting();
                }
            }
        })?;
        *self.thread.lock() = Some(thread);
        Ok(())
    }

    /// Logs each offline directory that is not in `reported` yet, and adds it. Returns whether there was one.
    fn report_failures(&self, reported: &mut HashSet<PathBuf>) -> bool {
        let before = reported.len();
        for dir in self.all.lock().iter().flat_map(|volume| &volume.dirs) {
            if let Some(ottla_log::Error::Offline { dir, reason }) = dir.offline()
                && reported.insert(dir.clone())
            {
                error!(
                    "Stopping serving logs in dir {}: {reason}; repair or replace the disk, and restart the node",
                    dir.display()
                );
            }
        }
        reported.len() > before
    }

    /// Aborts the writes that are waiting for free space, for shutdown.
    pub(crate) fn stop_waiting(&self) {
        self.all.lock().iter().flat_map(|volume| &volume.dirs).for_each(LogDir::stop_waiting);
    }

    /// Stops and joins the monitor thread.
    pub(crate) fn stop(&self) {
        *self.is_over.lock() = true;
        self.over.notify_all();
        if let Some(thread) = self.thread.lock().take() {
            let _ = thread.join();
        }
    }

    /// Returns the status of every measured file system.
    pub(crate) fn status(&self) -> Vec<VolumeStatus> {
        self.status.lock().clone()
    }
}

impl Volume {
    fn status(&self) -> Option<VolumeStatus> {
        Some(VolumeStatus {
            dirs: self.dirs.iter().map(|dir| dir.path().to_owned()).collect(),
            level: self.gauge.level(),
            space: self.gauge.last()?,
            full_in_seconds: self.gauge.full_in_seconds(),
        })
    }
}

impl VolumeStatus {
    /// Returns a health warning if the disk is low, full or filling quickly.
    pub(crate) fn notice(&self) -> Option<String> {
        let DiskUsage { total, free } = self.space;
        let dirs = names(&self.dirs);
        let left = format!("{} of {} free", bytes(free), bytes(total));
        let soon = self.full_in_seconds.filter(|seconds| *seconds < 2 * 86_400);
        let when = soon.map(|seconds| format!(", at the present rate full in {}", span(seconds)));
        let when = when.unwrap_or_default();
        match self.level {
            Level::Plenty => soon.map(|_| format!("the disk of {dirs}: {left}{when}")),
            Level::Low => Some(format!("the disk of {dirs} is nearly full: {left}{when}")),
            Level::Refuse | Level::Hold => Some(format!(
                "the disk of {dirs} is full: {left}; produce requests are rejected. Delete topics, lower retention.ms, or enlarge \
                 the disk; writes then resume automatically"
            )),
        }
    }
}

/// Returns the device id, which identifies a directory's file system.
fn device(dir: &LogDir) -> Option<u64> {
    ottla_platform::device_id(dir.path())
}

/// Takes a directory offline if it was removed or its disk unmounted. New files would otherwise land in the
/// mount point.
fn check_still_mounted(dir: &LogDir, device_before: u64) {
    if dir.offline().is_none() && device(dir) != Some(device_before) {
        dir.mark_offline(|| "it was removed, or its disk was unmounted".to_owned());
    }
}

fn measure(dir: &LogDir) -> Option<DiskUsage> {
    let stat = rustix::fs::statvfs(dir.path()).ok().filter(|stat| stat.f_blocks > 0)?;
    Some(DiskUsage { total: stat.f_blocks * stat.f_frsize, free: stat.f_bavail * stat.f_frsize })
}

/// Returns the configured thresholds, with defaults that depend on the disk's size.
fn bounds(config: &NodeConfig, total: u64) -> Bounds {
    let usual = Bounds::of(total);
    let or = |key: &str, usual: u64| u64::try_from(config.settings().long(key)).unwrap_or(usual);
    Bounds {
        low: or("ottla.disk.low.bytes", usual.low),
        refuse: or("ottla.disk.refuse.bytes", usual.refuse),
        hold: or("ottla.disk.hold.bytes", usual.hold),
        reserve: or("ottla.disk.reserve.bytes", usual.reserve),
    }
}

fn log_level_change(volume: &Volume, before: Level, measured: DiskUsage, bounds: Bounds) {
    let dirs: Vec<PathBuf> = volume.dirs.iter().map(|dir| dir.path().to_owned()).collect();
    let (dirs, left) = (names(&dirs), format!("{} of {} free", bytes(measured.free), bytes(measured.total)));
    match volume.gauge.level() {
        Level::Plenty => info!("the disk of {dirs} has free space again: {left}"),
        Level::Low if before > Level::Low => {
            info!("the disk of {dirs} accepts produce requests again: {left}")
        }
        Level::Low => warn!(
            "the disk of {dirs} is nearly full: {left}; below {} produce requests will be rejected",
            bytes(bounds.refuse)
        ),
        Level::Refuse if before > Level::Refuse => {
            info!("the disk of {dirs} accepts replicated records again: {left}");
        }
        Level::Refuse => error!(
            "the disk of {dirs} is full: {left}, shortly before \"No space left on device\"; produce requests fail \
             with the retriable KAFKA_STORAGE_ERROR until space is freed: delete topics, lower retention.ms, or enlarge the disk"
        ),
        Level::Hold => error!(
            "the disk of {dirs} is full: {left}, \"No space left on device\"; produce requests fail and replication is paused \
             until space is freed: delete topics, lower retention.ms, or enlarge the disk"
        ),
    }
}

fn names(dirs: &[PathBuf]) -> String {
    dirs.iter().map(|dir| dir.display().to_string()).collect::<Vec<_>>().join(", ")
}

fn bytes(count: u64) -> String {
    match count as f64 / MB {
        mb if mb < 1_000.0 => format!("{mb:.0} MB"),
        mb if mb < 100_000.0 => format!("{:.1} GB", mb / 1e3),
        mb => format!("{:.0} GB", mb / 1e3),
    }
}

fn span(seconds: u64) -> String {
    match seconds {
        ..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", seconds / 60),
        _ => format!("{} h", seconds / 3_600),
    }
}

#[cfg(test)]
mod tests;
