//! The TLS and SASL configuration of listeners and of connections to other nodes. It is loaded and validated
//! before anything starts. PLAINTEXT listeners have none. `network/handshake.rs` applies it to new
//! connections.

pub(crate) mod authorizer;
pub(crate) mod issuer;
mod jwks;
pub(crate) mod kerberos;
pub(crate) mod key_stores;
pub(crate) mod opa;
pub(crate) mod plugin_clients;
pub(crate) mod principal;
pub(crate) mod provided;
mod renewal;
pub(crate) mod revocation;
pub(crate) mod tokens;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use arc_swap::ArcSwap;
use ottla_client::Security;
use ottla_config::{Listener, NodeConfig, SecurityProtocol};
use ottla_security::jaas::{Entry, PLAIN_MODULE};
use ottla_security::sasl::SaslMechanism;
use ottla_security::stores::KeyStore;
use ottla_security::tls::{self, ClientAuth};
use ottla_security::{Principal, PrincipalMapping};
use parking_lot::Mutex;
use tokio_rustls::rustls::ServerConfig;
use tracing::warn;

use crate::start_error::StartError;
use issuer::Bearer;
pub(crate) use renewal::{ConfigLevels, StoredConfig, refusals};

/// A secured listener and its current configuration. Key stores and credentials can be reloaded (certificate
/// rotation) without affecting established connections.
pub(crate) struct ListenerSecurity {
    pub(crate) listener: Listener,
    /// It admits nobody while the stored settings cannot be loaded ([`SecurityConfig::is_refusing`]).
    pub(crate) current: ArcSwap<SecurityConfig>,
    /// Set once a connection has seen that the initial metadata load is complete.
    pub(crate) is_loaded: AtomicBool,
    /// Stored settings have decided who may connect at some time since the start.
    had_stored_access: AtomicBool,
    renewals: Mutex<renewal::Renewals>,
}

/// A snapshot of a listener's TLS and SASL configuration.
pub(crate) struct SecurityConfig {
    pub(crate) tls: Option<tls::Server>,
    /// `ssl.principal.mapping.rules`: maps a certificate's distinguished name to a user name.
    pub(crate) mapping: PrincipalMapping,
    pub(crate) sasl: Option<Sasl>,
    /// The settings that an in-process client needs to connect, except for SASL credentials.
    pub(crate) client: Vec<(String, String)>,
    /// A TLS configuration for browsers, with the same certificate and no client authentication.
    pub(crate) browser_tls: Option<Arc<ServerConfig>>,
    /// The certificates without which no client can connect.
    pub(crate) lifetimes: Vec<tls::Lifetime>,
}

/// The SASL configuration of a listener.
pub(crate) struct Sasl {
    /// The enabled mechanisms, each with its session lifetime in milliseconds (`connections.max.reauth.ms`);
    /// 0 for unlimited.
    pub(crate) mechanisms: Vec<(SaslMechanism, i64)>,
    /// The PLAIN passwords by user name.
    pub(crate) passwords: HashMap<String, String>,
    /// The token verifier, if OAUTHBEARER is enabled.
    pub(crate) bearer: Option<Bearer>,
    /// The acceptor of tickets, if GSSAPI is enabled.
    pub(crate) kerberos: Option<kerberos::Kerberos>,
    /// `sasl.server.max.receive.size`.
    pub(crate) receive_bytes: usize,
    /// `connection.failed.authentication.delay.ms`.
    pub(crate) failure_delay: Duration,
}

impl Sasl {
    /// Returns whether the user has a password here, or a SCRAM credential.
    #[cfg(feature = "schema-registry")]
    pub(crate) fn knows(&self, image: &ottla_metadata::Image, user: &str) -> bool {
        let has_credential = |(mechanism, _): &(SaslMechanism, i64)| matches!(mechanism, SaslMechanism::Scram(hash) if image.scram.get(&(hash.code(), user.to_owned())).is_some());
        self.passwords.contains_key(user) || self.mechanisms.iter().any(has_credential)
    }
}

/// The node's configuration as seen by one listener, with its `listener.name.*` overrides.
struct ListenerConfig<'a> {
    config: &'a NodeConfig,
    listener: &'a str,
    protocol: SecurityProtocol,
}

