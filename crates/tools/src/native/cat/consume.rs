//! `ottla consume`: prints the records of a topic.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, IsTerminal as _, Write};
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use ottla_cli::stdio;
use ottla_client::{ConsumedOffsets, Consumer, ConsumerRecord, Polled, Role, Start, TopicPartition};

use super::super::block_on;
use super::super::schema::RegistryOption;
use super::decode::{Decoded, Decoder};
use super::format::{Format, delimiter};
use super::json::{JsonRecord, Uncommitted};
use super::position::Position;
use super::transactions::{Outcomes, unstable_offsets};
use super::{connect, no_partition};
use crate::{json_output, not_found};

/// Consume records and print them. The options follow kcat.
#[derive(Debug, Parser)]
#[command(after_help = EXAMPLES)]
pub(in super::super) struct Arguments {
    /// Bootstrap servers, as a comma-separated list of host:port.
    #[arg(short, long, env = "OTTLA_BOOTSTRAP", default_value = "localhost:9092")]
    bootstrap: String,
    /// The topic to consume.
    #[arg(short, long)]
    topic: String,
    /// Consume only this partition.
    #[arg(short, long)]
    partition: Option<i32>,
    /// Start position (or, with e@, end position): beginning, end, stored, an offset, -N for the last N
    /// records, s@MILLISECONDS, e@MILLISECONDS.
    #[arg(short = 'o', value_name = "POSITION", allow_hyphen_values = true)]
    position: Vec<Position>,
    /// Exit at the end of the log instead of waiting for new records.
    #[arg(short)]
    exit: bool,
    /// Exit after N records.
    #[arg(short, value_name = "N")]
    count: Option<u64>,
    /// Join this consumer group and commit offsets.
    #[arg(short = 'G', long)]
    group: Option<String>,
    /// Output format: %s value, %S value length, %k key, %K key length, %t topic, %p partition, %o offset, %T
    /// timestamp, %h headers.
    #[arg(short, long)]
    format: Option<String>,
    /// Print one JSON object per record; binary data becomes {"base64": ...}. ottla produce -J reads this
    /// format. Only committed records are printed: -X isolation.level=read_uncommitted adds those of aborted and
    /// open transactions, marked with a "transaction" field.
    #[arg(short = 'J', long)]
    json: bool,
    /// Separator between key and value. Without it, the key is not printed.
    #[arg(short = 'K', value_name = "DELIMITER")]
    key_delimiter: Option<String>,
    /// Record delimiter.
    #[arg(short = 'D', value_name = "DELIMITER", default_value = "\\n")]
    delimiter: String,
    /// Print only records, no status messages.
    #[arg(short)]
    quiet: bool,
    /// Set a consumer configuration property.
    #[arg(short = 'X', value_name = "KEY=VALUE")]
    settings: Vec<String>,
    /// Print keys and values that have a schema in the registry as JSON. With -J, they are added as "key_json" and
    /// "payload_json".
    #[arg(long)]
    decode: bool,
    #[command(flatten)]
    registry: RegistryOption,
}

const EXAMPLES: &str = "\
Examples:
  ottla consume -t orders -e                              read all records, then exit
  ottla consume -t orders -o -10 -e                       the last ten records of each partition
  ottla consume -t orders --decode                        Avro, Protobuf and JSON Schema records as JSON
  ottla consume -t orders -f '%t[%p]@%o %k: %s\\n'
  ottla consume -t orders -o s@1767225600000 -J -e        from a timestamp, as JSON";

pub(in super::super) fn run(arguments: Arguments) -> ExitCode {
    block_on(async {
        match work(&arguments).await {
            Ok(()) => ExitCode::SUCCESS,
            Err(message) => {
                eprintln!("{message}");
                ExitCode::from(1)
            }
        }
    })
}

enum RecordFormatter {
    Format(Format),
    Json,
    Plain { separator: Option<Vec<u8>>, end: Vec<u8> },
}

impl RecordFormatter {
    fn of(arguments: &Arguments) -> Result<RecordFormatter, String> {
        if let Some(text) = &arguments.format {
            return Format::parse(text).map(RecordFormatter::Format).map_err(|why| format!("-f: {why}"));
        }
        if arguments.json {
            return Ok(RecordFormatter::Json);
        }
        let separator = arguments
            .key_delimiter
            .as_deref()
            .map(delimiter)
            .transpose()
            .map_err(|why| format!("-K: {why}"))?;
        Ok(RecordFormatter::Plain {
            separator,
            end: delimiter(&arguments.delimiter).map_err(|why| format!("-D: {why}"))?,
        })
    }

