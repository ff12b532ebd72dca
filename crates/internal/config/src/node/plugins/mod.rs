//! The settings of the built-in equivalents of Cruise Control's metrics reporter and Strimzi's quota plug-in.
//!
//! Their keys are not Kafka's, so the key table lacks them, and DescribeConfigs hides their values as Kafka does.
//! Messages never quote a value.

mod cruise_control;
mod static_quotas;

pub use cruise_control::{CruiseControlConfig, MetricsTopic};
pub use static_quotas::{StaticQuotaConfig, StorageCheck, VolumeLimit};

pub(crate) use cruise_control::CLASS as CRUISE_CONTROL_CLASS;
pub(super) use cruise_control::is_topic_name;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;

use super::NodeConfig;
use crate::endpoint::HostPort;
use crate::key::Kind;
use crate::problem::{Problem, Problems};
use crate::settings::Settings;
use crate::value::{Value, java_trim, split_list};

/// The settings of a plug-in's Kafka client. `Debug` omits the values.
#[derive(Clone, PartialEq, Eq)]
pub struct PluginClient {
    /// The prefix that the keys have in the node's configuration.
    pub prefix: &'static str,
    /// The client's keys, without the prefix. The values include credentials.
    pub properties: BTreeMap<String, String>,
}

impl PluginClient {
    /// The key prefixes of all such clients.
    pub const PREFIXES: &[&str] = &[cruise_control::CLIENT_PREFIX, static_quotas::CLIENT_PREFIX];

    fn set_default(&mut self, key: &str, value: &str) {
        self.properties.entry(key.to_owned()).or_insert_with(|| value.to_owned());
    }
}

impl fmt::Debug for PluginClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PluginClient").field("properties", &self.properties.keys()).finish_non_exhaustive()
    }
}

/// Returns whether `name` belongs to one of the plug-ins, which report their unknown keys themselves.
pub(super) fn is_key(name: &str) -> bool {
    name.starts_with(cruise_control::PREFIX) || name.starts_with(static_quotas::PREFIX)
}

/// Returns the errors that stop a server.
pub(super) fn unserved(config: &NodeConfig) -> Vec<Problem> {
    let all = [config.cruise_control().err(), config.static_quotas().err()];
    all.into_iter().flatten().flat_map(|problems| problems.errors).collect()
}

/// Returns the warnings about settings without effect.
pub(super) fn warnings(config: &NodeConfig) -> Vec<Problem> {
    [cruise_control::warnings(config), static_quotas::warnings(&config.settings)].concat()
}

/// Returns the keys that are set under `prefix`.
fn keys_under<'a>(settings: &'a Settings, prefix: &'a str) -> impl Iterator<Item = &'a str> {
    settings.iter().map(|(name, _)| name).filter(move |name| name.starts_with(prefix))
}

/// Reads typed values and collects the errors. An invalid value reads as unset.
struct Reader<'a> {
    settings: &'a Settings,
    errors: Vec<Problem>,
}

impl<'a> Reader<'a> {
    fn new(settings: &'a Settings) -> Reader<'a> {
        Reader { settings, errors: Vec::new() }
    }

    fn text(&self, key: &str) -> Option<&'a str> {
        self.settings.raw(key).map(java_trim)
    }

    fn fail(&mut self, key: &str, why: impl fmt::Display) {
        self.errors.push(self.settings.problem(key, format!("{key} {why}")));
    }

    /// Returns what `parse` makes of the value. `allowed` describes the values that it accepts.
    fn parsed<T>(&mut self, key: &str, allowed: &str, parse: impl FnOnce(&str) -> Option<T>) -> Option<T> {
        let value = parse(self.text(key)?);
        if value.is_none() {
            self.fail(key, format_args!("must be {allowed}"));
        }
        value
    }

    fn integer(&mut self, key: &str, valid: RangeInclusive<i64>) -> Option<i64> {
        let allowed = format!("an integer from {} to {}", valid.start(), valid.end());
        self.parsed(key, &allowed, |text| text.parse().ok().filter(|value| valid.contains(value)))
    }

    fn double(&mut self, key: &str, allowed: &str, valid: RangeInclusive<f64>) -> Option<f64> {
        self.parsed(key, allowed, |text| match Value::parse(key, Kind::Double, text) {
            Ok(Value::Double(value)) if valid.contains(&value) => Some(value),
            _ => None,
        })
    }

    fn is_true(&mut self, key: &str) -> bool {
        self.parsed(key, "true or false", |text| text.to_ascii_lowercase().parse().ok()).unwrap_or(false)
    }

    /// Returns the keys under `prefix`, except for the plug-in's `own`.
    fn client(&mut self, prefix: &'static str, own: &[&str]) -> PluginClient {
        self.parsed(&format!("{prefix}bootstrap.servers"), "a list of HOST:PORT", |text| {
            let addresses: Vec<String> = split_list(text).into_iter().filter(|it| !it.is_empty()).collect();
            (!addresses.is_empty() && addresses.iter().all(|it| HostPort::parse(it).is_ok())).then_some(())
        });
        let names = keys_under(self.settings, prefix).filter(|name| !own.contains(name));
        let entry = |name: &str| Some((name[prefix.len()..].to_owned(), self.text(name)?.to_owned()));
        PluginClient { prefix, properties: names.filter_map(entry).collect() }
    }

    fn finish<T>(self, value: T) -> Result<Option<T>, Problems> {
        match self.errors.is_empty() {
            true => Ok(Some(value)),
            false => Err(Problems { errors: self.errors, warnings: Vec::new() }),
        }
    }
}

#[cfg(test)]
mod tests;
