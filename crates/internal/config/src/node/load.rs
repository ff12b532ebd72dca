//! Loads a configuration from the properties file, the environment and the command line.

use std::sync::Arc;

use ottla_base::sort::StableSort;

use super::listeners::MAP;
use super::{NodeConfig, advice, legacy};
use crate::dynamic::{self, Level};
use crate::key::Kind;
use crate::problem::{Problem, Problems};
use crate::properties::Properties;
use crate::providers::unresolved::is_named;
use crate::providers::{ProviderAccess, ProviderEnvironment, Providers, Replaced};
use crate::settings::{Origin, Settings};
use crate::topic::Overrides;
use crate::{keys::node_key, spelling};

/// Keys with their values.
type Pairs = [(String, String)];

/// A valid configuration with its warnings.
#[derive(Debug, Clone, PartialEq)]
pub struct Loaded {
    /// The configuration.
    pub config: NodeConfig,
    /// Warnings to print at startup, in file order.
    pub warnings: Vec<Problem>,
    /// Values that need an unsupported feature, such as a Java plug-in class, and secrets with an unresolved
    /// config provider reference. Tools that only read the file may continue; a server must print these and exit.
    pub unserved: Vec<Problem>,
}

impl Loaded {
    /// Warnings as errors, for `--strict`.
    ///
    /// # Errors
    /// There are warnings.
    pub fn strict(self) -> Result<Self, Problems> {
        if self.warnings.is_empty() {
            return Ok(self);
        }
        Err(Problems { errors: self.warnings, warnings: Vec::new() })
    }
}

impl NodeConfig {
    /// Loads `server.properties`. `file` is the name shown in messages. `overrides` are the `--override`
    /// pairs, which take precedence.
    ///
    /// # Errors
    /// Every error found, each with its location.
    pub fn load(file: &str, bytes: &[u8], overrides: &[(String, String)]) -> Result<Loaded, Problems> {
        Self::load_all(file, bytes, &[], overrides)
    }

    /// Like [`Self::load_all`], but also resolves config provider references (`${file:path:key}`,
    /// `${env:NAME}`) through `outside`. `login` returns the settings from a JAAS file; they apply only to
    /// keys that are not set otherwise.
    ///
    /// # Errors
    /// Every error found, each with its location.
    pub fn load_from(
        file: &str,
        bytes: &[u8],
        environment: &[(String, String)],
        overrides: &[(String, String)],
        outside: &dyn ProviderEnvironment,
        login: &dyn Fn(&Settings) -> Vec<(String, String)>,
    ) -> Result<Loaded, Problems> {
        Self::load_with(file, bytes, (environment, overrides), |settings| {
            let mut unresolved = provide(settings, outside)?;
            for (key, value) in login(settings) {
                if !settings.is_set(&key) {
                    settings.set(&key, &value, Origin::Environment);
                    unresolved.extend(literal_secret(settings, &key));
                }
            }
            Ok(unresolved)
        })
    }

    /// Like [`Self::load`], with `environment` taking precedence over the file but not over `overrides`. Its
    /// keys come from [`environment_key`]. Neither resolves references, so a secret with one is an error.
    ///
    /// # Errors
    /// Every error found, each with its location.
    pub fn load_all(
        file: &str,
        bytes: &[u8],
        environment: &[(String, String)],
        overrides: &[(String, String)],
    ) -> Result<Loaded, Problems> {
        Self::load_with(file, bytes, (environment, overrides), |settings| {
            let unresolved = settings.iter().find_map(|(key, _)| literal_secret(settings, key));
            unresolved.map_or(Ok(Vec::new()), |problem| {
                Err(Box::new(
                    problem.next("write the secret itself, or load the file with NodeConfig::load_from"),
                ))
            })
        })
    }

