//! Configuration from outside the properties file: files and environment variables for config providers, and
//! the JAAS file named in `KAFKA_OPTS`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read as _};

use ottla_client::Properties;
use ottla_config::providers::ProviderEnvironment;
use ottla_config::settings::Settings;
use ottla_config::text;
use ottla_config::value::split_list;
use ottla_security::jaas::{self, KERBEROS_MODULE, OAUTHBEARER_MODULE, PLAIN_MODULE, SCRAM_MODULE};
use ottla_security::jvm::SystemProperties;

/// The size limit of a config provider's file. A dynamic setting may name any file, such as a log segment.
const MAX_FILE_BYTES: u64 = 16 << 20;

/// The files and the environment of this process, and the Kubernetes Secrets and ConfigMaps that its pod may read.
#[derive(Debug, Clone, Copy)]
pub struct ProcessEnvironment;

impl ProviderEnvironment for ProcessEnvironment {
    fn read(&self, path: &str) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        std::fs::File::open(path)?.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)?;
        if bytes.len() as u64 > MAX_FILE_BYTES {
            return Err(io::Error::other(format!("the file has more than {MAX_FILE_BYTES} bytes")));
        }
        Ok(bytes)
    }

    fn variable(&self, name: &str) -> Option<String> {
        std::env::var(name).ok()
    }

    fn kubernetes_secret(
        &self,
        namespace: Option<&str>,
        name: &str,
    ) -> io::Result<BTreeMap<String, Vec<u8>>> {
        super::kubernetes::read(super::kubernetes::Kind::Secret, namespace, name)
    }

    fn kubernetes_config_map(
        &self,
        namespace: Option<&str>,
        name: &str,
    ) -> io::Result<BTreeMap<String, Vec<u8>>> {
        super::kubernetes::read(super::kubernetes::Kind::ConfigMap, namespace, name)
    }
}

const LOGINS: &str = "java.security.auth.login.config";
const CONFIG: &str = "sasl.jaas.config";
const DEFAULT_MECHANISM: &str = "GSSAPI";

/// The properties that `-Dname=value` sets in `KAFKA_OPTS` and the other variables with JVM options.
pub(crate) fn system_properties() -> SystemProperties {
    SystemProperties::read(&|name| std::env::var(name).ok())
}

/// Makes the store that `-Djavax.net.ssl.trustStore` names the default trust store of this process.
pub fn use_jvm_trust_store() {
    let properties = system_properties();
    ottla_security::stores::use_jvm_trust_store(&|name| properties.get(name).map(str::to_owned));
}

/// A system property: one that `-D` sets, else one that every JVM has.
fn property(properties: &SystemProperties, name: &str) -> Option<String> {
    if let Some(value) = properties.get(name) {
        return Some(value.to_owned());
    }
    let variable = |name: &str| std::env::var(name).ok();
    let fixed = |value: &str| Some(value.to_owned());
    match name {
        "user.home" => Some(std::env::home_dir()?.display().to_string()),
        "user.dir" => Some(std::env::current_dir().ok()?.display().to_string()),
        "user.name" => account_name().or_else(|| variable("USER")),
        "java.home" => variable("JAVA_HOME").or_else(|| fixed("/usr")),
        "kafka.logs.dir" => variable("LOG_DIR"),
        "java.io.tmpdir" => fixed("/tmp"),
        "file.separator" => fixed("/"),
        "path.separator" => fixed(":"),
        "line.separator" => fixed("\n"),
        "file.encoding" => fixed("UTF-8"),
        "os.name" => fixed(if cfg!(target_os = "macos") { "Mac OS X" } else { "Linux" }),
        "os.arch" => fixed(if cfg!(target_arch = "x86_64") { "amd64" } else { std::env::consts::ARCH }),
        _ => None,
    }
}

/// The name of this process's user in `/etc/passwd`.
fn account_name() -> Option<String> {
    let id = rustix::process::getuid().as_raw().to_string();
    let accounts = std::fs::read_to_string("/etc/passwd").ok()?;
    let account = accounts.lines().find(|line| line.split(':').nth(2) == Some(&id))?;
    account.split(':').next().map(str::to_owned)
}

/// The file that `-Djava.security.auth.login.config=FILE` names.
pub fn jaas_file() -> Option<String> {
    let properties = system_properties();
    // The `==` form, which replaces all other files, is accepted. The path may be a `file:` URL.
    let path = properties.get(LOGINS)?.trim_start_matches('=');
    let path = path.strip_prefix("file:").map_or(path, |path| path.strip_prefix("//").unwrap_or(path));
    let expanded = jaas::expanded(path, &|name| property(&properties, name));
    Some(expanded.unwrap_or_else(|_| path.to_owned())).filter(|path| !path.is_empty())
}