    fn write(
        &self,
        out: &mut impl Write,
        record: &ConsumerRecord<'_>,
        mark: Option<Uncommitted>,
        decoded: &Decoded,
    ) -> io::Result<()> {
        let mut shown = *record;
        shown.record.key = decoded.key.as_deref().map(str::as_bytes).or(record.record.key);
        shown.record.value = decoded.value.as_deref().map(str::as_bytes).or(record.record.value);
        match self {
            RecordFormatter::Format(format) => format.write(out, &shown),
            RecordFormatter::Json => {
                // The bytes stay in the line, so that `produce -J` restores the record exactly.
                let mut line = json_output::json(&JsonRecord::of(record, mark));
                for (name, json) in [("key_json", &decoded.key), ("payload_json", &decoded.value)] {
                    if let Some(json) = json {
                        line.pop();
                        line += &format!(",\"{name}\":{json}}}");
                    }
                }
                writeln!(out, "{line}")
            }
            RecordFormatter::Plain { separator, end } => {
                if let Some(separator) = separator {
                    out.write_all(shown.record.key.unwrap_or_default())?;
                    out.write_all(separator)?;
                }
                out.write_all(shown.record.value.unwrap_or_default())?;
                out.write_all(end)
            }
        }
    }
}

/// The reason for stopping in the middle of a fetch response.
enum StopReason {
    Count,
    Pipe,
    Write(io::Error),
    Interrupt,
    Registry(String),
}

