//! Validation of client metrics subscriptions (KIP-714).

use ottla_pattern::{JavaPattern, PatternError};

use crate::error::ConfigError;
use crate::keys::client_metrics_key;
use crate::topic::Overrides;
use crate::value::{Value, split_list};

/// The client attributes that a subscription may match on.
const MATCHERS: [&str; 6] = [
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

/// Validates a subscription's new values (Kafka's `ClientMetricsConfigs.validate`).
///
/// # Errors
/// The first violation, with Kafka's message.
pub fn validate(subscription: &str, after: &Overrides) -> Result<(), ConfigError> {
    if subscription.is_empty() {
        return Err(ConfigError::request("Subscription name can't be empty"));
    }
    for name in after.keys() {
        if client_metrics_key(name).is_none() {
            return Err(ConfigError::request(format!("Unknown client metrics configuration: {name}")));
        }
    }
    for (name, text) in after {
        let key = client_metrics_key(name).expect("CONFIG-10: the names were checked above");
        let value = key.parse(text).map_err(|error| ConfigError::config(error.to_string()))?;
        match (name.as_str(), value) {
            ("interval.ms", Value::Integer(interval)) if !(100..=3_600_000).contains(&interval) => {
                return Err(ConfigError::request(format!(
                    "Invalid value {interval} for interval.ms, interval must be between 100 and 3600000 (1 hour)"
                )));
            }
            ("match", Value::List(patterns)) => {
                for pattern in &patterns {
                    matcher(pattern)?;
                }
            }
            _ => {}
        }
    }
    Ok(())
}

/// Parses `match` into pairs of a client attribute and the regular expression that must match all of it.
///
/// # Errors
/// An entry is not `name=pattern`, names an unknown attribute, or has an invalid pattern.
pub fn matchers(text: &str) -> Result<Vec<(String, String)>, ConfigError> {
    split_list(text).iter().map(|entry| matcher(entry)).collect()
}

/// Compiles a pattern of `match`, which has the syntax of `java.util.regex`.
///
/// # Errors
/// The pattern is malformed or too large.
pub fn match_pattern(pattern: &str) -> Result<JavaPattern, PatternError> {
    JavaPattern::new(pattern)
}

fn matcher(entry: &str) -> Result<(String, String), ConfigError> {
    let illegal = || ConfigError::config(format!("Illegal client matching pattern: {entry}"));
    let (name, pattern) = entry.split_once('=').ok_or_else(illegal)?;
    // Java's `split` drops trailing empty strings, and Kafka requires exactly two parts.
    let pattern = pattern.trim_end_matches('=');
    if pattern.is_empty() || pattern.contains('=') || !MATCHERS.contains(&name.trim()) {
        return Err(illegal());
    }
    match_pattern(pattern.trim()).map_err(|_| illegal())?;
    Ok((name.trim().to_owned(), pattern.trim().to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(pairs: &[(&str, &str)]) -> Result<(), String> {
        let after = pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        validate("s", &after).map_err(|error| error.to_string())
    }

    #[test]
    fn subscriptions_are_checked() {
        assert_eq!(
            checked(&[
                ("interval.ms", "100"),
                ("metrics", "*"),
                ("match", "client_id=a.*, client_source_port = 1")
            ]),
            Ok(())
        );
        assert_eq!(
            checked(&[("interval.ms", "99")]).unwrap_err(),
            "Invalid value 99 for interval.ms, interval must be between 100 and 3600000 (1 hour)"
        );
        assert_eq!(checked(&[("x", "1")]).unwrap_err(), "Unknown client metrics configuration: x");
        for bad in ["client_id", "client_id=", "who=me", "client_id=a=b", "client_id=("] {
            assert_eq!(
                checked(&[("match", bad)]).unwrap_err(),
                format!("Illegal client matching pattern: {bad}")
            );
        }
        assert_eq!(checked(&[("match", r"client_id=(?!test)[\w-.]+\p{Alnum}")]), Ok(()));
        assert!(validate("", &Overrides::new()).is_err());
    }
}
