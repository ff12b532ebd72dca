//! Client configuration: Kafka's keys, read from a file and `key=value` overrides, and validated as Kafka
//! does.

mod keys;
#[cfg(test)]
mod tests;

use std::fmt;
use std::time::Duration;

use ottla_config::SecurityProtocol;
use ottla_config::providers::{ProviderEnvironment, Providers};
use ottla_config::value::java_trim;
use ottla_security::jaas;
use thiserror::Error;

use crate::security::Security;

use keys::{KEYS, Key, Kind, PREFIXES};

/// A client configuration with the keys of Kafka's Java clients.
///
/// Setting a key replaces its value and validates nothing. Values are validated when a client is created or
/// by [`Properties::check`], which also reports unknown keys. `Debug` hides secrets.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Properties {
    entries: Vec<(String, String)>,
}

/// The type of client, which determines the known keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// An admin client.
    Admin,
    /// A producer.
    Producer,
    /// A consumer.
    Consumer,
}

/// An unknown configuration key. As in Kafka, it deserves a warning and is otherwise ignored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unknown {
    /// The key.
    pub key: String,
    /// The most similar known key, if any.
    pub nearest: Option<&'static str>,
}

impl fmt::Display for Unknown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the configuration '{}' was supplied but isn't a known config", self.key)?;
        self.nearest.map_or(Ok(()), |nearest| write!(f, "; did you mean '{nearest}'?"))
    }
}

/// An invalid configuration. The messages follow Kafka's `ConfigException`.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum PropertiesError {
    /// The properties file is malformed.
    #[error("{0}")]
    File(String),
    /// `key=value` without `=`.
    #[error("'{0}' is not of the form key=value")]
    Pair(String),
    /// A value has the wrong type or is out of range.
    #[error("Invalid value {value} for configuration {key}: {why}")]
    Value {
        /// The key.
        key: &'static str,
        /// The value.
        value: String,
        /// The reason.
        why: String,
    },
    /// Settings conflict, are unsupported, or refer to something that cannot be loaded.
    #[error("{0}")]
    Conflict(String),
}

impl fmt::Debug for Properties {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_secret = |key: &str| {
            key.starts_with("s")
                && ["jaas", "password", "secret", ".key"].iter().any(|part| key.contains(part))
                || key.ends_with("auth.user.info")
                || key.ends_with("auth.token")
        };
        f.debug_map()
            .entries(self.iter().map(|(key, value)| (key, if is_secret(key) { "[hidden]" } else { value })))
            .finish()
    }
}

impl Properties {
    /// Creates an empty configuration, in which every key has its default.
    pub fn new() -> Properties {
        Properties::default()
    }

    /// Reads the bytes of a `.properties` file (the format of `java.util.Properties`); `file` is used in messages.
    ///
    /// # Errors
    /// [`PropertiesError::File`] for a malformed `\uXXXX`.
    pub fn parse(file: &str, bytes: &[u8]) -> Result<Properties, PropertiesError> {
        let read = ottla_config::Properties::parse(file, bytes)
            .map_err(|error| PropertiesError::File(error.to_string()))?;
        let mut properties = Properties::new();
        for entry in read.entries() {
            properties.set(&entry.key, &entry.value);
        }
        Ok(properties)
    }

    /// Resolves `${file:path:key}`, `${dir:path:key}` and `${env:NAME}` with the providers in
    /// `config.providers`.
    ///
    /// # Errors
    /// [`PropertiesError::Conflict`] for an unknown provider or an unreadable file.
    pub fn provided(mut self, outside: &dyn ProviderEnvironment) -> Result<Properties, PropertiesError> {
        let wrong = |error: &dyn fmt::Display| PropertiesError::Conflict(error.to_string());
        let providers = Providers::declared(|key| self.get(key)).map_err(|error| wrong(&error))?;
        for (key, value) in &mut self.entries {
            let found = providers.resolve(value, outside);
            if let Some(found) = found.map_err(|error| wrong(&format_args!("{key}: {error}")))? {
                *value = found;
            }
        }
        Ok(self)
    }

    /// Sets a key, replacing any previous value.
    pub fn set(&mut self, key: &str, value: &str) {
        match self.entries.iter_mut().find(|(name, _)| name == key) {
            Some(entry) => value.clone_into(&mut entry.1),
            None => self.entries.push((key.to_owned(), value.to_owned())),
        }
    }

