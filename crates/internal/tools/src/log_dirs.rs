//! `kafka-log-dirs`: prints the replicas in each broker's log directories and their sizes.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

use ottla_admin::Admin;
use ottla_base::sort::{CollectBTree, StableSort};
use ottla_cli::args::jopt::Parser;
use ottla_cli::runtime::{self, Out, Stop, java};
use ottla_client::{Cluster, exception};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use serde::Serialize;

use crate::json_output::json;
use crate::shared;
use crate::to_exception;

/// The tool's JSON output, with keys in Kafka's order.
#[derive(Serialize)]
struct LogDirsReport {
    brokers: Vec<Broker>,
    version: i32,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Broker {
    broker: i32,
    log_dirs: Vec<LogDir>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct LogDir {
    partitions: Vec<Replica>,
    error: Option<&'static str>,
    log_dir: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Replica {
    partition: String,
    size: i64,
    offset_lag: i64,
    is_future: bool,
}

/// Runs the tool.
pub fn run(args: &[OsString]) -> ExitCode {
    runtime::tool("kafka-log-dirs", args, log_dirs)
}

options! {
    OPTIONS

    Text "--bootstrap-server" <"The server(s) to use for bootstrapping">,
        "REQUIRED: the server(s) to use for bootstrapping";
    Flag "--describe", "Describe the specified log directories on the specified brokers.";
    Text "--topic-list" <"Topic list"> = "",
        "The list of topics to be queried in the form \"topic1,topic2,topic3\". All topics will be queried \
        if no topic list is specified";
    Text "--broker-list" <"Broker list"> = "",
        "The list of brokers to be queried in the form \"0,1,2\". All brokers in the cluster will be queried \
        if no broker list is specified";
}

pub(crate) fn parser() -> Parser {
    Parser::of(&[shared::ADMIN_FILE, OPTIONS])
}

fn log_dirs(args: &[String], out: &mut Out) -> Result<(), Stop> {
    let mut p = parser();
    let found = p.parse(args)?;
    p.help_or_version(&found, "This tool helps to query log directory usage on the specified brokers.", out)?;
    p.check_required(&found, &["bootstrap-server", "describe"])?;
    let parts = |name: &str| -> Vec<String> {
        let list = found.value(name).unwrap_or_default();
        list.split(',').filter(|part| !part.is_empty()).map(str::to_owned).collect()
    };
    let topics: BTreeSet<String> = parts("topic-list").into_iter().collect_btree();
    let brokers: Result<BTreeSet<i32>, _> =
        parts("broker-list").iter().map(|id| java::parse_int(id)).collect();
    let brokers = brokers.map_err(Stop::error)?;
    let properties = runtime::properties(found.value("command-config"))?;
    let server = found.value("bootstrap-server").unwrap_or_default();
    runtime::block_on(async {
        let cluster =
            runtime::open(server, &properties).await.map_err(|exception| exception.calling("listNodes"))?;
        let live: BTreeSet<i32> = cluster.nodes().iter().map(|node| node.id).collect_btree();
        let missing: Vec<&i32> = brokers.difference(&live).collect();
        if !missing.is_empty() {
            return Err(Stop::error(format!(
                "ERROR: The given brokers do not exist from --broker-list: {}. Current existent brokers: {}",
                ids(missing),
                ids(&live)
            )));
        }
        let selected = if brokers.is_empty() { live } else { brokers };
        writeln!(out, "Querying brokers for log directories information")?;
        let described = described(&cluster, &selected, &topics).await?;
        writeln!(out, "Received log directory information from brokers {}", ids(&selected))?;
        Ok(writeln!(out, "{}", json(&described))?)
    })
}

fn ids<'a>(ids: impl IntoIterator<Item = &'a i32>) -> String {
    ids.into_iter().map(i32::to_string).collect::<Vec<_>>().join(",")
}

async fn described(
    cluster: &Cluster,
    brokers: &BTreeSet<i32>,
    topics: &BTreeSet<String>,
) -> Result<LogDirsReport, Stop> {
    let mut described = Vec::new();
    for &broker in brokers {
        let log_dirs = Admin::new(cluster).describe_log_dirs(broker, None).await.map_err(to_exception)?;
        let log_dirs = log_dirs.iter().map(|dir| log_dir(dir, topics)).collect();
        described.push(Broker { broker, log_dirs });
    }
    Ok(LogDirsReport { brokers: described, version: 1 })
}

fn log_dir(dir: &DescribeLogDirsResult, topics: &BTreeSet<String>) -> LogDir {
    let error = (dir.error_code != 0).then(|| {
        exception::class(ErrorCode::from_i16(dir.error_code).unwrap_or(ErrorCode::UnknownServerError))
    });
    let mut replicas: Vec<(&str, i32, Replica)> = Vec::new();
    for topic in dir.topics.iter().filter(|topic| topics.is_empty() || topics.contains(&topic.name)) {
        for partition in &topic.partitions {
            let index = partition.partition_index;
            let replica = Replica {
                partition: format!("{}-{index}", topic.name),
                size: partition.partition_size,
                offset_lag: partition.offset_lag,
                is_future: partition.is_future_key,
            };
            replicas.push((&topic.name, index, replica));
        }
    }
    replicas.stable_sort_by(|a, b| (a.0, a.1).cmp(&(b.0, b.1)));
    let partitions = replicas.into_iter().map(|(_, _, replica)| replica).collect();
    LogDir { partitions, error, log_dir: dir.log_dir.clone() }
}