/// Builds the client-side security for connections to other nodes' listeners. It uses the stores of this
/// node's listener of the same name, and the `username` and `password` in that listener's login module.
pub(crate) fn outgoing(
    config: &NodeConfig,
    (listener, protocol): (&str, SecurityProtocol),
    mechanism_key: &'static str,
) -> Result<Security, StartError> {
    let keys = ListenerConfig { config, listener, protocol };
    let mechanism = config.settings().text(mechanism_key).unwrap_or_default();
    let is_scram = matches!(SaslMechanism::of_name(&mechanism), Some(SaslMechanism::Scram(_)));
    // A single controller has the SCRAM credentials in its own log, and a broker only needs its password.
    if protocol.uses_sasl() && is_scram && mechanism_key == TO_CONTROLLERS && config.roles.controller {
        let why = format!(
            "controllers cannot authenticate each other with {mechanism}, because its credentials are in the metadata log \
             that they must agree on first; use PLAIN or certificates between controllers"
        );
        if config.settings().list("controller.quorum.voters").len() > 1 {
            return Err(keys.invalid(mechanism_key, why));
        }
        if config.settings().list("controller.quorum.bootstrap.servers").len() > 1 {
            warn!("{mechanism_key}: {why}");
        }
    }
    let jaas = format!("{}.sasl.jaas.config", mechanism.to_lowercase());
    let get = |key: &str| match key {
        _ if key.starts_with("sasl.oauthbearer.") || key == "sasl.login.callback.handler.class" => {
            keys.oauthbearer_value(key)
        }
        "sasl.mechanism" => Some(mechanism.clone()),
        _ if let ("GSSAPI", Some(value)) = (&*mechanism, keys.borrowed_kerberos_value(key)) => Some(value),
        "sasl.jaas.config" => keys.listener_value(&jaas).map(str::to_owned),
        other => keys.text(other),
    };
    Security::load(protocol, &get).map_err(|error| keys.invalid(mechanism_key, error))
}

/// Validates and reloads the key stores for new connections to other nodes.
pub(crate) fn renewed(
    security: &Security,
    config: &NodeConfig,
    (listener, protocol): (&str, SecurityProtocol),
) -> Result<(), StartError> {
    let keys = ListenerConfig { config, listener, protocol };
    keys.check_replacement()?;
    security.renew(&|key| keys.text(key)).map_err(|error| keys.invalid("ssl.keystore.location", error))
}

/// Returns the principal of this node's certificate on the listener, or `User:ANONYMOUS` if there is none.
pub(crate) fn certificate_principal(
    config: &NodeConfig,
    (listener, protocol): (&str, SecurityProtocol),
) -> Result<Principal, StartError> {
    let keys = ListenerConfig { config, listener, protocol };
    if !protocol.uses_tls() {
        return Ok(Principal::anonymous());
    }
    let store = KeyStore::load(&|key| keys.text(key)).map_err(|error| keys.invalid(error.key, error.why))?;
    let user = store.and_then(|store| keys.mapping().ok()?.name(&store.name()?));
    Ok(user.map_or_else(Principal::anonymous, |user| Principal::user(&user)))
}

/// The config key of the SASL mechanism for connections to controllers.
const TO_CONTROLLERS: &str = "sasl.mechanism.controller.protocol";

impl<'a> ListenerConfig<'a> {
    fn of(config: &'a NodeConfig, listener: &'a Listener) -> ListenerConfig<'a> {
        ListenerConfig { config, listener: &listener.name, protocol: listener.protocol }
    }

    fn text(&self, key: &str) -> Option<String> {
        let value = self.config.settings().value_for_listener(self.listener, key).ok().flatten()?;
        Some(value.to_java())
    }

    fn mapping(&self) -> Result<PrincipalMapping, StartError> {
        const RULES: &str = "ssl.principal.mapping.rules";
        PrincipalMapping::parse(&self.text(RULES).unwrap_or_default())
            .map_err(|error| self.invalid(RULES, error))
    }

    /// Returns the value set with this listener's prefix, ignoring the node-wide value.
    fn listener_value(&self, key: &str) -> Option<&str> {
        self.config.settings().raw(&format!("listener.name.{}.{key}", self.listener.to_lowercase()))
    }

    /// Returns the listener's OAUTHBEARER-specific value, falling back to the listener or node value.
    fn oauthbearer_value(&self, key: &str) -> Option<String> {
        let listener_value =
            self.listener_value(&format!("oauthbearer.{key}")).map(|value| value.trim().to_owned());
        listener_value.or_else(|| ottla_config::keys::node_key(key).and_then(|_| self.text(key)))
    }

    fn invalid(&self, key: &str, why: impl std::fmt::Display) -> StartError {
        let why = provided::hide_provided(self.config, why);
        StartError::setting(format!("listener {}: {key}: {why}", self.listener))
    }
}

