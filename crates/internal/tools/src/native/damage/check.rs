//! `ottla check`: has each broker read its replicas, one segment in each request, and compares their digests.

use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use clap::Parser;
use ottla_client::{Cluster, TaskSet};
use ottla_status::report::{CheckRequest, ReplicaCheck};
use serde::Serialize;

use super::{Assigned, offsets, partitions, query};
use crate::json_output::json;
use crate::native::{Output, OutputFormat, base_properties, block_on, end, join_with};

/// The partitions that are checked at the same time.
const WORKERS: usize = 4;
/// The timeout of a request, in which a broker reads one segment.
const REQUEST_TIMEOUT_MS: &str = "600000";
/// How long a damaged replica may take to be repaired before it is reported as damaged.
const REPAIR_WAIT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
/// How often a partition is checked, if a repair, retention or compaction has changed it meanwhile.
const ATTEMPTS: usize = 3;

/// Read every replica now, and compare their records. Brokers repair the damage that this finds. Exits with status 1 if a problem remains.
#[derive(Debug, Parser)]
#[command(
    after_help = "Examples:\n  ottla check\n  ottla check -t orders -t payments\n  ottla check -t orders -p 3 -o json"
)]
pub(in crate::native) struct Arguments {
    /// Bootstrap servers, as a comma-separated list of host:port.
    #[arg(short, long, env = "OTTLA_BOOTSTRAP", default_value = "localhost:9092")]
    bootstrap: String,
    /// Check only this topic. Can be repeated.
    #[arg(short, long)]
    topic: Vec<String>,
    /// Check only the partition with this number.
    #[arg(short, long, requires = "topic")]
    partition: Option<i32>,
    #[command(flatten)]
    output: Output,
}

/// The result for one partition.
#[derive(Debug, Default, Serialize)]
struct Checked {
    topic: String,
    partition: i32,
    /// The first offset that was compared, and the one after the last.
    compared: [i64; 2],
    /// The damage that was found, and is gone.
    repaired: Vec<String>,
    problems: Vec<String>,
}

#[derive(Debug, Default)]
struct Progress {
    next: AtomicUsize,
    done: AtomicUsize,
    bytes: AtomicU64,
}

pub(in crate::native) fn run(arguments: Arguments) -> ExitCode {
    block_on(async { end(check(&arguments).await) })
}

