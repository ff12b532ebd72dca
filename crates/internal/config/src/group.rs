//! Group configuration (Kafka's `GroupConfig`): group overrides on top of broker defaults, clamped to the
//! broker's bounds.

use crate::error::ConfigError;
use crate::keys::{group_key, group_keys, group_synonym};
use crate::problem::Problem;
use crate::settings::Settings;
use crate::topic::Overrides;
use crate::value::Value;

/// The key of a group that names one of the node's assignors.
const ASSIGNOR: &str = "streams.assignor.name";

/// Returns the names of the broker keys that hold a group key's minimum and maximum.
fn bounds(name: &str) -> (Option<String>, Option<String>) {
    let Some((group, suffix)) = name.split_once('.') else { return (None, None) };
    let bound = |which: &str, suffix: &str| Some(format!("group.{group}.{which}.{suffix}"));
    match suffix {
        "session.timeout.ms"
        | "heartbeat.interval.ms"
        | "assignment.interval.ms"
        | "record.lock.duration.ms"
        | "delivery.count.limit"
        | "partition.max.record.locks" => (bound("min", suffix), bound("max", suffix)),
        "num.standby.replicas" => (None, bound("max", "standby.replicas")),
        "num.warmup.replicas" => (None, bound("max", "warmup.replicas")),
        "task.offset.interval.ms" => (bound("min", suffix), None),
        _ => (None, None),
    }
}

/// Returns the value of a group key when the group does not override it.
#[must_use]
pub(crate) fn group_default(settings: &Settings, name: &str) -> Option<Value> {
    match group_synonym(name) {
        Some(node_key) => match settings.value(node_key.name).ok().flatten()? {
            // The broker's first assignor is the default.
            Value::List(assignors) if name == ASSIGNOR => assignors.into_iter().next().map(Value::Text),
            value => Some(value),
        },
        None => group_key(name)?.default_value(),
    }
}

/// Validates a group's new overrides (Kafka's `GroupConfig.validate`).
///
/// # Errors
/// The first violation, with Kafka's message.
pub(crate) fn validate_group(settings: &Settings, after: &Overrides) -> Result<(), ConfigError> {
    for name in after.keys() {
        if group_key(name).is_none() {
            return Err(ConfigError::config(format!("Unknown group config name: {name}")));
        }
    }
    for (name, text) in after {
        let key = group_key(name).expect("CONFIG-10: the names were checked above");
        key.parse(text).map_err(|error| ConfigError::config(error.to_string()))?;
    }
    let value = |name: &str| match after.get(name) {
        Some(text) => group_key(name).and_then(|key| key.parse(text).ok()),
        None => group_default(settings, name),
    };
    for key in group_keys() {
        let (least, most) = bounds(key.name);
        let Some(Value::Integer(number)) = value(key.name) else { continue };
        for (bound, wrong, relation) in [
            (
                &least,
                least.as_ref().is_some_and(|least| number < settings.long(least)),
                "greater than or equal to",
            ),
            (&most, most.as_ref().is_some_and(|most| number > settings.long(most)), "less than or equal to"),
        ] {
            if let (Some(bound), true) = (bound, wrong) {
                return Err(ConfigError::config(format!("{} must be {relation} {bound}", key.name)));
            }
        }
    }
    for group in ["consumer", "share", "streams"] {
        let (session, heartbeat) =
            (format!("{group}.session.timeout.ms"), format!("{group}.heartbeat.interval.ms"));
        if let (Some(Value::Integer(timeout)), Some(Value::Integer(interval))) =
            (value(&session), value(&heartbeat))
            && timeout <= interval
        {
            return Err(ConfigError::config(format!("{session} must be greater than {heartbeat}")));
        }
    }
    let assignors = settings.list("group.streams.assignors");
    if let Some(name) = after.get(ASSIGNOR).filter(|name| !assignors.contains(name)) {
        return Err(ConfigError::config(format!(
            "{ASSIGNOR} '{name}' is not a registered task assignor. Registered assignors are: [{}].",
            assignors.join(", ")
        )));
    }
    let dead_letters = "errors.deadletterqueue.topic.name";
    if after.get(dead_letters).is_some_and(|topic| topic.starts_with("__")) {
        return Err(ConfigError::config(format!("{dead_letters}: DLQ topic name must not start with '__'")));
    }
    Ok(())
}

