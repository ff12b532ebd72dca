//! The logging settings from environment variables.

use std::io;
use std::path::PathBuf;

use ottla_broker::LogLevel;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::Targets;

use super::file::Rotation;
use super::format::Format;
use super::levels::{self, Levels, NamedLevels};
use super::names::ROOT;

const DEFAULT_FILE_BYTES: u64 = 100 << 20;
const DEFAULT_FILE_COUNT: u64 = 10;
/// Each rotation renames every old file.
const MAX_FILE_COUNT: u64 = 1_000;

#[derive(Debug)]
pub(super) struct Settings {
    pub(super) levels: Levels,
    pub(super) format: Format,
    pub(super) to_file: bool,
    pub(super) rotation: Option<Rotation>,
    pub(super) log4j_file: Option<PathBuf>,
    /// Problems that do not prevent the start, to be logged once logging works.
    pub(super) warnings: Vec<String>,
}

impl Settings {
    pub(super) fn from_environment() -> io::Result<Settings> {
        let variable = |name: &str| std::env::var_os(name).map(|value| value.to_string_lossy().into_owned());
        Settings::parse(variable).map_err(|message| io::Error::new(io::ErrorKind::InvalidInput, message))
    }

    /// Reads the variables. An empty one counts as unset.
    fn parse(variable: impl Fn(&str) -> Option<String>) -> Result<Settings, String> {
        let get = |name: &str| variable(name).map(|it| it.trim().to_owned()).filter(|it| !it.is_empty());
        let format = match get("OTTLA_LOG_FORMAT").map(|it| it.to_ascii_lowercase()).as_deref() {
            None | Some("text") => Format::Text,
            Some("json") => Format::Json,
            Some(other) => {
                return Err(format!("OTTLA_LOG_FORMAT: '{other}' is not a format; use text or json"));
            }
        };
        let to_file = match get("OTTLA_LOG_FILE") {
            None => true,
            Some(value) if value.eq_ignore_ascii_case("on") => true,
            Some(value) if value.eq_ignore_ascii_case("off") => false,
            Some(other) => {
                return Err(format!(
                    "OTTLA_LOG_FILE: '{other}' is neither on nor off; to move server.log, set LOG_DIR"
                ));
            }
        };
        let number = |name: &str, default: u64, is_valid: fn(u64) -> bool, expected: &str| match get(name) {
            None => Ok(default),
            Some(text) => (text.parse().ok().filter(|number| is_valid(*number)))
                .ok_or_else(|| format!("{name}: '{text}' is invalid; use {expected}")),
        };
        let max_bytes = number(
            "OTTLA_LOG_FILE_BYTES",
            DEFAULT_FILE_BYTES,
            |bytes| bytes == 0 || bytes >= 4096,
            "a number of bytes from 4096, or 0 to turn rotation off",
        )?;
        let old_files = number(
            "OTTLA_LOG_FILE_COUNT",
            DEFAULT_FILE_COUNT,
            |count| (1..=MAX_FILE_COUNT).contains(&count),
            &format!("the number of old files to keep, from 1 to {MAX_FILE_COUNT}"),
        )?;
        let mut named = logger_list(&get("KAFKA_LOG4J_LOGGERS").unwrap_or_default())
            .map_err(|why| format!("KAFKA_LOG4J_LOGGERS: {why}"))?;
        let mut warnings = Vec::from_iter(levels::remove_unknown(&mut named, "KAFKA_LOG4J_LOGGERS"));
        if let Some(level) = get("KAFKA_LOG4J_ROOT_LOGLEVEL") {
            let level = levels::parse(&level).map_err(|why| format!("KAFKA_LOG4J_ROOT_LOGLEVEL: {why}"))?;
            named.insert(ROOT.to_owned(), level);
        }
        let mut modules = NamedLevels::new();
        match get("OTTLA_LOG").map(|filter| filter.parse::<Targets>()) {
            None => {}
            Some(Ok(targets)) => {
                modules = add_filter(&targets, &mut named);
                warnings.extend(levels::remove_unknown(&mut named, "OTTLA_LOG"));
            }
            Some(Err(why)) => warnings
                .push(format!("ignoring OTTLA_LOG: {why}; use a filter such as ottla_broker=debug,info")),
        }
        Ok(Settings {
            levels: Levels::new(named, modules),
            format,
            to_file,
            rotation: (max_bytes > 0).then_some(Rotation { max_bytes, old_files }),
            log4j_file: get("OTTLA_LOG4J_FILE").map(PathBuf::from),
            warnings,
        })
    }
}