async fn work(arguments: &Arguments) -> Result<(), String> {
    let formatter = RecordFormatter::of(arguments)?;
    let mut settings = arguments.settings.clone();
    if let Some(group) = &arguments.group {
        settings.push(format!("group.id={group}"));
        let reset = if arguments.position.contains(&Position::End) { "latest" } else { "earliest" };
        settings.push(format!("auto.offset.reset={reset}"));
    }
    let (cluster, mut properties) = connect(&arguments.bootstrap, &settings, Role::Consumer).await?;
    let mut decoder = match arguments.decode {
        true => Some(Decoder::new(arguments.registry.connect(&properties).await?, &arguments.topic)),
        false => None,
    };
    let bounded =
        arguments.exit || arguments.position.iter().any(|position| matches!(position, Position::Until(_)));
    let (mut outcomes, mut hidden) = (None, Vec::new());
    if matches!(formatter, RecordFormatter::Json) {
        properties.set_default("isolation.level", "read_committed");
        if properties.get("isolation.level").map(str::trim) != Some("read_committed") {
            // Each poll is read twice, so it takes everything that was fetched.
            properties.set_default("max.poll.records", &i32::MAX.to_string());
            outcomes = Some(Outcomes::new(cluster.clone()).map_err(|error| error.to_string())?);
        } else if bounded && let Ok(partitions) = partitions(&cluster, arguments).await {
            hidden = unstable_offsets(&cluster, &partitions).await?;
        }
    }
    let mut consumer = Consumer::new(cluster.clone(), &properties).map_err(|error| error.to_string())?;
    let mut ends: BTreeMap<TopicPartition, i64> = BTreeMap::new();
    if arguments.group.is_some() {
        consumer.subscribe(&[&arguments.topic]).map_err(|error| error.to_string())?;
    } else {
        let partitions = partitions(&cluster, arguments).await?;
        ends = ends_of(&consumer, &partitions, arguments).await?;
        let starts = starts_of(&consumer, &partitions, arguments).await?;
        consumer.assign(starts).await.map_err(|error| error.to_string())?;
    }
    let mut remaining = arguments.count.unwrap_or(u64::MAX);
    let terminal = io::stdout().is_terminal();
    let mut out = BufWriter::with_capacity(1 << 16, io::stdout().lock());
    let (mut idle, mut stopped) = (0, None);
    while remaining > 0 {
        if bounded && arguments.group.is_none() && reached(&consumer, &ends) {
            break;
        }
        let polled = tokio::select! {
            polled = consumer.poll(Duration::from_millis(200)) => polled.map_err(|error| error.to_string())?,
            _ = tokio::signal::ctrl_c() => break,
        };
        match polled {
            Polled::Records(mut fetched) => {
                idle = 0;
                if let Some(outcomes) = &mut outcomes {
                    let failed = |error| format!("failed to find the outcome of a transaction: {error}");
                    tokio::select! {
                        done = outcomes.look_up(&fetched) => done.map_err(failed)?,
                        _ = tokio::signal::ctrl_c() => {
                            consumer.rewind(&fetched, &ConsumedOffsets::default()).map_err(|error| error.to_string())?;
                            break;
                        }
                    }
                }
                if let Some(decoder) = &mut decoder {
                    let stop = tokio::select! {
                        done = decoder.prepare(&mut fetched) => done.err().map(StopReason::Registry),
                        _ = tokio::signal::ctrl_c() => Some(StopReason::Interrupt),
                    };
                    if stop.is_some() {
                        consumer
                            .rewind(&fetched, &ConsumedOffsets::default())
                            .map_err(|error| error.to_string())?;
                        stopped = stop;
                        break;
                    }
                }
                // Track the printed records, so that a group commits only those.
                let mut consumed = ConsumedOffsets::default();
                let mut beyond = Vec::new();
                let ended = fetched
                    .for_each(|record| {
                        let tp = TopicPartition { topic: record.topic.clone(), partition: record.partition };
                        if bounded && ends.get(&tp).is_some_and(|end| record.record.offset >= *end) {
                            if beyond.last() != Some(&tp) {
                                beyond.push(tp);
                            }
                            return Ok(());
                        }
                        let mark = outcomes.as_ref().and_then(|outcomes| outcomes.of(record));
                        let decoded =
                            decoder.as_mut().map(|decoder| decoder.decode(record)).unwrap_or_default();
                        formatter.write(&mut out, record, mark, &decoded).map_err(|error| {
                            match error.kind() {
                                io::ErrorKind::BrokenPipe => StopReason::Pipe,
                                _ => StopReason::Write(error),
                            }
                        })?;
                        consumed.note(record);
                        remaining -= 1;
                        if remaining == 0 { Err(StopReason::Count) } else { Ok(()) }
                    })
                    .map_err(|error| error.to_string())?;
                if ended.is_err() || !beyond.is_empty() {
                    consumer.rewind(&fetched, &consumed).map_err(|error| error.to_string())?;
                    // Every record before the end offset has been printed. Seek to it, because there may be
                    // no record at that offset.
                    for tp in &beyond {
                        consumer.seek(tp, Start::Offset(ends[tp])).map_err(|error| error.to_string())?;
                    }
                    consumer.pause(&beyond);
                }
                match ended {
                    Ok(()) => {}
                    Err(end) => {
                        stopped = Some(end);
                        break;
                    }
                }
                // The next poll may commit the offsets of these records.
                if (terminal || arguments.group.is_some())
                    && let Err(error) = out.flush()
                {
                    let is_closed = error.kind() == io::ErrorKind::BrokenPipe;
                    stopped = Some(if is_closed { StopReason::Pipe } else { StopReason::Write(error) });
                    break;
                }
            }
            // While idle there is no failing write to reveal a closed pipe, so check for it.
            Polled::Idle if !stdio::is_read() => break,
            Polled::Idle => {
                out.flush().map_err(|error| error.to_string())?;
                idle += 1;
                // A group member does not know its end offsets, so one second without records counts as the
                // end.
                if bounded && arguments.group.is_some() && !consumer.assignment().is_empty() && idle >= 5 {
                    break;
                }
            }
            Polled::Assigned(list) if !arguments.quiet => {
                let list: Vec<String> = list.iter().map(ToString::to_string).collect();
                eprintln!("assigned: {}", list.join(", "));
            }
            Polled::Assigned(_) | Polled::Revoked(_) | Polled::Lost(_) => {}
        }
    }
    let mut incomplete = Vec::new();
    for (tp, offsets) in hidden.iter().filter(|_| stopped.is_none()) {
        if let Some(position) = consumer.position(tp).filter(|position| offsets.contains(position)) {
            incomplete.push(format!(
                "{tp}: stopped at an open transaction: offsets {position} to {} were not printed",
                offsets.end - 1
            ));
        }
    }
    let mut registry_error = None;
    let flushed = match stopped {
        Some(StopReason::Pipe) => Ok(()),
        Some(StopReason::Write(error)) => Err(error),
        Some(StopReason::Registry(why)) => {
            registry_error = Some(stdio::without_controls(&why).into_owned());
            out.flush()
        }
        Some(StopReason::Count | StopReason::Interrupt) | None => out.flush(),
    };
    consumer.close().await.map_err(|error| error.to_string())?;
    match flushed {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(format!("failed to write to standard output: {error}"))
        }
        _ if incomplete.is_empty() => {
            registry_error.map_or_else(|| decoder.map_or(Ok(()), Decoder::finish), Err)
        }
        _ => Err(format!(
            "{}\n    next: export again after it has ended, or add -X isolation.level=read_uncommitted",
            incomplete.join("\n")
        )),
    }
}

