//! Broker disks and their usage under a plan.

pub(super) mod between;
pub(super) mod within;

use std::collections::{BTreeMap, BTreeSet};

use super::plan::{Broker, PartitionAssignment};

/// Disks whose usage differs by less than this fraction count as balanced.
const TOLERANCE: f64 = 0.05;

/// A log directory and the disk that holds it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Disk {
    /// The directory's path.
    pub dir: String,
    /// The disk's size in bytes, or 0 if the broker does not report it.
    pub total: u64,
    /// Free bytes.
    pub free: u64,
    /// The size of all partitions in the directory, including those outside the plan.
    pub held: u64,
    /// Whether the directory accepts new replicas (is not cordoned).
    pub is_open: bool,
    /// The size of each replica, by partition index in the plan.
    pub replica_sizes: BTreeMap<usize, u64>,
}

impl Disk {
    /// Returns the space to keep free while copying replicas. It exceeds the threshold at which a disk counts
    /// as full.
    pub(super) fn reserve(&self) -> u64 {
        (self.total / 20).min(5 << 30)
    }

    /// Returns whether the directory can accept replicas.
    pub(super) fn accepts_replicas(&self) -> bool {
        self.is_open && (self.total == 0 || self.free > self.reserve())
    }
}

/// Disk usage including planned moves: the bytes that partitions use, out of those available to partitions.
/// Files awaiting deletion and other programs' files count towards neither.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
struct DiskUsage {
    used: f64,
    total: f64,
}

impl DiskUsage {
    /// Sums several directories. Those that report the same total and free space are assumed to share a disk.
    fn of<'a>(disks: impl Iterator<Item = &'a Disk>) -> DiskUsage {
        let (mut fill, mut seen) = (DiskUsage::default(), BTreeSet::new());
        for disk in disks.filter(|disk| disk.total > 0) {
            let free = if seen.insert((disk.total, disk.free)) { disk.free } else { 0 };
            fill.used += disk.held as f64;
            fill.total += (disk.held + free) as f64;
        }
        fill
    }

    fn share(&self) -> f64 {
        if self.total > 0.0 { self.used / self.total } else { 0.0 }
    }

    /// Returns the bytes to move to `other` to equalize usage, or `None` if this one is not fuller by more
    /// than the tolerance.
    fn surplus(&self, other: &DiskUsage) -> Option<f64> {
        let differ = self.share() - other.share();
        (differ > TOLERANCE).then(|| differ / (1.0 / self.total + 1.0 / other.total))
    }
}

/// Returns whether moving `bytes` is worthwhile when the ideal amount is `surplus`.
fn is_worth_it(bytes: f64, surplus: f64) -> bool {
    bytes > surplus / 1_000.0 && bytes < surplus * 1.5
}

/// Returns the current and planned usage of each disk of a broker, named by its first directory.
pub(super) fn fills(
    broker: &Broker,
    then: &[PartitionAssignment],
    moves: &[within::DirMove],
) -> Vec<(String, f64, f64)> {
    let disks = &broker.disks;
    let volume = |dir: usize| {
        let same = |disk: &Disk| (disk.total, disk.free) == (disks[dir].total, disks[dir].free);
        disks.iter().position(same).unwrap_or(dir)
    };
    let mut changes = vec![0.0; disks.len()];
    let moves: Vec<&within::DirMove> = moves.iter().filter(|into| into.broker == broker.id).collect();
    for (dir, disk) in disks.iter().enumerate() {
        let leaves = |at: &usize| {
            !then[*at].replicas.contains(&broker.id)
                || moves.iter().any(|into| into.at == *at && into.from.is_some())
        };
        let left = disk.replica_sizes.iter().filter(|(at, _)| leaves(at)).map(|(_, bytes)| *bytes as f64);
        let came = moves.iter().filter(|into| into.to == disk.dir).map(|into| into.bytes as f64);
        changes[volume(dir)] += came.sum::<f64>() - left.sum::<f64>();
    }
    let is_new = |at: &usize| {
        then[*at].replicas.contains(&broker.id)
            && !disks.iter().any(|disk| disk.replica_sizes.contains_key(at))
            && !moves.iter().any(|into| into.at == *at)
    };
    if let Some(open) = disks.iter().position(Disk::accepts_replicas) {
        changes[volume(open)] += (0..then.len()).filter(is_new).map(|at| then[at].bytes as f64).sum::<f64>();
    }
    let known = (0..disks.len()).filter(|dir| volume(*dir) == *dir && disks[*dir].total > 0);
    known
        .map(|dir| {
            let now = DiskUsage::of((0..disks.len()).filter(|at| volume(*at) == dir).map(|at| &disks[at]));
            let after = DiskUsage { used: now.used + changes[dir], ..now };
            (disks[dir].dir.clone(), now.share(), after.share())
        })
        .collect()
}
