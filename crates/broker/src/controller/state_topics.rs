//! Creates the internal topics whose leaders must be Ottla's brokers, because they run a service for their partitions.

use ottla_metadata::features::IMPORT;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use tracing::info;

use super::ControllerHost;
use crate::partition::ReplicaManager;

impl ControllerHost {
    /// Creates a topic with the replication of the coordinators' topics, unless it exists. The error is the reason.
    pub(crate) async fn create_state_topic(
        &self,
        replicas: &ReplicaManager,
        (name, purpose): (&str, &str),
        partitions: i32,
        configs: &[(&str, &str)],
    ) -> Result<(), String> {
        let replication_factor = replicas.static_config().groups.offsets_replication_factor;
        let common = [
            ("compression.type", "producer"),
            ("min.insync.replicas", if replication_factor >= 3 { "2" } else { "1" }),
            ("unclean.leader.election.enable", "false"),
        ];
        let config = |(name, value): &(&str, &str)| CreatableTopicConfig {
            name: (*name).to_owned(),
            value: Some((*value).to_owned()),
        };
        let mut topic = CreatableTopic {
            name: name.to_owned(),
            num_partitions: partitions,
            replication_factor,
            assignments: Vec::new(),
            configs: configs.iter().chain(&common).map(config).collect(),
        };
        let image = replicas.image();
        let own: Vec<i32> = image
            .brokers
            .iter()
            .filter(|(_, it)| it.features.contains_key(IMPORT))
            .map(|(id, _)| *id)
            .collect();
        if (replication_factor as usize..image.brokers.len()).contains(&own.len()) {
            let assignment = |partition_index: i32| {
                let broker_ids = own
                    .iter()
                    .copied()
                    .cycle()
                    .skip(partition_index as usize)
                    .take(replication_factor as usize)
                    .collect();
                CreatableReplicaAssignment { partition_index, broker_ids }
            };
            topic = CreatableTopic {
                num_partitions: -1,
                replication_factor: -1,
                assignments: (0..partitions).map(assignment).collect(),
                ..topic
            };
        }
        let response = self
            .create_own_topics(vec![topic])
            .await
            .map_err(|why| format!("failed to create {name}: {why}"))?;
        let result = response.topics.into_iter().next().unwrap_or_default();
        let remedy = match ErrorCode::from_i16(result.error_code) {
            Some(ErrorCode::TopicAlreadyExists) => return Ok(()),
            Some(ErrorCode::None) => {
                info!("created {name} for {purpose}, with replication factor {replication_factor}");
                return Ok(());
            }
            Some(ErrorCode::InvalidReplicationFactor) => {
                "; start more brokers, or lower offsets.topic.replication.factor"
            }
            Some(ErrorCode::TopicAuthorizationFailed) => "; allow the nodes' principal Create on the topic",
            _ => "",
        };
        Err(format!(
            "failed to create {name}: {}{remedy}",
            result.error_message.unwrap_or_default().trim_end_matches('.')
        ))
    }
}
