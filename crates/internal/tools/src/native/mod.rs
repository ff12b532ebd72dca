//! Ottla's native commands, such as `ottla status` and `ottla topic`.
//!
//! Unlike Kafka's tools, they have short names and `-o json`. The exit status is 0 on success, 1 on an error
//! and 2 on a usage error. They are found only by their bare name; `kafka-NAME` always means Kafka's tool.

mod audit;
#[cfg_attr(not(feature = "tiered-storage"), allow(dead_code))]
mod backup;
mod cat;
pub mod config;
mod damage;
mod debug;
mod doctor;
mod group;
mod handbook;

mod mirror;
mod node;
mod notices;
mod outcomes;
mod quorum;
mod rebalance;
mod schema;
mod state;
mod status;
mod table;
pub mod tier;
mod top;
mod topic;

pub(crate) use handbook::OWN;
pub use ottla_admin::moves;

use std::ffi::OsString;
use std::io::{self, IsTerminal as _};
use std::pin::Pin;
use std::process::ExitCode;
use std::sync::OnceLock;

use ottla_client::{Cluster, ClusterError, ConnectError, Properties};

use crate::Tool;

/// Returns the native command called `name`, if there is one.
#[must_use]
pub fn find(name: &str) -> Option<Tool> {
    let tool: Tool = match name {
        "apply" => |args| run("apply", args, state::apply),
        "audit" => |args| run("audit", args, audit::run),
        "export" => |args| run("export", args, state::export),
        "top" => |args| run("top", args, top::run),
        "backup" => |args| run("backup", args, backup::backup),
        "check" => |args| run("check", args, damage::check),
        "completion" => |args| run("completion", args, handbook::completion),
        "config" => |args| run("config", args, config::run),
        "consume" => |args| run("consume", args, cat::consume),
        "debug" => |args| run("debug", args, debug::run),
        "doctor" => |args| run("doctor", args, |arguments| doctor::run(arguments, None)),
        "group" => |args| run("group", args, group::run),
        "health" => |args| run("health", args, status::health),
        "man" => |args| run("man", args, handbook::man),
        "mirror" => |args| run("mirror", args, mirror::run),
        "node" => |args| run("node", args, node::run),
        "produce" => |args| run("produce", args, cat::produce),
        "quorum" => |args| run("quorum", args, quorum::run),
        "rebalance" => |args| run("rebalance", args, rebalance::run),
        "repair" => |args| run("repair", args, damage::repair),
        "restore" => |args| run("restore", args, backup::restore),
        "schema" => |args| run("schema", args, schema::run),
        "status" => |args| run("status", args, status::status),
        "table" => |args| run("table", args, table::run),
        "tier" => |args| run("tier", args, tier::run),
        "topic" => |args| run("topic", args, topic::run),
        "zookeeper-server-start" | "zookeeper-server-stop" => no_zookeeper,
        _ => return None,
    };
    Some(tool)
}

/// Returns the messages of the errors that would stop a node's start. It gets the configuration and the name of its file.
pub type StartCheck = fn(&ottla_config::NodeConfig, &str) -> Vec<String>;

/// Runs `ottla doctor` in a program that can also start a node. Only then does `--before-move FILE` check everything.
#[must_use]
pub fn doctor_with(args: &[OsString], start_check: StartCheck) -> ExitCode {
    ottla_cli::runtime::elsewhere::use_jvm_trust_store();
    parse("doctor", args).map_or_else(|code| code, |arguments| doctor::run(arguments, Some(start_check)))
}

/// Succeeds without doing anything, so that scripts and tutorials written before Kafka 4, which start
/// ZooKeeper first, keep working.
fn no_zookeeper(_: &[OsString]) -> ExitCode {
    eprintln!("ZooKeeper is not needed; skip this step. Next: {}", ottla_cli::runtime::start_of_stock());
    ExitCode::SUCCESS
}

/// The output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum OutputFormat {
    /// Human-readable text.
    Text,
    /// A single JSON value.
    Json,
}

// The output options. A `///` comment here would replace the help text of the whole command.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(crate) struct Output {
    /// Output format.
    #[arg(short, long, value_enum, default_value = "text", global = true)]
    output: OutputFormat,
    /// Same as -o json.
    #[arg(long, global = true)]
    json: bool,
}