    /// `complete` resolves and adds values, and returns the errors of unresolved secrets.
    fn load_with(
        file: &str,
        bytes: &[u8],
        (environment, overrides): (&Pairs, &Pairs),
        complete: impl FnOnce(&mut Settings) -> Result<Vec<Problem>, Box<Problem>>,
    ) -> Result<Loaded, Problems> {
        let properties = Properties::parse(file, bytes).map_err(|error| Problems {
            errors: vec![Problem {
                place: Some(format!("{}:{}", error.file, error.line)),
                ..Problem::new(error.what)
            }],
            warnings: Vec::new(),
        })?;
        let mut settings = Settings::default();
        let name: Arc<str> = Arc::from(file);
        for entry in properties.entries() {
            settings.set(&entry.key, &entry.value, Origin::File(Arc::clone(&name), entry.line));
        }
        let mut warnings: Vec<Problem> = properties
            .overwritten()
            .map(|(entry, by)| Problem {
                place: Some(format!("{file}:{}", entry.line)),
                key: Some(entry.key.clone()),
                ..Problem::new(format!("{} is set again in line {by}, which overrides this line", entry.key))
            })
            .collect();
        let broken = properties.broken_continuations().iter().map(|line| broken_continuation(file, *line));
        for (pairs, place) in [(environment, Origin::Environment), (overrides, Origin::Override)] {
            for (key, value) in pairs {
                settings.set(key.trim(), value, place.clone());
            }
        }
        let unresolved = match complete(&mut settings) {
            Ok(unresolved) => unresolved,
            Err(problem) => return Err(Problems { errors: vec![*problem], warnings }),
        };
        if legacy::is_zookeeper_era(&settings) {
            return Err(Problems { errors: vec![zookeeper_era(file)], warnings });
        }
        let known = |config: Result<&NodeConfig, &Settings>| {
            let settings = config.map_or_else(|settings| settings, NodeConfig::settings);
            advice::keys(settings)
        };
        match Self::of_settings(settings.clone()) {
            Ok(config) => {
                warnings.extend(broken);
                warnings.extend(known(Ok(&config)));
                warnings.extend(advice::whole(&config));
                in_file_order(&mut warnings);
                let unserved = [unresolved, advice::unserved(&config)].concat();
                Ok(Loaded { config, warnings, unserved })
            }
            Err(mut errors) => {
                explain_typos(&mut errors, &settings);
                errors.extend(broken);
                warnings.extend(known(Err(&settings)));
                in_file_order(&mut warnings);
                in_file_order(&mut errors);
                Err(Problems { errors, warnings })
            }
        }
    }

    /// Lets the config providers declared in the file also resolve references (`${file:path:key}`) in dynamic
    /// values.
    #[must_use]
    pub fn with_provider_environment(mut self, outside: Arc<dyn ProviderEnvironment + Send + Sync>) -> Self {
        self.settings.provider_access = ProviderAccess(Some(outside));
        self
    }

    /// Returns this configuration with the cluster-wide and then the per-broker dynamic values applied
    /// (Kafka's `DynamicBrokerConfig`). As in Kafka, entries that cannot be applied are skipped; they are
    /// returned as problems.
    #[must_use]
    pub fn with_dynamic(&self, cluster: &Overrides, broker: &Overrides) -> (Self, Vec<Problem>) {
        let mut problems = Vec::new();
        let cluster = dynamic::applicable(&self.settings, cluster, false, &mut problems);
        let broker = dynamic::applicable(&self.settings, broker, true, &mut problems);
        match self.overlaid(&cluster, &broker, &mut problems) {
            Ok(config) => (config, problems),
            Err(errors) => {
                problems.extend(errors);
                (self.clone(), problems)
            }
        }
    }

    /// As [`Self::with_dynamic`], for entries that were filtered before.
    pub(crate) fn overlaid(
        &self,
        cluster: &Level,
        broker: &Level,
        problems: &mut Vec<Problem>,
    ) -> Result<Self, Vec<Problem>> {
        let mut settings = broker.over(&cluster.over(&self.settings));
        clamp_intervals(&mut settings, problems);
        Self::of_settings(settings)
    }
}

/// Resolves references with the declared config providers. Returns the errors of unresolved secrets.
fn provide(settings: &mut Settings, outside: &dyn ProviderEnvironment) -> Result<Vec<Problem>, Box<Problem>> {
    const PROVIDERS: &str = "config.providers";
    let providers = Providers::declared(|key| settings.raw(key))
        .map_err(|error| Box::new(settings.problem(PROVIDERS, error.to_string())))?;
    let (mut found, mut unresolved) = (Vec::new(), Vec::new());
    for (key, setting) in settings.iter().filter(|(key, _)| !key.starts_with(PROVIDERS)) {
        let replaced = providers
            .replace(&setting.value, outside)
            .map_err(|error| Box::new(settings.problem(key, format!("{key}: {error}"))))?;
        unresolved.extend(unresolved_secret(settings, key, &providers, &replaced));
        found.extend(replaced.value.map(|value| (key.to_owned(), value)));
    }
    found.into_iter().for_each(|(key, value)| settings.provide(&key, value));
    Ok(unresolved)
}

/// Returns the error of a secret that has a reference, although no provider resolves it.
fn literal_secret(settings: &Settings, key: &str) -> Option<Problem> {
    unresolved_secret(settings, key, &Providers::default(), &Replaced::nothing(settings.raw(key)?))
}

fn unresolved_secret(
    settings: &Settings,
    key: &str,
    providers: &Providers,
    replaced: &Replaced<'_>,
) -> Option<Problem> {
    let is_named = |name: &str| is_named(name, |key| settings.raw(key));
    let why = providers.unusable_secret((key, settings.raw(key)?), replaced, is_named)?;
    let next = "declare the provider in config.providers and supply its variable or file; if the text is the password \
                itself, let a provider supply it";
    Some(settings.problem(key, format!("{key}: {why}")).next(next))
}

