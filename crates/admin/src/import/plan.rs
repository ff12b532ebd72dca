//! Adapts a source's topic to what the destination can have.

use std::collections::BTreeMap;

use ottla_config::Key;
use ottla_config::key::Check;
use ottla_config::keys::topic_key;
use ottla_import::STATE_KEY;

use super::TopicPlan;
use crate::capture::SourceTopic;

/// Returns whether a setting describes a topic's place in one cluster, and is neither copied nor removed.
pub(crate) fn is_local(key: &str) -> bool {
    key.ends_with(".replication.throttled.replicas")
        || key.starts_with(STATE_KEY)
        || key.starts_with("ottla.mirror.")
}

/// Returns the valid value that is closest to an invalid one.
fn nearest(key: &Key, value: &str) -> Option<String> {
    let number = || value.trim().parse::<f64>().ok();
    let nearest = match key.check {
        Check::AtLeast(low) => number()?.max(low).to_string(),
        Check::Between(low, high) => number()?.clamp(low, high).to_string(),
        // Without an unknown `cleanup.policy`, the list may be empty and keep everything. The default would delete records.
        Check::Entries { of, .. } => {
            let is_listed = |word: &&str| value.split(',').any(|it| it.trim().eq_ignore_ascii_case(word));
            of.iter().copied().filter(is_listed).collect::<Vec<_>>().join(",")
        }
        _ => return None,
    };
    key.parse(&nearest).is_ok().then_some(nearest)
}

pub(super) fn plan(topic: &SourceTopic, brokers: usize, has_tier: bool) -> TopicPlan {
    let replication_factor = topic.replication_factor.min(brokers.try_into().unwrap_or(i16::MAX)).max(1);
    let (mut configs, mut notes) = (BTreeMap::new(), Vec::new());
    if replication_factor < topic.replication_factor {
        let from = topic.replication_factor;
        notes.push(format!(
            "The replication factor is {replication_factor} instead of {from}: there are no more brokers."
        ));
    }
    let is_compacted = topic.configs.get("cleanup.policy").is_some_and(|policy| policy.contains("compact"));
    for (name, value) in &topic.configs {
        let is_of_tier = name.starts_with("remote.") || name.starts_with("local.retention.");
        let adapted = match topic_key(name) {
            _ if is_local(name) => Err("it applies only to the source"),
            None => Err("Ottla does not have this setting"),
            Some(_) if is_of_tier && !has_tier => Err("the destination has no tiered storage"),
            Some(_) if is_of_tier && is_compacted => Err("a compacted topic cannot be tiered"),
            Some(_)
                if name == "min.insync.replicas"
                    && value.parse().is_ok_and(|it: i64| it > replication_factor.into()) =>
            {
                Ok((replication_factor.to_string(), "there are no more replicas"))
            }
            Some(key) if key.parse(value).is_ok() => Ok((value.clone(), "")),
            Some(key) => nearest(key, value)
                .map(|it| (it, "Ottla does not accept that value"))
                .ok_or("Ottla does not accept its value"),
        };
        match adapted {
            Ok((adapted, why)) => {
                if adapted != *value {
                    let shown = if adapted.is_empty() { "empty" } else { &adapted };
                    notes.push(format!("{name} is {shown} instead of {value}: {why}."));
                }
                configs.insert(name.clone(), adapted);
            }
            Err(why) => notes.push(format!("{name} is left out: {why}.")),
        }
    }
    TopicPlan { source_topic_id: topic.id, partitions: topic.partitions, replication_factor, configs, notes }
}

/// The broker settings that [`keep_records`] needs.
pub(super) const DEFAULT_KEYS: [&str; 6] = [
    "log.cleanup.policy",
    "log.cleaner.delete.retention.ms",
    "log.retention.bytes",
    "log.retention.ms",
    "log.retention.minutes",
    "log.retention.hours",
];

