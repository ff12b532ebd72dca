//! The definitions of all configuration keys of Apache Kafka 4.3.1 and 4.4.0, with one file per family.
//!
//! A row reads `Type "name" = default, validator, importance, update mode, support, description`.
//! `tests/java/ConfigDump.java` extracts the definitions from Kafka's jars and the test
//! `table_equals_the_jar` compares them; the descriptions are Ottla's own. The table is `static`, so it adds
//! nothing to startup time.

use crate::key::{Check, Key};
use crate::suggest::nearest;

/// Validators for lists of distinct entries: `ANY_` may be empty, `SOME_` may not, and `_OR_NULL` may be
/// unset.
const ANY_LIST: Check = Check::Entries { empty: true, null: false, of: &[] };
const SOME_LIST: Check = Check::Entries { empty: false, null: false, of: &[] };
const ANY_LIST_OR_NULL: Check = Check::Entries { empty: true, null: true, of: &[] };
const SOME_LIST_OR_NULL: Check = Check::Entries { empty: false, null: true, of: &[] };

macro_rules! fallback {
    (required) => {
        $crate::key::Fallback::Required
    };
    (null) => {
        $crate::key::Fallback::Null
    };
    ($text:literal) => {
        $crate::key::Fallback::Text($text)
    };
}

macro_rules! keys {
    ($table:ident $($kind:ident $($internal:ident)? $name:literal = $fallback:tt, $check:expr, $importance:ident,
        $update:ident, $support:expr, $doc:literal;)*) => {
        pub(super) const $table: &[$crate::key::Key] = {
            #[allow(unused_imports, reason = "not every family uses every check and every kind of support")]
            use $crate::key::{Check::*, Importance, Kind, Support::*, Update};
            #[allow(unused_imports, reason = "not every family has lists")]
            use super::{ANY_LIST, ANY_LIST_OR_NULL, SOME_LIST, SOME_LIST_OR_NULL};
            &[$($crate::key::Key {
                name: $name,
                kind: Kind::$kind,
                fallback: super::fallback!($fallback),
                check: $check,
                importance: Importance::$importance,
                update: Update::$update,
                internal: { let words: &[&str] = &[$(stringify!($internal))?]; !words.is_empty() },
                support: $support,
                doc: $doc,
            }),*]
        };
    };
}
use fallback;

mod client_metrics;
mod group;
mod groups;
mod iceberg;
mod log;
mod network;
mod newer;
mod quorum;
mod quota;
mod remote;
mod replication;
mod roles;
mod security;
mod share;
mod topic;
mod transactions;
mod update_limits;

pub use newer::is_since_4_4;
pub use update_limits::UPDATE_LIMITS;

/// The families of node keys with their titles, in documentation order.
pub const NODE_FAMILIES: [(&str, &[Key]); 12] = [
    ("Process roles, node identity and startup", roles::ROLES),
    ("KRaft controller quorum and metadata log", quorum::QUORUM),
    ("Listeners, sockets, and connection and request limits", network::NETWORK),
    ("Log storage, retention, compaction and topic defaults", log::LOG),
    ("Replication and leader election", replication::REPLICATION),
    ("Consumer groups and offsets", groups::GROUPS),
    ("Share groups and streams groups", share::SHARE),
    ("Transactions", transactions::TRANSACTIONS),
    ("Quotas, metrics and telemetry", quota::QUOTA),
    ("Security: SASL, TLS and authorization", security::SECURITY),
    ("Tiered storage", remote::REMOTE),
    ("Iceberg tables", iceberg::ICEBERG),
];

const NODE_KEYS: usize = {
    let mut count = 0;
    let mut family = 0;
    while family < NODE_FAMILIES.len() {
        count += NODE_FAMILIES[family].1.len();
        family += 1;
    }
    count
};

/// All node keys sorted by name, merged from the sorted families at compile time.
static NODE: [Key; NODE_KEYS] = {
    let mut out = [NODE_FAMILIES[0].1[0]; NODE_KEYS];
    let mut taken = [0; NODE_FAMILIES.len()];
    let mut at = 0;
    while at < NODE_KEYS {
        let mut best = NODE_FAMILIES.len();
        let mut family = 0;
        while family < NODE_FAMILIES.len() {
            let keys = NODE_FAMILIES[family].1;
            if taken[family] < keys.len()
                && (best == NODE_FAMILIES.len()
                    || sorts_before(keys[taken[family]].name, NODE_FAMILIES[best].1[taken[best]].name))
            {
                best = family;
            }
            family += 1;
        }
        out[at] = NODE_FAMILIES[best].1[taken[best]];
        taken[best] += 1;
        at += 1;
    }
    out
};

