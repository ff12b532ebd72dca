//! `ottla config check FILE`: reports all problems of a configuration file, with the server's own messages.

use std::process::ExitCode;

use ottla_cli::config_file;
use ottla_config::Problem;
use serde::Serialize;

use super::super::{OutputFormat, tier};
use super::{Check, tls_check};
use crate::json_output;

#[derive(Serialize)]
struct Report<'a> {
    file: &'a str,
    errors: Vec<ProblemJson<'a>>,
    warnings: Vec<ProblemJson<'a>>,
}

#[derive(Serialize)]
struct ProblemJson<'a> {
    place: Option<&'a str>,
    key: Option<&'a str>,
    value: Option<&'a str>,
    message: &'a str,
    allowed: Option<&'a str>,
    next: Option<&'a str>,
}

pub(super) fn run(arguments: &Check) -> Result<ExitCode, String> {
    let shown = arguments.file.display().to_string();
    let overrides = arguments
        .overrides
        .iter()
        .map(|pair| {
            pair.split_once('=')
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .ok_or_else(|| format!("--override {pair}: expected KEY=VALUE"))
        })
        .collect::<Result<Vec<_>, _>>()?;
    let (errors, warnings) =
        match config_file::read(&arguments.file, &overrides).map_err(|error| error.to_string())? {
            Ok(loaded) if loaded.unserved.is_empty() => {
                let mut stores = tls_check::problems(&loaded.config);
                stores.errors.extend(tier::store_problem(&loaded.config));
                (stores.errors, [loaded.warnings, stores.warnings].concat())
            }
            Ok(loaded) => (loaded.unserved, loaded.warnings),
            Err(problems) => (problems.errors, problems.warnings),
        };
    match arguments.output.form() {
        OutputFormat::Text => {
            for error in &errors {
                println!("error: {error}");
            }
            for warning in &warnings {
                println!("warning: {warning}");
            }
            match (errors.len(), warnings.len()) {
                (0, 0) => println!("{shown}: OK"),
                (0, warning_count) => println!("{shown}: OK, {warning_count} warning(s)"),
                (error_count, warning_count) => {
                    println!("{shown}: {error_count} error(s), {warning_count} warning(s)")
                }
            }
        }
        OutputFormat::Json => {
            let (errors, warnings) = (found(&errors), found(&warnings));
            println!("{}", json_output::json(&Report { file: &shown, errors, warnings }));
        }
    }
    let bad = !errors.is_empty() || (arguments.strict && !warnings.is_empty());
    Ok(ExitCode::from(u8::from(bad)))
}

fn found(problems: &[Problem]) -> Vec<ProblemJson<'_>> {
    let found = problems.iter().map(|problem| ProblemJson {
        place: problem.place.as_deref(),
        key: problem.key.as_deref(),
        value: problem.value.as_deref(),
        message: &problem.message,
        allowed: problem.allowed.as_deref(),
        next: problem.next.as_deref(),
    });
    found.collect()
}
