//! Reads whole partitions and committed offsets as a consumer does, and keeps every batch's bytes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::batch::{read_signed, take};
use crate::client::{Client, Fetched};
use crate::cluster::nodes::Nodes;
use crate::cluster::rig::wait_for;
use crate::cluster::wire;
use crate::frame::{self, Bytes, FETCH, Reader};

const LIST_OFFSETS: i16 = 2;
const OFFSET_FETCH: i16 = 9;
/// A request is repeated, perhaps to another leader, after this time.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

const COMPRESSION: i16 = 0x07;
const TRANSACTIONAL: i16 = 0x10;
const CONTROL: i16 = 0x20;
const DELETE_HORIZON: i16 = 0x40;

/// A consumer's `isolation.level`.
#[derive(Clone, Copy)]
pub enum Isolation {
    Uncommitted = 0,
    Committed = 1,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    pub offset: i64,
    pub timestamp: i64,
    pub key: String,
    pub value: Option<String>,
}

#[derive(Clone)]
pub struct Batch {
    pub base: i64,
    /// The offset after its last one.
    pub next: i64,
    pub producer_id: i64,
    attributes: i16,
    pub records: Vec<Record>,
    pub bytes: Vec<u8>,
    /// Whether the broker has listed its transaction as aborted. Only [`Isolation::Committed`] sets it.
    pub is_aborted: bool,
}

impl Batch {
    fn parse(base: i64, next: i64, bytes: &[u8]) -> Result<Batch> {
        let mut at = Reader(&bytes[21..]);
        let (attributes, _, first_timestamp) = (at.i16()?, at.i32()?, at.i64()?);
        let (_, producer_id, _, count) = (at.i64()?, at.i64()?, at.take(6)?, at.i32()?);
        ensure!(attributes & COMPRESSION == 0, "the batch at {base} is compressed");
        let text = |rest: &mut &[u8]| -> Result<Option<String>> {
            let length = read_signed(rest)?;
            (length >= 0).then(|| Ok(String::from_utf8_lossy(take(rest, length)?).into_owned())).transpose()
        };
        let mut records = Vec::new();
        for _ in 0..count {
            let length = read_signed(&mut at.0)?;
            let mut record = take(&mut at.0, length)?;
            take(&mut record, 1)?;
            let timestamp = first_timestamp + read_signed(&mut record)?;
            let offset = base + read_signed(&mut record)?;
            let (key, value) = (text(&mut record)?.unwrap_or_default(), text(&mut record)?);
            records.push(Record { offset, timestamp, key, value });
        }
        Ok(Batch { base, next, producer_id, attributes, records, bytes: bytes.to_vec(), is_aborted: false })
    }

    pub fn is_marker(&self) -> bool {
        self.attributes & CONTROL != 0
    }

    pub fn is_transactional(&self) -> bool {
        self.attributes & TRANSACTIONAL != 0
    }

    /// For a marker, returns whether it commits.
    pub fn commits(&self) -> Option<bool> {
        self.records.first().filter(|_| self.is_marker()).map(|record| record.key.ends_with('\u{1}'))
    }

    /// Returns whether the log cleaner has rewritten the batch.
    pub fn is_cleaned(&self) -> bool {
        self.attributes & DELETE_HORIZON != 0 || (self.records.len() as i64) < self.next - self.base
    }
}

/// One partition.
#[derive(Clone)]
pub struct Log {
    pub start: i64,
    /// The last stable offset.
    pub stable: i64,
    pub end: i64,
    pub batches: Vec<Batch>,
}

impl Log {
    /// Reads up to the offset that is the partition's end, or its last stable offset, at the time of the call.
    pub fn read(nodes: &Nodes, topic: &str, partition: i32, isolation: Isolation) -> Result<Log> {
        let mut log = Log::bounds(nodes, topic, partition)?;
        let (mut position, last) = match isolation {
            Isolation::Uncommitted => (log.start, log.end),
            Isolation::Committed => (log.start, log.stable),
        };
        wait_for(&format!("the records of {topic}-{partition}"), || {
            let mut client = leader(nodes, topic, partition)?;
            while position < last {
                let batches = fetch(&mut client, topic, partition, position, isolation)?;
                let next = batches.last().with_context(|| format!("no batch at offset {position}"))?.next;
                ensure!(next > position, "the fetch at offset {position} ends at {next}");
                log.batches.extend(batches.into_iter().filter(|batch| batch.base < last));
                position = next;
            }
            Ok(())
        })?;
        Ok(log)
    }

    /// Returns the partition's offsets, without its batches.
    pub fn bounds(nodes: &Nodes, topic: &str, partition: i32) -> Result<Log> {
        wait_for(&format!("the offsets of {topic}-{partition}"), || Log::bounds_now(nodes, topic, partition))
    }

