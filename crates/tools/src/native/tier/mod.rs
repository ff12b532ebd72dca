//! `ottla tier`: shows which data is local and which is remote, and checks the store against the metadata.
//!
//! [`TierStatus::fetch`] gives other programs the data of `ottla tier status`.

#[cfg(feature = "tiered-storage")]
mod metadata;
mod report;
mod show;
mod status;
#[cfg(feature = "tiered-storage")]
mod verify;

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Parser, Subcommand};
use ottla_client::Cluster;
use ottla_config::{NodeConfig, Problem};

pub use report::{PartitionTier, REPORT_KEY, TierReport};
pub(super) use status::fetch_reports;
pub use status::{BrokerStatus, PartitionStatus, TierError, TierStatus};

use super::{Output, OutputFormat, block_on, end, join, parse};
use crate::json_output;

#[cfg(not(feature = "tiered-storage"))]
const NOT_BUILT: &str = "this build has no tiered storage; build it with the Cargo feature tiered-storage";

/// Inspect tiered storage; changes nothing. Exits with status 1 if it finds a problem.
#[derive(Debug, Parser)]
#[command(disable_help_subcommand = true, after_help = EXAMPLES)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
    /// Bootstrap servers, as a comma-separated list of host:port.
    #[arg(short, long, env = "OTTLA_BOOTSTRAP", default_value = "localhost:9092", global = true)]
    bootstrap: String,
    #[command(flatten)]
    output: Output,
}

const EXAMPLES: &str = "\
Examples:
  ottla tier status
  ottla tier status -t orders -o json
  ottla tier verify --config config/server.properties --records";

#[derive(Debug, Subcommand)]
enum Command {
    /// Show the local and remote offsets, sizes and upload lag of each tiered partition.
    Status {
        /// Show only this topic. Can be repeated.
        #[arg(short, long)]
        topic: Vec<String>,
    },
    /// Find missing, corrupt and orphaned objects, and offsets that are neither local nor remote.
    Verify(VerifyOptions),
}

#[derive(Debug, Args)]
struct VerifyOptions {
    /// A broker's server.properties, for the store and its credentials. Without it, the brokers'
    /// ottla.tiered.url is used with the credentials in the environment.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Also download every segment and check the CRCs of its batches.
    #[arg(long)]
    records: bool,
}

pub(super) fn run(args: &[OsString]) -> ExitCode {
    let arguments: Arguments = match parse("tier", args) {
        Ok(arguments) => arguments,
        Err(code) => return code,
    };
    block_on(async {
        let done = async {
            let cluster = join(&arguments.bootstrap).await?;
            let done = work(&cluster, &arguments).await;
            cluster.close();
            done.map_err(|error| error.to_string())
        };
        end(done.await)
    })
}

async fn work(cluster: &Cluster, arguments: &Arguments) -> Result<ExitCode, TierError> {
    let form = arguments.output.form();
    match &arguments.command {
        Command::Status { topic } => {
            let status = TierStatus::fetch(cluster, topic).await?;
            match form {
                OutputFormat::Text => print!("{}", show::status(&status)),
                OutputFormat::Json => println!("{}", json_output::json(&status)),
            }
            Ok(ExitCode::from(u8::from(!status.errors().is_empty())))
        }
        #[cfg(feature = "tiered-storage")]
        Command::Verify(options) => verify::run(cluster, options, form).await,
        #[cfg(not(feature = "tiered-storage"))]
        Command::Verify(_) => Err(TierError::new(NOT_BUILT)),
    }
}

/// Returns the error in a node's store settings that would stop its start. It does not contact the store.
#[cfg(feature = "tiered-storage")]
pub(super) fn store_problem(config: &NodeConfig) -> Option<Problem> {
    let error = ottla_remote_storage::StorageConfig::from_properties(&config.tiered()?.properties).err()?;
    Some(config.settings().problem(error.key(), error.to_string()))
}

#[cfg(not(feature = "tiered-storage"))]
pub(super) fn store_problem(config: &NodeConfig) -> Option<Problem> {
    config.tiered().map(|_| Problem::new(NOT_BUILT))
}
