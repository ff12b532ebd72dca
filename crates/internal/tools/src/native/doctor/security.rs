//! `ottla doctor --config FILE`: a security audit that reports unprotected access, expired certificates and
//! weak passwords. It also tests the store of tiered storage.

use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use ottla_cli::config_file;
use ottla_config::node::OpsListener;
use ottla_config::settings::Settings;
use ottla_config::{Listener, NodeConfig, SecurityProtocol};
use ottla_security::jaas::Entry;
use ottla_security::sasl::oauthbearer::strimzi;
use ottla_security::stores::{KeyStore, TrustStore};

use super::super::config::tls_check;
use super::Findings;
use crate::native::tier;

const DAY: i64 = 24 * 60 * 60;
/// Warn this many days before a certificate expires, to leave time for renewal.
const EXPIRY_WARNING_DAYS: i64 = 30;
/// Shorter passwords can be brute-forced quickly.
const MIN_PASSWORD_LENGTH: usize = 10;
/// The most common passwords, including those from documentation examples.
const COMMON_PASSWORDS: [&str; 12] = [
    "admin",
    "changeit",
    "changeme",
    "confluent",
    "default",
    "kafka",
    "letmein",
    "password",
    "qwerty",
    "secret",
    "test",
    "12345",
];

pub(super) fn check(file: &Path) -> Result<Findings, String> {
    let mut findings = Findings::default();
    match config_file::read(file, &[]).map_err(|error| error.to_string())? {
        Ok(loaded) => {
            loaded.unserved.iter().for_each(|problem| findings.block(problem));
            if loaded.unserved.is_empty() {
                match tier::store_problem(&loaded.config) {
                    Some(problem) => findings.block(problem),
                    None => super::tier::test_store(&mut findings, &loaded.config)?,
                }
            }
            let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
            all(&mut findings, &loaded.config, i64::try_from(now).unwrap_or(i64::MAX));
        }
        Err(problems) => problems.errors.iter().for_each(|problem| findings.block(problem)),
    }
    Ok(findings)
}

fn all(findings: &mut Findings, config: &NodeConfig, now: i64) {
    let settings = config.settings();
    for listener in &config.listeners.bound {
        let before = findings.all.len();
        check_listener_security(findings, settings, listener);
        if listener.protocol.uses_tls() {
            let (error, warnings) = tls_check::of_listener(config, listener);
            error.iter().for_each(|error| findings.block(format_args!("{listener}: {error}")));
            warnings.iter().for_each(|warning| findings.warn(format_args!("{listener}: {warning}")));
            certificates(findings, settings, listener, now, error.is_none());
        }
        if findings.all.len() == before {
            findings.good(format_args!("{listener} ({})", listener.protocol.name()));
        }
    }
    if let Some((listener, error)) = tls_check::to_controllers(config) {
        findings.block(format_args!("{listener}: {error}"));
    }
    check_authorization(findings, config);
    check_passwords(findings, settings);
    check_file_permissions(findings, settings);
}

