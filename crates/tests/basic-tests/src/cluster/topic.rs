//! A topic with small segments. It remembers every batch that was acknowledged on partition 0, and compares reads with
//! them byte by byte.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, ensure};

use crate::batch::Batch;
use crate::client::partition::{
    EARLIEST_LOCAL, LATEST, LATEST_TIERED, PartitionData, ReadOptions, Resource, Transaction,
};
use crate::client::{Client, Layout};
use crate::cluster::nodes::{Node, Nodes};
use crate::cluster::rig::load::plain_batch;
use crate::cluster::rig::{TIMEOUT, wait_for};
use crate::machine::Need;
use crate::process;

pub const TIERED: (&str, &str) = ("remote.storage.enable", "true");
/// Only the active segment stays on the disk.
pub const OFFLOAD: (&str, &str) = ("local.retention.bytes", "1");
/// A segment holds [`SEGMENT_BATCHES`] batches of the usual size.
pub const SMALL_SEGMENTS: (&str, &str) = ("internal.segment.bytes", "65536");
pub const SEGMENT_BATCHES: usize = 6;
pub const BATCH_RECORDS: i32 = 10;
pub const SEGMENT_RECORDS: i64 = SEGMENT_BATCHES as i64 * BATCH_RECORDS as i64;
pub const OFFSET_OUT_OF_RANGE: i16 = 1;
/// The errors after which a consumer looks for the leader again.
const LEADER_ERRORS: [i16; 4] = [3, 5, 6, 9];
/// A broker changes only the bytes of a batch before this position.
const MAGIC: usize = 16;
const TRANSACTIONAL: i16 = 0x10;
const CONTROL: u8 = 0x20;
const HOUR_MS: i64 = 3_600_000;

/// An acknowledged batch.
#[derive(Clone)]
pub struct Written {
    pub next_offset: i64,
    pub time: i64,
    pub bytes: Vec<u8>,
    aborted: bool,
}

pub struct Topic {
    pub name: String,
    /// By base offset.
    pub written: BTreeMap<i64, Written>,
    /// The timestamp of the last batch. It starts two hours ago.
    pub time: i64,
    /// The id and the next sequence number. `None` starts a new producer.
    pub producer: Option<(i64, i32)>,
    pub record_bytes: usize,
    ports: BTreeMap<i32, u16>,
}

/// Returns the base offsets of these segments of the usual size.
pub fn bases(segments: std::ops::Range<i64>) -> Vec<i64> {
    segments.map(|index| index * SEGMENT_RECORDS).collect()
}

impl Topic {
    /// Refers to a topic without creating it.
    pub fn named(nodes: &Nodes, name: &str) -> Topic {
        Topic {
            name: name.to_owned(),
            written: BTreeMap::new(),
            time: Batch::plain(0).time - 2 * HOUR_MS,
            producer: None,
            record_bytes: 1000,
            ports: nodes.all.iter().filter_map(|node| Some((node.id, node.port?))).collect(),
        }
    }

    /// Creates a topic with one partition on these brokers.
    pub fn create(nodes: &Nodes, name: &str, replicas: &[i32], configs: &[(&str, &str)]) -> Result<Topic> {
        let topic = Topic::named(nodes, name);
        wait_for(&format!("the creation of {name}"), || {
            let mut client = Client::connect(topic.ports[&replicas[0]])?;
            if client.metadata(name)?.partitions.is_empty() {
                client.create_topic(name, Layout::On(replicas), configs)?;
            }
            client.list_offset(name, 0, LATEST)
        })?;
        Ok(topic)
    }

    /// Creates a topic on node 1 with this many closed segments, which the node should upload and free.
    pub fn filled(nodes: &Nodes, name: &str, segments: usize) -> Result<Topic> {
        let mut topic = Topic::create(nodes, name, &[1], &[TIERED, OFFLOAD, SMALL_SEGMENTS])?;
        topic.write(segments * SEGMENT_BATCHES + 1)?;
        Ok(topic)
    }

