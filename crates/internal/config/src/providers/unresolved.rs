//! Finds the unresolved references in secrets. Apache Kafka keeps their text, so anyone who can guess
//! `${env:ADMIN_PASSWORD}` could authenticate with it.
//!
//! A password may contain `${` too. Text counts as a reference only if it has the form `${NAME:...}` and either `NAME` is
//! a known provider name or the text is the whole secret.

use super::{Providers, Reference, Replaced, references};
use crate::keys::{listener_base, node_key};
use crate::value::split_list;

/// The provider names in Kafka's documentation.
pub(crate) const USUAL_NAMES: [&str; 3] = ["file", "dir", "env"];

/// Substrings that suggest that a key holds a secret.
pub(crate) const SECRET_WORDS: [&str; 5] = ["credential", "jaas", "pass", "pw", "secret"];

/// The ends of the keys for which an empty value turns a check off, or trusts the machine's default CAs.
const OFF_IF_EMPTY: [&str; 5] = [
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "opa.authorizer.truststore.path",
    "ottla.ssl.crl.location",
    "sasl.oauthbearer.expected.issuer",
];

/// Returns whether a key holds a secret. The keys of plug-ins are not in the key table, and are recognized by their names.
pub(crate) fn holds_secret(key: &str) -> bool {
    let base = listener_base(key).unwrap_or(key);
    match node_key(base) {
        Some(known) => known.is_sensitive(),
        None => !key.starts_with("config.providers") && SECRET_WORDS.iter().any(|word| base.contains(word)),
    }
}

/// Returns whether `config.providers` lists this name, or a class is set for it.
pub(crate) fn is_named<'a>(name: &str, get: impl Fn(&str) -> Option<&'a str>) -> bool {
    get(&format!("config.providers.{name}.class")).is_some()
        || get("config.providers").is_some_and(|names| split_list(names).iter().any(|it| it == name))
}

impl Providers {
    /// Returns why `key` must not get the result of resolving `value`. The reason quotes nothing of the value but a known
    /// provider name.
    pub(crate) fn unusable_secret(
        &self,
        (key, value): (&str, &str),
        replaced: &Replaced<'_>,
        is_named: impl Fn(&str) -> bool,
    ) -> Option<String> {
        let is_empty = replaced.value.as_ref().is_some_and(|value| value.trim().is_empty());
        if is_empty && OFF_IF_EMPTY.iter().any(|end| key.ends_with(end)) {
            return Some(
                "its config provider returned an empty value, which would lift the restriction".to_owned(),
            );
        }
        if !holds_secret(key) {
            return None;
        }
        replaced.unresolved.iter().find_map(|outer| {
            // A `${` in an earlier password makes the next reference a part of a longer one.
            let reference = references(&outer.text[outer.text.rfind("${")?..]).pop()?;
            let name = reference.provider;
            let why = if !(is_named(name) || USUAL_NAMES.contains(&name)) {
                is_whole_secret(reference, value).then(|| "its provider is not declared".to_owned())?
            } else if reference != *outer {
                "an earlier ${ in the value is not closed".to_owned()
            } else if self.has(name) {
                format!("the provider {name} has no value for it")
            } else {
                format!("the provider {name} is not loaded from the node's properties file")
            };
            Some(format!(
                "a config provider reference is unresolved, and its text would be the secret: {why}"
            ))
        })
    }
}

/// Returns whether a well-formed reference is all of `value`, or all of a quoted JAAS option in it.
fn is_whole_secret(reference: Reference<'_>, value: &str) -> bool {
    let Reference { text, provider, .. } = reference;
    provider.starts_with(|letter: char| letter.is_ascii_alphabetic())
        && provider.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(letter))
        && (value.trim() == text
            || ['"', '\''].iter().any(|quote| value.contains(&format!("{quote}{text}{quote}"))))
}
