//! Turns a local segment into the bytes of its three objects. All of it blocks.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use crc_fast::{CrcAlgorithm, Digest};
use ottla_records::crc::crc32c;
use ottla_records::{BatchHeader, Compression, HEADER_SIZE};
use ottla_tiering::RemoteSegment;

use super::checked_log::CheckedLog;
use crate::format::chunks::{ChunkIndexJson, MAX_CHUNKS};
use crate::format::crypto::{self, DataKey, WrappedKey};
use crate::format::manifest::{Extension, Extent, MAX_INDEX_BYTES, ManifestJson, SegmentIndexes};
use crate::{Error, ErrorKind, Part, StorageConfig};

/// A plain segment is read in pieces that are still in the CPU cache when their checksum is computed.
const READ_SIZE: usize = 256 << 10;

/// The log file of a local segment. Its length is [`RemoteSegment::size`].
pub trait LogSource: Send + Sync + 'static {
    /// Fills `buffer` with the bytes at `position`. It may block.
    fn read_at(&self, position: u64, buffer: &mut [u8]) -> io::Result<()>;
}

impl LogSource for Vec<u8> {
    fn read_at(&self, position: u64, buffer: &mut [u8]) -> io::Result<()> {
        io::Read::read_exact(&mut self.get(position as usize..).unwrap_or_default(), buffer)
    }
}

#[cfg(unix)]
impl LogSource for std::fs::File {
    fn read_at(&self, position: u64, buffer: &mut [u8]) -> io::Result<()> {
        std::os::unix::fs::FileExt::read_exact_at(self, buffer, position)
    }
}

/// The files of a segment, in Kafka's formats (Kafka's `LogSegmentData`).
#[derive(Clone)]
#[non_exhaustive]
pub struct SegmentData {
    /// The record batches.
    pub log: Arc<dyn LogSource>,
    /// The offset index. Without entries, reads scan the segment from its start.
    pub offset_index: Bytes,
    /// The time index.
    pub time_index: Bytes,
    /// The producer snapshot at the next segment's base offset.
    pub producer_snapshot: Bytes,
    /// The leader epochs up to the end of the segment, as checkpoint text.
    pub leader_epochs: Bytes,
    /// The transaction index, if the segment has one.
    pub transaction_index: Option<Bytes>,
}

impl SegmentData {
    /// Creates the data of a segment with empty indexes.
    pub fn new(log: Arc<dyn LogSource>) -> SegmentData {
        SegmentData {
            log,
            offset_index: Bytes::new(),
            time_index: Bytes::new(),
            producer_snapshot: Bytes::new(),
            leader_epochs: Bytes::new(),
            transaction_index: None,
        }
    }
}

pub(super) struct Encoder {
    segment: RemoteSegment,
    data: SegmentData,
    chunk_size: usize,
    zstd: Option<zstd::bulk::Compressor<'static>>,
    key: Option<(DataKey, WrappedKey)>,
    log: CheckedLog,
    /// The position in the `.log` object.
    written: usize,
    crc: Digest,
    chunk_sizes: Vec<u32>,
    /// The current chunk as stored, of which `taken` bytes are in parts already.
    chunk: Vec<u8>,
    taken: usize,
    scratch: Vec<u8>,
}

pub(super) struct Trailer {
    pub indexes: Bytes,
    pub manifest: Bytes,
    /// The size of all three objects.
    pub total_size: usize,
}

impl Encoder {
    pub(super) fn new(
        config: &StorageConfig,
        segment: RemoteSegment,
        data: SegmentData,
    ) -> Result<Encoder, Error> {
        let size = segment.size as usize;
        let mut compress = config.compression && size > 0;
        if config.compression_heuristic && size >= HEADER_SIZE {
            let mut header = [0; HEADER_SIZE];
            data.log.read_at(0, &mut header).map_err(|error| failed(&segment, error))?;
            compress =
                BatchHeader::parse(&header).is_ok_and(|first| first.compression() == Some(Compression::None));
        }
        Ok(Encoder {
            log: CheckedLog::new(data.log.clone(), &segment),
            segment,
            data,
            chunk_size: config.chunk_size.max(size.div_ceil(MAX_CHUNKS)),
            zstd: compress.then(Default::default),
            key: config.key_ring.new_data_key()?,
            written: 0,
            crc: Digest::new(CrcAlgorithm::Crc32Iscsi),
            chunk_sizes: Vec::new(),
            chunk: Vec::new(),
            taken: 0,
            scratch: Vec::new(),
        })
    }

