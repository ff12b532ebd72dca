//! `kafka-replica-verification`: continuously checks that all replicas hold the same data, up to the high
//! watermark.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use bytes::Bytes;
use ottla_cli::args::jopt::Parser;
use ottla_cli::runtime::{self, Out, Stop};
use ottla_client::reader::{Fetch, Read};
use ottla_client::{Cluster, Isolation, OffsetSpec, TaskSet, TopicPartition, exception};
use ottla_pattern::JavaPattern;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::FetchRequest;
use ottla_records::BatchIter;
use time::OffsetDateTime;
use uuid::Uuid;

use crate::console_producer::check_bootstrap;

const ABOUT: &str = "Validate that all replicas for a set of topics have the same data.";
const LOGGER: &str = "org.apache.kafka.tools.ReplicaVerificationTool";
/// The replica ID of a debugging consumer, which may fetch from any replica.
const DEBUGGING_CONSUMER: i32 = -2;
/// The first Fetch version that has the replica ID in `ReplicaState`.
const REPLICA_STATE_FROM: i16 = 15;
/// The backoff after a failed fetch.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

/// Runs the tool.
pub fn run(args: &[OsString]) -> ExitCode {
    runtime::tool("kafka-replica-verification", args, verify)
}

options! {
    OPTIONS

    Text "--broker-list" <"hostname:port,...,hostname:port">,
        "REQUIRED: The list of hostname and port of the server to connect to.";
    Integer "--fetch-size" <"bytes"> = "1048576", "The fetch size of each request.";
    Integer "--max-wait-ms" <"ms"> = "1000", "The max amount of time each fetch request waits.";
    Text "--topics-include" <"Java regex (String)"> = ".*", "List of topics to verify replica consistency.";
    Long "--time" <"timestamp/-1(latest)/-2(earliest)"> = "-1", "Timestamp for getting the initial offsets.";
    Long "--report-interval-ms" <"ms"> = "30000", "The reporting interval.";
}

pub(crate) fn parser() -> Parser {
    Parser::of(&[OPTIONS])
}

fn verify(args: &[String], out: &mut Out) -> Result<(), Stop> {
    let mut p = parser();
    let found = p
        .parse(args)
        .map_err(|parse_error| Stop::error(parse_error.message()).and_err(parse_error.more()))?;
    p.help_or_version(&found, ABOUT, out)?;
    p.check_required(&found, &["broker-list"])?;
    runtime::log("WARN", "This tool is deprecated and may be removed in a future major release.", LOGGER);
    let list = found.value("broker-list").unwrap_or_default();
    check_bootstrap(list).map_err(|why| p.usage(why))?;
    let topics = included(found.value("topics-include").unwrap_or_default())?;
    let integer = |name: &str| found.integer(name).unwrap_or_default();
    let options = FetchOptions { fetch_size: integer("fetch-size"), max_wait_ms: integer("max-wait-ms") };
    let spec = match found.long("time") {
        None | Some(-1) => OffsetSpec::Latest,
        Some(-2) => OffsetSpec::Earliest,
        Some(timestamp) => OffsetSpec::Timestamp(timestamp),
    };
    let interval = Duration::from_millis(found.long("report-interval-ms").unwrap_or_default().max(0) as u64);
    runtime::block_on(async {
        let cluster = runtime::connect(list, &ottla_client::Properties::new()).await?;
        let mut partitions = partitions(&cluster, &topics).await?;
        if partitions.is_empty() {
            let message = "No topics found. [topics-include] if specified, is either filtering out all topics or there is no topic.";
            runtime::log("ERROR", message, LOGGER);
            return Err(Stop::quiet(1));
        }
        begin(&cluster, &mut partitions, spec).await?;
        writeln!(out, "{}: verification process is started", now_text())?;
        out.flush()?;
        let mut reported = Instant::now();
        loop {
            let mismatches = round(&cluster, &mut partitions, &options).await;
            for mismatch in &mismatches {
                writeln!(out, "{}: {}", now_text(), mismatch.text)?;
            }
            if mismatches.iter().any(|mismatch| mismatch.is_fatal) {
                return Err(Stop::quiet(1));
            }
            if reported.elapsed() > interval {
                writeln!(out, "{}: {}", now_text(), report(&partitions))?;
                reported = Instant::now();
            }
            out.flush()?;
        }
    })
}

