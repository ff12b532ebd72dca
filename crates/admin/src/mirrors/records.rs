//! The records of a mirror's topic. `docs/formats/mirror.md` describes them.

use std::collections::BTreeSet;

pub(super) use ottla_import::mirror::records::{RecordedPoint, Release, State, Status, TopicStatus};
use ottla_records::{Batch, BatchBuilder, Compression, Decompressor, NewRecord};
use ottla_status::recovery::{MirrorStatus, MirroredTopic};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::definition::Definition;
use crate::access::Acl;
use crate::{Error, Result};

const VERSION: u32 = 1;
/// The limit of a decompressed batch.
const MAX_BYTES: usize = 256 << 20;

/// The value of one key.
pub(super) trait Record: Serialize + DeserializeOwned {
    const KEY: &'static str;
}

#[derive(Serialize, Deserialize)]
struct Versioned<T> {
    version: u32,
    value: T,
}

impl Record for Status {
    const KEY: &'static str = "status";
}

impl Record for RecordedPoint {
    const KEY: &'static str = "point";
}

/// What a mirror has created at the destination, or is about to, and may therefore change and delete.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Created {
    pub(super) acls: BTreeSet<Acl>,
    /// The SCRAM users.
    pub(super) users: BTreeSet<String>,
    /// The groups whose settings it has set.
    pub(super) groups: BTreeSet<String>,
}

impl Record for Created {
    const KEY: &'static str = "access";
}

impl Record for Release {
    const KEY: &'static str = "release";
}

/// Returns the status as the public API shows it.
pub(super) fn describe(status: &Status, definition: &Definition) -> MirrorStatus {
    let is_mirroring = status.state == State::Mirroring;
    let mut shown = MirrorStatus::default();
    shown.name.clone_from(&definition.name);
    shown.source.clone_from(&definition.source);
    shown.state = status.state.name().to_owned();
    shown.problem.clone_from(&status.problem);
    shown.warnings.clone_from(&status.warnings);
    shown.released = status.released.iter().cloned().collect();
    shown.reported_ms = (status.reported_ms > 0).then_some(status.reported_ms);
    shown.broker = shown.reported_ms.map(|_| status.broker);
    shown.point_ms = status.point_ms;
    for (name, topic) in &status.topics {
        let mut it = MirroredTopic::default();
        it.name.clone_from(name);
        it.partitions = topic.partitions;
        it.gaps = topic.gaps;
        it.lag = topic.lag.filter(|_| is_mirroring);
        it.problem.clone_from(&topic.problem);
        shown.topics.push(it);
    }
    let lags = shown.topics.iter().filter_map(|topic| topic.lag);
    shown.lag = is_mirroring.then(|| lags.fold(0, i64::saturating_add));
    shown
}

/// Returns a record's key and value.
pub(super) fn encode<T: Record>(value: &T) -> (&'static str, Vec<u8>) {
    let json = serde_json::to_vec(&Versioned { version: VERSION, value });
    (T::KEY, json.expect("MIRROR-2 a record has only strings and numbers"))
}

pub(super) fn batch(records: &[(&str, Vec<u8>)], now_ms: i64) -> Vec<u8> {
    let mut batch = BatchBuilder::new(0).compression(Compression::Zstd, Some(1));
    for (key, value) in records {
        batch.append(&NewRecord::new(now_ms, Some(key.as_bytes()), Some(value)));
    }
    batch.build()
}

/// Decodes the record at `offset` from the first batch of `bytes`.
pub(super) fn decode<T: Record>(bytes: &[u8], offset: i64) -> Result<T> {
    let read = || -> Result<T, String> {
        let batch = Batch::parse(bytes).map_err(|why| why.to_string())?;
        batch.verify().map_err(|why| why.to_string())?;
        let mut decompressor = Decompressor::default();
        for record in decompressor.records(&batch, MAX_BYTES).map_err(|why| why.to_string())? {
            let record = record.map_err(|why| why.to_string())?;
            if record.offset == offset && record.key == Some(T::KEY.as_bytes()) {
                let Versioned { version, value } = serde_json::from_slice(record.value.unwrap_or_default())
                    .map_err(|why| why.to_string())?;
                return if version == VERSION { Ok(value) } else { Err(format!("it has version {version}")) };
            }
        }
        Err("it is missing".to_owned())
    };
    read().map_err(|why| {
        Error::failed(format!("failed to read the mirror's {} record at offset {offset}: {why}", T::KEY))
    })
}

#[cfg(test)]
mod tests {
    use ottla_import::{GroupOffset, PartitionPoint, TopicPoint};

    use super::*;

    #[test]
    fn a_large_point_fits_and_round_trips() {
        let mut recorded = RecordedPoint::default();
        let end = |index: i64| index * 7_919_003 % 1_000_000_007;
        let partitions = (0..10_000).map(|index| PartitionPoint::new(0, end(index))).collect();
        recorded.point.topics.insert("t".to_owned(), TopicPoint::new("id".to_owned(), partitions));
        for group in 0..10 {
            let offset =
                |index: i32| (index, GroupOffset::new(end(index.into()) / (group + 1), 3, String::new()));
            recorded
                .point
                .groups
                .insert(format!("g{group}"), [("t".to_owned(), (0..10_000).map(offset).collect())].into());
        }
        let status = Status { point_offset: Some(0), ..Status::default() };
        let bytes = batch(&[encode(&recorded), encode(&status)], 5);
        assert!(bytes.len() < 1 << 20, "{}", bytes.len());
        assert_eq!(decode::<RecordedPoint>(&bytes, 0).unwrap(), recorded);
        assert_eq!(decode::<Status>(&bytes, 1).unwrap(), status);
    }

    #[test]
    fn a_missing_damaged_or_newer_record_is_an_error() {
        let (key, value) = encode(&RecordedPoint::default());
        let good = batch(&[(key, value.clone())], 5);
        assert!(decode::<RecordedPoint>(&good, 1).is_err() && decode::<Status>(&good, 0).is_err());
        let mut damaged = good.clone();
        *damaged.last_mut().unwrap() ^= 1;
        let newer = String::from_utf8(value).unwrap().replace(r#""version":1"#, r#""version":2"#);
        let empty = br#"{"version":1,"value":{}}"#.to_vec();
        for bytes in [damaged, batch(&[(key, newer.into())], 5), batch(&[(key, empty)], 5), Vec::new()] {
            assert!(decode::<RecordedPoint>(&bytes, 0).is_err());
        }
    }
}
