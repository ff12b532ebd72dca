//! The queues of one log directory. Work that may wait for its disk runs there, so that it delays no other directory.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};

use ottla_config::NodeConfig;

use super::activity::Activity;
use super::disk_pool::DiskPool;
use crate::lifecycle::{Lifecycle, resources};

/// The threads for maintenance. With two, a long deletion does not hold up a checkpoint.
const MAINTENANCE_THREADS: usize = 2;

/// The queues of a log directory, and the state of its disk.
pub(crate) struct DirIo {
    pub(crate) activity: Activity,
    /// Reads that missed the page cache, and coordinator loading. Each request has a few jobs here at most.
    pub(crate) reads: DiskPool,
    /// Appends that cannot run on a network thread. Each partition has at most one job here.
    pub(crate) writes: DiskPool,
    /// Retention, checkpoints and deletion. Each kind has at most one job here.
    pub(crate) maintenance: DiskPool,
    /// The steps of checks and repairs. Each of those has one job here at most.
    pub(crate) repairs: DiskPool,
    /// Metadata changes, in order.
    pub(crate) changes: DiskPool,
    /// Early writeback of segments.
    pub(super) writeback: DiskPool,
    queued_bytes: AtomicUsize,
    max_queued_bytes: AtomicUsize,
    /// The leases of the leaders in this directory: in the topics that are not pinned, and in those that are.
    leases: [Lease; 2],
}

/// A leader lease, as the broker's lifecycle has last published it.
pub(crate) struct Lease {
    /// Its end, by the clock of the broker registry.
    until_ms: AtomicI64,
    /// Whether `acks=1` is acknowledged without it, because no controller responds.
    is_waived: AtomicBool,
}

impl Lease {
    pub(crate) fn until_ms(&self) -> i64 {
        self.until_ms.load(Ordering::Acquire)
    }

    pub(crate) fn is_waived(&self) -> bool {
        self.is_waived.load(Ordering::Acquire)
    }

    pub(crate) fn set(&self, until_ms: i64, is_waived: bool) {
        self.until_ms.store(until_ms, Ordering::Release);
        self.is_waived.store(is_waived, Ordering::Release);
    }
}

/// Memory for records that wait for the directory. Dropping it releases the memory.
pub(crate) struct QueuedBytes {
    io: Arc<DirIo>,
    bytes: usize,
}

impl Default for DirIo {
    fn default() -> DirIo {
        DirIo {
            activity: Activity::default(),
            reads: DiskPool::new("disk-read", 1),
            writes: DiskPool::new("disk-write", 1),
            maintenance: DiskPool::new("disk-maintain", MAINTENANCE_THREADS),
            repairs: DiskPool::new("disk-repair", MAINTENANCE_THREADS),
            changes: DiskPool::new("disk-metadata", 1).ignoring_pause(),
            writeback: DiskPool::new("disk-writeback", 1),
            queued_bytes: AtomicUsize::new(0),
            max_queued_bytes: AtomicUsize::new(usize::MAX),
            leases: std::array::from_fn(|_| Lease { until_ms: i64::MIN.into(), is_waived: false.into() }),
        }
    }
}

impl DirIo {
    /// Returns the name of each queue, and its jobs that are waiting or running.
    pub(crate) fn queue_depths(&self) -> [(&'static str, usize); 5] {
        let DirIo { reads, writes, maintenance, changes, writeback, .. } = self;
        [
            ("read", reads),
            ("write", writes),
            ("maintenance", maintenance),
            ("metadata", changes),
            ("writeback", writeback),
        ]
        .map(|(name, pool)| (name, pool.pending()))
    }

    fn pools(&self) -> [&DiskPool; 6] {
        [&self.changes, &self.reads, &self.writes, &self.repairs, &self.maintenance, &self.writeback]
    }

    /// Makes the queues fail and pause with this node.
    pub(crate) fn attach(&self, lifecycle: &Arc<Lifecycle>) {
        self.pools().iter().for_each(|pool| pool.attach(lifecycle));
    }

    /// Applies the node's current configuration.
    pub(crate) fn configure(&self, config: &NodeConfig) {
        self.reads.set_max_threads(resources::io_threads(config));
        self.writes.set_max_threads(resources::io_threads(config));
        self.activity.set_stall_ms(config.settings().long("ottla.disk.stall.ms").unsigned_abs());
        let share = resources::queued_write_bytes() / config.dirs.data.len().max(1);
        self.max_queued_bytes.store(share, Ordering::Relaxed);
    }

    /// Reserves memory for records that wait for this directory. Returns `None` if its share is used up. An empty queue
    /// accepts any size.
    pub(crate) fn reserve(self: &Arc<Self>, bytes: usize) -> Option<QueuedBytes> {
        let before = self.queued_bytes.fetch_add(bytes, Ordering::Relaxed);
        let queued = QueuedBytes { io: self.clone(), bytes };
        (before == 0 || before + bytes <= self.max_queued_bytes.load(Ordering::Relaxed)).then_some(queued)
    }

    /// Returns the bytes of records that wait for this directory.
    pub(crate) fn queued_bytes(&self) -> usize {
        self.queued_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn lease(&self, is_pinned: bool) -> &Lease {
        &self.leases[usize::from(is_pinned)]
    }

    /// Waits until all queued work is done. Later work is dropped.
    pub(crate) fn stop(&self) {
        self.pools().iter().for_each(|pool| pool.stop());
    }
}

impl std::fmt::Debug for DirIo {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("DirIo")
    }
}

impl Drop for QueuedBytes {
    fn drop(&mut self) {
        self.io.queued_bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queued_records_are_bounded() {
        let io = Arc::<DirIo>::default();
        io.max_queued_bytes.store(100, Ordering::Relaxed);
        let oversized = io.reserve(500).expect("the queue is empty");
        assert!(io.reserve(1).is_none());
        drop(oversized);
        let held = [io.reserve(60), io.reserve(41), io.reserve(40)];
        assert_eq!((held.each_ref().map(Option::is_some), io.queued_bytes()), ([true, false, true], 100));
    }
}