/// Compiles `--topics-include`, in which a comma means "or".
fn included(text: &str) -> Result<JavaPattern, Stop> {
    let pattern = text.trim().replace(',', "|").replace(' ', "");
    let pattern = pattern.trim_matches(['"', '\'']);
    JavaPattern::new(pattern).map_err(|why| {
        Stop::error(format!("{text} is an invalid regex")).and_err(format!("    cause: {why}"))
    })
}

/// Returns the local time as `yyyy-MM-dd HH:mm:ss,SSS`.
fn now_text() -> String {
    let now = OffsetDateTime::now_local().unwrap_or_else(|_| OffsetDateTime::now_utc());
    let (year, month, day) = now.to_calendar_date();
    let (hour, minute, second, milli) = now.to_hms_milli();
    format!("{year}-{:02}-{day:02} {hour:02}:{minute:02}:{second:02},{milli:03}", u8::from(month))
}

/// A partition under comparison.
#[derive(Debug, Clone)]
struct PartitionState {
    at: TopicPartition,
    topic_id: Uuid,
    replicas: Vec<i32>,
    /// All replicas are identical below this offset.
    offset: i64,
    /// The distance from `offset` to the highest high watermark of any replica.
    lag: i64,
}

struct FetchOptions {
    fetch_size: i32,
    max_wait_ms: i32,
}

async fn partitions(cluster: &Cluster, topics: &JavaPattern) -> Result<Vec<PartitionState>, Stop> {
    let metadata = cluster.metadata(None).await?;
    let mut partitions = Vec::new();
    for topic in &metadata.topics {
        let name = topic.name.as_deref().unwrap_or_default();
        if topics.matches(name) != Ok(true) {
            continue;
        }
        partitions.extend(topic.partitions.iter().map(|at| PartitionState {
            at: TopicPartition::new(name, at.partition_index),
            topic_id: topic.topic_id,
            replicas: at.replica_nodes.clone(),
            offset: 0,
            lag: -1,
        }));
    }
    Ok(partitions)
}

/// Sets the start offsets. A partition without a record at or after the timestamp starts at its end.
async fn begin(cluster: &Cluster, partitions: &mut [PartitionState], spec: OffsetSpec) -> Result<(), Stop> {
    let list = async |spec| {
        let wanted: Vec<_> = partitions.iter().map(|state| (state.at.clone(), spec)).collect();
        cluster.list_offsets(&wanted, Isolation::ReadUncommitted).await
    };
    let (found, ends) = (list(spec).await?, list(OffsetSpec::Latest).await?);
    let offset = |found: &BTreeMap<_, Result<ottla_client::OffsetAndTimestamp, ErrorCode>>,
                  at: &TopicPartition| {
        match found.get(at) {
            Some(Ok(found)) => Ok(found.offset),
            Some(Err(code)) => Err(Stop::error(format!("{at}: {}", exception::text(*code, None)))),
            None => Err(Stop::error(format!("{at}: the partition no longer exists"))),
        }
    };
    for state in partitions {
        let begun = offset(&found, &state.at)?;
        state.offset = if begun < 0 { offset(&ends, &state.at)? } else { begun };
    }
    Ok(())
}

/// One replica's fetch result for a partition.
#[derive(Debug, Clone, Default)]
struct Part {
    high_watermark: i64,
    records: Bytes,
}

