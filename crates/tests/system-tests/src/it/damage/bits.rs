//! One bit changes under a running leader, in a field of a batch header or of an index. One kind of reader then gets there first.
//!
//! Each field has its own topic, so that every partition has a single fault. No client here checks a CRC.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};

use super::faults::{Place, files_in};
use super::workload::{TRANSACTIONAL, at_leader, read};
use super::{FRESH, Lab, tool};
use crate::batch::{self, Batch};
use crate::client::partition::{LATEST, Resource};
use crate::client::{BATCH_HEADER, Layout};
use crate::cluster::rig::{Program, Rig, TIMEOUT, wait_for};
use crate::process::{self, scratch};
use crate::server::System;

/// The end of a file's name, a field of its batches or entries, and the position of the field's last byte in one of them.
const FIELDS: &[(&str, &str, usize)] = &[
    (".log", "base-offset", 7),
    (".log", "length", 11),
    (".log", "leader-epoch", 15),
    (".log", "magic", 16),
    (".log", "crc", 20),
    (".log", "attributes", 22),
    (".log", "last-offset-delta", 26),
    (".log", "base-timestamp", 34),
    (".log", "max-timestamp", 42),
    (".log", "producer-id", 50),
    (".log", "producer-epoch", 52),
    (".log", "base-sequence", 56),
    (".log", "record-count", 60),
    (".index", "offset", 3),
    (".index", "position", 7),
    (".timeindex", "timestamp", 7),
    (".timeindex", "offset", 11),
    (".txnindex", "version", 1),
    (".txnindex", "producer-id", 9),
    (".txnindex", "first-offset", 17),
    (".txnindex", "last-offset", 25),
    (".txnindex", "last-stable-offset", 33),
];
/// The keys of a topic. Each gets a committed value, and then an aborted one.
const KEYS: u8 = 8;
const ABORTED: &[u8] = b"aborted ";

/// What meets the damage first.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Reader {
    Consumer,
    Compaction,
    NewReplica,
    Backup,
    Mirror,
}

pub const READERS: [Reader; 5] =
    [Reader::Consumer, Reader::Compaction, Reader::NewReplica, Reader::Backup, Reader::Mirror];

/// The bit that changes: its segment, its batch or entry there, and its number from the field's lowest.
#[derive(Debug, Clone, Copy)]
pub struct Bit(pub Place, pub Place, pub usize);

/// A topic with one fault.
struct Topic {
    name: String,
    /// The offset, the timestamp and the batch of each committed value.
    committed: Vec<(i64, i64, Vec<u8>)>,
}

/// Changes `bit` of every field, and checks what `reader` and then a consumer get.
pub fn run(reader: Reader, bit: Bit) -> Result<()> {
    let lab = Lab::start("damage-bits", 3)?;
    let mut topics = Vec::new();
    for (suffix, field, _) in FIELDS {
        topics.push(Topic::fill(&lab.rig, format!("bit{suffix}.{field}"), reader == Reader::Compaction)?);
    }
    std::thread::sleep(FRESH);
    for (topic, (suffix, _, last_byte)) in topics.iter().zip(FIELDS) {
        topic.flip(&lab.rig, suffix, *last_byte, bit).with_context(|| topic.name.clone())?;
    }
    let copy = match reader {
        Reader::Consumer => None,
        Reader::Compaction => {
            let (mut client, no_lag) = (lab.rig.node(1).client()?, [("min.compaction.lag.ms", "0")]);
            topics.iter().try_for_each(|it| client.set_configs(Resource::Topic, &it.name, &no_lag))?;
            topics.iter().try_for_each(|topic| topic.await_compaction(&lab.rig)).map(|()| None)?
        }
        Reader::NewReplica => topics.iter().try_for_each(|it| it.move_to_node_3(&lab.rig)).map(|()| None)?,
        Reader::Backup | Reader::Mirror => Some(copy(&lab.rig, reader)?),
    };
    for topic in &topics {
        let checked = match &copy {
            Some(copy) => topic.verify(copy, BATCH_HEADER),
            None => topic.verify(&lab.rig, 0),
        };
        checked.with_context(|| topic.name.clone())?;
    }
    process::checked(&mut lab.command(&["check"])?, TIMEOUT).map(drop)
}

