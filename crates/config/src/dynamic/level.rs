//! One level of dynamic configuration. References (`${file:path:key}`, `${env:NAME}`) are resolved only by
//! config providers declared in the node's properties file, so a remote client cannot add a provider.

use std::collections::BTreeSet;

use crate::providers::{ProviderError, Providers};
use crate::settings::Settings;
use crate::topic::Overrides;

/// The values of a level, with references resolved.
#[derive(Debug)]
pub(crate) struct Level {
    pub(crate) values: Overrides,
    /// Keys whose values came from a config provider and must be hidden.
    pub(crate) provided: BTreeSet<String>,
}

impl Level {
    /// Resolves `values` with the providers declared in `file`. If a reference cannot be resolved, the value
    /// stays as written and the error is returned.
    pub(crate) fn of(file: &Settings, values: &Overrides) -> (Level, Vec<(String, ProviderError)>) {
        let mut level = Level { values: values.clone(), provided: BTreeSet::new() };
        let mut errors = Vec::new();
        let Some(outside) = &file.provider_access.0 else { return (level, errors) };
        // The provider declarations were validated at startup.
        let Ok(providers) = Providers::declared(|key| file.raw(key)) else { return (level, errors) };
        for (key, value) in values {
            match providers.resolve(value, &**outside) {
                Ok(None) => {}
                Ok(Some(resolved)) => {
                    level.values.insert(key.clone(), resolved);
                    level.provided.insert(key.clone());
                }
                Err(error) => errors.push((key.clone(), error)),
            }
        }
        (level, errors)
    }

    /// Removes a value, and returns whether there was one.
    pub(crate) fn remove(&mut self, key: &str) -> bool {
        self.provided.remove(key);
        self.values.remove(key).is_some()
    }

    /// Returns `below` with this level's values on top.
    pub(crate) fn over(&self, below: &Settings) -> Settings {
        let mut settings = below.overlaid(&self.values);
        self.provided.iter().for_each(|key| settings.mark_provided(key));
        settings
    }
}