    /// Like [`Topic::filled`], and waits until the closed segments are only remote.
    pub fn offloaded(nodes: &Nodes, name: &str, segments: usize) -> Result<Topic> {
        let topic = Topic::filled(nodes, name, segments)?;
        topic.wait_for_offload(nodes)?;
        Ok(topic)
    }

    /// Connects to the broker that reports itself as the leader.
    pub fn leader(&self) -> Result<Client> {
        let leading = |(id, port): (&i32, &u16)| {
            let mut client = Client::connect(*port).ok()?;
            (client.partition(&self.name, 0).ok()?.leader == *id).then_some(client)
        };
        wait_for(&format!("a leader of {}", self.name), || {
            self.ports.iter().find_map(leading).context("none")
        })
    }

    /// Sends a request to the leader until it succeeds.
    pub fn retry<T>(&self, goal: &str, request: impl Fn(&mut Client, &str) -> Result<T>) -> Result<T> {
        wait_for(&format!("{goal} of {}", self.name), || request(&mut self.leader()?, &self.name))
    }

    /// Changes configurations, and waits until the leader reports them.
    pub fn set(&self, configs: &[(&str, &str)]) -> Result<()> {
        self.retry("a configuration change", |leader, name| {
            leader.set_configs(Resource::Topic, name, configs)
        })?;
        let (key, value) = configs[0];
        self.retry(key, |leader, name| {
            ensure!(leader.config(Resource::Topic, name, key)? == value, "the leader has the old value");
            Ok(())
        })
    }

    /// Reassigns the partition, and waits until exactly these replicas are in sync.
    pub fn move_to(&self, replicas: &[i32]) -> Result<()> {
        self.retry("a reassignment", |leader, name| leader.reassign(name, replicas))?;
        self.retry(&format!("the ISR {replicas:?}"), |leader, name| {
            let isr = leader.partition(name, 0)?.isr;
            ensure!(
                isr.len() == replicas.len() && isr.iter().all(|id| replicas.contains(id)),
                "it is {isr:?}"
            );
            Ok(())
        })
    }

    // ---- writing

    /// Appends this many batches as an idempotent producer.
    pub fn write(&mut self, batches: usize) -> Result<()> {
        let records = plain_batch(BATCH_RECORDS, self.record_bytes).records;
        for _ in 0..batches {
            let (id, sequence) =
                self.producer.map_or_else(|| self.leader()?.producer_id().map(|id| (id, 0)), Ok)?;
            self.append(
                Batch { producer: (id, 0, sequence), ..Batch::of(records.clone(), BATCH_RECORDS) },
                None,
            )?;
            self.producer = Some((id, sequence + BATCH_RECORDS));
        }
        Ok(())
    }

    /// Appends a batch with the next timestamp, and returns its base offset.
    pub fn append(&mut self, batch: Batch, transaction: Option<&Transaction>) -> Result<i64> {
        self.time += 10;
        let (count, bytes) = (i64::from(batch.count), Batch { time: self.time, ..batch }.bytes());
        let base = self.retry("a write", |leader, name| match transaction {
            Some(transaction) => leader.produce_in(transaction, name, &bytes),
            None => leader.produce(name, &[0], &bytes),
        })?;
        ensure!(base >= self.end(), "offset {base} of {} was assigned twice", self.name);
        self.written
            .insert(base, Written { next_offset: base + count, time: self.time, bytes, aborted: false });
        Ok(base)
    }

    /// Writes one batch in a transaction, which ends after `meanwhile`. Returns the batch's base offset.
    pub fn transaction(
        &mut self,
        commit: bool,
        meanwhile: impl FnOnce(&mut Topic) -> Result<()>,
    ) -> Result<i64> {
        let open = self.leader()?.begin_transaction(&format!("{}-{}", self.name, self.end()), &self.name)?;
        let producer = (open.producer_id, open.epoch, 0);
        let batch =
            Batch { attributes: TRANSACTIONAL, producer, ..plain_batch(BATCH_RECORDS, self.record_bytes) };
        let base = self.append(batch, Some(&open))?;
        self.written.entry(base).and_modify(|written| written.aborted = !commit);
        meanwhile(self)?;
        let marker = self.offset(LATEST)?;
        self.retry("the end of a transaction", |leader, _| leader.end_transaction(&open, commit))?;
        self.retry("a transaction marker", |leader, name| {
            ensure!(leader.list_offset(name, 0, LATEST)? > marker, "it is not written");
            Ok(base)
        })
    }

