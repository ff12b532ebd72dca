//! Creates `__remote_log_metadata`, and warns if it is at risk.

use std::time::Duration;

use ottla_config::TieredConfig;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_tiering::METADATA_TOPIC;
use tracing::{info, warn};

use super::{RemoteLogMetadata, TIMEOUT};
use crate::controller::ControllerHost;
use crate::tier::peers::{check, only};

const REPLICATION_FACTOR: usize = 3;
const CREATE_BACKOFF: Duration = Duration::from_secs(2);
/// The key of a failure that concerns no single partition.
const WHOLE_TOPIC: i32 = -1;

impl RemoteLogMetadata {
    pub(super) async fn create_topic_when_needed(&self, controller: &ControllerHost, config: &TieredConfig) {
        loop {
            self.is_needed.notified().await;
            while self.routes().is_none() {
                let failure = self.create_topic(controller, config).await.err();
                if let Some(why) =
                    failure.as_ref().filter(|_| !self.failures.lock().contains_key(&WHOLE_TOPIC))
                {
                    warn!(
                        "failed to create {METADATA_TOPIC}: {why}; nothing is uploaded until a retry succeeds"
                    );
                }
                self.set_failure(WHOLE_TOPIC, failure);
                tokio::time::sleep(CREATE_BACKOFF).await;
            }
            self.set_failure(WHOLE_TOPIC, None);
        }
    }

    async fn create_topic(&self, controller: &ControllerHost, config: &TieredConfig) -> Result<(), String> {
        let replicas = config.metadata_replication_factor.unwrap_or(self.safe_replication_factor() as i16);
        let configs = [
            ("cleanup.policy", "delete".to_owned()),
            ("retention.ms", config.metadata_retention_ms.to_string()),
            ("retention.bytes", "-1".to_owned()),
            ("remote.storage.enable", "false".to_owned()),
            ("min.insync.replicas", config.metadata_min_isr.unwrap_or(replicas.min(2)).to_string()),
            ("unclean.leader.election.enable", "false".to_owned()),
            // Local segments are deleted on the strength of these records, so a power loss must not take them back.
            ("flush.messages", "1".to_owned()),
        ];
        let topic = CreatableTopic {
            name: METADATA_TOPIC.to_owned(),
            num_partitions: config.metadata_partitions,
            replication_factor: replicas,
            assignments: Vec::new(),
            configs: configs
                .map(|(name, value)| CreatableTopicConfig { name: name.to_owned(), value: Some(value) })
                .into(),
        };
        let result =
            only(controller.create_own_topics(vec![topic]).await.map_err(|error| error.to_string())?.topics)?;
        if result.error_code != ErrorCode::TopicAlreadyExists.code() {
            check("CreateTopics", result.error_code).map_err(|code| result.error_message.unwrap_or(code))?;
            info!("created {METADATA_TOPIC} with replication factor {replicas}");
        }
        Ok(())
    }

    fn safe_replication_factor(&self) -> usize {
        self.replicas.image().brokers.len().clamp(1, REPLICATION_FACTOR)
    }

    pub(in crate::tier) fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if let Some((_, why)) = self.failures.lock().values().find(|(since, _)| since.elapsed() >= TIMEOUT) {
            warnings.push(format!(
                "{METADATA_TOPIC} is unavailable: {why}; tiered topics keep their local segments meanwhile"
            ));
        }
        let (image, safe) = (self.replicas.image(), self.safe_replication_factor());
        if image
            .topics
            .by_name(METADATA_TOPIC)
            .is_some_and(|topic| topic.partitions.values().any(|it| it.replicas.len() < safe))
        {
            warnings.push(format!(
                "{METADATA_TOPIC} has fewer than {safe} replicas, and remote segments cannot be found without it; raise its replication factor with `ottla topic set-rf`"
            ));
        }
        warnings
    }
}
