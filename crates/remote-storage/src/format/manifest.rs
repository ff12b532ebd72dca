//! The manifest, which describes how to read a segment's other two objects.

use std::ops::Range;

use bytes::Bytes;
use ottla_base::uuid_text;
use ottla_records::crc::crc32c;
use ottla_tiering::RemoteSegment;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::chunks::{ChunkIndex, ChunkIndexJson};
use super::crypto::{DataKey, KeyRing, WrappedKey};
use super::keys;
use crate::{Error, ErrorKind};

/// Enough for the largest list of chunk sizes in base64.
pub(crate) const MAX_MANIFEST_BYTES: usize = 16 << 20;
pub(crate) const MAX_INDEX_BYTES: usize = 256 << 20;

/// One of the files that are uploaded with a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum IndexKind {
    /// The offset index.
    Offset,
    /// The time index.
    Timestamp,
    /// The producer state at the end of the segment.
    ProducerSnapshot,
    /// The leader epochs up to the end of the segment, as checkpoint text.
    LeaderEpoch,
    /// The aborted transactions.
    Transaction,
}

impl IndexKind {
    pub(crate) const ALL: [IndexKind; 5] =
        [Self::Offset, Self::Timestamp, Self::ProducerSnapshot, Self::LeaderEpoch, Self::Transaction];

    fn name(self) -> &'static str {
        ["offset", "timestamp", "producerSnapshot", "leaderEpoch", "transaction"][self as usize]
    }
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ManifestJson {
    pub version: String,
    pub chunk_index: ChunkIndexJson,
    pub segment_indexes: SegmentIndexes,
    pub compression: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encryption: Option<WrappedKey>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SegmentIndexes {
    pub offset: Extent,
    pub timestamp: Extent,
    pub producer_snapshot: Extent,
    pub leader_epoch: Extent,
    /// Null but never absent: overlooking this index would expose aborted records.
    #[serde(deserialize_with = "Option::deserialize")]
    pub transaction: Option<Extent>,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Extent {
    pub position: u32,
    pub size: u32,
}

/// Our additions. They are inside `remoteLogSegmentMetadata`, the one field that the plug-in does not parse.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Extension {
    pub cluster_id: String,
    /// Of the `.log` object as stored.
    pub log_crc32c: u32,
    /// Of each index as stored, in the order of [`IndexKind`].
    pub indexes_crc32c: [u32; 5],
}

impl Extension {
    fn find(manifest: &[u8]) -> Option<Extension> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct Outer {
            remote_log_segment_metadata: Inner,
        }
        #[derive(Deserialize)]
        struct Inner {
            ottla: Extension,
        }
        Some(serde_json::from_slice::<Outer>(manifest).ok()?.remote_log_segment_metadata.ottla)
    }
}

impl ManifestJson {
    pub(crate) const VERSION: &str = "1";

    pub(crate) fn encode(&self, segment: &RemoteSegment, extension: &Extension) -> Bytes {
        let partition = &segment.partition;
        let epochs: Map<String, Value> =
            segment.leader_epochs.iter().map(|(epoch, offset)| (epoch.to_string(), json!(offset))).collect();
        let mut manifest = json!(self);
        manifest["remoteLogSegmentMetadata"] = json!({
            "remoteLogSegmentId": {
                "topicIdPartition": {
                    "topicId": uuid_text::encode(&partition.topic_id),
                    "topicPartition": {"topic": &*partition.topic, "partition": partition.partition},
                },
                "id": uuid_text::encode(&segment.id),
            },
            "startOffset": segment.start_offset,
            "endOffset": segment.end_offset,
            "maxTimestampMs": segment.max_timestamp_ms,
            "brokerId": segment.broker_id,
            "eventTimestampMs": segment.event_timestamp_ms,
            "segmentLeaderEpochs": epochs,
            "txnIdxEmpty": segment.txn_index_empty,
            "ottla": extension,
        });
        manifest.to_string().into()
    }
}

/// A validated manifest, with the data key unwrapped.
pub(crate) struct Manifest {
    pub log_key: String,
    pub indexes_key: String,
    pub chunks: ChunkIndex,
    pub extension: Option<Extension>,
    indexes: [Extent; 5],
    compressed: bool,
    key: Option<DataKey>,
}

