//! `ottla schema`: lists, shows, registers, checks, compares and deletes the schemas of a registry with Confluent's API.

mod check;
mod connect;
mod delete;
mod diff;
mod input;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use ottla_admin::not_found::hint;
use ottla_admin::registry::{RegistryClient, RegistryError, SchemaId, SchemaSource, Version, subject_path};
use ottla_base::sort::StableSort;
use ottla_cli::stdio::without_controls;
use ottla_client::Properties;
use ottla_schemas::{Format, Schema};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::OnceCell;

use super::status::{plain, table};
use super::{Output, OutputFormat, block_on};
use crate::json_output;
pub(super) use connect::RegistryOption;
pub(super) use input::Selector;
pub(super) use input::{FileOptions, SchemaType};

/// Manage Avro, Protobuf and JSON schemas in a schema registry.
#[derive(Debug, Parser)]
#[command(disable_help_subcommand = true, after_help = EXAMPLES)]
pub(super) struct Arguments {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    registry: RegistryOption,
    /// Client properties file, with basic.auth.user.info, bearer.auth.token or schema.registry.ssl.* for a secured registry.
    #[arg(long, value_name = "FILE", env = "OTTLA_COMMAND_CONFIG", global = true)]
    command_config: Option<String>,
    #[command(flatten)]
    output: Output,
}

const EXAMPLES: &str = "\
Examples:
  ottla schema register orders-value order.avsc
  ottla schema register orders-value order.proto --reference address.proto=addresses:1
  ottla schema check orders-value order.avsc
  ottla schema check --local old.avsc new.avsc --level FULL
  ottla schema diff orders-value --from 1 --to 3
  ottla schema delete orders-value:2 --yes";

#[derive(Debug, Subcommand)]
enum Command {
    /// List the subjects, or the versions of one.
    List {
        subject: Option<String>,
        /// Include what is soft-deleted.
        #[arg(long)]
        deleted: bool,
    },
    /// Print a schema: by default the subject's latest version.
    Get {
        #[arg(value_name = "SUBJECT[:VERSION]", required_unless_present = "id", conflicts_with = "id")]
        target: Option<Selector>,
        /// Print the schema with this ID.
        #[arg(long)]
        id: Option<i32>,
    },
    /// Register a file as a subject's next version, unless the subject has that schema already.
    Register {
        subject: String,
        file: PathBuf,
        /// Let the registry sort what has no meaningful order, so that an equivalent schema gets the same ID.
        #[arg(long)]
        normalize: bool,
        #[command(flatten)]
        options: FileOptions,
    },
    /// Check a file against a subject or another file. Exits with 1 if it is incompatible, and with 3 if the check fails.
    Check(check::Arguments),
    /// Show the changed lines between two versions, or between a version and a file.
    Diff(diff::Arguments),
    /// Delete a subject or one version. Without --permanent, existing records can still be decoded.
    Delete(delete::Arguments),
}

/// What every subcommand needs. It connects on first use, because `check --local` needs no registry.
struct Context<'a> {
    arguments: &'a Arguments,
    properties: Properties,
    client: OnceCell<RegistryClient>,
}

pub(super) fn run(arguments: Arguments) -> ExitCode {
    block_on(async {
        work(&arguments).await.unwrap_or_else(|message| {
            eprintln!("{}", without_controls(&message));
            ExitCode::from(if matches!(arguments.command, Command::Check(_)) { check::FAILED } else { 1 })
        })
    })
}

async fn work(arguments: &Arguments) -> Result<ExitCode, String> {
    let properties =
        ottla_cli::runtime::properties(arguments.command_config.as_deref()).map_err(|stop| stop.err)?;
    let context = Context { arguments, properties, client: OnceCell::new() };
    match &arguments.command {
        Command::List { subject: None, deleted } => context.list_subjects(*deleted).await?,
        Command::List { subject: Some(subject), deleted } => context.list_versions(subject, *deleted).await?,
        Command::Get { target, id } => context.get(target.as_ref(), id.unwrap_or_default()).await?,
        Command::Register { subject, file, normalize, options } => {
            context.register(subject, file, *normalize, options).await?
        }
        Command::Check(arguments) => return check::run(&context, arguments).await,
        Command::Diff(arguments) => diff::run(&context, arguments).await?,
        Command::Delete(arguments) => delete::run(&context, arguments).await?,
    }
    Ok(ExitCode::SUCCESS)
}

