//! Tests what a listener accepts when its stored settings cannot be loaded.

use ottla_config::Overrides;
use ottla_security::jaas::PLAIN_MODULE;

use super::*;
use crate::config::connections::OutboundSecurity;
use crate::config::dynamic::DynamicConfig;

const JAAS: &str = "listener.name.ext.plain.sasl.jaas.config";
const TRUST: &str = "listener.name.ext.ssl.truststore.location";
const STORES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../internal/security/tests/stores");

/// A starting node whose listener EXT has mTLS, and the PLAIN user `old`.
struct Stage {
    dynamic: DynamicConfig,
    listener: Arc<ListenerSecurity>,
    alarms: Alarms,
}

fn user(name: &str, password: &str) -> String {
    format!("{PLAIN_MODULE} required user_{name}=\"{password}\";")
}

impl Stage {
    fn new() -> Stage {
        let text = format!(
            "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:9093\nlog.dirs=/none\n\
             listeners=EXT://:9092,PLAINTEXT://:9094,CONTROLLER://:9093\ncontroller.listener.names=CONTROLLER\n\
             listener.security.protocol.map=EXT:SASL_SSL,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT\n\
             sasl.enabled.mechanisms=PLAIN\n{JAAS}={}\nlistener.name.ext.ssl.client.auth=required\n\
             ssl.keystore.location={STORES}/java.p12\nssl.keystore.password=store-secret\n\
             ssl.truststore.type=PEM\nssl.truststore.location={STORES}/ca.pem\n",
            user("old", "a")
        );
        let file = NodeConfig::load("test", text.as_bytes(), &[]).unwrap().config;
        let listener = file.listeners.bound.iter().find(|listener| listener.name == "EXT").unwrap();
        let listener = ListenerSecurity::of(&file, listener).unwrap().unwrap();
        let outbound = OutboundSecurity::of(&file).unwrap();
        Stage { dynamic: DynamicConfig::new(file, outbound), listener, alarms: Alarms::default() }
    }

    fn store(&self, values: &[(&str, &str)]) -> &Stage {
        let own = values.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        self.dynamic.set(Overrides::new(), own);
        self.listener.renew(&self.dynamic, &self.alarms);
        self
    }

    fn complete(&self) -> &Stage {
        self.dynamic.set_complete();
        self.listener.establish(&self.dynamic, &self.alarms);
        self
    }

    /// Returns the user who may connect, or `nobody`, and the number of alarms.
    fn admits(&self) -> (String, usize) {
        let rules = self.listener.current.load();
        assert_eq!(rules.is_refusing(), rules.tls.is_none());
        assert_eq!(refusals(&self.alarms).len(), usize::from(rules.is_refusing()));
        let user = rules.sasl.as_ref().unwrap().passwords.keys().next().cloned();
        (user.unwrap_or_else(|| "nobody".to_owned()), self.alarms.notices().len())
    }
}

#[test]
fn a_start_without_its_stored_access_settings_admits_nobody_until_they_are_deleted() {
    let unresolved = user("new", "${env:GONE}");
    for lost in [
        (JAAS, &*unresolved),
        (JAAS, "malformed"),
        (TRUST, "/none/ca.pem"),
        ("listener.name.ext.ssl.truststore.password", "${env:GONE}"),
        ("listener.name.ext.ssl.client.auth", "${env:GONE}"),
        ("listener.name.ext.ottla.ssl.crl.location", "${env:GONE}"),
    ] {
        let stage = Stage::new();
        stage.store(&[(JAAS, &user("earlier", "a"))]).store(&[lost]);
        assert_eq!(stage.complete().admits(), ("nobody".to_owned(), 1), "{lost:?}");
        assert!(stage.listener.take_stale_connections() && stage.listener.has_alarm());
        assert_eq!(stage.store(&[lost, ("log.cleaner.backoff.ms", "1")]).admits(), ("nobody".to_owned(), 1));
        assert_eq!(stage.store(&[]).admits(), ("old".to_owned(), 0));
        assert!(!stage.listener.take_stale_connections());
    }
}

#[test]
fn a_running_listener_keeps_its_last_settings() {
    let stage = Stage::new();
    stage.complete().store(&[(JAAS, &user("new", "a"))]);
    assert_eq!(stage.store(&[(JAAS, &user("newer", "${env:GONE}"))]).admits(), ("new".to_owned(), 1));
    assert_eq!(stage.store(&[(TRUST, "/none/ca.pem")]).admits().0, "new");
    assert!(!stage.listener.take_stale_connections());
}

#[test]
fn a_lost_key_store_neither_closes_the_listener_nor_restores_a_user() {
    for lost in [("location", "/none/node.p12"), ("password", "${env:GONE}")] {
        let (stage, key) = (Stage::new(), format!("listener.name.ext.ssl.keystore.{}", lost.0));
        stage.store(&[(JAAS, &user("new", "a")), (&key, lost.1)]);
        assert_eq!(stage.complete().admits(), ("new".to_owned(), 0), "{key}");
        assert!(stage.listener.take_stale_connections(), "`old` could connect during startup");
    }
}

#[test]
fn settings_that_do_not_apply_refuse_nothing() {
    let stage = Stage::new();
    assert_eq!(stage.store(&[(TRUST, "/none/ca.pem")]).admits(), ("old".to_owned(), 0), "old metadata");
    let other = ("listener.name.other.plain.sasl.jaas.config", "${env:GONE}");
    stage.store(&[other, ("ssl.truststore.location", "/none/ca.pem")]);
    assert_eq!(stage.complete().admits(), ("old".to_owned(), 0));
}