const fn sorts_before(a: &str, b: &str) -> bool {
    let (a, b) = (a.as_bytes(), b.as_bytes());
    let mut at = 0;
    while at < a.len() && at < b.len() {
        if a[at] != b[at] {
            return a[at] < b[at];
        }
        at += 1;
    }
    a.len() < b.len()
}

/// Returns all broker and controller keys, sorted by name. This includes the three dynamic-only throttle
/// rates ([`is_dynamic_only`]).
#[must_use]
pub fn node_keys() -> &'static [Key] {
    &NODE
}

/// Every key of a topic, in the order of names.
#[must_use]
pub fn topic_keys() -> &'static [Key] {
    topic::TOPIC
}

/// Every key of a group, in the order of names.
#[must_use]
pub fn group_keys() -> &'static [Key] {
    group::GROUP
}

/// Every key of a client metrics subscription, in the order of names.
#[must_use]
pub fn client_metrics_keys() -> &'static [Key] {
    client_metrics::CLIENT_METRICS
}

fn find(keys: &'static [Key], name: &str) -> Option<&'static Key> {
    keys.binary_search_by(|key| key.name.cmp(name)).ok().map(|at| &keys[at])
}

/// The node key of exactly this name.
#[must_use]
pub fn node_key(name: &str) -> Option<&'static Key> {
    find(&NODE, name)
}

/// The topic key of exactly this name.
#[must_use]
pub fn topic_key(name: &str) -> Option<&'static Key> {
    find(topic::TOPIC, name)
}

/// The group key of exactly this name.
#[must_use]
pub fn group_key(name: &str) -> Option<&'static Key> {
    find(group::GROUP, name)
}

/// The client metrics key of exactly this name.
#[must_use]
pub fn client_metrics_key(name: &str) -> Option<&'static Key> {
    find(client_metrics::CLIENT_METRICS, name)
}

/// Keys that Kafka keeps out of `server.properties`: they exist as dynamic configuration only.
#[must_use]
pub fn is_dynamic_only(name: &str) -> bool {
    matches!(
        name,
        "leader.replication.throttled.rate"
            | "follower.replication.throttled.rate"
            | "replica.alter.log.dirs.io.max.bytes.per.second"
    )
}

/// Keys that the authorizer reads directly. They are not in any `ConfigDef` of Kafka.
pub const AUTHORIZER_KEYS: [&str; 2] = ["super.users", "allow.everyone.if.no.acl.found"];

/// Returns whether `name` has the form of a configuration key. A line of a PEM key or JAAS entry with a
/// missing continuation backslash is also parsed as a key, and must not be shown.
#[must_use]
pub fn looks_like_a_key(name: &str) -> bool {
    name.contains('.') && name.chars().all(|letter| letter.is_alphanumeric() || ".-_".contains(letter))
}

/// Suggests the node key closest to a misspelled `name`.
#[must_use]
pub(crate) fn suggest_node_key(name: &str) -> Option<&'static str> {
    nearest(name, NODE.iter().map(|key| key.name))
}

/// Suggests the topic key closest to a misspelled `name`.
#[must_use]
pub(crate) fn suggest_topic_key(name: &str) -> Option<&'static str> {
    nearest(name, topic::TOPIC.iter().map(|key| key.name))
}

/// The base key of `listener.name.<listener>.<key>`, and of `listener.name.<listener>.<mechanism>.<key>` for
/// the keys that differ by SASL mechanism (Kafka's `DynamicBrokerConfig.brokerConfigSynonyms`).
#[must_use]
pub fn listener_base(name: &str) -> Option<&str> {
    const BY_MECHANISM: [&str; 5] = [
        "sasl.jaas.config",
        "sasl.login.callback.handler.class",
        "sasl.login.class",
        "sasl.server.callback.handler.class",
        "connections.max.reauth.ms",
    ];
    let (_, base) = name.strip_prefix("listener.name.")?.split_once('.')?;
    // Every `sasl.oauthbearer.*` key may also take the mechanism prefix.
    let bearer = base.strip_prefix("oauthbearer.").filter(|rest| rest.starts_with("sasl.oauthbearer."));
    Some(bearer.or_else(|| BY_MECHANISM.into_iter().find(|key| base.ends_with(key))).unwrap_or(base))
}

