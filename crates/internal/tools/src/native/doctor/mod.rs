//! `ottla doctor`: read-only diagnostics.
//!
//! * Without options, checks a running cluster from this machine.
//! * `--config FILE` audits the security of a node's configuration.
//! * `--before-move` checks whether an Apache Kafka node, or a whole cluster, can be migrated to Ottla.

mod cluster;
mod guarantee;
mod migration;
mod security;
mod tier;

use std::fmt::Display;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use ottla_cli::stdio::{self, Colour};
use ottla_client::overview::Health;
use serde::Serialize;

use super::{Output, OutputFormat, StartCheck, block_on, end};
use crate::json_output;

/// Diagnose a cluster or a configuration; changes nothing. Exits with status 0 if there are no blocking
/// problems.
#[derive(Debug, Parser)]
#[command(after_help = EXAMPLES)]
pub(super) struct Arguments {
    /// Check whether the Apache Kafka node with this server.properties can be migrated to Ottla. Without a file, check the
    /// running cluster and print the order of its nodes.
    #[arg(long, value_name = "FILE", num_args = 0..=1)]
    before_move: Option<Option<PathBuf>>,
    /// Audit this server.properties for unauthenticated access, expired certificates and weak passwords, and
    /// test its store for tiered storage.
    #[arg(long, value_name = "FILE", conflicts_with = "before_move")]
    config: Option<PathBuf>,
    /// Bootstrap servers, as a comma-separated list of host:port.
    #[arg(short, long, env = "OTTLA_BOOTSTRAP", default_value = "localhost:9092")]
    bootstrap: String,
    /// Same as --bootstrap. With --before-move FILE, check the cluster as well as the node.
    #[arg(long, value_name = "BOOTSTRAP", conflicts_with = "config")]
    bootstrap_server: Option<String>,
    #[command(flatten)]
    output: Output,
}

const EXAMPLES: &str = "\
Examples:
  ottla doctor -b kafka1:9092                                       check a running cluster
  ottla doctor --config config/server.properties                    security audit of a configuration
  ottla doctor --before-move --bootstrap-server kafka1:9092         check an Apache Kafka cluster, and plan its migration
  ottla doctor --before-move /opt/kafka/config/server.properties    check one of its nodes";

/// What to do for each of [`Findings::steps`].
const EACH_STEP: &str = "\
First run ottla doctor --before-move FILE on every node: only that check sees its files, secrets and JVM options.
Then, for each node in this order: stop Apache Kafka, start Ottla with the same file, and repeat this command until it passes.";

/// The results of the checks, in the order in which they ran.
#[derive(Debug, Default)]
struct Findings {
    all: Vec<Finding>,
    /// The nodes that are left to migrate, in order.
    steps: Vec<String>,
}

#[derive(Serialize)]
struct Report<'a> {
    verdict: String,
    findings: &'a [Finding],
    #[serde(skip_serializing_if = "<[String]>::is_empty")]
    steps: &'a [String],
}

#[derive(Debug, Serialize)]
struct Finding {
    kind: Severity,
    what: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
enum Severity {
    #[serde(rename = "good")]
    Good,
    /// Works, but differently from Apache Kafka, insecurely, or only for a limited time.
    #[serde(rename = "know")]
    Warning,
    /// A blocking problem.
    #[serde(rename = "STOPS")]
    Blocking,
}

impl Severity {
    fn word(self) -> (&'static str, Colour) {
        match self {
            Severity::Good => ("ok", Colour::Green),
            Severity::Warning => ("warning", Colour::Yellow),
            Severity::Blocking => ("error", Colour::Red),
        }
    }
}

impl Findings {
    fn good(&mut self, message: impl Display) {
        self.add(Severity::Good, message);
    }

    fn warn(&mut self, message: impl Display) {
        self.add(Severity::Warning, message);
    }

    fn block(&mut self, message: impl Display) {
        self.add(Severity::Blocking, message);
    }

    fn add(&mut self, kind: Severity, what: impl Display) {
        self.all.push(Finding { kind, what: what.to_string() });
    }

    fn count(&self, kind: Severity) -> usize {
        self.all.iter().filter(|finding| finding.kind == kind).count()
    }

    /// Formats one line per finding.
    fn lines(&self, colours: bool) -> Vec<String> {
        let line = |Finding { kind, what }: &Finding| {
            let (word, colour) = kind.word();
            let shown = if colours { stdio::coloured(word, colour) } else { word.to_owned() };
            format!("{shown}{:1$}{what}", "", 8 - word.len())
        };
        self.all.iter().map(line).collect()
    }

    /// Returns the summary line, which starts with `bad` if there is a blocking problem and with `good`
    /// otherwise.
    fn verdict(&self, good: &str, bad: &str) -> String {
        match (self.count(Severity::Blocking), self.count(Severity::Warning)) {
            (0, 0) => good.to_owned(),
            (0, warnings) => format!("{good}, {warnings} warning(s)"),
            (blocking, _) => format!("{bad}: {blocking} blocking problem(s); nothing was changed"),
        }
    }

    fn end(&self, form: OutputFormat, good: &str, bad: &str) -> ExitCode {
        let verdict = self.verdict(good, bad);
        match form {
            OutputFormat::Text => {
                self.lines(true).iter().for_each(|line| println!("{line}"));
                if !self.steps.is_empty() {
                    println!("\n{EACH_STEP}");
                    self.steps.iter().zip(1..).for_each(|(step, number)| println!("{number:>3}. {step}"));
                    println!();
                }
                println!("{verdict}");
            }
            OutputFormat::Json => {
                println!(
                    "{}",
                    json_output::json(&Report { verdict, findings: &self.all, steps: &self.steps })
                );
            }
        }
        ExitCode::from(u8::from(self.count(Severity::Blocking) > 0))
    }
}

pub(super) fn run(arguments: Arguments, start_check: Option<StartCheck>) -> ExitCode {
    let form = arguments.output.form();
    if let Some(file) = &arguments.config {
        return end(
            security::check(file).map(|findings| findings.end(form, "no blocking problems", "not safe"))
        );
    }
    let bootstrap = arguments.bootstrap_server.as_ref().unwrap_or(&arguments.bootstrap);
    match &arguments.before_move {
        Some(file) => {
            let checked = file.as_ref().map(|file| migration::check(file, start_check));
            end(checked.unwrap_or_else(|| Ok(Findings::default())).map(|mut findings| {
                block_on(async {
                    if file.is_none() || arguments.bootstrap_server.is_some() {
                        migration::running::check(&mut findings, bootstrap).await;
                    }
                    findings.end(form, "ready to move", "not ready")
                })
            }))
        }
        None => block_on(async {
            let (findings, health) = cluster::check(bootstrap).await;
            // Use the same terms as `ottla health` and `ottla status`.
            let good = if health == Health::Healthy { "all is well" } else { health.as_str() };
            findings.end(form, good, "unhealthy")
        }),
    }
}
