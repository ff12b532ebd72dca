//! The records of a mirror's topic. `docs/formats/mirror.md` describes them.

use std::collections::{BTreeMap, BTreeSet};

use ottla_import::Point;
use ottla_records::{Batch, BatchBuilder, Compression, Decompressor, NewRecord};
use ottla_status::recovery::{MirrorStatus, MirroredTopic};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::definition::{Definition, ReleaseRequest};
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

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum State {
    #[default]
    Starting,
    Mirroring,
    Paused,
    Stopping,
    Stopped,
    Failed,
}

impl State {
    pub(super) fn name(self) -> &'static str {
        match self {
            State::Starting => "starting",
            State::Mirroring => "mirroring",
            State::Paused => "paused",
            State::Stopping => "stopping",
            State::Stopped => "stopped",
            State::Failed => "failed",
        }
    }
}

/// The last record of every batch. It locates the other records, so nobody reads the whole log.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Status {
    pub(super) state: State,
    pub(super) broker: i32,
    pub(super) reported_ms: i64,
    /// The latest time at which the recorded point was found.
    pub(super) point_ms: Option<i64>,
    pub(super) point_offset: Option<i64>,
    pub(super) release_offset: Option<i64>,
    pub(super) source_cluster: Option<String>,
    /// The IDs of the selected topics that are older than the mirror, as after a failback. `None` until they were listed.
    pub(super) inherited: Option<BTreeSet<String>>,
    /// The ID of the last release request that was refused, and the reason.
    pub(super) refusal: Option<(String, String)>,
    pub(super) problem: Option<String>,
    pub(super) topics: BTreeMap<String, TopicStatus>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TopicStatus {
    /// The ID of the copy, if there is one.
    pub(super) id: Option<String>,
    pub(super) partitions: i32,
    pub(super) lag: Option<i64>,
    /// When the copy last had everything.
    pub(super) current_at_ms: i64,
    pub(super) gaps: u64,
    pub(super) problem: Option<String>,
    /// Whether the problem lasts until the copy is deleted.
    pub(super) is_stopped: bool,
}

/// A point that the destination has committed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RecordedPoint {
    pub(super) point: Point,
    /// The ID of each topic's copy. The point says nothing about a later topic of the same name.
    pub(super) copies: BTreeMap<String, String>,
}

/// The decision to release, which is recorded before any topic changes and never changes afterwards.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Release {
    pub(super) time_ms: i64,
    pub(super) request: ReleaseRequest,
    pub(super) at: RecordedPoint,
    /// For each partition, the leader epoch of the last batch that is kept, or a later one of the source.
    pub(super) last_epochs: BTreeMap<String, Vec<Option<i32>>>,
}

impl Record for Status {
    const KEY: &'static str = "status";
}

impl Record for RecordedPoint {
    const KEY: &'static str = "point";
}

impl Record for Release {
    const KEY: &'static str = "release";
}

impl Status {
    /// Returns the request that the agent has neither refused nor finished.
    pub(super) fn open_request<'a>(&self, request: Option<&'a ReleaseRequest>) -> Option<&'a ReleaseRequest> {
        let is_refused = |id: &str| self.refusal.as_ref().is_some_and(|(refused, _)| refused == id);
        request.filter(|request| self.state != State::Stopped && !is_refused(&request.id))
    }

    /// Returns whether the topic with this ID may have records that the mirror has not copied itself.
    pub(super) fn may_predate(&self, id: &str) -> bool {
        self.inherited.as_ref().is_none_or(|ids| ids.contains(id))
    }

    /// Returns the first topic that has a problem, with that.
    pub(super) fn topic_problem(&self) -> Option<String> {
        self.topics.iter().find_map(|(name, topic)| Some(format!("{name}: {}", topic.problem.as_ref()?)))
    }

    pub(super) fn describe(&self, definition: &Definition) -> MirrorStatus {
        let mut shown = MirrorStatus::default();
        (shown.name, shown.source) = (definition.name.clone(), definition.source.clone());
        (shown.state, shown.problem) = (self.state.name().to_owned(), self.problem.clone());
        shown.reported_ms = (self.reported_ms > 0).then_some(self.reported_ms);
        (shown.broker, shown.point_ms) = (shown.reported_ms.map(|_| self.broker), self.point_ms);
        for (name, topic) in &self.topics {
            let mut it = MirroredTopic::default();
            (it.name, it.partitions, it.gaps) = (name.clone(), topic.partitions, topic.gaps);
            (it.lag, it.problem) =
                (topic.lag.filter(|_| self.state == State::Mirroring), topic.problem.clone());
            shown.topics.push(it);
        }
        let lags = shown.topics.iter().filter_map(|topic| topic.lag);
        shown.lag = (self.state == State::Mirroring).then(|| lags.fold(0, i64::saturating_add));
        shown
    }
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
    use crate::mirrors::ReleaseOptions;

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

    #[test]
    fn a_refused_request_stays_refused() {
        let request = ReleaseRequest::new(ReleaseOptions::default(), false);
        let mut status = Status { refusal: Some(("other".to_owned(), String::new())), ..Status::default() };
        assert!(status.open_request(Some(&request)).is_some());
        status.refusal = Some((request.id.clone(), String::new()));
        assert!(status.open_request(Some(&request)).is_none());
    }
}
