//! Copies a [`History`] into a new partition, so that its brokers can continue the log. Offsets and records stay the same.
//!
//! The new partition has its own leader epochs and producer ids, which start at 0 again. So every batch of the copy has
//! leader epoch 0, and epochs never decrease. Its producer snapshots are empty, or a new producer's batches could be taken
//! for duplicates of an old one's. And it aborts the transactions whose markers are lost, which a new producer with the
//! same id would otherwise commit.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use ottla_records::batch::LOG_OVERHEAD;
use ottla_records::control::end_transaction_batch;
use ottla_records::crc::crc32c;
use ottla_tiering::{RemoteSegment, TopicIdPartition};

use crate::history::Piece;
use crate::read::block::entries;
use crate::read::indexes::parse_transactions;
use crate::store::client::Client;
use crate::verify::read_batches;
use crate::write::Writer;
use crate::{Error, ErrorKind, History, IndexKind, SegmentData, StoredSegment};

const LEADER_EPOCH: i32 = 0;

pub(crate) struct Copier<'a> {
    pub source: &'a Client,
    pub writer: &'a Writer,
    pub history: &'a History,
    pub target: &'a TopicIdPartition,
    pub scratch: &'a Path,
}

impl Copier<'_> {
    pub(crate) async fn run(&self, existing: &[StoredSegment]) -> Result<Vec<Arc<RemoteSegment>>, Error> {
        let done: HashMap<_, _> =
            existing.iter().filter_map(|it| Some((it.id, it.metadata.clone().ok()?))).collect();
        // In order: a leader that restarts meanwhile records the copies that it finds, and starts its log at the first.
        let mut copies = Vec::new();
        for piece in &self.history.pieces {
            let id = self.history.copy_id(piece, self.target.topic_id);
            copies.push(match done.get(&id) {
                Some(copy) => copy.clone(),
                None => Arc::new(self.copy(piece, id).await?),
            });
        }
        Ok(copies)
    }

    async fn copy(&self, piece: &Piece, id: uuid::Uuid) -> Result<RemoteSegment, Error> {
        let (source, end) = (&*piece.segment, piece.offsets.end);
        let path = self.scratch.join(id.to_string());
        let local = |error: io::Error| {
            Error::new(ErrorKind::Local, format_args!("failed to write {}: {error}", path.display()))
        };
        let mut file = File::options().read(true).write(true).create_new(true).open(&path).map_err(local)?;
        fs::remove_file(&path).map_err(local)?;

        let manifest = piece.stored.manifest(self.source).await?;
        let (mut size, mut max_timestamp, mut buffer) = (0, -1, Vec::new());
        read_batches(self.source, source, &manifest, |block| {
            buffer.clear();
            for entry in entries(block).take_while(|entry| entry.last_offset() < end) {
                let epoch_at = buffer.len() + LOG_OVERHEAD;
                buffer.extend_from_slice(entry.bytes());
                // The CRC does not cover the leader epoch. The old message formats have none.
                if entry.as_batch().is_some() {
                    (&mut buffer[epoch_at..]).put_i32(LEADER_EPOCH);
                }
                max_timestamp = max_timestamp.max(entry.max_timestamp());
            }
            size += buffer.len();
            file.write_all(&buffer).map_err(local)
        })
        .await?;
        if max_timestamp < 0 {
            max_timestamp = source.max_timestamp_ms;
        }

        let index = |kind| self.source.index(&manifest, kind);
        let (offsets, times, transactions) = tokio::try_join!(
            index(IndexKind::Offset),
            index(IndexKind::Timestamp),
            index(IndexKind::Transaction)
        )?;
        let offset_index = retain::<8>(&offsets, |position| (position as usize) < size);
        let time_index = retain::<12>(&times, |delta| i64::from(delta) < end - source.start_offset);
        let aborted = parse_transactions(&transactions)
            .map_err(|error| self.source.failed("read", &manifest.indexes_key, error))?;
        let mut aborted: Vec<[i64; 4]> = (aborted.iter().filter(|it| it.last_offset < end))
            .map(|it| [it.producer_id, it.first_offset, it.last_offset, it.last_stable_offset])
            .collect();
        let mut undecided: Vec<_> =
            piece.undecided.iter().map(|(id, (first, epoch))| (*first, *id, *epoch)).collect();
        undecided.sort_unstable();
        for (at, (first_offset, producer_id, epoch)) in undecided.iter().enumerate() {
            let offset = end + at as i64;
            let marker =
                end_transaction_batch(offset, LEADER_EPOCH, max_timestamp, (*producer_id, *epoch), false, 0);
            file.write_all(&marker).map_err(local)?;
            size += marker.len();
            let last_stable_offset = undecided.get(at + 1).map_or(offset + 1, |(first, ..)| *first);
            aborted.push([*producer_id, *first_offset, offset, last_stable_offset]);
        }
        let size =
            i32::try_from(size).map_err(|_| local(io::Error::other("the copy is larger than 2 GiB")))?;

        let mut copy = RemoteSegment::new(
            self.target.clone(),
            id,
            source.start_offset,
            piece.next_offset - 1,
            size as u32,
        );
        (copy.broker_id, copy.event_timestamp_ms) = (source.broker_id, source.event_timestamp_ms);
        (copy.max_timestamp_ms, copy.txn_index_empty) = (max_timestamp, aborted.is_empty());
        copy.leader_epochs = vec![(LEADER_EPOCH, source.start_offset)];
        let mut data = SegmentData::new(Arc::new(file));
        (data.offset_index, data.time_index) = (offset_index, time_index);
        data.leader_epochs = format!("0\n1\n{LEADER_EPOCH} {}\n", self.history.offsets.start).into();
        data.producer_snapshot = empty_producer_snapshot();
        data.transaction_index = (!aborted.is_empty()).then(|| encode_transactions(&aborted));
        copy.custom_metadata = self.writer.upload(&copy, data).await?;
        self.writer.journal.remove(id).await?;
        Ok(copy)
    }
}

/// Keeps the entries of an index whose last four bytes satisfy `keep`.
fn retain<const SIZE: usize>(index: &[u8], keep: impl Fn(u32) -> bool) -> Bytes {
    let kept = index.as_chunks::<SIZE>().0.iter().filter(|entry| keep((&entry[SIZE - 4..]).get_u32()));
    kept.flatten().copied().collect()
}

fn encode_transactions(aborted: &[[i64; 4]]) -> Bytes {
    let mut index = Vec::new();
    for fields in aborted {
        index.put_i16(0);
        fields.iter().for_each(|field| index.put_i64(*field));
    }
    index.into()
}

fn empty_producer_snapshot() -> Bytes {
    let count = 0i32.to_be_bytes();
    [&1i16.to_be_bytes()[..], &crc32c(&count).to_be_bytes(), &count].concat().into()
}
