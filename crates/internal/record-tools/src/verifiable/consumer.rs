//! `kafka-verifiable-consumer`: prints a group member's assignments, records and commits.

use std::ffi::OsString;
use std::process::ExitCode;
use std::time::Duration;

use ottla_cli::args::argparse::Parser;
use ottla_cli::runtime::{self, Out, Stop};
use ottla_client::{Committed, Consumer, Fetched, Polled, Properties, TopicPartition};

use super::event;
use crate::clients::{self, Signals};
use crate::record_json::Json;

/// Runs the tool.
pub fn run(args: &[OsString]) -> ExitCode {
    runtime::tool("kafka-verifiable-consumer", args, consume)
}

options! {
    OPTIONS

    Text "--group-protocol" <"GROUP-PROTOCOL"> = "classic",
        "Group protocol (must be one of CLASSIC, CONSUMER)";
    Text "--group-remote-assignor" <"GROUP-REMOTE-ASSIGNOR">,
        "Group remote assignor; only used if the group protocol is CONSUMER";
    Text "--group-id" <"GROUP-ID">.required(), "The group id of the consumer group";
    Text "--group-instance-id" <"GROUP-INSTANCE-ID">, "A unique identifier of the consumer instance";
    Integer "--max-messages" <"MAX-MESSAGES"> = "-1",
        "Consume this many messages. If -1 (the default), the consumer will consume until the process is \
        killed externally";
    Integer "--session-timeout" <"TIMEOUT-MS">,
        "Set the consumer's session timeout, note that this configuration is not supported when group \
        protocol is consumer";
    Flag "--verbose", "Enable to log individual consumed records";
    Flag "--enable-autocommit", "Enable offset auto-commit on consumer";
    Text "--reset-policy" <"RESET-POLICY"> = "earliest",
        "Set reset policy (must be either 'earliest', 'latest', or 'none')";
    Text "--assignment-strategy" <"ASSIGNMENT-STRATEGY"> = "org.apache.kafka.clients.consumer.RangeAssignor",
        "Set assignment strategy (e.g. org.apache.kafka.clients.consumer.RoundRobinAssignor); only used if \
        the group protocol is CLASSIC";
    Text "--consumer.config" <"CONFIG-FILE">,
        "(DEPRECATED) Consumer config properties file. This option will be removed in a future version. Use \
        --command-config instead";
}

fn parser() -> Parser {
    let parser = Parser::new("verifiable-consumer").default_help().description(
        "This tool consumes messages from a specific topic and emits consumer events (e.g. group rebalances, \
             received messages, and offsets committed) as JSON objects to STDOUT.",
    );
    super::connected(parser, super::SERVER).table(super::CONSUMED).table(OPTIONS).table(super::CONFIG)
}

/// The parsed command line.
struct Options {
    topic: String,
    bootstrap: String,
    properties: Properties,
    most: Option<u64>,
    auto_commit: bool,
    verbose: bool,
}

fn options(args: &[String], out: &mut Out) -> Result<Options, Stop> {
    let p = parser();
    let ns = crate::parse_or_help(&p, args, out)?;
    let (old, new) = (ns.text("consumer.config"), ns.text("command_config"));
    if old.is_some() && new.is_some() {
        return Err(p.error("Options --consumer.config and --command-config are mutually exclusive."));
    }
    if old.is_some() {
        runtime::deprecated(
            "Option --consumer.config has been deprecated and will be removed in a future version. Use \
             --command-config instead.",
        );
    }
    let mut properties = super::properties(&p, old.or(new))?;
    let protocol = ns.text("group_protocol").unwrap_or("classic").to_uppercase();
    properties.set("group.protocol", &protocol);
    match protocol.as_str() {
        "CONSUMER" => {
            if let Some(assignor) = ns.text("group_remote_assignor") {
                properties.set("group.remote.assignor", assignor);
            }
        }
        "CLASSIC" => {
            properties
                .set("partition.assignment.strategy", ns.text("assignment_strategy").unwrap_or("range"));
        }
        _ => {
            return Err(Stop::error(format!(
                "java.lang.IllegalArgumentException: No enum constant \
                 org.apache.kafka.clients.consumer.GroupProtocol.{protocol}"
            )));
        }
    }
    if let Some(timeout) = ns.integer("session_timeout") {
        properties.set("session.timeout.ms", &timeout.to_string());
    }
    properties.set("group.id", ns.text("group_id").unwrap_or_default());
    if let Some(instance) = ns.text("group_instance_id") {
        properties.set("group.instance.id", instance);
    }
    let auto_commit = ns.flag("enable_autocommit");
    properties.set("enable.auto.commit", if auto_commit { "true" } else { "false" });
    properties.set("auto.offset.reset", ns.text("reset_policy").unwrap_or("earliest"));
    Ok(Options {
        topic: ns.text("topic").unwrap_or_default().to_owned(),
        bootstrap: ns.text("bootstrap_server").unwrap_or_default().to_owned(),
        properties,
        most: ns.integer("max_messages").and_then(|most| u64::try_from(most).ok()),
        auto_commit,
        verbose: ns.flag("verbose"),
    })
}

