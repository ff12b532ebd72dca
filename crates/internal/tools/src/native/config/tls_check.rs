//! Loads the key stores of a configuration as its node would at start, for `ottla doctor` and `ottla config check`.

use std::path::Path;

use ottla_config::settings::Settings;
use ottla_config::{Listener, NodeConfig, Problem};
use ottla_security::stores::StoreError;
use ottla_security::tls::{self, ClientAuth, Peers};

/// The key store and trust store problems of a configuration.
#[derive(Debug, Default)]
pub(crate) struct StoreProblems {
    pub(crate) errors: Vec<Problem>,
    pub(crate) warnings: Vec<Problem>,
}

/// Returns a key's value for one listener. An empty password differs from an unset one.
pub(crate) fn value(settings: &Settings, listener: &str, key: &str) -> Option<String> {
    Some(settings.value_for_listener(listener, key).ok().flatten()?.to_java())
}

fn prefixed(listener: &str, key: &str) -> String {
    format!("listener.name.{}.{key}", listener.to_lowercase())
}

/// Checks a TLS listener's stores and returns the error, if any, and the warnings.
pub(crate) fn of_listener(config: &NodeConfig, listener: &Listener) -> (Option<StoreError>, Vec<StoreError>) {
    const CLIENT_AUTH: &str = "ssl.client.auth";
    let (settings, name) = (config.settings(), &listener.name);
    let get = |key: &str| value(settings, name, key);
    let peers = if config.listeners.is_controller(name) {
        Peers::Controllers
    } else if config.listeners.inter_broker_name == *name {
        Peers::Brokers
    } else {
        Peers::Clients
    };
    let own = settings.raw(&prefixed(name, CLIENT_AUTH));
    match ClientAuth::of_listener(own, get(CLIENT_AUTH).as_deref(), listener.protocol.uses_sasl()) {
        Ok(client_auth) => {
            let report = tls::check_listener(&get, client_auth, peers);
            (report.error, report.warnings)
        }
        Err(error) => (Some(error), Vec::new()),
    }
}

/// Checks the stores with which a broker-only node connects to the controllers. On failure, returns the
/// controller listener's name and the error.
pub(crate) fn to_controllers(config: &NodeConfig) -> Option<(&str, StoreError)> {
    let listeners = &config.listeners;
    let name = listeners
        .controller_names
        .first()
        .filter(|_| !config.roles.controller && listeners.controller_protocol.uses_tls())?;
    Some((name, tls::client(&|key| value(config.settings(), name, key)).err()?))
}

/// Checks all listeners. A missing store is only a warning, because the file may be meant for another
/// machine.
pub(crate) fn problems(config: &NodeConfig) -> StoreProblems {
    let settings = config.settings();
    let mut problems = StoreProblems::default();
    let mut add = |listener: &str, error: StoreError, is_fatal: bool| {
        let is_absent = ["ssl.keystore.location", "ssl.truststore.location"].contains(&error.key)
            && value(settings, listener, error.key)
                .is_some_and(|path| !path.is_empty() && !Path::new(&path).exists());
        let own = prefixed(listener, error.key);
        let key = if settings.raw(&own).is_some() { &own } else { error.key };
        let problem = settings.problem(key, format!("listener {listener}: {error}"));
        if is_fatal && !is_absent { problems.errors.push(problem) } else { problems.warnings.push(problem) }
    };
    for listener in config.listeners.bound.iter().filter(|listener| listener.protocol.uses_tls()) {
        let (error, warnings) = of_listener(config, listener);
        error.into_iter().for_each(|error| add(&listener.name, error, true));
        warnings.into_iter().for_each(|warning| add(&listener.name, warning, false));
    }
    if let Some((listener, error)) = to_controllers(config) {
        add(listener, error, true);
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(lines: &str) -> StoreProblems {
        let text = format!(
            "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:9093\nlog.dirs=/none\n\
             listeners=SSL://:9092,PLAINTEXT://:9094,CONTROLLER://:9093\ncontroller.listener.names=CONTROLLER\n\
             listener.security.protocol.map=SSL:SSL,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT\n{lines}\n"
        );
        problems(&NodeConfig::load("server.properties", text.as_bytes(), &[]).expect("a valid file").config)
    }

    #[test]
    fn stores_are_opened_as_at_start() {
        let stores = format!("{}/../security/tests/stores", env!("CARGO_MANIFEST_DIR"));
        let found = check(&format!(
            "ssl.keystore.location={stores}/variants/empty-password.p12\nssl.keystore.password="
        ));
        assert!(found.errors.is_empty() && found.warnings.is_empty(), "{found:?}");

        let read =
            |file: &str| std::fs::read_to_string(format!("{stores}/{file}")).unwrap().replace('\n', " ");
        let key = read("self-signed.pem");
        let key = &key[..key.find("-----BEGIN CERT").unwrap()];
        let found = check(&format!(
            "ssl.keystore.type=PEM\nssl.keystore.key={key}\nssl.keystore.certificate.chain={}",
            read("ca.pem")
        ));
        assert!(found.errors[0].message.contains("does not match"), "{found:?}");
        assert_eq!(found.errors[0].value.as_deref(), Some("[hidden]"));

        let found = check("ssl.keystore.location=/none/store.p12\nssl.keystore.password=x");
        assert!(found.errors.is_empty() && found.warnings[0].message.contains("cannot read"), "{found:?}");
    }
}