    /// Like [`Log::bounds`], with one attempt.
    pub fn bounds_now(nodes: &Nodes, topic: &str, partition: i32) -> Result<Log> {
        let mut client = leader(nodes, topic, partition)?;
        let mut list = |timestamp: i64, isolation: Isolation| {
            let body = Bytes::new().i32(-1).i8(isolation as i8).i32(1).string(topic);
            let body = body.i32(1).i32(partition).i64(timestamp);
            let mut at = client.exchange(&frame::request(LIST_OFFSETS, 2, 0, false, body))?;
            let (_, _, _, error) = (at.take(8)?, at.string()?, at.take(8)?, at.i16()?);
            ensure!(error == 0, "ListOffsets: error {error}");
            at.i64().and_then(|_| at.i64())
        };
        let (start, stable) = (list(-2, Isolation::Uncommitted)?, list(-1, Isolation::Committed)?);
        Ok(Log { start, stable, end: list(-1, Isolation::Uncommitted)?, batches: Vec::new() })
    }

    /// Returns the records that a consumer gets.
    pub fn records(&self) -> impl Iterator<Item = &Record> {
        let visible = self.batches.iter().filter(|batch| !batch.is_marker() && !batch.is_aborted);
        visible.flat_map(|batch| &batch.records).filter(|record| record.offset >= self.start)
    }

    /// Returns the values of [`Log::records`].
    pub fn values(&self) -> impl Iterator<Item = &str> {
        self.records().filter_map(|record| record.value.as_deref())
    }

    /// Returns, by base offset, whether the transaction of a batch commits according to the markers. Open ones are absent.
    pub fn outcomes(&self) -> BTreeMap<i64, bool> {
        let (mut next_marker, mut outcomes) = (BTreeMap::new(), BTreeMap::new());
        for batch in self.batches.iter().rev().filter(|batch| batch.is_transactional()) {
            if let Some(commits) = batch.commits() {
                next_marker.insert(batch.producer_id, commits);
            } else if !batch.records.is_empty() {
                outcomes.extend(next_marker.get(&batch.producer_id).map(|commits| (batch.base, *commits)));
            }
        }
        outcomes
    }

    /// Returns whether the log cleaner has removed records.
    pub fn is_compacted(&self) -> bool {
        (self.batches.iter().map(|batch| batch.records.len()).sum::<usize>() as i64) < self.end - self.start
    }
}

/// Connects to the leader of a partition.
pub fn leader(nodes: &Nodes, topic: &str, partition: i32) -> Result<Client> {
    let port = nodes.node(nodes.leader(topic, partition)?).port.context("the leader is not a broker")?;
    Client::connect_within(port, REQUEST_TIMEOUT)
}

fn fetch(
    client: &mut Client,
    topic: &str,
    partition: i32,
    offset: i64,
    isolation: Isolation,
) -> Result<Vec<Batch>> {
    let body = Bytes::new().i32(-1).i32(5_000).i32(1).i32(1 << 20).i8(isolation as i8).i32(1).string(topic);
    let body = body.i32(1).i32(partition).i64(offset).i64(-1).i32(1 << 20);
    let mut at = client.exchange(&frame::request(FETCH, 6, 0, false, body))?;
    let (_, _, _, error, _) = (at.take(8)?, at.string()?, at.take(8)?, at.i16()?, at.take(24)?);
    ensure!(error == 0, "Fetch at offset {offset}: error {error}");
    let mut listed = BTreeSet::new();
    for _ in 0..at.i32()? {
        let (producer_id, first_offset) = (at.i64()?, at.i64()?);
        listed.insert((first_offset, producer_id));
    }
    let length = at.i32()?.max(0) as usize;
    let (mut aborting, mut batches) = (BTreeSet::new(), Vec::new());
    for (base, next, bytes) in (Fetched { partition, records: at.take(length)? }).batches() {
        let mut batch = Batch::parse(base, next, bytes)?;
        let later = listed.split_off(&(next, i64::MIN));
        aborting.extend(std::mem::replace(&mut listed, later).into_iter().map(|(_, id)| id));
        if batch.commits() == Some(false) {
            aborting.remove(&batch.producer_id);
        }
        batch.is_aborted = batch.is_transactional() && aborting.contains(&batch.producer_id);
        batches.push(batch);
    }
    Ok(batches)
}

/// Returns a group's committed offset for each partition of a topic, or -1.
pub fn committed_offsets(nodes: &Nodes, group: &str, topic: &str, partitions: i32) -> Result<Vec<i64>> {
    wait_for(&format!("the offsets of the group {group}"), || {
        let id = wire::coordinator(*nodes.ports().first().context("no broker is running")?, group)?;
        let mut client = Client::connect_within(nodes.node(id).port.context("no broker")?, REQUEST_TIMEOUT)?;
        let body = Bytes::new().string(group).i32(1).string(topic).i32(partitions);
        let body = (0..partitions).fold(body, Bytes::i32);
        let mut at = client.exchange(&frame::request(OFFSET_FETCH, 1, 0, false, body))?;
        let (_, _, count) = (at.i32()?, at.string()?, at.i32()?);
        ensure!(count == partitions, "OffsetFetch returned {count} partitions");
        let mut offsets = BTreeMap::new();
        for _ in 0..count {
            let (index, offset, _, error) = (at.i32()?, at.i64()?, at.string()?, at.i16()?);
            ensure!(error == 0, "OffsetFetch: error {error}");
            offsets.insert(index, offset);
        }
        Ok(offsets.into_values().collect())
    })
}
