//! TLS configurations of listeners and of clients, from Kafka's `ssl.*` keys.

mod check;
mod crl;
mod host;
mod lifetime;
mod name_constraints;
mod own;
mod path;
mod policies;
mod pss;
mod revocation;
mod verifier;

use std::sync::Arc;

use rustls::client::Resumption;
use rustls::crypto::aws_lc_rs::{default_provider, kx_group};
use rustls::crypto::{CryptoProvider, SupportedKxGroup};
use rustls::pki_types::CertificateDer;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ClientHello, NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{ClientConfig, NamedGroup, ServerConfig, SupportedProtocolVersion, version};

use crate::certificate::Certificate;
use crate::stores::{KeyStore, Settings, StoreError, TrustStore};
pub use check::{Peers, Report, check_listener, check_validity, handshake_with_itself};
pub use lifetime::{Lifetime, lifetimes};
use own::OwnKeys;
use revocation::RevocationLists;
pub use revocation::{
    CrlReport, RevocationOptionError, check_jvm_revocation, check_revocation_properties,
    reload_revocation_lists,
};

const PROTOCOLS: &str = "ssl.enabled.protocols";
/// Versions that Java knows and has disabled. They may be listed, and are never negotiated.
const OBSOLETE_PROTOCOLS: [&str; 4] = ["TLSv1.1", "TLSv1", "SSLv3", "SSLv2Hello"];

/// The `ssl.client.auth` setting: whether a listener uses mutual TLS (mTLS).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientAuth {
    /// Do not request a client certificate.
    None,
    /// Request a client certificate, but accept clients without one.
    Requested,
    /// Reject clients without a valid certificate.
    Required,
}

impl ClientAuth {
    /// The value of `ssl.client.auth` that applies to a listener. `own` is the value with the listener's prefix and `general`
    /// the one without, which does not apply to listeners with SASL.
    ///
    /// # Errors
    /// [`StoreError`] for an unknown value.
    pub fn of_listener(
        own: Option<&str>,
        general: Option<&str>,
        uses_sasl: bool,
    ) -> Result<ClientAuth, StoreError> {
        let name = own.or(general.filter(|_| !uses_sasl)).map_or("none", str::trim);
        ClientAuth::of_name(name).ok_or_else(|| {
            config_error("ssl.client.auth", format!("invalid value {name}: use required, requested or none"))
        })
    }

    /// Parses a value of `ssl.client.auth`.
    #[must_use]
    pub fn of_name(name: &str) -> Option<ClientAuth> {
        match name {
            "none" => Some(ClientAuth::None),
            "requested" => Some(ClientAuth::Requested),
            "required" => Some(ClientAuth::Required),
            _ => None,
        }
    }
}

fn config_error(key: &'static str, why: impl std::fmt::Display) -> StoreError {
    StoreError { key, why: why.to_string() }
}

fn entries(get: Settings<'_>, key: &str) -> Vec<String> {
    let text = get(key).unwrap_or_default();
    text.split(',').map(|entry| entry.trim().to_owned()).filter(|entry| !entry.is_empty()).collect()
}

