//! Describes the changes between two snapshots of a cluster, one line per change.

use std::collections::{BTreeMap, BTreeSet};

use ottla_base::sort::CollectBTree;
use ottla_local_cluster::{Leader, View};

/// The state of the cluster at one poll.
#[derive(Debug, Clone, Default)]
pub(super) struct Snapshot {
    /// A broker's metadata, or `None` if no broker responded.
    pub(super) view: Option<View>,
    /// The active controller, or `None` if the quorum has no leader.
    pub(super) controller: Option<Leader>,
}

/// The maximum number of partitions that one line lists.
const MAX_LISTED_PARTITIONS: usize = 3;

/// Returns one line for each difference between `old` and `new`. A part that is missing from either snapshot
/// counts as unchanged.
pub(super) fn lines(old: &Snapshot, new: &Snapshot) -> Vec<String> {
    let mut lines = Vec::new();
    if let (Some(before), Some(now)) = (old.controller, new.controller)
        && before.id != now.id
    {
        lines.push(format!("the active controller is node {} now (epoch {})", now.id, now.epoch));
    }
    if let (Some(before), Some(now)) = (&old.view, &new.view) {
        brokers(before, now, &mut lines);
        leaders(before, now, &mut lines);
    }
    lines
}

fn brokers(old: &View, new: &View, lines: &mut Vec<String>) {
    let before: BTreeSet<i32> = old.brokers.iter().copied().collect_btree();
    let now: BTreeSet<i32> = new.brokers.iter().copied().collect_btree();
    for id in before.difference(&now) {
        lines.push(format!("node {id} is fenced: clients and replicas use the other brokers"));
    }
    for id in now.difference(&before) {
        lines.push(format!("node {id} is back and serves clients"));
    }
}

/// Adds the leader changes. Partitions with the same old and new leader share a line.
fn leaders(old: &View, new: &View, lines: &mut Vec<String>) {
    let before: BTreeMap<(&str, i32), i32> =
        old.partitions.iter().map(|p| ((p.topic.as_str(), p.index), p.leader)).collect_btree();
    let mut moved: BTreeMap<(i32, i32), Vec<String>> = BTreeMap::new();
    for partition in &new.partitions {
        if let Some(leader) = before.get(&(partition.topic.as_str(), partition.index))
            && *leader != partition.leader
        {
            moved.entry((*leader, partition.leader)).or_default().push(partition.name());
        }
    }
    for ((from, to), partitions) in moved {
        let mut names = partitions[..partitions.len().min(MAX_LISTED_PARTITIONS)].join(", ");
        if partitions.len() > MAX_LISTED_PARTITIONS {
            names.push_str(&format!(" and {} more", partitions.len() - MAX_LISTED_PARTITIONS));
        }
        lines.push(match (from, to) {
            (from, ..0) => format!("{names}: offline, no leader (it was node {from})"),
            (..0, to) => format!("{names}: online, the leader is node {to}"),
            _ => format!("{names}: the leader is node {to} now (it was node {from})"),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_local_cluster::Partition;

    fn snapshot(brokers: &[i32], leaders: &[i32], controller: Option<(i32, i32)>) -> Snapshot {
        let partition = |(index, leader): (usize, &i32)| Partition {
            topic: "orders".into(),
            index: index as i32,
            leader: *leader,
            replicas: vec![1, 2, 3],
            isr: vec![1, 2, 3],
        };
        let partitions = leaders.iter().enumerate().map(partition).collect();
        Snapshot {
            view: Some(View { brokers: brokers.to_vec(), partitions }),
            controller: controller.map(|(id, epoch)| Leader { id, epoch }),
        }
    }

    #[test]
    fn no_change_prints_nothing() {
        let same = snapshot(&[1, 2, 3], &[1, 2], Some((1, 4)));
        assert!(lines(&same, &same).is_empty());
        // Neither a re-election of the same node nor a missed poll is reported.
        assert!(lines(&same, &snapshot(&[1, 2, 3], &[1, 2], Some((1, 5)))).is_empty());
        assert!(lines(&same, &Snapshot::default()).is_empty());
        // Creating or deleting a topic is not a leader change.
        assert!(lines(&same, &snapshot(&[1, 2, 3], &[1, 2, 3, 1], Some((1, 4)))).is_empty());
    }

    #[test]
    fn node_stops_and_restarts() {
        let (before, after) =
            (snapshot(&[1, 2, 3], &[1, 2], Some((1, 4))), snapshot(&[2, 3], &[2, 2], Some((3, 5))));
        assert_eq!(
            lines(&before, &after),
            [
                "the active controller is node 3 now (epoch 5)",
                "node 1 is fenced: clients and replicas use the other brokers",
                "orders-0: the leader is node 2 now (it was node 1)",
            ]
        );
        assert_eq!(
            lines(&after, &snapshot(&[1, 2, 3], &[2, 2], Some((3, 5)))),
            ["node 1 is back and serves clients"]
        );
    }

    #[test]
    fn many_partitions_are_one_line() {
        let (before, after) = (snapshot(&[1, 2], &[1; 9], None), snapshot(&[1, 2], &[2; 9], None));
        assert_eq!(
            lines(&before, &after),
            ["orders-0, orders-1, orders-2 and 6 more: the leader is node 2 now (it was node 1)"]
        );
        assert_eq!(
            lines(&after, &snapshot(&[1, 2], &[-1; 9], None)),
            ["orders-0, orders-1, orders-2 and 6 more: offline, no leader (it was node 2)"]
        );
    }
}
