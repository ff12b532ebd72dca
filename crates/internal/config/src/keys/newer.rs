//! Identifies the keys added in Apache Kafka 4.4.

/// Returns whether a key of any resource type was added in Apache Kafka 4.4, so that older nodes and tools do
/// not know it.
#[must_use]
pub fn is_since_4_4(name: &str) -> bool {
    let name = name.strip_prefix("group.").unwrap_or(name);
    name.starts_with("errors.deadletterqueue.")
        || name.starts_with("sasl.oauthbearer.allow.unverified.")
        || name.ends_with(".assignor.offload.enable")
        || name.contains("remote.copy.lag.")
        || name.contains(".warmup.replicas")
        || name.ends_with(".task.offset.interval.ms")
        || matches!(
            name,
            "max.decompressed.message.bytes"
                | "share.dlq.manager.class.name"
                | "streams.acceptable.recovery.lag"
                | "streams.assignor.name"
                | "streams.assignors"
                | "streams.rack.aware.assignment.tags"
                | "streams.topology.description.plugin.class"
        )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::{group_keys, node_keys, topic_keys};

    #[test]
    fn keys_of_4_4_are_told_from_older_ones() {
        let count = |keys: &[crate::key::Key]| keys.iter().filter(|key| is_since_4_4(key.name)).count();
        assert_eq!([node_keys(), topic_keys(), group_keys()].map(count), [19, 4, 10]);
    }
}
