//! `ottla quorum recover`: rebuilds a metadata quorum that has lost its majority for good.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::net::{TcpStream, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, Subcommand};
use ottla_cli::config_file;
use ottla_config::NodeConfig;
use ottla_format::{DirectoryLocks, own_voter};
use ottla_log::MetaProperties;
use ottla_log::fs::RealDisk;
use ottla_quorum::METADATA_DIRECTORY;
use ottla_quorum::recovery::{Recovery, RecoveryError, Survivor};
use ottla_raft::HostPort;
use ottla_records::clock::now_ms;

use super::{confirm, end};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Rebuild a metadata quorum that has lost most of its controllers for good.
#[derive(Debug, Parser)]
#[command(
    disable_help_subcommand = true,
    after_help = "\
Examples:
  ottla quorum recover --config server.properties --plan
  ottla quorum recover --config server.properties --from /mnt/broker-4 --from /mnt/broker-5"
)]
pub(super) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Give a stopped controller the best surviving metadata log, and make it the only voter.
    Recover(Recover),
}

#[derive(Debug, clap::Args)]
struct Recover {
    /// The configuration file of the controller.
    #[arg(short, long, value_name = "FILE")]
    config: PathBuf,
    /// Another node's metadata log to compare: its log directory or its __cluster_metadata-0, or a copy. Can be repeated.
    #[arg(long, value_name = "DIR")]
    from: Vec<PathBuf>,
    /// Show the plan without changing anything.
    #[arg(long, conflicts_with = "yes")]
    plan: bool,
    /// Do not ask for confirmation.
    #[arg(short, long)]
    yes: bool,
}

pub(super) fn run(Arguments { command: Command::Recover(arguments) }: Arguments) -> ExitCode {
    end(recover(&arguments).map(|()| ExitCode::SUCCESS))
}

fn refusal(why: impl Display, next: &str) -> String {
    format!("{why}; nothing was changed\n    next: {next}")
}

fn recover(arguments: &Recover) -> Result<(), String> {
    let config = config_file::load_config(&arguments.config, &[]).map_err(|error| error.to_string())?.config;
    let (id, log_dir) = (config.node_id, Path::new(&config.dirs.metadata));
    if !config.roles.controller {
        let next = "give it that role and a controller listener, or run this on a controller with --from";
        return Err(refusal(format_args!("node {id} lacks controller in process.roles"), next));
    }
    let identity = read_identity(log_dir)?.filter(|it| it.node_id == Some(id));
    let Some(MetaProperties { cluster_id, directory_id: Some(directory_id), .. }) = identity else {
        let next = "run kafka-storage.sh format with the cluster's id; without controller.quorum.voters, add --no-initial-controllers";
        return Err(refusal(format_args!("{} is not formatted for node {id}", log_dir.display()), next));
    };
    let voter = own_voter(&config, directory_id)?;
    let _lock = DirectoryLocks::of([log_dir]).map_err(|error| format!("{error}\n    next: stop the node"))?;

    let mut recovery = Recovery::begin(log_dir).map_err(|error| error.to_string())?;
    println!("Metadata logs:");
    match recovery.add(&log_dir.join(METADATA_DIRECTORY), now_ms()) {
        Ok(own) => print_survivor(&own),
        Err(error @ RecoveryError::Damaged { .. }) => println!("  {error}"),
        Err(error) => return Err(refusal(error, "correct that, and run the command again")),
    }
    for given in &arguments.from {
        let path = find_log(given, cluster_id.as_deref())?;
        let added = recovery.add(&path, now_ms());
        print_survivor(&added.map_err(|error| refusal(error, "copy it again, or leave it out"))?);
    }
    let best = recovery.best().map_err(|error| match error {
        RecoveryError::NoRecords => {
            refusal(error, "add --from with the log directory of a broker or another controller")
        }
        _ => refusal(error, "leave out the wrong one; if it is this node's, move it away"),
    })?;
    let others = other_voters(&config, best);
    let bootstrap = config.quorum.bootstrap_servers.iter().map(|it| HostPort::new(&it.host, it.port));
    check_stopped(others.iter().map(|(_, at)| at.clone()).chain(bootstrap).collect())?;
    let replaced = Vec::from_iter(others.iter().map(|(id, at)| format!("{id}@{at}")));
    let replaced = if replaced.is_empty() { "the former voters".to_owned() } else { replaced.join(", ") };
    println!(
        "Plan:\n  Node {id} takes the log in {}, and keeps a copy of its own files.",
        best.path.display()
    );
    println!("  It becomes the only voter of a dynamic quorum, in place of: {replaced}.");
    println!(
        "  Changes that this log lacks are lost. If a broker may have a later log, compare it with --from."
    );
    if arguments.plan {
        return Ok(());
    }
    if !arguments.yes {
        confirm()?;
    }
    let kept = recovery.finish(voter, now_ms()).map_err(|error| match error {
        RecoveryError::Interrupted { .. } => {
            format!("{error}\n    next: correct that, and run the command again with that directory as another --from")
        }
        _ => refusal(error, "correct that, and run the command again"),
    })?;
    println!("Recovered. The former files are in {}", kept.display());
    println!("Next: {}", ottla_cli::runtime::start_of(&arguments.config));
    println!("Then add controllers with kafka-metadata-quorum.sh add-controller, until there are three.");
    Ok(())
}

