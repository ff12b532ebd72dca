//! Loads a node's configuration file for a tool or the server, and explains its problems.

use std::cell::Cell;
use std::fmt;
use std::io;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_config::node::plugins::PluginClient;
use ottla_config::properties::Properties;
use ottla_config::settings::Settings;
use ottla_config::value::split_list;
use ottla_config::{Loaded, NodeConfig, OWN_ADDRESS, Problem, Problems, text};
use ottla_security::tls::check_revocation_properties;

use crate::runtime::elsewhere::{self, ProcessEnvironment};

/// The keys that name directories.
const DIRECTORIES: [&str; 4] = ["log.dirs", "log.dir", "metadata.log.dir", "cordoned.log.dirs"];

/// A failure to load a node's configuration file. Its `Display` output is ready for standard error.
#[derive(Debug)]
#[non_exhaustive]
pub enum LoadError {
    /// The file could not be read.
    Read {
        /// The path of the file.
        path: PathBuf,
        /// The I/O error.
        error: io::Error,
    },
    /// The configuration is invalid.
    Invalid(Problems),
}

impl fmt::Display for LoadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LoadError::Read { path, error } => {
                write!(f, "{}: cannot read the configuration file: {error}", path.display())?;
                if error.kind() == io::ErrorKind::NotFound {
                    f.write_str(
                        "\n    next: give the path of a .properties file, for example config/server.properties",
                    )?;
                }
                Ok(())
            }
            LoadError::Invalid(problems) => write!(f, "{problems}"),
        }
    }
}

impl std::error::Error for LoadError {}

/// Loads the configuration file at `path` and applies `overrides`.
///
/// # Errors
///
/// Fails if the file cannot be read or the configuration is invalid.
pub fn load_config(path: &Path, overrides: &[(String, String)]) -> Result<Loaded, LoadError> {
    read(path, overrides)?.map_err(|problems| {
        LoadError::Invalid(with_local_addresses(problems, &ottla_platform::local_addresses()))
    })
}

/// Like [`load_config`], for commands that report an invalid configuration themselves.
///
/// # Errors
///
/// The outer error is for a file that cannot be read.
pub fn read(path: &Path, overrides: &[(String, String)]) -> Result<Result<Loaded, Problems>, LoadError> {
    elsewhere::use_jvm_trust_store();
    let shown = path.display().to_string();
    let bytes = std::fs::read(path).map_err(|error| LoadError::Read { path: path.to_owned(), error })?;
    let jaas_error = Cell::new(None);
    let jaas = |settings: &Settings| {
        elsewhere::listener_jaas_configs(settings)
            .and_then(|listeners| Ok([listeners, plugin_jaas_configs(settings)?].concat()))
            .map_err(|error| jaas_error.set(Some(error.to_string())))
            .unwrap_or_default()
    };
    let loaded = NodeConfig::load_from(&shown, &bytes, &[], overrides, &ProcessEnvironment, &jaas);
    Ok(loaded.map(resolve_latin1_directories).map(|mut loaded| {
        // A server must not start without its JAAS file; `kafka-storage` does not need it.
        loaded.unserved.extend(jaas_error.take().map(Problem::new));
        let revocation =
            check_revocation_properties(&elsewhere::system_properties(), loaded.config.checks_revocation());
        loaded.unserved.extend(revocation.err().map(|error| Problem::new(error.to_string())));
        let warnings = ambiguous_secrets(loaded.config.settings(), &bytes);
        loaded.warnings.extend(warnings);
        loaded.config = loaded.config.with_provider_environment(Arc::new(ProcessEnvironment));
        loaded
    }))
}

/// Returns the `sasl.jaas.config` settings that the clients of plug-ins take from the JAAS file's `KafkaClient` section.
fn plugin_jaas_configs(settings: &Settings) -> Result<Vec<(String, String)>, elsewhere::JaasFileError> {
    let mut found = Vec::new();
    for prefix in PluginClient::PREFIXES {
        let mut client = ottla_client::Properties::new();
        let own = settings.iter().filter_map(|(key, setting)| Some((key.strip_prefix(prefix)?, setting)));
        own.for_each(|(key, setting)| client.set(key, setting.value.trim()));
        found.extend(
            elsewhere::client_jaas_config(&client)?.map(|(key, line)| (format!("{prefix}{key}"), line)),
        );
    }
    Ok(found)
}

/// Warns of secrets that Apache Kafka would read differently from `file`, because they have non-ASCII characters in UTF-8.
fn ambiguous_secrets(settings: &Settings, file: &[u8]) -> Vec<Problem> {
    let (Ok(ours), Ok(java)) =
        (Properties::parse("", file), Properties::parse("", text::latin1(file).as_bytes()))
    else {
        return Vec::new();
    };
    let differs = |key: &str| java.get(key).is_some_and(|value| Some(value) != ours.get(key));
    let keys = settings.iter().map(|(key, _)| key).filter(|key| settings.is_hidden(key) && differs(key));
    keys.map(|key| {
        let message = format!(
            "{key} has non-ASCII characters, which are read as UTF-8 here and as ISO-8859-1 by Apache Kafka and Java clients"
        );
        let next = "write them as \\uXXXX escapes, which all of them read the same way".to_owned();
        Problem { next: Some(next), ..settings.problem(key, message) }
    })
    .collect()
}

