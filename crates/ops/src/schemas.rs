//! The schema registry's client.

use crate::observed::ConsoleSettings;

/// The configured schema registry.
pub(crate) struct Registry;

impl Registry {
    pub(crate) fn new(_: &ConsoleSettings) -> Registry {
        Registry
    }
}
