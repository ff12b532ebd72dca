//! Validates key stores before they are used: when a node starts, and before they replace the ones in use.

use ottla_config::{NodeConfig, SecurityProtocol};
use ottla_security::stores::{StoreError, StoreFileVersions};
use ottla_security::tls::{self, ClientAuth, Peers};
use tracing::warn;

use super::ListenerConfig;
use crate::start_error::StartError;

/// The modification times and sizes of a listener's stores; `None` without TLS.
pub(crate) fn written(
    config: &NodeConfig,
    (listener, protocol): (&str, SecurityProtocol),
) -> Option<StoreFileVersions> {
    let keys = ListenerConfig { config, listener, protocol };
    protocol.uses_tls().then(|| StoreFileVersions::of(&|key| keys.text(key)))
}

impl ListenerConfig<'_> {
    pub(super) fn client_auth(&self) -> Result<ClientAuth, StartError> {
        const KEY: &str = "ssl.client.auth";
        ClientAuth::of_listener(
            self.listener_value(KEY),
            self.text(KEY).as_deref(),
            self.protocol.uses_sasl(),
        )
        .map_err(|error| self.store_error(error))
    }

    fn store_error(&self, error: StoreError) -> StartError {
        self.invalid(error.key, error.why)
    }

    fn peers(&self) -> Peers {
        let listeners = &self.config.listeners;
        if listeners.is_controller(self.listener) {
            Peers::Controllers
        } else if listeners.inter_broker_name == self.listener {
            Peers::Brokers
        } else {
            Peers::Clients
        }
    }

    /// Checks the stores of a listener that is about to open, and logs the warnings.
    pub(super) fn check_stores(&self) -> Result<(), StartError> {
        if !self.protocol.uses_tls() {
            return Ok(());
        }
        let report = tls::check_listener(&|key| self.text(key), self.client_auth()?, self.peers());
        report.warnings.iter().for_each(|warning| warn!("listener {}: {warning}", self.listener));
        report.error.map_or(Ok(()), |error| Err(self.store_error(error)))
    }

    /// Checks that the stores may replace the ones in use: the certificate is valid now, and brokers would
    /// accept each other.
    pub(super) fn check_replacement(&self) -> Result<(), StartError> {
        if !self.protocol.uses_tls() {
            return Ok(());
        }
        let get = |key: &str| self.text(key);
        let now = time::OffsetDateTime::now_utc().unix_timestamp();
        tls::check_validity(&get, now).map_err(|error| self.store_error(error))?;
        if self.config.roles.broker && self.peers() == Peers::Brokers {
            tls::handshake_with_itself(&get, self.client_auth()?).map_err(|error| self.store_error(error))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::super::ListenerSecurity;
    use super::*;

    /// A node whose listener IN has the named key and certificate of the security crate's fixtures.
    fn node(key: &str, certificate: &str, inter_broker: &str) -> NodeConfig {
        let named = |file: &str, name: &str| {
            let path =
                format!("{}/../internal/security/tests/stores/variants/{file}", env!("CARGO_MANIFEST_DIR"));
            let text = std::fs::read_to_string(path).unwrap();
            let entry = text.split("name: ").find_map(|entry| entry.strip_prefix(name)?.strip_prefix('\n'));
            entry.unwrap().replace('\n', " ")
        };
        let text = format!(
            "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:9093\nlog.dirs=/none\n\
             listeners=IN://:9092,PLAINTEXT://:9094,CONTROLLER://:9093\ncontroller.listener.names=CONTROLLER\n\
             listener.security.protocol.map=IN:SSL,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT\n\
             inter.broker.listener.name={inter_broker}\nssl.client.auth=required\nssl.keystore.type=PEM\nssl.truststore.type=PEM\n\
             ssl.keystore.key={}\nssl.keystore.certificate.chain={}\nssl.truststore.certificates={}\n",
            named("keys.pem", key),
            named("chains.pem", certificate),
            named("chains.pem", "root"),
        );
        NodeConfig::load("test", text.as_bytes(), &[]).expect("a valid file").config
    }

    fn open(config: &NodeConfig) -> Result<Arc<ListenerSecurity>, String> {
        let listener = config.listeners.bound.iter().find(|listener| listener.name == "IN").unwrap();
        ListenerSecurity::of(config, listener).map(Option::unwrap).map_err(|error| error.to_string())
    }

    #[test]
    fn a_node_does_not_start_with_stores_that_fail_every_handshake() {
        assert!(open(&node("rsa-ca", "rsa-leaf", "PLAINTEXT")).err().unwrap().contains("does not match"));
        assert!(open(&node("server-only", "server-only", "IN")).err().unwrap().contains("clientAuth"));
        assert!(open(&node("server-only", "server-only", "PLAINTEXT")).is_ok());
    }

    #[test]
    fn a_broken_renewal_keeps_the_previous_store() {
        let listener = open(&node("leaf", "leaf", "IN")).unwrap();
        let before = listener.current.load_full();
        for broken in [node("rsa-ca", "rsa-leaf", "IN"), node("server-only", "server-only", "IN")] {
            assert!(listener.check(&broken).is_err() && listener.replace(&broken).is_err());
            assert!(Arc::ptr_eq(&before, &listener.current.load_full()));
        }
        assert!(listener.replace(&node("rsa-leaf", "rsa-leaf", "IN")).is_ok());
        assert!(!Arc::ptr_eq(&before, &listener.current.load_full()));
    }
}
