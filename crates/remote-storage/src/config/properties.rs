//! Typed access to the plug-in's keys. Errors never repeat a value, because it may be a misplaced secret.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::RangeInclusive;

use url::Url;

use crate::ConfigError;

const PREFIX_KEY: &str = "remote.log.storage.manager.impl.prefix";

/// Prefixes of keys that only tune the Java plug-in. Objects are never overwritten, and deleted one by one.
const NO_EFFECT: [&str; 6] = [
    "fetch.chunk.cache.",
    "fetch.indexes.cache.",
    "fetch.manifest.cache.",
    "metrics.",
    "storage.overwrite.enabled",
    "storage.s3.legacy.md5.plugin.enabled",
];

/// The keys below `rsm.config.` that have not been read yet.
pub(super) struct PluginKeys<'a> {
    prefix: &'a str,
    unread: BTreeMap<&'a str, &'a str>,
}

impl<'a> PluginKeys<'a> {
    pub(super) fn new(properties: &'a BTreeMap<String, String>) -> PluginKeys<'a> {
        let prefix = non_empty(properties, PREFIX_KEY).unwrap_or("rsm.config.");
        let keys =
            properties.iter().filter_map(|(key, value)| Some((key.strip_prefix(prefix)?, value.trim())));
        PluginKeys { prefix, unread: keys.filter(|(_, value)| !value.is_empty()).collect() }
    }

    pub(super) fn error(&self, key: &str, reason: impl Display) -> ConfigError {
        ConfigError::new(format!("{}{key}", self.prefix), reason)
    }

    pub(super) fn text(&mut self, key: &str) -> Option<&'a str> {
        self.unread.remove(key)
    }

    pub(super) fn required(&mut self, key: &str) -> Result<&'a str, ConfigError> {
        self.text(key).ok_or_else(|| self.error(key, "must be set"))
    }

    /// Reads a value that is sent in an HTTP header.
    pub(super) fn token(&mut self, key: &str) -> Result<Option<String>, ConfigError> {
        self.parsed(key, "printable ASCII without spaces", |text| is_token(text).then(|| text.to_owned()))
    }

    pub(super) fn list(&mut self, key: &str) -> Vec<&'a str> {
        self.text(key).unwrap_or_default().split(',').map(str::trim).filter(|item| !item.is_empty()).collect()
    }

    pub(super) fn flag(&mut self, key: &str) -> Result<Option<bool>, ConfigError> {
        self.parsed(key, "true or false", |text| text.to_ascii_lowercase().parse().ok())
    }

    /// Reads a number. If `range` allows negative ones, they mean "not set".
    pub(super) fn number(
        &mut self,
        key: &str,
        range: RangeInclusive<i64>,
    ) -> Result<Option<usize>, ConfigError> {
        let expected = format!("a number from {} to {}", range.start(), range.end());
        let number =
            self.parsed(key, &expected, |text| text.parse::<i64>().ok().filter(|n| range.contains(n)))?;
        Ok(number.and_then(|number| number.try_into().ok()))
    }

    pub(super) fn endpoint(&mut self, key: &str) -> Result<Option<Url>, ConfigError> {
        self.parsed(key, "an http:// or https:// URL without credentials or a query", parse_endpoint)
    }

    fn parsed<T>(
        &mut self,
        key: &str,
        expected: &str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Result<Option<T>, ConfigError> {
        let value = self.text(key).map(parse);
        value
            .map(|value| value.ok_or_else(|| self.error(key, format_args!("must be {expected}"))))
            .transpose()
    }

    pub(super) fn ignore(&mut self, prefix: &str) {
        self.unread.retain(|key, _| !key.starts_with(prefix));
    }

    /// Rejects the keys that were not read. A misspelt `encryption.enabled` must not cause plain uploads.
    pub(super) fn finish(mut self) -> Result<(), ConfigError> {
        NO_EFFECT.into_iter().for_each(|prefix| self.ignore(prefix));
        let Some(key) = self.unread.keys().next() else { return Ok(()) };
        let reason = if key.starts_with("iceberg.") || key.starts_with("structure.provider.") {
            "Iceberg tables are not supported; remove the key"
        } else if key.starts_with("storage.proxy.") {
            "is not supported; set the environment variable HTTPS_PROXY instead"
        } else {
            "is not a key of tiered storage with this kind of store; correct or remove it"
        };
        Err(self.error(key, reason))
    }
}

pub(super) fn non_empty<'a>(properties: &'a BTreeMap<String, String>, key: &str) -> Option<&'a str> {
    properties.get(key).map(|value| value.trim()).filter(|value| !value.is_empty())
}

pub(crate) fn is_token(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_graphic())
}

pub(crate) fn parse_endpoint(text: &str) -> Option<Url> {
    let url = Url::parse(text).ok()?;
    (matches!(url.scheme(), "http" | "https") && !text.contains(['@', '?', '#'])).then_some(url)
}
