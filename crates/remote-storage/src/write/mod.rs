//! Uploads and deletions.

pub(crate) mod access;
mod buffers;
pub(crate) mod check;
mod checked_log;
pub(crate) mod encoder;
mod journal;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;
use ottla_base::sort::StableSort;
use ottla_tiering::RemoteSegment;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::Instant;

use self::buffers::BufferPool;
use self::encoder::{Encoder, SegmentData};
use self::journal::Journal;
use crate::error::if_found;
use crate::format::{custom, keys};
use crate::store::client::{Client, blocking};
use crate::{Error, ErrorKind, Part};

/// The buffers of all uploads together. An upload that needs more than this runs alone.
const MEMORY_BYTES: usize = 128 << 20;
/// The parts in flight of one upload: as many as fit, but at least one.
const PIPELINE_BYTES: usize = 32 << 20;
const MAX_PARTS_IN_FLIGHT: usize = 4;
/// The bytes at the end of a part by which its object is recognized. They include the tag of an encrypted chunk.
const TAIL_BYTES: usize = 32;

pub(crate) struct Writer {
    pub journal: Journal,
    client: Arc<Client>,
    memory: Semaphore,
    buffers: BufferPool,
    /// The time at which the bytes sent so far are within the rate limit.
    paid_until: parking_lot::Mutex<Instant>,
}

type SharedEncoder = Arc<Mutex<Encoder>>;

/// A part that the store has accepted.
struct SentPart {
    tag: String,
    /// The position after its last byte.
    end: u64,
    tail: Vec<u8>,
}

impl Writer {
    pub(crate) fn new(client: Arc<Client>, journal_dir: PathBuf) -> Writer {
        let journal = Journal::new(journal_dir, client.runtime.clone());
        Writer {
            journal,
            client,
            buffers: BufferPool::default(),
            memory: Semaphore::new(MEMORY_BYTES),
            paid_until: Instant::now().into(),
        }
    }

    pub(crate) async fn upload(
        &self,
        segment: &RemoteSegment,
        data: SegmentData,
    ) -> Result<Option<Bytes>, Error> {
        let Client { config, runtime, .. } = &*self.client;
        let name = keys::name(segment);
        let stem = format!("{}{name}", config.prefix);
        self.journal.record(segment, &stem, None).await?;

        let size = segment.size as usize;
        let lanes = (PIPELINE_BYTES / config.part_size).clamp(1, MAX_PARTS_IN_FLIGHT);
        let transforms = config.compression || config.key_ring.active.is_some();
        let lanes = lanes.min(size.div_ceil(config.part_size));
        let memory = lanes * config.part_size + if transforms { 2 * size.min(config.chunk_size) } else { 0 };
        let _memory = self.memory.acquire_many(memory.min(MEMORY_BYTES) as u32).await;

        let (client, owned) = (self.client.clone(), segment.clone());
        let encoder =
            Arc::new(Mutex::new(blocking(runtime, move || Encoder::new(&client.config, owned, data)).await?));
        if size <= config.part_size {
            let whole = self.next_part(&encoder, usize::MAX).await?;
            self.client.put(&format!("{stem}{}", keys::LOG), whole.bytes.clone()).await?;
            self.recycle(whole);
        } else {
            self.upload_multipart(segment, &stem, &encoder, lanes).await?;
        }

        let (client, mut encoder) = (self.client.clone(), encoder.lock_owned().await);
        let trailer = blocking(runtime, move || encoder.finish(&client.cluster_id)).await?;
        self.throttle(trailer.indexes.len()).await;
        self.client.put(&format!("{stem}{}", keys::INDEXES), trailer.indexes).await?;
        self.client.put(&format!("{stem}{}", keys::MANIFEST), trailer.manifest).await?;
        Ok(custom::encode(&config.custom_fields, trailer.total_size, &config.prefix, &name))
    }

