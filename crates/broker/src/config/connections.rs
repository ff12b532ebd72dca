//! Security settings, timeouts and buffer sizes for this node's outgoing connections.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ottla_client::{Gate, Options, Security};
use ottla_config::settings::Origin;
use ottla_config::{NodeConfig, SecurityProtocol};
use ottla_protocol::messages::DefaultPrincipalData;
use ottla_security::Principal;
use tracing::{error, warn};

use crate::security::principal::named;
use crate::security::{certificate_principal, kerberos, outgoing, renewed};
use crate::start_error::StartError;

/// The TLS and SASL settings of connections to other nodes, built once at startup.
#[derive(Debug, Clone)]
pub(crate) struct OutboundSecurity {
    pub(crate) to_brokers: Security,
    pub(crate) to_controllers: Security,
    /// This node's principal, as controllers see it.
    pub(crate) own: Arc<DefaultPrincipalData>,
    /// The gate that all outgoing and incoming connections pass through; closed while the node is paused.
    pub(crate) gate: Gate,
    /// Whether `to_brokers` has loaded a trust store that a dynamic setting names.
    has_stored_trust: Arc<AtomicBool>,
}

impl OutboundSecurity {
    pub(crate) fn of(config: &NodeConfig) -> Result<OutboundSecurity, StartError> {
        crate::security::plugin_clients::check(config)?;
        let [brokers, controllers] = listeners(config);
        let to_controllers = outgoing(config, controllers, "sasl.mechanism.controller.protocol")?;
        let own = match to_controllers.user() {
            Some(user) => Principal::user(user),
            None if let Some(own) = kerberos::own_principal(config, controllers)? => own,
            None => certificate_principal(config, controllers)?,
        };
        let to_brokers = outgoing(config, brokers, "sasl.mechanism.inter.broker.protocol")?;
        let gate = Gate::default();
        Ok(OutboundSecurity {
            to_brokers: to_brokers.behind(gate.clone()),
            to_controllers: to_controllers.behind(gate.clone()),
            own: named(&own),
            gate,
            has_stored_trust: Arc::default(),
        })
    }

    /// Reloads the key stores for new connections. Returns whether all of them were accepted. `unapplied` has the keys of the
    /// stored settings that `config` lacks.
    pub(crate) fn renew(&self, config: &NodeConfig, unapplied: &[(String, String)]) -> bool {
        let [brokers, controllers] = listeners(config);
        let own_prefix = format!("listener.name.{}.ssl.truststore.", brokers.0.to_lowercase());
        let is_trust = |name: &str| {
            brokers.1.uses_tls() && (name.starts_with(&own_prefix) || name.starts_with("ssl.truststore."))
        };
        let missing = unapplied.iter().find(|(name, _)| is_trust(name)).map(|(_, why)| why.clone());
        let is_stored = missing.is_some()
            || config.settings().iter().any(|(name, it)| it.place == Origin::Dynamic && is_trust(name));
        let failure =
            |security, listener| renewed(security, config, listener).err().map(|error| error.to_string());
        let to_brokers = missing.or_else(|| failure(&self.to_brokers, brokers));
        // The controllers stay reachable, because only they can deliver a corrected setting.
        let to_controllers = failure(&self.to_controllers, controllers);
        match &to_brokers {
            None => self.has_stored_trust.store(is_stored, Ordering::Relaxed),
            // The file's trust store may have a CA that the stored one has dropped.
            Some(why) if is_stored && !self.has_stored_trust.load(Ordering::Relaxed) => {
                self.to_brokers
                    .distrust_servers()
                    .expect("NODE-4 a node that uses TLS can build its default configuration");
                error!(
                    "not connecting to other brokers, because the dynamic stores cannot be loaded: {why}; restore the file, or \
                     delete the dynamic setting"
                );
                return false;
            }
            Some(_) => {}
        }
        let failures = to_brokers.iter().chain(&to_controllers).inspect(|why| {
            warn!("failed to reload the stores for connections to other nodes: {why}; using the same stores as before");
        });
        failures.count() == 0
    }
}

/// Returns the name and security protocol of the inter-broker listener and of the controller listener.
pub(super) fn listeners(config: &NodeConfig) -> [(&str, SecurityProtocol); 2] {
    let all = &config.listeners;
    [
        (all.inter_broker_name.as_str(), all.inter_broker_protocol),
        (all.controller_names[0].as_str(), all.controller_protocol),
    ]
}

