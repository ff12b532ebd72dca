//! `ottla consume`: prints the records of a topic.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, IsTerminal as _, StdoutLock, Write};
use std::ops::Range;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use ottla_cli::stdio;
use ottla_client::{
    ConsumedOffsets, Consumer, ConsumerError, ConsumerRecord, Fetched, Polled, Role, Start, TopicPartition,
};
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::super::schema::RegistryOption;
use super::super::{block_on, end};
use super::decode::{Decoded, Decoder};
use super::format::{Format, delimiter};
use super::json::{JsonRecord, Uncommitted};
use super::position::Position;
use super::transactions::{Outcomes, unstable_offsets};
use super::{connect, range};
use crate::json_output;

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
    #[arg(short, long, conflicts_with = "group")]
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
    /// Join this consumer group and commit the offsets of the printed records. It starts at the group's offsets, unless -o
    /// gives another position.
    #[arg(short = 'G', long)]
    group: Option<String>,
    /// Output format: %s value, %S value length, %k key, %K key length, %t topic, %p partition, %o offset, %T
    /// timestamp, %h headers.
    #[arg(short, long, conflicts_with = "json")]
    format: Option<String>,
    /// Print one JSON object per record; binary data becomes {"base64": ...}. ottla produce -J reads this
    /// format. With -X isolation.level=read_uncommitted, records of aborted and open transactions have a
    /// "transaction" field.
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
    /// Set a consumer configuration property. As in kcat, isolation.level defaults to read_committed.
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
    block_on(async { end(work(&arguments).await.map(|()| ExitCode::SUCCESS)) })
}

impl Arguments {
    /// Returns the start position and the end time of `-o`.
    fn positions(&self) -> Result<(Option<Position>, Option<i64>), String> {
        let (ends, starts): (Vec<Position>, Vec<Position>) =
            self.position.iter().partition(|position| matches!(position, Position::Until(_)));
        match (&starts[..], &ends[..]) {
            ([] | [_], []) => Ok((starts.first().copied(), None)),
            ([] | [_], [Position::Until(time)]) => Ok((starts.first().copied(), Some(*time))),
            _ => Err("-o: give at most one start position and one e@ position".to_owned()),
        }
    }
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
        partitions: i32,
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
                let mut line = json_output::json(&JsonRecord::of(record, partitions, mark));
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

/// The reason for stopping before the end.
enum Stop {
    Count,
    Write(io::Error),
    Interrupt,
    Failed(String),
}

impl From<ConsumerError> for Stop {
    fn from(error: ConsumerError) -> Stop {
        Stop::Failed(error.to_string())
    }
}

/// A consumer and its output. Whenever a method returns, no position is beyond a record that the output has refused.
struct Printer<'a> {
    arguments: &'a Arguments,
    consumer: Consumer,
    formatter: RecordFormatter,
    decoder: Option<Decoder>,
    outcomes: Option<Outcomes>,
    out: BufWriter<StdoutLock<'static>>,
    interrupt: Signal,
    /// The number of records that `-c` still allows.
    remaining: u64,
    /// The topic's number of partitions, once an export has needed it.
    partitions: i32,
    /// The positions of `-o` in the partitions that the group has not assigned to this member yet.
    starts: BTreeMap<TopicPartition, Start>,
    /// The offsets at which to stop. It is empty if the command waits for new records.
    ends: BTreeMap<TopicPartition, i64>,
    /// Whether records were deleted before they were read.
    has_gap: bool,
}

