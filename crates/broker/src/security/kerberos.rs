//! Kerberos on a listener: its acceptor, the reloads of its keytab, and this node's own user name.

use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use ottla_config::{NodeConfig, SecurityProtocol};
use ottla_kerberos::ReplayCache;
use ottla_security::Principal;
use ottla_security::jaas::{Entry, KERBEROS_MODULE};
use ottla_security::kerberos::{Acceptor, LoginOptions, PrincipalRules};
use tokio::sync::Mutex;
use tracing::{info, warn};

use super::{ListenerConfig, TO_CONTROLLERS};
use crate::start_error::StartError;

const JAAS: &str = "gssapi.sasl.jaas.config";
const RULES: &str = "sasl.kerberos.principal.to.local.rules";
/// How long a handshake waits for the keytab before it uses the previous keys.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(1);

/// One cache for all listeners, because they may share a key. With the default `clockskew`, one user can open 1,700
/// connections a second before it is full.
static REPLAYS: LazyLock<Arc<ReplayCache>> = LazyLock::new(|| Arc::new(ReplayCache::new(1 << 20)));

/// Fills `out` from the operating system's random number generator.
pub(crate) fn random(out: &mut [u8]) {
    getrandom::fill(out).expect("SECURITY-10 the operating system provides random numbers");
}

/// The acceptor of a listener.
pub(crate) struct Kerberos {
    pub(crate) acceptor: Arc<Acceptor>,
    /// Held during a reload, so that a hung file system blocks only one thread.
    reloads: Arc<Mutex<Reloads>>,
}

#[derive(Default)]
struct Reloads {
    last_started: Option<Instant>,
    has_failed: bool,
}

impl Kerberos {
    /// Makes sure that the keytab is read after this call began, so that a new key works at once. Concurrent handshakes
    /// share one read, which runs on another thread.
    pub(crate) async fn prepare(&self) {
        let (asked, acceptor) = (Instant::now(), self.acceptor.clone());
        let reloaded = async {
            let mut reloads = self.reloads.clone().lock_owned().await;
            if reloads.last_started.is_none_or(|started| started <= asked) {
                let _ = tokio::task::spawn_blocking(move || reloads.run(&acceptor)).await;
            }
        };
        let _ = tokio::time::timeout(RELOAD_TIMEOUT, reloaded).await;
    }

    /// Logs what may make tickets fail later.
    pub(super) fn warn_of_rc4(&self, listener: &str) {
        if let Some(keys) = self.acceptor.keys().ok().filter(|keys| keys.has_rc4()) {
            warn!(
                "listener {listener}: the keytab has an RC4 key of {}, and RC4 tickets are refused; check that the KDC \
                 issues AES tickets for this principal",
                keys.principal()
            );
        }
    }
}

impl Reloads {
    fn run(&mut self, acceptor: &Acceptor) {
        self.last_started = Some(Instant::now());
        let before = acceptor.keys().ok().map(|keys| keys.version());
        let result = acceptor.reload();
        if let Some(error) = result.as_ref().err().filter(|_| !self.has_failed) {
            warn!("failed to reload the {error}; keeping the previous keys");
        }
        self.has_failed = result.is_err();
        if let Some(keys) = acceptor.keys().ok().filter(|keys| Some(keys.version()) != before) {
            info!("loaded key version {} of {} from the keytab", keys.version(), keys.principal());
        }
    }
}

impl ListenerConfig<'_> {
    /// Builds the listener's acceptor from its JAAS entry. It reads files, but contacts no KDC.
    pub(super) fn kerberos(&self, entry: Option<&Entry>) -> Result<Kerberos, StartError> {
        let entry = entry.ok_or_else(|| {
            let prefix = self.listener.to_lowercase();
            let why = format!(
                "GSSAPI has no keytab: Could not find a 'KafkaServer' or '{prefix}.KafkaServer' entry in the JAAS \
                 configuration. Write listener.name.{prefix}.{JAAS}={KERBEROS_MODULE} required useKeyTab=true \
                 keyTab=\"FILE\" principal=\"kafka/HOST@REALM\"; or set sasl.enabled.mechanisms to other mechanisms"
            );
            self.invalid(JAAS, why)
        })?;
        let (options, rules) = self.kerberos_options(entry)?;
        let acceptor =
            Acceptor::load(options, rules, REPLAYS.clone()).map_err(|error| self.invalid(JAAS, error))?;
        Ok(Kerberos { acceptor: Arc::new(acceptor), reloads: Arc::default() })
    }

    fn kerberos_options(&self, entry: &Entry) -> Result<(LoginOptions, PrincipalRules), StartError> {
        let options =
            LoginOptions::load(entry, &|name| std::env::var(name).ok(), rustix::process::getuid().as_raw());
        let options = options.map_err(|error| self.invalid(JAAS, error))?;
        let rules =
            PrincipalRules::parse(&self.text(RULES).unwrap_or_default(), options.config().default_realm());
        Ok((options, rules.map_err(|error| self.invalid(RULES, error))?))
    }

    /// Returns a GSSAPI setting for connections to other nodes, or `None` if the listener's own value applies.
    ///
    /// A controller without the broker role probes brokers on the inter-broker listener, for which Apache Kafka needs no
    /// JAAS entry on that node. It then logs in as it does for the other controllers.
    pub(super) fn borrowed_kerberos_value(&self, key: &str) -> Option<String> {
        if self.config.roles.broker || self.listener_value(JAAS).is_some() {
            return None;
        }
        let own = ListenerConfig { listener: self.config.listeners.controller_names.first()?, ..*self };
        match key {
            "sasl.jaas.config" => own.listener_value(JAAS).map(str::to_owned),
            "sasl.kerberos.service.name" => own.text(key),
            _ => None,
        }
    }
}