/// The failure to load the JAAS file that `-Djava.security.auth.login.config` names. The messages quote no secret.
#[derive(Debug, thiserror::Error)]
pub(crate) enum JaasFileError {
    /// The file cannot be read.
    #[error("{path}: {source}\n    next: check the path of -D{} in KAFKA_OPTS", LOGINS)]
    Io {
        /// The file.
        path: String,
        /// The cause.
        source: io::Error,
    },
    /// The file is not valid JAAS.
    #[error("{path}: {source}")]
    Syntax {
        /// The file.
        path: String,
        /// The cause.
        source: jaas::JaasError,
    },
}

fn sections() -> Result<jaas::File, JaasFileError> {
    let Some(path) = jaas_file() else { return Ok(jaas::File::default()) };
    let bytes = std::fs::read(&path).map_err(|source| JaasFileError::Io { path: path.clone(), source })?;
    // Java replaces bytes that are not UTF-8, so a comment in another encoding does no harm.
    let text = text::decode(&bytes).unwrap_or_else(|_| String::from_utf8_lossy(&bytes));
    let properties = system_properties();
    jaas::File::parse(&text, &|name| property(&properties, name))
        .map_err(|source| JaasFileError::Syntax { path, source })
}

/// The login module of a mechanism.
fn module(mechanism: &str) -> Option<&'static str> {
    match mechanism {
        "PLAIN" => Some(PLAIN_MODULE),
        "OAUTHBEARER" => Some(OAUTHBEARER_MODULE),
        DEFAULT_MECHANISM => Some(KERBEROS_MODULE),
        _ if mechanism.starts_with("SCRAM-") => Some(SCRAM_MODULE),
        _ => None,
    }
}

/// Returns `sasl.jaas.config` from the JAAS file's `KafkaClient` section, for a SASL client that does not set
/// it.
///
/// # Errors
/// The file cannot be read. The message quotes no secret.
pub(crate) fn client_jaas_config(
    properties: &Properties,
) -> Result<Option<(&'static str, String)>, JaasFileError> {
    let logs_in =
        properties.get("security.protocol").is_some_and(|name| name.to_uppercase().starts_with("SASL"));
    if !logs_in || properties.get(CONFIG).is_some() {
        return Ok(None);
    }
    let module = module(properties.get("sasl.mechanism").map_or(DEFAULT_MECHANISM, str::trim));
    let file = sections()?;
    let entry = module.and_then(|module| file.entry_with_credentials(&["KafkaClient"], module));
    Ok(entry.map(|entry| (CONFIG, entry.line())))
}

/// The `sasl.jaas.config` settings that a node takes from the JAAS file. As in Kafka, the file is opened only if a SASL
/// listener has a mechanism without a setting of its own.
///
/// # Errors
/// The file is needed and cannot be read. The message quotes no secret.
pub(crate) fn listener_jaas_configs(settings: &Settings) -> Result<Vec<(String, String)>, JaasFileError> {
    if unconfigured(settings).is_empty() {
        return Ok(Vec::new());
    }
    Ok(of_listeners(settings, &sections()?))
}

fn jaas_key(listener: &str, mechanism: &str) -> String {
    format!("listener.name.{listener}.{}.{CONFIG}", mechanism.to_lowercase())
}

/// The SASL listeners, in lower case, with each of their mechanisms that has no `sasl.jaas.config`.
fn unconfigured(settings: &Settings) -> BTreeSet<(String, String)> {
    let list = |key: &str| settings.raw(key).map(split_list).unwrap_or_default();
    let mechanisms_of = |key: &str| split_list(settings.raw(key).unwrap_or(DEFAULT_MECHANISM));
    let protocols = list("listener.security.protocol.map");
    let uses_sasl = |name: &str| {
        let mut entries = protocols.iter().filter_map(|entry| entry.split_once(':'));
        let mapped = entries.rfind(|(known, _)| known.trim().eq_ignore_ascii_case(name));
        mapped.map_or(name, |(_, protocol)| protocol.trim()).to_uppercase().starts_with("SASL_")
    };
    let mut found = BTreeSet::new();
    for endpoint in list("listeners") {
        let Some((name, _)) = endpoint.split_once("://") else { continue };
        let name = name.to_lowercase();
        let own = list(&format!("listener.name.{name}.sasl.enabled.mechanisms"));
        let mechanisms = if own.is_empty() { mechanisms_of("sasl.enabled.mechanisms") } else { own };
        found.extend(mechanisms.into_iter().map(|mechanism| (name.clone(), mechanism)));
    }
    // The listeners at which this node is a client of other nodes.
    let to_brokers = [list("inter.broker.listener.name"), list("security.inter.broker.protocol")].concat();
    for (names, key) in [
        (to_brokers, "sasl.mechanism.inter.broker.protocol"),
        (list("controller.listener.names"), "sasl.mechanism.controller.protocol"),
    ] {
        found.extend(names.first().map(|name| name.to_lowercase()).zip(mechanisms_of(key).pop()));
    }
    found.retain(|(name, mechanism)| uses_sasl(name) && !settings.is_set(&jaas_key(name, mechanism)));
    found
}

