//! Levels from a `log4j2.properties` file, which is read again periodically. Its appenders and layouts are
//! ignored.

use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use ottla_config::properties::Properties;
use tracing::{info, warn};

use super::levels::{self, NamedLevels};
use super::names::ROOT;

const DEFAULT_INTERVAL: Duration = Duration::from_secs(30);
const MAX_FILE_BYTES: u64 = 1 << 20;

#[derive(Debug, PartialEq)]
struct Log4jFile {
    levels: NamedLevels,
    /// The time until the next read (`monitorInterval`).
    interval: Duration,
}

/// Passes the file's levels to `apply` before it returns, and again whenever they change. A file that is
/// missing or invalid is reported once and changes nothing, because it can be corrected without a restart.
pub(super) fn watch(path: PathBuf, apply: impl Fn(NamedLevels) + Send + 'static) -> io::Result<()> {
    let (mut applied, mut problem, mut interval) = (None, None, DEFAULT_INTERVAL);
    let mut check = move || {
        let name = path.display().to_string();
        match read(&path) {
            Ok(mut file) => {
                (problem, interval) = (None, file.interval);
                if applied.as_ref() != Some(&file.levels) {
                    applied = Some(file.levels.clone());
                    let warning = levels::remove_unknown(&mut file.levels, &name);
                    apply(file.levels);
                    info!("applied the log levels of {name}");
                    if let Some(warning) = warning {
                        warn!("{warning}");
                    }
                }
            }
            Err(why) if problem.as_ref() == Some(&why) => {}
            Err(why) => {
                warn!("cannot apply {name} (OTTLA_LOG4J_FILE), keeping the current log levels: {why}");
                problem = Some(why);
            }
        }
        interval
    };
    let mut wait = check();
    let repeat = move || {
        loop {
            std::thread::sleep(wait);
            wait = check();
        }
    };
    std::thread::Builder::new().name("log-levels".into()).spawn(repeat).map(drop)
}

fn read(path: &Path) -> Result<Log4jFile, String> {
    let mut bytes = Vec::new();
    let file = std::fs::File::open(path);
    file.and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)).map_err(|e| e.to_string())?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        return Err(format!("it is larger than {MAX_FILE_BYTES} bytes"));
    }
    parse(&bytes, |name| std::env::var(name).ok())
}

fn parse(bytes: &[u8], variable: impl Fn(&str) -> Option<String>) -> Result<Log4jFile, String> {
    let properties = Properties::parse("the file", bytes).map_err(|error| error.to_string())?;
    // `PREFIX.level = LEVEL`, or the short form `PREFIX = LEVEL, APPENDER...`.
    let level_of = |prefix: &str| {
        let entry = properties.entry(&format!("{prefix}.level")).or_else(|| properties.entry(prefix))?;
        let written = entry.value.split(',').next().unwrap_or_default().trim();
        // The message quotes the text as it is written, because a variable may hold a secret.
        let level =
            levels::parse(&resolve(written, &properties, &variable)).or_else(|_| levels::parse(written));
        (!written.is_empty()).then(|| level.map_err(|why| format!("line {}: {why}", entry.line)))
    };
    let mut levels = NamedLevels::new();
    let named = properties.entries().iter().filter_map(|entry| {
        let prefix = entry.key.strip_suffix(".name")?;
        (!prefix.strip_prefix("logger.")?.contains('.')).then_some((entry.value.trim(), prefix))
    });
    for (name, prefix) in named.chain([(ROOT, "rootLogger")]) {
        if let Some(level) = level_of(prefix) {
            levels.insert(name.to_owned(), level?);
        }
    }
    if levels.is_empty() {
        return Err("it sets no level; use Log4j 2's properties format, as in rootLogger.level=INFO".into());
    }
    let seconds = properties.get("monitorInterval").and_then(|text| text.trim().parse::<u32>().ok());
    let interval = seconds.filter(|seconds| *seconds > 0).map(|seconds| Duration::from_secs(seconds.into()));
    Ok(Log4jFile { levels, interval: interval.unwrap_or(DEFAULT_INTERVAL) })
}

/// Resolves a value that is one lookup: `${env:NAME}`, or `${NAME}` for the key `property.NAME`, each with an
/// optional `:-DEFAULT`.
fn resolve(value: &str, properties: &Properties, variable: &impl Fn(&str) -> Option<String>) -> String {
    let Some(lookup) = value.strip_prefix("${").and_then(|rest| rest.strip_suffix('}')) else {
        return value.to_owned();
    };
    let (name, default) = lookup.split_once(":-").unwrap_or((lookup, value));
    let found = match name.strip_prefix("env:") {
        Some(name) => variable(name),
        None => properties.get(&format!("property.{name}")).map(str::to_owned),
    };
    found.unwrap_or_else(|| default.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn levels(text: &str) -> Result<String, String> {
        let file = parse(text.as_bytes(), |name| (name == "SET").then(|| "error".to_owned()))?;
        Ok(file.levels.iter().map(|(name, level)| format!("{name}={level} ")).collect())
    }

    #[test]
    fn levels_are_read_in_both_forms_and_with_lookups() {
        let text = "appender.console.name = STDOUT\nrootLogger = warn, STDOUT\nproperty.mine = TRACE\n\
                    logger.a.name = a\nlogger.a.level = ${env:SET:-INFO}\nlogger.a.appenderRef.x.name = x\n\
                    logger.b.name = b\nlogger.b.level = ${env:UNSET:-DEBUG}\n\
                    logger.c.name = c\nlogger.c = ${mine}\nlogger.d.name = d\n";
        assert_eq!(levels(text).unwrap(), "a=ERROR b=DEBUG c=TRACE root=WARN ");
        assert_eq!(parse(text.as_bytes(), |_| None).unwrap().interval, DEFAULT_INTERVAL);
    }

    #[test]
    fn an_invalid_or_half_written_file_is_rejected() {
        assert!(levels("\nrootLogger.level=LOUD").unwrap_err().starts_with("line 2: 'LOUD' is not"));
        assert!(levels("").unwrap_err().starts_with("it sets no level"));
        assert!(levels("Configuration:\n  Loggers:\n").is_err());
    }
}
