//! Prints every configuration key as Markdown tables: description, default, update mode and support in Ottla.
//! Run `cargo run -p ottla-config --example keys [-- --summary]`.
//!
//! The `status_doc` test compares this output with `docs/CONFIGURATION.md` and the summary in
//! `docs/STATUS.md`.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use ottla_config::key::{Fallback, Key, Support, Update};
use ottla_config::keys;

fn row(key: &Key, changes: bool) -> String {
    let default = match key.fallback {
        Fallback::Required => "must be set".to_owned(),
        Fallback::Null => "not set".to_owned(),
        Fallback::Text("") => "empty".to_owned(),
        Fallback::Text(text) => format!("`{text}`"),
    };
    let change = match key.update {
        Update::ReadOnly => "restart",
        Update::PerBroker => "running, one broker",
        Update::ClusterWide => "running",
    };
    let support = match key.support {
        Support::Served => "works".to_owned(),
        Support::NoEffect(reason) => format!("accepted, no effect: {reason}"),
        Support::Later(feature) => format!("accepted, waits for {feature}"),
        Support::Refused(feature) => format!("other values are refused: they ask for {feature}"),
    };
    let change = if changes { format!(" {change} |") } else { String::new() };
    format!("| `{}` | {} | {default} |{change} {support} |", key.name, key.doc)
}

/// Returns the key families: title, keys, and whether the table has an update mode column.
fn families() -> Vec<(&'static str, &'static [Key], bool)> {
    let mut all: Vec<_> = keys::NODE_FAMILIES.iter().map(|(title, list)| (*title, *list, true)).collect();
    all.push(("Topics", keys::topic_keys(), false));
    all.push(("Groups", keys::group_keys(), false));
    all.push(("Client metrics subscriptions", keys::client_metrics_keys(), false));
    all
}

/// Returns the full reference, with one table per family.
pub(crate) fn reference() -> String {
    let mut out = String::new();
    for (title, list, changes) in families() {
        let (head, rule) = if changes { (" Change |", " --- |") } else { ("", "") };
        _ = writeln!(out, "\n## {title}\n");
        _ = writeln!(out, "| Key | Meaning | Default |{head} Here |\n| --- | --- | --- |{rule} --- |");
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
    let mut out = "| Keys | State |\n| --- | --- |\n".to_owned();
    for ((kind, feature), keys) in kinds {
        _ = match kind {
            0 => writeln!(out, "| {keys} | work |"),
            1 => writeln!(out, "| {keys} | accepted, without an effect |"),
            2 => writeln!(out, "| {keys} | accepted, wait for {feature} |"),
            _ => writeln!(out, "| {keys} | refused: they ask for {feature} |"),
        };
    }
    out
}

#[allow(dead_code, reason = "the test that includes this file has a main of its own")]
fn main() {
    let short = std::env::args().any(|argument| argument == "--summary");
    print!("{}", if short { summary() } else { reference() });
}
