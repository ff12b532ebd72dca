//! Prints every configuration key as Markdown tables: description, default, update mode and support in Ottla.
//! Run `cargo run -p ottla-config --example keys [-- --summary]`.
//!
//! The `status_doc` test compares this output with `docs/CONFIGURATION.md` and the summary in
//! `docs/COMPATIBILITY.md`.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use ottla_config::key::{Fallback, Key, Support, Update};
use ottla_config::keys::{self, UPDATE_LIMITS};

/// Supported keys that behave differently from their description or from Kafka.
pub(crate) const SUPPORT_LIMITS: [(&str, &str); 6] = [
    ("group.consumer.assignors", "built-in assignors only, and Java classes are ignored with a warning"),
    (
        "num.network.threads",
        "one pool serves all broker listeners, so a value for a single listener has no effect",
    ),
    ("remote.log.metadata.manager.class.name", "only the default, and any other class stops the start"),
    (
        "remote.log.storage.manager.class.name",
        "only `io.aiven.kafka.tieredstorage.RemoteStorageManager`, and any other class stops the start",
    ),
    (
        "replica.selector.class",
        "only Kafka's RackAwareReplicaSelector, and any other class is ignored with a warning",
    ),
    ("sasl.jaas.config", "only with the prefix `listener.name.LISTENER.MECHANISM.`"),
];

fn row(key: &Key, changes: bool) -> String {
    let default = match key.fallback {
        Fallback::Required => "required".to_owned(),
        Fallback::Null => "not set".to_owned(),
        Fallback::Text("") => "empty".to_owned(),
        Fallback::Text(text) => format!("`{text}`"),
    };
    let update_limit = UPDATE_LIMITS.iter().find(|(name, ..)| *name == key.name);
    let change = match (update_limit, key.update) {
        (Some((_, mode, _)), _) => *mode,
        (None, Update::ReadOnly) => "restart",
        (None, Update::PerBroker) => "per-broker",
        (None, Update::ClusterWide) => "cluster-wide",
    };
    let mut support = match key.support {
        Support::Served => "supported".to_owned(),
        Support::NoEffect(reason) => format!("accepted, no effect: {reason}"),
        Support::Later(feature) => format!("accepted, no effect: needs {feature} (not implemented)"),
        Support::Refused(feature) => format!("default only: other values need {feature}"),
    };
    if let Some((_, limit)) = SUPPORT_LIMITS.iter().find(|(name, _)| *name == key.name) {
        _ = write!(support, "; {limit}");
    }
    if let Some((.., limit)) = update_limit {
        _ = write!(support, "; {limit}");
    }
    let change = if changes { format!(" {change} |") } else { String::new() };
    format!("| `{}` | {} | {default} |{change} {support} |", key.name, key.doc)
}

/// Returns the key families: title, keys, and whether the table has an update mode column.
fn families() -> Vec<(&'static str, &'static [Key], bool)> {
    let mut all: Vec<_> = keys::NODE_FAMILIES.iter().map(|(title, list)| (*title, *list, true)).collect();
    all.push(("Topic configs", keys::topic_keys(), false));
    all.push(("Group configs", keys::group_keys(), false));
    all.push(("Client metrics subscriptions", keys::client_metrics_keys(), false));
    all
}

/// Returns the full reference, with one table per family.
pub(crate) fn reference() -> String {
    let mut out = String::new();
    for (title, list, changes) in families() {
        let (head, rule) = if changes { (" Update mode |", " --- |") } else { ("", "") };
        _ = writeln!(out, "\n## {title}\n");
        _ = writeln!(out, "| Key | Description | Default |{head} Support |\n| --- | --- | --- |{rule} --- |");
        for key in list {
            _ = writeln!(out, "{}", row(key, changes));
        }
    }
    out
}

/// Returns the number of keys at each level of support.
pub(crate) fn summary() -> String {
    let mut kinds: BTreeMap<(u8, &str), usize> = BTreeMap::new();
    for key in families().into_iter().flat_map(|(_, list, _)| list) {
        let kind = match key.support {
            Support::Served => (0, ""),
            Support::NoEffect(_) => (1, ""),
            Support::Later(feature) => (2, feature),
            Support::Refused(feature) => (3, feature),
        };
        *kinds.entry(kind).or_default() += 1;
    }
    let mut out = "| Keys | Support |\n| --- | --- |\n".to_owned();
    for ((kind, feature), keys) in kinds {
        _ = match kind {
            0 => writeln!(out, "| {keys} | supported |"),
            1 => writeln!(out, "| {keys} | accepted, no effect |"),
            2 => writeln!(out, "| {keys} | accepted, no effect: needs {feature} (not implemented) |"),
            _ => writeln!(out, "| {keys} | default only: other values need {feature} |"),
        };
    }
    out
}

#[allow(dead_code, reason = "the test that includes this file has a main of its own")]
fn main() {
    let short = std::env::args().any(|argument| argument == "--summary");
    print!("{}", if short { summary() } else { reference() });
}