async fn work(arguments: &Arguments) -> Result<(), String> {
    let formatter = RecordFormatter::of(arguments)?;
    let (start, until_ms) = arguments.positions()?;
    let (cluster, mut properties) =
        connect(&arguments.bootstrap, &arguments.settings, Role::Consumer).await?;
    arguments.group.iter().for_each(|group| properties.set("group.id", group));
    let has_reset_policy = properties.get("auto.offset.reset").is_some();
    properties.set_default("auto.offset.reset", "earliest");
    properties.set_default("isolation.level", "read_committed");
    let is_committed = properties.get("isolation.level").map(str::trim) == Some("read_committed");
    let decoder = match arguments.decode {
        true => Some(Decoder::new(arguments.registry.connect(&properties).await?, &arguments.topic)),
        false => None,
    };
    let mut outcomes = None;
    if arguments.json && !is_committed {
        // Each poll is read twice, so it takes everything that was fetched.
        properties.set_default("max.poll.records", &i32::MAX.to_string());
        outcomes = Some(Outcomes::new(cluster.clone()).map_err(|error| error.to_string())?);
    }
    let is_bounded = arguments.exit || until_ms.is_some();
    let partitions = match arguments.group.is_none() || is_bounded || start.is_some() {
        true => range::partitions(&cluster, &arguments.topic, arguments.partition).await?,
        false => Vec::new(),
    };
    let hidden =
        if is_bounded && is_committed { unstable_offsets(&cluster, &partitions).await? } else { Vec::new() };
    let consumer = Consumer::new(cluster, &properties).map_err(|error| error.to_string())?;
    let mut consumer = if has_reset_policy { consumer } else { consumer.failing_out_of_range() };
    let begin = async {
        let ends =
            if is_bounded { range::ends(&consumer, &partitions, until_ms).await? } else { BTreeMap::new() };
        let usual = if arguments.group.is_some() { Position::Stored } else { Position::Beginning };
        let mut starts = range::starts(&consumer, &partitions, start.unwrap_or(usual)).await?;
        match arguments.group {
            Some(_) => consumer.subscribe(&[&arguments.topic])?,
            None => consumer.assign(std::mem::take(&mut starts)).await?,
        }
        Ok::<_, ConsumerError>((starts.into_iter().collect(), ends))
    };
    let (starts, ends) = begin.await.map_err(|error| error.to_string())?;
    let mut printer = Printer {
        arguments,
        consumer,
        formatter,
        decoder,
        outcomes,
        out: BufWriter::with_capacity(1 << 16, io::stdout().lock()),
        interrupt: signal(SignalKind::interrupt())
            .map_err(|error| format!("failed to handle signals: {error}"))?,
        remaining: arguments.count.unwrap_or(u64::MAX),
        partitions: 0,
        starts,
        ends,
        has_gap: false,
    };
    let stop = printer.read().await.err();
    printer.finish(stop, &hidden).await
}

