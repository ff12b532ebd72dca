//! Client metrics subscriptions, and matching them to clients.

use std::collections::{BTreeMap, BTreeSet};

use ottla_base::uuid_text;
use ottla_config::client_metrics::{match_pattern, matchers};
use ottla_config::keys::client_metrics_key;
use ottla_config::value::Value;
use ottla_config::{ConfigError, Overrides};
use ottla_pattern::JavaPattern;
use ottla_records::crc::crc32c;
use uuid::Uuid;

/// The prefix that selects every metric.
const ALL: &str = "*";
/// The push interval of a client without a subscription, and the upper limit for all others.
const MAX_INTERVAL_MS: i32 = 300_000;

/// The attributes of a client other than its instance id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientMetadata {
    /// The client id in the request header.
    pub client_id: Option<String>,
    /// The software name from ApiVersions.
    pub software_name: String,
    /// The software version from ApiVersions.
    pub software_version: String,
    /// Formatted as in Java.
    pub address: String,
    /// The client's port.
    pub port: String,
}

impl ClientMetadata {
    /// Returns the attributes under the names that a subscription's `match` uses.
    pub(crate) fn attributes<'a>(&'a self, id: &'a str) -> Vec<(&'static str, &'a str)> {
        let mut all = vec![
            ("client_instance_id", id),
            ("client_software_name", &self.software_name),
            ("client_software_version", &self.software_version),
            ("client_source_address", &self.address),
            ("client_source_port", &self.port),
        ];
        all.extend(self.client_id.as_deref().map(|client_id| ("client_id", client_id)));
        all
    }
}

/// A client metrics subscription.
#[derive(Debug)]
pub(super) struct Subscription {
    metrics: Vec<String>,
    interval_ms: i32,
    /// All must match. For a repeated attribute, the last pattern wins.
    matchers: BTreeMap<String, JavaPattern>,
}

impl Subscription {
    /// Parses a subscription's configuration.
    ///
    /// # Errors
    /// A `match` pattern is invalid.
    pub(super) fn read(own: &Overrides) -> Result<Subscription, ConfigError> {
        let value = |name: &str| {
            let key = client_metrics_key(name)?;
            key.parse(own.get(name).map(String::as_str).or(key.default_text())?).ok()
        };
        let mut read = BTreeMap::new();
        for (selector, pattern) in matchers(own.get("match").map(String::as_str).unwrap_or_default())? {
            let pattern = match_pattern(&pattern).map_err(|error| ConfigError::Config(error.to_string()))?;
            read.insert(selector, pattern);
        }
        Ok(Subscription {
            metrics: match value("metrics") {
                Some(Value::List(metrics)) => metrics,
                _ => Vec::new(),
            },
            interval_ms: match value("interval.ms") {
                Some(Value::Integer(interval)) => i32::try_from(interval).unwrap_or(MAX_INTERVAL_MS),
                _ => MAX_INTERVAL_MS,
            },
            matchers: read,
        })
    }

    fn is_for(&self, client: &[(&str, &str)]) -> bool {
        self.matchers.iter().all(|(selector, pattern)| {
            client.iter().any(|(name, value)| name == selector && pattern.matches(value) == Ok(true))
        })
    }
}

/// The union of the subscriptions that match one client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Subscribed {
    /// A hash of the subscription, which is the same on every broker.
    pub id: i32,
    /// Metric name prefixes: empty for none, `*` for all.
    pub metrics: Vec<String>,
    /// The interval between pushes.
    pub interval_ms: i32,
}

impl Subscribed {
    pub(super) fn of(subscriptions: &[Subscription], id: Uuid, client: &ClientMetadata) -> Subscribed {
        let text = uuid_text::encode(&id);
        let client = client.attributes(&text);
        let (mut metrics, mut interval_ms) = (BTreeSet::new(), MAX_INTERVAL_MS);
        for subscription in subscriptions.iter().filter(|subscription| subscription.is_for(&client)) {
            metrics.extend(subscription.metrics.iter().cloned());
            interval_ms = interval_ms.min(subscription.interval_ms);
        }
        if metrics.contains(ALL) {
            metrics = BTreeSet::from([ALL.to_owned()]);
        }
        let metrics: Vec<String> = metrics.into_iter().collect();
        Subscribed { id: subscription_id(&metrics, interval_ms, id), metrics, interval_ms }
    }
}

