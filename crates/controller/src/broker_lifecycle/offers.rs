//! Moves leadership off a full or stalled disk to an in-sync replica on a healthy one, so that producers can continue.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_metadata::Image;
use ottla_metadata::decide::MOVE_LEADER_ELECTION;
use ottla_protocol::messages::ElectLeadersRequest;
use ottla_protocol::messages::elect_leaders_request::TopicPartitions;
use tracing::{debug, info};

use super::ControllerHost;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The most partitions in one ElectLeaders request.
const MAX_PARTITIONS: usize = 1_000;

/// Requests new leaders for the partitions on full or stalled disks that have an eligible replica.
pub(crate) fn move_leadership(controller: &ControllerHost) {
    let replicas = &controller.replicas;
    let image = replicas.image();
    let mut topics: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    let mut count = 0;
    let is_unusable: Vec<bool> =
        replicas.dirs().iter().map(|dir| dir.is_full() || dir.is_stalled()).collect();
    for partition in replicas.partitions().all() {
        if count < MAX_PARTITIONS
            && is_unusable[partition.dir()]
            && has_other(&image, replicas.node_id(), (partition.topic(), partition.index()))
        {
            count += 1;
            topics.entry(partition.topic().to_owned()).or_default().push(partition.index());
        }
    }
    if topics.is_empty() {
        return;
    }
    let topics = topics.into_iter().map(|(topic, partitions)| TopicPartitions { topic, partitions });
    let request = ElectLeadersRequest {
        election_type: MOVE_LEADER_ELECTION,
        topic_partitions: Some(topics.collect()),
        timeout_ms: REQUEST_TIMEOUT.as_millis() as i32,
    };
    let pending = controller.send_to_controller(request, REQUEST_TIMEOUT);
    controller.channel().spawn(async move {
        match pending.await {
            Ok(response) if response.error_code == 0 => {
                let results =
                    response.replica_election_results.iter().flat_map(|topic| &topic.partition_result);
                let moved = results.filter(|result| result.error_code == 0).count();
                if moved > 0 {
                    info!("moved the leadership of {moved} partitions away from a full or stalled disk");
                }
            }
            // Apache Kafka's controller rejects this election type. Producers then wait for free space.
            Ok(response) => {
                let error = ottla_protocol::ErrorCode::from_i16(response.error_code);
                let error = error.map_or("an unknown error", ottla_protocol::ErrorCode::name);
                debug!("failed to move leadership away from a full or stalled disk: {error}");
            }
            Err(why) => debug!("failed to move leadership away from a full or stalled disk: {why}"),
        }
    });
}

/// Returns whether `own` leads the partition and another in-sync replica is on a disk that accepts writes.
fn has_other(image: &Image, own: i32, (topic, index): (&str, i32)) -> bool {
    let Some(partition) = image.partition(topic, index).filter(|partition| partition.leader == own) else {
        return false;
    };
    partition.isr.iter().any(|&id| {
        let Some(broker) = image.broker(id).filter(|broker| id != own && !broker.fenced) else {
            return false;
        };
        // Before metadata.version 30, brokers do not report full disks, so leadership could cycle between
        // them.
        let Some(cordoned) = &broker.cordoned else { return false };
        partition.directory(id).is_none_or(|directory| !cordoned.contains(&directory))
    })
}