impl Output {
    pub(crate) fn form(self) -> OutputFormat {
        if self.json { OutputFormat::Json } else { self.output }
    }
}

const COMMAND_CONFIG: &str = "command-config";

/// The path given with `--command-config`.
static COMMAND_CONFIG_FILE: OnceLock<String> = OnceLock::new();
/// The properties loaded from `--command-config`.
static BASE_PROPERTIES: OnceLock<Properties> = OnceLock::new();

/// Returns the base configuration for every client that this command creates.
pub(crate) fn base_properties() -> Properties {
    BASE_PROPERTIES.get().cloned().unwrap_or_default()
}

/// Parses the command line of the command `name`, and runs it.
fn run<P: clap::Parser>(name: &str, args: &[OsString], command: fn(P) -> ExitCode) -> ExitCode {
    parse(name, args).map_or_else(|code| code, command)
}

/// Parses a command line with clap. After printing help or a usage error, returns the exit status as `Err`.
///
/// Commands that connect to a cluster also accept `--command-config`, like Kafka's tools. That file's `bootstrap.servers` is the
/// default of `--bootstrap`.
fn parse<P: clap::Parser>(name: &str, args: &[OsString]) -> Result<P, ExitCode> {
    let name = OsString::from(format!("ottla {name}"));
    let mut command = P::command();
    let connects = connects_to_cluster(&command);
    if connects {
        let file = clap::Arg::new(COMMAND_CONFIG).long(COMMAND_CONFIG).value_name("FILE").global(true);
        let help = "Client properties file, for a cluster that requires TLS or SASL authentication";
        command = command.arg(file.env("OTTLA_COMMAND_CONFIG").help(help));
    }
    let read = |mut command: clap::Command| {
        let parsed =
            command.try_get_matches_from_mut(std::iter::once(&name).chain(args)).and_then(|matches| {
                let file = if connects { command_config_file(&matches) } else { None };
                Ok((P::from_arg_matches(&matches)?, file))
            });
        parsed.map_err(|error| {
            let error = error.format(&mut command);
            let _ = error.print();
            if error.use_stderr() { ExitCode::from(2) } else { ExitCode::SUCCESS }
        })
    };
    let (parsed, file) = read(command.clone())?;
    let Some(file) = file else { return Ok(parsed) };
    let properties = ottla_cli::runtime::properties(Some(&file)).map_err(|stop| {
        eprintln!("{}", stop.err);
        ExitCode::from(1)
    })?;
    let _ = COMMAND_CONFIG_FILE.set(file);
    match BASE_PROPERTIES
        .get_or_init(|| properties)
        .get("bootstrap.servers")
        .filter(|servers| !servers.is_empty())
    {
        Some(servers) => Ok(read(with_default_bootstrap(command, servers))?.0),
        None => Ok(parsed),
    }
}

fn with_default_bootstrap(command: clap::Command, servers: &'static str) -> clap::Command {
    let has_default =
        |arg: &clap::Arg| arg.get_long() == Some("bootstrap") && !arg.get_default_values().is_empty();
    command
        .mut_args(|arg| if has_default(&arg) { arg.default_value(servers) } else { arg })
        .mut_subcommands(|subcommand| with_default_bootstrap(subcommand, servers))
}

/// Returns whether the command or one of its subcommands takes `--bootstrap`.
fn connects_to_cluster(command: &clap::Command) -> bool {
    command.get_arguments().any(|arg| arg.get_long() == Some("bootstrap"))
        || command.get_subcommands().any(connects_to_cluster)
}

/// Returns the `--command-config` path. The innermost subcommand's value wins.
fn command_config_file(matches: &clap::ArgMatches) -> Option<String> {
    let below = matches.subcommand().and_then(|(_, below)| command_config_file(below));
    below.or_else(|| matches.try_get_one::<String>(COMMAND_CONFIG).ok().flatten().cloned())
}

/// Connects to the cluster at `bootstrap`.
pub(crate) async fn join(bootstrap: &str) -> Result<Cluster, String> {
    join_with(bootstrap, &base_properties()).await
}