/// Redirects non-ASCII directory names to where Apache Kafka put the data.
///
/// Kafka reads the file as ISO-8859-1, so a name written in UTF-8 becomes a different name on disk. If only
/// that directory is formatted, it is used, with a warning.
fn resolve_latin1_directories(mut loaded: Loaded) -> Loaded {
    let mut settings: Settings = loaded.config.settings().clone();
    let mut warnings = Vec::new();
    for key in DIRECTORIES {
        let (Some(written), Some(place)) = (settings.raw(key), settings.place(key).cloned()) else {
            continue;
        };
        let written = split_list(written);
        let found: Vec<String> = written.iter().map(|dir| in_use(dir)).collect();
        for (written, found) in written.iter().zip(&found).filter(|(written, found)| written != found) {
            let message = format!(
                "{key}: the data of {written} is in {found}, so that directory is used: Apache Kafka reads this file as ISO-8859-1"
            );
            let next = format!(
                "no action is needed; to use the configured name, stop the node and run: mv '{found}' '{written}'"
            );
            warnings.push(Problem { next: Some(next), ..settings.problem(key, message) });
        }
        if found != written {
            settings.set(key, &found.join(","), place);
        }
    }
    if !warnings.is_empty()
        && let Ok(config) = NodeConfig::of_settings(settings)
    {
        loaded.config = config;
        loaded.warnings.extend(warnings);
    }
    loaded
}

/// Returns `dir`, or Apache Kafka's ISO-8859-1 reading of it if only that directory is formatted.
pub fn in_use(dir: &str) -> String {
    let is_formatted = |dir: &str| Path::new(dir).join("meta.properties").exists();
    if dir.is_ascii() || is_formatted(dir) {
        return dir.to_owned();
    }
    let of_kafka = text::latin1(dir.as_bytes()).into_owned();
    if is_formatted(&of_kafka) { of_kafka } else { dir.to_owned() }
}

/// Fills this machine's addresses into suggestions that contain the address placeholder.
fn with_local_addresses(mut problems: Problems, own: &[Ipv4Addr]) -> Problems {
    let Some(first) = own.first() else { return problems };
    let placeholder = format!("://{OWN_ADDRESS}:");
    let all: Vec<String> = own.iter().map(ToString::to_string).collect();
    for next in problems.errors.iter_mut().filter_map(|error| error.next.as_mut()) {
        if next.contains(&placeholder) {
            *next = format!(
                "{} (addresses of this machine: {})",
                next.replace(&placeholder, &format!("://{first}:")),
                all.join(", ")
            );
        }
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advertised_listener_suggestion_uses_a_local_address() {
        let text = b"process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:9093\n\
            listeners=PLAINTEXT://:9092,CONTROLLER://:9093\ncontroller.listener.names=CONTROLLER\n\
            advertised.listeners=PLAINTEXT://0.0.0.0:9092\nlog.dirs=/tmp/x\n";
        let refused = || NodeConfig::load("f", text, &[]).expect_err("0.0.0.0 is no address for clients");
        let own = [Ipv4Addr::new(10, 20, 0, 1), Ipv4Addr::new(10, 99, 0, 1)];
        let message = with_local_addresses(refused(), &own).to_string();
        assert!(message.contains("advertised.listeners=PLAINTEXT://10.20.0.1:9092, or"), "{message}");
        assert!(message.contains("(addresses of this machine: 10.20.0.1, 10.99.0.1)"), "{message}");
        assert!(with_local_addresses(refused(), &[]).to_string().contains("PLAINTEXT://HOST:9092"));
    }

    #[test]
    fn data_of_apache_kafka_is_found_under_the_name_it_has_there() {
        let temp = tempfile::tempdir().expect("a directory");
        let file = temp.path().join("server.properties");
        let (written, other) = (temp.path().join("데이터"), temp.path().join("새로"));
        let kafka = temp.path().join(&*text::latin1("데이터".as_bytes()));
        let dirs = format!("{},{}", written.display(), other.display());
        let text = format!(
            "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:9093\n\
             listeners=PLAINTEXT://:9092,CONTROLLER://:9093\ncontroller.listener.names=CONTROLLER\nlog.dirs={dirs}\n"
        );
        std::fs::write(&file, text).expect("a file");
        let used = || load_config(&file, &[]).expect("a good file");
        assert_eq!(used().config.dirs.data, [written.display().to_string(), other.display().to_string()]);
        std::fs::create_dir(&kafka).expect("a directory");
        std::fs::write(kafka.join("meta.properties"), "").expect("a file");
        let found = used();
        assert_eq!(found.config.dirs.data, [kafka.display().to_string(), other.display().to_string()]);
        assert_eq!(found.config.dirs.metadata, kafka.display().to_string());
        assert!(found.warnings.iter().any(|warning| warning.message.contains("ISO-8859-1")));
        // A formatted directory under the configured name takes precedence.
        std::fs::create_dir(&written).expect("a directory");
        std::fs::write(written.join("meta.properties"), "").expect("a file");
        assert_eq!(used().config.dirs.data[0], written.display().to_string());
    }

    #[test]
    fn secrets_that_java_reads_differently_get_a_warning() {
        let warnings = |line: &str| {
            let mut settings = Settings::default();
            settings.set(
                line.split_once('=').expect("a key").0,
                "",
                ottla_config::settings::Origin::Override,
            );
            ambiguous_secrets(&settings, format!("# größe\n{line}\n").as_bytes()).len()
        };
        assert_eq!(warnings("delegation.token.secret.key=bär"), 1);
        assert_eq!(warnings("listener.name.a.plain.sasl.jaas.config=bär"), 1);
        assert_eq!(warnings("delegation.token.secret.key=b\\u00e4r") + warnings("broker.rack=süd"), 0);
    }
}
