//! Applies the stored (dynamic) settings to a listener. They may have revoked access that the properties file grants, so
//! the file never replaces settings that cannot be loaded. A running listener keeps the ones that it has, and a starting
//! one refuses all connections until they load.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_config::NodeConfig;
use ottla_config::keys::listener_base;
use ottla_config::settings::Origin;
use ottla_security::tls::ClientAuth;
use tracing::{info, warn};

use super::provided::hide_provided;
use super::{ListenerConfig, ListenerSecurity, Sasl, SecurityConfig};
use crate::alarms::{Alarm, Alarms};
use crate::start_error::StartError;

/// The start of the alarm's subject while a listener refuses all connections.
const REFUSING: &str = "refusing listener ";

/// Returns the alarms of the listeners that refuse all connections.
pub(crate) fn refusals(alarms: &Alarms) -> Vec<String> {
    alarms.messages(Alarm::InvalidSetting, REFUSING)
}

/// The node's static and dynamic configuration.
pub(crate) trait ConfigLevels {
    /// Returns the configuration of the properties file.
    fn file(&self) -> &NodeConfig;
    /// Returns the effective configuration together with what it lacks.
    fn stored(&self) -> StoredConfig;
}

/// A consistent view of the effective configuration and the stored settings.
pub(crate) struct StoredConfig {
    pub(crate) config: Arc<NodeConfig>,
    /// The keys of the stored settings that `config` lacks, each with the reason.
    pub(crate) unapplied: Vec<(String, String)>,
    /// False while the node replays old metadata at startup.
    pub(crate) is_complete: bool,
}

/// How far a listener has applied the stored settings. Its lock serializes renewals.
#[derive(Default)]
pub(super) struct Renewals {
    /// The stored settings have been in force, as of the end of the initial metadata load or later.
    is_established: bool,
    /// The last renewal failed.
    has_failed: bool,
    has_alarm: bool,
    /// The open connections were authenticated with settings that no longer apply.
    has_stale_connections: bool,
}

/// Returns whether a key without a listener prefix describes the node's own certificate, which admits nobody.
fn is_key_store(key: &str) -> bool {
    key.starts_with("ssl.keystore.") || key == "ssl.key.password"
}

impl ListenerConfig<'_> {
    /// Returns `name` without its prefixes, unless it belongs to another listener.
    fn own_key<'a>(&self, name: &'a str) -> Option<&'a str> {
        let prefix = format!("listener.name.{}.", self.listener.to_lowercase());
        listener_base(name).map_or(Some(name), |base| name.starts_with(&prefix).then_some(base))
    }

    /// Returns whether the setting `name` decides who may connect to this listener, or as which principal.
    fn decides_access(&self, name: &str) -> bool {
        match self.own_key(name) {
            None => false,
            Some(key) if key.starts_with("ssl.truststore.") => {
                self.protocol.uses_tls() && !matches!(self.client_auth(), Ok(ClientAuth::None))
            }
            Some("ottla.ssl.crl.location") => self.protocol.uses_tls(),
            Some(key) if key.starts_with("ssl.") => self.protocol.uses_tls() && !is_key_store(key),
            Some("principal.builder.class") => true,
            Some(key) => {
                self.protocol.uses_sasl() && (key.contains("sasl.") || key == "connections.max.reauth.ms")
            }
        }
    }

    fn dynamic_keys(&self) -> impl Iterator<Item = &str> {
        self.config.settings().iter().filter(|(_, it)| it.place == Origin::Dynamic).map(|(name, _)| name)
    }

    /// Returns the configuration with the key store of the properties file.
    fn with_key_store_of(&self, file: &NodeConfig) -> Option<NodeConfig> {
        let mut settings = self.config.settings().clone();
        for name in self.dynamic_keys().filter(|name| self.own_key(name).is_some_and(is_key_store)) {
            match file.settings().raw(name) {
                Some(value) => settings.set(name, value, Origin::Override),
                None => settings.remove(name),
            }
        }
        NodeConfig::of_settings(settings).ok()
    }
}

impl SecurityConfig {
    /// Returns a configuration with which no handshake or authentication can succeed. The console keeps its certificate,
    /// so that health checks still work.
    fn refusing(&self) -> SecurityConfig {
        let sasl = Sasl {
            mechanisms: Vec::new(),
            passwords: HashMap::new(),
            bearer: None,
            kerberos: None,
            receive_bytes: 0,
            failure_delay: Duration::ZERO,
        };
        SecurityConfig {
            tls: None,
            mapping: self.mapping.clone(),
            sasl: Some(sasl),
            client: Vec::new(),
            browser_tls: self.browser_tls.clone(),
            lifetimes: Vec::new(),
        }
    }

    /// Returns whether the listener admits nobody, because its stored settings cannot be loaded.
    pub(crate) fn is_refusing(&self) -> bool {
        self.sasl.as_ref().is_some_and(|sasl| sasl.mechanisms.is_empty())
    }
}

