//! Protects the schema registry's topic. Without it, stored records cannot be decoded, and their IDs would be given to other
//! schemas.

use ottla_base::import::{Phase, TopicChange};
use ottla_protocol::error_code::ErrorCode;

use super::configs::config_record;
use super::{ApiError, Record, View};
use crate::image::config::ConfigResource;

/// The cluster-wide setting that the registry writes once its topic has records: `TOPIC/TOPIC_ID/OFFSET`.
pub(super) const CHECKPOINT_KEY: &str = "ottla.schema.registry.checkpoint";

impl View<'_> {
    pub(super) fn has_schemas(&self, topic: &str) -> bool {
        let checkpoint = self.image.configs.get(&ConfigResource::cluster(), CHECKPOINT_KEY);
        checkpoint.is_some_and(|text| text.split('/').next() == Some(topic))
    }

    /// Rejects `action` on the topic that the checkpoint names.
    pub(super) fn check_unneeded_by_registry(&self, topic: &str, action: &str) -> Result<(), ApiError> {
        if !self.has_schemas(topic) {
            return Ok(());
        }
        let message = format!(
            "Cannot {action} {topic}, because the schema registry keeps the schemas of stored records in it. To give them \
             up, first run kafka-configs --alter --entity-type brokers --entity-default --delete-config {CHECKPOINT_KEY}."
        );
        Err(ApiError::new(ErrorCode::PolicyViolation, message))
    }

    /// Checks the change of one setting of an existing topic.
    pub(super) fn check_registry_setting(
        &self,
        topic: &str,
        key: &str,
        value: Option<&str>,
    ) -> Result<(), ApiError> {
        if key != "cleanup.policy" || value.is_some_and(|value| value.trim() == "compact") {
            return Ok(());
        }
        self.check_unneeded_by_registry(topic, "let retention delete the records of")
    }

    /// Returns the record that removes the checkpoint when a failback begins, which shortens the log on purpose. A restore
    /// keeps it, so that the registry notices a backup that is too old.
    pub(super) fn outdated_checkpoint(&self, topic: &str, change: &TopicChange) -> Option<Record> {
        let to = change.to.as_ref()?;
        (to.phase == Phase::Truncating && to.owner.starts_with("mirror.") && self.has_schemas(topic))
            .then(|| config_record(&ConfigResource::cluster(), (CHECKPOINT_KEY.to_owned(), None)))
    }
}
