//! `kafka-verifiable-producer`, `kafka-verifiable-consumer` and `kafka-verifiable-share-consumer`, which
//! print one JSON event per line for system tests.

pub mod consumer;
pub mod producer;
mod share;

use std::io::{self, Write as _};

use ottla_cli::args::argparse::{Arg, Parser};
use ottla_cli::args::table::OptionSpec;
use ottla_cli::runtime::{self, Out, Stop};
use ottla_client::Properties;
use ottla_records::clock::now_ms;

use crate::record_json::Json;

pub use share::run as run_share;

options! {
    /// The `--bootstrap-server` option of the consumers.
    SERVER

    Text "--bootstrap-server" <"HOST1:PORT1[,HOST2:PORT2[...]]">.required(),
        "The server(s) to connect to. Comma-separated list of Kafka brokers in the form \
        HOST1:PORT1,HOST2:PORT2,...";
}

options! {
    /// The `--topic` option of the consumers.
    CONSUMED

    Text "--topic" <"TOPIC">.required(), "Consumes messages from this topic.";
}

options! {
    /// The client's configuration.
    CONFIG

    Text "--command-config" <"CONFIG-FILE">,
        "Config properties file (config options shared with command line parameters will be overridden).";
}

/// Adds the "Connection Group" section with the server option.
fn connected(parser: Parser, server: &[OptionSpec]) -> Parser {
    let about = "Group of arguments for connection to brokers";
    parser.exclusive_titled("Connection Group", about, true, Arg::all(server))
}

/// Loads a client configuration file. These tools report an unreadable file as a usage error with just its
/// name.
fn properties(p: &Parser, file: Option<&str>) -> Result<Properties, Stop> {
    runtime::properties(file).map_err(|stop| p.error(file.unwrap_or_default()).and_err(stop.err))
}

/// Prints an event: its time and name, then these members.
fn event<const N: usize>(name: &str, members: [(&str, Json); N], out: &mut Out) -> io::Result<()> {
    let mut all = vec![("timestamp".to_owned(), Json::Int(now_ms())), ("name".to_owned(), Json::text(name))];
    all.extend(members.into_iter().map(|(name, value)| (name.to_owned(), value)));
    writeln!(out, "{}", Json::Object(all))?;
    out.flush()
}
