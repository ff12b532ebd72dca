//! Reads the replicas of a partition from their segment files and compares them below the high watermark.
//!
//! Replicas of an uncompacted log must hold the same batches without a gap. Each replica of a compacted log is cleaned
//! on its own schedule, so those must agree on every offset they share and on the last committed record of every key.
//! Replicas of a tiered log start at different offsets, so each is first completed from the remote segments.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::history::TABLE;
use crate::batch::{crc32c, read_signed, take};

const COMPACTED: [&str; 4] = [TABLE, "__consumer_offsets", "__transaction_state", "__ottla_tables"];
pub const TIERED: [&str; 3] = ["source", "middle", "queue"];
pub const METADATA: &str = "__cluster_metadata";
const HEADER_BYTES: usize = 61;
const COMPRESSION: i16 = 0x07;
const TRANSACTIONAL: i16 = 0x10;
const CONTROL: i16 = 0x20;
/// The key of a commit marker: version 0, type 1.
const COMMIT: [u8; 4] = [0, 0, 0, 1];
/// The key of a `LeaderChangeMessage`: version 0, type 2.
const LEADER_CHANGE: [u8; 4] = [0, 0, 0, 2];
/// The start of a `BrokerRegistrationChangeRecord`: frame version 1, type 17.
const REGISTRATION_CHANGE: [u8; 2] = [1, 17];
/// Its first tagged field if it fences the broker: tag 0, one byte, value 1.
const FENCED: [u8; 3] = [0, 1, 1];

#[derive(Debug, Clone, PartialEq, Eq)]
struct Record {
    leader_epoch: i32,
    timestamp: i64,
    producer_id: i64,
    transactional: bool,
    control: bool,
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
}

/// One replica's log.
pub struct Replica {
    node: i32,
    /// The base offset of the first segment.
    start: i64,
    records: BTreeMap<i64, Record>,
}

impl Replica {
    /// Reads the partition directory of a stopped node. A damaged batch is an error.
    pub fn read(node: i32, dir: &Path) -> Result<Replica> {
        let mut replica = Replica { node, start: 0, records: BTreeMap::new() };
        replica.add_directory(dir).map(|()| replica)
    }

    fn add_directory(&mut self, dir: &Path) -> Result<()> {
        let node = self.node;
        let mut segments = BTreeMap::new();
        for entry in fs::read_dir(dir).with_context(|| format!("node {node} has no such directory"))? {
            let path = entry?.path();
            let base =
                path.file_name().and_then(|name| name.to_str()?.strip_suffix(".log")?.parse::<i64>().ok());
            segments.extend(base.map(|base| (base, path)));
        }
        self.start = segments.keys().next().copied().unwrap_or_default();
        // Only the audit log and the state of tables are compressed.
        let may_compress = dir.file_name().is_some_and(|name| name.to_string_lossy().starts_with("__ottla_"));
        for (base, path) in segments {
            self.add_segment(&fs::read(path)?, may_compress)
                .with_context(|| format!("segment {base} of node {node}"))?;
        }
        Ok(())
    }

    fn add_segment(&mut self, mut bytes: &[u8], may_compress: bool) -> Result<()> {
        while !bytes.is_empty() {
            let base = i64::from_be_bytes(take(&mut bytes, 8)?.try_into()?);
            let length = i32::from_be_bytes(take(&mut bytes, 4)?.try_into()?);
            let batch = take(&mut bytes, length.into())?;
            self.add_batch(base, batch, may_compress).with_context(|| format!("batch at offset {base}"))?;
        }
        Ok(())
    }

