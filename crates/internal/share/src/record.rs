//! The records of `__share_group_state`.
//!
//! A key is an `i16` record type followed by the key message; a value is an `i16` version followed by the
//! value message. A snapshot (type 0) holds the full state, and an update (type 1) the changes since.

use bytes::Bytes;
use ottla_coordinator::Record;
use ottla_protocol::coordinator_records::share_snapshot_key::ShareSnapshotKey;
use ottla_protocol::coordinator_records::share_snapshot_value::ShareSnapshotValue;
use ottla_protocol::coordinator_records::share_update_key::ShareUpdateKey;
use ottla_protocol::coordinator_records::share_update_value::ShareUpdateValue;
use ottla_protocol::wire::{DecodeError, Message, Reader};

use crate::key::SharePartitionKey;

const SNAPSHOT: i16 = 0;
const UPDATE: i16 = 1;

/// A record that does not match its type and version. The shard must not serve requests after this error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("record of type {record_type}: {source}")]
pub struct ReplayError {
    /// The record type; -1 when even that is missing.
    pub record_type: i16,
    /// The decoding error.
    pub source: DecodeError,
}

/// A parsed record.
#[derive(Debug, PartialEq)]
pub(crate) enum Parsed {
    /// `None` is a tombstone, which deletes the share partition.
    Snapshot(SharePartitionKey, Option<ShareSnapshotValue>),
    Update(SharePartitionKey, Option<ShareUpdateValue>),
    /// An unknown record type, which is ignored as in Kafka.
    Unknown,
}

/// Parses a record.
pub(crate) fn parse(key: &[u8], value: Option<&[u8]>) -> Result<Parsed, ReplayError> {
    let mut r = Reader::new(key, 0, false);
    let record_type = r.i16().map_err(|source| ReplayError { record_type: -1, source })?;
    let wrong = |source| ReplayError { record_type, source };
    match record_type {
        SNAPSHOT => {
            let ShareSnapshotKey { group_id, topic_id, partition } =
                ShareSnapshotKey::read(&mut r).map_err(wrong)?;
            let value = value.map(read_value).transpose().map_err(wrong)?;
            Ok(Parsed::Snapshot(SharePartitionKey { group_id, topic_id, partition }, value))
        }
        UPDATE => {
            let ShareUpdateKey { group_id, topic_id, partition } =
                ShareUpdateKey::read(&mut r).map_err(wrong)?;
            let value = value.map(read_value).transpose().map_err(wrong)?;
            Ok(Parsed::Update(SharePartitionKey { group_id, topic_id, partition }, value))
        }
        _ => Ok(Parsed::Unknown),
    }
}

/// Reads a version-prefixed value.
fn read_value<M: Message>(value: &[u8]) -> Result<M, DecodeError> {
    let version = Reader::new(value, 0, false).i16()?;
    let mut r = Reader::stored(value, version, M::is_flexible(version));
    r.i16()?;
    M::check_version(version).map_err(|kind| r.error(kind))?;
    M::read(&mut r)
}

fn bytes<M: Message>(first: i16, version: i16, message: &M) -> Bytes {
    let mut out = first.to_be_bytes().to_vec();
    message.encode(&mut out, version).expect("SHARE-4 a record of decoded fields is encodable");
    out.into()
}

fn snapshot_key(key: &SharePartitionKey) -> Bytes {
    let SharePartitionKey { group_id, topic_id, partition } = key.clone();
    bytes(SNAPSHOT, 0, &ShareSnapshotKey { group_id, topic_id, partition })
}

/// Builds a snapshot record.
pub(crate) fn snapshot(key: &SharePartitionKey, value: &ShareSnapshotValue) -> Record {
    Record { key: snapshot_key(key), value: Some(bytes(0, 0, value)) }
}

/// Builds an update record.
pub(crate) fn update(key: &SharePartitionKey, value: &ShareUpdateValue) -> Record {
    let SharePartitionKey { group_id, topic_id, partition } = key.clone();
    let key = bytes(UPDATE, 0, &ShareUpdateKey { group_id, topic_id, partition });
    Record { key, value: Some(bytes(0, 0, value)) }
}

/// Builds the tombstone of a share partition.
pub(crate) fn tombstone(key: &SharePartitionKey) -> Record {
    Record { key: snapshot_key(key), value: None }
}
