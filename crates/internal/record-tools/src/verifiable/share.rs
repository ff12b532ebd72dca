//! `kafka-verifiable-share-consumer`: prints a share group member's records and acknowledgements.

use std::ffi::OsString;
use std::process::ExitCode;
use std::time::Duration;

use ottla_admin::{Admin, ConfigChange, ConfigResourceType};
use ottla_cli::args::argparse::Parser;
use ottla_cli::runtime::{self, Out, Stop};
use ottla_client::{AcknowledgeOutcome, AcknowledgeType, Cluster, ShareConsumer, SharedRecords};

use super::event;
use crate::clients::{self, Signals};
use crate::record_json::Json;

/// Runs the tool.
pub fn run(args: &[OsString]) -> ExitCode {
    runtime::tool("kafka-verifiable-share-consumer", args, consume)
}

options! {
    OPTIONS

    Text "--group-id" <"GROUP-ID">.required(), "The group id of the share group";
    Integer "--max-messages" <"MAX-MESSAGES"> = "-1",
        "Consume this many messages. If -1 (the default), the share consumers will consume until the process \
        is killed externally";
    Flag "--verbose", "Enable to log individual consumed records";
    Text "--acknowledgement-mode" <"ACKNOWLEDGEMENT-MODE"> = "auto",
        "Acknowledgement mode for the share consumers (must be either 'auto', 'sync' or 'async')";
    Text "--offset-reset-strategy" <"OFFSET-RESET-STRATEGY"> = "",
        "Share group offset reset strategy (must be either 'earliest' or 'latest')";
}

fn parser() -> Parser {
    let parser = Parser::new("verifiable-share-consumer")
        .default_help()
        .description(
            "This tool creates a share group and consumes messages from a specific topic and emits share consumer \
             events (e.g. share consumer startup, received messages, and offsets acknowledged) as JSON objects to \
             STDOUT.",
        );
    super::connected(parser, super::SERVER).table(super::CONSUMED).table(OPTIONS).table(super::CONFIG)
}

fn consume(args: &[String], out: &mut Out) -> Result<(), Stop> {
    let p = parser();
    let ns = crate::parse_or_help(&p, args, out)?;
    let text = |name: &str| ns.text(name).unwrap_or_default().to_owned();
    let (topic, group, mode) = (text("topic"), text("group_id"), text("acknowledgement_mode"));
    if !["auto", "sync", "async"].contains(&mode.as_str()) {
        return Err(Stop::error(format!(
            "Exception in thread \"main\" java.lang.IllegalArgumentException: No enum constant \
             org.apache.kafka.tools.VerifiableShareConsumer.AcknowledgementMode.{}",
            mode.to_uppercase()
        )));
    }
    let mut properties = super::properties(&p, ns.text("command_config"))?;
    properties.set("group.id", &group);
    let reset = text("offset_reset_strategy");
    let most = ns.integer("max_messages").and_then(|most| u64::try_from(most).ok());
    let is_verbose = ns.flag("verbose");
    runtime::block_on(async {
        let mut signals = Signals::listen()?;
        let bootstrap = text("bootstrap_server");
        let mut consumer = tokio::select! {
            consumer = clients::share_consumer(&bootstrap, &properties) => consumer?,
            code = signals.next() => return Err(Stop::quiet(code)),
        };
        event("startup_complete", [], out)?;
        if !reset.is_empty() {
            let cluster = clients::cluster(&bootstrap, &properties, ottla_client::Role::Consumer).await?;
            set_offset_reset(&cluster, &group, &reset).await?;
            event("offset_reset_strategy_set", [("offsetResetStrategy", Json::text(&*reset))], out)?;
        }
        let ended = tokio::select! {
            ended = read(&mut consumer, &topic, most, is_verbose, out) => ended,
            code = signals.next() => Err(Stop::quiet(code)),
        };
        tokio::select! {
            closed = consumer.close() => print_acknowledged(&closed?, out)?,
            _ = signals.next() => {}
        }
        event("shutdown_complete", [], out)?;
        ended
    })
}

