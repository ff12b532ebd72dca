//! Formats the plan of a rebalance or a drain as text. No I/O.

use std::fmt::Write as _;

use ottla_admin::moves::{Changes, bytes};
use ottla_metadata::balance::{Broker, PartitionAssignment, fills};

use crate::native::status::table;

/// Formats a plan as text.
pub(in crate::native) fn plan(changes: &Changes) -> String {
    let replicas = |placed: &[PartitionAssignment], id: i32| {
        placed.iter().filter(|p| p.replicas.contains(&id)).count().to_string()
    };
    let leads = |placed: &[PartitionAssignment], id: i32| {
        placed.iter().filter(|p| p.replicas.first() == Some(&id)).count().to_string()
    };
    let rows = changes.brokers.iter().map(|Broker { id, .. }| {
        vec![
            id.to_string(),
            change(replicas(&changes.now, *id), replicas(&changes.then, *id)),
            change(leads(&changes.now, *id), leads(&changes.then, *id)),
        ]
    });
    let mut out = String::new();
    table(&mut out, &["broker", "replicas", "preferred leader of"], rows.collect());
    let partitions = changes.partitions();
    if partitions.is_empty() {
        let _ = writeln!(out, "\n{}", Changes::BALANCED);
        return out;
    }
    out.push('\n');
    let (replicas, changed, within) = changes.counts();
    if changed > 0 {
        let _ = writeln!(out, "{replicas} replicas move, of {changed} partitions");
    }
    if within > 0 {
        let _ = writeln!(out, "{within} replicas move to another disk of their broker");
    }
    let percent = |share: f64| format!("{:.0}%", share * 100.0);
    let full = changes.brokers.iter().flat_map(|broker| {
        let fills = fills(broker, &changes.then, &changes.dirs).into_iter();
        fills.map(|(dir, now, then)| vec![broker.id.to_string(), dir, change(percent(now), percent(then))])
    });
    let full: Vec<Vec<String>> = full.collect();
    if !full.is_empty() {
        table(&mut out, &["broker", "log dir", "disk usage"], full);
        out.push('\n');
    }
    let ids = |ids: &[i32]| ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    let rows = partitions.into_iter().map(|at| {
        let (now, then) = (&changes.now[at], &changes.then[at]);
        let dirs = then
            .replicas
            .iter()
            .filter_map(|id| changes.dirs.iter().find(|to| to.at == at && to.broker == *id));
        let dirs = dirs.map(|to| format!(" {} on {}", to.to, to.broker));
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

fn change(before: String, after: String) -> String {
    if before == after { before } else { format!("{before} -> {after}") }
}

#[cfg(test)]
mod tests {
    use ottla_metadata::balance::{DirMove, Disk};

    use super::*;

    #[test]
    fn plan_shows_the_moves_between_brokers_and_disks() {
        let disk = |dir: &str, free: u64, replica_sizes| {
            let mut disk = Disk::default();
            (disk.dir, disk.is_open, disk.replica_sizes) = (dir.to_owned(), true, replica_sizes);
            (disk.total, disk.free, disk.held) = (100, free, 100 - free);
            disk
        };
        let mut changes = Changes::default();
        changes.brokers = [1, 2, 4].map(|id| Broker::new(id, None, false)).into();
        changes.brokers[1].disks = vec![disk("/a", 50, [(0, 10)].into()), disk("/b", 90, [].into())];
        changes.now = vec![
            PartitionAssignment::new("names", 0, &[1, 2]),
            PartitionAssignment::new("names", 1, &[2, 1]),
        ];
        changes.then = changes.now.clone();
        assert!(plan(&changes).contains(Changes::BALANCED));

        let mut into = DirMove::default();
        (into.broker, into.from, into.to, into.bytes) = (2, Some("/a".into()), "/b".into(), 10);
        (changes.then[0].replicas, changes.dirs) = (vec![4, 2], vec![into]);
        let text = plan(&changes);
        let counts = "1 replicas move, of 1 partitions\n1 replicas move to another disk of their broker";
        for part in [counts, "2 -> 1", "names-0", "4,2 /b on 2", "50% -> 40%", "10% -> 20%"] {
            assert!(text.contains(part) && !text.contains("names-1"), "{part}: {text}");
        }
    }
}
