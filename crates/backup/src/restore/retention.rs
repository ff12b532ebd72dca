//! Keeps retention from deleting restored records soon after the release.

use std::collections::BTreeMap;

use ottla_admin::{Admin, ConfigChange, ConfigEntry, ConfigResourceType};
use ottla_base::clock::now_ms;
use ottla_client::Cluster;

use super::Target;
use super::read::Extent;
use crate::{Error, Result};

const POLICY: &str = "cleanup.policy";
const MS: &str = "retention.ms";
const BYTES: &str = "retention.bytes";
/// Records are in danger if they have less than this, and less than half of the retention period, left. They then get at least this.
const SOON_MS: i64 = 24 * 3_600_000;

type Configs = BTreeMap<String, String>;

fn values(entries: Vec<ConfigEntry>) -> Configs {
    entries.into_iter().filter_map(|entry| Some((entry.name, entry.value?))).collect()
}

/// Returns the settings with which the records live for another retention period, and at least a day, if the effective ones would
/// delete some soon. `extent` has the topic's oldest batch and the size of its largest partition.
pub(super) fn raised(effective: &Configs, extent: Extent, now_ms: i64) -> Vec<(&'static str, i64)> {
    if effective.get(POLICY).is_some_and(|policy| !policy.contains("delete")) {
        return Vec::new();
    }
    let limit = |key| effective.get(key)?.trim().parse::<i64>().ok().filter(|limit| *limit >= 0);
    let by_time = limit(MS).zip(extent.oldest_ms).and_then(|(limit, oldest_ms)| {
        let age = now_ms.saturating_sub(oldest_ms);
        (limit.saturating_sub(age) < SOON_MS.min(limit / 2))
            .then(|| (MS, limit.max(SOON_MS).saturating_add(age)))
    });
    let size = i64::try_from(extent.bytes).unwrap_or(i64::MAX);
    let by_size = limit(BYTES).filter(|limit| size > limit - limit / 10);
    by_time.into_iter().chain(by_size.map(|limit| (BYTES, limit.saturating_add(size)))).collect()
}

/// Returns what a new topic would inherit, or nothing if the principal may not see it.
pub(super) async fn defaults(cluster: &Cluster) -> Configs {
    let Some(node) = cluster.nodes().into_iter().find(|node| !node.fenced) else { return Configs::new() };
    let (admin, id) = (Admin::new(cluster), node.id.to_string());
    let broker =
        values(admin.describe_configs(ConfigResourceType::Broker, &id, None).await.unwrap_or_default());
    let units =
        [("log.retention.ms", 1), ("log.retention.minutes", 60_000), ("log.retention.hours", 3_600_000)];
    let ms =
        units.into_iter().find_map(|(key, unit)| broker.get(key)?.parse::<i64>().ok()?.checked_mul(unit));
    let inherited = [
        (MS, ms.map(|ms| ms.to_string())),
        (BYTES, broker.get("log.retention.bytes").cloned()),
        (POLICY, broker.get("log.cleanup.policy").cloned()),
    ];
    inherited.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect()
}

/// Like [`raised`], for a topic that has one of these settings.
fn raised_for_any(candidates: &[Configs], extent: Extent, now_ms: i64) -> BTreeMap<&'static str, i64> {
    let mut all = BTreeMap::new();
    for (key, value) in candidates.iter().flat_map(|configs| raised(configs, extent, now_ms)) {
        all.entry(key).and_modify(|other| *other = value.max(*other)).or_insert(value);
    }
    all
}

/// Raises the retention of the topics that need it. `defaults` are given if this run has set the plans' settings, which the
/// broker that describes the topics may not show yet.
pub(super) async fn raise(
    admin: &Admin,
    targets: &BTreeMap<String, Target>,
    defaults: Option<&Configs>,
) -> Result<()> {
    let described =
        admin.describe_topic_configs(targets.keys().cloned().collect(), Some(&[POLICY, MS, BYTES])).await;
    let mut changes = Vec::new();
    for (topic, entries) in described.map_err(Error::cluster("read the topics' retention"))? {
        let Some(target) = targets.get(&topic) else { continue };
        let shown = values(entries.map_err(Error::cluster(format_args!("read the retention of {topic}")))?);
        let planned = defaults.map(|it| it.clone().into_iter().chain(target.plan.configs.clone()).collect());
        let raised = raised_for_any(&[shown, planned.unwrap_or_default()], target.extent, now_ms());
        if !raised.is_empty() {
            let configs = raised.into_iter().map(|(key, value)| (key, Some(value.to_string())));
            changes.push(ConfigChange::new(ConfigResourceType::Topic, &topic, configs));
        }
    }
    admin.alter_configs(changes, false).await.map_err(Error::cluster("raise the topics' retention"))
}

/// Returns the arguments of `kafka-configs` that give a topic its original retention, one command each.
pub(super) fn reversals(topic: &str, original: &Configs, current: &Configs) -> Vec<String> {
    let changed = [MS, BYTES].into_iter().filter(|key| current.get(*key) != original.get(*key));
    let reversal = |key: &str| match original.get(key) {
        Some(value) => format!("--alter --topic {topic} --add-config {key}={value}"),
        None => format!("--alter --topic {topic} --delete-config {key}"),
    };
    changed.map(reversal).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400_000;

    fn configs(pairs: &[(&str, &str)]) -> Configs {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn only_retention_that_would_delete_soon_is_raised() {
        let raise = |pairs, bytes, age: i64| {
            raised(&configs(pairs), Extent { bytes, oldest_ms: Some(100 * DAY - age) }, 100 * DAY)
        };
        let week = [(MS, "604800000"), (BYTES, "-1")];
        assert_eq!(raise(&week, 5, 5 * DAY), []);
        assert_eq!(raise(&week, 5, 6 * DAY + 1), [(MS, 13 * DAY + 1)]);
        assert_eq!(raise(&week, 5, 30 * DAY), [(MS, 37 * DAY)]);
        assert_eq!(raise(&[(MS, "60000")], 5, 1_000), []);
        assert_eq!(raise(&[(MS, "1000")], 5, 3 * DAY), [(MS, 4 * DAY)]);
        assert_eq!(raise(&[(MS, "-1")], 5, 30 * DAY), []);
        assert_eq!(raise(&[(MS, "1"), (POLICY, "compact")], 5, DAY), []);
        assert_eq!(raise(&[(BYTES, "1000")], 900, DAY), []);
        assert_eq!(raise(&[(BYTES, "1000"), (POLICY, "compact,delete")], 1_500, DAY), [(BYTES, 2_500)]);
    }

    #[test]
    fn a_broker_that_shows_earlier_settings_does_not_prevent_the_raise() {
        let raise = |shown, planned| {
            let candidates = [configs(&[(MS, shown)]), configs(&[(MS, planned)])];
            raised_for_any(&candidates, Extent { bytes: 5, oldest_ms: Some(0) }, 30 * DAY)
        };
        assert_eq!(raise("-1", "1000"), [(MS, 31 * DAY)].into());
        assert_eq!(raise("604800000", "1000"), [(MS, 37 * DAY)].into());
    }

    #[test]
    fn an_inherited_setting_is_set_back_by_deleting_it() {
        let (original, current) = (configs(&[(MS, "5")]), configs(&[(MS, "9"), (BYTES, "7")]));
        assert_eq!(
            reversals("t", &original, &current),
            [
                "--alter --topic t --add-config retention.ms=5",
                "--alter --topic t --delete-config retention.bytes"
            ]
        );
        assert!(reversals("t", &original, &original).is_empty());
    }
}
