//! The records of the damage tests, and what clients must see of them.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};

use super::{EVENTS, TABLE};
use crate::batch::{self, Batch};
use crate::client::partition::{EARLIEST, LATEST, ReadOptions};
use crate::client::{BATCH_HEADER, Client, Layout};
use crate::cluster::rig::{Rig, wait_for};
use crate::frame::Bytes;

const GROUP: &str = "readers";
const TRANSACTIONAL_ID: &str = "writer";
const KEYS: usize = 12;
const OFFSET_FETCH: i16 = 9;
/// The position of the byte of a batch's attributes that has the flags.
const FLAGS: usize = 22;
pub const TRANSACTIONAL: i16 = 0x10;
const CONTROL: u8 = 0x20;

/// Batches or their records, by offset.
type Batches = BTreeMap<i64, Vec<u8>>;

/// Everything that was acknowledged.
#[derive(Default)]
pub struct Workload {
    events: Batches,
    aborted: Vec<i64>,
    /// The latest record of each key of [`TABLE`], with its offset.
    table: BTreeMap<usize, (i64, Vec<u8>)>,
    /// The idempotent producer's ID and next sequence number, and its last batch with the offset.
    producer: (i64, i32),
    last: (Vec<u8>, i64),
    committed: i64,
    /// The transactional producer's ID and epoch.
    transactional: Option<(i64, i16)>,
}

/// Runs `call` on the leader of a topic's partition until it succeeds.
pub fn at_leader<T>(rig: &Rig, topic: &str, mut call: impl FnMut(&mut Client) -> Result<T>) -> Result<T> {
    wait_for(&format!("the leader of {topic}"), || {
        let known = rig.nodes.iter().find_map(|node| node.client().ok()?.partition(topic, 0).ok());
        let leader = known.map(|it| it.leader).filter(|leader| *leader > 0).context("it has no leader")?;
        call(&mut rig.node(leader).client()?)
    })
}

fn value(number: usize) -> Vec<u8> {
    format!("{number:08}").repeat(150).into_bytes()
}

/// Returns each batch of a topic from `at` on by offset, and the first offsets of the aborted transactions. It checks no CRC.
pub fn read(rig: &Rig, topic: &str, mut at: i64) -> Result<(Batches, Vec<i64>)> {
    let (mut batches, mut aborted) = (BTreeMap::new(), Vec::new());
    let end = at_leader(rig, topic, |client| client.list_offset(topic, 0, LATEST))?;
    let options = ReadOptions { committed: true, wait_ms: 100, ..ReadOptions::DEFAULT };
    while at < end {
        let data = at_leader(rig, topic, |client| {
            let data = client.read_partitions(options, topic, &[(0, at)])?.remove(0);
            ensure!(!data.records.is_empty(), "no records at {at}, error {}", data.error);
            Ok(data)
        })?;
        let fetched = data.batches();
        let next = fetched.last().map(|it| it.1).filter(|next| *next > at);
        let next =
            next.with_context(|| format!("the response for offset {at} of {topic} has no such batch"))?;
        let data_batches = fetched.iter().filter(|(.., bytes)| bytes[FLAGS] & CONTROL == 0);
        batches.extend(data_batches.map(|(base, _, bytes)| (*base, bytes.to_vec())));
        aborted.extend(data.aborted.iter().filter(|first| (at..next).contains(first)));
        at = next;
    }
    Ok((batches, aborted))
}

/// Like [`read`], for the whole topic and without the batches' headers.
fn read_records(rig: &Rig, topic: &str) -> Result<(Batches, Vec<i64>)> {
    let start = at_leader(rig, topic, |client| client.list_offset(topic, 0, EARLIEST))?;
    let (mut batches, aborted) = read(rig, topic, start)?;
    batches.values_mut().for_each(|batch| drop(batch.drain(..BATCH_HEADER)));
    Ok((batches, aborted))
}

impl Workload {
    /// Creates the topics on `replicas`, and fills several segments.
    pub fn start(rig: &Rig, replicas: &[i32]) -> Result<Workload> {
        let small = ("internal.segment.bytes", "20000");
        let compacted = [small, ("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.01")];
        for (topic, configs) in [(EVENTS, &[small][..]), (TABLE, &compacted)] {
            rig.node(1).client()?.create_topic(topic, Layout::On(replicas), configs)?;
            rig.wait_for_topic(topic, 1)?;
        }
        let mut workload =
            Workload { producer: (rig.node(1).client()?.producer_id()?, 0), ..Workload::default() };
        wait_for("the coordinator", || rig.node(1).client()?.find_coordinator(GROUP))?;
        workload.abort_transaction(rig)?;
        (0..20).try_for_each(|_| workload.write(rig))?;
        Ok(workload)
    }