/// Parses `LOGGER=LEVEL,LOGGER=LEVEL`.
fn logger_list(list: &str) -> Result<NamedLevels, String> {
    let pair = |pair: &str| {
        let (name, level) = pair.split_once('=').ok_or_else(|| {
            format!("'{pair}' has no level; use a list such as kafka.request.logger=DEBUG,kafka=WARN")
        })?;
        Ok((name.trim().to_owned(), levels::parse(level)?))
    };
    list.split(',').map(str::trim).filter(|pair| !pair.is_empty()).map(pair).collect()
}

/// Adds the default level and the loggers of a filter in the syntax of `RUST_LOG` to `named`, and returns its
/// levels for Rust modules.
fn add_filter(targets: &Targets, named: &mut NamedLevels) -> NamedLevels {
    let level = |filter: LevelFilter| levels::parse(&filter.to_string()).unwrap_or(LogLevel::Info);
    match targets.default_level() {
        Some(default) => _ = named.insert(ROOT.to_owned(), level(default)),
        // As with `RUST_LOG`, a filter without a default logs only what it names.
        None => _ = named.entry(ROOT.to_owned()).or_insert(LogLevel::Off),
    }
    let mut modules = NamedLevels::new();
    for (target, filter) in targets {
        let is_logger = target.contains('.') || matches!(target, "kafka" | ROOT);
        if is_logger { &mut *named } else { &mut modules }.insert(target.to_owned(), level(filter));
    }
    // A level for `ottla_broker` also applies to the crates that run inside it, unless the filter names those itself.
    if let Some(of_broker) = modules.get("ottla_broker").copied() {
        for name in ["ottla_replica", "ottla_controller", "ottla_metrics", "ottla_quota"] {
            modules.entry(name.to_owned()).or_insert(of_broker);
        }
    }
    modules
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use super::*;

    fn parse(variables: &[(&str, &str)]) -> Result<Settings, String> {
        Settings::parse(|name| variables.iter().find(|it| it.0 == name).map(|it| it.1.to_owned()))
    }

    #[test]
    fn ottla_log_is_a_level_or_one_for_each_module() {
        let of = |spec, target, level| parse(&[("OTTLA_LOG", spec)]).unwrap().levels.allows(target, level);
        for nothing in ["", "ottla_broker=loud"] {
            assert!(of(nothing, "ottla_broker", Level::INFO) && !of(nothing, "ottla_broker", Level::DEBUG));
        }
        assert!(of("debug", "ottla_log", Level::DEBUG) && !of("debug", "kafka.request.logger", Level::DEBUG));
        let parts = "ottla_broker=debug,info";
        assert!(of(parts, "ottla_broker::node", Level::DEBUG) && !of(parts, "ottla_log", Level::DEBUG));
        assert!(of(parts, "ottla_log", Level::INFO));
        assert!(of(parts, "ottla_replica", Level::DEBUG) && of(parts, "ottla_controller", Level::DEBUG));
        assert!(of(parts, "ottla_metrics::telemetry", Level::DEBUG));
        let quiet = "ottla_broker=debug,ottla_replica=warn";
        assert!(of(quiet, "ottla_controller", Level::DEBUG) && !of(quiet, "ottla_replica", Level::INFO));
        assert!(!of(quiet, "ottla_log", Level::ERROR));
        assert!(of("kafka.authorizer.logger=debug,info", "kafka.authorizer.logger", Level::DEBUG));
        assert!(!of("ottla_broker=debug,ottla_broker::network=warn", "ottla_broker::network", Level::INFO));
    }

    #[test]
    fn the_variables_of_kafkas_image_set_levels() {
        let loggers = " kafka.network=debug, kafka.producer.async.DefaultEventHandler=INFO,";
        let settings =
            parse(&[("KAFKA_LOG4J_ROOT_LOGLEVEL", "WARN"), ("KAFKA_LOG4J_LOGGERS", loggers)]).unwrap();
        assert!(settings.levels.allows("ottla_broker::network", Level::DEBUG));
        assert!(!settings.levels.allows("ottla_broker", Level::INFO));
        assert!(matches!(&settings.warnings[..], [one] if one.contains("DefaultEventHandler")));
    }

    #[test]
    fn an_invalid_value_names_its_variable() {
        for variable in [
            ("KAFKA_LOG4J_ROOT_LOGLEVEL", "LOUD"),
            ("KAFKA_LOG4J_LOGGERS", "kafka"),
            ("KAFKA_LOG4J_LOGGERS", "kafka=LOUD"),
            ("OTTLA_LOG_FORMAT", "xml"),
            ("OTTLA_LOG_FILE", "/tmp/server.log"),
            ("OTTLA_LOG_FILE_BYTES", "100"),
            ("OTTLA_LOG_FILE_BYTES", "1G"),
            ("OTTLA_LOG_FILE_COUNT", "0"),
        ] {
            assert!(parse(&[variable]).unwrap_err().starts_with(&format!("{}: '", variable.0)));
        }
    }
}