/// Clamps dynamic assignment intervals to the node's bounds, which may have changed since the intervals were
/// set (Kafka's `GroupCoordinatorConfig.clampDynamicConfigs`).
fn clamp_intervals(settings: &mut Settings, problems: &mut Vec<Problem>) {
    for group in ["consumer", "share", "streams"] {
        let key = |what: &str| format!("group.{group}.{what}assignment.interval.ms");
        let (name, least, most) = (key(""), key("min."), key("max."));
        if settings.place(&name) != Some(&Origin::Dynamic) {
            continue;
        }
        let (value, least, most) = (settings.int(&name), settings.int(&least), settings.int(&most));
        let clamped = value.clamp(least, most.max(least));
        if clamped != value {
            let message = format!("{name}={value} is outside this node's bounds; using {clamped}");
            problems.push(settings.problem(&name, message));
            settings.set(&name, &clamped.to_string(), Origin::Dynamic);
        }
    }
}

fn broken_continuation(file: &str, line: u32) -> Problem {
    Problem {
        place: Some(format!("{file}:{line}")),
        ..Problem::new("there is whitespace after the backslash at the end of the line")
    }
    .kafka("The next line is parsed as a separate entry, not as a continuation.")
    .next("remove the whitespace")
}

/// If an invisible character, quotes or a trailing comment made a value invalid, reports that cause instead
/// of the errors that follow from it.
fn explain_typos(errors: &mut Vec<Problem>, settings: &Settings) {
    let mut named: Vec<String> = Vec::new();
    errors.retain_mut(|problem| {
        let Some(key) = &problem.key else { return true };
        let is_list = node_key(key).is_some_and(|known| known.kind == Kind::List) || key == MAP;
        let typo = |value| spelling::typo(value).or_else(|| spelling::list_typo(value).filter(|_| is_list));
        let Some(typo) = settings.raw(key).and_then(typo) else { return true };
        if named.contains(key) {
            return false;
        }
        let secret = settings.is_hidden(key);
        problem.next = Some(if secret {
            "remove it from the value".to_owned()
        } else {
            format!("write {key}={}", typo.intended)
        });
        problem.message = format!("{key}: {}", typo.cause);
        named.push(key.clone());
        true
    });
}

fn zookeeper_era(file: &str) -> Problem {
    Problem {
        place: Some(file.to_owned()),
        key: Some("process.roles".to_owned()),
        ..Problem::new("this is a ZooKeeper-era file: it has no process.roles, and there is no ZooKeeper any more")
            .kafka("Missing required configuration \"process.roles\" which has no default value.")
            .next(format!(
                "ottla config migrate {file} (writes {file}.kraft beside it; several brokers of one cluster: ottla config \
                 init --nodes HOST,HOST,HOST)"
            ))
    }
}

/// Sorts problems by line number, stably. Problems without a line come last.
fn in_file_order(problems: &mut [Problem]) {
    problems.stable_sort_by_key(|problem| {
        let line = problem.place.as_deref().and_then(|place| place.rsplit_once(':'));
        line.and_then(|(_, line)| line.parse::<u32>().ok()).unwrap_or(u32::MAX)
    });
}

/// Maps a container image's environment variable to a key, such as `KAFKA_LOG_DIRS` to `log.dirs`. After the
/// prefix, `___` becomes `-`, `__` becomes `_` and `_` becomes `.`. Returns `None` for other variables,
/// including those that configure a JVM, scripts or tools.
#[must_use]
pub fn environment_key(variable: &str) -> Option<String> {
    const OTHER: [&str; 15] = [
        "KAFKA_BOOTSTRAP_SERVERS",
        "KAFKA_CLUSTER_ID",
        "KAFKA_DEBUG",
        "KAFKA_HOME",
        "KAFKA_VERSION",
        "KAFKA_HEAP_OPTS",
        "KAFKA_LOG4J_OPTS",
        "KAFKA_OPTS",
        "KAFKA_JMX_OPTS",
        "KAFKA_JVM_PERFORMANCE_OPTS",
        "KAFKA_GC_LOG_OPTS",
        "KAFKA_LOG4J_ROOT_LOGLEVEL",
        "KAFKA_LOG4J_LOGGERS",
        "KAFKA_TOOLS_LOG4J_LOGLEVEL",
        "KAFKA_JMX_HOSTNAME",
    ];
    let rest = variable.strip_prefix("KAFKA_").filter(|rest| !rest.is_empty())?;
    if OTHER.contains(&variable) {
        return None;
    }
    // Replace the longest sequences first. NUL is a placeholder that hides `__` from the next replacement.
    let key = rest
        .to_lowercase()
        .replace("___", "-")
        .replace("__", "\u{0}")
        .replace('_', ".")
        .replace('\u{0}', "_");
    Some(key)
}
