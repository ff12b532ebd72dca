//! `ottla schema check`: compares a file with earlier versions.
//!
//! The comparison runs here, so the result has the same fields with every registry, and needs none for two files.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use ottla_admin::not_found::hint;
use ottla_admin::registry::RegistryError;
use ottla_cli::stdio::without_controls;
use ottla_schemas::{CompareOptions, Compatibility, Schema};
use serde::Serialize;

use super::input::{FileOptions, Selector};
use super::{Context, fetch, parse};

/// The exit status of a check that could not be made. 1 means incompatible, and 2 a usage error.
pub(super) const FAILED: u8 = 3;

#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    /// The subject, or one version of it. With --local, the file of the earlier version.
    #[arg(value_name = "SUBJECT[:VERSION]")]
    earlier: String,
    /// The new schema.
    file: PathBuf,
    /// Compare two files. Only --reference needs a registry then.
    #[arg(long)]
    local: bool,
    /// BACKWARD, FORWARD or FULL, each also with _TRANSITIVE, or NONE. Defaults to the subject's level, or with --local to
    /// BACKWARD.
    #[arg(long)]
    level: Option<Compatibility>,
    /// Let an open JSON Schema object gain optional properties, as the compatibility policy LENIENT does.
    #[arg(long)]
    lenient: bool,
    #[command(flatten)]
    options: FileOptions,
}

#[derive(Serialize)]
struct Report {
    compatible: bool,
    level: String,
    /// The files or `SUBJECT:VERSION`, the newest first.
    compared_with: Vec<String>,
    problems: Vec<Problem>,
}

#[derive(Serialize)]
struct Problem {
    against: String,
    field: String,
    rule: &'static str,
    problem: String,
    remedy: String,
}

/// A comparison of one new schema with any number of earlier ones.
struct Check {
    new: Schema,
    level: Compatibility,
    options: CompareOptions,
    report: Report,
}

impl Check {
    fn new(new: Schema, level: Compatibility, is_lenient: bool) -> Check {
        let mut options = CompareOptions::default();
        options.is_lenient = is_lenient;
        let report = Report {
            compatible: true,
            level: level.to_string(),
            compared_with: Vec::new(),
            problems: Vec::new(),
        };
        Check { new, level, options, report }
    }

    fn compare(&mut self, name: String, old: &Schema) -> Result<(), String> {
        let found = self.level.check(&self.new, old, self.options);
        for it in found.map_err(|error| format!("failed to compare with {name}: {error}"))? {
            let against = name.clone();
            self.report.compatible = false;
            self.report.problems.push(Problem {
                against,
                field: it.path,
                rule: it.rule,
                problem: it.problem,
                remedy: it.remedy,
            });
        }
        self.report.compared_with.push(name);
        Ok(())
    }
}

pub(super) async fn run(context: &Context<'_>, arguments: &Arguments) -> Result<ExitCode, String> {
    let Arguments { earlier, file, level, lenient, options, .. } = arguments;
    let report = if arguments.local {
        let new = context.load_new(options, file, None).await?;
        let old = context.load(options, Path::new(earlier), None).await?;
        let mut check = Check::new(new, level.unwrap_or_default(), *lenient);
        check.compare(earlier.clone(), &old)?;
        check.report
    } else {
        against_subject(context, arguments).await?
    };
    context.print(&report, || without_controls(&text(&file.display().to_string(), &report)).into_owned());
    Ok(ExitCode::from(u8::from(!report.compatible)))
}

async fn against_subject(context: &Context<'_>, arguments: &Arguments) -> Result<Report, String> {
    let selector: Selector = arguments.earlier.parse()?;
    let subject = &selector.subject;
    let new = context.load_new(&arguments.options, &arguments.file, Some(subject)).await?;
    let client = context.client().await?;
    let (level, is_lenient) = match arguments.level {
        Some(level) => (level, false),
        None => {
            let config = client.config(subject).await.map_err(|error| match error {
                RegistryError::Failed(403, why) => {
                    format!("{why}\n    next: give the subject's level with --level")
                }
                other => other.into(),
            })?;
            let level =
                config.level.ok_or("the registry reports no compatibility level\n    next: add --level")?;
            let level = level.parse::<Compatibility>().map_err(|error| error.to_string())?;
            (level, config.policy.is_some_and(|policy| policy.eq_ignore_ascii_case("LENIENT")))
        }
    };
    let versions = match selector.has_version {
        true => vec![selector.number],
        false => client.compared_versions(subject, level).await?.into_iter().map(Some).collect(),
    };
    if versions.is_empty() {
        // A misspelled subject would pass every check. This request also fails if the URL is not a registry's.
        let subjects: Vec<String> = client.get("/subjects").await?;
        if Path::new(subject).is_file() {
            return Err(format!(
                "{subject} is a file, and not a subject\n    next: add --local to compare two files"
            ));
        }
        eprintln!("{subject}: the subject has no versions yet{}", hint(subject, &subjects));
    }
    let mut check = Check::new(new, level, is_lenient || arguments.lenient);
    for number in versions {
        let old = fetch(client, &Selector { number, ..selector.clone() }).await?;
        let name = format!("{subject}:{}", old.version);
        check.compare(name.clone(), &parse(client, &old.source, Some(subject), &name).await?)?;
    }
    Ok(check.report)
}

fn text(file: &str, report: &Report) -> String {
    let Report { level, compared_with, problems, .. } = report;
    if compared_with.is_empty() {
        return format!("{file} is valid, and would be the first version\n");
    }
    if problems.is_empty() {
        return format!("{file} is compatible with {} ({level})\n", compared_with.join(", "));
    }
    let mut out = String::new();
    for group in problems.chunk_by(|a, b| a.against == b.against) {
        out += &format!("{file} is not compatible with {} ({level})\n", group[0].against);
        for Problem { field, rule, problem, remedy, .. } in group {
            out += &format!("  field:  {field}\n  rule:   {rule}: {problem}\n  remedy: {remedy}\n");
        }
    }
    out
}
