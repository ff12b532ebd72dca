//! The storage: the files `log`, `election` and `directory-id`. The whole log is also kept in memory.
//!
//! It survives a crash or a power loss at any point. It does not tell later damage from a torn write; a program
//! that does starts a damaged node with `Node::new_abstaining`. Syncing a directory needs a Unix system.

use std::fs::{self, File};
use std::io::{ErrorKind, Read, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};

use ottla_raft::{
    Append, BatchMeta, Body, Bytes, Control, Election, LogView, Offset, ReplicaKey, Restored, Uuid,
};

use crate::{Result, batch, random};

pub(crate) struct Storage {
    directory: PathBuf,
    log: File,
    /// Each batch of the log, with its bytes.
    batches: Vec<(Append, Vec<u8>)>,
}

fn end_of(batch: &Append) -> Offset {
    batch.base_offset + batch.body.len() as Offset
}

impl Storage {
    /// Opens or creates `directory`, whose parent must exist.
    pub(crate) fn open(directory: &Path) -> Result<Storage> {
        fs::create_dir_all(directory)?;
        let mut log = File::options().read(true).append(true).create(true).open(directory.join("log"))?;
        File::open(directory)?.sync_all()?;
        File::open(directory.join(".."))?.sync_all()?;
        let mut bytes = Vec::new();
        log.read_to_end(&mut bytes)?;
        let batches = batch::decode_all(&bytes).map(|(batch, bytes)| (batch, bytes.to_vec())).collect();
        let mut storage = Storage { directory: directory.to_owned(), log, batches };
        // Remove a torn write, and sync the rest: the node counts all of a restored log as flushed.
        storage.truncate(Offset::MAX)?;
        Ok(storage)
    }

    /// Returns the directory's id, which is chosen once.
    pub(crate) fn directory_id(&self) -> Result<Uuid> {
        if let Some(text) = self.read_file("directory-id")? {
            return Ok(text.parse()?);
        }
        let id = Uuid::from_u64_pair(random(), random());
        self.replace_file("directory-id", &id.to_string())?;
        Ok(id)
    }

    pub(crate) fn restored(&self) -> Result<Restored> {
        let mut restored = Restored { election: self.read_election()?, ..Restored::default() };
        let mut epochs = Vec::new();
        for (batch, _) in &self.batches {
            // Each epoch begins with a LeaderChange record, and this log is never shortened at its start.
            if let Body::Control(records) = &batch.body
                && let [Control::LeaderChange { voters, .. }] = records.as_slice()
            {
                epochs.push((batch.epoch, batch.base_offset));
                restored.electorates.add(batch.base_offset, voters.clone());
            }
        }
        let end = self.batches.last().map_or(0, |(batch, _)| end_of(batch));
        restored.log = LogView::new(0, end, epochs, []);
        Ok(restored)
    }

    /// Appends encoded batches. They are durable after the next [`Self::flush`].
    pub(crate) fn append(&mut self, bytes: &[u8]) -> Result<()> {
        self.log.write_all(bytes)?;
        self.batches.extend(batch::decode_all(bytes).map(|(batch, bytes)| (batch, bytes.to_vec())));
        Ok(())
    }

    pub(crate) fn flush(&self) -> Result<()> {
        Ok(self.log.sync_all()?)
    }

    /// Durably removes the batches from offset `to` on.
    pub(crate) fn truncate(&mut self, to: Offset) -> Result<()> {
        self.batches.retain(|(batch, _)| batch.base_offset < to);
        self.log.set_len(self.batches.iter().map(|(_, bytes)| bytes.len() as u64).sum())?;
        self.flush()
    }

    /// Returns the batches from the one that contains `offset` on.
    fn tail(&self, offset: Offset) -> &[(Append, Vec<u8>)] {
        &self.batches[self.batches.partition_point(|(batch, _)| end_of(batch) <= offset)..]
    }

    /// Reads whole batches for a Fetch response: at least one, even if it exceeds `max_bytes`.
    pub(crate) fn read(&self, from: Offset, max_bytes: usize) -> Bytes {
        let mut records = Vec::new();
        for (_, bytes) in self.tail(from) {
            if !records.is_empty() && records.len() + bytes.len() > max_bytes {
                break;
            }
            records.extend_from_slice(bytes);
        }
        records.into()
    }

