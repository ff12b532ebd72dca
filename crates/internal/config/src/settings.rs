//! A node's raw settings with their origins. Reading an unset key returns its default from the key table.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use crate::key::{Fallback, Kind};
use crate::keys::{node_key, node_synonyms};
use crate::node::tiered::is_url_with_credentials;
use crate::problem::Problem;
use crate::providers::ProviderAccess;
use crate::value::{Value, ValueError, java_trim};

/// The origin of a setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Origin {
    /// A line of a file.
    File(Arc<str>, u32),
    /// `--override key=value`.
    Override,
    /// An environment variable such as `KAFKA_LOG_DIRS`.
    Environment,
    /// The cluster's metadata: a value set while the node runs.
    Dynamic,
    /// Derived from another key that was set, such as `broker.id` from `node.id`.
    Synonym,
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(file, line) => write!(f, "{file}:{line}"),
            Self::Override => f.write_str("--override"),
            Self::Environment => f.write_str("environment"),
            Self::Dynamic => f.write_str("dynamic configuration"),
            Self::Synonym => f.write_str("derived"),
        }
    }
}

/// A raw value and its origin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Setting {
    /// The text, not trimmed.
    pub value: String,
    /// The origin of the value.
    pub place: Origin,
}

/// All explicitly set keys, including unknown ones.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Settings {
    values: BTreeMap<String, Setting>,
    /// Keys whose values came from a config provider and must be hidden.
    provided: BTreeSet<String>,
    /// File and environment access for resolving dynamic values.
    pub(crate) provider_access: ProviderAccess,
}

impl Settings {
    /// Sets `key`, replacing any previous value.
    pub fn set(&mut self, key: &str, value: &str, place: Origin) {
        self.provided.remove(key);
        self.values.insert(key.to_owned(), Setting { value: value.to_owned(), place });
    }

    /// Replaces the value of `key` with the one that a config provider resolved.
    pub(crate) fn provide(&mut self, key: &str, value: String) {
        if let Some(setting) = self.values.get_mut(key) {
            setting.value = value;
            self.mark_provided(key);
        }
    }

    /// Marks the value of `key` as resolved by a config provider.
    pub(crate) fn mark_provided(&mut self, key: &str) {
        self.provided.insert(key.to_owned());
    }

    /// Returns whether a config provider supplied the value of `key`.
    #[must_use]
    pub fn is_provided(&self, key: &str) -> bool {
        self.provided.contains(key)
    }

    /// Returns whether the value of `key` must be hidden: it is a password or a store URL with credentials, the
    /// key is unknown, or a config provider supplied it.
    #[must_use]
    pub fn is_hidden(&self, key: &str) -> bool {
        self.provided.contains(key)
            || node_key(key).is_none_or(|known| known.is_sensitive())
            || self.raw(key).is_some_and(|value| is_url_with_credentials(key, value))
    }

    /// Removes `key`, so that its default applies.
    pub fn remove(&mut self, key: &str) {
        self.values.remove(key);
    }