/// `KafkaServer`, or `LISTENER.KafkaServer` where there is one, for each listener and mechanism.
fn of_listeners(settings: &Settings, file: &jaas::File) -> Vec<(String, String)> {
    let line = |(name, mechanism): (String, String)| {
        let sections = [&*format!("{name}.KafkaServer"), "KafkaServer"];
        let entry = file.entry_with_credentials(&sections, module(&mechanism)?)?;
        Some((jaas_key(&name, &mechanism), entry.line()))
    };
    unconfigured(settings).into_iter().filter_map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_config::settings::Origin;

    #[test]
    fn sections_become_the_keys_of_their_listeners() {
        let text = format!(
            "KafkaServer {{ {PLAIN_MODULE} required user_a=\"1\"; {SCRAM_MODULE} required username=\"s\" password=\"p\"; }};\n\
             ext.KafkaServer {{ {PLAIN_MODULE} required user_b=\"2\"; }};"
        );
        let file = jaas::File::parse(&text, &|_| None).expect("a file");
        let mut settings = Settings::default();
        for (key, value) in [
            ("listeners", "INT://:9092, EXT://:9093"),
            ("controller.listener.names", "CTL"),
            ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-512"),
            ("sasl.mechanism.controller.protocol", "PLAIN"),
            ("listener.security.protocol.map", "INT:SASL_SSL,EXT:SASL_SSL,CTL:SASL_PLAINTEXT"),
        ] {
            settings.set(key, value, Origin::Override);
        }
        let lines = of_listeners(&settings, &file);
        let keys: Vec<&str> = lines.iter().map(|(key, _)| key.as_str()).collect();
        assert_eq!(
            keys,
            [
                "listener.name.ctl.plain.sasl.jaas.config",
                "listener.name.ext.plain.sasl.jaas.config",
                "listener.name.int.plain.sasl.jaas.config",
                "listener.name.int.scram-sha-512.sasl.jaas.config",
            ]
        );
        assert!(lines[1].1.contains("user_b") && lines[2].1.contains("user_a"));
    }

    #[test]
    fn kerberos_is_the_default_mechanism() {
        let text = format!("KafkaServer {{ {KERBEROS_MODULE} required useKeyTab=true; }};");
        let file = jaas::File::parse(&text, &|_| None).expect("a file");
        let mut settings = Settings::default();
        settings.set("listeners", "SASL_SSL://:9092", Origin::Override);
        settings.set("controller.listener.names", "SASL_PLAINTEXT", Origin::Override);
        let keys: Vec<String> = of_listeners(&settings, &file).into_iter().map(|(key, _)| key).collect();
        assert_eq!(keys, ["sasl_plaintext", "sasl_ssl"].map(|listener| jaas_key(listener, "GSSAPI")));
    }

    #[test]
    fn the_file_is_needed_only_by_sasl_listeners_without_their_own_setting() {
        let mut settings = Settings::default();
        let mut needs_file = |key: &str, value: &str| {
            settings.set(key, value, Origin::Override);
            !unconfigured(&settings).is_empty()
        };
        assert!(!needs_file("sasl.enabled.mechanisms", "PLAIN"));
        assert!(!needs_file("listeners", "PLAINTEXT://:9092,SSL://:9093"));
        assert!(needs_file("listeners", "PLAINTEXT://:9092,SASL_SSL://:9093"));
        assert!(!needs_file("listener.name.sasl_ssl.plain.sasl.jaas.config", "..."));
    }

    #[test]
    fn built_in_properties_are_known_and_can_be_overridden() {
        let properties = SystemProperties::read(&|_| Some("-Duser.home=/srv".to_owned()));
        assert_eq!(property(&properties, "user.home").as_deref(), Some("/srv"));
        assert!(property(&properties, "user.dir").is_some() && property(&properties, "other").is_none());
    }
}