async fn partitions(
    cluster: &ottla_client::Cluster,
    arguments: &Arguments,
) -> Result<Vec<TopicPartition>, String> {
    let metadata = cluster.metadata(Some(&[&arguments.topic])).await.map_err(|error| error.to_string())?;
    let found = metadata
        .topics
        .iter()
        .find(|topic| topic.name.as_deref() == Some(&*arguments.topic) && topic.error_code == 0);
    let Some(found) = found else { return Err(not_found::no_topic(cluster, &arguments.topic).await) };
    let mut all: Vec<i32> = found.partitions.iter().map(|partition| partition.partition_index).collect();
    all.sort_unstable();
    if let Some(one) = arguments.partition {
        if !all.contains(&one) {
            return Err(no_partition(&arguments.topic, one, all.len() as i32));
        }
        all = vec![one];
    }
    Ok(all.into_iter().map(|partition| TopicPartition::new(arguments.topic.as_str(), partition)).collect())
}

/// Returns the end offset of each partition for `-e` and `e@`.
async fn ends_of(
    consumer: &Consumer,
    partitions: &[TopicPartition],
    arguments: &Arguments,
) -> Result<BTreeMap<TopicPartition, i64>, String> {
    let to_message = |error: ottla_client::ConsumerError| error.to_string();
    let mut ends = consumer.end_offsets(partitions).await.map_err(to_message)?;
    for position in &arguments.position {
        if let Position::Until(time) = position {
            let timestamps: Vec<_> = partitions.iter().map(|tp| (tp.clone(), *time)).collect();
            for (tp, found) in consumer.offsets_for_times(&timestamps).await.map_err(to_message)? {
                if let Some(found) = found {
                    ends.insert(tp, found.offset);
                }
            }
        }
    }
    Ok(ends)
}

async fn starts_of(
    consumer: &Consumer,
    partitions: &[TopicPartition],
    arguments: &Arguments,
) -> Result<Vec<(TopicPartition, Start)>, String> {
    let begin = arguments.position.iter().find(|position| !matches!(position, Position::Until(_)));
    let last = match begin {
        Some(Position::Last(count)) => {
            let first = consumer.begin_offsets(partitions).await.map_err(|error| error.to_string())?;
            let ends = consumer.end_offsets(partitions).await.map_err(|error| error.to_string())?;
            ends.into_iter()
                .map(|(tp, end)| {
                    let first = first.get(&tp).copied().unwrap_or(0);
                    (tp, (end - count).max(first))
                })
                .collect()
        }
        _ => BTreeMap::new(),
    };
    let start = |tp: &TopicPartition| match begin {
        None | Some(Position::Beginning) => Start::Earliest,
        Some(Position::End) => Start::Latest,
        Some(Position::Stored) => Start::Committed,
        Some(Position::Offset(offset)) => Start::Offset(*offset),
        Some(Position::From(time) | Position::Until(time)) => Start::Timestamp(*time),
        Some(Position::Last(_)) => Start::Offset(last.get(tp).copied().unwrap_or(0)),
    };
    Ok(partitions.iter().map(|tp| (tp.clone(), start(tp))).collect())
}

/// Returns whether every partition has been consumed up to its end offset.
fn reached(consumer: &Consumer, ends: &BTreeMap<TopicPartition, i64>) -> bool {
    ends.iter().all(|(tp, end)| *end <= 0 || consumer.position(tp).is_some_and(|position| position >= *end))
}
