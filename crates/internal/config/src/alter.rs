//! Applies and validates the operations of AlterConfigs and IncrementalAlterConfigs.

use ottla_base::config_list;

use crate::error::ConfigError;
use crate::key::{Key, Kind};
use crate::keys;
use crate::node::NodeConfig;
use crate::topic::{Overrides, validate_topic};
use crate::{client_metrics, group};

/// A type of configuration resource (Kafka's `ConfigResource.Type`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Resource {
    /// A topic.
    Topic,
    /// A broker or controller by its id, or all of them by the empty name.
    Broker,
    /// The loggers of a broker. Their levels are not stored in the metadata log.
    BrokerLogger,
    /// A client metrics subscription.
    ClientMetrics,
    /// A group.
    Group,
}

impl Resource {
    /// Returns the resource type with this id in requests and ConfigRecords.
    #[must_use]
    pub fn of_wire(number: i8) -> Option<Self> {
        match number {
            2 => Some(Self::Topic),
            4 => Some(Self::Broker),
            8 => Some(Self::BrokerLogger),
            16 => Some(Self::ClientMetrics),
            32 => Some(Self::Group),
            _ => None,
        }
    }

    /// Returns the id used in requests and ConfigRecords.
    #[must_use]
    pub fn wire(self) -> i8 {
        match self {
            Self::Topic => 2,
            Self::Broker => 4,
            Self::BrokerLogger => 8,
            Self::ClientMetrics => 16,
            Self::Group => 32,
        }
    }

    /// Looks up a key definition. Loggers have no defined keys.
    #[must_use]
    pub fn key(self, name: &str) -> Option<&'static Key> {
        match self {
            Self::Topic => keys::topic_key(name),
            Self::Broker => keys::node_key(name),
            Self::BrokerLogger => None,
            Self::ClientMetrics => keys::client_metrics_key(name),
            Self::Group => keys::group_key(name),
        }
    }

    /// Returns whether APPEND and SUBTRACT apply to a key. As in Kafka, they apply only to topic and broker
    /// lists; the lists of a client metrics subscription are set as a whole.
    #[must_use]
    pub fn is_list(self, name: &str) -> bool {
        matches!(self, Self::Topic | Self::Broker) && self.key(name).is_some_and(|key| key.kind == Kind::List)
    }

    /// Returns a key's default as Kafka prints it. APPEND and SUBTRACT start from it when the key is not set.
    #[must_use]
    pub fn default_text(self, name: &str) -> Option<&'static str> {
        self.key(name)?.default_text()
    }

    /// Returns whether a key's value must be hidden. Unknown keys are treated as sensitive.
    #[must_use]
    pub fn is_sensitive(self, name: &str) -> bool {
        self.key(name).is_none_or(Key::is_sensitive)
    }
}

/// An IncrementalAlterConfigs operation (Kafka's `AlterConfigOp.OpType`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Operation {
    /// Sets the value.
    Set,
    /// Removes the override, so that the default applies.
    Delete,
    /// Adds the entries that a list does not contain yet.
    Append,
    /// Removes entries from a list.
    Subtract,
}

impl Operation {
    /// Returns the operation with this id in requests.
    ///
    /// # Errors
    /// The id is unknown.
    pub fn of_wire(number: i8) -> Result<Self, ConfigError> {
        match number {
            0 => Ok(Self::Set),
            1 => Ok(Self::Delete),
            2 => Ok(Self::Append),
            3 => Ok(Self::Subtract),
            other => Err(ConfigError::request(format!("Unknown operations type {other}"))),
        }
    }
}

/// One change of IncrementalAlterConfigs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// The key.
    pub name: String,
    /// The operation to apply.
    pub operation: Operation,
    /// The operand; [`Operation::Delete`] needs none.
    pub value: Option<String>,
}

/// Checks that a request has no duplicate keys and no missing values. Call it before [`apply`].
///
/// # Errors
/// INVALID_REQUEST, with Kafka's message.
pub fn check_changes(changes: &[Change]) -> Result<(), ConfigError> {
    let names = changes.iter().map(|change| change.name.as_str());
    let missing = changes.iter().filter(|c| c.value.is_none() && c.operation != Operation::Delete);
    well_formed(names, missing.map(|change| change.name.as_str()))
}

/// As [`check_changes`], for the keys and values of the legacy AlterConfigs, which replace everything.
///
/// # Errors
/// Kafka's message.
pub fn check_replacement(entries: &[(String, Option<String>)]) -> Result<Overrides, ConfigError> {
    let names = entries.iter().map(|(name, _)| name.as_str());
    let missing = entries.iter().filter(|(_, value)| value.is_none()).map(|(name, _)| name.as_str());
    well_formed(names, missing)?;
    Ok(entries.iter().filter_map(|(name, value)| Some((name.clone(), value.clone()?))).collect())
}

fn well_formed<'a>(
    names: impl Iterator<Item = &'a str>,
    missing: impl Iterator<Item = &'a str>,
) -> Result<(), ConfigError> {
    let mut seen: Vec<&str> = names.collect();
    let count = seen.len();
    seen.sort_unstable();
    seen.dedup();
    if seen.len() != count {
        return Err(ConfigError::request("Error due to duplicate config keys"));
    }
    let missing: Vec<&str> = missing.collect();
    if missing.is_empty() {
        return Ok(());
    }
    Err(ConfigError::request(format!("Null value not supported for : {}", missing.join(", "))))
}