/// Computes the same id as Apache Kafka, except that several metrics may be ordered differently.
fn subscription_id(metrics: &[String], interval_ms: i32, client: Uuid) -> i32 {
    let checksum = crc32c(format!("[{}]{interval_ms}", metrics.join(", ")).as_bytes());
    let (high, low) = client.as_u64_pair();
    let both = high ^ low;
    (checksum ^ (both >> 32) as u32 ^ both as u32) as i32
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in super::super) fn subscription(pairs: &[(&str, &str)]) -> Subscription {
        let own = pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        Subscription::read(&own).expect("a subscription")
    }

    pub(in super::super) fn client() -> ClientMetadata {
        ClientMetadata {
            client_id: Some("orders-1".to_owned()),
            software_name: "apache-kafka-java".to_owned(),
            software_version: "4.3.1".to_owned(),
            address: "10.0.0.7".to_owned(),
            port: "40000".to_owned(),
        }
    }

    const ID: Uuid = Uuid::from_u128(0x0123_4567_89ab_cdef_0011_2233_4455_6677);

    fn requested(subscriptions: &[&[(&str, &str)]]) -> (Vec<String>, i32) {
        let all: Vec<Subscription> = subscriptions.iter().map(|pairs| subscription(pairs)).collect();
        let subscribed = Subscribed::of(&all, ID, &client());
        (subscribed.metrics, subscribed.interval_ms)
    }

    fn matches(pattern: &str) -> bool {
        !requested(&[&[("metrics", "a"), ("match", pattern)]]).0.is_empty()
    }

    #[test]
    fn a_subscription_is_for_whom_all_of_its_patterns_match() {
        for own in [
            "",
            "client_id=orders.*",
            "client_software_name=apache-kafka-java,client_software_version=4\\..*",
            "client_source_address=10.0.0.7,client_source_port=40000",
            "client_instance_id=ASNFZ4mrze8AESIzRFVmdw",
        ] {
            assert!(matches(own), "{own}");
        }
        for other in ["client_id=orders", "client_id=.*,client_source_port=4", "client_software_version=3.*"]
        {
            assert!(!matches(other), "{other}: the whole text counts, and every pattern");
        }
        let nameless = ClientMetadata { client_id: None, ..client() };
        let all = [subscription(&[("metrics", "a"), ("match", "client_id=.*")])];
        assert!(Subscribed::of(&all, ID, &nameless).metrics.is_empty(), "no name matches nothing");
    }

    #[test]
    fn subscriptions_merge_their_metrics_and_use_the_shortest_interval() {
        let (one, other) = (&[("metrics", "b,a"), ("interval.ms", "5000")][..], &[("metrics", "c,a")][..]);
        assert_eq!(requested(&[]), (vec![], 300_000));
        assert_eq!(requested(&[one, other]), (vec!["a".to_owned(), "b".to_owned(), "c".to_owned()], 5_000));
        assert_eq!(requested(&[one, &[("metrics", "*")]]), (vec!["*".to_owned()], 5_000));
        assert_eq!(
            requested(&[&[("metrics", "a"), ("interval.ms", "3600000")]]).1,
            300_000,
            "as in Apache Kafka"
        );
    }

    #[test]
    fn the_id_depends_on_subscription_and_client() {
        let id = |metrics: &[&str], interval, client| {
            let metrics: Vec<String> = metrics.iter().map(|name| (*name).to_owned()).collect();
            subscription_id(&metrics, interval, client)
        };
        let first = id(&["a"], 5_000, ID);
        assert_eq!(first, id(&["a"], 5_000, ID));
        for other in [id(&["b"], 5_000, ID), id(&["a"], 5_001, ID), id(&["a"], 5_000, Uuid::from_u128(7))] {
            assert_ne!(first, other);
        }
    }
}
