//! Topic name validation and the names of internal topics (Kafka's `Topic`).

use ottla_config::NodeConfig;
use ottla_config::topic::Overrides;
use ottla_coordinator::CoordinatorShard;

/// The KRaft metadata log.
pub(crate) const METADATA: &str = "__cluster_metadata";
/// The offsets of consumer groups.
pub(crate) const OFFSETS: &str = <ottla_groups::Shard as CoordinatorShard>::TOPIC;
/// The state of transactions.
pub(crate) const TRANSACTIONS: &str = <ottla_transactions::Shard as CoordinatorShard>::TOPIC;
/// The state of share groups.
pub(crate) const SHARE: &str = <ottla_share::Shard as CoordinatorShard>::TOPIC;

const MAX_BYTES: usize = 249;

/// Whether clients see the topic as internal.
pub(crate) fn is_internal(name: &str) -> bool {
    is_of_coordinator(name) || is_of_ottla(name)
}

/// Whether it is the audit log or the state of the HTTP API or of the Iceberg tables, which the nodes create with settings of their own.
pub(crate) fn is_of_ottla(name: &str) -> bool {
    [ottla_base::AUDIT_TOPIC, ottla_base::HTTP_TOPIC, ottla_base::TABLES_TOPIC].contains(&name)
}

/// Whether the topic holds the state of a coordinator.
pub(crate) fn is_of_coordinator(name: &str) -> bool {
    [OFFSETS, TRANSACTIONS, SHARE].contains(&name)
}

/// Whether the topic holds the state of a mirror. It takes only conditional appends.
#[inline]
pub(crate) fn is_mirror(name: &str) -> bool {
    name.starts_with(ottla_config::topic::mirror::TOPIC_PREFIX)
}

/// Whether the topic is written even while its disk rejects producers. Uploads need it, and they free the disk.
pub(crate) fn is_needed_to_free_space(name: &str) -> bool {
    name == ottla_tiering::METADATA_TOPIC
}

/// Replaces the stored settings that would make an internal topic unreadable, or lose track of remote segments.
pub(crate) fn force_safe_settings(name: &str, node: &NodeConfig, settings: &mut Overrides) {
    let is_remote_metadata = name == ottla_tiering::METADATA_TOPIC;
    if is_remote_metadata || is_internal(name) {
        settings.retain(|key, _| {
            !key.starts_with("remote.")
                && !key.starts_with("local.retention.")
                && key != ottla_config::topic::table::MODE
        });
    }
    // Events have no keys, and idempotency keys must expire.
    if name == ottla_base::TABLES_TOPIC {
        settings.insert("cleanup.policy".to_owned(), "compact".to_owned());
    } else if is_of_ottla(name) {
        settings.insert("cleanup.policy".to_owned(), "delete".to_owned());
    }
    if is_remote_metadata {
        // Only the node's own setting for this topic is a decision to let its records expire.
        let chosen = node.tiered().map(|it| it.metadata_retention_ms.to_string());
        let retention_ms = chosen.filter(|it| settings.get("retention.ms") == Some(it));
        let forced = [
            ("retention.ms", retention_ms.as_deref().unwrap_or("-1")),
            ("retention.bytes", "-1"),
            ("cleanup.policy", "delete"),
            // A compaction frees only whole segments.
            ("segment.bytes", "1048576"),
        ];
        settings.extend(forced.map(|(key, value)| (key.to_owned(), value.to_owned())));
    }
}

/// Validates a topic name. The error messages match Kafka's.
pub(crate) fn check(name: &str) -> Result<(), String> {
    if name.is_empty() {
        return Err("Topic name is invalid: the empty string is not allowed".into());
    }
    if name == "." || name == ".." {
        return Err("Topic name is invalid: '.' or '..' is not allowed".into());
    }
    if name.len() > MAX_BYTES {
        return Err(format!(
            "Topic name is invalid: the length of '{name}' is longer than the max allowed length {MAX_BYTES}"
        ));
    }
    if !name.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-')) {
        return Err(format!(
            "Topic name is invalid: '{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names() {
        assert!(check("a.B_c-9").is_ok() && check(&"a".repeat(249)).is_ok());
        for bad in ["", ".", "..", "a/b", "토픽명", &"a".repeat(250)] {
            assert!(check(bad).is_err(), "{bad}");
        }
        assert!(is_internal(OFFSETS) && !is_internal("__cluster_metadata"));
    }
}