impl Printer<'_> {
    async fn read(&mut self) -> Result<(), Stop> {
        while !self.is_at_end() {
            if self.remaining == 0 {
                return Err(Stop::Count);
            }
            let polled = tokio::select! {
                polled = self.consumer.poll(Duration::from_millis(200)) => polled,
                _ = self.interrupt.recv() => return Err(Stop::Interrupt),
            };
            match polled {
                Ok(Polled::Records(fetched)) => self.deliver(fetched).await?,
                // While idle there is no failing write to reveal a closed pipe, so check for it.
                Ok(Polled::Idle) if !stdio::is_read() => {
                    return Err(Stop::Write(io::ErrorKind::BrokenPipe.into()));
                }
                Ok(Polled::Idle) => self.out.flush().map_err(Stop::Write)?,
                Ok(Polled::Assigned(list)) => self.assigned(&list)?,
                Ok(Polled::Revoked(_) | Polled::Lost(_)) => {}
                Err(ConsumerError::OutOfRange { partition, offset }) => {
                    self.skip_deleted(partition, offset).await?
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Returns whether the consumer has partitions, and has read each up to its end offset.
    fn is_at_end(&self) -> bool {
        if self.ends.is_empty() {
            return false;
        }
        let is_read = |tp: &TopicPartition| {
            let end = self.ends.get(tp).copied().unwrap_or(0);
            end <= 0 || self.consumer.position(tp).is_some_and(|position| position >= end)
        };
        let assigned = self.consumer.assignment();
        !assigned.is_empty() && assigned.iter().all(is_read)
    }

    fn assigned(&mut self, partitions: &[TopicPartition]) -> Result<(), ConsumerError> {
        if !self.arguments.quiet {
            let list: Vec<String> = partitions.iter().map(ToString::to_string).collect();
            eprintln!("assigned: {}", list.join(", "));
        }
        // After a later rebalance, a partition continues at the group's offset.
        let mut starts = partitions.iter().filter_map(|tp| self.starts.remove_entry(tp));
        starts.try_for_each(|(tp, start)| self.consumer.seek(&tp, start))
    }

    /// Continues at the log start, if the records at `offset` were deleted.
    async fn skip_deleted(&mut self, tp: TopicPartition, offset: i64) -> Result<(), Stop> {
        let start = self.consumer.begin_offsets(std::slice::from_ref(&tp)).await?.remove(&tp).unwrap_or(0);
        if offset >= start {
            return Err(Stop::Failed(format!(
                "{tp}: offset {offset} is beyond the end of the log\n    next: choose another position with -o"
            )));
        }
        let first = self.consumer.position(&tp).unwrap_or(offset);
        eprintln!(
            "{tp}: offsets {first} to {} were deleted before they were read; continuing at {start}",
            start - 1
        );
        self.has_gap = true;
        Ok(self.consumer.seek(&tp, Start::Offset(start))?)
    }

    /// Prints the records of a poll, and rewinds over those that the output has not taken.
    async fn deliver(&mut self, mut fetched: Fetched) -> Result<(), Stop> {
        let (mut printed, mut ended) = (ConsumedOffsets::default(), Vec::new());
        let mut result = self.prepare(&mut fetched).await;
        result = result.and_then(|()| self.print(&mut fetched, &mut printed, &mut ended));
        // The next poll may commit the offsets of these records.
        let must_flush = self.arguments.group.is_some() || result.is_err() || io::stdout().is_terminal();
        if must_flush && let Err(error) = self.out.flush() {
            result = Err(Stop::Write(error));
        }
        if matches!(result, Err(Stop::Write(_))) {
            self.consumer.rewind(&fetched, &ConsumedOffsets::default())?;
        } else if result.is_err() || !ended.is_empty() {
            self.consumer.rewind(&fetched, &printed)?;
            // Every record before the end offset has been printed, but there may be none just before it.
            for tp in &ended {
                let end = self.ends[tp].max(self.consumer.position(tp).unwrap_or(0));
                self.consumer.seek(tp, Start::Offset(end))?;
            }
            self.consumer.pause(&ended);
        }
        result
    }

    /// Makes the requests that printing these records needs.
    async fn prepare(&mut self, fetched: &mut Fetched) -> Result<(), Stop> {
        let Printer { arguments, consumer, outcomes, decoder, partitions, interrupt, .. } = self;
        let cluster = consumer.cluster();
        let requests = async {
            if arguments.json && fetched.partitions().any(|(tp, ..)| tp.partition >= *partitions) {
                *partitions = range::partitions(cluster, &arguments.topic, None).await?.len() as i32;
            }
            if let Some(outcomes) = outcomes {
                let found = outcomes.look_up(fetched).await;
                found.map_err(|error| format!("failed to find the outcome of a transaction: {error}"))?;
            }
            match decoder {
                Some(decoder) => decoder.prepare(fetched).await,
                None => Ok(()),
            }
        };
        tokio::select! {
            biased;
            done = requests => done.map_err(Stop::Failed),
            _ = interrupt.recv() => Err(Stop::Interrupt),
        }
    }

    /// Adds the records that it writes to `printed`, and the partitions that pass their end offsets to `ended`.
    fn print(
        &mut self,
        fetched: &mut Fetched,
        printed: &mut ConsumedOffsets,
        ended: &mut Vec<TopicPartition>,
    ) -> Result<(), Stop> {
        fetched.for_each(|record| {
            let tp = TopicPartition { topic: record.topic.clone(), partition: record.partition };
            if self.ends.get(&tp).is_some_and(|end| record.record.offset >= *end) {
                if ended.last() != Some(&tp) {
                    ended.push(tp);
                }
                return Ok(());
            }
            let mark = self.outcomes.as_ref().and_then(|outcomes| outcomes.of(record));
            let decoded = self.decoder.as_mut().map(|decoder| decoder.decode(record)).unwrap_or_default();
            self.formatter
                .write(&mut self.out, record, self.partitions, mark, &decoded)
                .map_err(Stop::Write)?;
            printed.note(record);
            self.remaining -= 1;
            if self.remaining == 0 { Err(Stop::Count) } else { Ok(()) }
        })?
    }

    /// Closes the consumer, and fails unless everything was printed. `hidden` has the offsets behind open transactions.
    async fn finish(
        mut self,
        stop: Option<Stop>,
        hidden: &[(TopicPartition, Range<i64>)],
    ) -> Result<(), String> {
        let mut problems = Vec::new();
        for (tp, offsets) in hidden.iter().filter(|_| stop.is_none()) {
            if let Some(position) = self.consumer.position(tp).filter(|position| offsets.contains(position)) {
                let last = offsets.end - 1;
                problems.push(format!(
                    "{tp}: stopped at an open transaction: offsets {position} to {last} were not printed"
                ));
            }
        }
        if !problems.is_empty() {
            problems.push(
                "    next: run it again after that has ended, or add -X isolation.level=read_uncommitted"
                    .to_owned(),
            );
        }
        let mut written = self.out.flush();
        match stop {
            Some(Stop::Write(error)) => written = Err(error),
            Some(Stop::Failed(why)) => problems.push(why),
            Some(Stop::Interrupt) if !self.ends.is_empty() || self.arguments.count.is_some() => {
                problems.push("interrupted before the end".to_owned());
            }
            Some(Stop::Interrupt | Stop::Count) | None => {}
        }
        let refused = written.err().filter(|error| error.kind() != io::ErrorKind::BrokenPipe);
        problems.extend(refused.map(|error| format!("failed to write to standard output: {error}")));
        if self.has_gap {
            problems.push(
                "the output has the records that still exist, but lacks the deleted ones named above"
                    .to_owned(),
            );
        }
        problems.extend(self.decoder.and_then(|decoder| decoder.finish().err()));
        problems.extend(
            self.consumer.close().await.err().map(|error| format!("failed to commit the offsets: {error}")),
        );
        if problems.is_empty() { Ok(()) } else { Err(problems.join("\n")) }
    }
}