/// Returns the effective value of a group key: the group's override, clamped to the broker's bounds, or else
/// the broker default. Clamping is reported in `problems`.
#[must_use]
pub fn group_value(
    settings: &Settings,
    own: &Overrides,
    name: &str,
    problems: &mut Vec<Problem>,
) -> Option<Value> {
    let parsed = own.get(name).and_then(|text| group_key(name)?.parse(text).ok());
    let Some(Value::Integer(number)) = parsed else {
        return parsed.or_else(|| group_default(settings, name));
    };
    let (least, most) = bounds(name);
    let least = least.map_or(i64::MIN, |key| settings.long(&key));
    let most = most.map_or(i64::MAX, |key| settings.long(&key));
    let clamped = number.clamp(least, most.max(least));
    if clamped != number {
        problems.push(Problem {
            key: Some(name.to_owned()),
            value: Some(number.to_string()),
            ..Problem::new(format!(
                "group config {name}={number} is outside the broker's bounds; using {clamped}"
            ))
        });
    }
    Some(Value::Integer(clamped))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::Origin;

    fn checked(settings: &Settings, pairs: &[(&str, &str)]) -> Result<(), String> {
        validate_group(settings, &map(pairs)).map_err(|error| error.to_string())
    }

    fn map(pairs: &[(&str, &str)]) -> Overrides {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn values_are_checked_against_the_nodes_bounds() {
        let mut settings = Settings::default();
        assert_eq!(checked(&settings, &[]), Ok(()));
        assert_eq!(checked(&settings, &[("consumer.session.timeout.ms", "50000")]), Ok(()));
        assert_eq!(
            checked(&settings, &[("consumer.session.timeout.ms", "1000")]).unwrap_err(),
            "consumer.session.timeout.ms must be greater than or equal to group.consumer.min.session.timeout.ms"
        );
        assert_eq!(
            checked(&settings, &[("streams.num.standby.replicas", "3")]).unwrap_err(),
            "streams.num.standby.replicas must be less than or equal to group.streams.max.standby.replicas"
        );
        assert_eq!(
            checked(&settings, &[("streams.task.offset.interval.ms", "3")]).unwrap_err(),
            "streams.task.offset.interval.ms must be greater than or equal to group.streams.min.task.offset.interval.ms"
        );
        assert_eq!(
            checked(&settings, &[("nothing", "3")]).unwrap_err(),
            "Unknown group config name: nothing"
        );
        assert_eq!(
            checked(&settings, &[("share.isolation.level", "x")]).unwrap_err(),
            "Invalid value x for configuration share.isolation.level: String must be one of: read_committed, \
             read_uncommitted"
        );
        assert_eq!(
            checked(&settings, &[("errors.deadletterqueue.topic.name", "__dlq")]).unwrap_err(),
            "errors.deadletterqueue.topic.name: DLQ topic name must not start with '__'"
        );
        assert_eq!(checked(&settings, &[("streams.assignor.name", "sticky")]), Ok(()));
        assert_eq!(
            checked(&settings, &[("streams.assignor.name", "x")]).unwrap_err(),
            "streams.assignor.name 'x' is not a registered task assignor. Registered assignors are: [sticky]."
        );
        assert_eq!(group_default(&settings, "streams.assignor.name"), Some(Value::Text("sticky".to_owned())));
        settings.set("group.consumer.min.session.timeout.ms", "1", Origin::Override);
        settings.set("group.consumer.min.heartbeat.interval.ms", "1", Origin::Override);
        assert_eq!(
            checked(&settings, &[("consumer.session.timeout.ms", "5000")]).unwrap_err(),
            "consumer.session.timeout.ms must be greater than consumer.heartbeat.interval.ms"
        );
    }

    #[test]
    fn values_count_within_bounds() {
        let settings = Settings::default();
        let mut problems = Vec::new();
        let own = map(&[("share.delivery.count.limit", "99")]);
        let value = group_value(&settings, &own, "share.delivery.count.limit", &mut problems);
        assert_eq!((value, problems.len()), (Some(Value::Integer(10)), 1));
        let value = group_value(&settings, &own, "consumer.session.timeout.ms", &mut problems);
        assert_eq!((value, problems.len()), (Some(Value::Integer(45_000)), 1));
    }
}
