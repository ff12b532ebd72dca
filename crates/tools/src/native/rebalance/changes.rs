//! The changes of a plan: formats them as text or as Kafka's reassignment JSON, and splits them into rounds
//! that fit on the disks. No I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use ottla_metadata::balance::{self, Broker, DirMove, Disk, Layout, PartitionAssignment, fills};

use crate::native::status::table;
use crate::reassign::plan::{ANY_LOG_DIR, ReassignedPartition, ReassignmentFile};

pub(super) const BALANCED: &str = "balanced: nothing to move";
/// The most partitions moved in one round, which is one request to the controller.
const MAX_PARTITIONS_PER_ROUND: usize = 1_000;

/// The current and the target assignment.
pub(in crate::native) struct Changes {
    pub(in crate::native) brokers: Vec<Broker>,
    pub(in crate::native) now: Vec<PartitionAssignment>,
    pub(in crate::native) then: Vec<PartitionAssignment>,
    pub(in crate::native) dirs: Vec<DirMove>,
}

/// A replica to be copied to another broker or directory.
pub(in crate::native) struct Arrival<'a> {
    pub(super) at: usize,
    pub(in crate::native) broker: i32,
    /// The target directory, or `None` if any will do.
    pub(in crate::native) dir: Option<&'a str>,
    /// Whether the replica is already on this broker, in another directory.
    pub(super) is_there: bool,
    pub(in crate::native) bytes: u64,
}

impl Changes {
    pub(in crate::native) fn plan(layout: Layout) -> Changes {
        let Layout { brokers, partitions: now, .. } = layout;
        let then = balance::plan(&brokers, &now);
        let dirs = balance::plan_dirs(&brokers, &then);
        Changes { brokers, now, then, dirs }
    }

    /// Returns the plan that changes nothing.
    pub(in crate::native) fn none(layout: Layout) -> Changes {
        let Layout { brokers, partitions: now, .. } = layout;
        Changes { brokers, then: now.clone(), now, dirs: Vec::new() }
    }

    /// Returns the indexes of the partitions that change.
    pub(in crate::native) fn partitions(&self) -> BTreeSet<usize> {
        let changed = (0..self.now.len()).filter(|at| self.now[*at] != self.then[*at]);
        changed.chain(self.dirs.iter().map(|into| into.at)).collect()
    }