/// Returns the synonyms of a broker key in order of precedence, including `name` itself (Kafka's
/// `DynamicBrokerConfig.brokerConfigSynonyms`). Synonyms set the same value in different units. If
/// `listeners` is true, a listener-prefixed key is followed by its base key.
#[must_use]
pub fn node_synonyms(name: &str, listeners: bool) -> Vec<&str> {
    const ROLL: [&str; 2] = ["log.roll.ms", "log.roll.hours"];
    const JITTER: [&str; 2] = ["log.roll.jitter.ms", "log.roll.jitter.hours"];
    const RETENTION: [&str; 3] = ["log.retention.ms", "log.retention.minutes", "log.retention.hours"];
    if ROLL.contains(&name) {
        return ROLL.to_vec();
    }
    if JITTER.contains(&name) {
        return JITTER.to_vec();
    }
    if RETENTION.contains(&name) {
        return RETENTION.to_vec();
    }
    if name == "log.flush.interval.ms" {
        return vec!["log.flush.interval.ms", "log.flush.scheduler.interval.ms"];
    }
    match listener_base(name) {
        Some(base) if listeners => vec![name, base],
        _ => vec![name],
    }
}

/// A node key that supplies a topic default, with the factor that converts it to the topic key's unit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TopicSynonym {
    /// The node key.
    pub name: &'static str,
    /// Milliseconds in one unit of it; 1 where the units agree or the value is no number.
    pub scale: i64,
}

const MINUTE: i64 = 60_000;
const HOUR: i64 = 60 * MINUTE;

/// The node keys that supply the default of a topic key, first wins (Kafka's `ServerTopicConfigSynonyms`).
/// Empty for topic keys that have no counterpart.
#[must_use]
pub fn topic_synonyms(topic_key: &str) -> &'static [TopicSynonym] {
    const fn same(name: &'static str) -> TopicSynonym {
        TopicSynonym { name, scale: 1 }
    }
    const fn in_units(name: &'static str, scale: i64) -> TopicSynonym {
        TopicSynonym { name, scale }
    }
    macro_rules! list {
        ($($item:expr),*) => {{ const LIST: &[TopicSynonym] = &[$($item),*]; LIST }};
    }
    match topic_key {
        "cleanup.policy" => list![same("log.cleanup.policy")],
        "compression.gzip.level" => list![same("compression.gzip.level")],
        "compression.lz4.level" => list![same("compression.lz4.level")],
        "compression.type" => list![same("compression.type")],
        "compression.zstd.level" => list![same("compression.zstd.level")],
        "delete.retention.ms" => list![same("log.cleaner.delete.retention.ms")],
        "file.delete.delay.ms" => list![same("log.segment.delete.delay.ms")],
        "flush.messages" => list![same("log.flush.interval.messages")],
        "flush.ms" => list![same("log.flush.interval.ms"), same("log.flush.scheduler.interval.ms")],
        "index.interval.bytes" => list![same("log.index.interval.bytes")],
        "local.retention.bytes" => list![same("log.local.retention.bytes")],
        "local.retention.ms" => list![same("log.local.retention.ms")],
        "max.compaction.lag.ms" => list![same("log.cleaner.max.compaction.lag.ms")],
        "max.decompressed.message.bytes" => list![same("max.decompressed.message.bytes")],
        "max.message.bytes" => list![same("message.max.bytes")],
        "message.timestamp.after.max.ms" => list![same("log.message.timestamp.after.max.ms")],
        "message.timestamp.before.max.ms" => list![same("log.message.timestamp.before.max.ms")],
        "message.timestamp.type" => list![same("log.message.timestamp.type")],
        "min.cleanable.dirty.ratio" => list![same("log.cleaner.min.cleanable.ratio")],
        "min.compaction.lag.ms" => list![same("log.cleaner.min.compaction.lag.ms")],
        "min.insync.replicas" => list![same("min.insync.replicas")],
        "preallocate" => list![same("log.preallocate")],
        "remote.copy.lag.bytes" => list![same("log.remote.copy.lag.bytes")],
        "remote.copy.lag.ms" => list![same("log.remote.copy.lag.ms")],
        "retention.bytes" => list![same("log.retention.bytes")],
        "retention.ms" => list![
            same("log.retention.ms"),
            in_units("log.retention.minutes", MINUTE),
            in_units("log.retention.hours", HOUR)
        ],
        "segment.bytes" => list![same("log.segment.bytes")],
        "segment.index.bytes" => list![same("log.index.size.max.bytes")],
        "segment.jitter.ms" => list![same("log.roll.jitter.ms"), in_units("log.roll.jitter.hours", HOUR)],
        "segment.ms" => list![same("log.roll.ms"), in_units("log.roll.hours", HOUR)],
        "unclean.leader.election.enable" => list![same("unclean.leader.election.enable")],
        _ => &[],
    }
}

