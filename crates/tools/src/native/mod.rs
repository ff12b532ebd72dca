//! Ottla's own commands, in their own style beside Kafka's tools: short names, `-o json`, exit codes for scripts (0 well,
//! 1 an error, 2 a command line that says nothing). They are found by their bare name alone; `kafka-NAME` is Kafka's.

mod cat;
pub mod config;
mod debug;
mod deeds;
mod doctor;
mod group;
mod handbook;
mod notices;
mod rebalance;
mod status;
mod topic;

pub(crate) use handbook::OWN;

use std::ffi::OsString;
use std::process::ExitCode;
use std::sync::OnceLock;

use ottla_client::{Cluster, ClusterError, ConnectError, Properties};

use crate::Tool;

/// The command of this name, if there is one.
#[must_use]
pub fn find(name: &str) -> Option<Tool> {
    Some(match name {
        "completion" => handbook::completion,
        "config" => config::run,
        "consume" => cat::consume,
        "debug" => debug::run,
        "doctor" => doctor::run,
        "group" => group::run,
        "health" => status::health,
        "man" => handbook::man,
        "produce" => cat::produce,
        "rebalance" => rebalance::run,
        "status" => status::status,
        "topic" => topic::run,
        "zookeeper-server-start" | "zookeeper-server-stop" => no_zookeeper,
        _ => return None,
    })
}

/// Tutorials of before Kafka 4 start a ZooKeeper first: scripts that do so go on.
fn no_zookeeper(_: &[OsString]) -> ExitCode {
    eprintln!("ZooKeeper is not needed; skip this step. Next: {}", crate::runtime::start_of_stock());
    ExitCode::SUCCESS
}

/// How an answer is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Form {
    /// For people.
    Text,
    /// For programs: one JSON value.
    Json,
}

// How an answer is written; what stands here as `///` would become the help of the whole command.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(crate) struct Output {
    /// For people, or for programs.
    #[arg(short, long, value_enum, default_value = "text", global = true)]
    output: Form,
    /// The same as -o json.
    #[arg(long, global = true)]
    json: bool,
}

impl Output {
    pub(crate) fn form(self) -> Form {
        if self.json { Form::Json } else { self.output }
    }
}

const COMMAND_CONFIG: &str = "command-config";

/// The file that `--command-config` names to this command.
static COMMAND_CONFIG_FILE: OnceLock<String> = OnceLock::new();
/// What `--command-config` says to this command.
static OWN_PROPERTIES: OnceLock<Properties> = OnceLock::new();

/// The configuration that every client of this command begins with.
pub(crate) fn own_properties() -> Properties {
    OWN_PROPERTIES.get().cloned().unwrap_or_default()
}

/// Parses a command line with clap; `Err` is the exit code of what was printed instead. Commands that ask a cluster take
/// `--command-config`, as Kafka's tools do.
pub(crate) fn parse<P: clap::Parser>(name: &str, args: &[OsString]) -> Result<P, ExitCode> {
    let name = OsString::from(format!("ottla {name}"));
    let mut command = P::command();
    let asks = asks_a_cluster(&command);
    if asks {
        let file = clap::Arg::new(COMMAND_CONFIG).long(COMMAND_CONFIG).value_name("FILE").global(true);
        let help = "A client's configuration: how to reach a cluster that asks for TLS or a login";
        command = command.arg(file.env("OTTLA_COMMAND_CONFIG").help(help));
    }
    let parsed = command.try_get_matches_from_mut(std::iter::once(&name).chain(args)).and_then(|matches| {
        let file = if asks { login_file(&matches) } else { None };
        Ok((P::from_arg_matches(&matches)?, file))
    });
    let (parsed, file) = parsed.map_err(|error| {
        let error = error.format(&mut command);
        let _ = error.print();
        if error.use_stderr() { ExitCode::from(2) } else { ExitCode::SUCCESS }
    })?;
    if let Some(file) = file {
        let read = crate::runtime::properties(Some(&file)).map_err(|stop| {
            eprintln!("{}", stop.err);
            ExitCode::from(1)
        })?;
        let _ = (OWN_PROPERTIES.set(read), COMMAND_CONFIG_FILE.set(file));
    }
    Ok(parsed)
}

/// Whether it, or a command below it, takes `--bootstrap`.
fn asks_a_cluster(command: &clap::Command) -> bool {
    command.get_arguments().any(|arg| arg.get_long() == Some("bootstrap"))
        || command.get_subcommands().any(asks_a_cluster)
}

/// The file as the innermost command was told it.
fn login_file(matches: &clap::ArgMatches) -> Option<String> {
    let below = matches.subcommand().and_then(|(_, below)| login_file(below));
    below.or_else(|| matches.try_get_one::<String>(COMMAND_CONFIG).ok().flatten().cloned())
}

/// The cluster behind `-b`.
pub(crate) async fn join(bootstrap: &str) -> Result<Cluster, String> {
    join_with(bootstrap, &own_properties()).await
}

/// The cluster behind `-b`, with settings of its own.
pub(crate) async fn join_with(bootstrap: &str, properties: &Properties) -> Result<Cluster, String> {
    Cluster::connect(bootstrap, properties).await.map_err(|error| unreachable(bootstrap, &error))
}

/// What is said when nobody answers for a cluster.
fn unreachable(bootstrap: &str, error: &ClusterError) -> String {
    let waits = error.attempts().iter().any(|(_, why)| matches!(why, ConnectError::NotYet { .. }));
    let next = match error {
        ClusterError::BadBootstrap(_) => {
            "-b takes HOST:PORT, several separated by commas, as in -b kafka1:9092,kafka2:9092".to_owned()
        }
        _ if waits => "start the controllers that are missing".to_owned(),
        _ => format!(
            "is the cluster up? ottla dev starts one; give its addresses with -b (asked: {bootstrap})"
        ),
    };
    format!("{error}\n    next: {next}")
}

/// Runs a command that talks to a cluster, on this thread.
pub(crate) fn block_on(work: impl Future<Output = ExitCode>) -> ExitCode {
    end(runtime().map(|runtime| runtime.block_on(work)))
}

fn runtime() -> Result<tokio::runtime::Runtime, String> {
    let built = tokio::runtime::Builder::new_current_thread().enable_all().build();
    built.map_err(|error| format!("cannot start: {error}"))
}

/// Ends a command: what it says goes to standard error.
pub(crate) fn end(done: Result<ExitCode, String>) -> ExitCode {
    done.unwrap_or_else(|message| {
        eprintln!("{}", ottla_record_tools::stdio::without_controls(&message));
        ExitCode::from(1)
    })
}