impl ListenerSecurity {
    /// Loads and validates a listener's security configuration. Returns `None` for PLAINTEXT.
    pub(crate) fn of(
        config: &NodeConfig,
        listener: &Listener,
    ) -> Result<Option<Arc<ListenerSecurity>>, StartError> {
        if listener.protocol == SecurityProtocol::Plaintext {
            return Ok(None);
        }
        let rules = SecurityConfig::of(config, listener)?.started(None)?;
        ListenerConfig::of(config, listener).check_stores()?;
        if matches!(rules.sasl, Some(Sasl { bearer: Some(Bearer::Unsigned(_)), .. })) {
            warn!(
                "listener {} accepts unsigned OAUTHBEARER tokens, which is safe only in tests; set sasl.oauthbearer.jwks.endpoint.url",
                listener.name
            );
        }
        rules.kerberos().inspect(|kerberos| kerberos.warn_of_rc4(&listener.name));
        let current = ArcSwap::from_pointee(rules);
        Ok(Some(Arc::new(ListenerSecurity {
            listener: listener.clone(),
            current,
            is_loaded: AtomicBool::new(false),
            had_stored_access: AtomicBool::new(false),
            renewals: Mutex::default(),
        })))
    }

    /// Runs the validation of [`ListenerSecurity::of`], and starts nothing.
    pub(crate) fn validate(config: &NodeConfig, listener: &Listener) -> Result<(), StartError> {
        if listener.protocol == SecurityProtocol::Plaintext {
            return Ok(());
        }
        SecurityConfig::of(config, listener)?;
        ListenerConfig::of(config, listener).check_stores()
    }

    /// Validates `config` as a replacement for the listener's configuration, without applying it.
    pub(crate) fn check(&self, config: &NodeConfig) -> Result<(), StartError> {
        self.replacement(config).map(drop)
    }

    fn replacement(&self, config: &NodeConfig) -> Result<SecurityConfig, StartError> {
        ListenerConfig::of(config, &self.listener).check_replacement()?;
        SecurityConfig::of(config, &self.listener)
    }
}

impl SecurityConfig {
    /// The verifier of OAUTHBEARER tokens, if that mechanism is enabled.
    pub(crate) fn bearer(&self) -> Option<&Bearer> {
        self.sasl.as_ref()?.bearer.as_ref()
    }

    /// The acceptor of Kerberos tickets, if GSSAPI is enabled.
    pub(crate) fn kerberos(&self) -> Option<&kerberos::Kerberos> {
        self.sasl.as_ref()?.kerberos.as_ref()
    }

    /// Starts refreshing the token issuer's keys. Those that `previous` has cached stay valid.
    fn started(mut self, previous: Option<&SecurityConfig>) -> Result<SecurityConfig, StartError> {
        if let Some(bearer) = self.sasl.as_mut().and_then(|sasl| sasl.bearer.as_mut()) {
            bearer.start(previous.and_then(SecurityConfig::bearer)).map_err(StartError::Thread)?;
        }
        Ok(self)
    }

    pub(crate) fn of(config: &NodeConfig, listener: &Listener) -> Result<SecurityConfig, StartError> {
        let keys = ListenerConfig::of(config, listener);
        let mapping = keys.mapping()?;
        let tls = if listener.protocol.uses_tls() { Some(keys.tls()?) } else { None };
        let sasl = if listener.protocol.uses_sasl() { Some(keys.sasl()?) } else { None };
        let browser_tls = tls.as_ref().map(|_| tls::server(&|key| keys.text(key), ClientAuth::None));
        let browser_tls = browser_tls.transpose().map_err(|error| keys.invalid(error.key, error.why))?;
        let lifetimes = tls.as_ref().map(|_| tls::lifetimes(&|key| keys.text(key))).unwrap_or_default();
        Ok(SecurityConfig { tls, mapping, sasl, client: keys.client()?, browser_tls, lifetimes })
    }
}