/// Copies the topics to a new cluster.
fn copy(source: &Rig, reader: Reader) -> Result<Rig> {
    let dir = scratch("damage-bits-copy")?;
    let mut copy = Rig::new(&Program::of(System::Ottla), &dir, 1)?;
    // A mirror refuses a source with its own cluster id.
    copy.cluster_id = "JEXY6aqzQY-32P5TStzaFg".to_owned();
    copy.start()?;
    let store = format!("file://{}", dir.join("backup").display());
    let address = format!("127.0.0.1:{}", source.node(1).port);
    let commands = match reader {
        Reader::Backup => [
            tool(source, &["backup", "run", "--once", "--to", &store])?,
            System::Ottla.program("backup").map(|mut verify| {
                verify.args(["verify", "--from", &store]);
                verify
            })?,
            tool(&copy, &["restore", "--from", &store, "--yes"])?,
        ],
        _ => [
            tool(&copy, &["mirror", "create", "copy", "--source", &address])?,
            tool(&copy, &["mirror", "status", "copy", "--wait", "100"])?,
            tool(&copy, &["mirror", "failover", "copy", "--yes"])?,
        ],
    };
    commands.into_iter().try_for_each(|mut command| process::checked(&mut command, TIMEOUT).map(drop))?;
    Ok(copy)
}

impl Topic {
    /// Creates the topic on nodes 1 and 2, and fills a few segments.
    fn fill(rig: &Rig, name: String, is_compacted: bool) -> Result<Topic> {
        let configs = [
            ("internal.segment.bytes", "2000"),
            ("index.interval.bytes", "1"),
            ("min.insync.replicas", "1"),
            ("cleanup.policy", if is_compacted { "compact" } else { "delete" }),
            ("min.cleanable.dirty.ratio", "0"),
            ("min.compaction.lag.ms", "3600000"),
        ];
        rig.node(1).client()?.create_topic(&name, Layout::On(&[1, 2]), &configs)?;
        rig.wait_for_topic(&name, 1)?;
        let mut committed = Vec::new();
        // A marker has the broker's time, which must not hide the records from a lookup.
        let start_ms = Batch::plain(1).time + 600_000;
        for (key, commits) in (0..KEYS).flat_map(|key| [(key, true), (key, false)]) {
            let transaction =
                at_leader(rig, "__transaction_state", |client| client.try_begin_transaction(&name, &name))?;
            let value = if commits { b"value   " } else { ABORTED }.repeat(20);
            let (time, producer) =
                (start_ms + 2 * i64::from(key), (transaction.producer_id, transaction.epoch, 0));
            let records = batch::keyed_record(&[key], &value);
            let bytes = Batch { attributes: TRANSACTIONAL, producer, time, ..Batch::of(records, 1) }.bytes();
            let offset = at_leader(rig, &name, |client| client.produce_in(&transaction, &name, &bytes))?;
            at_leader(rig, "__transaction_state", |client| client.end_transaction(&transaction, commits))?;
            committed.extend(commits.then(|| {
                (offset, time, [&offset.to_be_bytes(), &bytes[8..12], &[0; 4], &bytes[16..]].concat())
            }));
        }
        at_leader(rig, &name, |client| {
            let end = client.list_offset(&name, 0, LATEST)?;
            ensure!(end == 4 * i64::from(KEYS), "a marker is missing after offset {end}");
            Ok(())
        })?;
        Ok(Topic { name, committed })
    }

    /// Returns the files of the replica on node 1 whose names end with `suffix`.
    fn files(&self, rig: &Rig, suffix: &str) -> Result<Vec<PathBuf>> {
        files_in(&rig.node(1).partition_dir(&self.name, 0)?, suffix)
    }

