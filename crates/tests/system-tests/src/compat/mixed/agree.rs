//! Checks that all replicas of each log are byte-identical, and that Apache Kafka's nodes logged no errors
//! caused by their peers.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use super::compacted::{is_compacted, table};
use super::state;
use crate::cluster::nodes::{Node, Nodes};
use crate::retry::retry;

pub const METADATA: &str = "__cluster_metadata-0";
/// Base offset, length, leader epoch, magic, CRC, attributes, last offset delta.
const HEADER: usize = 27;
/// How long logs may take to become equal.
const SOON: Duration = Duration::from_secs(60);

/// Base offset to the bytes of each batch of one partition on one node.
pub type Batches = BTreeMap<i64, Vec<u8>>;

/// Reads a partition's segments. An incomplete last batch is skipped.
pub fn batches(node: &Node, partition: &str) -> Result<Batches> {
    let dir = place(node, partition).with_context(|| format!("node {} has no {partition}", node.id))?;
    let mut found = Batches::new();
    for file in with_suffix(&dir, ".log")? {
        read_into(&fs::read(&file)?, &mut found)?;
    }
    Ok(found)
}

pub(super) fn read_into(mut rest: &[u8], found: &mut Batches) -> Result<()> {
    while rest.len() >= HEADER {
        let base = i64::from_be_bytes(rest[..8].try_into()?);
        let length = 12 + usize::try_from(i32::from_be_bytes(rest[8..12].try_into()?))?;
        // Preallocated space, or a write in progress.
        if length == 12 || rest.len() < length {
            break;
        }
        found.insert(base, rest[..length].to_vec());
        rest = &rest[length..];
    }
    Ok(())
}

/// One past the last offset.
pub fn end(batches: &Batches) -> i64 {
    let Some((base, bytes)) = batches.last_key_value() else { return 0 };
    base + 1 + i64::from(i32::from_be_bytes(bytes[23..27].try_into().expect("four bytes")))
}

pub(super) fn with_suffix(dir: &Path, suffix: &str) -> Result<Vec<PathBuf>> {
    let entries = fs::read_dir(dir).with_context(|| dir.display().to_string())?;
    let mut files: Vec<PathBuf> = entries.flatten().map(|e| e.path()).collect();
    files.retain(|f| f.to_string_lossy().ends_with(suffix));
    files.sort();
    Ok(files)
}

/// Returns the directory of a partition on a node.
fn place(node: &Node, partition: &str) -> Option<PathBuf> {
    node.dirs().iter().map(|dir| dir.join(partition)).find(|dir| dir.exists())
}

/// The names of the directories that hold a topic's partitions on this node.
pub fn partitions(node: &Node, topic: &str) -> Result<BTreeSet<String>> {
    let mut entries = Vec::new();
    for dir in node.dirs() {
        entries.extend(fs::read_dir(dir)?.flatten().map(|e| e.file_name().to_string_lossy().into_owned()));
    }
    let of_topic = |name: &String| {
        name.rsplit_once('-').is_some_and(|(t, number)| t == topic && number.parse::<u32>().is_ok())
    };
    Ok(entries.into_iter().filter(of_topic).collect())
}

/// Both have the same bytes at every offset that both have.
fn same(one: &Batches, other: &Batches) -> Result<()> {
    let from = one.keys().next().max(other.keys().next()).copied().unwrap_or(0);
    let to = end(one).min(end(other));
    let cut = |all: &Batches| -> Batches {
        all.range(from..).filter(|(base, _)| **base < to).map(|(k, v)| (*k, v.clone())).collect()
    };
    let (one, other) = (cut(one), cut(other));
    for (base, bytes) in &one {
        let theirs = other.get(base).with_context(|| format!("no batch at offset {base} on the second"))?;
        if bytes != theirs {
            let at = bytes.iter().zip(theirs).take_while(|(a, b)| a == b).count();
            bail!(
                "the batch at offset {base} differs from byte {at} on ({} and {} bytes):\n{:02x?}\n{:02x?}",
                bytes.len(),
                theirs.len(),
                &bytes[..bytes.len().min(96)],
                &theirs[..theirs.len().min(96)]
            );
        }
    }
    for base in other.keys() {
        ensure!(one.contains_key(base), "no batch at offset {base} on the first");
    }
    Ok(())
}