    /// Returns the copies to be made of partition `at`.
    pub(in crate::native) fn arrivals(&self, at: usize) -> impl Iterator<Item = Arrival<'_>> {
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
        left.iter().copied().filter(|at| fits(*at)).take(MAX_PARTITIONS_PER_ROUND).collect()
    }

    /// Counts the replicas that change broker, the reassigned partitions, and the replicas that change disk.
    fn counts(&self) -> (usize, usize, usize) {
        let (within, away): (Vec<_>, Vec<_>) = self.all_arrivals().partition(|arrival| arrival.is_there);
        let partitions = (0..self.now.len()).filter(|at| self.now[*at] != self.then[*at]).count();
        (away.len(), partitions, within.len())
    }

    /// Returns a one-line summary of the moves.
    pub(in crate::native) fn summary(&self) -> String {
        let (replicas, partitions, within) = self.counts();
        let away = (partitions > 0).then(|| format!("{replicas} replicas of {partitions} partitions"));
        let within = (within > 0).then(|| format!("{within} replicas to another disk of their broker"));
        let both: Vec<String> = away.into_iter().chain(within).collect();
        format!("{}: {}", both.join(", "), bytes(self.bytes()))
    }

    /// Returns the plan in the JSON format of kafka-reassign-partitions.
    pub(in crate::native) fn for_kafka(&self) -> ReassignmentFile<'_> {
        let partitions = self.partitions().into_iter().map(|at| {
            let PartitionAssignment { topic, partition, replicas, .. } = &self.then[at];
            let dirs: BTreeMap<i32, &str> =
                self.arrivals(at).filter_map(|arrival| Some((arrival.broker, arrival.dir?))).collect();
            let log_dirs = (!dirs.is_empty())
                .then(|| replicas.iter().map(|id| dirs.get(id).copied().unwrap_or(ANY_LOG_DIR)).collect());
            ReassignedPartition { topic, partition: *partition, replicas, log_dirs }
        });
        ReassignmentFile { version: 1, partitions: partitions.collect() }
    }

    /// Formats the plan as text.
    pub(in crate::native) fn shown(&self) -> String {
        let replicas = |placed: &[PartitionAssignment], id: i32| {
            placed.iter().filter(|p| p.replicas.contains(&id)).count().to_string()
        };
        let leads = |placed: &[PartitionAssignment], id: i32| {
            placed.iter().filter(|p| p.replicas.first() == Some(&id)).count().to_string()
        };
        let rows = self.brokers.iter().map(|Broker { id, .. }| {
            vec![
                id.to_string(),
                change(replicas(&self.now, *id), replicas(&self.then, *id)),
                change(leads(&self.now, *id), leads(&self.then, *id)),
            ]
        });
        let mut out = String::new();
        table(&mut out, &["broker", "replicas", "preferred leader of"], rows.collect());
        let partitions = self.partitions();
        if partitions.is_empty() {
            let _ = writeln!(out, "\n{BALANCED}");
            return out;
        }
        out.push('\n');
        let (replicas, changed, within) = self.counts();
        if changed > 0 {
            let _ = writeln!(out, "{replicas} replicas move, of {changed} partitions");
        }
        if within > 0 {
            let _ = writeln!(out, "{within} replicas move to another disk of their broker");
        }
        let percent = |share: f64| format!("{:.0}%", share * 100.0);
        let full = self.brokers.iter().flat_map(|broker| {
            let fills = fills(broker, &self.then, &self.dirs).into_iter();
            fills
                .map(|(dir, now, then)| vec![broker.id.to_string(), dir, change(percent(now), percent(then))])
        });
        let full: Vec<Vec<String>> = full.collect();
        if !full.is_empty() {
            table(&mut out, &["broker", "log dir", "disk usage"], full);
            out.push('\n');
        }
        let ids = |ids: &[i32]| ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        let rows = partitions.into_iter().map(|at| {
            let (now, then) = (&self.now[at], &self.then[at]);
            let dirs = self.arrivals(at).filter_map(|to| Some(format!(" {} on {}", to.dir?, to.broker)));
            vec![
                format!("{}-{}", now.topic, now.partition),
                bytes(then.bytes),
                ids(&now.replicas),
                ids(&then.replicas) + &dirs.collect::<Vec<_>>().join(","),
            ]
        });
        table(&mut out, &["partition", "size", "current replicas", "target replicas"], rows.collect());
        out
    }
}

fn change(before: String, after: String) -> String {
    if before == after { before } else { format!("{before} -> {after}") }
}

pub(in crate::native) fn bytes(count: u64) -> String {
    match count as f64 {
        kb if kb < 1e6 => format!("{:.0} kB", kb / 1e3),
        mb if mb < 1e9 => format!("{:.0} MB", mb / 1e6),
        gb => format!("{:.1} GB", gb / 1e9),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json_output;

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
    fn plan_is_formatted_as_text_and_reassignment_json() {
        let plan = changes(&[&[1, 2], &[2, 1]], &[&[4, 2], &[2, 1]], Vec::new());
        let text = plan.shown();
        assert!(text.contains("1 replicas move, of 1 partitions") && text.contains("2 -> 1"), "{text}");
        assert!(text.contains("names-0") && !text.contains("names-1"), "{text}");
        assert_eq!(
            json_output::json(&plan.for_kafka()),
            r#"{"version":1,"partitions":[{"topic":"names","partition":0,"replicas":[4,2]}]}"#
        );
        assert!(changes(&[&[1]], &[&[1]], Vec::new()).shown().contains(BALANCED));
    }

    #[test]
    fn plan_includes_log_directories() {
        let mut into = DirMove::default();
        (into.broker, into.from, into.to, into.bytes) = (2, Some("/a".into()), "/b".into(), 10 * GB);
        let plan = changes(&[&[1, 2]], &[&[1, 2]], vec![into]);
        assert_eq!(
            json_output::json(&plan.for_kafka()),
            r#"{"version":1,"partitions":[{"topic":"names","partition":0,"replicas":[1,2],"log_dirs":["any","/b"]}]}"#
        );
        let text = plan.shown();
        assert!(text.contains("\n1 replicas move to another disk of their broker"), "{text}");
        assert!(
            text.contains("/b on 2") && text.contains("50% -> 40%") && text.contains("10% -> 20%"),
            "{text}"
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
