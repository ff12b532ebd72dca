//! The changes of a plan: summarizes them, formats them as Kafka's reassignment JSON, and splits them into rounds
//! that fit on the disks. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use ottla_base::sort::CollectBTree;
use ottla_metadata::balance::{self, Broker, DirMove, Disk, Layout, PartitionAssignment};
use serde_json::json;

/// The most partitions moved in one round, which is one request to the controller.
const MAX_PARTITIONS_PER_ROUND: usize = 1_000;

/// The current and the target assignment.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Changes {
    /// The brokers with their disks.
    pub brokers: Vec<Broker>,
    /// The current assignment.
    pub now: Vec<PartitionAssignment>,
    /// The target assignment, in the same order.
    pub then: Vec<PartitionAssignment>,
    /// The log directories that the plan chooses.
    pub dirs: Vec<DirMove>,
}

/// A replica to be copied to another broker or directory.
pub(super) struct Arrival<'a> {
    pub(super) at: usize,
    pub(super) broker: i32,
    /// The target directory, or `None` if any will do.
    pub(super) dir: Option<&'a str>,
    /// Whether the replica is already on this broker, in another directory.
    pub(super) is_there: bool,
    pub(super) bytes: u64,
}

impl Changes {
    /// The message for a rebalance without moves.
    pub const BALANCED: &str = "balanced: nothing to move";

    pub(super) fn plan(layout: Layout) -> Changes {
        let Layout { brokers, partitions: now, .. } = layout;
        let then = balance::plan(&brokers, &now);
        let dirs = balance::plan_dirs(&brokers, &then);
        Changes { brokers, now, then, dirs }
    }

    /// Returns the plan that changes nothing.
    pub(super) fn none(layout: Layout) -> Changes {
        let Layout { brokers, partitions: now, .. } = layout;
        Changes { brokers, then: now.clone(), now, dirs: Vec::new() }
    }

    /// Returns the indexes of the partitions that change.
    pub fn partitions(&self) -> BTreeSet<usize> {
        let changed = (0..self.now.len()).filter(|at| self.now[*at] != self.then[*at]);
        changed.chain(self.dirs.iter().map(|into| into.at)).collect_btree()
    }

    /// Returns the copies to be made of partition `at`.
    pub(super) fn arrivals(&self, at: usize) -> impl Iterator<Item = Arrival<'_>> {
        let (now, then) = (&self.now[at], &self.then[at]);
        let into = move |broker: i32| self.dirs.iter().find(|into| into.at == at && into.broker == broker);
        then.replicas.iter().filter_map(move |&broker| {
            let (into, is_there) = (into(broker), now.replicas.contains(&broker));
            (into.is_some() || !is_there).then(|| Arrival {
                at,
                broker,
                dir: into.map(|into| into.to.as_str()),
                is_there,
                bytes: into.map_or(then.bytes, |into| into.bytes),
            })
        })
    }

    fn all_arrivals(&self) -> impl Iterator<Item = Arrival<'_>> {
        self.partitions().into_iter().flat_map(|at| self.arrivals(at))
    }

    /// Returns the total number of bytes to copy.
    pub(super) fn bytes(&self) -> u64 {
        self.all_arrivals().map(|arrival| arrival.bytes).sum()
    }

    /// Returns the partitions of `left` that can move concurrently. The new copies must fit next to the old
    /// ones, which are deleted only afterwards.
    pub(super) fn fitting(&self, left: &BTreeSet<usize>, brokers: &[Broker]) -> BTreeSet<usize> {
        // Directories that report the same total and free space are assumed to share a disk.
        let mut free_space: BTreeMap<(i32, u64, u64), u64> = BTreeMap::new();
        let mut fits = |at: usize| {
            let mut taken = Vec::new();
            for arrival in self.arrivals(at) {
                let Some(broker) =
                    brokers.iter().find(|broker| broker.id == arrival.broker && !broker.is_fenced)
                else {
                    return false;
                };
                let is_target = |disk: &&Disk| arrival.dir.map_or(disk.is_open, |dir| disk.dir == dir);
                let Some(disk) = broker.disks.iter().find(is_target).filter(|disk| disk.total > 0) else {
                    continue;
                };
                let key = (broker.id, disk.total, disk.free);
                let free = free_space.entry(key).or_insert(disk.free.saturating_sub(disk.reserve()));
                if *free < arrival.bytes {
                    return false;
                }
                taken.push((key, arrival.bytes));
            }
            for (key, bytes) in taken {
                free_space.entry(key).and_modify(|free| *free = free.saturating_sub(bytes));
            }
            true
        };
        left.iter().copied().filter(|at| fits(*at)).take(MAX_PARTITIONS_PER_ROUND).collect_btree()
    }

    /// Counts the replicas that change broker, the reassigned partitions, and the replicas that change disk.
    pub fn counts(&self) -> (usize, usize, usize) {
        let (within, away): (Vec<_>, Vec<_>) = self.all_arrivals().partition(|arrival| arrival.is_there);
        let partitions = (0..self.now.len()).filter(|at| self.now[*at] != self.then[*at]).count();
        (away.len(), partitions, within.len())
    }

    /// Returns a one-line summary of the moves.
    pub fn summary(&self) -> String {
        let (replicas, partitions, within) = self.counts();
        let away = (partitions > 0).then(|| format!("{replicas} replicas of {partitions} partitions"));
        let within = (within > 0).then(|| format!("{within} replicas to another disk of their broker"));
        let both: Vec<String> = away.into_iter().chain(within).collect();
        format!("{}: {}", both.join(", "), bytes(self.bytes()))
    }

    /// Returns the plan in the JSON format of kafka-reassign-partitions.
    pub(super) fn for_kafka(&self) -> String {
        let partitions = self.partitions().into_iter().map(|at| {
            let PartitionAssignment { topic, partition, replicas, .. } = &self.then[at];
            let dirs: BTreeMap<i32, &str> =
                self.arrivals(at).filter_map(|arrival| Some((arrival.broker, arrival.dir?))).collect_btree();
            let log_dirs = (!dirs.is_empty())
                .then(|| replicas.iter().map(|id| dirs.get(id).copied().unwrap_or(ANY_LOG_DIR)).collect());
            (topic.as_str(), *partition, replicas.as_slice(), log_dirs)
        });
        reassignment_json(partitions.collect())
    }
}

