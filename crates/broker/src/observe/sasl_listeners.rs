//! The listeners through which the in-process console connects and authenticates its users.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use ottla_security::Principal;
use ottla_security::sasl::SaslMechanism;
use ottla_status::SaslListener;
use tokio_rustls::rustls::ServerConfig;

use crate::lifecycle::clock::wall_ms;
use crate::security::issuer::Bearer;
use crate::security::principal::java_address;
use crate::security::{ListenerSecurity, SecurityConfig};
use crate::services::Services;

/// The most listeners that are tried for one authentication.
const MAX_LISTENERS: usize = 4;

impl Services {
    /// Returns the client listeners that use TLS or SASL; on a controller-only node, such controller
    /// listeners.
    fn secured_listeners(&self) -> impl Iterator<Item = &Arc<ListenerSecurity>> {
        let config = self.config.file();
        let is_ours = |name: &str| config.listeners.is_controller(name) != config.roles.broker;
        self.secured.iter().filter(move |listener| is_ours(&listener.listener.name))
    }

    /// Returns the first plaintext client listener, or else controller listener, and whether it is the
    /// latter. Returns `None` if any client listener is secured, so that the console cannot bypass
    /// authentication. Otherwise the authorizer, if any, limits what the anonymous user sees.
    pub(crate) fn local_endpoint(&self) -> Option<(SocketAddr, bool)> {
        if self.requires_authentication() {
            return None;
        }
        let listeners = &self.config.file().listeners;
        let is_plain = |name: &str| !self.secured.iter().any(|listener| listener.listener.name == name);
        let of = |controller: bool| {
            let mut named = self.lifecycle.bound().iter();
            let named = named.find(|(name, _)| listeners.is_controller(name) == controller && is_plain(name));
            named.map(|(_, at)| (reachable(*at), controller))
        };
        of(false).or_else(|| of(true))
    }

    /// Returns whether console users must authenticate. If no listener accepts passwords or tokens, they
    /// cannot, and see only the public pages.
    pub(crate) fn requires_authentication(&self) -> bool {
        self.secured_listeners().next().is_some()
    }

    /// Returns the listeners that know `user`, or else the first that accepts passwords.
    pub(crate) fn sasl_listeners(&self, user: &str) -> Vec<SaslListener> {
        let image = self.metadata.image();
        let (mut known, mut other) = (Vec::new(), None);
        for listener in self.secured_listeners() {
            let rules = listener.current.load();
            let Some(sasl) = &rules.sasl else { continue };
            let sasl_listener = |mechanism: SaslMechanism| self.sasl_listener(listener, &rules, mechanism);
            for (mechanism, _) in &sasl.mechanisms {
                let is_known = match mechanism {
                    SaslMechanism::Plain => sasl.passwords.contains_key(user),
                    SaslMechanism::Scram(hash) => image.scram.get(&(hash.code(), user.to_owned())).is_some(),
                    _ => continue,
                };
                if is_known {
                    known.push(sasl_listener(*mechanism));
                } else if other.is_none() {
                    other = Some(sasl_listener(*mechanism));
                }
            }
        }
        known.truncate(MAX_LISTENERS);
        if known.is_empty() { other.into_iter().collect() } else { known }
    }

    /// Returns the names of the SASL mechanisms that the client listeners accept, sorted.
    pub(crate) fn sasl_mechanisms(&self) -> Vec<&'static str> {
        let mut names = Vec::new();
        for listener in self.secured_listeners() {
            if let Some(sasl) = &listener.current.load().sasl {
                names.extend(sasl.mechanisms.iter().map(|(mechanism, _)| mechanism.name()));
            }
        }
        names.sort_unstable();
        names.dedup();
        names
    }

    /// Returns the listeners that accept signed OAUTHBEARER tokens.
    pub(crate) fn token_listeners(&self) -> Vec<SaslListener> {
        let sasl_listeners = self.secured_listeners().filter_map(|listener| {
            let rules = listener.current.load();
            signed(&rules).map(|_| self.sasl_listener(listener, &rules, SaslMechanism::OAuthBearer))
        });
        sasl_listeners.take(MAX_LISTENERS).collect()
    }

    /// Verifies a signed token and returns its user.
    pub(crate) fn verify_token(&self, token: &str) -> Option<String> {
        let holder = |rules: &SecurityConfig| Some(signed(rules)?.verify(token, wall_ms()).ok()?.user);
        self.secured_listeners().find_map(|listener| holder(&listener.current.load()))
    }

    fn sasl_listener(
        &self,
        listener: &ListenerSecurity,
        rules: &SecurityConfig,
        mechanism: SaslMechanism,
    ) -> SaslListener {
        SaslListener {
            address: self.advertised_address(&listener.listener.name),
            is_controller: !self.config.file().roles.broker,
            mechanism: mechanism.name(),
            settings: rules.client.clone(),
        }
    }

    /// Returns a listener's advertised address, which is the one that its certificate names.
    fn advertised_address(&self, name: &str) -> String {
        let image = self.metadata.image();
        if let Some(advertised) = image.broker(self.config.node_id()).and_then(|broker| broker.endpoint(name))
        {
            let host = &advertised.host;
            return if host.contains(':') {
                format!("[{host}]:{}", advertised.port)
            } else {
                format!("{host}:{}", advertised.port)
            };
        }
        let bound = self.lifecycle.bound().iter().find(|(known, _)| known == name);
        bound.map(|(_, at)| reachable(*at).to_string()).unwrap_or_default()
    }

    /// Returns whether host-specific ACLs give `user` (`None` for `ANONYMOUS`) fewer permissions at `address`
    /// than elsewhere. A policy of Open Policy Agent may always do that.
    pub(crate) fn restricts_host(&self, user: Option<&str>, address: IpAddr) -> bool {
        let Some(authorization) = &self.authorization else { return false };
        let principal = user.map_or_else(Principal::anonymous, Principal::user);
        !authorization.authorizer.super_users.contains(&principal)
            && (authorization.opa.is_some()
                || authorization.acls().restricts_host(principal.as_str(), &java_address(address)))
    }

    /// Returns the console's TLS configuration, from the first listener that has a certificate.
    pub(crate) fn console_tls_config(&self) -> Option<Arc<ServerConfig>> {
        self.secured.iter().find_map(|listener| listener.current.load().browser_tls.clone())
    }
}

/// Returns a listener's token verifier, unless it accepts unsecured tokens. Anyone can forge those, and the
/// operations port may be more exposed than the listener.
fn signed(rules: &SecurityConfig) -> Option<&Bearer> {
    rules.sasl.as_ref()?.bearer.as_ref().filter(|bearer| matches!(bearer, Bearer::Signed(_)))
}

/// Replaces a wildcard bind address with the loopback address.
fn reachable(at: SocketAddr) -> SocketAddr {
    // `::` accepts IPv4 too, and can be bound on a machine that has no `::1`.
    if at.ip().is_unspecified() { (Ipv4Addr::LOCALHOST, at.port()).into() } else { at }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_of_all_interfaces_is_reached_at_the_loopback() {
        let advertised = |at: &str| reachable(at.parse().unwrap()).to_string();
        assert_eq!(advertised("0.0.0.0:9092"), "127.0.0.1:9092");
        assert_eq!(advertised("[::]:9092"), "127.0.0.1:9092");
        assert_eq!(advertised("10.0.0.7:9092"), "10.0.0.7:9092");
    }
}
