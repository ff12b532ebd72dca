//! Balances disk usage between brokers by swapping large replicas for small ones, which preserves the replica
//! counts.

use std::collections::BTreeMap;

use ottla_base::sort::{CollectBTree, StableSort};

use super::super::{Broker, PartitionAssignment};
use super::{DiskUsage, is_worth_it};

/// Swaps replicas until disk usage is about equal or no swap improves it, at most `limit` times.
pub(in super::super) fn spread(
    brokers: &[Broker],
    now: &[PartitionAssignment],
    then: &mut [PartitionAssignment],
    limit: usize,
) {
    let mut loads = loads(brokers, now, then);
    // Every swap reduces the imbalance, so the loop terminates. The limit cuts off a long tail of tiny gains.
    for _ in 0..then.len().min(10_000).min(limit) {
        let mut ids: Vec<i32> = loads.keys().copied().collect();
        ids.stable_sort_by(|a, b| loads[b].fill.share().total_cmp(&loads[a].fill.share()));
        let pairs = ids.iter().flat_map(|from| ids.iter().rev().map(move |to| (*from, *to)));
        let Some(exchange) = pairs.into_iter().find_map(|pair| best(brokers, then, &loads, pair)) else {
            return;
        };
        for (at, from, to) in exchange {
            let partition = &mut then[at];
            partition.replicas =
                partition.moved(from, to, brokers).expect("REBALANCE-2 the chosen replica can move");
            for (id, by, count) in [(from, -(partition.bytes as f64), -1), (to, partition.bytes as f64, 1)] {
                let load = loads.get_mut(&id).expect("REBALANCE-3 the broker has reported its disks");
                load.fill.used += by;
                load.count += count;
            }
        }
    }
}

/// A broker's disk usage and replica count after the planned moves.
struct Load {
    fill: DiskUsage,
    count: i64,
    accepts_replicas: bool,
}

/// Computes the load of each broker that reported its disk sizes.
fn loads(
    brokers: &[Broker],
    now: &[PartitionAssignment],
    then: &[PartitionAssignment],
) -> BTreeMap<i32, Load> {
    let of = |broker: &Broker| {
        let mut fill = DiskUsage::of(broker.disks.iter());
        let mut count = 0;
        for (now, then) in now.iter().zip(then) {
            let [was, is] = [now, then].map(|placed| placed.replicas.contains(&broker.id));
            fill.used += (f64::from(u8::from(is)) - f64::from(u8::from(was))) * then.bytes as f64;
            count += i64::from(is);
        }
        (fill.total > 0.0)
            .then(|| (broker.id, Load { fill, count, accepts_replicas: broker.accepts_replicas() }))
    };
    brokers.iter().filter_map(of).collect_btree()
}

/// A replica move: partition index, source broker, target broker.
type Step = (usize, i32, i32);

/// Finds the moves that best balance two brokers: a swap for a smaller replica, or a single move if `from`
/// has more replicas.
fn best(
    brokers: &[Broker],
    placed: &[PartitionAssignment],
    loads: &BTreeMap<i32, Load>,
    (from, to): (i32, i32),
) -> Option<Vec<Step>> {
    let surplus = loads[&from].fill.surplus(&loads[&to].fill).filter(|_| loads[&to].accepts_replicas)?;
    let movable = |from: i32, to: i32| {
        let may_move = move |(at, partition): (usize, &PartitionAssignment)| {
            partition.moved(from, to, brokers).map(|_| (partition.bytes, at))
        };
        placed.iter().enumerate().filter_map(may_move)
    };
    let mut back: Vec<(u64, usize)> = match loads[&from].accepts_replicas {
        true => movable(to, from).collect(),
        false => Vec::new(),
    };
    back.sort_unstable();
    let is_alone = loads[&from].count > loads[&to].count;
    let mut best: Option<(f64, Vec<Step>)> = None;
    let mut consider = |bytes: f64, steps: &[Step]| {
        let off = (bytes - surplus).abs();
        if is_worth_it(bytes, surplus) && best.as_ref().is_none_or(|(least, _)| off < *least) {
            best = Some((off, steps.to_vec()));
        }
    };
    for (bytes, at) in movable(from, to) {
        if is_alone {
            consider(bytes as f64, &[(at, from, to)]);
        }
        // Try the two replicas closest to the ideal size for the swap.
        let wanted = (bytes as f64 - surplus).max(0.0) as u64;
        let near = back.partition_point(|(bytes, _)| *bytes < wanted);
        for (less, other) in
            back.iter().skip(near.saturating_sub(1)).take(2).filter(|(_, other)| *other != at)
        {
            consider(bytes as f64 - *less as f64, &[(at, from, to), (*other, to, from)]);
        }
    }
    best.map(|(_, steps)| steps)
}

#[cfg(test)]
mod tests {
    use super::super::Disk;
    use super::*;

    const GB: u64 = 1 << 30;

    fn broker(id: i32, free: u64) -> Broker {
        let disk = Disk {
            dir: "/d".into(),
            total: 100 * GB,
            free: free * GB,
            held: (100 - free) * GB,
            is_open: true,
            replica_sizes: BTreeMap::new(),
        };
        Broker { disks: vec![disk], ..Broker::new(id, None, false) }
    }

    fn placed(sizes: &[(u64, &[i32])]) -> Vec<PartitionAssignment> {
        let one = |(partition, (gb, replicas)): (i32, &(u64, &[i32]))| PartitionAssignment {
            bytes: gb * GB,
            ..PartitionAssignment::new("t", partition, replicas)
        };
        (0..).zip(sizes).map(one).collect()
    }

    fn bytes(placed: &[PartitionAssignment], id: i32) -> u64 {
        placed.iter().filter(|p| p.replicas.contains(&id)).map(|p| p.bytes / GB).sum()
    }

    #[test]
    fn large_replicas_are_exchanged_for_small_ones() {
        let now = placed(&[(30, &[1]), (30, &[1]), (2, &[2]), (1, &[2])]);
        let brokers = [broker(1, 40), broker(2, 97)];
        let mut then = now.clone();
        spread(&brokers, &now, &mut then, usize::MAX);
        assert_eq!((bytes(&then, 1), bytes(&then, 2)), (32, 31), "{then:?}");
        let before = then.clone();
        spread(&[broker(1, 68), broker(2, 69)], &before, &mut then, usize::MAX);
        assert_eq!(then, before, "balanced disks need no moves");
    }

    #[test]
    fn disk_that_accepts_no_replicas_gets_none() {
        let now = placed(&[(30, &[1]), (30, &[1]), (2, &[2])]);
        let mut brokers = [broker(1, 40), broker(2, 98)];
        brokers[1].disks[0].is_open = false;
        let mut then = now.clone();
        spread(&brokers, &now, &mut then, usize::MAX);
        assert_eq!(then, now);
    }

    #[test]
    fn disks_of_different_sizes_become_equally_full() {
        let mut brokers = [broker(1, 20), broker(2, 100)];
        brokers[1].disks[0] =
            Disk { total: 300 * GB, free: 290 * GB, held: 10 * GB, ..brokers[1].disks[0].clone() };
        let sizes: Vec<(u64, &[i32])> =
            (0..8).map(|_| (10, &[1][..])).chain((0..8).map(|_| (1, &[2][..]))).collect();
        let now = placed(&sizes);
        let mut then = now.clone();
        spread(&brokers, &now, &mut then, usize::MAX);
        let (one, other) = (bytes(&then, 1), bytes(&then, 2) + 2);
        assert!(one.abs_diff(other / 3) <= 6, "{one} of 100, {other} of 300");
    }
}