async fn check(arguments: &Arguments) -> Result<ExitCode, String> {
    let cluster = join_with(&arguments.bootstrap, &base_properties()).await?;
    let all = Arc::new(partitions(&cluster, &arguments.topic, arguments.partition).await?);
    let patient = base_properties()
        .with("request.timeout.ms", REQUEST_TIMEOUT_MS)
        .with("default.api.timeout.ms", REQUEST_TIMEOUT_MS);
    let (progress, mut workers) = (Arc::new(Progress::default()), TaskSet::default());
    for _ in 0..WORKERS.min(all.len()) {
        // A broker serves the requests of one connection in turn.
        let (cluster, all, progress) =
            (join_with(&arguments.bootstrap, &patient).await?, all.clone(), progress.clone());
        workers.spawn(async move {
            let mut results = Vec::new();
            while let Some(partition) = all.get(progress.next.fetch_add(1, Ordering::Relaxed)) {
                results.push(check_partition(&cluster, partition, &progress).await);
                progress.done.fetch_add(1, Ordering::Relaxed);
            }
            results
        });
    }
    let read = || format!("{:.1} MiB", progress.bytes.load(Ordering::Relaxed) as f64 / f64::from(1 << 20));
    let mut joined = std::pin::pin!(workers.join_all());
    let mut results: Vec<Checked> = loop {
        match tokio::time::timeout(PROGRESS_INTERVAL, &mut joined).await {
            Ok(results) => break results.into_iter().flatten().collect(),
            Err(_) => eprintln!(
                "{} of {} partitions checked, {} read",
                progress.done.load(Ordering::Relaxed),
                all.len(),
                read()
            ),
        }
    };
    results.sort_unstable_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    let failed = results.iter().filter(|checked| !checked.problems.is_empty()).count();
    match arguments.output.form() {
        OutputFormat::Json => println!("{}", json(&results)),
        OutputFormat::Text => {
            for checked in &results {
                for line in checked.repaired.iter().chain(&checked.problems) {
                    println!(
                        "{}-{}: {}",
                        checked.topic,
                        checked.partition,
                        crate::native::status::plain(line)
                    );
                }
            }
            let summary = match failed {
                0 if all.is_empty() => "this user sees no topic".to_owned(),
                0 => "all replicas are whole and have the same records".to_owned(),
                _ => format!("{failed} with problems"),
            };
            println!(
                "checked {} partition{} ({}): {summary}",
                all.len(),
                if all.len() == 1 { "" } else { "s" },
                read()
            );
        }
    }
    if arguments.topic.is_empty() {
        let admin = ottla_admin::Admin::new(&cluster);
        let hidden = admin.hidden_topics().await?;
        // An empty cluster would say that a topic does not exist.
        let any = ["ottla-check".to_owned()].into();
        let has_none = all.is_empty() && !admin.denied_topics(&any).await?.is_empty();
        if has_none || !hidden.is_empty() {
            let what = if has_none {
                "any topic".to_owned()
            } else {
                format!("{} topic(s), which were not checked", hidden.len())
            };
            return Err(format!(
                "this user may not describe {what}\n    next: allow it DESCRIBE on all topics, or choose some with -t"
            ));
        }
    }
    Ok(ExitCode::from(u8::from(failed > 0)))
}

async fn check_partition(cluster: &Cluster, partition: &Assigned, progress: &Arc<Progress>) -> Checked {
    let mut checked =
        Checked { topic: partition.topic.clone(), partition: partition.index, ..Checked::default() };
    let mut compacted_end = 0;
    for _ in 0..ATTEMPTS {
        checked.problems.clear();
        if attempt(cluster, partition, progress, &mut compacted_end, &mut checked).await {
            break;
        }
    }
    checked
}

