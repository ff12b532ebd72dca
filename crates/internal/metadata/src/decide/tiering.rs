//! Protects `__remote_log_metadata`, without which no remote segment can be found, and keeps internal topics out of tiered
//! storage.

use ottla_protocol::error_code::ErrorCode;

use super::{ApiError, View};
use crate::image::config::{ConfigMap, ConfigResource, TOPIC, UNCLEAN_LEADER_ELECTION};

const METADATA_TOPIC: &str = "__remote_log_metadata";
const REMOTE_STORAGE_ENABLE: &str = "remote.storage.enable";
/// Brokers read these from their disks before they can read the store.
pub(super) const NEVER_TIERED: [&str; 4] =
    [METADATA_TOPIC, "__consumer_offsets", "__transaction_state", "__share_group_state"];
/// The only value to which each of these settings of the metadata topic may change.
const SAFE_VALUES: [(&str, &str); 4] = [
    ("retention.ms", "-1"),
    ("retention.bytes", "-1"),
    ("cleanup.policy", "delete"),
    (UNCLEAN_LEADER_ELECTION, "false"),
];

fn is(value: Option<&str>, expected: &str) -> bool {
    value.is_some_and(|value| value.trim().eq_ignore_ascii_case(expected))
}

impl View<'_> {
    /// Rejects `action` on the metadata topic while any topic is tiered.
    pub(super) fn check_unneeded_by_tiering(&self, topic: &str, action: &str) -> Result<(), ApiError> {
        let is_tiered = |(resource, configs): (&ConfigResource, &std::sync::Arc<ConfigMap>)| {
            resource.kind == TOPIC
                && !NEVER_TIERED.contains(&&*resource.name)
                && is(configs.get(REMOTE_STORAGE_ENABLE).map(String::as_str), "true")
        };
        if topic != METADATA_TOPIC || !self.image.configs.iter().any(is_tiered) {
            return Ok(());
        }
        let message = format!(
            "Cannot {action} {METADATA_TOPIC}, because the remote segments of tiered topics could no longer be found. \
             Delete those topics or disable their tiering first."
        );
        Err(ApiError::new(ErrorCode::PolicyViolation, message))
    }
}

/// Checks the change of one setting of a topic. A new metadata topic has the settings of the broker that creates it.
pub(super) fn check_setting(
    topic: &str,
    key: &str,
    value: Option<&str>,
    exists: bool,
) -> Result<(), ApiError> {
    let message = if key == REMOTE_STORAGE_ENABLE && is(value, "true") && NEVER_TIERED.contains(&topic) {
        format!("The internal topic {topic} cannot be tiered, because brokers must read it from their disks.")
    } else if let Some((_, safe)) = SAFE_VALUES.iter().find(|(known, safe)| *known == key && !is(value, safe))
        && exists
        && topic == METADATA_TOPIC
    {
        format!(
            "{key} of {topic} can only be set to {safe}, because remote segments cannot be found without its records. \
             The brokers remove the records of deleted segments themselves."
        )
    } else {
        return Ok(());
    };
    Err(ApiError::new(ErrorCode::InvalidConfig, message))
}