/// Fetches from all brokers concurrently and compares the results.
async fn round(
    cluster: &Cluster,
    partitions: &mut [PartitionState],
    options: &FetchOptions,
) -> Vec<Mismatch> {
    let mut brokers: Vec<i32> = partitions.iter().flat_map(|state| &state.replicas).copied().collect();
    brokers.sort_unstable();
    brokers.dedup();
    let mut calls = TaskSet::default();
    for &broker in &brokers {
        let own: Vec<PartitionState> =
            partitions.iter().filter(|state| state.replicas.contains(&broker)).cloned().collect();
        let (cluster, size, wait) = (cluster.clone(), options.fetch_size, options.max_wait_ms);
        calls.spawn(async move { (broker, fetch(&cluster, broker, &own, size, wait).await) });
    }
    let mut parts: BTreeMap<TopicPartition, BTreeMap<i32, Part>> = BTreeMap::new();
    let mut any_failed = false;
    while let Some(done) = calls.join_next().await {
        match done {
            Ok((broker, Ok((fetched, has_error)))) => {
                any_failed |= has_error;
                for (at, part) in fetched {
                    parts.entry(at).or_default().insert(broker, part);
                }
            }
            // The broker's partitions make no progress until it is reachable again.
            Ok((_, Err(()))) => any_failed = true,
            Err(gone) => std::panic::resume_unwind(gone.into_panic()),
        }
    }
    if any_failed {
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
    let mut mismatches = Vec::new();
    for state in partitions {
        let mut of = parts.remove(&state.at).unwrap_or_default();
        for replica in &state.replicas {
            of.entry(*replica).or_default();
        }
        compare(state, &of, &mut mismatches);
    }
    mismatches
}

/// A broker's fetch results, and whether any partition had an error.
type Fetched = (Vec<(TopicPartition, Part)>, bool);

async fn fetch(
    cluster: &Cluster,
    broker: i32,
    own: &[PartitionState],
    fetch_size: i32,
    max_wait_ms: i32,
) -> Result<Fetched, ()> {
    let connection = cluster.connection(broker).await.map_err(drop)?;
    let version = connection.version_of::<FetchRequest>().map_err(drop)?;
    let read = |state: &PartitionState| Read::new(state.at.clone(), state.topic_id, state.offset, fetch_size);
    let fetch = Fetch { max_wait_ms, min_bytes: 1, ..Fetch::new(own.iter().map(read).collect()) };
    let mut request = fetch.request();
    match version {
        ..REPLICA_STATE_FROM => request.replica_id = DEBUGGING_CONSUMER,
        _ => request.replica_state.replica_id = DEBUGGING_CONSUMER,
    }
    let chunks = fetch.chunks(connection.call_at(version, &request).await.map_err(drop)?).map_err(drop)?;
    let has_error = chunks.iter().any(|(_, chunk)| chunk.is_err());
    let parts = chunks.into_iter().filter_map(|(at, chunk)| {
        let chunk = chunk
            .inspect_err(|code| runtime::warn(format_args!("{at}: {}", exception::message(*code))))
            .ok()?;
        Some((at, Part { high_watermark: chunk.end, records: chunk.bytes }))
    });
    Ok((parts.collect(), has_error))
}

/// A difference between replicas.
#[derive(Debug, PartialEq, Eq)]
struct Mismatch {
    text: String,
    /// Whether the batches have different offsets, which ends the verification.
    is_fatal: bool,
}

/// Compares the replicas' batches below their high watermarks, and advances past the batches that all of them
/// have.
fn compare(state: &mut PartitionState, parts: &BTreeMap<i32, Part>, mismatches: &mut Vec<Mismatch>) {
    let at = &state.at;
    let highest = parts.values().map(|part| part.high_watermark).max().unwrap_or(-1);
    let mut walks: Vec<(i32, i64, BatchIter<'_>)> = parts
        .iter()
        .map(|(&replica, part)| (replica, part.high_watermark, BatchIter::new(&part.records)))
        .collect();
    'batches: loop {
        let mut first: Option<(i32, i64, i64, u32)> = None;
        for (replica, high_watermark, walk) in &mut walks {
            // A batch truncated by the fetch size is fetched again in the next round.
            let Some(Ok(batch)) = walk.next() else { break 'batches };
            let header = batch.header();
            let (last, crc) = (header.last_offset(), header.crc);
            if last >= *high_watermark {
                break 'batches;
            }
            match first {
                None => first = Some((*replica, last, header.next_offset(), crc)),
                Some((other, expected, ..)) if expected != last => {
                    mismatches.push(Mismatch {
                        text: format!(
                            "partition {at}: replica {other}'s offset {expected} doesn't match replica {replica}'s offset {last}"
                        ),
                        is_fatal: true,
                    });
                    return;
                }
                Some((other, _, _, expected)) if expected != crc => mismatches.push(Mismatch {
                    text: format!(
                        "partition {at} has unmatched checksum at offset {last}; replica {other}'s checksum {expected}; replica {replica}'s checksum {crc}"
                    ),
                    is_fatal: false,
                }),
                Some(_) => {}
            }
        }
        match first {
            Some((_, _, next, _)) => state.offset = next,
            None => break,
        }
    }
    state.lag = highest - state.offset;
}

fn report(partitions: &[PartitionState]) -> String {
    let worst = partitions.iter().rev().max_by_key(|state| state.lag);
    match worst {
        Some(worst) => format!(
            "max lag is {} for partition {} at offset {} among {} partitions",
            worst.lag,
            worst.at,
            worst.offset,
            partitions.len()
        ),
        None => "there is nothing to compare".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_records::{BatchBuilder, NewRecord};

    fn batch(offset: i64, value: &str) -> Vec<u8> {
        let mut builder = BatchBuilder::new(offset);
        builder.append(&NewRecord::new(0, None, Some(value.as_bytes())));
        builder.build()
    }

    fn part(high_watermark: i64, batches: &[Vec<u8>]) -> Part {
        Part { high_watermark, records: Bytes::from(batches.concat()) }
    }

    fn compared(parts: &[(i32, Part)]) -> (PartitionState, Vec<Mismatch>) {
        let mut state = PartitionState {
            at: TopicPartition::new("t", 0),
            topic_id: Uuid::nil(),
            replicas: vec![1, 2],
            offset: 0,
            lag: -1,
        };
        let mut mismatches = Vec::new();
        compare(&mut state, &parts.iter().cloned().collect(), &mut mismatches);
        (state, mismatches)
    }

    #[test]
    fn advances_past_common_batches_below_the_high_watermark() {
        let all = [batch(0, "a"), batch(1, "b"), batch(2, "c")];
        let (state, mismatches) = compared(&[(1, part(3, &all)), (2, part(2, &all))]);
        assert_eq!(mismatches, []);
        assert_eq!((state.offset, state.lag), (2, 1), "of the third replica 2 does not know that it counts");
        let (state, _) = compared(&[(1, part(3, &all)), (2, Part::default())]);
        assert_eq!((state.offset, state.lag), (0, 3), "a broker that is down holds it up");
        assert_eq!(report(&[state]), "max lag is 3 for partition t-0 at offset 0 among 1 partitions");
    }

    #[test]
    fn a_cut_batch_waits() {
        let mut cut = [batch(0, "a"), batch(1, "b")].concat();
        cut.pop();
        let cut = Part { high_watermark: 2, records: Bytes::from(cut) };
        let (state, mismatches) = compared(&[(1, part(2, &[batch(0, "a"), batch(1, "b")])), (2, cut)]);
        assert_eq!((state.offset, mismatches), (1, vec![]));
    }

    #[test]
    fn reports_checksum_and_offset_mismatches() {
        let (_, mismatches) = compared(&[(1, part(1, &[batch(0, "a")])), (2, part(1, &[batch(0, "b")]))]);
        assert!(
            mismatches[0].text.starts_with("partition t-0 has unmatched checksum at offset 0; replica 1's")
        );
        assert!(!mismatches[0].is_fatal);
        let (_, mismatches) = compared(&[(1, part(9, &[batch(0, "a")])), (2, part(9, &[batch(5, "a")]))]);
        assert_eq!(
            mismatches[0].text,
            "partition t-0: replica 1's offset 0 doesn't match replica 2's offset 5"
        );
        assert!(mismatches[0].is_fatal);
    }

    #[test]
    fn topics_are_selected_by_list_or_pattern() {
        let matches = |pattern: &str, topic: &str| included(pattern).unwrap().matches(topic) == Ok(true);
        assert!(matches("a, b", "b") && !matches("a,b", "ab") && matches("'x.*'", "xyz"));
        assert_eq!(included("[").expect_err("no pattern").err.lines().next(), Some("[ is an invalid regex"));
    }
}