impl Context<'_> {
    async fn client(&self) -> Result<&RegistryClient, String> {
        self.client.get_or_try_init(|| self.arguments.registry.connect(&self.properties)).await
    }

    fn print(&self, json: &impl Serialize, text: impl FnOnce() -> String) {
        match self.arguments.output.form() {
            OutputFormat::Json => println!("{}", json_output::json(json)),
            OutputFormat::Text => print!("{}", text()),
        }
    }

    /// Reads and parses a file that belongs to `subject`.
    async fn load(
        &self,
        options: &FileOptions,
        file: &Path,
        subject: Option<&str>,
    ) -> Result<Schema, String> {
        let (source, name) = (options.read(file)?, file.display().to_string());
        match source.references.is_empty() {
            true => Schema::parse(source.format, &source.schema, &[])
                .map_err(|why| invalid(&name, source.format, &why)),
            false => parse(self.client().await?, &source, subject, &name).await,
        }
    }

    /// Like [`Context::load`], with the rules for a schema that is to be registered.
    async fn load_new(
        &self,
        options: &FileOptions,
        file: &Path,
        subject: Option<&str>,
    ) -> Result<Schema, String> {
        let schema = self.load(options, file, subject).await?;
        schema.check_new().map_err(|why| invalid(&file.display().to_string(), schema.format(), &why))?;
        Ok(schema)
    }

    async fn list_subjects(&self, deleted: bool) -> Result<(), String> {
        let target = if deleted { "/subjects?deleted=true" } else { "/subjects" };
        let mut subjects: Vec<String> = self.client().await?.get(target).await?;
        subjects.stable_sort();
        self.print(&subjects, || match subjects.is_empty() {
            true => "no subjects yet: ottla schema register orders-value order.avsc\n".to_owned(),
            false => subjects.iter().map(|subject| plain(subject) + "\n").collect(),
        });
        Ok(())
    }

    async fn list_versions(&self, subject: &str, deleted: bool) -> Result<(), String> {
        let client = self.client().await?;
        let live = client.versions(subject, false).await?;
        let numbers = if deleted { client.versions(subject, true).await? } else { live.clone() };
        if numbers.is_empty() {
            let whole = Selector { subject: subject.to_owned(), number: None, has_version: false };
            return Err(no_such(client, &whole).await);
        }
        let (mut values, mut rows) = (Vec::new(), Vec::new());
        for number in numbers {
            let Version { id, source, .. } = client.stored_version(subject, number).await?;
            let is_deleted = !live.contains(&number);
            values.push(
                json!({"version": number, "id": id, "schemaType": source.format, "deleted": is_deleted}),
            );
            let state = if is_deleted { "deleted" } else { "live" };
            rows.push(vec![number.to_string(), id.to_string(), source.format.to_string(), state.to_owned()]);
        }
        self.print(&values, || {
            let mut out = String::new();
            table(&mut out, &["version", "id", "format", "state"], rows);
            out
        });
        Ok(())
    }

    async fn get(&self, target: Option<&Selector>, id: i32) -> Result<(), String> {
        #[derive(Serialize)]
        struct Found<'a> {
            subject: Option<&'a str>,
            version: Option<i32>,
            id: i32,
            #[serde(flatten)]
            source: SchemaSource,
        }
        let client = self.client().await?;
        let found = match target {
            Some(target) => {
                let Version { version, id, source, .. } = fetch(client, target).await?;
                Found { subject: Some(&target.subject), version: Some(version), id, source }
            }
            None => {
                Found { subject: None, version: None, id, source: client.schema(SchemaId::Number(id)).await? }
            }
        };
        self.print(&found, || {
            without_controls(&indented(found.source.format, &found.source.schema)).into_owned()
        });
        Ok(())
    }

    async fn register(
        &self,
        subject: &str,
        file: &Path,
        normalize: bool,
        options: &FileOptions,
    ) -> Result<(), String> {
        #[derive(Deserialize)]
        struct Registered {
            id: i32,
            version: Option<i32>,
        }
        let body = json!(options.read(file)?).to_string();
        let query = if normalize { "?normalize=true" } else { "" };
        let target = format!("{}/versions{query}", subject_path("subjects", subject)?);
        let registered = self.client().await?.send("POST", &target, Some(body)).await;
        let Registered { id, version } = registered.map_err(|error| {
            let next = match error {
                RegistryError::Failed(409, _) => {
                    "\n    next: ottla schema check, with the same subject and file, lists every problem"
                }
                _ => "",
            };
            format!("failed to register {}: {error}{next}", file.display())
        })?;
        self.print(&json!({"subject": subject, "version": version, "id": id}), || {
            // Older registries return only the ID.
            let version = version.map(|version| format!(":{version}")).unwrap_or_default();
            format!("registered {}{version} with ID {id}\n", plain(subject))
        });
        Ok(())
    }
}

/// Fetches a version of a subject.
pub(super) async fn fetch(client: &RegistryClient, target: &Selector) -> Result<Version, String> {
    match client.version(&target.subject, target.number).await {
        Ok(found) => Ok(found),
        Err(error) if error.is_not_found() => Err(no_such(client, target).await),
        Err(error) => Err(error.into()),
    }
}

/// Parses a schema with its references. `name` stands for it in errors.
pub(super) async fn parse(
    client: &RegistryClient,
    source: &SchemaSource,
    subject: Option<&str>,
    name: &str,
) -> Result<Schema, String> {
    let (imports, _) = client.imports(source, subject).await.map_err(|error| format!("{name}: {error}"))?;
    Schema::parse(source.format, &source.schema, &imports).map_err(|why| invalid(name, source.format, &why))
}

fn invalid(name: &str, format: Format, why: &ottla_schemas::Error) -> String {
    format!("{name}: the {format} schema is invalid: {why}")
}

/// Returns the error message for a subject or version that does not exist.
async fn no_such(client: &RegistryClient, target: &Selector) -> String {
    let subject = &target.subject;
    let known: Vec<String> = client.get("/subjects").await.unwrap_or_default();
    if known.contains(subject) {
        return format!("{target}: there is no such version\n    next: ottla schema list {subject}");
    }
    let hint = hint(subject, &known);
    let next = if hint.is_empty() { "\n    next: ottla schema list" } else { &hint };
    format!("{subject}: there is no such subject{next}")
}

/// Returns a schema with one member on each line, and a final line break.
fn indented(format: Format, text: &str) -> String {
    match serde_json::from_str::<Value>(text) {
        Ok(json) if format != Format::Protobuf => format!("{json:#}\n"),
        _ => format!("{}\n", text.replace("\r\n", "\n").trim_end()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_example_is_a_valid_command_line() {
        for line in EXAMPLES.lines().skip(1) {
            Arguments::try_parse_from(line.split_whitespace().skip(1)).unwrap();
        }
        for line in
            ["schema get", "schema get a --id 1", "schema diff a a.avsc --to 2", "schema check a b --level x"]
        {
            assert!(Arguments::try_parse_from(line.split(' ')).is_err(), "{line}");
        }
    }
}