    /// Returns the next `size` bytes of the `.log` object in `buffer`. At the end, the part is short or empty.
    pub(super) fn next_part(&mut self, size: usize, mut buffer: Vec<u8>) -> Result<Part, Error> {
        if self.zstd.is_none() && self.key.is_none() {
            resize(&mut buffer, size.min(self.log.unread()));
            for piece in buffer.chunks_mut(READ_SIZE) {
                self.log.read(piece).map_err(|error| failed(&self.segment, error))?;
                self.crc.update(piece);
            }
        } else {
            buffer.clear();
            buffer.reserve_exact(size.min(self.log.unread() + self.log.unread() / 64));
            while buffer.len() < size && (self.taken < self.chunk.len() || self.next_chunk()?) {
                let length = (self.chunk.len() - self.taken).min(size - buffer.len());
                buffer.extend_from_slice(&self.chunk[self.taken..][..length]);
                self.taken += length;
            }
            self.crc.update(&buffer);
        }
        let position = self.written;
        self.written += buffer.len();
        Ok(Part { index: position / size, position: position as u64, bytes: buffer.into() })
    }

    pub(super) fn is_done(&self) -> bool {
        self.log.unread() == 0 && self.taken == self.chunk.len()
    }

    /// Reads and transforms a chunk. Returns false at the end of the segment.
    fn next_chunk(&mut self) -> Result<bool, Error> {
        let length = self.chunk_size.min(self.log.unread());
        if length == 0 {
            return Ok(false);
        }
        let Encoder { chunk, scratch, segment, .. } = self;
        resize(chunk, length);
        self.log.read(chunk).map_err(|error| failed(segment, error))?;
        if let Some(zstd) = &mut self.zstd {
            scratch.clear();
            scratch.reserve_exact(zstd::zstd_safe::compress_bound(length));
            // Unlike a streaming encoder, this writes the content size, which the plug-in requires.
            zstd.compress_to_buffer(chunk, scratch).map_err(|error| failed(segment, error))?;
            std::mem::swap(chunk, scratch);
        }
        if let Some((key, _)) = &self.key {
            scratch.clear();
            scratch.reserve_exact(chunk.len() + crypto::OVERHEAD);
            key.encrypt(chunk, scratch)?;
            std::mem::swap(chunk, scratch);
        }
        self.chunk_sizes.push(chunk.len() as u32);
        self.taken = 0;
        Ok(true)
    }

    /// Encodes the indexes and the manifest. Call it once, after the last part.
    pub(super) fn finish(&mut self, cluster_id: &str) -> Result<Trailer, Error> {
        let (key, encryption) = self.key.take().unzip();
        let Encoder { segment, data, .. } = &*self;
        let (mut indexes, mut extents, mut indexes_crc32c) = (Vec::new(), [Extent::default(); 5], [0; 5]);
        let transactions = data.transaction_index.clone().unwrap_or_default();
        let files = [
            &data.offset_index,
            &data.time_index,
            &data.producer_snapshot,
            &data.leader_epochs,
            &transactions,
        ];
        for (kind, file) in files.into_iter().enumerate() {
            if file.len() + crypto::OVERHEAD > MAX_INDEX_BYTES {
                return Err(failed(segment, format_args!("an index has more than {MAX_INDEX_BYTES} bytes")));
            }
            let position = indexes.len();
            match &key {
                Some(key) if !file.is_empty() => key.encrypt(file, &mut indexes)?,
                _ => indexes.extend_from_slice(file),
            }
            extents[kind] = Extent { position: position as u32, size: (indexes.len() - position) as u32 };
            indexes_crc32c[kind] = crc32c(&indexes[position..]);
        }
        let [offset, timestamp, producer_snapshot, leader_epoch, transaction] = extents;
        let transaction = data.transaction_index.is_some().then_some(transaction);
        let chunk_size = self.chunk_size as u32;
        let chunk_index = match self.zstd {
            Some(_) => ChunkIndexJson::variable(chunk_size, segment.size, &self.chunk_sizes)
                .map_err(|error| failed(segment, error))?,
            None => {
                ChunkIndexJson::fixed(chunk_size, segment.size, key.map_or(0, |_| crypto::OVERHEAD as u32))
            }
        };
        let manifest = ManifestJson {
            version: ManifestJson::VERSION.into(),
            chunk_index,
            segment_indexes: SegmentIndexes {
                offset,
                timestamp,
                producer_snapshot,
                leader_epoch,
                transaction,
            },
            compression: self.zstd.is_some(),
            encryption,
        };
        let extension = Extension {
            cluster_id: cluster_id.into(),
            log_crc32c: self.crc.finalize() as u32,
            indexes_crc32c,
        };
        let manifest = manifest.encode(segment, &extension);
        Ok(Trailer {
            total_size: self.written + indexes.len() + manifest.len(),
            indexes: indexes.into(),
            manifest,
        })
    }
}

/// Sets the length of a buffer that is about to be overwritten. Fresh pages need no zeroing.
fn resize(buffer: &mut Vec<u8>, length: usize) {
    if buffer.capacity() < length {
        *buffer = vec![0; length];
    }
    buffer.resize(length, 0);
}

fn failed(segment: &RemoteSegment, error: impl std::fmt::Display) -> Error {
    Error::new(ErrorKind::Local, format!("failed to read the local files of {segment}: {error}"))
}
