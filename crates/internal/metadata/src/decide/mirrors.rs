//! The rules for the topic `__ottla_mirror.NAME`, whose settings define a mirror and whose records hold its progress.

use ottla_base::import::{ImportState, Phase, STATE_KEY};
use ottla_protocol::error_code::ErrorCode;

use super::{ApiError, View};
use crate::image::config::{ConfigMap, UNCLEAN_LEADER_ELECTION};

const TOPIC_PREFIX: &str = "__ottla_mirror.";
pub(super) const KEY_PREFIX: &str = "ottla.mirror.";
const SOURCE: &str = "ottla.mirror.source";
/// Either one could lose the point at which a release has begun.
const NEVER_ENABLED: [&str; 2] = ["remote.storage.enable", UNCLEAN_LEADER_ELECTION];

pub(super) fn is_mirror(topic: &str) -> bool {
    topic.starts_with(TOPIC_PREFIX)
}

/// Checks the number of partitions that a topic would have.
pub(super) fn check_partitions(topic: &str, count: usize) -> Result<(), ApiError> {
    if is_mirror(topic) && count != 1 {
        let message = format!("The mirror's topic {topic} must have exactly one partition.");
        return Err(ApiError::new(ErrorCode::InvalidPartitions, message));
    }
    Ok(())
}

/// Checks the `changed` keys of a request that is not a mirror's own. A mirror sets other settings back, and retention spares its
/// copies, but the records that a cleaner has removed would stay lost.
pub(super) fn check_copy_policy<'a>(
    topic: &str,
    current: &ConfigMap,
    mut changed: impl Iterator<Item = &'a String>,
) -> Result<(), ApiError> {
    let state = current.get(STATE_KEY).and_then(|text| text.parse::<ImportState>().ok());
    let is_copy = state.is_some_and(|it| it.phase == Phase::Copying && it.owner.starts_with("mirror."));
    if is_copy && changed.any(|key| key == "cleanup.policy") {
        let message = format!(
            "Cannot change cleanup.policy of {topic}, because it is a mirror's copy. Change it at the source, or after a failover."
        );
        return Err(ApiError::new(ErrorCode::InvalidConfig, message));
    }
    Ok(())
}

impl View<'_> {
    /// Checks the `new` settings of any topic. `old` is `None` if the topic is being created.
    pub(super) fn check_mirror_settings(
        &self,
        topic: &str,
        old: Option<&ConfigMap>,
        new: &ConfigMap,
    ) -> Result<(), ApiError> {
        let refuse = |message: String| Err(ApiError::new(ErrorCode::InvalidConfig, message));
        if !is_mirror(topic) {
            return new.keys().find(|key| key.starts_with(KEY_PREFIX)).map_or(Ok(()), |key| {
                refuse(format!("{key} can be set only on a mirror's topic. Use ottla mirror create."))
            });
        }
        if old.is_some_and(|old| old.get(SOURCE) != new.get(SOURCE)) {
            return refuse(format!("{SOURCE} of {topic} cannot be changed. Create another mirror instead."));
        }
        if topic == TOPIC_PREFIX || !new.contains_key(SOURCE) {
            return refuse(format!(
                "Names that begin with {TOPIC_PREFIX} are reserved for mirrors, which have a name and {SOURCE}. \
                 Use ottla mirror create."
            ));
        }
        let is =
            |key: &str, value: &str| new.get(key).is_some_and(|it| it.trim().eq_ignore_ascii_case(value));
        if !is("cleanup.policy", "compact") {
            return refuse(format!("The mirror's topic {topic} must have cleanup.policy=compact."));
        }
        if let Some(key) = NEVER_ENABLED.into_iter().find(|key| is(key, "true")) {
            return refuse(format!("{key} cannot be enabled for the mirror's topic {topic}."));
        }
        if old.is_none() { self.check_nodes_import() } else { Ok(()) }
    }
}