    // ---- offsets and segments

    /// The offset after the last acknowledged batch.
    pub fn end(&self) -> i64 {
        self.written.values().next_back().map_or(0, |written| written.next_offset)
    }

    /// The size of the acknowledged batches from this offset on.
    pub fn bytes_from(&self, offset: i64) -> usize {
        self.written.range(offset..).map(|(_, written)| written.bytes.len()).sum()
    }

    pub fn offset(&self, timestamp: i64) -> Result<i64> {
        self.retry("ListOffsets", |leader, name| leader.list_offset(name, 0, timestamp))
    }

    pub fn expect_offset(&self, timestamp: i64, expected: i64) -> Result<()> {
        let found = self.offset(timestamp)?;
        ensure!(found == expected, "ListOffsets {timestamp} of {} is {found}, not {expected}", self.name);
        Ok(())
    }

    pub fn wait_for_offset(&self, timestamp: i64, expected: i64) -> Result<()> {
        wait_for("an offset", || self.expect_offset(timestamp, expected))
    }

    /// Returns a node's segment files by base offset.
    pub fn local_segments(&self, node: &Node) -> Result<BTreeMap<i64, PathBuf>> {
        let dir = node.dirs().iter().map(|dir| dir.join(format!("{}-0", self.name))).find(|dir| dir.exists());
        let files =
            fs::read_dir(dir.with_context(|| format!("node {} has no replica of {}", node.id, self.name))?)?;
        let segment = |file: fs::DirEntry| {
            Some((file.file_name().to_str()?.strip_suffix(".log")?.parse().ok()?, file.path()))
        };
        Ok(files.flatten().filter_map(segment).collect())
    }

    /// Waits until the leader has uploaded every closed segment, and returns the base offset of the active one.
    pub fn wait_for_upload(&self, nodes: &Nodes) -> Result<i64> {
        self.retry("the upload", |leader, name| {
            let segments = self.local_segments(nodes.node(leader.partition(name, 0)?.leader))?;
            let (active, file) = segments.last_key_value().context("no segment")?;
            // An acknowledged batch may not be in its file yet.
            ensure!(fs::metadata(file)?.len() >= self.bytes_from(*active) as u64, "{active} is incomplete");
            ensure!(*active > 0, "no segment is closed");
            self.expect_offset(LATEST_TIERED, active - 1)?;
            Ok(*active)
        })
    }

    /// Like [`Topic::wait_for_upload`], and waits until the leader has freed those segments.
    pub fn wait_for_offload(&self, nodes: &Nodes) -> Result<i64> {
        let active = self.wait_for_upload(nodes)?;
        self.wait_for_offset(EARLIEST_LOCAL, active)?;
        Ok(active)
    }

    /// Waits until a node has only its active segment.
    pub fn wait_for_one_local_segment(&self, node: &Node) -> Result<()> {
        wait_for(&format!("node {} to free its segments of {}", node.id, self.name), || {
            let segments = self.local_segments(node)?;
            ensure!(segments.len() == 1, "it has {:?}", segments.keys());
            Ok(())
        })
    }

    // ---- reading

    /// Returns the leader's response to one fetch.
    pub fn fetch(&self, options: ReadOptions, offset: i64) -> Result<PartitionData> {
        self.retry("a fetch", |leader, name| {
            let data =
                leader.read_partitions(options, name, &[(0, offset)])?.pop().context("no partition")?;
            ensure!(!LEADER_ERRORS.contains(&data.error), "error {}", data.error);
            Ok(data)
        })
    }

