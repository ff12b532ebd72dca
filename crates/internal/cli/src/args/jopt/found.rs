//! The result of parsing options.

use std::collections::BTreeMap;

use super::{Parser, UsageError};

/// Parsed options and their defaults, like joptsimple's `OptionSet`.
#[derive(Debug, Clone, Default)]
pub struct ParsedOptions {
    /// The values of each given option in order, keyed by its primary name.
    pub(super) given: BTreeMap<&'static str, Vec<String>>,
    pub(super) rest: Vec<String>,
    defaults: BTreeMap<&'static str, Vec<String>>,
    /// Maps aliases to primary names.
    also: BTreeMap<&'static str, &'static str>,
    /// Every option, in the order in which they were given.
    pub(super) order: Vec<&'static str>,
    /// Whether the command line was empty.
    pub(super) nothing: bool,
}

impl ParsedOptions {
    pub(super) fn new(parser: &Parser) -> ParsedOptions {
        let mut found = ParsedOptions { nothing: parser.arguments.is_empty(), ..ParsedOptions::default() };
        for opt in &parser.options {
            if !opt.defaults.is_empty() {
                found.defaults.insert(opt.names[0], opt.defaults.clone());
            }
            found.also.extend(opt.names[1..].iter().map(|name| (*name, opt.names[0])));
        }
        found
    }

    fn key<'a>(&self, name: &'a str) -> &'a str
    where
        'static: 'a,
    {
        self.also.get(name).copied().unwrap_or(name)
    }

    /// Whether the option was given.
    pub fn has(&self, name: &str) -> bool {
        self.given.contains_key(self.key(name))
    }

    /// Whether the option was given with a value.
    pub fn has_argument(&self, name: &str) -> bool {
        !self.given_values(name).is_empty()
    }

    pub(super) fn given_values(&self, name: &str) -> &[String] {
        self.given.get(self.key(name)).map_or(&[], Vec::as_slice)
    }

    /// Returns the option's values, or its defaults if it has none.
    pub fn values(&self, name: &str) -> Vec<&str> {
        let key = self.key(name);
        let given = self.given_values(name);
        let values =
            if given.is_empty() { self.defaults.get(key).map_or(&[][..], Vec::as_slice) } else { given };
        values.iter().map(String::as_str).collect()
    }

    /// Returns the values of `old` if that deprecated name was given, otherwise those of `new`.
    pub fn either(&self, new: &str, old: &str) -> Vec<&str> {
        if self.has(old) { self.values(old) } else { self.values(new) }
    }

    /// Returns the option's last value, or its default.
    pub fn value(&self, name: &str) -> Option<&str> {
        self.values(name).last().copied()
    }

    /// Returns the option's only value. As in joptsimple, several values are an error.
    pub fn one(&self, name: &str) -> Result<Option<&str>, UsageError> {
        let values = self.values(name);
        if values.len() > 1 {
            return Err(UsageError::new(format!(
                "Found multiple arguments for option {name}, but you asked for only one"
            )));
        }
        Ok(values.first().copied())
    }

    /// Returns the value of an `Integer` option, which the parser has validated.
    pub fn integer(&self, name: &str) -> Option<i32> {
        self.value(name)?.parse().ok()
    }

    /// The value of a long option.
    pub fn long(&self, name: &str) -> Option<i64> {
        self.value(name)?.parse().ok()
    }

    /// The value of a double option.
    pub fn double(&self, name: &str) -> Option<f64> {
        self.value(name)?.trim().trim_end_matches(['d', 'D', 'f', 'F']).parse().ok()
    }

    /// Returns the primary name of each option occurrence, in command-line order.
    pub fn order(&self) -> &[&'static str] {
        &self.order
    }

    /// Returns whether the command line was empty.
    pub fn is_empty(&self) -> bool {
        self.nothing
    }

    /// Returns the non-option arguments.
    pub fn rest(&self) -> &[String] {
        &self.rest
    }
}
