//! Recognizes the keys of a broker's configuration. No I/O.

use ottla_admin::Throttles;
use ottla_config::nearest_name;

use super::ConfigEntry;
use crate::api::ApiError;

const LISTENER_PREFIX: &str = "listener.name.";
/// A broker's keys for the retention time, in order of precedence.
pub(super) const RETENTION_KEYS: [&str; 3] =
    ["log.retention.ms", "log.retention.minutes", "log.retention.hours"];

/// Returns the entry of a key or, for a listener's own key, that of the key which it overrides.
pub(super) fn entry_of<'a>(known: &'a [ConfigEntry], key: &str) -> Option<&'a ConfigEntry> {
    let is_base = |entry: &&ConfigEntry| {
        key.starts_with(LISTENER_PREFIX)
            && key.strip_suffix(&entry.name).is_some_and(|rest| rest.ends_with('.'))
    };
    let exact = known.iter().find(|entry| entry.name == key);
    exact.or_else(|| known.iter().filter(is_base).max_by_key(|entry| entry.name.len()))
}

/// Rejects a key that has no effect. Brokers store any key, because a plugin may read it.
pub(super) fn check_known(known: &[ConfigEntry], key: &str) -> Result<(), ApiError> {
    check_listener(known, key)?;
    // These are described only once they are set.
    let rates = Throttles::REPLICATION_RATES.into_iter().chain([Throttles::LOG_DIR_RATE]);
    if entry_of(known, key).is_some() || rates.clone().any(|rate| rate == key) {
        return Ok(());
    }
    let nearest = nearest_name(
        key,
        known.iter().map(|entry| entry.name.as_str()).chain(rates.map(|rate| -> &str { rate })),
    );
    let advice = nearest.map_or("to set the key of a plugin, use kafka-configs.sh".to_owned(), |it| {
        format!("did you mean {it}?")
    });
    Err(ApiError::bad_request(format!("the broker has no key {key}: {advice}")))
}

/// Rejects the key of a listener that the broker does not have.
fn check_listener(known: &[ConfigEntry], key: &str) -> Result<(), ApiError> {
    let Some(rest) = key.strip_prefix(LISTENER_PREFIX) else { return Ok(()) };
    let lists = ["listeners", "listener.security.protocol.map", "controller.listener.names"];
    let mut names = (lists.iter().filter_map(|list| entry_of(known, list)?.value.as_deref()))
        .flat_map(|list| list.split(','))
        .filter_map(|listener| listener.trim().split(':').next());
    if names.any(|name| rest.starts_with(&format!("{}.", name.to_lowercase()))) {
        return Ok(());
    }
    Err(ApiError::bad_request(format!(
        "{key} names no listener of the broker: write its name in lower case, and add a new one to listener.security.protocol.map first"
    )))
}

/// Converts the value of `synonym` to the unit of `key`, as from `log.retention.hours` to `retention.ms`.
pub(super) fn in_unit_of(key: &str, synonym: &str, value: &str) -> Option<String> {
    let unit_ms = |name: &str| match name.rsplit('.').next() {
        Some("hours") => 3_600_000,
        Some("minutes") => 60_000,
        _ => 1,
    };
    if unit_ms(key) == unit_ms(synonym) {
        return Some(value.to_owned());
    }
    let amount: i64 = value.trim().parse().ok()?;
    Some(if amount < 0 { -1 } else { amount.saturating_mul(unit_ms(synonym)) / unit_ms(key) }.to_string())
}

/// Returns the value of the first of these keys that a broker has, in milliseconds.
pub(super) fn retention_ms(known: &[ConfigEntry], keys: &[&str]) -> Option<String> {
    keys.iter().find_map(|key| in_unit_of("retention.ms", key, entry_of(known, key)?.value.as_deref()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_synonym_is_converted_to_the_unit_of_its_key() {
        let of = |synonym, value| in_unit_of("retention.ms", synonym, value);
        let all = [
            of("log.retention.hours", "168"),
            of("log.retention.minutes", "-1"),
            of("log.retention.ms", "5"),
        ];
        assert_eq!(all.map(Option::unwrap), ["604800000", "-1", "5"]);
    }
}