/// Returns connection options with a request timeout of `request_timeout_ms`.
fn options(config: &NodeConfig, client_id: String, request_timeout_ms: i32) -> Options {
    let sockets = &config.sockets;
    let millis = |ms: i64| Duration::from_millis(ms.max(1).unsigned_abs());
    Options {
        client_id,
        connect_timeout: millis(sockets.connection_setup_timeout_ms),
        connect_timeout_most: millis(sockets.connection_setup_timeout_max_ms),
        request_timeout: millis(request_timeout_ms.into()),
        ..Options::default()
    }
}

/// Returns the options for connections to the active controller.
pub(crate) fn controller(config: &NodeConfig) -> Options {
    options(config, config.node_id.to_string(), config.broker.controller_socket_timeout_ms)
}

/// Returns the options for coordinator requests to another broker, such as transaction markers.
pub(crate) fn broker(config: &NodeConfig) -> Options {
    options(config, format!("broker-{}", config.node_id), config.requests.timeout_ms)
}

/// Returns the options for a replica fetcher's connection, after `failures` consecutive failed attempts to
/// connect.
pub(crate) fn leader(config: &NodeConfig, failures: u32) -> Options {
    let replication = &config.replication;
    let client_id = format!("broker-{}-fetcher-0", config.node_id);
    let options = options(config, client_id, replication.socket_timeout_ms);
    Options {
        connect_timeout: options.connect_timeout_after(failures),
        receive_buffer_bytes: replication.socket_receive_buffer_bytes,
        // The request limits the response, except for its first batch. Rejecting that would stop replication for good.
        max_frame_bytes: i32::MAX as usize,
        ..options
    }
}

/// Returns the options for Raft connections. Connecting takes at most the request timeout, so that it cannot
/// delay an election.
pub(crate) fn voter(config: &NodeConfig) -> Options {
    let client_id = format!("raft-client-{}", config.node_id);
    let options = options(config, client_id, config.quorum.request_timeout_ms);
    let most = options.request_timeout;
    Options {
        connect_timeout: options.connect_timeout.min(most),
        connect_timeout_most: options.connect_timeout_most.min(most),
        ..options
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(more: &str) -> NodeConfig {
        let file = format!(
            "process.roles=broker,controller\nnode.id=4\nlisteners=PLAINTEXT://:9092,CONTROLLER://:9093\n\
             controller.listener.names=CONTROLLER\ncontroller.quorum.voters=4@localhost:9093\nlog.dirs=/none\n{more}"
        );
        NodeConfig::load("test", file.as_bytes(), &[]).expect("a valid file").config
    }

    fn times(options: &Options) -> [u128; 3] {
        [options.connect_timeout, options.connect_timeout_most, options.request_timeout]
            .map(|t| t.as_millis())
    }

    #[test]
    fn the_defaults_are_kafkas() {
        let config = config("");
        assert_eq!(times(&controller(&config)), [10_000, 30_000, 30_000]);
        assert_eq!(times(&broker(&config)), [10_000, 30_000, 30_000]);
        assert_eq!(times(&leader(&config, 0)), [10_000, 30_000, 30_000]);
        assert_eq!(times(&voter(&config)), [2_000, 2_000, 2_000]);
        assert_eq!(leader(&config, 0).receive_buffer_bytes, None, "it is not set");
    }

    #[test]
    fn every_key_has_its_connections() {
        let config = config(
            "socket.connection.setup.timeout.ms=300\nsocket.connection.setup.timeout.max.ms=1000\nrequest.timeout.ms=701\n\
             controller.socket.timeout.ms=702\nreplica.socket.timeout.ms=703\ncontroller.quorum.request.timeout.ms=704\n\
             replica.socket.receive.buffer.bytes=12345\n",
        );
        assert_eq!(times(&broker(&config)), [300, 1000, 701]);
        assert_eq!(times(&controller(&config)), [300, 1000, 702]);
        assert_eq!(times(&leader(&config, 0)), [300, 1000, 703]);
        assert_eq!(times(&leader(&config, 1)), [600, 1000, 703], "twice as long after a failure");
        assert_eq!(times(&leader(&config, 2)), [1000, 1000, 703], "up to the most");
        assert_eq!(times(&voter(&config)), [300, 704, 704]);
        assert_eq!(leader(&config, 0).receive_buffer_bytes, Some(12345));
    }

    #[test]
    fn a_buffer_may_be_left_to_the_system() {
        let config = config("replica.socket.receive.buffer.bytes=-1\n");
        assert_eq!(leader(&config, 0).receive_buffer_bytes, None);
    }
}