impl ListenerConfig<'_> {
    /// Returns the settings for an in-process client. It trusts the listener's trust store if there is one,
    /// and otherwise the listener's own certificates.
    fn client(&self) -> Result<Vec<(String, String)>, StartError> {
        let mut settings = vec![("security.protocol".to_owned(), self.protocol.name().to_owned())];
        if !self.protocol.uses_tls() {
            return Ok(settings);
        }
        // An empty value disables host name verification.
        const NAMES: &str = "ssl.endpoint.identification.algorithm";
        settings.push((NAMES.to_owned(), self.text(NAMES).unwrap_or_default()));
        let mut take = |key: &str| {
            let value = self.text(key).filter(|value| !value.is_empty());
            value.map(|value| settings.push((key.to_owned(), value))).is_some()
        };
        if take("ssl.truststore.location") || take("ssl.truststore.certificates") {
            take("ssl.truststore.type");
            take("ssl.truststore.password");
        } else if let Some(store) =
            KeyStore::load(&|key| self.text(key)).map_err(|error| self.invalid(error.key, error.why))?
        {
            settings.push(("ssl.truststore.type".to_owned(), "PEM".to_owned()));
            settings.push(("ssl.truststore.certificates".to_owned(), store.certificates()));
        }
        Ok(settings)
    }

    fn tls(&self) -> Result<tls::Server, StartError> {
        tls::Server::load(&|key| self.text(key), self.client_auth()?)
            .map_err(|error| self.invalid(error.key, error.why))
    }

    fn sasl(&self) -> Result<Sasl, StartError> {
        const MECHANISMS: &str = "sasl.enabled.mechanisms";
        const REAUTHENTICATION: &str = "connections.max.reauth.ms";
        let names = self.text(MECHANISMS).unwrap_or_default();
        let mut mechanisms = Vec::new();
        let mut passwords = HashMap::new();
        let mut bearer = None;
        let mut kerberos = None;
        for name in names.split(',').map(str::trim).filter(|name| !name.is_empty()) {
            let mechanism = SaslMechanism::of_name(name).ok_or_else(|| {
                let known: Vec<&str> = SaslMechanism::ALL.iter().map(|mechanism| mechanism.name()).collect();
                self.invalid(
                    MECHANISMS,
                    format!("{name} is not supported; the supported mechanisms are {}", known.join(", ")),
                )
            })?;
            let of_mechanism = |key: &str| format!("{}.{key}", name.to_lowercase());
            let listener_value = self.listener_value(&of_mechanism(REAUTHENTICATION)).map(str::to_owned);
            let session_ms = listener_value.or_else(|| self.text(REAUTHENTICATION)).unwrap_or_default();
            let session_ms = session_ms.trim().parse::<i64>().unwrap_or(0).max(0);
            let key = of_mechanism("sasl.jaas.config");
            let entry = self
                .listener_value(&key)
                .map(Entry::parse)
                .transpose()
                .map_err(|error| self.invalid(&key, error))?;
            if mechanism == SaslMechanism::OAuthBearer {
                bearer = Some(self.bearer(entry.as_ref())?);
            }
            if mechanism == SaslMechanism::Gssapi {
                kerberos = Some(self.kerberos(entry.as_ref())?);
            }
            if let Some(entry) = entry {
                let module = mechanism.login_module();
                if entry.module != module {
                    return Err(self.invalid(
                        &key,
                        format!("{} is not a login module for {name}; use {module}", entry.shown_module()),
                    ));
                }
                if mechanism == SaslMechanism::Plain {
                    passwords
                        .extend(entry.users().map(|(user, password)| (user.to_owned(), password.to_owned())));
                }
            } else if mechanism == SaslMechanism::Plain {
                let prefix = self.listener.to_lowercase();
                return Err(self.invalid(
                    &key,
                    format!(
                        "PLAIN has no users: Could not find a 'KafkaServer' or '{prefix}.KafkaServer' entry in the JAAS configuration. \
                         Write listener.name.{prefix}.plain.sasl.jaas.config={PLAIN_MODULE} required user_NAME=\"PASSWORD\";"
                    ),
                ));
            }
            mechanisms.push((mechanism, session_ms));
        }
        if mechanisms.is_empty() {
            return Err(self.invalid(MECHANISMS, "a SASL listener needs at least one mechanism"));
        }
        let settings = self.config.settings();
        Ok(Sasl {
            mechanisms,
            passwords,
            bearer,
            kerberos,
            receive_bytes: settings.int("sasl.server.max.receive.size").max(0) as usize,
            failure_delay: Duration::from_millis(
                self.config.sockets.failed_authentication_delay_ms.max(0) as u64
            ),
        })
    }
}

#[cfg(test)]
mod tests;
