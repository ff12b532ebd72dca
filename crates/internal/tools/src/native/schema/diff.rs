//! `ottla schema diff`: the changed lines between two versions, or between a version and a file.

use std::path::PathBuf;

use ottla_admin::registry::{RegistryClient, SchemaSource};
use ottla_cli::stdio::without_controls;
use serde_json::json;

use super::input::{FileOptions, Selector};
use super::{Context, fetch, indented, parse};

/// After this time, the rest of a changed region is shown as replaced.
const DIFF_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(2);

#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    subject: String,
    /// Compare with this file, instead of another version.
    #[arg(conflicts_with = "to")]
    file: Option<PathBuf>,
    /// The old version. Defaults to the one before --to, or with a file to the latest.
    #[arg(long, value_name = "VERSION", value_parser = clap::value_parser!(i32).range(1..))]
    from: Option<i32>,
    /// The new version. Defaults to the latest.
    #[arg(long, value_name = "VERSION", value_parser = clap::value_parser!(i32).range(1..))]
    to: Option<i32>,
    #[command(flatten)]
    options: FileOptions,
}

pub(super) async fn run(context: &Context<'_>, arguments: &Arguments) -> Result<(), String> {
    let Arguments { subject, file, from, to, options } = arguments;
    let client = context.client().await?;
    let version = async |number: Option<i32>| {
        let selector = Selector { subject: subject.clone(), number, has_version: true };
        fetch(client, &selector).await.map(|found| (found.version, found.source))
    };
    let ((from, old), to, new) = match file {
        Some(file) => {
            let (mut new, old) = (options.read(file)?, version(*from).await?);
            if new.references.is_empty() {
                new.references.clone_from(&old.1.references);
            }
            (old, file.display().to_string(), new)
        }
        None => {
            let (to, new) = version(*to).await?;
            let from = match from {
                Some(from) => *from,
                None => client.versions(subject, false).await?.into_iter().rfind(|it| *it < to).ok_or_else(
                    || {
                        format!(
                            "{subject} has no version before {to}\n    next: give a file to compare it with"
                        )
                    },
                )?,
            };
            (version(Some(from)).await?, format!("{subject}:{to}"), new)
        }
    };
    let from = format!("{subject}:{from}");
    let (old, new) = (printed(client, &old, subject, &from).await, printed(client, &new, subject, &to).await);
    let diff = similar::TextDiff::configure().timeout(DIFF_TIMEOUT).diff_lines(&old, &new);
    let hunks = diff.unified_diff().to_string();
    context.print(&json!({"from": from, "to": to, "equal": hunks.is_empty(), "diff": hunks}), || {
        let text = match hunks.is_empty() {
            true => format!("{from} and {to} do not differ\n"),
            false => format!("--- {from}\n+++ {to}\n{hunks}"),
        };
        without_controls(&text).into_owned()
    });
    Ok(())
}

/// Returns a schema's references and its text, printed so that white space and comments make no difference. A schema that
/// cannot be parsed is compared as it is written.
async fn printed(client: &RegistryClient, source: &SchemaSource, subject: &str, name: &str) -> String {
    let text = match parse(client, source, Some(subject), name).await {
        Ok(schema) => schema.canonical(),
        Err(why) => {
            eprintln!("{}", without_controls(&why));
            source.schema.clone()
        }
    };
    let references =
        source.references.iter().map(|it| format!("reference {}={}:{}\n", it.name, it.subject, it.version));
    references.collect::<String>() + indented(source.format, &text).trim_end() + "\n"
}
