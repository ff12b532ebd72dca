//! `ottla config explain KEY`: describes a node, topic, group or client metrics configuration key.

use std::collections::BTreeSet;
use std::process::ExitCode;

use ottla_base::sort::{CollectBTree, StableSort};
use ottla_cli::args::nearest::nearest;
use ottla_config::key::{Support, Update};
use ottla_config::{Key, keys};
use serde::Serialize;

use super::super::OutputFormat;
use super::Explain;
use crate::json_output;

/// The most keys to suggest for a partial name.
const MAX_SUGGESTIONS: usize = 8;

type Find = fn(&str) -> Option<&'static Key>;

/// The resource types, each with its key lookup.
const RESOURCE_TYPES: [(&str, Find); 4] = [
    ("node", keys::node_key),
    ("topic", keys::topic_key),
    ("group", keys::group_key),
    ("client metrics", keys::client_metrics_key),
];

pub(super) fn run(arguments: &Explain) -> Result<ExitCode, String> {
    let name = arguments.key.trim();
    let found: Vec<(&str, &'static Key)> =
        RESOURCE_TYPES.into_iter().filter_map(|(place, find)| find(name).map(|key| (place, key))).collect();
    if found.is_empty() {
        return Err(format!("unknown configuration key '{name}'\n    {}", suggestion(name)));
    }
    match arguments.output.form() {
        OutputFormat::Text => {
            let texts: Vec<String> = found.iter().map(|(place, key)| text(place, key)).collect();
            print!("{}", texts.join("\n"));
        }
        OutputFormat::Json => {
            let keys: Vec<KeyDescription<'_>> =
                found.iter().map(|(place, key)| KeyDescription::of(place, key)).collect();
            println!("{}", json_output::json(&keys));
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns a hint for an unknown key: the keys that contain `name`, or else the closest one.
fn suggestion(name: &str) -> String {
    let tables =
        [keys::node_keys(), keys::topic_keys(), keys::group_keys(), keys::client_metrics_keys()].into_iter();
    let known: BTreeSet<&str> = tables.flatten().map(|key| key.name).collect_btree();
    let mut longer: Vec<&str> =
        known.iter().copied().filter(|known| name.len() >= 3 && known.contains(name)).collect();
    longer.stable_sort_by_key(|known| (!known.starts_with(name), known.len()));
    longer.truncate(MAX_SUGGESTIONS);
    if longer.len() > 1 {
        return format!("matching keys: {}", longer.join(", "));
    }
    match longer.first().copied().or_else(|| nearest(name, known)) {
        Some(near) => format!("did you mean: ottla config explain {near}"),
        None => "next: docs/CONFIGURATION.md lists every key".to_owned(),
    }
}

fn default(key: &Key) -> String {
    match key.default_text() {
        Some("") => "(empty)".to_owned(),
        Some(text) => text.to_owned(),
        None if key.fallback == ottla_config::key::Fallback::Required => "none (required)".to_owned(),
        None => "none".to_owned(),
    }
}

/// Describes when a change of the key takes effect. Only `node.id` requires reformatting.
fn effect(place: &str, key: &Key) -> String {
    match keys::UPDATE_LIMITS.iter().find(|(name, ..)| place == "node" && *name == key.name) {
        Some((.., limit)) => format!("fully only after a restart: {limit}"),
        None => usual_effect(place, key).to_owned(),
    }
}

fn usual_effect(place: &str, key: &Key) -> &'static str {
    if place != "node" {
        return "immediately (kafka-configs --alter)";
    }
    match key.update {
        _ if key.name == "node.id" => "never: formatting writes it into the data directories",
        Update::ReadOnly => "after a restart of the node",
        Update::PerBroker => "immediately, per broker (kafka-configs --entity-type brokers --entity-name ID)",
        Update::ClusterWide => {
            "immediately, per broker or cluster-wide (kafka-configs --entity-type brokers [--entity-default])"
        }
    }
}

fn served(key: &Key) -> String {
    match key.support {
        Support::Served => "yes".to_owned(),
        Support::NoEffect(why) => format!("accepted but ignored: {why}"),
        Support::Later(description) => format!("accepted, takes effect with {description}"),
        Support::Refused(description) => {
            format!("only the default is accepted; other values require {description}")
        }
    }
}

fn synonyms(place: &str, key: &Key) -> Vec<String> {
    match place {
        "node" => keys::node_synonyms(key.name, false).into_iter().skip(1).map(str::to_owned).collect(),
        "topic" => keys::topic_synonyms(key.name).iter().map(|synonym| synonym.name.to_owned()).collect(),
        "group" => keys::group_synonym(key.name).map(|key| key.name.to_owned()).into_iter().collect(),
        _ => Vec::new(),
    }
}

fn text(place: &str, key: &Key) -> String {
    let mut lines = vec![
        format!("{} ({place})", key.name),
        format!("  {}", key.doc),
        format!("  allowed    {}", key.allowed()),
        format!("  default    {}", default(key)),
        format!("  applies    {}", effect(place, key)),
        format!("  supported  {}", served(key)),
    ];
    let others = synonyms(place, key);
    if !others.is_empty() {
        let description = if place == "node" { "also called" } else { "the node's default is" };
        lines.push(format!("  {description} {}", others.join(", ")));
    }
    lines.join("\n") + "\n"
}

/// The JSON form of a key's description.
#[derive(Serialize)]
struct KeyDescription<'a> {
    key: &'static str,
    place: &'a str,
    doc: &'static str,
    #[serde(rename = "type")]
    kind: &'static str,
    allowed: String,
    default: Option<&'static str>,
    effect: String,
    served: String,
    synonyms: Vec<String>,
}

impl<'a> KeyDescription<'a> {
    fn of(place: &'a str, key: &'static Key) -> KeyDescription<'a> {
        KeyDescription {
            key: key.name,
            place,
            doc: key.doc,
            kind: key.kind.words(),
            allowed: key.allowed(),
            default: key.default_text(),
            effect: effect(place, key),
            served: served(key),
            synonyms: synonyms(place, key),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_of_two_resource_types_is_explained_for_both() {
        let found: Vec<&str> = RESOURCE_TYPES
            .into_iter()
            .filter(|(_, find)| find("min.insync.replicas").is_some())
            .map(|(p, _)| p)
            .collect();
        assert_eq!(found, ["node", "topic"]);
        let topic = text("topic", keys::topic_key("retention.ms").unwrap());
        assert!(topic.contains("log.retention.ms") && topic.contains("604800000"), "{topic}");
    }

    #[test]
    fn misspelled_key_gets_a_suggestion() {
        assert_eq!(suggestion("min.insync"), "did you mean: ottla config explain min.insync.replicas");
        assert_eq!(suggestion("retnetion.ms"), "did you mean: ottla config explain retention.ms");
        let several = suggestion("retention");
        assert!(several.starts_with("matching keys: retention.ms, retention.bytes, log.r"), "{several}");
        assert!(suggestion("zzz").contains("CONFIGURATION.md"));
    }

    #[test]
    fn every_key_has_a_description() {
        for key in keys::node_keys() {
            let text = text("node", key);
            assert!(text.lines().all(|line| line.len() > 4), "{text}");
        }
    }
}