    /// Every key that was set, in the order of names.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Setting)> {
        self.values.iter().map(|(key, setting)| (key.as_str(), setting))
    }

    /// Whether `key` was set.
    #[must_use]
    pub fn is_set(&self, key: &str) -> bool {
        self.values.contains_key(key)
    }

    /// Returns the value of `key` as written.
    #[must_use]
    pub fn raw(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(|setting| setting.value.as_str())
    }

    /// Returns the origin of `key`.
    #[must_use]
    pub fn place(&self, key: &str) -> Option<&Origin> {
        self.values.get(key).map(|setting| &setting.place)
    }

    /// Returns the value of a known key or its default; `None` if it has neither.
    ///
    /// # Errors
    /// The configured value is invalid.
    ///
    /// # Panics
    /// If `key` is not in the key table.
    pub fn value(&self, key: &str) -> Result<Option<Value>, ValueError> {
        let known = node_key(key).unwrap_or_else(|| panic!("CONFIG-3: {key} is not in the table"));
        match self.raw(key) {
            Some(text) => known.parse(text).map(Some),
            None => Ok(known.default_value()),
        }
    }

    /// Returns the value of `listener.name.<listener>.<key>` if it is set, or else that of `key`.
    ///
    /// # Errors
    /// The configured value is invalid.
    pub fn value_for_listener(&self, listener: &str, key: &str) -> Result<Option<Value>, ValueError> {
        let known = node_key(key).unwrap_or_else(|| panic!("CONFIG-3: {key} is not in the table"));
        match self.raw(&format!("listener.name.{}.{key}", listener.to_lowercase())) {
            Some(text) => known.parse(text).map(Some),
            None => self.value(key),
        }
    }

    /// Returns these settings with the dynamic values `over` on top. As in Kafka, an override removes all
    /// synonyms of its key, so `log.retention.hours` in `over` replaces an underlying `log.retention.ms`.
    #[must_use]
    pub(crate) fn overlaid(&self, over: &BTreeMap<String, String>) -> Self {
        let mut out = self.clone();
        for (key, value) in over {
            for synonym in node_synonyms(key, false) {
                out.remove(synonym);
            }
            out.set(key, value, Origin::Dynamic);
        }
        out
    }

    /// Creates a problem located at the setting of `key`.
    #[must_use]
    pub fn problem(&self, key: &str, message: impl Into<String>) -> Problem {
        let setting = self.values.get(key).filter(|setting| setting.place != Origin::Synonym);
        let hidden = self.is_hidden(key);
        let shown = |value: &str| if hidden { "[hidden]".to_owned() } else { value.to_owned() };
        Problem {
            place: setting.map(|setting| setting.place.to_string()),
            key: Some(key.to_owned()),
            value: setting.map(|setting| shown(&setting.value)),
            ..Problem::new(message)
        }
    }

    /// Describes an invalid value set under `written`, which is `key` with an optional listener
    /// prefix.
    pub(crate) fn value_problem(&self, key: &str, written: &str, error: &ValueError) -> Problem {
        let known = node_key(key).unwrap_or_else(|| panic!("CONFIG-3: {key} is not in the table"));
        let raw = java_trim(self.raw(written).unwrap_or_default());
        let hidden = known.is_sensitive() || self.is_provided(written);
        let got = if hidden { "[hidden]" } else { raw };
        let number = matches!(known.kind, Kind::Int | Kind::Short | Kind::Long | Kind::Double);
        let not_a_number = number && Value::parse(key, known.kind, raw).is_err();
        let message = match known.kind {
            // An overflowing integer is reported as out of range, not as a wrong type.
            _ if not_a_number && raw.parse::<i128>().is_ok() => format!("{written}={got} is out of range"),
            _ if not_a_number || known.kind == Kind::Boolean => {
                format!("{written} must be {}, got '{got}'", known.kind.words())
            }
            _ if raw.is_empty() => format!("{written} is set to nothing"),
            _ => format!("{written}={got} is not allowed"),
        };
        let default = match known.fallback {
            Fallback::Text(text) if !text.is_empty() => format!(" (default {text})"),
            _ => String::new(),
        };
        let kafka = if hidden { None } else { Some(error.to_string()) };
        let value = self.raw(written).map(|text| if hidden { got.to_owned() } else { text.to_owned() });
        Problem {
            kafka,
            value,
            ..self.problem(written, message).allowed(format!("{}{default}", known.allowed()))
        }
    }
}

/// Typed getters for validated settings. They panic if the key is unknown, has another type or has an invalid
/// value.
impl Settings {
    fn checked(&self, key: &str) -> Option<Value> {
        self.value(key)
            .unwrap_or_else(|error| panic!("CONFIG-4: {key} was not checked before it was read: {error}"))
    }

    /// A number; `None` where the key has no value.
    #[must_use]
    pub fn integer_or_none(&self, key: &str) -> Option<i64> {
        match self.checked(key)? {
            Value::Integer(number) => Some(number),
            other => panic!("CONFIG-5: {key} is read as a number, but it is {other:?}"),
        }
    }

    /// A number.
    #[must_use]
    pub fn long(&self, key: &str) -> i64 {
        self.integer_or_none(key).unwrap_or_else(|| panic!("CONFIG-6: {key} has no default"))
    }

    /// A number of 32 bits.
    #[must_use]
    pub fn int(&self, key: &str) -> i32 {
        i32::try_from(self.long(key)).unwrap_or_else(|_| panic!("CONFIG-5: {key} is read as an int"))
    }

    /// A number of 16 bits.
    #[must_use]
    pub fn short(&self, key: &str) -> i16 {
        i16::try_from(self.long(key)).unwrap_or_else(|_| panic!("CONFIG-5: {key} is read as a short"))
    }

    /// A number with a fraction.
    #[must_use]
    pub fn double(&self, key: &str) -> f64 {
        match self.checked(key) {
            Some(Value::Double(number)) => number,
            other => panic!("CONFIG-5: {key} is read as a double, but it is {other:?}"),
        }
    }

    /// True or false.
    #[must_use]
    pub fn boolean(&self, key: &str) -> bool {
        match self.checked(key) {
            Some(Value::Boolean(value)) => value,
            other => panic!("CONFIG-5: {key} is read as a boolean, but it is {other:?}"),
        }
    }

    /// A text, class name or password; `None` where the key has no value.
    #[must_use]
    pub fn text(&self, key: &str) -> Option<String> {
        match self.checked(key)? {
            Value::Text(text) | Value::Password(text) => Some(text),
            other => panic!("CONFIG-5: {key} is read as a text, but it is {other:?}"),
        }
    }

    /// A list; `None` where the key has no value.
    #[must_use]
    pub(crate) fn list_or_none(&self, key: &str) -> Option<Vec<String>> {
        match self.checked(key)? {
            Value::List(entries) => Some(entries),
            other => panic!("CONFIG-5: {key} is read as a list, but it is {other:?}"),
        }
    }

    /// A list; empty where the key has no value.
    #[must_use]
    pub fn list(&self, key: &str) -> Vec<String> {
        self.list_or_none(key).unwrap_or_default()
    }
}