/// Applies changes to a resource's overrides and returns the result.
///
/// # Errors
/// APPEND or SUBTRACT names a key that is not a list.
pub fn apply(resource: Resource, before: &Overrides, changes: &[Change]) -> Result<Overrides, ConfigError> {
    let mut after = before.clone();
    for Change { name, operation, value } in changes {
        let value = value.clone().unwrap_or_default();
        match operation {
            Operation::Set => {
                after.insert(name.clone(), value);
            }
            Operation::Delete => {
                after.remove(name);
            }
            Operation::Append | Operation::Subtract => {
                if !resource.is_list(name) {
                    return Err(not_a_list_error(resource, name, *operation));
                }
                let old =
                    after.get(name).map(String::as_str).or_else(|| resource.default_text(name)).unwrap_or("");
                let joined = match operation {
                    Operation::Append => config_list::append(old, &value),
                    _ => config_list::subtract(old, &value),
                };
                after.insert(name.clone(), joined);
            }
        }
    }
    Ok(after)
}

/// Builds the error for APPEND or SUBTRACT on a non-list key. In Kafka, brokers validate broker configs first
/// and use a different message from the controller's.
fn not_a_list_error(resource: Resource, name: &str, operation: Operation) -> ConfigError {
    let (upper, lower) =
        if operation == Operation::Append { ("APPEND", "append") } else { ("SUBTRACT", "subtract") };
    ConfigError::config(match (resource, resource.key(name)) {
        (Resource::Broker, None) => format!("Unknown config name: {name}"),
        (Resource::Broker, Some(_)) => format!("Config value {lower} is not allowed for config key: {name}"),
        _ => format!("Can't {upper} to key {name} because its type is not LIST."),
    })
}

/// Validates a resource's new overrides as the active controller does (Kafka's
/// `ControllerConfigurationValidator`).
///
/// `before` holds the current overrides. `node` is the controller's own configuration, which supplies topic
/// and group defaults. Broker configs are validated by the broker itself
/// ([`crate::dynamic::validate_broker`]), and resource names by the caller.
///
/// # Errors
/// The first violation, with Kafka's message.
pub fn validate(
    node: &NodeConfig,
    resource: Resource,
    name: &str,
    before: &Overrides,
    after: &Overrides,
) -> Result<(), ConfigError> {
    match resource {
        Resource::Topic => validate_topic(node.settings(), before, after).map(|_| ()),
        Resource::Group => group::validate_group(node.settings(), after),
        Resource::ClientMetrics => client_metrics::validate(name, after),
        Resource::Broker => Ok(()),
        Resource::BrokerLogger => Err(ConfigError::request("Unknown resource type BROKER_LOGGER")),
    }
}

/// Returns whether a stored key is applied when metadata is replayed (Kafka's `SupportedConfigChecker`).
/// Broker keys always are, because listeners and plug-ins define their own names.
#[must_use]
pub fn is_supported(resource: Resource, name: &str) -> bool {
    resource == Resource::Broker || resource.key(name).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(pairs: &[(&str, &str)]) -> Overrides {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    fn change(name: &str, operation: Operation, value: &str) -> Change {
        Change { name: name.to_owned(), operation, value: Some(value.to_owned()) }
    }

    #[test]
    fn operations_change_what_is_set() {
        let before = map(&[("retention.ms", "5"), ("cleanup.policy", "delete")]);
        let after = apply(
            Resource::Topic,
            &before,
            &[
                change("segment.bytes", Operation::Set, "1048576"),
                change("retention.ms", Operation::Delete, ""),
                change("cleanup.policy", Operation::Append, "compact,delete"),
            ],
        );
        assert_eq!(after, Ok(map(&[("segment.bytes", "1048576"), ("cleanup.policy", "delete,compact")])));
        let after =
            apply(Resource::Topic, &before, &[change("cleanup.policy", Operation::Subtract, "delete,x")]);
        assert_eq!(after.unwrap()["cleanup.policy"], "");
        // A list that is not set begins with its default.
        let after = apply(
            Resource::Topic,
            &Overrides::new(),
            &[change("cleanup.policy", Operation::Append, "compact")],
        );
        assert_eq!(after.unwrap()["cleanup.policy"], "delete,compact");
    }

    #[test]
    fn only_lists_take_entries() {
        let refused = |resource, name, operation| {
            apply(resource, &Overrides::new(), &[change(name, operation, "1")]).unwrap_err().to_string()
        };
        assert_eq!(
            refused(Resource::Topic, "retention.ms", Operation::Append),
            "Can't APPEND to key retention.ms because its type is not LIST."
        );
        assert_eq!(
            refused(Resource::Broker, "num.io.threads", Operation::Subtract),
            "Config value subtract is not allowed for config key: num.io.threads"
        );
        assert_eq!(refused(Resource::Broker, "no.such", Operation::Append), "Unknown config name: no.such");
    }

    #[test]
    fn malformed_requests_are_refused() {
        let twice = [change("a", Operation::Set, "1"), change("a", Operation::Delete, "")];
        assert_eq!(
            check_changes(&twice),
            Err(ConfigError::Request("Error due to duplicate config keys".to_owned()))
        );
        let null = [Change { name: "a".to_owned(), operation: Operation::Set, value: None }];
        assert_eq!(
            check_changes(&null),
            Err(ConfigError::Request("Null value not supported for : a".to_owned()))
        );
        let delete = [Change { name: "a".to_owned(), operation: Operation::Delete, value: None }];
        assert_eq!(check_changes(&delete), Ok(()));
        assert!(check_replacement(&[("a".to_owned(), None)]).is_err());
        assert!(Operation::of_wire(4).is_err());
    }

    #[test]
    fn numbers_on_the_wire_are_kafkas() {
        for number in i8::MIN..=i8::MAX {
            if let Some(resource) = Resource::of_wire(number) {
                assert_eq!(resource.wire(), number);
            }
        }
        assert_eq!([2, 4, 8, 16, 32].map(|n| Resource::of_wire(n).is_some()), [true; 5]);
    }
}