    /// Fetches until there are records. An error code is a failure.
    pub fn fetch_records(&self, options: ReadOptions, offset: i64) -> Result<PartitionData> {
        let start = Instant::now();
        loop {
            let data = self.fetch(options, offset)?;
            ensure!(data.error == 0, "a fetch of {}@{offset} failed with error {}", self.name, data.error);
            if !data.batches().is_empty() {
                return Ok(data);
            }
            ensure!(start.elapsed() < TIMEOUT, "no records at {}@{offset} within {TIMEOUT:?}", self.name);
        }
    }

    /// Checks that a response continues at `offset` without a gap, and returns the next offset.
    pub fn compare(&self, data: &PartitionData, mut offset: i64) -> Result<i64> {
        for (base, next, bytes) in data.batches() {
            let expected = self.written.iter().find(|(_, written)| written.next_offset > offset);
            let is_right = match bytes[22] & CONTROL {
                0 => expected
                    .is_some_and(|(at, written)| *at == base && written.bytes[MAGIC..] == bytes[MAGIC..]),
                _ => base == offset && expected.is_none_or(|(at, _)| *at > base),
            };
            ensure!(
                is_right,
                "a read of {}@{offset} returned a wrong batch with base offset {base}",
                self.name
            );
            offset = next;
        }
        Ok(offset)
    }

    /// Reads and compares everything from `offset` on.
    pub fn verify_from(&self, mut offset: i64) -> Result<()> {
        ensure!(offset < self.end(), "{} has nothing to read from offset {offset} on", self.name);
        while offset < self.end() {
            offset = self.compare(&self.fetch_records(ReadOptions::DEFAULT, offset)?, offset)?;
        }
        Ok(())
    }

    /// Looks up each batch by its last offset, by its timestamp, and by a slightly earlier time. The topic must have no
    /// transaction markers, whose timestamps are later.
    pub fn verify_lookups(&self) -> Result<()> {
        for (base, written) in self.written.iter().rev() {
            let (last, one_batch) =
                (written.next_offset - 1, ReadOptions { partition_bytes: 1, ..ReadOptions::DEFAULT });
            self.compare(&self.fetch_records(one_batch, last)?, last)?;
            self.expect_offset(written.time, *base)?;
            self.expect_offset(written.time - 1, *base)?;
        }
        Ok(())
    }

    /// Checks that librdkafka's `read_committed` consumer gets exactly the records that were not aborted.
    pub fn verify_committed(&self, nodes: &Nodes) -> Result<()> {
        let kept = self.written.iter().filter(|(_, written)| !written.aborted);
        let expected: Vec<i64> = kept.flat_map(|(base, written)| *base..written.next_offset).collect();
        let mut kcat = Command::new(Need::Kcat.require()?);
        kcat.args(["-b", &nodes.bootstrap(), "-m", "60", "-C", "-q", "-o", "beginning", "-t", &self.name]);
        kcat.args(["-c", &expected.len().to_string(), "-f", "%o\\n"]);
        kcat.args(["-X", "check.crcs=true", "-X", "isolation.level=read_committed"]);
        let read: Vec<i64> =
            process::checked(&mut kcat, TIMEOUT)?.lines().map(str::parse).collect::<Result<_, _>>()?;
        let difference = read.iter().zip(&expected).find(|(read, expected)| read != expected);
        ensure!(
            read == expected,
            "kcat read {} records; first (read, expected) difference: {difference:?}",
            read.len()
        );
        Ok(())
    }

    /// Checks that a fetch returns no records, and this error code.
    pub fn expect_no_records(&self, offset: i64, error: i16) -> Result<()> {
        let data = self.fetch(ReadOptions::DEFAULT, offset)?;
        let found = (data.error, data.records.len());
        ensure!(found == (error, 0), "{}@{offset}: (error, bytes) is {found:?}, not ({error}, 0)", self.name);
        Ok(())
    }
}
