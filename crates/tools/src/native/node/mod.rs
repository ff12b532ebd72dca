//! `ottla node`: health checks of one node.

mod check;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{Parser, Subcommand};

use super::{block_on, end, parse};

/// Check one node, for probes and rolling restarts.
#[derive(Debug, Parser)]
#[command(after_help = EXAMPLES, disable_help_subcommand = true)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a health check on a node's operations port. Exits with 0 if it passes, otherwise with 1.
    Check(check::Arguments),
}

const EXAMPLES: &str = "\
Examples:
  ottla node check ok-to-stop --wait 300
  ottla node check in-sync --url http://kafka2:8781 --wait 600";

pub(super) fn run(args: &[OsString]) -> ExitCode {
    let arguments: Arguments = match parse("node", args) {
        Ok(arguments) => arguments,
        Err(code) => return code,
    };
    block_on(async {
        end(match &arguments.command {
            Command::Check(arguments) => check::run(arguments).await,
        })
    })
}