/// A source's topic that lacks a retention setting has Kafka's default. This sets that default wherever the destination's own,
/// in `broker`, would keep less or is unknown.
pub(super) fn keep_records(plan: &mut TopicPlan, broker: &BTreeMap<String, String>) {
    let number = |key: &str| broker.get(key)?.trim().parse::<i64>().ok();
    let units =
        [("log.retention.ms", 1), ("log.retention.minutes", 60_000), ("log.retention.hours", 3_600_000)];
    let limits = [
        ("delete.retention.ms", "compact", number("log.cleaner.delete.retention.ms")),
        ("retention.bytes", "delete", number("log.retention.bytes")),
        (
            "retention.ms",
            "delete",
            units.into_iter().find_map(|(key, unit)| Some(number(key)?.saturating_mul(unit))),
        ),
    ];
    let policy = plan.configs.get("cleanup.policy").map_or("delete", String::as_str);
    let mut keys = Vec::new();
    if broker.get("log.cleanup.policy").is_none_or(|policy| policy.contains("compact")) {
        keys.push("cleanup.policy");
    }
    let default = |key: &str| topic_key(key)?.default_text();
    for (key, _, inherited) in limits.into_iter().filter(|(_, applies_to, _)| policy.contains(applies_to)) {
        // A negative limit is none.
        let kept = |limit: i64| u64::try_from(limit).unwrap_or(u64::MAX);
        if inherited.map(kept) < default(key).and_then(|text| text.parse().ok()).map(kept) {
            keys.push(key);
        }
    }
    for key in keys {
        let Some(value) = default(key).filter(|_| !plan.configs.contains_key(key)) else { continue };
        plan.configs.insert(key.to_owned(), value.to_owned());
        plan.notes.push(format!(
            "{key} is set to {value}, as at the source: the destination's default may keep less."
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the settings of a topic with three replicas, in a cluster with two brokers.
    fn planned(configs: &str, has_tier: bool) -> String {
        let pairs = configs.split(' ').filter_map(|pair| pair.split_once('='));
        let configs: BTreeMap<_, _> = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        let plan = plan(&SourceTopic::new(uuid::Uuid::nil(), 1, 3, configs.clone()), 2, has_tier);
        let changed = configs.iter().filter(|(key, value)| plan.configs.get(*key) != Some(value));
        assert_eq!((plan.replication_factor, plan.notes.len()), (2, 1 + changed.count()));
        plan.configs.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn settings_that_the_destination_cannot_have_are_left_out() {
        let foreign = "confluent.tier.enable=true message.format.version=2.8 leader.replication.throttled.replicas=* \
                       ottla.mirror.source=a:1 ottla.import=x compression.type=brotli retention.ms=5";
        assert_eq!(planned(foreign, true), "retention.ms=5");
        let tiered = "local.retention.ms=5 remote.storage.enable=true";
        assert_eq!(planned(tiered, true), tiered);
        assert_eq!(planned(tiered, false), "");
    }

    #[test]
    fn adapted_values_keep_at_least_as_much() {
        assert_eq!(
            planned("cleanup.policy=none min.insync.replicas=3 retention.ms=-7 segment.bytes=1000", true),
            "cleanup.policy= min.insync.replicas=2 retention.ms=-1 segment.bytes=1048576"
        );
    }

    #[test]
    fn a_default_of_the_destination_that_keeps_less_is_not_inherited() {
        let pairs = |text: &str| -> BTreeMap<String, String> {
            let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
            pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
        };
        let kept = |configs: &str, broker: &str| {
            let mut plan = plan(&SourceTopic::new(uuid::Uuid::nil(), 1, 1, pairs(configs)), 1, false);
            keep_records(&mut plan, &pairs(broker));
            plan.configs
        };
        let usual = "log.cleanup.policy=delete log.cleaner.delete.retention.ms=86400000 log.retention.bytes=-1 \
                     log.retention.hours=168";
        let with = |more: &str| format!("{usual} {more}");
        assert_eq!(kept("", usual), pairs(""));
        assert_eq!(kept("", &with("log.retention.ms=-1")), pairs(""));
        assert_eq!(kept("", &with("log.cleanup.policy=compact")), pairs("cleanup.policy=delete"));
        assert_eq!(kept("", &with("log.retention.minutes=5")), pairs("retention.ms=604800000"));
        assert_eq!(kept("retention.ms=5", &with("log.retention.minutes=5")), pairs("retention.ms=5"));
        assert_eq!(kept("", ""), pairs("cleanup.policy=delete retention.bytes=-1 retention.ms=604800000"));
        assert_eq!(
            kept("cleanup.policy=compact", ""),
            pairs("cleanup.policy=compact delete.retention.ms=86400000")
        );
    }
}