    /// Describes the batches of a Fetch response to the node, which does not know their format.
    pub(crate) fn describe(&self, records: &[u8]) -> Vec<BatchMeta> {
        let describe = |(batch, bytes): (Append, &[u8])| BatchMeta {
            base_offset: batch.base_offset,
            last_offset: end_of(&batch) - 1,
            epoch: batch.epoch,
            len: bytes.len(),
            conflicts: self.tail(batch.base_offset).first().is_some_and(|(_, own)| own != bytes),
            control: match batch.body {
                Body::Control(records) => (batch.base_offset..).zip(records).collect(),
                Body::Data(_) => Vec::new(),
            },
        };
        batch::decode_all(records).map(describe).collect()
    }

    /// Returns the proposed values between two batch boundaries, without the control records.
    pub(crate) fn entries(&self, offsets: Range<Offset>) -> impl Iterator<Item = (Offset, Bytes)> {
        let batches = self.tail(offsets.start).iter().map(|(batch, _)| batch);
        batches.take_while(move |batch| batch.base_offset < offsets.end).flat_map(|batch| {
            let values = if let Body::Data(values) = &batch.body { values.as_slice() } else { &[] };
            (batch.base_offset..).zip(values.iter().cloned())
        })
    }

    /// Durably stores the epoch, the leader and the vote, with -1 for an id that is absent.
    pub(crate) fn write_election(&self, election: &Election) -> Result<()> {
        let leader = election.leader.unwrap_or(-1);
        let voted = election.voted.unwrap_or(ReplicaKey { id: -1, directory: None });
        let text = format!("{} {leader} {} {}", election.epoch, voted.id, voted.directory_or_nil());
        self.replace_file("election", &text)
    }

    fn read_election(&self) -> Result<Option<Election>> {
        let Some(text) = self.read_file("election")? else { return Ok(None) };
        let [epoch, leader, voted, directory] = text.split(' ').collect::<Vec<_>>()[..] else {
            return Err("the election file is damaged".into());
        };
        Ok(Some(Election {
            epoch: epoch.parse()?,
            leader: Some(leader.parse()?).filter(|id| *id >= 0),
            voted: Some(ReplicaKey::new(voted.parse()?, directory.parse()?)).filter(|key| key.id >= 0),
            // The node does not read these two.
            voters: Vec::new(),
            kraft_version: 0,
        }))
    }

    fn read_file(&self, name: &str) -> Result<Option<String>> {
        match fs::read_to_string(self.directory.join(name)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            result => Ok(Some(result?)),
        }
    }

    /// Replaces a file atomically and durably.
    fn replace_file(&self, name: &str, text: &str) -> Result<()> {
        let temporary = self.directory.join(format!("{name}.tmp"));
        let mut file = File::create(&temporary)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(temporary, self.directory.join(name))?;
        Ok(File::open(&self.directory)?.sync_all()?)
    }
}

#[test]
fn a_restart_keeps_the_vote_and_removes_a_torn_write() -> Result<()> {
    let directory = std::env::temp_dir().join(format!("three-voters-{:016x}", random()));
    let values = vec![Bytes::from("a\n"), Bytes::new()];
    let bytes = batch::encode(&Append { base_offset: 0, epoch: 7, body: Body::Data(values.clone()) });
    let voted = Some(ReplicaKey::new(2, Uuid::from_u128(9)));
    let election = Election { epoch: 7, leader: None, voted, voters: Vec::new(), kraft_version: 0 };
    let mut storage = Storage::open(&directory)?;
    storage.write_election(&election)?;
    storage.append(&bytes)?;
    storage.append(&bytes[..bytes.len() - 1])?;

    let storage = Storage::open(&directory)?;
    assert_eq!(storage.restored()?.election, Some(election));
    assert_eq!(storage.entries(0..2).map(|(_, value)| value).collect::<Vec<_>>(), values);
    assert_eq!(storage.read(1, 1), bytes);
    assert_eq!(fs::read(directory.join("log"))?, bytes);
    Ok(fs::remove_dir_all(directory)?)
}