    /// `batch` starts after the base offset and the length.
    fn add_batch(&mut self, base: i64, batch: &[u8], may_compress: bool) -> Result<()> {
        let (header, mut rest) = batch.split_at_checked(HEADER_BYTES - 12).context("truncated header")?;
        ensure!(header[5..9] == crc32c(&batch[9..]).to_be_bytes(), "wrong CRC");
        let leader_epoch = i32::from_be_bytes(header[..4].try_into()?);
        let attributes = i16::from_be_bytes(header[9..11].try_into()?);
        let base_timestamp = i64::from_be_bytes(header[15..23].try_into()?);
        let producer_id = i64::from_be_bytes(header[31..39].try_into()?);
        let (transactional, control) = (attributes & TRANSACTIONAL != 0, attributes & CONTROL != 0);
        if attributes & COMPRESSION != 0 {
            ensure!(may_compress, "compressed, although no workload compresses");
            // The batch's CRC stands for each of its records.
            let last_delta = i32::from_be_bytes(header[11..15].try_into()?);
            for offset in base..=base + i64::from(last_delta) {
                let (key, value) = (None, Some(header[5..9].to_vec()));
                let timestamp = base_timestamp;
                self.push(
                    offset,
                    Record { leader_epoch, timestamp, producer_id, transactional, control, key, value },
                )?;
            }
            return Ok(());
        }
        while !rest.is_empty() {
            let length = read_signed(&mut rest)?;
            let mut record = take(&mut rest, length)?;
            // Attributes.
            take(&mut record, 1)?;
            let timestamp = base_timestamp + read_signed(&mut record)?;
            let offset = base + read_signed(&mut record)?;
            let (key, value) = (nullable_bytes(&mut record)?, nullable_bytes(&mut record)?);
            self.push(
                offset,
                Record { leader_epoch, timestamp, producer_id, transactional, control, key, value },
            )?;
        }
        Ok(())
    }

    fn push(&mut self, offset: i64, record: Record) -> Result<()> {
        let ascends = self.records.last_key_value().is_none_or(|(last, _)| *last < offset);
        ensure!(ascends, "offset {offset} is not above the previous one");
        self.records.insert(offset, record);
        Ok(())
    }

    /// The offset of each key's last committed record below `end`. Keys whose state can still change at or after `end`
    /// are added to `unsettled`.
    fn latest<'r>(&'r self, end: i64, unsettled: &mut BTreeSet<&'r [u8]>) -> BTreeMap<&'r [u8], i64> {
        let mut latest = BTreeMap::new();
        let mut open: HashMap<i64, Vec<(&[u8], i64)>> = HashMap::new();
        for (offset, record) in &self.records {
            let key = record.key.as_deref().unwrap_or_default();
            let mut committed = Vec::new();
            if *offset >= end {
                unsettled.insert(key);
            } else if record.control {
                committed = open.remove(&record.producer_id).filter(|_| key == COMMIT).unwrap_or_default();
            } else if record.transactional {
                open.entry(record.producer_id).or_default().push((key, *offset));
            } else {
                committed.push((key, *offset));
            }
            for (key, offset) in committed {
                let last = latest.entry(key).or_insert(offset);
                *last = offset.max(*last);
            }
        }
        unsettled.extend(open.into_values().flatten().map(|(key, _)| key));
        latest
    }
}

fn nullable_bytes(rest: &mut &[u8]) -> Result<Option<Vec<u8>>> {
    match read_signed(rest)? {
        -1 => Ok(None),
        length => Ok(Some(take(rest, length)?.to_vec())),
    }
}

/// Returns each broker that a node's metadata log shows as fenced, with the time since 1970 and the controller that
/// fenced it. The node may be running, so the log is read up to its first incomplete batch.
pub fn fencings(node: i32, data: &Path) -> Vec<(i32, Duration, Option<i32>)> {
    let mut log = Replica { node, start: 0, records: BTreeMap::new() };
    let _ = log.add_directory(&data.join(format!("{METADATA}-0")));
    let leader = |record: &Record| {
        let is_change = record.control && record.key.as_deref() == Some(&LEADER_CHANGE);
        let id = record.value.as_ref().filter(|_| is_change)?.get(2..6)?;
        Some((record.leader_epoch, i32::from_be_bytes(id.try_into().ok()?)))
    };
    let leaders: BTreeMap<i32, i32> = log.records.values().filter_map(leader).collect();
    let fencing = |record: &Record| {
        // The version, the broker's id and epoch, and the number of tagged fields follow.
        let fields = record.value.as_ref()?.strip_prefix(&REGISTRATION_CHANGE)?;
        let broker = i32::from_be_bytes(fields.get(1..5)?.try_into().ok()?);
        let time = Duration::from_millis(record.timestamp.try_into().ok()?);
        (fields.get(14..17)? == FENCED).then(|| (broker, time, leaders.get(&record.leader_epoch).copied()))
    };
    log.records.values().filter_map(fencing).collect()
}