    /// Sets a key and returns the configuration.
    #[must_use]
    pub fn with(mut self, key: &str, value: &str) -> Properties {
        self.set(key, value);
        self
    }

    /// Sets `sasl.mechanism` and `sasl.jaas.config` for PLAIN or SCRAM. It does not set `security.protocol`.
    #[must_use]
    pub fn with_login(self, mechanism: &str, user: &str, password: &str) -> Properties {
        let module = if mechanism == "PLAIN" { jaas::PLAIN_MODULE } else { jaas::SCRAM_MODULE };
        let (user, password) = (jaas::quoted(user), jaas::quoted(password));
        let line = format!("{module} required username={user} password={password};");
        self.with("sasl.mechanism", mechanism).with("sasl.jaas.config", &line)
    }

    /// Sets `sasl.mechanism` and `sasl.jaas.config` for OAUTHBEARER with a fixed token, which is never
    /// refreshed.
    #[must_use]
    pub fn with_token(self, token: &str) -> Properties {
        let (module, option) = (jaas::OAUTHBEARER_MODULE, crate::tokens::GIVEN);
        let line = format!("{module} required {option}={};", jaas::quoted(token));
        self.with("sasl.mechanism", "OAUTHBEARER").with("sasl.jaas.config", &line)
    }

    /// Sets a key unless it is already set.
    pub fn set_default(&mut self, key: &str, value: &str) {
        if self.get(key).is_none() {
            self.set(key, value);
        }
    }

    /// Sets a key from `key=value`. The value may be empty or contain `=`.
    ///
    /// # Errors
    /// [`PropertiesError::Pair`].
    pub fn set_pair(&mut self, pair: &str) -> Result<(), PropertiesError> {
        match pair.split_once('=') {
            Some((key, value)) if !key.is_empty() => {
                self.set(key, value);
                Ok(())
            }
            _ => Err(PropertiesError::Pair(pair.to_owned())),
        }
    }

    /// Copies every key of `other`, replacing existing values.
    pub fn extend(&mut self, other: &Properties) {
        for (key, value) in other.iter() {
            self.set(key, value);
        }
    }

    /// Returns the value that was set, not the default. Values of known client keys are trimmed.
    pub fn get(&self, key: &str) -> Option<&str> {
        let value = self.entries.iter().find(|(name, _)| name == key).map(|(_, value)| value.as_str())?;
        Some(if keys::find(key).is_some() { java_trim(value) } else { value })
    }

