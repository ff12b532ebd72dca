//! The name and the settings of the topic that defines a mirror.

/// The start of the topic's name. The mirror's name follows.
pub const TOPIC_PREFIX: &str = "__ottla_mirror.";
/// The start of every key below.
pub const KEY_PREFIX: &str = "ottla.mirror.";
/// The bootstrap servers of the source cluster.
pub const SOURCE: &str = "ottla.mirror.source";
/// The client properties for the source cluster. The value is a secret.
pub const SOURCE_CONFIG: &str = "ottla.mirror.source.config";
/// The pattern of the topics that are copied.
pub const TOPICS: &str = "ottla.mirror.topics";
/// The pattern of the topics that are not copied.
pub const EXCLUDE: &str = "ottla.mirror.exclude";
/// The maximum rate in bytes per second.
pub const THROTTLE: &str = "ottla.mirror.throttle";
/// The state that the operator requested.
pub const TARGET: &str = "ottla.mirror.target";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::describe::effective_topic;
    use crate::{BrokerConfigs, NodeConfig, Overrides};

    #[test]
    fn the_keys_are_shown_only_if_set_and_the_secret_never() {
        let file = "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:9093\n\
                    listeners=PLAINTEXT://:9092,CONTROLLER://:9093\ncontroller.listener.names=CONTROLLER\nlog.dirs=/data\n";
        let configs = BrokerConfigs::new(NodeConfig::load("f", file.as_bytes(), &[]).unwrap().config);
        let none = Overrides::new();
        let shown = |own: &Overrides| {
            let created = effective_topic(configs.file(), own, &none, &none);
            format!("{:?} {created:?} {:?}", configs.describe_topic(own), configs.topic_rules(own))
        };
        assert!(!shown(&none).contains("ottla."));
        let keys = [SOURCE, TOPICS, EXCLUDE, THROTTLE, TARGET];
        let mut own: Overrides = keys.map(|key| (key.to_owned(), "7".to_owned())).into();
        own.insert(SOURCE_CONFIG.to_owned(), "password=hunter2".to_owned());
        let text = shown(&own);
        assert!(own.keys().all(|key| text.contains(&format!("{key:?}"))) && !text.contains("hunter2"));
        assert!(crate::topic::validate_topic(configs.file().settings(), &none, &own).is_ok());
    }
}