/// Adds the records of remote segments below each replica's local start. Returns a finding for each segment that is
/// corrupt, or that disagrees with a replica or with an earlier segment.
pub fn add_remote(name: &str, replicas: &mut [Replica], segments: &[Vec<u8>]) -> Vec<String> {
    let mut add = |bytes: &[u8]| {
        let mut segment = Replica { node: -1, start: 0, records: BTreeMap::new() };
        segment.add_segment(bytes, false)?;
        for (offset, record) in &segment.records {
            for replica in replicas.iter_mut() {
                let agrees = replica.records.get(offset).is_none_or(|known| known == record);
                ensure!(agrees, "offset {offset} differs from another segment or from node {}", replica.node);
                if *offset < replica.start {
                    replica.records.insert(*offset, record.clone());
                }
            }
        }
        Ok(())
    };
    segments
        .iter()
        .filter_map(|bytes| add(bytes).err())
        .map(|error| format!("remote-diverges: {name}: {error:#}"))
        .collect()
}

/// Returns the differences between the replicas of the partition `name` (`TOPIC-INDEX`). Records below `deletable` may
/// be gone.
pub fn compare(name: &str, replicas: &[Replica], deletable: i64, high_watermark: i64) -> Vec<String> {
    let topic = name.rsplit_once('-').map_or(name, |(topic, _)| topic);
    let mut found = Vec::new();
    for (index, one) in replicas.iter().enumerate() {
        for other in &replicas[index + 1..] {
            let differs =
                |(offset, record): &(&i64, &Record)| other.records.get(offset).is_some_and(|r| r != *record);
            if let Some((offset, _)) = one.records.range(..high_watermark).find(differs) {
                found.push(format!(
                    "replicas-diverge: {name}@{offset} on nodes {} and {}",
                    one.node, other.node
                ));
            }
        }
    }
    if COMPACTED.contains(&topic) {
        compare_keys(name, replicas, high_watermark, &mut found);
        return found;
    }
    for replica in replicas {
        // Internal logs drop their obsolete head, and the metadata log has no ISR that would bound a replica's lag.
        let start = if topic.starts_with("__") { replica.start } else { deletable };
        let log_end = replica.records.last_key_value().map_or(start, |(last, _)| last + 1);
        let end = if topic == METADATA { high_watermark.min(log_end) } else { high_watermark };
        if let Some(offset) = (start..end).find(|offset| !replica.records.contains_key(offset)) {
            found.push(format!("replica-hole: {name}@{offset} is missing on node {}", replica.node));
        }
    }
    found
}