/// The node key that supplies the default of a group key, if there is one (Kafka's
/// `GroupConfig.ALL_GROUP_CONFIG_SYNONYMS`).
#[must_use]
pub fn group_synonym(group_key: &str) -> Option<&'static Key> {
    if matches!(
        group_key,
        "share.auto.offset.reset"
            | "share.isolation.level"
            | "share.renew.acknowledge.enable"
            | "errors.deadletterqueue.copy.record.enable"
            | "errors.deadletterqueue.topic.name"
    ) {
        return None;
    }
    if group_key == "streams.assignor.name" {
        return node_key("group.streams.assignors");
    }
    node_key(&format!("group.{group_key}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_table_is_sorted_and_every_key_is_found() {
        for keys in [node_keys(), topic_keys(), group_keys(), client_metrics_keys()] {
            assert!(keys.is_sorted_by(|a, b| a.name < b.name));
        }
        for (family, keys) in NODE_FAMILIES {
            assert!(keys.is_sorted_by(|a, b| a.name < b.name), "{family}");
            for key in keys {
                assert_eq!(node_key(key.name).map(|found| found.doc), Some(key.doc));
            }
        }
        assert_eq!(node_keys().len(), 457);
        assert!(node_key("nothing").is_none());
    }

    #[test]
    fn every_default_passes_its_own_check() {
        for keys in [node_keys(), topic_keys(), group_keys(), client_metrics_keys()] {
            for key in keys {
                let Some(text) = key.default_text() else { continue };
                let value = key.parse(text).unwrap_or_else(|error| panic!("{}: {error}", key.name));
                assert_eq!(value.to_java(), text, "{} prints its default as Kafka does", key.name);
            }
        }
    }

    #[test]
    fn every_key_is_explained_in_one_line() {
        for keys in [node_keys(), topic_keys(), group_keys(), client_metrics_keys()] {
            for key in keys {
                assert!(
                    key.doc.len() > 10 && key.doc.ends_with('.') && !key.doc.contains('\n'),
                    "{}",
                    key.name
                );
            }
        }
    }

    #[test]
    fn synonyms_name_keys_that_exist() {
        for key in topic_keys() {
            for synonym in topic_synonyms(key.name) {
                assert!(node_key(synonym.name).is_some(), "{} -> {}", key.name, synonym.name);
            }
        }
        assert_eq!(
            group_synonym("consumer.session.timeout.ms").unwrap().name,
            "group.consumer.session.timeout.ms"
        );
        assert_eq!(group_keys().iter().filter(|key| group_synonym(key.name).is_some()).count(), 22);
        assert_eq!(
            node_synonyms("log.retention.hours", true),
            ["log.retention.ms", "log.retention.minutes", "log.retention.hours"]
        );
    }

    #[test]
    fn listener_keys_have_a_base() {
        assert_eq!(
            listener_base("listener.name.client.ssl.keystore.location"),
            Some("ssl.keystore.location")
        );
        assert_eq!(listener_base("listener.name.a.scram-sha-256.sasl.jaas.config"), Some("sasl.jaas.config"));
        assert_eq!(listener_base("listeners"), None);
    }
}