fn read_identity(log_dir: &Path) -> Result<Option<MetaProperties>, String> {
    MetaProperties::read(&RealDisk, log_dir).map_err(|error| format!("{}: {error}", log_dir.display()))
}

/// Returns the metadata log at or in `given`, unless a `meta.properties` beside it names another cluster.
fn find_log(given: &Path, cluster_id: Option<&str>) -> Result<PathBuf, String> {
    let path = Some(given.join(METADATA_DIRECTORY)).filter(|it| it.is_dir()).unwrap_or(given.to_owned());
    if !path.join("leader-epoch-checkpoint").exists() || !path.join("quorum-state").exists() {
        let next = "give a node's metadata.log.dir, which is the first of log.dirs by default, or a whole copy of it";
        return Err(refusal(format_args!("{} has no metadata log", given.display()), next));
    }
    match read_identity(&path.join(".."))?.and_then(|it| it.cluster_id) {
        Some(other) if Some(&*other) != cluster_id => Err(refusal(
            format_args!("{} belongs to the cluster {other}, and this node does not", given.display()),
            "leave it out, or format this node with that cluster id",
        )),
        _ => Ok(path),
    }
}

fn print_survivor(Survivor { path, epoch, end_offset, last_write, .. }: &Survivor) {
    let age = last_write.map(|at| format!(", last written {} s ago", (now_ms() - at).max(0) / 1000));
    println!("  {}: epoch {epoch}, end offset {end_offset}{}", path.display(), age.unwrap_or_default());
}

/// Returns the ids and addresses of the voters that are replaced.
fn other_voters(config: &NodeConfig, best: &Survivor) -> BTreeSet<(i32, HostPort)> {
    let listener = config.listeners.controller_names.first().map_or("", String::as_str);
    let mut voters: BTreeSet<_> = match &best.voters {
        Some(voters) => {
            voters.iter().filter_map(|it| Some((it.key.id, it.endpoints.get(listener)?.clone()))).collect()
        }
        None => config
            .quorum
            .voters
            .iter()
            .map(|it| (it.id, HostPort::new(&it.address.host, it.address.port)))
            .collect(),
    };
    voters.retain(|(id, _)| *id != config.node_id);
    voters
}

/// A recovery would stop a quorum that still works, and a running controller may have a later log.
fn check_stopped(addresses: BTreeSet<HostPort>) -> Result<(), String> {
    let accepts = |at: &HostPort| {
        let mut addresses = (at.host.as_str(), at.port).to_socket_addrs().into_iter().flatten();
        addresses.any(|address| TcpStream::connect_timeout(&address, CONNECT_TIMEOUT).is_ok())
    };
    match addresses.into_iter().find(accepts) {
        None => Ok(()),
        Some(at) => Err(refusal(
            format_args!("a controller is running at {at}"),
            "if most controllers can still run, start them, and no recovery is needed. Otherwise stop it, and compare its log with --from",
        )),
    }
}