    async fn upload_multipart(
        &self,
        segment: &RemoteSegment,
        stem: &str,
        encoder: &SharedEncoder,
        lanes: usize,
    ) -> Result<(), Error> {
        let key = &format!("{stem}{}", keys::LOG);
        let id = &self.client.call("write", key, 0, |store| store.create_multipart(key)).await?;
        self.journal.record(segment, stem, Some(id)).await?;
        let sent = try_join_all((0..lanes).map(|_| self.send_parts(key, id, encoder))).await?;
        let mut parts: Vec<_> = sent.into_iter().flatten().collect();
        parts.stable_sort_by_key(|part| part.end);
        let tags: Vec<String> = parts.iter().map(|part| part.tag.clone()).collect();
        // Some servers copy the parts now, so the timeout grows with the object.
        let work = segment.size as usize / 32;
        let completed =
            self.client.call("write", key, work, |store| store.complete_multipart(key, id, &tags));
        match (completed.await, parts.last()) {
            // An earlier attempt may have completed the upload, and its response was lost.
            (Err(error), Some(SentPart { end, tail, .. })) if error.kind() == ErrorKind::NotFound => {
                let range = end - tail.len() as u64..end + 1;
                let stored = self.client.call("read", key, 0, |store| store.get(key, range.clone())).await;
                if if_found(stored)?.is_some_and(|bytes| bytes == *tail) { Ok(()) } else { Err(error) }
            }
            (result, _) => result,
        }
    }

    /// Sends parts one at a time until none is left.
    async fn send_parts(&self, key: &str, id: &str, encoder: &SharedEncoder) -> Result<Vec<SentPart>, Error> {
        let mut sent = Vec::new();
        loop {
            let part = self.next_part(encoder, self.client.config.part_size).await?;
            if part.bytes.is_empty() {
                return Ok(sent);
            }
            let tag = self
                .client
                .call("write", key, part.bytes.len(), |store| store.put_part(key, id, part.clone()));
            let tail = part.bytes[part.bytes.len().saturating_sub(TAIL_BYTES)..].to_vec();
            sent.push(SentPart { tag: tag.await?, end: part.position + part.bytes.len() as u64, tail });
            self.recycle(part);
        }
    }

    async fn next_part(&self, encoder: &SharedEncoder, size: usize) -> Result<Part, Error> {
        let mut encoder = encoder.clone().lock_owned().await;
        let buffer =
            if encoder.is_done() { Vec::new() } else { self.buffers.take(self.client.config.part_size) };
        let part = blocking(&self.client.runtime, move || encoder.next_part(size, buffer)).await?;
        self.throttle(part.bytes.len()).await;
        Ok(part)
    }

    fn recycle(&self, part: Part) {
        if let Ok(buffer) = part.bytes.try_into_mut() {
            self.buffers.put(buffer.into(), &self.client.runtime);
        }
    }

    async fn throttle(&self, bytes: usize) {
        let Some(rate) = self.client.config.upload_bytes_per_second.filter(|_| bytes > 0) else { return };
        let start = {
            let mut paid_until = self.paid_until.lock();
            let start = Instant::now().max(*paid_until);
            *paid_until = start + Duration::from_secs_f64(bytes as f64 / rate as f64);
            start
        };
        tokio::time::sleep_until(start).await;
    }

    pub(crate) async fn delete(&self, segment: &RemoteSegment) -> Result<(), Error> {
        let (stored, configured) = keys::stems(&self.client.config.prefix, segment);
        let mut stems: Vec<String> = stored.into_iter().chain([configured]).collect();
        if let Some(entry) = self.journal.get(segment.id).await? {
            if let Some(id) = &entry.multipart_id {
                let key = &format!("{}{}", entry.stem, keys::LOG);
                if_found(
                    self.client
                        .call("abort the upload of", key, 0, |store| store.abort_multipart(key, id))
                        .await,
                )?;
            }
            if !stems.contains(&entry.stem) {
                stems.push(entry.stem);
            }
        }
        for stem in stems {
            for suffix in keys::SUFFIXES {
                self.client.delete(&format!("{stem}{suffix}")).await?;
            }
        }
        Ok(())
    }
}
