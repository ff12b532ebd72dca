//! `ottla config`: generates, checks, explains and migrates configuration files. Needs no running node.

pub mod certificates;
mod check;
mod explain;
mod init;
mod migrate;
mod secure;
pub(super) mod tls_check;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Parser, Subcommand};

use super::{Output, end};

/// Generate, check and explain configuration files.
#[derive(Debug, Parser)]
#[command(disable_help_subcommand = true, after_help = EXAMPLES)]
pub(super) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

const EXAMPLES: &str = "\
Examples:
  ottla config init --nodes kafka1,kafka2,kafka3        three combined nodes (broker and controller)
  ottla config init --nodes b1,b2 --controllers c1      two brokers and a controller
  ottla config init --nodes localhost,localhost         two nodes on one host, on separate ports
  ottla config init --secure --nodes k1,k2,k3           with TLS, users, ACLs and the schema registry
  ottla config check config/server.properties
  ottla config explain min.insync.replicas
  ottla config migrate server.properties                convert from ZooKeeper mode to KRaft";

#[derive(Debug, Subcommand)]
enum Command {
    /// Generate a cluster's configuration files and print the commands that format its nodes.
    Init(Init),
    /// Format a node from the files that init --secure or add-node wrote for it.
    Format {
        /// The node's server.properties.
        file: PathBuf,
    },
    /// Generate the files of one more node, for a cluster from init --secure.
    AddNode(AddNode),
    /// Issue new certificates to the nodes of a cluster from init --secure. They are valid for two years.
    Renew {
        /// The directory that init --secure wrote.
        #[arg(long, default_value = ".")]
        dir: PathBuf,
    },
    /// Report all errors and warnings in a configuration file, with line numbers.
    Check(Check),
    /// Describe a configuration key: its meaning, valid values and when a change takes effect.
    Explain(Explain),
    /// Convert a ZooKeeper-mode configuration to KRaft, keeping the original file.
    Migrate(Migrate),
}

#[derive(Debug, Args)]
struct Init {
    /// Comma-separated broker hosts, as other machines reach them. A host may be listed more than once.
    #[arg(long, value_delimiter = ',', required = true)]
    nodes: Vec<String>,
    /// Hosts of dedicated controllers. By default, every node in --nodes is also a controller.
    #[arg(long, value_delimiter = ',')]
    controllers: Vec<String>,
    /// Output directory.
    #[arg(long, default_value = ".")]
    dir: PathBuf,
    /// Parent directory for the data; each node gets its own subdirectory.
    #[arg(long)]
    data_dir: Option<String>,
    /// The first client port. The controller listener uses the next port.
    #[arg(long, default_value_t = 9092)]
    port: u16,
    /// Use a static quorum (controller.quorum.voters) instead of a dynamic one.
    #[arg(long = "static")]
    fixed: bool,
    /// The cluster ID. Random by default.
    #[arg(long)]
    cluster_id: Option<String>,
    /// Overwrite existing files.
    #[arg(long, conflicts_with = "secure")]
    force: bool,
    /// Use TLS, SASL and ACLs from the first start, with an administrator, the schema registry and a user for Prometheus.
    #[arg(long)]
    secure: bool,
    /// PEM certificate of the authority that signs the nodes' certificates, followed by its issuers. By default, one is generated.
    #[arg(long, value_name = "FILE", requires_all = ["secure", "ca_key"])]
    ca_cert: Option<PathBuf>,
    /// Its unencrypted PEM key. It is not copied.
    #[arg(long, value_name = "FILE", requires = "ca_cert")]
    ca_key: Option<PathBuf>,
    /// Where each node has its files on its host [default: /etc/ottla, or in place if all hosts are localhost].
    #[arg(long, value_name = "DIR", requires = "secure")]
    install_dir: Option<String>,
}

#[derive(Debug, Args)]
struct AddNode {
    /// The host, as other machines reach it.
    host: String,
    /// Leave out the controller role.
    #[arg(long)]
    broker_only: bool,
    /// The directory that init --secure wrote.
    #[arg(long, default_value = ".")]
    dir: PathBuf,
}

#[derive(Debug, Args)]
struct Check {
    /// The configuration file to check.
    file: PathBuf,
    /// Override a property, as with kafka-server-start.
    #[arg(long = "override", value_name = "KEY=VALUE")]
    overrides: Vec<String>,
    /// Treat warnings as errors.
    #[arg(long)]
    strict: bool,
    #[command(flatten)]
    output: Output,
}

#[derive(Debug, Args)]
struct Explain {
    /// The configuration key.
    key: String,
    #[command(flatten)]
    output: Output,
}

#[derive(Debug, Args)]
struct Migrate {
    /// The ZooKeeper-mode configuration file.
    file: PathBuf,
    /// Output file. Defaults to FILE.kraft.
    #[arg(long)]
    to: Option<PathBuf>,
}

/// Runs the command.
pub(super) fn run(arguments: Arguments) -> ExitCode {
    end(match arguments.command {
        Command::Init(options) => init::run(&options),
        Command::Format { file } => secure::format(&file),
        Command::AddNode(options) => secure::add_node(&options),
        Command::Renew { dir } => secure::renew(&dir),
        Command::Check(options) => check::run(&options),
        Command::Explain(options) => explain::run(&options),
        Command::Migrate(options) => migrate::run(&options),
    })
}