/// Both have the same newest record of every key.
fn same_table(one: &Batches, other: &Batches) -> Result<()> {
    let (one, other) = (table(one)?, table(other)?);
    let differs = one.iter().find(|(key, record)| other.get(*key) != Some(record));
    let differs = differs.or_else(|| other.iter().find(|(key, _)| !one.contains_key(*key)));
    let Some((key, _)) = differs else { return Ok(()) };
    bail!("the key {key:02x?} has {:02x?} and {:02x?}", one.get(key), other.get(key))
}

/// Waits until all replicas of the partition have the same batches and end, and returns the end offset.
pub fn logs(nodes: &Nodes, partition: &str) -> Result<i64> {
    retry(SOON, 200, || {
        let read = |n: &&Node| place(n, partition).is_some();
        let found: Result<Vec<(i32, Batches)>> =
            nodes.all.iter().filter(read).map(|n| Ok((n.id, batches(n, partition)?))).collect();
        all_same(&found?, partition)
    })
}

fn all_same(found: &[(i32, Batches)], partition: &str) -> Result<i64> {
    ensure!(found.len() > 1, "{partition}: on {} nodes", found.len());
    let furthest = found.iter().map(|(_, b)| end(b)).max().unwrap_or(0);
    for pair in found.windows(2) {
        let [(one, a), (other, b)] = pair else { continue };
        let verdict = match is_compacted(partition) {
            true => same_table(a, b),
            false => same(a, b),
        };
        verdict.with_context(|| format!("{partition} of nodes {one} and {other}"))?;
    }
    for (id, batches) in found {
        // The metadata log grows continuously, so a replica that was read earlier may be shorter.
        let lag = furthest - end(batches);
        let allowed = if partition == METADATA { 8 } else { 0 };
        ensure!(lag <= allowed, "{partition}: node {id} ends {lag} offsets before another");
    }
    Ok(furthest)
}

/// Every partition of `topic`, on every node.
pub fn topic(nodes: &Nodes, topic: &str) -> Result<()> {
    let mut names = BTreeSet::new();
    for node in nodes.all.iter().filter(|n| n.port.is_some()) {
        names.extend(partitions(node, topic)?);
    }
    ensure!(!names.is_empty(), "no partition of {topic}");
    let ends = names.iter().map(|name| logs(nodes, name)).collect::<Result<Vec<_>>>()?;
    ensure!(ends.iter().any(|end| *end > 0), "every partition of {topic} is empty");
    Ok(())
}

/// Checks that all nodes have the same metadata log and the same metadata image.
pub fn metadata(nodes: &Nodes) -> Result<()> {
    ensure!(logs(nodes, METADATA)? > 0, "no metadata");
    state::same(nodes)
}

/// Errors that an Apache Kafka node never logs when all its peers are Apache Kafka.
const FAULTS: &[&str] = &[
    "Encountered fatal fault",
    "Encountered nonfatal fault",
    "Unexpected e",
    "Uncaught exception",
    "SchemaException",
    "UnsupportedVersionException",
    "IllegalStateException",
    "IllegalArgumentException",
    "NullPointerException",
    "ClassCastException",
    "BufferUnderflowException",
    "InvalidRequestException",
    "CorruptRecordException",
    "KafkaStorageException",
    "RuntimeException",
];
/// Text on the same or the next line that shows an error to come from an ordinary leader change or shutdown.
const USUAL: &[&str] = &[
    "NotControllerException",
    "NotLeaderOrFollowerException",
    "FencedLeaderEpochException",
    "UnknownLeaderEpochException",
    "StaleBrokerEpochException",
    "BrokerIdNotRegisteredException",
    "TimeoutException",
    "DuplicateBrokerRegistrationException",
    "CoordinatorNotAvailableException",
    "REQUEST_TIMED_OUT",
    // A stopping node records its last response in a meter that is already closed.
    "RequestMetrics$ErrorMeter.getOrCreateMeter()",
    // A stopping controller clears these fields before it stops handling requests, and ApiVersions reads both.
    r#""kafka.server.ControllerServer.raftManager()" is null"#,
    r#""kafka.server.ControllerServer.featuresPublisher()" is null"#,
];

