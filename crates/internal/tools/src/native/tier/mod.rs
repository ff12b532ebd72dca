//! `ottla tier`: shows which data is local and which is remote, checks the store against the metadata, and repairs both.
//!
//! [`TierStatus::fetch`] gives other programs the data of `ottla tier status`.

#[cfg(feature = "tiered-storage")]
mod metadata;
#[cfg(feature = "tiered-storage")]
mod prune;
#[cfg(feature = "tiered-storage")]
mod recover;
mod show;
mod status;
#[cfg(feature = "tiered-storage")]
mod store;
#[cfg(feature = "tiered-storage")]
mod topics;
#[cfg(feature = "tiered-storage")]
mod unreferenced;
#[cfg(feature = "tiered-storage")]
mod verify;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Parser, Subcommand};
use ottla_base::uuid_text;
use ottla_client::Cluster;
use ottla_config::{NodeConfig, Problem};
use ottla_status::report::Report as _;
use uuid::Uuid;

pub use ottla_status::report::{PartitionTier, TierReport};
pub(super) use status::fetch_reports;
pub use status::{BrokerStatus, PartitionStatus, TierError, TierStatus};

/// The DescribeConfigs key of a broker's [`TierReport`], as JSON. The value is `null` if tiered storage is off.
pub(crate) const REPORT_KEY: &str = <Option<TierReport>>::KEY;

use super::{Output, OutputFormat, block_on, end, join};
use crate::json_output;

#[cfg(not(feature = "tiered-storage"))]
const NOT_BUILT: &str = "this build has no tiered storage; build it with the Cargo feature tiered-storage";

/// Inspect and repair tiered storage. Only --execute changes anything. Exits with status 1 if it finds a problem.
#[derive(Debug, Parser)]
#[command(disable_help_subcommand = true, after_help = EXAMPLES)]
pub(super) struct Arguments {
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
  ottla tier verify --config config/server.properties --records
  ottla tier recover --plan
  ottla tier recover --execute -t orders
  ottla tier prune --plan";

#[derive(Debug, Subcommand)]
enum Command {
    /// Show the local and remote offsets, sizes and upload lag of each tiered partition.
    Status {
        /// Show only this topic. Can be repeated.
        #[arg(short, long)]
        topic: Vec<String>,
    },
    /// Find missing, corrupt and unreferenced objects, and offsets that are neither local nor remote.
    Verify(VerifyOptions),
    /// Rebuild lost remote log metadata from the store, and create lost topics again. Deletes nothing.
    Recover(RecoverOptions),
    /// Delete objects that no segment refers to, after showing a plan.
    Prune(PruneOptions),
}

#[derive(Debug, Args)]
struct StoreOptions {
    /// A broker's server.properties, for the store and its credentials. Without it, the brokers'
    /// ottla.tiered.url is used with the credentials in the environment.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

#[derive(Debug, Args)]
struct RecoverOptions {
    /// Show the plan without changing anything (the default).
    #[arg(long, conflicts_with = "execute")]
    plan: bool,
    /// Execute the plan. Resumes an interrupted run that had the same options.
    #[arg(long)]
    execute: bool,
    /// Recover only this topic. Can be repeated.
    #[arg(short, long, value_name = "NAME")]
    topic: Vec<String>,
    /// Recover only the topic with this id, which is part of its objects' keys.
    #[arg(long, value_name = "ID", value_parser = topic_id, allow_hyphen_values = true)]
    topic_id: Option<Uuid>,
    /// Copy the topic into a new one with this name.
    #[arg(long = "as", value_name = "NAME", requires = "topic_id")]
    new_name: Option<String>,
    /// The replication factor of new topics. Defaults to 3, or to the number of brokers if that is lower.
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replicas: Option<i16>,
    /// Create a topic although the store lacks offsets in its middle. Consumers skip them.
    #[arg(long)]
    skip_gaps: bool,
    /// Also copy records that were deleted, but are still in the store.
    #[arg(long)]
    include_deleted: bool,
    /// Ignore segments with a later leader epoch, to copy records that an unclean election discarded.
    #[arg(long, value_name = "EPOCH", requires = "topic_id")]
    max_leader_epoch: Option<i32>,
    /// Copy topics from the store of this server.properties, which is only read.
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,
    /// Reserve the prefix for this cluster in place of the named one, which must no longer exist.
    #[arg(long, value_name = "CLUSTER_ID", allow_hyphen_values = true)]
    take_over: Option<String>,
    #[command(flatten)]
    store: StoreOptions,
}

#[derive(Debug, Args)]
struct PruneOptions {
    /// Show the plan and its id without deleting anything (the default).
    #[arg(long, conflicts_with = "execute")]
    plan: bool,
    /// Execute the plan with this id. Deletes nothing if the plan has changed since.
    #[arg(long, value_name = "PLAN_ID")]
    execute: Option<String>,
    /// Also delete this topic's objects that may be the only copy of their records. Can be repeated.
    #[arg(long, value_name = "ID", value_parser = topic_id, allow_hyphen_values = true)]
    topic_id: Vec<Uuid>,
    #[command(flatten)]
    store: StoreOptions,
}

fn topic_id(text: &str) -> Result<Uuid, String> {
    uuid_text::decode(text)
        .map_err(|_| "a topic id has 22 characters, as in MkU3OEVBNTcwNTJENDM2Qg".to_owned())
}

#[derive(Debug, Args)]
struct VerifyOptions {
    #[command(flatten)]
    store: StoreOptions,
    /// Also download every segment and check the CRCs of its batches.
    #[arg(long)]
    records: bool,
}

pub(super) fn run(arguments: Arguments) -> ExitCode {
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
        #[cfg(feature = "tiered-storage")]
        Command::Recover(options) => recover::run(cluster, options, form).await,
        #[cfg(feature = "tiered-storage")]
        Command::Prune(options) => prune::run(cluster, options, form).await,
        #[cfg(not(feature = "tiered-storage"))]
        Command::Verify(_) | Command::Recover(_) | Command::Prune(_) => Err(TierError::new(NOT_BUILT)),
    }
}

/// Returns the error in a node's store settings that would stop its start. It does not contact the store.
#[cfg(feature = "tiered-storage")]
pub(super) fn store_problem(config: &NodeConfig) -> Option<Problem> {
    match ottla_remote_storage::StorageConfig::from_properties(&config.tiered()?.properties) {
        Err(error) => Some(config.settings().problem(error.key(), error.to_string())),
        // Controllers need no credentials.
        Ok(_) if !config.roles.broker => None,
        Ok(store) => store.check_credentials().err().map(|error| Problem::new(error.to_string())),
    }
}

#[cfg(not(feature = "tiered-storage"))]
pub(super) fn store_problem(config: &NodeConfig) -> Option<Problem> {
    config.tiered().map(|_| Problem::new(NOT_BUILT))
}
