//! Reports each replica's log directory with AssignReplicasToDirs (KIP-858, Kafka's `AssignmentsManager`), so
//! that the controller knows which replicas go offline when a directory fails.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_controller::{DamagedLog, LocalBroker};
use ottla_log::PartitionDir;
use ottla_metadata::Image;
use ottla_metadata::image::directory::LOST;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::AssignReplicasToDirsRequest;
use ottla_protocol::messages::assign_replicas_to_dirs_request::{DirectoryData, PartitionData, TopicData};
use tracing::{info, warn};
use uuid::Uuid;

use super::ControllerHost;
use super::channel::Channel;
use crate::partition::Partition;
use crate::partition::ReplicaManager;

/// How long a background request is retried.
const RETRY_TIMEOUT: Duration = Duration::from_secs(120);

/// The timeout of a blocking request.
const BLOCKING_TIMEOUT: Duration = Duration::from_secs(5);

/// A topic id and partition index.
type Replica = (Uuid, i32);

/// Builds a request for the replicas whose directory differs from the one in the metadata. Returns `None` if
/// there are none. The directory of a damaged replica counts as lost while another replica can take its place.
pub(super) fn missing(
    manager: &ReplicaManager,
    image: &Image,
    replicas: impl Iterator<Item = Replica>,
) -> Option<AssignReplicasToDirsRequest> {
    let (own, broker_epoch) = (manager.node_id(), manager.lifecycle().broker_epoch());
    // Older metadata versions do not record directories.
    if broker_epoch < 0 || !image.metadata_version().has_directories() {
        return None;
    }
    let directory_of = |&(topic, index): &Replica| {
        let topic = image.topics.by_id(topic)?;
        let state = topic.partition(index)?;
        let Some(partition) = manager.partitions().by_id(topic.id, index) else {
            // A log that failed to open before the broker had registered could not be reported then.
            let name = PartitionDir::current(&*topic.name, index);
            let is_damaged = manager.dirs().iter().any(|dir| dir.is_damaged(&name));
            return (is_damaged && LocalBroker::damaged_log(own, state) == DamagedLog::ReportLost)
                .then_some(LOST);
        };
        let is_withdrawn = partition.is_withdrawn(state);
        Some(if is_withdrawn { LOST } else { manager.dirs()[partition.recorded_dir()].id() })
    };
    let recorded = |&(topic, index): &Replica| image.topics.by_id(topic)?.partition(index)?.directory(own);
    let misplaced = replicas.filter_map(|replica| {
        let directory = directory_of(&replica)?;
        (recorded(&replica)? != directory).then_some((directory, replica))
    });
    request(own, broker_epoch, misplaced)
}

/// Assigns a replica to its current or future directory. Blocks until the controller responds.
pub(crate) fn assign_directory(
    controller: &ControllerHost,
    partition: &Partition,
    directory: Uuid,
) -> Result<(), String> {
    let manager = &controller.replicas;
    if !manager.image().metadata_version().has_directories() {
        return Ok(());
    }
    let (own, epoch) = (manager.node_id(), manager.lifecycle().broker_epoch());
    let replica = (partition.topic_id(), partition.index());
    let Some(request) = request(own, epoch, std::iter::once((directory, replica))) else { return Ok(()) };
    let response = controller.channel.request_blocking(request, BLOCKING_TIMEOUT);
    let response = response.map_err(|error| error.to_string())?;
    let of_partition =
        response.directories.iter().flat_map(|dir| &dir.topics).flat_map(|topic| &topic.partitions);
    let mut codes =
        std::iter::once(response.error_code).chain(of_partition.map(|partition| partition.error_code));
    match codes.find(|code| *code != 0) {
        None => Ok(()),
        Some(code) => Err(ErrorCode::from_i16(code).map_or("an unknown error", ErrorCode::name).to_owned()),
    }
}

impl ControllerHost {
    /// Reports a replica's directory as lost, so that the controller elects another replica and not this one.
    pub(crate) fn report_lost(&self, image: &Image, replica: Replica) {
        let (own, epoch) = (self.replicas.node_id(), self.replicas.lifecycle().broker_epoch());
        let lost = std::iter::once((LOST, replica));
        if let Some(request) =
            request(own, epoch, lost).filter(|_| image.metadata_version().has_directories())
        {
            send_in_background(&self.channel, request);
        }
    }

    /// Reports the directory of a replica that was opened only after its image had been published, or whose damage has
    /// changed.
    pub(crate) fn report_directory(&self, image: &Image, replica: Replica) {
        if let Some(request) = missing(&self.replicas, image, std::iter::once(replica)) {
            send_in_background(&self.channel, request);
        }
    }
}

/// Groups replicas by directory and topic.
fn request(
    broker_id: i32,
    broker_epoch: i64,
    misplaced: impl Iterator<Item = (Uuid, Replica)>,
) -> Option<AssignReplicasToDirsRequest> {
    let mut directories: BTreeMap<Uuid, BTreeMap<Uuid, Vec<PartitionData>>> = BTreeMap::new();
    for (directory, (topic, partition_index)) in misplaced {
        let partitions = directories.entry(directory).or_default().entry(topic).or_default();
        partitions.push(PartitionData { partition_index });
    }
    if directories.is_empty() {
        return None;
    }
    let topics = |topics: BTreeMap<Uuid, Vec<PartitionData>>| {
        topics.into_iter().map(|(topic_id, partitions)| TopicData { topic_id, partitions }).collect()
    };
    let directories =
        directories.into_iter().map(|(id, of_topics)| DirectoryData { id, topics: topics(of_topics) });
    Some(AssignReplicasToDirsRequest { broker_id, broker_epoch, directories: directories.collect() })
}

/// Sends the request in the background and logs the result.
pub(super) fn send_in_background(channel: &Channel, request: AssignReplicasToDirsRequest) {
    let count: usize =
        request.directories.iter().flat_map(|d| &d.topics).map(|topic| topic.partitions.len()).sum();
    let result = channel.request(request, RETRY_TIMEOUT);
    channel.spawn(async move {
        match result.await {
            Ok(response) if response.error_code != 0 => {
                let error =
                    ErrorCode::from_i16(response.error_code).map_or("an unknown error", ErrorCode::name);
                warn!("AssignReplicasToDirs failed for {count} replicas: {error}");
            }
            Ok(_) => info!("reported the log directories of {count} replicas to the controller"),
            Err(error) => warn!("AssignReplicasToDirs failed for {count} replicas: {error}"),
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_are_grouped_by_directory_and_topic() {
        let [a, b, t, u] = [1, 2, 3, 4].map(Uuid::from_u128);
        assert_eq!(request(1, 5, std::iter::empty()), None);
        let misplaced = [(b, (t, 0)), (a, (t, 1)), (b, (u, 0)), (b, (t, 2))];
        let request = request(1, 5, misplaced.into_iter()).unwrap();
        assert_eq!((request.broker_id, request.broker_epoch), (1, 5));
        let flat: Vec<(Uuid, Uuid, Vec<i32>)> = request
            .directories
            .iter()
            .flat_map(|d| {
                let indexes =
                    |topic: &TopicData| topic.partitions.iter().map(|p| p.partition_index).collect();
                d.topics.iter().map(move |topic| (d.id, topic.topic_id, indexes(topic)))
            })
            .collect();
        assert_eq!(flat, [(a, t, vec![1]), (b, t, vec![0, 2]), (b, u, vec![0])]);
    }
}
