//! AssignReplicasToDirs: records the log directory of each replica (KIP-858).

use std::collections::BTreeSet;

use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::assign_replicas_to_dirs_request::AssignReplicasToDirsRequest;
use ottla_protocol::messages::assign_replicas_to_dirs_response::{
    AssignReplicasToDirsResponse, DirectoryData, PartitionData, TopicData,
};
use uuid::Uuid;

use super::{ChangeBuilder, Decision, Record, View};
use crate::image::directory::LOST;

impl View<'_> {
    /// Handles AssignReplicasToDirs. A replica in an offline directory immediately loses leadership and
    /// leaves the ISR.
    pub fn assign_replicas_to_dirs(
        &self,
        request: &AssignReplicasToDirsRequest,
    ) -> Decision<AssignReplicasToDirsResponse> {
        let reject = |code: ErrorCode| {
            Decision::read(AssignReplicasToDirsResponse {
                error_code: code.code(),
                ..AssignReplicasToDirsResponse::default()
            })
        };
        if !self.image.metadata_version().has_directories() {
            return reject(ErrorCode::UnsupportedVersion);
        }
        let id = request.broker_id;
        if let Err(error) = self.check_broker_epoch(id, request.broker_epoch) {
            return reject(error.code);
        }
        let Some(broker) = self.image.broker(id) else {
            return reject(ErrorCode::BrokerIdNotRegistered);
        };
        let mut records = Vec::new();
        let mut stranded = BTreeSet::new();
        let mut directories = Vec::new();
        for directory in &request.directories {
            let online = broker.has_online_dir(directory.id);
            let mut topics = Vec::new();
            for topic in &directory.topics {
                let mut partitions = Vec::new();
                for partition in &topic.partitions {
                    let index = partition.partition_index;
                    let result = self.assign(id, directory.id, topic.topic_id, index);
                    let error_code = match result {
                        Ok(record) => {
                            records.extend(record);
                            if !online {
                                stranded.insert((topic.topic_id, index, directory.id == LOST));
                            }
                            0
                        }
                        Err(code) => code.code(),
                    };
                    partitions.push(PartitionData { partition_index: index, error_code });
                }
                topics.push(TopicData { topic_id: topic.topic_id, partitions });
            }
            directories.push(DirectoryData { id: directory.id, topics });
        }
        for (topic_id, index, is_lost) in stranded {
            records.extend(self.leave_partition(id, topic_id, index, is_lost));
        }
        let response =
            AssignReplicasToDirsResponse { directories, ..AssignReplicasToDirsResponse::default() };
        Decision::of(records, response)
    }

    fn assign(
        &self,
        broker: i32,
        directory: Uuid,
        topic_id: Uuid,
        index: i32,
    ) -> Result<Option<Record>, ErrorCode> {
        let topic = self.image.topics.by_id(topic_id).ok_or(ErrorCode::UnknownTopicId)?;
        let partition = topic.partition(index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        if !partition.replicas.contains(&broker) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        Ok(ChangeBuilder::new(*self, topic, index, partition).directory(broker, directory).build())
    }

    /// Takes a broker out of one partition's leadership and ISR.
    fn leave_partition(&self, broker: i32, topic_id: Uuid, index: i32, is_lost: bool) -> Option<Record> {
        let topic = self.image.topics.by_id(topic_id)?;
        let partition = topic.partition(index)?;
        let image = self.image;
        let isr = partition.isr.iter().copied().filter(|&member| member != broker).collect();
        let active = move |other| other != broker && image.is_active(other);
        let mut builder = ChangeBuilder::new(*self, topic, index, partition)
            .acceptable(active)
            .isr(isr)
            .election(self.automatic_election(topic, partition, active));
        // Beside another leader, a replica without its log would otherwise stay in the ELR until the ISR has recovered, which
        // may need that very replica.
        if partition.has_leader() && partition.leader != broker && is_lost {
            builder = builder.unclean_shutdown(broker);
        }
        builder.build()
    }
}