/// Sets the group's `share.auto.offset.reset`.
async fn set_offset_reset(cluster: &Cluster, group: &str, reset: &str) -> Result<(), Stop> {
    let change = ConfigChange::new(
        ConfigResourceType::Group,
        group,
        [("share.auto.offset.reset", Some(reset.to_owned()))],
    );
    Admin::new(cluster).alter_configs(vec![change], false).await.map_err(|error| crate::stop(&error))
}

async fn read(
    consumer: &mut ShareConsumer,
    topic: &str,
    most: Option<u64>,
    is_verbose: bool,
    out: &mut Out,
) -> Result<(), Stop> {
    consumer.subscribe(&[topic]);
    let mut consumed = 0;
    while most.is_none_or(|most| consumed < most) {
        let Some(mut records) = consumer.poll(Duration::from_secs(5)).await? else { continue };
        print_records(&mut records, &mut consumed, most, is_verbose, out)?;
        consumer.acknowledge(records);
        let outcomes = consumer.commit().await?;
        print_acknowledged(&outcomes, out)?;
    }
    Ok(())
}

/// Offsets of a partition, as the events list them.
fn listed(topic: &str, partition: i32, offsets: Vec<i64>) -> Json {
    Json::object([
        ("topic", Json::text(topic)),
        ("partition", Json::Int(partition.into())),
        ("count", Json::Int(offsets.len() as i64)),
        ("offsets", Json::Array(offsets.into_iter().map(Json::Int).collect())),
    ])
}

fn print_records(
    records: &mut SharedRecords,
    consumed: &mut u64,
    most: Option<u64>,
    is_verbose: bool,
    out: &mut Out,
) -> Result<(), Stop> {
    let mut read: Vec<(String, i32, Vec<i64>)> = Vec::new();
    let ended = records.for_each(|record, _| {
        if most.is_some_and(|most| *consumed >= most) {
            return Err(Stop::quiet(0));
        }
        *consumed += 1;
        let (topic, partition, offset) = (&**record.topic, record.partition, record.record.offset);
        match read.last_mut().filter(|(name, index, _)| name == topic && *index == partition) {
            Some((.., offsets)) => offsets.push(offset),
            None => read.push((topic.to_owned(), partition, vec![offset])),
        }
        if is_verbose {
            let text = |bytes: Option<&[u8]>| {
                bytes.map_or(Json::Null, |bytes| Json::Text(String::from_utf8_lossy(bytes).into_owned()))
            };
            let members = [
                ("key", text(record.record.key)),
                ("value", text(record.record.value)),
                ("topic", Json::text(topic)),
                ("partition", Json::Int(partition.into())),
                ("offset", Json::Int(offset)),
            ];
            event("record_data", members, out).map_err(Stop::from)?;
        }
        Ok(AcknowledgeType::Accept)
    })?;
    if let Err(stop) = ended
        && stop != Stop::quiet(0)
    {
        return Err(stop);
    }
    let count = read.iter().map(|(.., offsets)| offsets.len() as i64).sum();
    let partitions = read.into_iter().map(|(topic, partition, offsets)| listed(&topic, partition, offsets));
    let members = [("count", Json::Int(count)), ("partitions", Json::Array(partitions.collect()))];
    Ok(event("records_consumed", members, out)?)
}

fn print_acknowledged(outcomes: &[AcknowledgeOutcome], out: &mut Out) -> Result<(), Stop> {
    for result in outcomes {
        let offsets: Vec<i64> = result.offsets.iter().flat_map(|(first, last)| *first..=*last).collect();
        let count = ("count", Json::Int(offsets.len() as i64));
        let partitions =
            Json::Array(vec![listed(&result.partition.topic, result.partition.partition, offsets)]);
        match result.outcome {
            Ok(()) => {
                let members = [count, ("partitions", partitions), ("success", Json::Bool(true))];
                event("offsets_acknowledged", members, out)?;
            }
            Err(error) => {
                let why = ("error", Json::text(error.to_string()));
                let members = [count, ("partitions", partitions), why, ("success", Json::Bool(false))];
                event("offsets_acknowledged", members, out)?;
            }
        }
    }
    Ok(())
}