    fn abort_transaction(&mut self, rig: &Rig) -> Result<()> {
        let begin = || {
            rig.nodes
                .iter()
                .find_map(|it| it.client().ok()?.try_begin_transaction(TRANSACTIONAL_ID, EVENTS).ok())
        };
        let transaction = wait_for("a transaction", || begin().context("no node coordinates it"))?;
        let (id, epoch) = (transaction.producer_id, transaction.epoch);
        let is_continued = self.transactional.is_none_or(|known| known.0 == id && known.1 < epoch);
        ensure!(is_continued, "the producer {:?} has become {id} in epoch {epoch}", self.transactional);
        self.transactional = Some((id, epoch));
        let records = batch::record(0, b"aborted");
        let bytes =
            Batch { attributes: TRANSACTIONAL, producer: (id, epoch, 0), ..Batch::of(records.clone(), 1) }
                .bytes();
        let offset = at_leader(rig, EVENTS, |client| client.produce_in(&transaction, EVENTS, &bytes))?;
        self.events.insert(offset, records);
        self.aborted.push(offset);
        at_leader(rig, "__transaction_state", |client| client.end_transaction(&transaction, false))
    }

    /// Writes to both topics, and commits an offset.
    pub fn write(&mut self, rig: &Rig) -> Result<()> {
        for _ in 0..3 {
            let (number, (id, sequence)) = (self.events.len(), self.producer);
            let records = batch::record(0, &value(number));
            let bytes = Batch { producer: (id, 0, sequence), ..Batch::of(records.clone(), 1) }.bytes();
            let offset = at_leader(rig, EVENTS, |client| client.produce(EVENTS, &[0], &bytes))?;
            ensure!(self.events.insert(offset, records).is_none(), "offset {offset} was assigned twice");
            (self.producer.1, self.last) = (sequence + 1, (bytes, offset));
            let records = batch::keyed_record(&[(number % KEYS) as u8], &value(number));
            let bytes = Batch::of(records.clone(), 1).bytes();
            let offset = at_leader(rig, TABLE, |client| client.produce(TABLE, &[0], &bytes))?;
            self.table.insert(number % KEYS, (offset, records));
        }
        self.committed += 1;
        at_leader(rig, "__consumer_offsets", |client| client.commit(GROUP, EVENTS, self.committed))
    }

    /// Checks what the current leaders serve.
    pub fn verify(&mut self, rig: &Rig) -> Result<()> {
        let (events, mut aborted) = read_records(rig, EVENTS)?;
        let differing = self.events.iter().find(|(offset, records)| events.get(offset) != Some(records));
        ensure!(
            events == self.events,
            "{} of {} records; see offset {:?}",
            events.len(),
            self.events.len(),
            differing.map(|it| it.0)
        );
        aborted.sort_unstable();
        ensure!(aborted == self.aborted, "the aborted transactions are {aborted:?}, not {:?}", self.aborted);
        let offset = at_leader(rig, EVENTS, |client| client.produce(EVENTS, &[0], &self.last.0))?;
        ensure!(offset == self.last.1, "a retry of the batch at {} was stored at {offset}", self.last.1);
        let (table, _) = read_records(rig, TABLE)?;
        for (key, (offset, records)) in &self.table {
            ensure!(table.get(offset) == Some(records), "key {key} has lost its record at {offset}");
        }
        let committed = at_leader(rig, "__consumer_offsets", |client| {
            let body = Bytes::new().string(GROUP).i32(1).string(EVENTS).i32(1).i32(0);
            let mut at = client.exchange(&crate::frame::request(OFFSET_FETCH, 1, 0, false, body))?;
            let (.., offset, _, error) =
                (at.i32()?, at.string()?, at.take(8)?, at.i64()?, at.string()?, at.i16()?);
            ensure!(error == 0, "OffsetFetch: error {error}");
            Ok(offset)
        })?;
        ensure!(committed == self.committed, "the committed offset is {committed}, not {}", self.committed);
        self.abort_transaction(rig)
    }

    /// Forgets the records at these offsets of [`EVENTS`].
    pub fn give_up(&mut self, offsets: std::ops::RangeInclusive<i64>) {
        self.events.retain(|offset, _| !offsets.contains(offset));
    }
}