impl Manifest {
    pub(crate) fn parse(
        bytes: &[u8],
        stem: &str,
        segment_size: u32,
        cluster_id: &str,
        ring: &KeyRing,
    ) -> Result<Manifest, Error> {
        let json: ManifestJson =
            serde_json::from_slice(bytes).map_err(|error| Error::corrupt(excerpt(&error.to_string())))?;
        if json.version != ManifestJson::VERSION {
            return Err(Error::corrupt(format_args!("unsupported version {}", excerpt(&json.version))));
        }
        let extension = Extension::find(bytes);
        if let Some(other) = extension.as_ref().filter(|extension| extension.cluster_id != cluster_id) {
            let message = format!(
                "it was written by cluster {}, but this is cluster {cluster_id}",
                excerpt(&other.cluster_id)
            );
            return Err(Error::new(ErrorKind::ForeignCluster, message));
        }
        let SegmentIndexes { offset, timestamp, producer_snapshot, leader_epoch, transaction } =
            json.segment_indexes;
        let indexes = [offset, timestamp, producer_snapshot, leader_epoch, transaction.unwrap_or_default()];
        if indexes.iter().any(|index| index.size as usize > MAX_INDEX_BYTES) {
            return Err(Error::corrupt(format_args!("an index has more than {MAX_INDEX_BYTES} bytes")));
        }
        Ok(Manifest {
            log_key: format!("{stem}{}", keys::LOG),
            indexes_key: format!("{stem}{}", keys::INDEXES),
            chunks: ChunkIndex::new(&json.chunk_index, segment_size)?,
            extension,
            indexes,
            compressed: json.compression,
            key: json.encryption.map(|wrapped| ring.unwrap_key(&wrapped)).transpose()?,
        })
    }

    /// Whether the `.log` object is the segment byte for byte.
    pub(crate) fn is_plain(&self) -> bool {
        !self.compressed && self.key.is_none()
    }

    pub(crate) fn index_range(&self, kind: IndexKind) -> Range<usize> {
        let Extent { position, size } = self.indexes[kind as usize];
        position as usize..position as usize + size as usize
    }

    pub(crate) fn decode_index(&self, kind: IndexKind, stored: Bytes) -> Result<Bytes, Error> {
        if self.extension.as_ref().is_some_and(|ours| ours.indexes_crc32c[kind as usize] != crc32c(&stored)) {
            return Err(Error::corrupt(format_args!("the {} index fails its checksum", kind.name())));
        }
        match &self.key {
            Some(key) if !stored.is_empty() => {
                key.decrypt(&mut Vec::from(stored)).map(Bytes::copy_from_slice)
            }
            _ => Ok(stored),
        }
    }

    /// Decrypts and decompresses `chunks`. `stored` has the length that the chunk index gives for them.
    pub(crate) fn decode_chunks(&self, chunks: Range<usize>, stored: Bytes) -> Result<Bytes, Error> {
        let mut out = std::io::Cursor::new(Vec::with_capacity(self.chunks.original(&chunks).len()));
        let mut stored = Vec::from(stored);
        let mut rest = &mut stored[..];
        let mut zstd = self.compressed.then(zstd::bulk::Decompressor::default);
        for chunk in chunks {
            let only = chunk..chunk + 1;
            let bytes;
            (bytes, rest) = rest.split_at_mut(self.chunks.stored(&only).len());
            let bytes = match &self.key {
                Some(key) => key.decrypt(bytes)?,
                None => bytes,
            };
            out.set_position(out.get_ref().len() as u64);
            let written = match &mut zstd {
                Some(zstd) => zstd.decompress_to_buffer(bytes, &mut out),
                None => std::io::Write::write(&mut out, bytes),
            };
            let written = written.map_err(|error| Error::corrupt(format_args!("chunk {chunk}: {error}")))?;
            if written != self.chunks.original(&only).len() {
                return Err(Error::corrupt(format_args!("chunk {chunk} has the wrong size")));
            }
        }
        Ok(out.into_inner().into())
    }
}

/// Shortens text from an object so that it fits into one log line.
pub(crate) fn excerpt(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(200).collect()
}