/// The `log_dirs` entry of a reassignment file that lets the broker choose the directory.
pub const ANY_LOG_DIR: &str = "any";

/// An entry of a reassignment file: the topic, the partition, the replicas, and optionally a log directory for each.
pub type FileEntry<'a> = (&'a str, i32, &'a [i32], Option<Vec<&'a str>>);

/// Formats the input of `kafka-reassign-partitions --reassignment-json-file`, with keys in Kafka's order.
pub fn reassignment_json(partitions: Vec<FileEntry<'_>>) -> String {
    let entry = |(topic, partition, replicas, dirs): FileEntry<'_>| {
        let dirs = dirs.map(|dirs| format!(r#","log_dirs":{}"#, json!(dirs))).unwrap_or_default();
        format!(
            r#"{{"topic":{},"partition":{partition},"replicas":{}{dirs}}}"#,
            json!(topic),
            json!(replicas)
        )
    };
    let entries = partitions.into_iter().map(entry).collect::<Vec<_>>().join(",");
    // JSON allows DEL and the C1 controls unescaped, but a terminal may obey them.
    let escape = |c: char| if c.is_control() { format!("\\u{:04x}", u32::from(c)) } else { c.to_string() };
    format!(r#"{{"version":1,"partitions":[{}]}}"#, entries.chars().map(escape).collect::<String>())
}

/// Formats a size, as in `1.5 GB`.
pub fn bytes(count: u64) -> String {
    match count as f64 {
        kb if kb < 1e6 => format!("{:.0} kB", kb / 1e3),
        mb if mb < 1e9 => format!("{:.0} MB", mb / 1e6),
        gb => format!("{:.1} GB", gb / 1e9),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GB: u64 = 1 << 30;

    fn changes(now: &[&[i32]], then: &[&[i32]], dirs: Vec<DirMove>) -> Changes {
        let placed = |all: &[&[i32]]| -> Vec<PartitionAssignment> {
            let one = |(partition, replicas): (i32, &&[i32])| {
                let mut placed = PartitionAssignment::new("names", partition, replicas);
                placed.bytes = 10 * GB;
                placed
            };
            (0..).zip(all).map(one).collect()
        };
        let disk = |dir: &str, free: u64, replica_sizes: BTreeMap<usize, u64>| {
            let mut disk = Disk::default();
            (disk.dir, disk.is_open, disk.replica_sizes) = (dir.to_owned(), true, replica_sizes);
            (disk.total, disk.free, disk.held) = (100 * GB, free * GB, (100 - free) * GB);
            disk
        };
        let broker = |id, free| {
            let held = (0..now.len()).filter(|at| now[*at].contains(&id)).map(|at| (at, 10 * GB));
            let mut broker = Broker::new(id, None, false);
            broker.disks = vec![disk("/a", free, held.collect()), disk("/b", 90, BTreeMap::new())];
            broker
        };
        let brokers = vec![broker(1, 50), broker(2, 50), broker(4, 18)];
        Changes { brokers, now: placed(now), then: placed(then), dirs }
    }

    #[test]
    fn plan_is_formatted_as_reassignment_json() {
        let plan = changes(&[&[1, 2], &[2, 1]], &[&[4, 2], &[2, 1]], Vec::new());
        assert_eq!(
            plan.for_kafka(),
            r#"{"version":1,"partitions":[{"topic":"names","partition":0,"replicas":[4,2]}]}"#
        );
    }

    #[test]
    fn plan_includes_log_directories() {
        let mut into = DirMove::default();
        (into.broker, into.from, into.to, into.bytes) = (2, Some("/a".into()), "/b".into(), 10 * GB);
        let plan = changes(&[&[1, 2]], &[&[1, 2]], vec![into]);
        assert_eq!(
            plan.for_kafka(),
            r#"{"version":1,"partitions":[{"topic":"names","partition":0,"replicas":[1,2],"log_dirs":["any","/b"]}]}"#
        );
    }

    #[test]
    fn moves_wait_for_free_space() {
        let plan = changes(&[&[1], &[1], &[1]], &[&[4], &[4], &[2]], Vec::new());
        let left = plan.partitions();
        let first = plan.fitting(&left, &plan.brokers);
        assert_eq!(first, BTreeSet::from([0, 2]), "18 GB are free, of which 5 are reserved");
    }
}
