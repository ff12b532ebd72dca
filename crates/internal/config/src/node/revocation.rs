//! Whether a node checks certificates against CRLs.

use super::NodeConfig;
use super::plugins::PluginClient;
use crate::problem::Problem;
use crate::value::Value;

const KEY: &str = "ottla.ssl.crl.location";

impl NodeConfig {
    /// Returns whether `ottla.ssl.crl.location` applies wherever this node verifies a certificate: on listeners
    /// with `ssl.client.auth`, and on TLS connections to other nodes.
    #[must_use]
    pub fn checks_revocation(&self) -> bool {
        const CLIENT_AUTH: &str = "ssl.client.auth";
        let (settings, all) = (self.settings(), &self.listeners);
        let has_crl = |listener: &str| matches!(settings.value_for_listener(listener, KEY), Ok(Some(Value::List(files))) if !files.is_empty());
        let inbound = all.bound.iter().filter(|listener| {
            let own = settings.raw(&format!("listener.name.{}.{CLIENT_AUTH}", listener.name.to_lowercase()));
            // The node-wide value does not apply to listeners with SASL.
            let general = settings.raw(CLIENT_AUTH).filter(|_| !listener.protocol.uses_sasl());
            listener.protocol.uses_tls() && own.or(general).is_some_and(|mode| mode.trim() != "none")
        });
        let to_brokers = Some(&all.inter_broker_name)
            .filter(|_| self.roles.broker && all.inter_broker_protocol.uses_tls());
        let to_controllers = all.controller_names.first().filter(|_| all.controller_protocol.uses_tls());
        let verifying: Vec<&String> =
            inbound.map(|listener| &listener.name).chain(to_brokers).chain(to_controllers).collect();
        verifying.into_iter().all(|name| has_crl(name))
    }
}

/// Returns an error for each key that is meant to name CRLs, but that no listener reads.
pub(super) fn misnamed(config: &NodeConfig) -> impl Iterator<Item = Problem> {
    let is_read = |name: &str| {
        let of_listener =
            |(listener, _): &(String, _)| name == format!("listener.name.{}.{KEY}", listener.to_lowercase());
        let of_client = |prefix: &&str| name.strip_prefix(*prefix) == Some(KEY);
        name == KEY
            || config.listeners.protocols.iter().any(of_listener)
            || PluginClient::PREFIXES.iter().any(of_client)
    };
    let names = config.settings.iter().map(|(name, _)| name);
    let is_meant = |name: &str| name.contains("ottla.ssl.") || name.contains("ssl.crl.location");
    names.filter(move |name| is_meant(name) && !is_read(name)).map(|name| {
        let problem = config
            .settings
            .problem(name, format!("{name} is not read, so revoked certificates would be accepted"));
        problem
            .next(format!("write {KEY}, alone or after listener.name. and a listener's name in lower case"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_listener_that_verifies_certificates_needs_a_crl() {
        let checks = |lines: &str| {
            let text = format!(
                "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:9093\n\
                 listeners=A://:9092,B://:9094,P://:9095,C://:9093\ncontroller.listener.names=C\ninter.broker.listener.name=P\n\
                 listener.security.protocol.map=A:SSL,B:SASL_SSL,P:PLAINTEXT,C:PLAINTEXT\n{}",
                lines
                    .replace(' ', "\n")
                    .replace("crl", "ottla.ssl.crl.location")
                    .replace('@', "listener.name.")
            );
            NodeConfig::load("test", text.as_bytes(), &[]).expect("a valid file").config.checks_revocation()
        };
        for (lines, expected) in [
            ("", true),
            ("ssl.client.auth=required", false),
            ("crl=/list", true),
            ("ssl.client.auth=required @a.crl=/list", true),
            ("ssl.client.auth=requested @b.crl=/list", false),
            ("ssl.client.auth=required crl=/list @a.crl=", false),
            ("ssl.client.auth=required @a.crl=/list @b.ssl.client.auth=required", false),
            ("inter.broker.listener.name=A @b.crl=/list", false),
            ("inter.broker.listener.name=A @a.crl=/list", true),
        ] {
            assert_eq!(checks(lines), expected, "{lines}");
        }
    }

    #[test]
    fn a_misnamed_key_stops_the_start() {
        for (key, count) in [
            ("ottla.ssl.crl.location", 0),
            ("listener.name.c.ottla.ssl.crl.location", 0),
            ("listener.name.C.ottla.ssl.crl.location", 1),
            ("listener.name.other.ottla.ssl.crl.location", 1),
            ("ottla.ssl.crl.locaton", 1),
            ("ssl.crl.location", 1),
            ("cruise.control.metrics.reporter.ottla.ssl.crl.location", 0),
        ] {
            let text = format!(
                "process.roles=controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:9093\nlisteners=C://:9093\n\
                 controller.listener.names=C\n{key}=/list"
            );
            assert_eq!(
                NodeConfig::load("test", text.as_bytes(), &[]).expect("a valid file").unserved.len(),
                count,
                "{key}"
            );
        }
    }
}
