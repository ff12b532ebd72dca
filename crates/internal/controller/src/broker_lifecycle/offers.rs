//! Offers the leaderships of a full or stalled disk to in-sync replicas on healthy ones, so that producers can continue.

use ottla_metadata::Image;
use ottla_metadata::decide::MOVE_LEADER_ELECTION;
use ottla_metadata::image::Partition;
use ottla_protocol::messages::elect_leaders_request::TopicPartitions;
use ottla_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};
use tracing::{debug, info};
use uuid::Uuid;

use super::LifecycleHost;

const TIMEOUT_MS: i32 = 5_000;
/// The most partitions in one request.
const MAX_PARTITIONS: usize = 1_000;

/// Requests new leaders for the partitions that broker `own` leads in `dirs`, if any has an eligible replica. A partition stays
/// while its successor could lack acknowledged records.
pub(super) fn request(host: &impl LifecycleHost, own: i32, dirs: &[Uuid]) -> Option<ElectLeadersRequest> {
    let image = host.image();
    let offered = image.partitions().filter(|(topic, index, partition)| {
        partition.leader == own
            && partition.directory(own).is_some_and(|dir| dirs.contains(&dir))
            && has_successor(image, partition)
            && !host.has_unreplicated_acks(topic.id, *index)
    });
    let mut topics: Vec<TopicPartitions> = Vec::new();
    // The image lists partitions grouped by topic.
    for (topic, index, _) in offered.take(MAX_PARTITIONS) {
        match topics.last_mut().filter(|last| *last.topic == *topic.name) {
            Some(last) => last.partitions.push(index),
            None => topics.push(TopicPartitions { topic: topic.name.to_string(), partitions: vec![index] }),
        }
    }
    (!topics.is_empty()).then_some(ElectLeadersRequest {
        election_type: MOVE_LEADER_ELECTION,
        topic_partitions: Some(topics),
        timeout_ms: TIMEOUT_MS,
    })
}

/// Returns whether another in-sync replica is on a disk that accepts writes.
fn has_successor(image: &Image, partition: &Partition) -> bool {
    partition.isr.iter().any(|&id| {
        let Some(broker) = image.broker(id).filter(|broker| id != partition.leader && !broker.fenced) else {
            return false;
        };
        // Before metadata.version 30, brokers do not report full disks, so leadership could cycle between them.
        let Some(cordoned) = &broker.cordoned else { return false };
        partition.directory(id).is_none_or(|directory| !cordoned.contains(&directory))
    })
}

pub(super) fn log_outcome(response: &ElectLeadersResponse) {
    // Apache Kafka's controller rejects this election type. Producers then wait for the disk.
    if let Some(error) = super::error_of(response.error_code) {
        return debug!("failed to move leadership away from a full or stalled disk: {}", error.name());
    }
    let results = response.replica_election_results.iter().flat_map(|topic| &topic.partition_result);
    let moved = results.filter(|result| result.error_code == 0).count();
    if moved > 0 {
        info!("moved the leadership of {moved} partitions away from a full or stalled disk");
    }
}
