//! What configurations refer to and is not in them: files and environment variables that providers put in, and the JAAS
//! file that `KAFKA_OPTS` names.

use std::io;

use ottla_client::Properties;
use ottla_config::providers::Outside;
use ottla_config::settings::Settings;
use ottla_config::value::split_list;
use ottla_security::jaas::{self, OAUTHBEARER_MODULE, PLAIN_MODULE, SCRAM_MODULE};
use ottla_security::jvm::SystemProperties;

/// The files and the environment of this process.
#[derive(Debug, Clone, Copy)]
pub struct Elsewhere;

impl Outside for Elsewhere {
    fn read(&self, path: &str) -> io::Result<Vec<u8>> {
        std::fs::read(path)
    }

    fn variable(&self, name: &str) -> Option<String> {
        std::env::var(name).ok()
    }
}

const LOGINS: &str = "java.security.auth.login.config";
const CONFIG: &str = "sasl.jaas.config";

/// The properties that `-Dname=value` sets in `KAFKA_OPTS` and the other variables with JVM options.
pub fn system_properties() -> SystemProperties {
    SystemProperties::read(&|name| std::env::var(name).ok())
}

/// The file that `-Djava.security.auth.login.config=FILE` names.
pub fn jaas_file() -> Option<String> {
    let found = system_properties().get(LOGINS)?.to_owned();
    // Two equal signs mean this file alone; it may be a URL.
    let path = found.trim_start_matches('=');
    let path = path.strip_prefix("file:").map_or(path, |path| path.strip_prefix("//").unwrap_or(path));
    Some(path.to_owned()).filter(|path| !path.is_empty())
}

fn sections() -> Result<jaas::File, String> {
    let Some(path) = jaas_file() else { return Ok(jaas::File::default()) };
    let text = std::fs::read_to_string(&path)
        .map_err(|error| format!("{path}: {error}\n    next: check the path of -D{LOGINS} in KAFKA_OPTS"))?;
    let set = |name: &str| system_properties().get(name).map(str::to_owned);
    jaas::File::parse(&text, &set).map_err(|error| format!("{path}: {error}"))
}

/// The login module of a mechanism.
fn module(mechanism: &str) -> Option<&'static str> {
    match mechanism {
        "PLAIN" => Some(PLAIN_MODULE),
        "OAUTHBEARER" => Some(OAUTHBEARER_MODULE),
        _ if mechanism.starts_with("SCRAM-") => Some(SCRAM_MODULE),
        _ => None,
    }
}

/// What the JAAS file's `KafkaClient` says for a client that logs in and has no `sasl.jaas.config`.
///
/// # Errors
/// A file that cannot be read, as a sentence without a secret.
pub fn login_of_client(properties: &Properties) -> Result<Option<(&'static str, String)>, String> {
    let logs_in =
        properties.get("security.protocol").is_some_and(|name| name.to_uppercase().starts_with("SASL"));
    if !logs_in || properties.get(CONFIG).is_some() {
        return Ok(None);
    }
    let module = properties.get("sasl.mechanism").and_then(module);
    let file = sections()?;
    let entry = module.and_then(|module| file.entry(&["KafkaClient"], module));
    Ok(entry.map(|entry| (CONFIG, entry.line())))
}

/// What the JAAS file says for the listeners of a node, in the keys that say the same.
///
/// # Errors
/// A file that cannot be read, as a sentence without a secret.
pub fn logins_of_node() -> Result<impl Fn(&Settings) -> Vec<(String, String)>, String> {
    let file = sections()?;
    Ok(move |settings: &Settings| of_listeners(settings, &file))
}

/// `KafkaServer`, or `LISTENER.KafkaServer` where there is one, for each listener and mechanism.
fn of_listeners(settings: &Settings, file: &jaas::File) -> Vec<(String, String)> {
    let list = |key: &str| settings.raw(key).map(split_list).unwrap_or_default();
    let bound = list("listeners").into_iter().filter_map(|at| Some(at.split_once("://")?.0.to_lowercase()));
    let mut names: Vec<String> = bound.collect();
    names.extend(list("controller.listener.names").iter().map(|name| name.to_lowercase()));
    names.sort_unstable();
    names.dedup();
    let mut lines = Vec::new();
    for name in names {
        let own = list(&format!("listener.name.{name}.sasl.enabled.mechanisms"));
        let mut mechanisms = if own.is_empty() { list("sasl.enabled.mechanisms") } else { own };
        for key in ["sasl.mechanism.inter.broker.protocol", "sasl.mechanism.controller.protocol"] {
            mechanisms.extend(list(key));
        }
        mechanisms.sort_unstable();
        mechanisms.dedup();
        let sections = [&*format!("{name}.KafkaServer"), "KafkaServer"];
        for mechanism in mechanisms {
            if let Some(entry) = module(&mechanism).and_then(|module| file.entry(&sections, module)) {
                let key = format!("listener.name.{name}.{}.{CONFIG}", mechanism.to_lowercase());
                lines.push((key, entry.line()));
            }
        }
    }
    lines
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
            ("listener.name.ctl.sasl.enabled.mechanisms", "PLAIN"),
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
}