    fn flip(&self, rig: &Rig, suffix: &str, last_byte: usize, Bit(segment, entry, bit): Bit) -> Result<()> {
        let mut segments = self.files(rig, ".log")?;
        ensure!(segments.len() > 2, "there are only {} segments", segments.len());
        // The newest entries of the active segment's indexes are in memory.
        segments.truncate(segments.len() - usize::from(suffix != ".log"));
        let path = segment.among(&segments).context("no segment")?.with_extension(&suffix[1..]);
        let (bytes, starts) = wait_for("the file's entries", || {
            let (bytes, mut starts) = (fs::read(&path)?, vec![0]);
            while let Some(rest) = bytes.get(starts[starts.len() - 1]..).filter(|rest| !rest.is_empty()) {
                let size = match suffix {
                    ".log" => 12 + u32::from_be_bytes(rest[8..12].try_into()?) as usize,
                    ".index" => 8,
                    ".timeindex" => 12,
                    _ => 34,
                };
                starts.push(starts[starts.len() - 1] + size);
            }
            starts.pop();
            ensure!((1..100).contains(&starts.len()), "{} has {} bytes", path.display(), bytes.len());
            Ok((bytes, starts))
        })?;
        // The magic has one byte, so a higher bit is in the leader epoch.
        let position = entry.among(&starts).context("no entry")? + last_byte - bit / 8;
        let file = File::options().write(true).open(&path)?;
        Ok(file.write_all_at(&[bytes[position] ^ (1 << (bit % 8))], position as u64)?)
    }

    /// Waits until node 1 has no aborted value in a rolled segment and leads again.
    fn await_compaction(&self, rig: &Rig) -> Result<()> {
        wait_for("the compaction", || {
            for segment in self.files(rig, ".log")?.iter().rev().skip(2) {
                let has_aborted = fs::read(segment)?.windows(ABORTED.len()).any(|it| it == ABORTED);
                ensure!(!has_aborted, "{} has an aborted value", segment.display());
            }
            Ok(())
        })?;
        let election = ["kafka-leader-election", "--election-type", "preferred", "--all-topic-partitions"];
        wait_for("node 1 to lead", || {
            if rig.node(1).client()?.partition(&self.name, 0)?.leader != 1 {
                process::capture(&mut tool(rig, &election)?, TIMEOUT)?;
                anyhow::bail!("{} has another leader", self.name);
            }
            Ok(())
        })
    }

    fn move_to_node_3(&self, rig: &Rig) -> Result<()> {
        rig.node(1).client()?.reassign(&self.name, &[3])?;
        wait_for("the new replica to lead", || {
            let state = rig.node(1).client()?.partition(&self.name, 0)?;
            ensure!(state.leader == 3, "{} is {state:?}", self.name);
            Ok(())
        })
    }

    /// Checks the lookups by time, and that a `read_committed` consumer gets the committed batches from byte `start` on.
    fn verify(&self, rig: &Rig, start: usize) -> Result<()> {
        for (offset, time, _) in self.committed.iter().rev() {
            let found = at_leader(rig, &self.name, |client| client.list_offset(&self.name, 0, *time))?;
            ensure!(found == *offset, "time {time} leads to offset {found} instead of {offset}");
        }
        for first in 0..self.committed.len() {
            let (mut batches, aborted) = read(rig, &self.name, self.committed[first].0)?;
            batches.retain(|offset, batch| !aborted.contains(offset) && batch.len() > BATCH_HEADER);
            let seen: Vec<_> = batches.iter().map(|(offset, batch)| (offset, &batch[start..])).collect();
            let committed: Vec<_> =
                self.committed[first..].iter().map(|it| (&it.0, &it.2[start..])).collect();
            ensure!(seen == committed, "a consumer gets other records, at the offsets {:?}", batches.keys());
        }
        Ok(())
    }
}