    /// Iterates over the entries in insertion order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.entries.iter().map(|(key, value)| (key.as_str(), value.as_str()))
    }

    /// Returns the string values that look mistyped, for example because they are quoted: each key with a
    /// warning.
    pub fn odd_texts(&self) -> impl Iterator<Item = (&str, String)> {
        let texts =
            self.iter().filter(|(key, _)| keys::find(key).is_some_and(|key| matches!(key.kind, Kind::Text)));
        texts.filter_map(|(key, value)| Some((key, ottla_config::odd_spelling(value)?)))
    }

    /// Validates every value and returns the keys that are unknown for `role`. It also loads the security
    /// settings.
    ///
    /// # Errors
    /// [`PropertiesError`] for the first invalid value.
    pub fn check(&self, role: Role) -> Result<Vec<Unknown>, PropertiesError> {
        let mut unknown = Vec::new();
        for (name, value) in self.iter() {
            match keys::find(name) {
                Some(key) if key.belongs_to(role) => check(key, java_trim(value))?,
                _ if PREFIXES.iter().any(|prefix| name.starts_with(prefix)) => {}
                found => {
                    let names = || KEYS.iter().filter(|key| key.belongs_to(role)).map(|key| key.name);
                    let nearest = if found.is_some() { None } else { ottla_config::nearest(name, names()) };
                    unknown.push(Unknown { key: name.to_owned(), nearest });
                }
            }
        }
        self.security()?;
        Ok(unknown)
    }

    /// Loads the TLS and SASL settings. Every [`Cluster`](crate::Cluster) is created through this, so an
    /// invalid setting never falls back to plaintext.
    ///
    /// # Errors
    /// [`PropertiesError`] for an unusable key store or SASL configuration.
    pub fn security(&self) -> Result<Security, PropertiesError> {
        let protocol = SecurityProtocol::of_name(self.checked("security.protocol")?);
        let protocol = protocol.expect("CLIENT-14 a checked protocol has a name that is known");
        Security::load(protocol, &|key| {
            let default = match key {
                "sasl.mechanism" => Some("GSSAPI"),
                "ssl.endpoint.identification.algorithm" => Some("https"),
                _ => None,
            };
            self.get(key).map(java_trim).or(default).map(str::to_owned)
        })
    }

    /// The value of a known key, or its default.
    pub(crate) fn text(&self, name: &'static str) -> &str {
        self.get(name).unwrap_or_else(|| row(name).default)
    }

    /// The value of a known key without a default; empty counts as absent.
    pub(crate) fn optional(&self, name: &'static str) -> Option<&str> {
        self.get(name).filter(|value| !value.is_empty())
    }

    pub(crate) fn int(&self, name: &'static str) -> Result<i32, PropertiesError> {
        let value = self.checked(name)?;
        Ok(value.trim().parse().expect("CLIENT-10 a checked INT parses"))
    }

    pub(crate) fn long(&self, name: &'static str) -> Result<i64, PropertiesError> {
        let value = self.checked(name)?;
        Ok(value.trim().parse().expect("CLIENT-11 a checked LONG parses"))
    }

    pub(crate) fn bool(&self, name: &'static str) -> Result<bool, PropertiesError> {
        Ok(self.checked(name)?.trim().eq_ignore_ascii_case("true"))
    }

    /// A number of milliseconds.
    pub(crate) fn millis(&self, name: &'static str) -> Result<Duration, PropertiesError> {
        Ok(Duration::from_millis(u64::try_from(self.long(name)?).unwrap_or(0)))
    }

    /// A number of milliseconds that Kafka keeps as an INT.
    pub(crate) fn millis_of_int(&self, name: &'static str) -> Result<Duration, PropertiesError> {
        Ok(Duration::from_millis(u64::try_from(self.int(name)?).unwrap_or(0)))
    }

    fn checked(&self, name: &'static str) -> Result<&str, PropertiesError> {
        let value = self.text(name);
        check(row(name), value)?;
        Ok(value)
    }
}

fn row(name: &str) -> &'static Key {
    keys::find(name).expect("CLIENT-12 only known keys are read")
}

fn check(key: &'static Key, value: &str) -> Result<(), PropertiesError> {
    let wrong = |mut why: String| {
        why.extend(ottla_config::odd_spelling(value).map(|cause| format!("; {cause}")));
        Err(PropertiesError::Value { key: key.name, value: value.to_owned(), why })
    };
    let at_least = |least: i64| wrong(format!("Value must be at least {least}"));
    match key.kind {
        Kind::Int(least) => match value.trim().parse::<i32>() {
            Err(_) => wrong("Not a number of type INT".to_owned()),
            Ok(number) if number < least => at_least(least.into()),
            Ok(_) => Ok(()),
        },
        Kind::IntRange(least, most) => match value.trim().parse::<i32>() {
            Err(_) => wrong("Not a number of type INT".to_owned()),
            Ok(number) if number < least => at_least(least.into()),
            Ok(number) if number > most => wrong(format!("Value must be no more than {most}")),
            Ok(_) => Ok(()),
        },
        Kind::Long(least) => match value.trim().parse::<i64>() {
            Err(_) => wrong("Not a number of type LONG".to_owned()),
            Ok(number) if number < least => at_least(least),
            Ok(_) => Ok(()),
        },
        Kind::Bool => match value.trim() {
            word if word.eq_ignore_ascii_case("true") || word.eq_ignore_ascii_case("false") => Ok(()),
            _ => wrong("Expected value to be either true or false".to_owned()),
        },
        Kind::OneOf(words) if words.contains(&value) => Ok(()),
        Kind::AnyCase(words) if words.iter().any(|word| word.eq_ignore_ascii_case(value)) => Ok(()),
        Kind::OneOf(words) => wrong(format!("String must be one of: {}", words.join(", "))),
        Kind::AnyCase(words) => {
            wrong(format!("String must be one of (case insensitive): {}", words.join(", ")))
        }
        Kind::Text => Ok(()),
    }
}
