//! Deprecated names, kept for compatibility.

use crate::disk_space::{Bounds, DiskSpaceMonitor, DiskSpaceStatus, DiskUsage};
use crate::fs::SimDisk;
use crate::{CompactionRules, CompactionThrottle, Error, FlushWork, Log, LogDir, PartitionDir, Replaced};

/// The former name of [`disk_space`](crate::disk_space).
#[deprecated(note = "renamed to `disk_space`")]
pub mod room {
    pub use crate::disk_space::*;

    /// The former name of [`DiskSpaceMonitor`].
    #[deprecated(note = "renamed to `DiskSpaceMonitor`")]
    pub type Gauge = DiskSpaceMonitor;

    /// The former name of [`DiskUsage`].
    #[deprecated(note = "renamed to `DiskUsage`")]
    pub type Measured = DiskUsage;

    /// The former name of [`DiskSpaceStatus`].
    #[deprecated(note = "renamed to `DiskSpaceStatus`")]
    pub type Verdict = DiskSpaceStatus;
}

/// The former name of [`CompactionThrottle`].
#[deprecated(note = "renamed to `CompactionThrottle`")]
pub type Pace<'a> = CompactionThrottle<'a>;

impl DiskSpaceMonitor {
    /// The former name of [`DiskSpaceMonitor::update`].
    #[deprecated(note = "renamed to `update`")]
    pub fn measured(&mut self, now_ms: i64, measured: DiskUsage, bounds: Bounds) -> DiskSpaceStatus {
        self.update(now_ms, measured, bounds)
    }
}

impl LogDir {
    /// The former name of [`LogDir::blocking_when_full`].
    #[deprecated(note = "renamed to `blocking_when_full`")]
    #[must_use]
    pub fn patient(&self) -> LogDir {
        self.blocking_when_full()
    }

    /// The former name of [`LogDir::failing_when_full`].
    #[deprecated(note = "renamed to `failing_when_full`")]
    #[must_use]
    pub fn impatient(&self) -> LogDir {
        self.failing_when_full()
    }

    /// The former name of [`LogDir::mark_offline`].
    #[deprecated(note = "renamed to `mark_offline`")]
    pub fn poison(&self, reason: impl FnOnce() -> String) {
        self.mark_offline(reason);
    }

    /// The former name of [`LogDir::remove_clean_shutdown_marker`].
    #[deprecated(note = "renamed to `remove_clean_shutdown_marker`")]
    pub fn forget_clean_shutdown(&self) -> Result<(), Error> {
        self.remove_clean_shutdown_marker()
    }

    /// The former name of [`LogDir::remove_deleted_files`].
    #[deprecated(note = "renamed to `remove_deleted_files`")]
    pub fn remove_doomed(&self, now_ms: i64) -> Result<Option<i64>, Error> {
        self.remove_deleted_files(now_ms)
    }
}

impl Log {
    /// The former name of [`Log::rename_for_deletion`].
    #[deprecated(note = "renamed to `rename_for_deletion`")]
    pub fn put_aside(self, to: &PartitionDir) -> Result<bool, Error> {
        self.rename_for_deletion(to)
    }

    /// The former name of [`Log::take_over_from`].
    #[deprecated(note = "renamed to `take_over_from`")]
    pub fn succeed(&mut self, before: &mut Log) {
        self.take_over_from(before);
    }

    /// The former name of [`Log::roll_for_compaction`].
    #[deprecated(note = "renamed to `roll_for_compaction`")]
    pub fn complete_for_compaction(&mut self, rules: &CompactionRules, now_ms: i64) -> Result<bool, Error> {
        self.roll_for_compaction(rules, now_ms)
    }

    /// The former name of [`Log::flush_work_for_rolled_segments`].
    #[deprecated(note = "renamed to `flush_work_for_rolled_segments`")]
    pub fn flush_work_of_completed(&mut self) -> Result<Option<FlushWork>, Error> {
        self.flush_work_for_rolled_segments()
    }
}

impl Replaced {
    /// The former name of [`Replaced::close_files`].
    #[deprecated(note = "renamed to `close_files`")]
    pub fn settle(self) -> Result<(), Error> {
        self.close_files()
    }
}

impl SimDisk {
    /// The former name of [`SimDisk::clear_faults`].
    #[deprecated(note = "renamed to `clear_faults`")]
    pub fn forgive(&self) {
        self.clear_faults();
    }

    /// The former name of [`SimDisk::set_free_space`].
    #[deprecated(note = "renamed to `set_free_space`")]
    pub fn set_room(&self, room: Option<u64>) {
        self.set_free_space(room);
    }
}