/// Checks and compares the replicas once. Returns whether the result is final.
///
/// Before `compacted_end`, an earlier attempt has found every replica whole, and one of them compacted or without records.
async fn attempt(
    cluster: &Cluster,
    partition: &Assigned,
    progress: &Arc<Progress>,
    compacted_end: &mut i64,
    checked: &mut Checked,
) -> bool {
    let mut states = Vec::new();
    for broker in partition.replicas.iter().copied() {
        match query(cluster, broker, &partition.request()).await {
            Ok(state) => states.push((broker, state)),
            Err(why) => checked.problems.push(format!("broker {broker} was not checked: {why}")),
        }
    }
    let start = states.iter().map(|(_, state)| state.comparable_start).fold(*compacted_end, i64::max);
    let range = start..states.iter().map(|(_, state)| state.high_watermark).min().unwrap_or(0).max(start);
    checked.compared = [range.start, range.end];
    let read = |(broker, _): &(i32, ReplicaCheck)| {
        let (cluster, broker, mut request, progress) =
            (cluster.clone(), *broker, partition.request(), progress.clone());
        (request.offset, request.digest_start, request.digest_end) =
            (Some(*compacted_end), range.start, range.end);
        async move { (broker, read_replica(&cluster, broker, request, &progress).await) }
    };
    let mut replicas = states.iter().map(read).collect::<TaskSet<_>>().join_all().await;
    replicas.sort_unstable_by_key(|(broker, _)| *broker);
    let (mut digests, mut is_final, mut comparable_start) = (Vec::new(), true, range.start);
    for (broker, replica) in replicas {
        match replica {
            Err(why) => {
                checked.problems.push(format!("broker {broker} was not checked: {why}"));
                is_final = false;
            }
            Ok(replica) if replica.state.is_damaged => {
                checked.problems.extend(damage(partition, broker, &replica.state))
            }
            Ok(replica) if !replica.problems.is_empty() => {
                checked.repaired.extend(
                    replica
                        .problems
                        .iter()
                        .map(|it| format!("broker {broker} has repaired its replica: {it}")),
                );
                is_final = false;
            }
            Ok(replica) => {
                // Retention or compaction may have removed some of the batches before they were read.
                comparable_start = comparable_start.max(replica.state.comparable_start);
                // A replica that has copied compacted records does not know that. A single gap may be a loss.
                if replica.gaps > 1 {
                    comparable_start = comparable_start.max(replica.gaps_end);
                }
                digests.push((broker, replica.digest));
            }
        }
    }
    let (same, other): (Vec<_>, Vec<_>) = digests.iter().partition(|(_, digest)| *digest == digests[0].1);
    if other.is_empty() {
        return is_final || digests.len() == states.len();
    }
    if comparable_start > range.start && digests.len() == states.len() {
        *compacted_end = comparable_start;
        if comparable_start >= range.end {
            checked.compared = [range.end; 2];
            return true;
        }
    }
    is_final &= comparable_start == range.start;
    let brokers = |of: Vec<&(i32, u64)>| of.into_iter().map(|(broker, _)| *broker).collect::<Vec<i32>>();
    let (same, other, range) = (brokers(same), brokers(other), offsets(range.start, range.end - 1));
    checked.problems.push(match is_final {
        true => format!(
            "the brokers {same:?} and {other:?} have different records within the {range}; find the right ones with kafka-dump-log, \
             then reassign the other replicas to new brokers"
        ),
        false => "the replicas were not compared, because they kept changing; check them again".to_owned(),
    });
    is_final
}

/// A replica after all its segments were read.
#[derive(Default)]
struct ReadReplica {
    digest: u64,
    gaps: u64,
    gaps_end: i64,
    problems: Vec<String>,
    state: ReplicaCheck,
}

async fn read_replica(
    cluster: &Cluster,
    broker: i32,
    mut request: CheckRequest,
    progress: &Progress,
) -> Result<ReadReplica, String> {
    let mut replica = ReadReplica::default();
    while request.offset.is_some() {
        replica.state = query(cluster, broker, &request).await?;
        progress.bytes.fetch_add(replica.state.checked_bytes, Ordering::Relaxed);
        replica.digest = replica.digest.wrapping_add(replica.state.digest);
        replica.gaps += replica.state.gaps;
        replica.gaps_end = replica.gaps_end.max(replica.state.gaps_end);
        replica.problems.extend(replica.state.problem.take());
        request.offset = replica.state.next_offset;
    }
    let deadline = Instant::now() + REPAIR_WAIT;
    while replica.state.is_damaged
        && replica.state.awaited_brokers.as_deref() != Some(&[])
        && Instant::now() < deadline
    {
        tokio::time::sleep(POLL_INTERVAL).await;
        replica.state = query(cluster, broker, &request).await?;
    }
    Ok(replica)
}

/// Describes a replica that is still damaged.
fn damage(partition: &Assigned, broker: i32, state: &ReplicaCheck) -> Vec<String> {
    let next = match &state.awaited_brokers {
        None => "is still being repaired".to_owned(),
        Some(awaited) if awaited.is_empty() => {
            format!("has no good copy; next: ottla repair -t {} -p {}", partition.topic, partition.index)
        }
        Some(awaited) => format!("waits for the brokers {awaited:?}, which may have a good copy"),
    };
    let holes = state.holes.iter().map(|hole| {
        format!("broker {broker} lacks {}: {}", offsets(hole.first_offset, hole.last_offset), hole.cause)
    });
    holes.chain([format!("the replica on broker {broker} {next}")]).collect()
}
