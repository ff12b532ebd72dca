//! Enforces `ottla.topics.max.bytes`, a size limit across all topics of a node, by deleting the oldest
//! segments. Only topics that already have time or size retention are affected. Tiered topics give up only
//! segments that are uploaded, and do so on a low disk too.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use tracing::{error, info};

use crate::lifecycle::clock::wall_ms;
use crate::partition::ReplicaManager;

const MIN_FREED_BYTES: u64 = 4 << 30;

/// A deletable segment: its largest timestamp and its size.
type Segment = (i64, u32);

/// Deletes segments until the node is within the limit, if one is set.
pub(crate) fn keep(replicas: &ReplicaManager) {
    let Ok(budget) = u64::try_from(replicas.config().settings().long("ottla.topics.max.bytes")) else {
        return;
    };
    let mut all = replicas.partitions().all();
    all.retain(|partition| !replicas.dirs()[partition.dir()].is_unresponsive());
    let used: u64 = all.iter().map(|partition| partition.size_bytes()).sum();
    let Some(surplus) = used.checked_sub(budget).filter(|surplus| *surplus > 0) else { return };
    let logs: Vec<Vec<Segment>> = all.iter().map(|partition| partition.deletable_segments()).collect();
    for (partition, count) in all.iter().zip(plan(surplus, &logs)).filter(|(_, count)| *count > 0) {
        match partition.delete_oldest(count, wall_ms()) {
            Ok(deleted) => info!(
                "deleted the oldest {deleted} segments of {partition:?}: the node's topics had {surplus} bytes more than \
                 ottla.topics.max.bytes={budget}"
            ),
            Err(error) => error!("failed to delete the oldest segments of {partition:?}: {error}"),
        }
    }
}

/// Deletes the older quarter of a log directory's uploaded segments, or [`MIN_FREED_BYTES`] of them if that is more. The
/// disk space monitor repeats this until the disk is no longer low.
pub(crate) fn free_uploaded(replicas: &ReplicaManager, dir: usize) {
    let Some(tier) = replicas.brokers().tier() else { return };
    tier.confirm_store();
    let mut tiered = replicas.partitions().in_dir(dir);
    tiered.retain(|partition| partition.is_tiered());
    let logs: Vec<Vec<Segment>> = tiered.iter().map(|partition| partition.deletable_segments()).collect();
    let uploaded: u64 = logs.iter().flatten().map(|(_, size)| u64::from(*size)).sum();
    let counts = plan((uploaded / 4).max(MIN_FREED_BYTES), &logs);
    for (partition, count) in tiered.iter().zip(counts).filter(|(_, count)| *count > 0) {
        match partition.delete_uploaded(count, wall_ms()) {
            Ok(0) => {}
            Ok(deleted) => {
                info!("deleted {deleted} uploaded segments of {partition:?} because its disk is low")
            }
            Err(error) => error!("failed to delete the uploaded segments of {partition:?}: {error}"),
        }
    }
}

/// Returns how many segments to delete from each log to free `surplus` bytes, oldest first across all logs.
fn plan(surplus: u64, logs: &[Vec<Segment>]) -> Vec<usize> {
    let mut counts = vec![0; logs.len()];
    let first = |at: usize, log: &Vec<Segment>| log.first().map(|(time, _)| Reverse((*time, at)));
    let mut oldest: BinaryHeap<_> = logs.iter().enumerate().filter_map(|(at, log)| first(at, log)).collect();
    let mut left = surplus;
    while left > 0
        && let Some(Reverse((_, at))) = oldest.pop()
    {
        left = left.saturating_sub(logs[at][counts[at]].1.into());
        counts[at] += 1;
        oldest.extend(logs[at].get(counts[at]).map(|(time, _)| Reverse((*time, at))));
    }
    counts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_of_all_go_and_no_more_than_needed() {
        let logs = [vec![(10, 100), (40, 100)], vec![], vec![(20, 100), (30, 100), (50, 100)]];
        assert_eq!(plan(1, &logs), [1, 0, 0]);
        assert_eq!(plan(300, &logs), [1, 0, 2]);
        assert_eq!(plan(301, &logs), [2, 0, 2]);
        assert_eq!(plan(9_999, &logs), [2, 0, 3], "undeletable segments stay even over the budget");
    }
}
