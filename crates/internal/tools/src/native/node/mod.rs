//! `ottla node`: checks one node, and takes nodes out of the cluster.

mod check;
mod drain;

use std::collections::BTreeSet;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use ottla_base::sort::CollectBTree;

use super::rebalance::rate;
use super::{block_on, end};

/// Check a node, move its replicas away, or remove it from the cluster.
#[derive(Debug, Parser)]
#[command(after_help = EXAMPLES, disable_help_subcommand = true)]
pub(super) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a health check on a node's operations port. Exits with 0 if it passes, otherwise with 1.
    Check(check::Arguments),
    /// Cordon brokers and move their replicas to the others. Resumes an interrupted run.
    Drain(Leaving),
    /// Undo a drain: cancel its moves and uncordon the brokers. Replicas that have moved stay where they are.
    Undrain(Nodes),
    /// Drain nodes, remove them from the quorum, and unregister them once they have stopped. Resumes an interrupted run.
    Remove {
        #[command(flatten)]
        leaving: Leaving,
        /// Exit as soon as the nodes may be stopped. Run the command again afterwards.
        #[arg(long)]
        no_wait: bool,
        /// Accept a quorum that no longer tolerates the failure of a controller.
        #[arg(long)]
        allow_fragile_quorum: bool,
    },
}

#[derive(Debug, clap::Args)]
struct Nodes {
    /// Node ids. Give all nodes that leave together, so that no replica moves twice.
    #[arg(value_name = "ID", required = true, value_parser = clap::value_parser!(i32).range(0..))]
    ids: Vec<i32>,
    /// Bootstrap servers, as a comma-separated list of host:port.
    #[arg(short, long, env = "OTTLA_BOOTSTRAP", default_value = "localhost:9092")]
    bootstrap: String,
}

impl Nodes {
    fn ids(&self) -> BTreeSet<i32> {
        self.ids.iter().copied().collect_btree()
    }
}

#[derive(Debug, clap::Args)]
struct Leaving {
    #[command(flatten)]
    nodes: Nodes,
    /// Show the plan without changing anything.
    #[arg(long, conflicts_with = "yes")]
    plan: bool,
    /// Do not ask for confirmation.
    #[arg(short, long)]
    yes: bool,
    /// Limit copying from and to each broker to this many bytes per second.
    #[arg(long, value_name = "BYTES", value_parser = rate, default_value = "50M")]
    throttle: i64,
    /// Accept that partitions span fewer racks afterwards.
    #[arg(long)]
    allow_fewer_racks: bool,
}

impl Leaving {
    /// Returns whether to proceed with the plan that was just printed.
    fn is_confirmed(&self) -> Result<bool, String> {
        if self.plan || self.yes {
            return Ok(self.yes);
        }
        super::confirm().map(|()| true)
    }
}

const EXAMPLES: &str = "\
Examples:
  ottla node check ok-to-stop --wait 300
  ottla node check in-sync --url http://kafka2:8781 --wait 600
  ottla node drain 4 --plan
  ottla node remove 4 5 --throttle 100M --yes";

pub(super) fn run(arguments: Arguments) -> ExitCode {
    block_on(async {
        let done = match &arguments.command {
            Command::Check(arguments) => return end(check::run(arguments).await),
            Command::Drain(leaving) => drain::run(leaving).await,
            Command::Undrain(nodes) => drain::run_undo(nodes).await,
            Command::Remove { leaving, no_wait, allow_fragile_quorum } => {
                drain::run_remove(leaving, *no_wait, *allow_fragile_quorum).await
            }
        };
        end(done.map(|()| ExitCode::SUCCESS))
    })
}