impl ListenerSecurity {
    /// Reloads the key stores and other settings for new connections. Returns whether all of them were accepted.
    pub(crate) fn renew(&self, dynamic: &dyn ConfigLevels, alarms: &Alarms) -> bool {
        let mut state = self.renewals.lock();
        let StoredConfig { config, unapplied, is_complete } = dynamic.stored();
        let keys = ListenerConfig::of(&config, &self.listener);
        let missing = unapplied.into_iter().find(|(name, _)| keys.decides_access(name)).map(|(_, why)| why);
        let has_stored_access =
            missing.is_some() || keys.dynamic_keys().any(|name| keys.decides_access(name));
        self.had_stored_access.fetch_or(has_stored_access, Ordering::SeqCst);
        let is_missing = missing.is_some();
        let failure = missing.or_else(|| self.replace(&config).err().map(|error| error.to_string()));
        state.has_failed = failure.is_some();
        // Old metadata may name files that are rightly gone, and controllers need their listeners to learn the rest.
        let is_decisive = is_complete && !state.is_established;
        let (name, mut alarm) = (&self.listener.name, None);
        match failure {
            None => {}
            Some(why)
                if is_decisive && (is_missing || !self.replace_except_key_store(&keys, dynamic.file())) =>
            {
                if !self.current.load().is_refusing() {
                    self.current.store(Arc::new(self.current.load().refusing()));
                    state.has_stale_connections = true;
                }
                alarm = Some(format!(
                    "listener {name} refuses all connections, because its stored security settings cannot be loaded: {why}"
                ));
            }
            Some(why) if is_missing && is_complete => {
                alarm = Some(format!(
                    "listener {name} keeps its previous security settings, because the stored ones cannot be loaded: {why}"
                ));
            }
            Some(why) if is_decisive => {
                warn!(
                    "failed to reload the security configuration: {why}; using the same key store as at startup"
                );
            }
            Some(why) => {
                warn!("failed to reload the security configuration: {why}; using the same one as before")
            }
        }
        if is_decisive && !self.current.load().is_refusing() {
            state.is_established = true;
            // A listener that has refused has no connections from before.
            state.has_stale_connections |= self.had_stored_access() && !state.has_alarm;
        }
        let had_alarm = std::mem::replace(&mut state.has_alarm, alarm.is_some());
        if let Some(alarm) = alarm {
            let next =
                "restore the file, or delete the dynamic setting through another listener or the controller";
            let message = format!("{}; {next}", hide_provided(dynamic.file(), alarm));
            alarms.raise(
                Alarm::InvalidSetting,
                self.alarm_subject(self.current.load().is_refusing()),
                message,
            );
        } else if had_alarm {
            self.clear_alarm(alarms);
            info!("listener {name} has loaded its stored security settings");
        }
        !state.has_failed
    }

    /// Ends the listener's startup. Call it once the initial metadata load is complete and its settings were passed to
    /// [`Self::renew`]. Later calls do nothing.
    pub(crate) fn establish(&self, dynamic: &dyn ConfigLevels, alarms: &Alarms) {
        let mut state = self.renewals.lock();
        if state.is_established || state.has_alarm {
            return;
        }
        if state.has_failed {
            drop(state);
            self.renew(dynamic, alarms);
        } else {
            (state.is_established, state.has_stale_connections) = (true, self.had_stored_access());
        }
    }

    /// Returns whether stored settings have decided who may connect at some time since the start.
    pub(crate) fn had_stored_access(&self) -> bool {
        self.had_stored_access.load(Ordering::SeqCst)
    }

    /// Returns whether stored settings that decide who may connect are waiting to be loaded.
    pub(crate) fn has_alarm(&self) -> bool {
        self.renewals.lock().has_alarm
    }

    /// Returns true once if the open connections must be closed, because they were authenticated before the stored
    /// settings were known.
    pub(crate) fn take_stale_connections(&self) -> bool {
        std::mem::take(&mut self.renewals.lock().has_stale_connections)
    }

    pub(crate) fn clear_alarm(&self, alarms: &Alarms) {
        for is_refusing in [false, true] {
            alarms.clear(Alarm::InvalidSetting, self.alarm_subject(is_refusing));
        }
    }

    /// No topic has a space in its name.
    fn alarm_subject(&self, is_refusing: bool) -> String {
        format!("{}{}", if is_refusing { REFUSING } else { "listener " }, self.listener.name)
    }

    /// Validates `config` and uses it for new connections.
    pub(super) fn replace(&self, config: &NodeConfig) -> Result<(), StartError> {
        self.install(self.replacement(config)?)
    }

    /// Applies the stored settings with a key store that a start would accept: the one of the properties file, or else
    /// the stored one. Returns whether that succeeded.
    fn replace_except_key_store(&self, keys: &ListenerConfig<'_>, file: &NodeConfig) -> bool {
        keys.with_key_store_of(file).iter().chain([keys.config]).any(|config| {
            SecurityConfig::of(config, &self.listener).and_then(|rules| self.install(rules)).is_ok()
        })
    }

    fn install(&self, rules: SecurityConfig) -> Result<(), StartError> {
        self.current.store(Arc::new(rules.started(Some(&self.current.load_full()))?));
        Ok(())
    }
}

#[cfg(test)]
mod tests;
