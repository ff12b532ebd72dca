//! One level of dynamic configuration. References (`${file:path:key}`, `${env:NAME}`) are resolved only by
//! config providers declared in the node's properties file, so a remote client cannot add a provider.

use std::collections::BTreeSet;

use crate::providers::unresolved::is_named;
use crate::providers::{Providers, Replaced};
use crate::settings::Settings;
use crate::topic::Overrides;

/// The values of a level, with references resolved.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Level {
    pub(crate) values: Overrides,
    /// Keys whose values came from a config provider and must be hidden.
    pub(crate) provided: BTreeSet<String>,
}

impl Level {
    /// Returns the level with its references as written.
    pub(crate) fn unresolved(values: &Overrides) -> Level {
        Level { values: values.clone(), provided: BTreeSet::new() }
    }

    /// Resolves `values` with the providers declared in `file`. If a provider fails, or a secret keeps a reference, the
    /// value stays as written and the reason is returned.
    pub(crate) fn of(file: &Settings, values: &Overrides) -> (Level, Vec<(String, String)>) {
        let (mut level, mut errors) = (Level::unresolved(values), Vec::new());
        let outside = file.provider_access.0.as_deref();
        // The provider declarations were validated at startup.
        let providers =
            outside.and_then(|_| Providers::declared(|key| file.raw(key)).ok()).unwrap_or_default();
        let is_named = |name: &str| {
            is_named(name, |key| file.raw(key)) || is_named(name, |key| values.get(key).map(String::as_str))
        };
        for (key, value) in values {
            let replaced = match outside {
                Some(outside) => providers.replace_locally(value, outside).map_err(|error| error.to_string()),
                None => Ok(Replaced::nothing(value)),
            };
            let resolved = replaced.and_then(|replaced| {
                providers.unusable_secret((key, value), &replaced, is_named).map_or(Ok(replaced.value), Err)
            });
            match resolved {
                Ok(None) => {}
                Ok(Some(resolved)) => {
                    level.values.insert(key.clone(), resolved);
                    level.provided.insert(key.clone());
                }
                Err(why) => errors.push((key.clone(), why)),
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
