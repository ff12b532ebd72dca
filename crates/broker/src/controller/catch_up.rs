//! The last step of a controlled shutdown: the followers that can still be elected fetch what their leaders have.
//!
//! A broker stays in the ISRs if the quorum stops with it, and may otherwise stay in the ELRs. If it then restarts before a
//! leader does, the records that it lacks are lost, although they may have been acknowledged with `acks=1`.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use ottla_log::disk_space::Level;
use ottla_protocol::messages::ListOffsetsRequest;
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::info;

use super::broker_liveness::connect;
use crate::partition::{Partition, ReplicaManager};

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The retries cover a leader change. They are few, because without a quorum two brokers may never agree on a leader.
const MAX_ATTEMPTS: usize = 10;
/// The timestamp for which ListOffsets returns the log end offset to a replica.
const LATEST: i64 = -1;

/// The partitions that one leader has, with their leader epochs, by topic and index.
type Followed = HashMap<String, BTreeMap<i32, (Arc<Partition>, i32)>>;

/// Completes when each of those followers has reached its leader's present log end offset, or cannot fetch from it.
pub(super) async fn with_leaders(replicas: &Arc<ReplicaManager>) {
    let mut pending = replicas.partitions().all();
    for _ in 0..MAX_ATTEMPTS {
        let mut by_leader: HashMap<i32, Followed> = HashMap::new();
        for partition in pending {
            if let Some((leader, epoch)) = leader_of(replicas, &partition) {
                let topic =
                    by_leader.entry(leader).or_default().entry(partition.topic().to_owned()).or_default();
                topic.insert(partition.index(), (partition, epoch));
            }
        }
        if by_leader.is_empty() {
            return;
        }
        let mut waits = JoinSet::new();
        for (leader, mut followed) in by_leader {
            let replicas = replicas.clone();
            waits.spawn(async move {
                with_leader(&replicas, leader, &mut followed).await;
                followed.into_values().flat_map(BTreeMap::into_values).map(|(partition, _)| partition)
            });
        }
        pending = waits.join_all().await.into_iter().flatten().collect();
        // This also lets the next fetch report the progress, for which a stopping leader waits.
        sleep(POLL_INTERVAL).await;
    }
    if !pending.is_empty() {
        info!(
            "stopping without the log end offsets of {} partitions: their leaders are unavailable",
            pending.len()
        );
    }
}

/// Returns the leader and leader epoch of a follower that may be elected, and can append.
fn leader_of(replicas: &ReplicaManager, partition: &Partition) -> Option<(i32, i32)> {
    let (dir, brokers) = (&replicas.dirs()[partition.dir()], replicas.brokers());
    let can_append = dir.is_online() && dir.log().level() < Level::Hold && brokers.has_current_metadata();
    partition.following().filter(|(_, epoch)| {
        can_append && brokers.is_electable(partition.topic_id(), partition.index(), *epoch) != Some(false)
    })
}

/// Waits for the partitions of one leader, and removes those that have caught up.
async fn with_leader(replicas: &ReplicaManager, leader: i32, followed: &mut Followed) {
    let Ok(connection) = connect(replicas, leader, "broker", "shutdown").await else { return };
    let mut request = ListOffsetsRequest { replica_id: replicas.node_id(), ..Default::default() };
    for (name, partitions) in &*followed {
        let partitions = partitions.iter().map(|(index, (_, epoch))| ListOffsetsPartition {
            partition_index: *index,
            current_leader_epoch: *epoch,
            timestamp: LATEST,
        });
        request.topics.push(ListOffsetsTopic { name: name.clone(), partitions: partitions.collect() });
    }
    let Ok(response) = connection.call(&request).await else { return };
    for topic in &response.topics {
        let Some(partitions) = followed.get_mut(&topic.name) else { continue };
        for end in topic.partitions.iter().filter(|it| it.error_code == 0) {
            while let Some((partition, epoch)) = partitions.get(&end.partition_index) {
                if partition.log_end() >= end.offset {
                    partitions.remove(&end.partition_index);
                } else if connection.is_closed() || leader_of(replicas, partition) != Some((leader, *epoch)) {
                    break;
                } else {
                    sleep(POLL_INTERVAL).await;
                }
            }
        }
    }
}