/// Returns whether `host` is a loopback address.
fn is_local(host: Option<&str>) -> bool {
    let host = host.unwrap_or_default();
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

/// Returns a key's effective value for one listener.
fn value(settings: &Settings, listener: &str, key: &str) -> String {
    tls_check::value(settings, listener, key).unwrap_or_default()
}

/// Reports a listener that lacks authentication, encryption or host name verification.
fn check_listener_security(findings: &mut Findings, settings: &Settings, listener: &Listener) {
    let get = |key: &str| value(settings, &listener.name, key);
    let own = |key: &str| settings.raw(&format!("listener.name.{}.{key}", listener.name.to_lowercase()));
    let mechanisms = get("sasl.enabled.mechanisms");
    let has = |name: &str| mechanisms.split(',').any(|known| known == name);
    let is_local = is_local(listener.host.as_deref());
    match listener.protocol {
        SecurityProtocol::Plaintext if !is_local => findings.warn(format_args!(
            "{listener}: OPEN: no authentication and no encryption"
        )),
        SecurityProtocol::Ssl if get("ssl.client.auth") != "required" => findings.warn(format_args!(
            "{listener}: OPEN: clients without a certificate connect anonymously: set listener.name.{}.ssl.client.auth=required",
            listener.name.to_lowercase()
        )),
        SecurityProtocol::SaslPlaintext if !is_local && has("PLAIN") => findings.warn(format_args!(
            "{listener}: OPEN: passwords are sent in clear text: use SASL_SSL"
        )),
        SecurityProtocol::SaslPlaintext if !is_local => {
            findings.warn(format_args!("{listener}: OPEN: traffic is not encrypted: use SASL_SSL"));
        }
        _ => {}
    }
    const KEYS: &str = "sasl.oauthbearer.jwks.endpoint.url";
    let issuer = own(&format!("oauthbearer.{KEYS}")).map_or_else(|| get(KEYS), str::to_owned);
    let handler = own("oauthbearer.sasl.server.callback.handler.class");
    let is_strimzi = handler.is_some_and(|class| class.trim() == strimzi::VALIDATOR_CLASS);
    if listener.protocol.uses_sasl() && has("OAUTHBEARER") && issuer.trim().is_empty() && !is_strimzi {
        findings.warn(format_args!(
            "{listener}: OPEN: unsigned OAUTHBEARER tokens let any client authenticate as any principal: set {KEYS}"
        ));
    }
    if listener.protocol.uses_tls() && get("ssl.endpoint.identification.algorithm").is_empty() {
        findings.warn(format_args!(
            "{listener}: OPEN: host name verification is disabled: nodes accept any certificate from a trusted CA"
        ));
    }
}

/// Reports certificates that have expired or will soon. If `is_loaded` is false, the listener's error was
/// already reported.
fn certificates(
    findings: &mut Findings,
    settings: &Settings,
    listener: &Listener,
    now: i64,
    is_loaded: bool,
) {
    let get = |key: &str| tls_check::value(settings, &listener.name, key);
    let mut check_expiry = |subject: &str, end: i64| match (end - now).div_euclid(DAY) {
        ..0 => findings
            .block(format_args!("{listener}: EXPIRED: {subject} expired {} days ago", (now - end) / DAY)),
        days @ 0..EXPIRY_WARNING_DAYS => {
            findings.warn(format_args!("{listener}: {subject} expires in {days} days"))
        }
        _ => {}
    };
    match KeyStore::load(&get) {
        Ok(Some(store)) => {
            if let Some((_, end)) = store.valid() {
                check_expiry(&format!("its certificate ({})", store.name().unwrap_or_default()), end);
            }
        }
        Ok(None) => {}
        Err(_) => return,
    }
    if ["ssl.truststore.location", "ssl.truststore.certificates"]
        .iter()
        .all(|key| get(key).is_none_or(|value| value.is_empty()))
    {
        return;
    }
    match TrustStore::load(&get) {
        Ok(store) => store
            .expirations()
            .iter()
            .for_each(|(name, end)| check_expiry(&format!("the CA certificate {name}"), *end)),
        Err(error) if is_loaded => findings.block(format_args!("{listener}: {error}")),
        Err(_) => {}
    }
}

/// Reports missing or overly permissive authorization.
fn check_authorization(findings: &mut Findings, config: &NodeConfig) {
    let settings = config.settings();
    let raw = |key: &str| settings.raw(key).unwrap_or_default().trim().to_owned();
    if raw("authorizer.class.name").is_empty() {
        findings.warn("authorizer.class.name: OPEN: no authorizer, so every client may do everything: set org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    } else {
        if raw("allow.everyone.if.no.acl.found").eq_ignore_ascii_case("true") {
            findings.warn(
                "allow.everyone.if.no.acl.found: OPEN: every principal can access resources that have no ACL",
            );
        }
        if raw("super.users").split(';').any(|user| user.trim() == "User:ANONYMOUS") {
            findings.warn("super.users: OPEN: unauthenticated clients are super users (User:ANONYMOUS)");
        }
    }
    let requires_authentication =
        config.listeners.brokers().any(|listener| listener.protocol != SecurityProtocol::Plaintext);
    if let OpsListener::At(at) = &config.ops_listener
        && !is_local(Some(&at.host))
        && !requires_authentication
    {
        findings.warn(format_args!(
            "ottla.ops.listener: OPEN: anyone who can reach {at} can read topics and records without authentication"
        ));
    }
}

/// Returns whether a password is short, or consists mostly of the user name and common words.
fn is_guessable(user: &str, password: &str) -> bool {
    let plain = |text: &str| text.to_lowercase().chars().filter(|c| c.is_alphanumeric()).collect::<String>();
    let (user, password) = (plain(user), plain(password));
    let rest =
        COMMON_PASSWORDS.iter().fold(password.replace(&*user, ""), |rest, word| rest.replace(word, ""));
    // Only the part that remains without the user name and common words has to be guessed.
    password.len() < MIN_PASSWORD_LENGTH || rest.len() < MIN_PASSWORD_LENGTH / 2
}

fn check_passwords(findings: &mut Findings, settings: &Settings) {
    for (key, setting) in settings.iter().filter(|(key, _)| key.ends_with("sasl.jaas.config")) {
        let Ok(entry) = Entry::parse(&setting.value) else { continue };
        let own = entry.option("username").zip(entry.option("password"));
        let mut users: Vec<(&str, &str)> = entry.users().chain(own).collect();
        users.sort_unstable();
        users.dedup();
        for (user, _) in users.iter().filter(|(user, password)| is_guessable(user, password)) {
            findings.warn(format_args!("{key}: GUESSABLE: the password of {user}"));
        }
    }
    const SECRET: &str = "delegation.token.secret.key";
    if settings.raw(SECRET).is_some_and(|secret| is_guessable("", secret)) {
        findings.warn(format_args!(
            "{SECRET}: GUESSABLE: anyone who guesses it can forge delegation tokens for any user"
        ));
    }
}

/// Reports world-readable files that contain secrets.
fn check_file_permissions(findings: &mut Findings, settings: &Settings) {
    let mut files: Vec<String> = Vec::new();
    for (key, setting) in settings.iter() {
        let is_secret = !setting.value.trim().is_empty()
            && ottla_config::keys::node_key(ottla_config::keys::listener_base(key).unwrap_or(key))
                .is_some_and(|known| known.is_sensitive());
        if let (true, ottla_config::settings::Origin::File(file, _)) =
            (is_secret && !settings.is_provided(key), &setting.place)
        {
            files.push(file.to_string());
        }
        if key.ends_with("ssl.keystore.location") {
            files.push(setting.value.trim().to_owned());
        }
    }
    files.extend(ottla_cli::runtime::elsewhere::jaas_file());
    files.sort_unstable();
    files.dedup();
    for file in files {
        let mode = std::fs::metadata(&file).map(|known| known.permissions().mode()).unwrap_or_default();
        if mode & 0o004 != 0 {
            findings
                .warn(format_args!("{file}: OPEN: contains secrets and is world-readable: chmod o= {file}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::Severity;
    use super::*;

    fn audit(lines: &str) -> (usize, String) {
        let text = format!(
            "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:9093\nlog.dirs=/none\n\
             controller.listener.names=CONTROLLER\n{lines}\n"
        );
        let config =
            NodeConfig::load("server.properties", text.as_bytes(), &[]).expect("a valid file").config;
        let mut findings = Findings::default();
        all(&mut findings, &config, 5_000_000_000);
        (findings.count(Severity::Blocking), findings.lines(false).join("\n"))
    }

    #[test]
    fn reports_unprotected_access() {
        let (_, text) =
            audit("listeners=PLAINTEXT://:9092,CONTROLLER://localhost:9093\nottla.ops.listener=0.0.0.0:8781");
        assert!(
            text.contains("PLAINTEXT://:9092: OPEN") && text.contains("authorizer.class.name: OPEN"),
            "{text}"
        );
        assert!(text.contains("ottla.ops.listener: OPEN") && !text.contains("9093: OPEN"), "{text}");
    }

    #[test]
    fn reports_expiry_and_weak_passwords_without_printing_them() {
        let stores = format!("{}/../security/tests/stores", env!("CARGO_MANIFEST_DIR"));
        let (stops, text) = audit(&format!(
            "listeners=IN://:9092,CONTROLLER://localhost:9093\nlistener.security.protocol.map=IN:SASL_SSL,CONTROLLER:PLAINTEXT\n\
             inter.broker.listener.name=IN\nsasl.enabled.mechanisms=PLAIN,OAUTHBEARER\nsasl.mechanism.inter.broker.protocol=PLAIN\nssl.keystore.location={stores}/java.p12\n\
             ssl.keystore.password=store-secret\nsuper.users=User:ANONYMOUS\n\
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
             listener.name.in.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
             user_alice=\"alice-secret\" user_bob=\"tRq8-xw2Lp0-vvK\";"
        ));
        assert!(stops >= 1 && text.contains("EXPIRED: its certificate (CN=server)"), "{text}");
        for word in ["the password of alice", "unsigned OAUTHBEARER tokens", "User:ANONYMOUS"] {
            assert!(text.contains(word), "{word}:\n{text}");
        }
        assert!(!text.contains("of bob") && !text.contains("alice-secret"), "{text}");
    }

    #[test]
    fn detects_guessable_passwords() {
        for (user, password) in [
            ("alice", "alice"),
            ("alice", "Alice-Secret1"),
            ("admin", "admin123456"),
            ("x", "short"),
            ("", "changeit!"),
        ] {
            assert!(is_guessable(user, password), "{password}");
        }
        for (user, password) in [("alice", "tRq8-xw2Lp0-vvK"), ("bob", "correct horse battery")] {
            assert!(!is_guessable(user, password), "{password}");
        }
    }
}