/// Returns the user as which this node authenticates to controllers, if it does so with Kerberos.
pub(crate) fn own_principal(
    config: &NodeConfig,
    (listener, protocol): (&str, SecurityProtocol),
) -> Result<Option<Principal>, StartError> {
    let keys = ListenerConfig { config, listener, protocol };
    let uses_kerberos =
        protocol.uses_sasl() && config.settings().text(TO_CONTROLLERS).is_some_and(|name| name == "GSSAPI");
    let Some(line) = keys.listener_value(JAAS).filter(|_| uses_kerberos) else { return Ok(None) };
    let entry = Entry::parse(line).map_err(|error| keys.invalid(JAAS, error))?;
    let (options, rules) = keys.kerberos_options(&entry)?;
    // The controllers' rules decide, and a broker's may differ from them.
    let user =
        options.principal().map(|name| rules.user(name).unwrap_or_else(|_| name.components()[0].clone()));
    Ok(user.map(|user| Principal::user(&user)))
}

#[cfg(test)]
mod tests {
    use ottla_kerberos::testing::keytab;

    use super::super::{ListenerSecurity, outgoing};
    use super::*;

    const NODE: &str = "kafka/localhost@A";
    const CONTROLLERS: (&str, SecurityProtocol) = ("C", SecurityProtocol::SaslPlaintext);

    /// A controller whose listener has the default mechanism, and its keytab.
    fn controller(more: &str) -> (NodeConfig, tempfile::NamedTempFile) {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, keytab(NODE, &[(1, 18)])).unwrap();
        let text = format!(
            "process.roles=controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:9093\nlog.dirs=/none\n\
             listeners=C://localhost:9093\ncontroller.listener.names=C\n\
             listener.security.protocol.map=C:SASL_PLAINTEXT,IN:SASL_PLAINTEXT\n\
             listener.name.c.sasl.kerberos.service.name=kafka\n\
             listener.name.c.{JAAS}={KERBEROS_MODULE} required useKeyTab=true keyTab=\"{}\" principal=\"{NODE}\";\n{more}",
            file.path().display()
        );
        (NodeConfig::load("test", text.as_bytes(), &[]).expect("a valid file").config, file)
    }

    #[tokio::test]
    async fn a_handshake_sees_the_current_keytab() {
        let (config, file) = controller("");
        let security =
            ListenerSecurity::of(&config, &config.listeners.bound[0]).unwrap().unwrap().current.load_full();
        let kerberos = security.sasl.as_ref().unwrap().kerberos.as_ref().unwrap();
        std::fs::write(&file, keytab(NODE, &[(2, 18)])).unwrap();
        kerberos.prepare().await;
        // On a slow machine the reload outlasts the timeout.
        drop(kerberos.reloads.lock().await);
        assert_eq!(kerberos.acceptor.keys().unwrap().version(), 2);
    }

    #[test]
    fn the_rules_name_the_node_and_are_validated() {
        let (config, _file) = controller(&format!("{RULES}=RULE:[2:$1-node]/U,DEFAULT"));
        assert_eq!(own_principal(&config, CONTROLLERS).unwrap().unwrap().name(), "KAFKA-NODE");
        let (config, _file) = controller(&format!("listener.name.c.{RULES}=RULE:x"));
        let error = ListenerSecurity::of(&config, &config.listeners.bound[0]).err().unwrap().to_string();
        assert!(error.contains(RULES) && error.contains("Invalid rule"), "{error}");
    }

    #[test]
    fn a_controller_needs_no_entry_for_the_inter_broker_listener() {
        let (config, _file) = controller("");
        outgoing(&config, CONTROLLERS, TO_CONTROLLERS).unwrap();
        outgoing(&config, ("IN", SecurityProtocol::SaslPlaintext), "sasl.mechanism.inter.broker.protocol")
            .unwrap();
    }
}
