//! Computes the replica assignment for a new replication factor. No I/O.

use ottla_base::sort::StableSort;
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;

/// Returns each partition with its new replicas. Keeps the leader and in-sync replicas first, and adds the brokers with the
/// fewest replicas of this topic.
pub(in crate::native) fn place(
    topic: &MetadataResponseTopic,
    brokers: &[i32],
    replication_factor: usize,
) -> Result<Vec<(i32, Vec<i32>)>, String> {
    if replication_factor == 0 || replication_factor > brokers.len() {
        return Err(format!("{replication_factor} replicas need as many brokers; {} are up", brokers.len()));
    }
    let mut load: Vec<(usize, i32)> = brokers.iter().map(|id| (0, *id)).collect();
    for id in topic.partitions.iter().flat_map(|partition| &partition.replica_nodes) {
        if let Some(entry) = load.iter_mut().find(|(_, broker)| broker == id) {
            entry.0 += 1;
        }
    }
    let mut out = Vec::new();
    for partition in &topic.partitions {
        let mut replicas = partition.replica_nodes.clone();
        // Order: leader, in-sync replicas, others. Replicas are dropped from the end.
        replicas.stable_sort_by_key(|id| (*id != partition.leader_id, !partition.isr_nodes.contains(id)));
        for gone in replicas.drain(replication_factor.min(replicas.len())..) {
            if let Some(entry) = load.iter_mut().find(|(_, broker)| *broker == gone) {
                entry.0 -= 1;
            }
        }
        while replicas.len() < replication_factor {
            let least = load.iter_mut().filter(|(_, id)| !replicas.contains(id)).min();
            let least = least.ok_or("not enough brokers")?;
            least.0 += 1;
            replicas.push(least.1);
        }
        out.push((partition.partition_index, replicas));
    }
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::super::show::tests::topic;
    use super::*;

    fn placed(topic: &MetadataResponseTopic, brokers: &[i32], replication_factor: usize) -> Vec<Vec<i32>> {
        place(topic, brokers, replication_factor).unwrap().into_iter().map(|(_, replicas)| replicas).collect()
    }

    #[test]
    fn added_replicas_are_spread_and_removal_keeps_the_leader_and_isr() {
        let one = topic(&[(1, &[1], &[1]), (1, &[1], &[1])]);
        assert_eq!(placed(&one, &[1, 2, 3], 2), [[1, 2], [1, 3]]);
        let three = topic(&[(3, &[1, 2, 3], &[3, 2])]);
        assert_eq!(placed(&three, &[1, 2, 3], 2), [[3, 2]]);
        assert!(place(&one, &[1, 2], 3).is_err());
        assert!(place(&one, &[1, 2], 0).is_err());
    }
}
