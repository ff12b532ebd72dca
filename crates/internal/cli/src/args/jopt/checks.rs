//! The option checks and messages of Kafka's `CommandLineUtils`.

use std::io::Write;

use super::{ParsedOptions, Parser};
use crate::runtime::{KAFKA_VERSION, Out, Stop};

impl Parser {
    /// Builds a usage error: `message` and the help on standard error, exit status 1.
    pub fn usage(&self, message: impl std::fmt::Display) -> Stop {
        Stop::error(format!("{message}\n{}", self.help().trim_end_matches('\n')))
    }

    /// Handles `--help`, `--version` and an empty command line.
    ///
    /// Without arguments it prints the help to standard error, as Kafka does. `--help` prints to standard
    /// output and exits with status 0, so that it can be piped (Kafka uses standard error and status 1).
    pub fn help_or_version(&self, found: &ParsedOptions, about: &str, out: &mut Out) -> Result<(), Stop> {
        if found.nothing {
            return Err(self.usage(about));
        }
        if found.has("help") {
            write!(out, "{about}\n{}", self.help())?;
            return Err(Stop::quiet(0));
        }
        if found.has("version") {
            writeln!(out, "{KAFKA_VERSION}")?;
            return Err(Stop::quiet(0));
        }
        Ok(())
    }

    /// Fails unless all `required` options are given.
    pub fn check_required(&self, found: &ParsedOptions, required: &[&str]) -> Result<(), Stop> {
        match required.iter().find(|name| !found.has(name)) {
            Some(name) => Err(self.usage(format!("Missing required argument \"{}\"", self.spell(name)))),
            None => Ok(()),
        }
    }

    /// Fails if `used` is combined with any of `invalid`.
    pub fn check_invalid(&self, found: &ParsedOptions, used: &str, invalid: &[&str]) -> Result<(), Stop> {
        if !found.has(used) {
            return Ok(());
        }
        match invalid.iter().find(|name| found.has(name)) {
            Some(name) => Err(self.usage(format!(
                "Option \"{}\" can't be used with option \"{}\"",
                self.spell(used),
                self.spell(name)
            ))),
            None => Ok(()),
        }
    }

    /// Fails if all of `used` are combined with any of `invalid`. `more` is appended to the message.
    pub fn check_invalid_set(
        &self,
        found: &ParsedOptions,
        used: &[&str],
        invalid: &[&str],
        more: &str,
    ) -> Result<(), Stop> {
        if !used.iter().all(|name| found.has(name)) {
            return Ok(());
        }
        match invalid.iter().find(|name| found.has(name)) {
            Some(name) => {
                let used: Vec<String> = used.iter().map(|name| self.spell(name)).collect();
                Err(self.usage(format!(
                    "Option combination \"[{}]\" can't be used with option \"{}\"{more}",
                    used.join(", "),
                    self.spell(name)
                )))
            }
            None => Ok(()),
        }
    }

    /// Fails unless exactly one of these options is given.
    pub fn check_one_of(&self, found: &ParsedOptions, names: &[&str]) -> Result<(), Stop> {
        if names.iter().filter(|name| found.has(name)).count() == 1 {
            return Ok(());
        }
        let names: Vec<String> = names.iter().map(|name| self.spell(name)).collect();
        Err(self.usage(format!("Exactly one of the following arguments is required: {}", names.join(", "))))
    }
}

/// Parses `key=value` pairs. The value may contain `=` or be missing.
pub fn key_values(pairs: &[&str]) -> Vec<(String, String)> {
    pairs
        .iter()
        .map(|pair| pair.split_once('=').unwrap_or((pair, "")))
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect()
}