fn compare_keys(name: &str, replicas: &[Replica], high_watermark: i64, found: &mut Vec<String>) {
    let mut unsettled = BTreeSet::new();
    let tables: Vec<_> =
        replicas.iter().map(|replica| replica.latest(high_watermark, &mut unsettled)).collect();
    let keys: BTreeSet<&[u8]> = tables.iter().flat_map(|table| table.keys().copied()).collect();
    for key in keys.difference(&unsettled) {
        let offsets: Vec<(i32, Option<&i64>)> =
            replicas.iter().zip(&tables).map(|(replica, table)| (replica.node, table.get(key))).collect();
        if offsets.iter().any(|(_, offset)| *offset != offsets[0].1) {
            let key = key.escape_ascii();
            found.push(format!("replica-key-differs: {name}, last offset of key {key} by node: {offsets:?}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{self, Batch};

    /// A log with one word for each offset: a key, `+key` in a transaction, `C` or `A` for a marker, `_` for a gap.
    fn replica(node: i32, words: &str) -> Replica {
        let record = |word: &str| {
            let control = word == "C" || word == "A";
            let key = match word {
                "C" => COMMIT.to_vec(),
                "A" => vec![0; 4],
                _ => word.trim_start_matches('+').into(),
            };
            let transactional = control || word.starts_with('+');
            Record {
                leader_epoch: 0,
                timestamp: 0,
                producer_id: 7,
                transactional,
                control,
                key: Some(key),
                value: None,
            }
        };
        let records = (0..).zip(words.split(' ')).filter(|(_, word)| *word != "_");
        Replica { node, start: 0, records: records.map(|(offset, word)| (offset, record(word))).collect() }
    }

    fn first_name(name: &str, one: &str, other: &str, high_watermark: i64) -> String {
        let found = compare(name, &[replica(1, one), replica(2, other)], 0, high_watermark);
        found.first().map_or("", |finding| finding.split(':').next().unwrap()).to_owned()
    }

    #[test]
    fn uncompacted_replicas_are_equal_below_the_high_watermark() {
        assert_eq!(first_name("log-0", "a b c", "a b d e", 2), "");
        assert_eq!(first_name("log-0", "a b c", "a b d", 3), "replicas-diverge");
        assert_eq!(first_name("log-0", "a b c", "a _ c", 3), "replica-hole");
        assert_eq!(first_name("log-0", "a b c", "a b", 3), "replica-hole");
        assert_eq!(first_name("__cluster_metadata-0", "a b c", "a b", 3), "");
    }

    #[test]
    fn only_deletable_records_may_be_missing() {
        let replicas = [replica(1, "a b c"), replica(2, "_ _ c")];
        assert_eq!(compare("trimmed-0", &replicas, 2, 3), [""; 0]);
        assert_eq!(compare("trimmed-0", &replicas, 1, 3), ["replica-hole: trimmed-0@1 is missing on node 2"]);
    }

    #[test]
    fn compaction_is_not_a_difference() {
        assert_eq!(first_name("table-0", "a b a", "_ b a", 3), "");
        assert_eq!(first_name("table-0", "a +a A b", "a _ A b", 4), "");
        assert_eq!(first_name("table-0", "a +a C b", "_ +a C b", 4), "");
        assert_eq!(first_name("table-0", "a b", "_ b a", 2), "");
        assert_eq!(first_name("table-0", "a +a", "_ +a C", 2), "");
    }

    #[test]
    fn holes_in_compacted_replicas_are_detected() {
        assert_eq!(first_name("table-0", "a b c", "a _ c", 3), "replica-key-differs");
        assert_eq!(first_name("table-0", "a a c", "a _ c", 3), "replica-key-differs");
        // Without its abort marker, the first transaction is committed with the second.
        assert_eq!(first_name("table-0", "+a A +b C", "+a _ +b C", 4), "replica-key-differs");
    }

    #[test]
    fn remote_segments_must_reach_the_local_start() {
        let batch = |base_offset, value| {
            Batch { base_offset, time: 0, ..Batch::of(batch::record(0, &[value]), 1) }.bytes()
        };
        let findings = |remote: &[Vec<u8>]| {
            let mut local = [Replica { node: 1, start: 2, records: BTreeMap::new() }];
            local[0].add_segment(&batch(2, b'c'), false).unwrap();
            [add_remote("source-0", &mut local, remote), compare("source-0", &local, 0, 3)].concat().concat()
        };
        assert_eq!(findings(&[batch(0, b'a'), batch(1, b'b'), batch(1, b'b'), batch(2, b'c')]), "");
        assert!(findings(&[batch(0, b'a')]).starts_with("replica-hole"));
        assert!(findings(&[batch(0, b'a'), batch(1, b'b'), batch(2, b'x')]).starts_with("remote-diverges"));
    }

    #[test]
    fn segments_are_parsed_and_verified() {
        let batch = |base_offset, crc_off| {
            Batch {
                base_offset,
                crc_off,
                ..Batch::of([batch::record(0, b"x"), batch::record(1, b"y")].concat(), 2)
            }
            .bytes()
        };
        let read = |bytes: &[u8]| {
            let mut replica = Replica { node: 1, start: 0, records: BTreeMap::new() };
            replica.add_segment(bytes, false).map(|()| replica.records)
        };
        let records = read(&[batch(0, 0), batch(5, 0)].concat()).unwrap();
        assert_eq!(records.keys().copied().collect::<Vec<_>>(), [0, 1, 5, 6]);
        assert_eq!((records[&6].value.as_deref(), records[&6].producer_id), (Some(&b"y"[..]), -1));
        assert!(read(&batch(0, 1)).is_err());
        assert!(read(&batch(0, 0)[..70]).is_err());
        assert!(read(&[batch(5, 0), batch(0, 0)].concat()).is_err());
    }

    #[test]
    fn compressed_batches_need_permission_and_ascending_offsets() {
        let batch = |base_offset| Batch { base_offset, attributes: 1, ..Batch::plain(2) }.bytes();
        let offsets = |bytes: &[u8], may_compress| {
            let mut replica = Replica { node: 1, start: 0, records: BTreeMap::new() };
            replica
                .add_segment(bytes, may_compress)
                .map(|()| Vec::from_iter(replica.records.into_keys()))
                .ok()
        };
        assert_eq!(offsets(&[batch(0), batch(2)].concat(), true), Some(vec![0, 1, 2, 3]));
        assert_eq!(offsets(&[batch(0), batch(1)].concat(), true), None);
        assert_eq!(offsets(&batch(0), false), None);
    }
}
