//! `kafka-get-offsets`: prints the earliest, latest or timestamp offsets of partitions (Kafka's
//! `GetOffsetShell`).

mod filter;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

use ottla_cli::args::jopt::{ParsedOptions, Parser};
use ottla_cli::runtime::{self, Out, Stop, ToolException};
use ottla_client::{Cluster, Isolation, OffsetSpec, TopicPartition, exception};

use crate::console_producer::check_bootstrap;

use filter::PartitionFilter;

/// Runs the tool.
pub fn run(args: &[OsString]) -> ExitCode {
    runtime::tool("kafka-get-offsets", args, get_offsets)
}

options! {
    OPTIONS

    Text "--bootstrap-server" <"HOST1:PORT1,...,HOST3:PORT3">,
        "REQUIRED. The server(s) to connect to in the form HOST1:PORT1,HOST2:PORT2.";
    Text "--topic-partitions" <"topic1:1,topic2:0-3,topic3,topic4:5-,topic5:-3">,
        "Comma separated list of topic-partition patterns to get the offsets for, with the format of \
        '([^:,]*)(?::(?:([0-9]*)|(?:([0-9]*)-([0-9]*))))?'. The first group is an optional regex for the \
        topic name, if omitted, it matches any topic name. The section after ':' describes a 'partition' \
        pattern, which can be: a number, a range in the format of 'NUMBER-NUMBER' (lower inclusive, upper \
        exclusive), an inclusive lower bound in the format of 'NUMBER-', an exclusive upper bound in the \
        format of '-NUMBER' or may be omitted to accept all partitions.";
    Text "--topic" <"topic">,
        "The topic to get the offsets for. It also accepts a regular expression. If not present, all \
        authorized topics are queried. Cannot be used if --topic-partitions is present.";
    Text "--partitions" <"partition ids">,
        "Comma separated list of partition ids to get the offsets for. If not present, all partitions of the \
        authorized topics are queried. Cannot be used if --topic-partitions is present.";
    Text "--time" <"<timestamp> / -1 or latest / -2 or earliest / -3 or max-timestamp / -4 or earliest-local / -5 or latest-tiered / -6 or earliest-pending-upload"> = "latest",
        "timestamp of the offsets before that. [Note: No offset is returned, if the timestamp greater than \
        recently committed record timestamp is given.]";
    Text "--command-config" <"config file">, "Property file containing configs to be passed to Admin Client.";
    Flag "--exclude-internal-topics",
        "By default, internal topics are included. If specified, internal topics are excluded.";
}

pub(crate) fn parser() -> Parser {
    Parser::of(&[OPTIONS])
}

fn get_offsets(args: &[String], out: &mut Out) -> Result<(), Stop> {
    let mut p = parser();
    let opts =
        p.parse(args).map_err(|parse_error| occurred(parse_error.message()).and_err(parse_error.more()))?;
    p.help_or_version(&opts, "An interactive shell for getting topic-partition offsets.", out)?;
    p.check_required(&opts, &["bootstrap-server"])?;
    check_bootstrap(opts.value("bootstrap-server").unwrap_or_default())
        .map_err(|message| p.usage(message))?;
    if opts.has("topic-partitions") && (opts.has("topic") || opts.has("partitions")) {
        return Err(occurred("--topic-partitions cannot be used with --topic or --partitions"));
    }
    let spec = offset_spec(opts.value("time").unwrap_or_default())?;
    let filter = match opts.value("topic-partitions") {
        Some(patterns) => PartitionFilter::of_patterns(patterns),
        None => PartitionFilter::of_topic_and_partitions(opts.value("topic"), opts.value("partitions")),
    };
    let filter = filter.map_err(|exception| occurred(&exception.message))?;
    let properties = runtime::properties(opts.value("command-config"))?;
    let server = opts.value("bootstrap-server").unwrap_or_default();
    runtime::block_on(async {
        let cluster = runtime::open(server, &properties).await.map_err(failed)?;
        let (offsets, is_complete) = offsets(&cluster, &opts, &filter, spec).await?;
        for (partition, offset) in offsets {
            writeln!(out, "{}:{}:{offset}", partition.topic, partition.partition)?;
        }
        if is_complete { Ok(()) } else { Err(Stop::quiet(1)) }
    })
}

fn occurred(message: impl std::fmt::Display) -> Stop {
    Stop::error(format!("Error occurred: {message}"))
}

fn failed(exception: ToolException) -> Stop {
    let exception = exception.calling("listTopics");
    occurred(exception.text())
}

/// Also returns whether no partition has failed.
async fn offsets(
    cluster: &Cluster,
    opts: &ParsedOptions,
    filter: &PartitionFilter,
    spec: OffsetSpec,
) -> Result<(Vec<(TopicPartition, i64)>, bool), Stop> {
    let exclude = opts.has("exclude-internal-topics");
    let all = cluster.metadata(None).await.map_err(|error| failed(error.into()))?;
    // Sorted as text, so t-10 comes before t-2.
    let mut selected: BTreeMap<String, TopicPartition> = BTreeMap::new();
    for topic in all.topics.iter().filter(|topic| !(exclude && topic.is_internal)) {
        let Some(name) = topic.name.as_deref() else { continue };
        for partition in &topic.partitions {
            if filter.allows(name, partition.partition_index) {
                let partition = TopicPartition::new(name, partition.partition_index);
                selected.insert(partition.to_string(), partition);
            }
        }
    }
    if selected.is_empty() {
        return Err(occurred("Could not match any topic-partitions with the specified filters"));
    }
    let specs: Vec<(TopicPartition, OffsetSpec)> =
        selected.values().map(|partition| (partition.clone(), spec)).collect();
    let response = cluster.list_offsets(&specs, Isolation::ReadUncommitted).await;
    let mut response = response.map_err(|error| failed(error.into()))?;
    let (mut offsets, is_complete) = (Vec::new(), response.values().all(Result::is_ok));
    for partition in selected.into_values() {
        match response.remove(&partition) {
            Some(Ok(listed)) if listed.offset >= 0 => offsets.push((partition, listed.offset)),
            Some(Err(code)) => eprintln!(
                "Skip getting offsets for topic-partition {partition} due to error: {}",
                exception::text(code, None)
            ),
            _ => {}
        }
    }
    Ok((offsets, is_complete))
}

fn offset_spec(text: &str) -> Result<OffsetSpec, Stop> {
    Ok(match text {
        "latest" | "-1" => OffsetSpec::Latest,
        "earliest" | "-2" => OffsetSpec::Earliest,
        "max-timestamp" | "-3" => OffsetSpec::MaxTimestamp,
        "earliest-local" | "-4" => OffsetSpec::EarliestLocal,
        "latest-tiered" | "-5" => OffsetSpec::LatestTiered,
        "earliest-pending-upload" | "-6" => OffsetSpec::EarliestPendingUpload,
        number => OffsetSpec::Timestamp(number.parse().map_err(|_| {
            occurred(format!(
                "Malformed time argument {text}. Please use -1 or latest / -2 or earliest / -3 or max-timestamp / -4 or earliest-local / -5 or latest-tiered / -6 or earliest-pending-upload, or a specified long format timestamp"
            ))
        })?),
    })
}
