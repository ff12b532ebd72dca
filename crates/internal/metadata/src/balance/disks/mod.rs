//! Broker disks and their usage under a plan.

pub(super) mod between;
pub(super) mod within;

use std::collections::{BTreeMap, BTreeSet};

use ottla_base::sort::CollectBTree;
use ottla_protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;

use super::{Broker, PartitionAssignment};

/// Disks whose usage differs by less than this fraction count as balanced.
const TOLERANCE: f64 = 0.05;

/// A log directory and the disk that holds it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Disk {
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
    pub fn reserve(&self) -> u64 {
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

/// The free space of the brokers, less the replicas that a plan has added so far.
pub(super) struct Room(BTreeMap<i32, (DiskUsage, Vec<u64>)>);

impl Room {
    /// Brokers that do not report the size of their disks are omitted, and have room for everything.
    pub(super) fn of(brokers: &[Broker]) -> Room {
        let of_broker = |broker: &Broker| {
            let open = broker.disks.iter().filter(|disk| disk.is_open);
            // Directories that report the same total and free space share a disk.
            let disks: BTreeMap<_, _> = open
                .map(|disk| ((disk.total, disk.free), disk.free.saturating_sub(disk.reserve())))
                .collect_btree();
            (broker.id, (DiskUsage::of(broker.disks.iter()), disks.into_values().collect()))
        };
        Room(
            brokers
                .iter()
                .filter(|broker| broker.disks.iter().any(|disk| disk.total > 0))
                .map(of_broker)
                .collect(),
        )
    }

    pub(super) fn fits(&self, broker: i32, bytes: u64) -> bool {
        self.0.get(&broker).is_none_or(|(_, disks)| disks.iter().any(|free| *free >= bytes))
    }

    pub(super) fn take(&mut self, broker: i32, bytes: u64) {
        let Some((usage, disks)) = self.0.get_mut(&broker) else { return };
        usage.used += bytes as f64;
        if let Some(free) = disks.iter_mut().max() {
            *free = free.saturating_sub(bytes);
        }
    }

    /// Returns the used fraction of a broker's disks after `bytes` are added.
    pub(super) fn share(&self, broker: i32, bytes: u64) -> f64 {
        let with = |usage: &DiskUsage| DiskUsage { used: usage.used + bytes as f64, ..*usage };
        self.0.get(&broker).map_or(0.0, |(usage, _)| with(usage).share())
    }

    /// Returns whether a replica may move only to equalize counts. That must not make a small disk both more than
    /// half full and fuller than the source.
    pub(super) fn may_balance(&self, from: i32, to: i32, bytes: u64) -> bool {
        self.fits(to, bytes) && self.share(to, bytes) <= self.share(from, 0).max(0.5)
    }
}

/// Returns whether moving `bytes` is worthwhile when the ideal amount is `surplus`.
fn is_worth_it(bytes: f64, surplus: f64) -> bool {
    bytes > surplus / 1_000.0 && bytes < surplus * 1.5
}

/// Returns the current and planned usage of each disk of a broker, named by its first directory.
pub fn fills(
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

/// Returns the online directories, with the sizes of the `placed` partitions in each.
pub(super) fn disks(log_dirs: &[DescribeLogDirsResult], placed: &[PartitionAssignment]) -> Vec<Disk> {
    let place = |topic: &str, partition: i32| {
        placed.binary_search_by(|p| (p.topic.as_str(), p.partition).cmp(&(topic, partition))).ok()
    };
    let size = |bytes: i64| u64::try_from(bytes).unwrap_or(0);
    let disk = |log_dirs: &DescribeLogDirsResult| Disk {
        dir: log_dirs.log_dir.clone(),
        total: size(log_dirs.total_bytes),
        free: size(log_dirs.usable_bytes),
        held: log_dirs
            .topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .map(|p| size(p.partition_size))
            .sum(),
        is_open: !log_dirs.is_cordoned,
        replica_sizes: log_dirs
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)))
            .filter(|(_, partition)| !partition.is_future_key)
            .filter_map(|(topic, partition)| {
                Some((place(&topic.name, partition.partition_index)?, size(partition.partition_size)))
            })
            .collect(),
    };
    log_dirs.iter().filter(|dir| dir.error_code == 0).map(disk).collect()
}

#[cfg(test)]
mod tests {
    use ottla_protocol::messages::describe_log_dirs_response::{
        DescribeLogDirsPartition, DescribeLogDirsTopic,
    };

    use super::*;

    #[test]
    fn disks_list_their_movable_replicas() {
        let placed = ["a", "b"].map(|topic| PartitionAssignment::new(topic, 0, &[1]));
        let partition = |partition_size, is_future_key| DescribeLogDirsPartition {
            partition_index: 0,
            partition_size,
            offset_lag: 0,
            is_future_key,
        };
        let topic = |name: &str, partitions| DescribeLogDirsTopic { name: name.to_owned(), partitions };
        let dir = DescribeLogDirsResult {
            log_dir: "/d".to_owned(),
            topics: vec![topic("b", vec![partition(7, false)]), topic("other", vec![partition(9, false)])],
            total_bytes: 100,
            usable_bytes: 40,
            ..Default::default()
        };
        let moving = DescribeLogDirsResult {
            topics: vec![topic("a", vec![partition(3, true)])],
            total_bytes: -1,
            is_cordoned: true,
            ..dir.clone()
        };
        let failed = DescribeLogDirsResult { error_code: 56, ..dir.clone() };
        let disks = disks(&[dir, moving, failed], &placed);
        assert_eq!(disks.len(), 2);
        assert_eq!((disks[0].free, &disks[0].replica_sizes), (40, &BTreeMap::from([(1, 7)])));
        assert_eq!((disks[1].total, disks[1].is_open, disks[1].replica_sizes.len()), (0, false, 0));
    }
}