/// Connects to the cluster at `bootstrap` with the given client properties.
pub(crate) async fn join_with(bootstrap: &str, properties: &Properties) -> Result<Cluster, String> {
    Cluster::connect(bootstrap, properties).await.map_err(|error| unreachable(bootstrap, &error))
}

/// Formats a connection failure with a suggested next step.
fn unreachable(bootstrap: &str, error: &ClusterError) -> String {
    let waits = error.attempts().iter().any(|(_, why)| matches!(why, ConnectError::NotYet { .. }));
    let has_failed = |test: fn(&ConnectError) -> bool| error.attempts().iter().any(|(_, why)| test(why));
    let is_absent = |why: &ConnectError| {
        matches!(
            why,
            ConnectError::Refused { .. } | ConnectError::Unresolved { .. } | ConnectError::Timeout { .. }
        )
    };
    let next = match error {
        ClusterError::BadBootstrap(_) => {
            "-b takes a comma-separated list of HOST:PORT, as in -b kafka1:9092,kafka2:9092".to_owned()
        }
        _ if waits => "start the missing controllers, unless the message names another cause".to_owned(),
        _ if has_failed(|why| why.authentication_error().is_some()) => {
            "the cluster is running; check the user, the password, sasl.mechanism and the trust store in the file of --command-config".to_owned()
        }
        _ if !error.attempts().iter().all(|(_, why)| is_absent(why)) => format!(
            "a server accepts connections at {bootstrap}; if it needs TLS or SASL, give --command-config a file with the right security.protocol"
        ),
        _ if COMMAND_CONFIG_FILE.get().is_some() => {
            format!("is the cluster up? Check its nodes, or give its address with -b (tried: {bootstrap})")
        }
        _ => format!(
            "is the cluster up? Start one with ottla dev, or give its address with -b (tried: {bootstrap})"
        ),
    };
    format!("{error}\n    next: {next}")
}

/// Reads a text file in UTF-8, or in UTF-16 with a byte order mark.
fn read_text(path: &std::path::Path) -> Result<String, String> {
    let name = path.display().to_string();
    decode_text(&name, std::fs::File::open(path).map_err(|error| format!("{name}: {error}"))?)
}

fn decode_text(name: &str, input: impl io::Read) -> Result<String, String> {
    const MAX_BYTES: u64 = 64 << 20;
    let mut bytes = Vec::new();
    if io::Read::read_to_end(&mut input.take(MAX_BYTES), &mut bytes)
        .map_err(|error| format!("{name}: {error}"))? as u64
        == MAX_BYTES
    {
        return Err(format!("{name}: it must be smaller than 64 MiB"));
    }
    let text = ottla_config::text::decode(&bytes);
    Ok(text.map_err(|error| format!("{name}: line {}: {}", error.line(), error.advice(name)))?.into_owned())
}

/// Asks on the terminal whether to make the change that was just printed. Fails unless the answer is yes.
fn confirm() -> Result<(), String> {
    let mut answer = String::new();
    if io::stdin().is_terminal() {
        eprint!("proceed? [y/N] ");
        io::stdin().read_line(&mut answer).map_err(|error| error.to_string())?;
    }
    match answer.trim() {
        "y" | "Y" | "yes" => Ok(()),
        _ => Err("not confirmed, so nothing was changed\n    next: add --yes".to_owned()),
    }
}

/// Runs an async command on a single-threaded runtime.
pub(crate) fn block_on(work: impl Future<Output = ExitCode>) -> ExitCode {
    // Erase the type, so that the runtime code is compiled once for all commands.
    let work: Pin<&mut dyn Future<Output = ExitCode>> = std::pin::pin!(work);
    end(runtime().map(|runtime| runtime.block_on(work)))
}

fn runtime() -> Result<tokio::runtime::Runtime, String> {
    let built = tokio::runtime::Builder::new_current_thread().enable_all().build();
    built.map_err(|error| format!("failed to start the async runtime: {error}"))
}

/// Converts a command's result to an exit status, printing an error to standard error.
pub(crate) fn end(done: Result<ExitCode, String>) -> ExitCode {
    done.unwrap_or_else(|message| {
        eprintln!("{}", ottla_cli::stdio::without_controls(&message));
        ExitCode::from(1)
    })
}
