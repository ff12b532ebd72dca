//! The result of parsing arguments.

use std::collections::{BTreeMap, BTreeSet};

/// Parsed values by name.
#[derive(Debug, Clone, Default)]
pub struct Namespace {
    pub(super) values: BTreeMap<String, Vec<String>>,
    pub(super) given: BTreeSet<String>,
}

impl Namespace {
    /// Returns the given or default value.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.values.get(name)?.last().map(String::as_str)
    }

    /// Returns all values of a multi-valued argument.
    pub fn texts(&self, name: &str) -> Vec<&str> {
        self.values.get(name).map_or(Vec::new(), |values| values.iter().map(String::as_str).collect())
    }

    /// Returns the value of an `Integer` argument, which the parser has validated.
    pub fn integer(&self, name: &str) -> Option<i32> {
        self.text(name)?.parse().ok()
    }

    /// Returns the value of a `Long` argument.
    pub fn long(&self, name: &str) -> Option<i64> {
        self.text(name)?.parse().ok()
    }

    /// Returns the value of a `Double` argument.
    pub fn double(&self, name: &str) -> Option<f64> {
        self.text(name)?.parse().ok()
    }

    /// Whether a flag is set.
    pub fn flag(&self, name: &str) -> bool {
        self.text(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Returns whether the argument was on the command line.
    pub fn given(&self, name: &str) -> bool {
        self.given.contains(name)
    }
}
