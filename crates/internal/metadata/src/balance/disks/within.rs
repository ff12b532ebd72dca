//! Balances the disks within a broker: moves replicas between log directories and places new ones.

use std::collections::BTreeMap;

use ottla_base::sort::{CollectBTree, StableSort};

use super::super::{Broker, PartitionAssignment};
use super::{Disk, DiskUsage, is_worth_it};

/// A replica to be moved to, or created in, a log directory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DirMove {
    /// The partition's index in the plan.
    pub at: usize,
    /// The broker that has the directories.
    pub broker: i32,
    /// The current directory, or `None` if the replica is new on this broker.
    pub from: Option<String>,
    /// The target directory.
    pub to: String,
    /// The replica's size.
    pub bytes: u64,
}

/// Plans the directory moves for the target assignment `then`. Brokers with a single disk are skipped.
pub fn plan_dirs(brokers: &[Broker], then: &[PartitionAssignment]) -> Vec<DirMove> {
    brokers.iter().flat_map(|broker| of_one(broker, then)).collect()
}

/// A movable replica, with its current and target directory.
struct Replica {
    at: usize,
    bytes: u64,
    from: Option<usize>,
    to: usize,
}

fn of_one(broker: &Broker, then: &[PartitionAssignment]) -> Vec<DirMove> {
    let disks = &broker.disks;
    let same = |a: &Disk, b: &Disk| (a.total, a.free) == (b.total, b.free);
    let is_one = disks.iter().all(|disk| same(disk, &disks[0]));
    if is_one || disks.iter().any(|disk| disk.total == 0) {
        return Vec::new();
    }
    // Directories that report the same total and free space share a disk, identified by the first of them.
    let volume = |at: usize| disks.iter().position(|disk| same(disk, &disks[at])).unwrap_or(at);
    let on =
        |volume_of: usize| (0..disks.len()).filter(move |at| volume(*at) == volume_of).map(|at| &disks[at]);
    let mut fills: BTreeMap<usize, DiskUsage> = (0..disks.len())
        .filter(|at| volume(*at) == *at)
        .map(|at| (at, DiskUsage::of(on(at))))
        .collect_btree();
    let mut replicas = Vec::new();
    for (dir, disk) in disks.iter().enumerate() {
        for (&at, &bytes) in &disk.replica_sizes {
            match then[at].replicas.contains(&broker.id) {
                true => replicas.push(Replica { at, bytes, from: Some(dir), to: dir }),
                false => fills.entry(volume(dir)).or_default().used -= bytes as f64,
            }
        }
    }
    let is_new = |at: &usize| {
        then[*at].replicas.contains(&broker.id)
            && !disks.iter().any(|disk| disk.replica_sizes.contains_key(at))
    };
    let mut new: Vec<usize> = (0..then.len()).filter(is_new).collect();
    new.stable_sort_by_key(|at| std::cmp::Reverse(then[*at].bytes));
    let open: Vec<usize> = (0..disks.len()).filter(|at| disks[*at].accepts_replicas()).collect();
    for at in new {
        let share = |dir: &&usize| fills[&volume(**dir)].share();
        let Some(&to) = open.iter().min_by(|a, b| share(a).total_cmp(&share(b))) else { return Vec::new() };
        let bytes = then[at].bytes;
        fills.entry(volume(to)).or_default().used += bytes as f64;
        replicas.push(Replica { at, bytes, from: None, to });
    }
    for _ in 0..replicas.len() {
        let pairs = fills.keys().flat_map(|from| open.iter().map(move |to| (*from, *to)));
        let surplus =
            |(from, to): (usize, usize)| Some((fills[&from].surplus(&fills[&volume(to)])?, from, to));
        let mut pairs: Vec<(f64, usize, usize)> = pairs.filter_map(surplus).collect();
        pairs.stable_sort_by(|a, b| b.0.total_cmp(&a.0));
        let best = |&(surplus, from, to): &(f64, usize, usize)| {
            let off = |replica: &Replica| (replica.bytes as f64 - surplus).abs();
            let there = replicas.iter().enumerate().filter(|(_, replica)| {
                volume(replica.to) == from && is_worth_it(replica.bytes as f64, surplus)
            });
            let nearest = there.min_by(|(_, a), (_, b)| off(a).total_cmp(&off(b)));
            nearest.map(|(which, _)| (which, to))
        };
        let Some((which, to)) = pairs.iter().find_map(best) else { break };
        let replica = &mut replicas[which];
        let bytes = replica.bytes as f64;
        fills.entry(volume(replica.to)).or_default().used -= bytes;
        fills.entry(volume(to)).or_default().used += bytes;
        replica.to = to;
    }
    let moved = replicas.into_iter().filter(|replica| replica.from != Some(replica.to));
    moved
        .map(|Replica { at, bytes, from, to }| DirMove {
            at,
            broker: broker.id,
            from: from.map(|dir| disks[dir].dir.clone()),
            to: disks[to].dir.clone(),
            bytes,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const GB: u64 = 1 << 30;

    fn disk(dir: &str, free: u64, replica_sizes: &[(usize, u64)]) -> Disk {
        let replica_sizes = replica_sizes.iter().map(|(at, gb)| (*at, gb * GB)).collect();
        Disk {
            dir: dir.into(),
            total: 100 * GB,
            free: free * GB,
            held: (100 - free) * GB,
            is_open: true,
            replica_sizes,
        }
    }

    fn placed(sizes: &[u64]) -> Vec<PartitionAssignment> {
        let one = |(partition, gb): (i32, &u64)| PartitionAssignment {
            bytes: gb * GB,
            ..PartitionAssignment::new("t", partition, &[1])
        };
        (0..).zip(sizes).map(one).collect()
    }

    fn plan(disks: Vec<Disk>, then: &[PartitionAssignment]) -> Vec<(usize, Option<String>, String)> {
        let moves = plan_dirs(&[Broker { disks, ..Broker::new(1, None, false) }], then);
        moves.into_iter().map(|into| (into.at, into.from, into.to)).collect()
    }

    #[test]
    fn moves_only_enough_to_balance_the_disks() {
        let then = placed(&[40, 30, 5, 5]);
        let full = disk("/a", 20, &[(0, 40), (1, 30), (2, 5), (3, 5)]);
        let moved = plan(vec![full.clone(), disk("/b", 100, &[])], &then);
        assert_eq!(moved, [(0, Some("/a".into()), "/b".into())]);
        let even = vec![disk("/a", 60, &[(1, 30), (2, 5), (3, 5)]), disk("/b", 62, &[(0, 38)])];
        assert_eq!(plan(even, &then), [], "balanced disks need no moves");
        let closed = Disk { is_open: false, ..disk("/b", 100, &[]) };
        assert_eq!(plan(vec![full.clone(), closed], &then), [], "a cordoned one gets nothing");
        let twice = vec![full.clone(), Disk { dir: "/a2".into(), replica_sizes: BTreeMap::new(), ..full }];
        assert_eq!(plan(twice, &then), [], "two directories on one disk");
    }

    #[test]
    fn new_replicas_go_to_the_emptiest_disk() {
        let then = placed(&[40, 20, 10]);
        let moved = plan(vec![disk("/a", 60, &[(0, 40)]), disk("/b", 100, &[])], &then);
        assert_eq!(moved, [(1, None, "/b".into()), (2, None, "/b".into())]);
    }

    #[test]
    fn departing_replicas_free_space() {
        let mut then = placed(&[40, 40]);
        then[0].replicas = vec![2];
        let disks = vec![disk("/a", 20, &[(0, 40), (1, 40)]), disk("/b", 62, &[])];
        assert_eq!(plan(disks, &then), []);
    }
}