fn consume(args: &[String], out: &mut Out) -> Result<(), Stop> {
    let options = options(args, out)?;
    runtime::block_on(async {
        let mut signals = Signals::listen()?;
        let (_, mut consumer) = tokio::select! {
            consumer = clients::consumer(&options.bootstrap, &options.properties) => consumer?,
            code = signals.next() => return Err(Stop::quiet(code)),
        };
        event("startup_complete", [], out)?;
        let ended = tokio::select! {
            ended = read(&options, &mut consumer, out) => ended,
            code = signals.next() => Err(Stop::quiet(code)),
        };
        let by_signal = ended.as_ref().is_err_and(|stop| stop.code >= 128);
        if by_signal {
            event("shutdown_requested", [], out)?;
        }
        let given_up: Vec<TopicPartition> = consumer.assignment();
        tokio::select! {
            closed = consumer.close() => {
                if let Err(error) = closed {
                    let (class, message) = error.exception();
                    runtime::log("ERROR", &format!("{class}: {message}"), "org.apache.kafka.tools.VerifiableConsumer");
                }
            }
            _ = signals.next() => {}
        }
        if !given_up.is_empty() {
            event("partitions_revoked", [("partitions", partitions(&given_up))], out)?;
        }
        event("shutdown_complete", [], out)?;
        if !by_signal {
            event("shutdown_requested", [], out)?;
        }
        match ended {
            Err(stop) if stop.code < 128 => {
                let message = format!("Error during processing, terminating consumer process: {}", stop.err);
                runtime::log("ERROR", &message, "org.apache.kafka.tools.VerifiableConsumer");
                Ok(())
            }
            ended => ended,
        }
    })
}

fn partitions(partitions: &[TopicPartition]) -> Json {
    let one = |tp: &TopicPartition| {
        Json::object([("topic", Json::text(&*tp.topic)), ("partition", Json::Int(tp.partition.into()))])
    };
    Json::Array(partitions.iter().map(one).collect())
}

async fn read(options: &Options, consumer: &mut Consumer, out: &mut Out) -> Result<(), Stop> {
    consumer.subscribe(&[&options.topic])?;
    let mut consumed = 0;
    while options.most.is_none_or(|most| consumed < most) {
        match consumer.poll(Duration::from_secs(3600)).await? {
            Polled::Records(mut fetched) => {
                let read = records(options, &mut fetched, &mut consumed, out)?;
                if read.is_empty() {
                    continue;
                }
                print_records(&read, out)?;
                if !options.auto_commit {
                    commit(consumer, &read, out).await?;
                }
            }
            Polled::Assigned(given) => {
                event("partitions_assigned", [("partitions", partitions(&given))], out)?
            }
            Polled::Revoked(taken) | Polled::Lost(taken) => {
                event("partitions_revoked", [("partitions", partitions(&taken))], out)?;
            }
            _ => {}
        }
    }
    Ok(())
}

/// The records consumed from one partition.
#[derive(Debug, PartialEq, Eq)]
struct Summary {
    partition: TopicPartition,
    count: i64,
    first: i64,
    last: i64,
}

fn records(
    options: &Options,
    fetched: &mut Fetched,
    consumed: &mut u64,
    out: &mut Out,
) -> Result<Vec<Summary>, Stop> {
    let mut read: Vec<Summary> = Vec::new();
    let ended = fetched.for_each(|record| {
        if options.most.is_some_and(|most| *consumed >= most) {
            return Err(Stop::quiet(0));
        }
        *consumed += 1;
        let offset = record.record.offset;
        match read
            .iter_mut()
            .find(|s| s.partition.partition == record.partition && s.partition.topic == *record.topic)
        {
            Some(summary) => {
                summary.count += 1;
                summary.last = offset;
            }
            None => read.push(Summary {
                partition: TopicPartition { topic: record.topic.clone(), partition: record.partition },
                count: 1,
                first: offset,
                last: offset,
            }),
        }
        if options.verbose {
            let text = |bytes: Option<&[u8]>| {
                bytes.map_or(Json::Null, |bytes| Json::Text(String::from_utf8_lossy(bytes).into_owned()))
            };
            let members = [
                ("key", text(record.record.key)),
                ("value", text(record.record.value)),
                ("topic", Json::text(&**record.topic)),
                ("partition", Json::Int(record.partition.into())),
                ("offset", Json::Int(offset)),
            ];
            event("record_data", members, out).map_err(Stop::from)?;
        }
        Ok(())
    })?;
    match ended {
        Err(stop) if stop != Stop::quiet(0) => Err(stop),
        _ => Ok(read),
    }
}

fn print_records(read: &[Summary], out: &mut Out) -> Result<(), Stop> {
    let count = read.iter().map(|summary| summary.count).sum();
    let summaries = read
        .iter()
        .map(|s| {
            Json::object([
                ("topic", Json::text(&*s.partition.topic)),
                ("partition", Json::Int(s.partition.partition.into())),
                ("count", Json::Int(s.count)),
                ("minOffset", Json::Int(s.first)),
                ("maxOffset", Json::Int(s.last)),
            ])
        })
        .collect();
    Ok(event("records_consumed", [("count", Json::Int(count)), ("partitions", Json::Array(summaries))], out)?)
}

async fn commit(consumer: &mut Consumer, read: &[Summary], out: &mut Out) -> Result<(), Stop> {
    let offsets: Vec<(TopicPartition, Committed)> = read
        .iter()
        .map(|s| {
            (s.partition.clone(), Committed { offset: s.last + 1, leader_epoch: -1, metadata: String::new() })
        })
        .collect();
    let committed = consumer.commit_offsets(&offsets).await;
    let shown = offsets
        .iter()
        .map(|(tp, committed)| {
            Json::object([
                ("topic", Json::text(&*tp.topic)),
                ("partition", Json::Int(tp.partition.into())),
                ("offset", Json::Int(committed.offset)),
            ])
        })
        .collect();
    let shown = ("offsets", Json::Array(shown));
    match committed {
        Ok(()) => event("offsets_committed", [shown, ("success", Json::Bool(true))], out)?,
        Err(error) => {
            let why = Json::Text(error.exception().1);
            event("offsets_committed", [shown, ("error", why), ("success", Json::Bool(false))], out)?;
        }
    }
    Ok(())
}