fn versions(get: Settings<'_>) -> Result<Vec<&'static SupportedProtocolVersion>, StoreError> {
    let names = entries(get, PROTOCOLS);
    let mut out = Vec::new();
    for name in &names {
        match name.as_str() {
            "TLSv1.3" => out.push(&version::TLS13),
            "TLSv1.2" => out.push(&version::TLS12),
            old if OBSOLETE_PROTOCOLS.contains(&old) => {}
            other => {
                return Err(config_error(
                    PROTOCOLS,
                    format!("{other} is not a TLS version: use TLSv1.3 or TLSv1.2"),
                ));
            }
        }
    }
    if out.is_empty() && !names.is_empty() {
        return Err(config_error(
            PROTOCOLS,
            format!("only unsafe versions are listed ({}): add TLSv1.3 or TLSv1.2", names.join(", ")),
        ));
    }
    Ok(if out.is_empty() { vec![&version::TLS13, &version::TLS12] } else { out })
}

/// Key exchange groups, in our clients' order of preference, which matches OpenSSL and Go. The first is a
/// post-quantum hybrid whose X25519 share also serves a server that supports only the second. The default
/// order would continue with P-384, which costs both sides more CPU, and an extra round trip with servers
/// that expect another group.
static GROUPS: [&dyn SupportedKxGroup; 4] =
    [kx_group::X25519MLKEM768, kx_group::X25519, kx_group::SECP256R1, kx_group::SECP384R1];

/// Returns the crypto provider with all cipher suites and all of [`GROUPS`].
fn whole_provider() -> CryptoProvider {
    CryptoProvider { kx_groups: GROUPS.to_vec(), ..default_provider() }
}

/// Returns a crypto provider limited to `ssl.cipher.suites`, which uses Java's suite names.
fn provider(get: Settings<'_>) -> Result<Arc<CryptoProvider>, StoreError> {
    const KEY: &str = "ssl.cipher.suites";
    let mut provider = whole_provider();
    let wanted = entries(get, KEY);
    if !wanted.is_empty() {
        let name =
            |suite: &rustls::SupportedCipherSuite| format!("{:?}", suite.suite()).replace("TLS13_", "TLS_");
        let known: Vec<String> = provider.cipher_suites.iter().map(name).collect();
        provider.cipher_suites.retain(|suite| wanted.contains(&name(suite)));
        if provider.cipher_suites.is_empty() {
            return Err(config_error(
                KEY,
                format!(
                    "none of the listed suites is supported (those with RC4, 3DES, CBC or without ECDHE are not): add one of {}",
                    known.join(", ")
                ),
            ));
        }
    }
    Ok(Arc::new(provider))
}

/// The rustls configurations of a listener. [`Server::for_client`] selects one from the ClientHello.
///
/// By default, rustls picks P-384 for every client that supports it, and sends a HelloRetryRequest to those
/// that offered a key share for another group. Here each client gets its preferred curve, unless it supports
/// the post-quantum group.
#[derive(Debug, Clone)]
pub struct Server {
    whole: Arc<ServerConfig>,
    /// All groups except P-384.
    usual: Arc<ServerConfig>,
    /// The CRLs for client certificates.
    revocations: Option<Arc<RevocationLists>>,
}

impl Server {
    /// Loads a listener's stores, protocol versions and cipher suites.
    ///
    /// # Errors
    /// Returns [`StoreError`], which names the config key at fault.
    pub fn load(get: Settings<'_>, client_auth: ClientAuth) -> Result<Server, StoreError> {
        let provider = provider(get)?;
        let store = KeyStore::load(get)?.ok_or_else(|| {
            config_error(
                "ssl.keystore.location",
                "a listener with TLS needs a key store with its certificate",
            )
        })?;
        let keys = Arc::new(OwnKeys(store.identities));
        let versions = versions(get)?;
        let mut revocations = None;
        let verifier: Arc<dyn ClientCertVerifier> = match client_auth {
            ClientAuth::None => WebPkiClientVerifier::no_client_auth(),
            mode => {
                let trust = TrustStore::load(get)?;
                let is_required = mode == ClientAuth::Required;
                if trust.0.is_empty() {
                    return Err(config_error(
                        "ssl.truststore.location",
                        "ssl.client.auth needs a trust store, and this machine has no default one",
                    ));
                }
                revocations = RevocationLists::load(get, &trust)?;
                Arc::new(verifier::Clients::new(&trust, is_required, &provider).revoking(revocations.clone()))
            }
        };
        let with = |provider: Arc<CryptoProvider>| -> Result<ServerConfig, StoreError> {
            let builder = ServerConfig::builder_with_provider(provider)
                .with_protocol_versions(&versions)
                .map_err(|error| config_error("ssl.cipher.suites", error))?;
            let builder = builder.with_client_cert_verifier(verifier.clone());
            let mut config = builder.with_cert_resolver(keys.clone());
            // As in Java: a resuming client uses up its ticket and receives a new one.
            config.send_tls13_tickets = 1;
            if revocations.is_some() {
                // A resumed session skips the verification of the certificate.
                config.send_tls13_tickets = 0;
                config.session_storage = Arc::new(NoServerSessionStorage {});
            }
            Ok(config)
        };
        let mut usual = CryptoProvider::clone(&provider);
        usual.kx_groups.retain(|group| group.name() != NamedGroup::secp384r1);
        let (whole, mut usual) = (with(provider)?, with(Arc::new(usual))?);
        // Both configurations authenticate clients identically, so a session from one can be resumed with the
        // other.
        usual.session_storage = whole.session_storage.clone();
        Ok(Server { whole: Arc::new(whole), usual: Arc::new(usual), revocations })
    }

    /// Returns whether client certificates are checked against CRLs.
    #[must_use]
    pub fn checks_revocation(&self) -> bool {
        self.revocations.is_some()
    }

    /// Returns the reason if the current CRLs revoke one of the certificates that a connected client has presented.
    #[must_use]
    pub fn revocation_of(&self, presented: &[CertificateDer<'_>]) -> Option<String> {
        let lists = self.revocations.as_ref()?;
        let mut presented =
            presented.iter().take(path::MAX_PRESENTED).filter_map(|bytes| Certificate::parse(bytes));
        presented.find_map(|certificate| lists.check_listed(&certificate).err())
    }

    /// Returns the configuration to use for this ClientHello.
    #[must_use]
    pub fn for_client(&self, hello: &ClientHello<'_>) -> &Arc<ServerConfig> {
        let is_known = |group: &&NamedGroup| GROUPS.iter().any(|known| known.name() == **group);
        let mut known = hello.named_groups().unwrap_or_default().iter().filter(is_known);
        match known.find(|group| !group.post_quantum_secure()) {
            Some(NamedGroup::secp384r1) => &self.whole,
            _ => &self.usual,
        }
    }
}

/// Builds a single listener configuration for all clients. [`Server`] gives faster handshakes.
///
/// # Errors
/// Returns [`StoreError`], which names the config key at fault.
pub fn server(get: Settings<'_>, client_auth: ClientAuth) -> Result<Arc<ServerConfig>, StoreError> {
    Ok(Server::load(get, client_auth)?.whole)
}

/// Builds a client configuration.
///
/// # Errors
/// Returns [`StoreError`], which names the config key at fault.
pub fn client(get: Settings<'_>) -> Result<Arc<ClientConfig>, StoreError> {
    client_trusting(get, TrustStore::load)
}

/// Builds the configuration of a client of web services. It trusts the system's CAs and those of the default trust store,
/// which may hold only the CA of the Kafka cluster.
///
/// # Errors
/// Returns [`StoreError`] if the default trust store cannot be read.
pub fn https_client() -> Result<Arc<ClientConfig>, StoreError> {
    let get = |key: &str| (key == "ssl.endpoint.identification.algorithm").then(|| "https".to_owned());
    client_trusting(&get, |_| crate::stores::default_and_system_trust())
}

/// Builds the configuration of a client that accepts no server's certificate.
///
/// # Errors
/// Returns [`StoreError`] if no TLS configuration can be built.
pub fn client_trusting_nobody() -> Result<Arc<ClientConfig>, StoreError> {
    client_trusting(&|_| None, |_| Ok(TrustStore(Vec::new())))
}

fn client_trusting(
    get: Settings<'_>,
    trust: fn(Settings<'_>) -> Result<TrustStore, StoreError>,
) -> Result<Arc<ClientConfig>, StoreError> {
    const NAMES: &str = "ssl.endpoint.identification.algorithm";
    let provider = provider(get)?;
    let names = match get(NAMES).unwrap_or_default().to_lowercase().as_str() {
        "" => false,
        "https" => true,
        other => {
            return Err(config_error(
                NAMES,
                format!(
                    "unsupported value {other}: use https, or an empty value to disable host name verification"
                ),
            ));
        }
    };
    let trust = trust(get)?;
    let revocations = RevocationLists::load(get, &trust)?;
    let verifier = verifier::Servers::new(&trust, names, &provider).revoking(revocations.clone());
    let builder = ClientConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&versions(get)?)
        .map_err(|error| config_error("ssl.cipher.suites", error))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let mut config = match KeyStore::load(get)? {
        Some(store) => builder.with_client_cert_resolver(Arc::new(OwnKeys(store.identities))),
        None => builder.with_no_client_auth(),
    };
    if revocations.is_some() {
        // A resumed session skips the verification of the certificate.
        config.resumption = Resumption::disabled();
    }
    Ok(Arc::new(config))
}

/// Returns the subject of a DER certificate in Java's RFC 2253 format, or `None` if it is malformed.
#[must_use]
pub fn distinguished_name(certificate: &[u8]) -> Option<String> {
    Certificate::parse(certificate).map(|parsed| parsed.subject.rfc2253())
}

#[cfg(test)]
mod chain_tests;
#[cfg(test)]
mod revocation_tests;
#[cfg(test)]
mod tests;
