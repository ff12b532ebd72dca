//! Replaces a broker's throttle rates for the duration of a run, and restores them. No I/O.
//!
//! The earlier rates are saved on the broker in the same change, so that any later run can restore them. They are in the
//! *name* of a key, because brokers hide the values of keys that they do not know.

use super::configs::Values;
use crate::Throttles;

const KEYS: [&str; 3] =
    [Throttles::REPLICATION_RATES[0], Throttles::REPLICATION_RATES[1], Throttles::LOG_DIR_RATE];
/// The run's rate and the earlier value of each of [`KEYS`] follow, separated by dots.
const SAVED: &str = "ottla.saved.throttle.";
/// The earlier value of a key that was not set.
const UNSET: &str = "unset";
/// The earlier value of a key that the broker does not disclose. Such a key is never changed.
const HIDDEN: &str = "hidden";

/// Returns whether the rates are those of a run.
pub(super) fn are_replaced(values: &Values) -> bool {
    values.keys().any(|key| key.starts_with(SAVED))
}

/// Returns the rate that limits a broker's replication: that of a run, or else an operator's.
pub(super) fn current(values: &Values) -> Option<i64> {
    let of_run = || values.keys().find_map(|name| name.strip_prefix(SAVED)?.split('.').next());
    let rates = KEYS[..2].iter().filter_map(|key| values.get(*key)?.as_deref());
    rates.chain(of_run()).find_map(|rate| rate.trim().parse().ok())
}

/// Returns a broker's values with the earlier rates. A rate that an operator has set during the run stays.
pub(super) fn restored(values: &Values) -> Values {
    let mut restored = values.clone();
    for (name, saved) in values.keys().filter_map(|name| Some((name, name.strip_prefix(SAVED)?))) {
        restored.remove(name);
        let mut parts = saved.split('.');
        let own = parts.next();
        for (key, earlier) in KEYS.into_iter().zip(parts) {
            let is_own = values.get(key).is_some_and(|value| value.is_none() || value.as_deref() == own);
            match earlier {
                _ if !is_own => {}
                HIDDEN => {}
                UNSET => drop(restored.remove(key)),
                _ => drop(restored.insert(key.to_owned(), Some(earlier.to_owned()))),
            }
        }
    }
    restored
}

/// Returns a broker's values during a run that is limited to `rate`.
pub(super) fn replaced(values: &Values, rate: i64) -> Values {
    let (mut values, mut saved) = (restored(values), format!("{SAVED}{rate}"));
    for key in KEYS {
        let earlier = values.get(key).map_or(UNSET, |value| value.as_deref().unwrap_or(HIDDEN)).trim();
        saved = format!("{saved}.{earlier}");
        if earlier != HIDDEN {
            values.insert(key.to_owned(), Some(rate.to_string()));
        }
    }
    // This is how the broker will describe the key.
    values.insert(saved, None);
    values
}

/// Returns the keys to set, and with `None` to delete, to get from one set of values to the other.
pub(super) fn changes(from: &Values, to: &Values) -> Vec<(String, Option<String>)> {
    let deleted = from.keys().filter(|key| !to.contains_key(*key)).map(|key| (key.clone(), None));
    let set = to.iter().filter(|(key, value)| from.get(*key) != Some(value));
    deleted
        .chain(
            set.map(|(key, value)| (key.clone(), Some(value.clone().unwrap_or_else(|| "true".to_owned())))),
        )
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(pairs: &[(&str, Option<&str>)]) -> Values {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), value.map(str::to_owned))).collect()
    }

    #[test]
    fn rates_are_restored_after_a_resumed_run_with_another_rate() {
        let own = values(&[(KEYS[0], Some("7000")), (KEYS[2], Some("50")), ("ssl.key.password", None)]);
        for before in [Values::new(), own] {
            let first = replaced(&before, 50);
            assert!(are_replaced(&first) && KEYS.iter().all(|key| first[*key].as_deref() == Some("50")));
            assert_eq!(changes(&first, &replaced(&first, 50)), []);
            assert_eq!(restored(&replaced(&first, 900)), before);
            assert!(changes(&before, &first).iter().all(|(key, _)| key != "ssl.key.password"));
        }
    }

    #[test]
    fn a_rate_that_was_set_during_the_run_stays() {
        let mut during = replaced(&values(&[(KEYS[0], Some("7000"))]), 50);
        during.insert(KEYS[0].to_owned(), Some("8000".to_owned()));
        assert_eq!(restored(&during), values(&[(KEYS[0], Some("8000"))]));
    }

    #[test]
    fn a_broker_that_hides_its_rates_keeps_the_earlier_ones() {
        let before = values(&[(KEYS[0], None)]);
        let during = replaced(&before, 50);
        assert!(changes(&before, &during).iter().all(|(key, _)| key != KEYS[0]));
        assert_eq!(restored(&during.into_keys().map(|key| (key, None)).collect()), before);
    }
}