/// Checks that no node panicked, and that no Apache Kafka node logged an unexpected error.
pub fn content(nodes: &Nodes) -> Result<()> {
    nodes.no_panic()?;
    nodes.all.iter().try_for_each(|node| match faults(&node.log()) {
        found if found.is_empty() => Ok(()),
        found => bail!("node {} says:\n{}", node.id, found[..found.len().min(3)].join("\n")),
    })
}

fn faults(log: &str) -> Vec<String> {
    let lines: Vec<&str> = log.lines().collect();
    let usual = |at: usize| {
        lines[at..lines.len().min(at + 2)].iter().any(|line| USUAL.iter().any(|word| line.contains(word)))
    };
    let bad = lines.iter().enumerate().filter(|(at, line)| {
        !line.contains(" DEBUG ") && FAULTS.iter().any(|word| line.contains(word)) && !usual(*at)
    });
    bad.map(|(at, line)| {
        let next = lines.get(at + 1).copied().unwrap_or_default();
        format!("{}\n  {}", short(line), short(next))
    })
    .collect()
}

pub(super) fn short(line: &str) -> String {
    line.chars().take(400).collect()
}

/// Runs all comparisons. Call it at the end of a check, while the nodes are still running.
pub fn everything(nodes: &Nodes, topics: &[&str]) -> Result<()> {
    metadata(nodes).context("the metadata")?;
    topics.iter().try_for_each(|name| topic(nodes, name))?;
    content(nodes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(base: i64, epoch: i32, more: u8) -> (i64, Vec<u8>) {
        let mut bytes = base.to_be_bytes().to_vec();
        bytes.extend(20i32.to_be_bytes());
        bytes.extend(epoch.to_be_bytes());
        bytes.extend([2, 0, 0, 0, more, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0]);
        (base, bytes)
    }

    #[test]
    fn a_difference_is_found_where_both_have_bytes() {
        let one: Batches = [batch(0, 1, 7), batch(2, 1, 8), batch(4, 2, 9)].into();
        assert_eq!(end(&one), 6);
        let short: Batches = [batch(0, 1, 7), batch(2, 1, 8)].into();
        assert!(same(&one, &short).is_ok(), "an end that the other lacks is no difference");
        let other: Batches = [batch(0, 1, 7), batch(2, 3, 8)].into();
        assert!(same(&one, &other).is_err(), "another epoch is one");
        let hole: Batches = [batch(0, 1, 7), batch(4, 2, 9)].into();
        assert!(same(&one, &hole).is_err() && same(&hole, &one).is_err());
        assert!(all_same(&[(1, one.clone()), (2, short)], "t-0").is_err(), "and a node that lags is named");
        assert!(all_same(&[(1, one.clone()), (2, one)], "t-0").is_ok());
    }

    #[test]
    fn leader_changes_are_not_faults() {
        let usual = "ERROR Unexpected error handling request\norg.apache.kafka.common.errors.NotControllerException: x\n";
        assert_eq!(faults(usual), Vec::<String>::new());
        assert_eq!(faults("INFO fine\nERROR Unexpected error\njava.lang.Error\n").len(), 1);
        assert_eq!(faults("java.lang.IllegalStateException: no\n").len(), 1);
        let stops = r#"java.lang.NullPointerException: Cannot invoke "org.apache.kafka.network.metrics.RequestMetrics$ErrorMeter.getOrCreateMeter()" because"#;
        assert_eq!(faults(stops), Vec::<String>::new());
        assert_eq!(faults("java.lang.NullPointerException: Cannot invoke\n").len(), 1);
    }

    #[test]
    fn a_request_to_a_stopping_controller_is_not_a_fault() {
        let log = |method| {
            format!(
                "ERROR Unexpected error handling request\njava.lang.NullPointerException: Cannot invoke \"f()\" \
                 because the return value of \"{method}()\" is null\n"
            )
        };
        assert_eq!(faults(&log("kafka.server.ControllerServer.raftManager")), Vec::<String>::new());
        assert_eq!(faults(&log("kafka.server.ControllerServer.featuresPublisher")), Vec::<String>::new());
        assert_eq!(faults(&log("org.apache.kafka.common.message.FetchRequestData.topics")).len(), 2);
    }
}
