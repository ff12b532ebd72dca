//! Checks the claims of `docs/CONFIGURATION.md` against the sources of the workspace: a supported key must be read
//! somewhere, and a key that accepts dynamic updates must either be reloaded or have a documented limit.

use std::path::Path;

use ottla_config::key::{Key, Support};
use ottla_config::keys::{group_keys, group_synonym, node_key, node_keys, topic_keys, topic_synonyms};

use crate::keys_doc;

/// Name prefixes of the keys that a running broker applies after a dynamic update, besides topic defaults.
///
/// Before adding one, check that the value is read from the current configuration on each use, or is passed on by
/// `reconfigure_broker` in the broker's metadata publisher.
const RELOADED: [&str; 33] = [
    "cordoned.log.dirs",
    "errors.deadletterqueue.",
    "follower.fetch.last.tiered.offset.enable",
    "follower.replication.throttled.rate",
    "group.consumer.assign",
    "group.share.assign",
    "group.streams.assign",
    "leader.replication.throttled.rate",
    "listener.security.protocol.map",
    "log.cleaner.",
    "max.connection",
    "num.io.threads",
    "num.network.threads",
    "num.replica.fetchers",
    "ottla.balancer.",
    "ottla.disk.",
    "ottla.scrub.",
    "ottla.slow.request.ms",
    "ottla.topics.max.bytes",
    "remote.fetch.max.wait.ms",
    "remote.list.offsets.request.timeout.ms",
    "remote.log.manager.copier.thread.pool.size",
    "remote.log.manager.copy.max.bytes.per.second",
    "remote.log.manager.expiration.thread.pool.size",
    "remote.log.manager.fetch.max.bytes.per.second",
    "remote.log.manager.follower.thread.pool.size",
    "replica.alter.log.dirs.io.max.bytes.per.second",
    "sasl.enabled.mechanisms",
    "sasl.kerberos.principal.to.local.rules",
    "ssl.",
    "transaction.partition.verification.enable",
    "unclean.leader.election.enable",
    "ottla.schema.registry.checkpoint",
];

/// Keys whose names the code builds from parts: a prefix of the keys, and a string in the code that builds them.
const COMPOSED: [(&str, &str); 16] = [
    ("ottla.http.cleartext.", "key(\"cleartext.credentials.enable\")"),
    ("ottla.http.max.connections", "key(\"max.connections\")"),
    ("ottla.iceberg.catalog.", "text(\"catalog."),
    ("ottla.schema.registry.cleartext.", "key(\"cleartext.credentials.enable\")"),
    ("ottla.schema.registry.max.connections", "key(\"max.connections\")"),
    ("controller.quota.window.", "{prefix}.window.{name}"),
    ("quota.window.", "{prefix}.window.{name}"),
    ("group.consumer.max.", "group.{group}.{which}."),
    ("group.consumer.min.", "group.{group}.{which}."),
    ("group.share.max.", "group.{group}.{which}."),
    ("group.share.min.", "group.{group}.{which}."),
    ("group.streams.max.", "group.{group}.{which}."),
    ("group.streams.min.", "group.{group}.{which}."),
    ("sasl.oauthbearer.client.credentials.", "sasl.oauthbearer.client.credentials.client.{"),
    ("sasl.oauthbearer.jwks.endpoint.", "sasl.oauthbearer.jwks.endpoint.{"),
    ("share.coordinator.", "share.coordinator.{"),
];

fn supported_keys() -> impl Iterator<Item = &'static Key> {
    node_keys().iter().filter(|key| key.support == Support::Served)
}

fn is_topic_default(name: &str) -> bool {
    topic_keys().iter().flat_map(|key| topic_synonyms(key.name)).any(|synonym| synonym.name == name)
}

/// Appends the Rust sources under `path`, except tests and the files that only define or validate keys.
fn read_sources(path: &Path, out: &mut String) {
    const SKIPPED: [&str; 6] = [
        "config/src/keys",
        "config/src/dynamic",
        "config/src/node/advice.rs",
        "config/src/node/rules.rs",
        "tests",
        "tests.rs",
    ];
    if SKIPPED.iter().any(|skipped| path.ends_with(skipped)) {
        return;
    }
    if path.is_dir() {
        for entry in std::fs::read_dir(path).expect("a readable directory") {
            read_sources(&entry.expect("a readable entry").path(), out);
        }
    } else if path.extension().is_some_and(|extension| extension == "rs") {
        out.push_str(&std::fs::read_to_string(path).expect("a readable source file"));
    }
}

#[test]
fn every_supported_key_is_read() {
    let mut sources = String::new();
    let public = ["../admin", "../broker", "../client", "../server"];
    for name in public.into_iter().chain(["config", "metadata", "metrics", "quota", "security"]) {
        read_sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(name).join("src"), &mut sources);
    }
    let has_literal = |name: &str| sources.contains(&format!("\"{name}\""));
    let is_read = |name: &str| {
        has_literal(name)
            || is_topic_default(name)
            || COMPOSED.iter().any(|(prefix, code)| name.starts_with(prefix) && sources.contains(code))
            || group_keys().iter().any(|key| {
                group_synonym(key.name).is_some_and(|synonym| synonym.name == name) && has_literal(key.name)
            })
    };
    let unread: Vec<&str> = supported_keys().map(|key| key.name).filter(|name| !is_read(name)).collect();
    assert!(unread.is_empty(), "documented as supported, but never read: {unread:?}");
}

#[test]
fn every_dynamic_key_is_reloaded_or_has_a_documented_limit() {
    for key in supported_keys().filter(|key| key.is_dynamic()) {
        let name = key.name;
        let is_reloaded = is_topic_default(name) || RELOADED.iter().any(|prefix| name.starts_with(prefix));
        let has_limit = ottla_config::keys::UPDATE_LIMITS.iter().any(|(limited, ..)| *limited == name);
        assert!(is_reloaded != has_limit, "list {name} in exactly one of RELOADED and UPDATE_LIMITS");
    }
}

#[test]
fn limits_name_supported_keys() {
    for &(name, ..) in ottla_config::keys::UPDATE_LIMITS {
        assert!(supported_keys().any(|key| key.name == name && key.is_dynamic()), "{name}");
    }
    for (name, _) in keys_doc::SUPPORT_LIMITS {
        assert_eq!(node_key(name).map(|key| key.support), Some(Support::Served), "{name}");
    }
}
