//! Reads the settings that the cluster metadata stores, which another version may have validated under other rules.
//!
//! An invalid setting affects no other. If it may govern deletion, nothing is deleted (invariant 60).

use std::collections::{BTreeMap, BTreeSet};

use super::{Overrides, SchemaValidation, TopicConfig, default_value, schema_validation};
use crate::keys::{topic_key, topic_keys, topic_synonyms};
use crate::older::small_segment_bytes;
use crate::settings::Settings;
use crate::value::Value;

/// Whether a topic key governs deletion or compaction. Keys of later versions are judged by the same words.
fn governs_deletion(name: &str) -> bool {
    name.starts_with("remote.")
        || name == super::table::MODE
        || ["cleanup", "retention", "compaction"].iter().any(|word| name.contains(word))
}

impl TopicConfig {
    /// Returns the rules of a topic with these stored `overrides`, and a description of each setting that cannot be read.
    /// `ignored` names the dynamic broker settings that are missing from `settings` because they are invalid.
    pub(crate) fn of_stored(
        settings: &Settings,
        ignored: &BTreeSet<String>,
        overrides: &Overrides,
    ) -> (TopicConfig, Vec<String>) {
        let (mut own, mut unreadable) = (BTreeMap::new(), Vec::new());
        for (name, text) in overrides {
            let Some(key) = topic_key(name) else {
                let problem = || (name.as_str(), format!("{name} is unknown to this version"));
                unreadable.extend(governs_deletion(name).then(problem));
                continue;
            };
            match (key.parse(text), small_segment_bytes(text)) {
                (Ok(value), _) => drop(own.insert(key.name, value)),
                (_, Some(bytes)) if name == "segment.bytes" => {
                    own.insert(key.name, Value::Integer(bytes));
                }
                (Err(error), _) => unreadable.push((key.name, error.to_string())),
            }
        }
        for name in ignored {
            let is_default_of = |key: &&str| topic_synonyms(key).iter().any(|synonym| synonym.name == name);
            let key = topic_keys().iter().map(|key| key.name).find(is_default_of);
            let inherited = key.filter(|key| governs_deletion(key) && !own.contains_key(key));
            unreadable
                .extend(inherited.map(|key| (key, format!("the dynamic broker setting {name} is invalid"))));
        }
        let value = |key: &str| own.get(key).cloned().or_else(|| default_value(settings, key));
        let mut rules = TopicConfig::read(&value);
        if unreadable.iter().any(|(name, _)| *name == "remote.storage.enable") {
            // Turning tiering off gives up the remote records.
            rules.remote_storage = settings.boolean("remote.log.storage.system.enable");
            rules.remote_copy_disabled = true;
        }
        for (key, validation) in schema_validation::KEYS.iter().zip(&mut rules.schema_validation) {
            if unreadable.iter().any(|(name, _)| name == key) {
                *validation = SchemaValidation::Payload;
            }
        }
        if unreadable.iter().any(|(name, _)| governs_deletion(name)) {
            rules.suspend_deletion();
        }
        (rules, unreadable.into_iter().map(|(_, problem)| problem).collect())
    }

    /// Turns off retention, compaction and the deletion of remote segments.
    pub fn suspend_deletion(&mut self) {
        self.cleanup.delete = false;
        self.remote_delete_on_disable = false;
        self.retention_ms = -1;
        self.retention_bytes = -1;
        self.local_retention_ms = -1;
        self.local_retention_bytes = -1;
        self.is_deletion_suspended = true;
    }
}

#[cfg(test)]
mod tests {
    use crate::{BrokerConfigs, NodeConfig, Overrides, TopicConfig};

    fn values(text: &str) -> Overrides {
        text.split_whitespace()
            .filter_map(|pair| pair.split_once('='))
            .map(|(k, v)| (k.into(), v.into()))
            .collect()
    }

    fn read(cluster: &str, topic: &str) -> (TopicConfig, usize) {
        let file = "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:9093\n\
                    listeners=PLAINTEXT://:9092,CONTROLLER://:9093\ncontroller.listener.names=CONTROLLER\nlog.dirs=/data\n";
        let mut configs = BrokerConfigs::new(NodeConfig::load("f", file.as_bytes(), &[]).unwrap().config);
        configs.set_dynamic(&values(cluster), &Overrides::new());
        let (rules, problems) = configs.topic_rules(&values(topic));
        (rules, problems.len())
    }

    #[test]
    fn settings_of_kafka_3_keep_working() {
        let (rules, problems) =
            read("", "cleanup.policy=compact segment.bytes=100000 message.format.version=3.0");
        assert_eq!((rules.segment_bytes, problems), (100_000, 0));
        assert!(rules.cleanup.compact && !rules.cleanup.delete && !rules.is_deletion_suspended);
    }

    #[test]
    fn an_invalid_setting_affects_no_other() {
        let (rules, problems) = read("", "retention.ms=5 compression.type=brotli segment.bytes=1");
        assert_eq!((rules.retention_ms, rules.segment_bytes, problems), (5, 1 << 30, 2));
        assert!(!rules.is_deletion_suspended);
    }

    #[test]
    fn an_unreadable_deletion_setting_suspends_deletion() {
        let topics =
            ["cleanup.policy=archive", "retention.ms=-7", "min.compaction.lag.ms=x", "retention.hold=true"];
        let defaults = ["log.retention.ms=forever", "log.cleanup.policy=archive", "log.retention.hours=9000"];
        for (cluster, topic) in topics.map(|it| ("", it)).into_iter().chain(defaults.map(|it| (it, ""))) {
            let (rules, problems) =
                read(cluster, &format!("{topic} retention.bytes=5 min.insync.replicas=2"));
            assert!(rules.is_deletion_suspended && !rules.cleanup.delete, "{cluster}{topic}");
            assert_eq!((rules.retention_bytes, rules.remote().local_retention_ms), (-1, -1));
            assert_eq!((rules.min_insync_replicas, problems), (2, 1));
        }
        assert!(
            !read("log.retention.ms=forever", "retention.ms=5").0.is_deletion_suspended,
            "it is overridden"
        );
    }

    #[test]
    fn conflicting_broker_settings_do_not_drop_the_default_retention() {
        let (rules, _) = read("log.retention.ms=-1 listeners=nonsense", "");
        assert_eq!(rules.retention_ms, -1);
    }

    #[test]
    fn an_unreadable_import_state_is_not_an_absent_one() {
        assert_eq!(read("", "").0.import(), None);
        assert_eq!(read("", "retention.ms=5").0.import(), None);
        assert_eq!(read("", "ottla.import=later/a").0.import(), Some(Err("later/a")));
        assert_eq!(read("", "ottla.import=").0.import(), Some(Err("")));
        let text = "copying/mirror.dr/AAAAAAAAAAAAAAAAAAAACQ";
        assert_eq!(read("", &format!("ottla.import={text}")).0.import(), Some(Ok(&text.parse().unwrap())));
    }

    #[test]
    fn an_unreadable_schema_validation_is_the_strictest() {
        use crate::SchemaValidation::{Id, None, Payload};
        assert_eq!(read("", "").0.schema_validation, [None, None]);
        let (rules, problems) =
            read("", "ottla.schema.validation.key=id ottla.schema.validation.value=rules");
        assert_eq!((rules.schema_validation, problems), ([Id, Payload], 1));
    }
}
