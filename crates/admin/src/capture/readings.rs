//! ListOffsets: single requests, and the steps of a survey.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use ottla_client::{ClusterError, Isolation};
use ottla_import::PartitionId;
use ottla_import::importer::Failure;
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};
use ottla_protocol::wire::Message;
use ottla_protocol::{ApiKey, ErrorCode};

use super::state::Surveyed;
use crate::links::{Attempt, Brokers, Link, TIMEOUT, error_code, failure, join_all, rejected};

/// The timestamps that stand for the log start offset and for the end.
pub(super) const EARLIEST: i64 = -2;
pub(super) const LATEST: i64 = -1;
/// Every supported source has this version, so a request can be encoded before its connection is open.
const VERSION: i16 = 6;

/// A partition, its leader epoch, and a timestamp.
pub(super) type Query<'a> = (&'a PartitionId, i32, i64);

fn encode(queries: &[Query<'_>], isolation: Isolation) -> Attempt<Bytes> {
    let topic =
        |queries: &[Query<'_>]| {
            let partitions = queries.iter().map(|&(id, current_leader_epoch, timestamp)| {
                ListOffsetsPartition { partition_index: id.index, current_leader_epoch, timestamp }
            });
            ListOffsetsTopic { name: queries[0].0.topic.to_string(), partitions: partitions.collect() }
        };
    let topics = queries.chunk_by(|a, b| a.0.topic == b.0.topic).map(topic).collect();
    let request =
        ListOffsetsRequest { replica_id: -1, isolation_level: isolation as i8, topics, timeout_ms: 0 };
    let body = request.to_vec(VERSION).map_err(|why| format!("failed to encode ListOffsets: {why}"));
    body.map(Bytes::from).map_err(Failure::Fatal)
}

/// Returns the offsets in the order of the queries.
fn decode<'a>(link: &mut Link, queries: &[Query<'a>], body: &Bytes) -> Attempt<Vec<Attempt<i64>>> {
    let response = ListOffsetsResponse::decode_response(body, VERSION);
    let response = response.map_err(|why| link.fail(ApiKey::ListOffsets, why.into()))?;
    link.throttle(response.throttle_time_ms);
    let entries = || {
        let topics = response.topics.iter();
        topics.flat_map(|topic| {
            topic.partitions.iter().map(|it| ((it.partition_index, topic.name.as_str()), it))
        })
    };
    // Brokers usually keep the order of the request, and then need no index.
    let (mut in_order, mut index) = (entries(), BTreeMap::new());
    let offset = |&(id, ..): &Query<'a>| {
        let key = (id.index, &*id.topic);
        let found = in_order.next().filter(|(next, _)| *next == key).map(|(_, it)| it).or_else(|| {
            if index.is_empty() {
                index.extend(entries());
            }
            index.get(&key).copied()
        });
        let code = match found {
            Some(it) if it.error_code != 0 => error_code(it.error_code),
            Some(it) if it.offset >= 0 => return Ok(it.offset),
            _ => ErrorCode::OffsetNotAvailable,
        };
        Err(rejected(format!("list the offsets of {id}"), code, None, "DESCRIBE on the topic"))
    };
    Ok(queries.iter().map(offset).collect())
}

/// Looks up offsets at one leader.
pub(super) async fn list_offsets(link: &mut Link, queries: &[Query<'_>]) -> Attempt<Vec<Attempt<i64>>> {
    let body = encode(queries, Isolation::ReadUncommitted)?;
    let response = link.call_encoded(ApiKey::ListOffsets, VERSION, vec![body], TIMEOUT).await?;
    decode(link, queries, &response)
}

/// A failed survey, with what has caused it.
pub(super) enum SurveyError {
    Topics(Vec<(Arc<str>, Failure)>),
    Broker(i32, Failure),
    Source(Failure),
}

impl SurveyError {
    pub(super) fn needs_operator(&self) -> bool {
        let is_fatal = |failure: &Failure| matches!(failure, Failure::Fatal(_));
        match self {
            SurveyError::Topics(all) => all.iter().any(|(_, failure)| is_fatal(failure)),
            SurveyError::Broker(_, failure) | SurveyError::Source(failure) => is_fatal(failure),
        }
    }
}

impl From<Failure> for SurveyError {
    fn from(failure: Failure) -> SurveyError {
        SurveyError::Source(failure)
    }
}

/// One broker's part of a [`Step`].
#[derive(Default)]
struct Part<'a> {
    /// The index of each query among the survey's partitions.
    indexes: Vec<usize>,
    queries: Vec<Query<'a>>,
    body: Bytes,
}

/// The requests of one step of a survey. Encoding and decoding are separate from sending, so that steps follow each other closely.
pub(super) struct Step<'a>(BTreeMap<i32, Part<'a>>);

/// The responses of a [`Step`], in the order of the brokers.
pub(super) struct Responses(Vec<Bytes>);

impl<'a> Step<'a> {
    /// Prepares to read the partitions for whose topic `timestamp` returns one.
    pub(super) fn new(
        partitions: &'a [Surveyed],
        isolation: Isolation,
        timestamp: impl Fn(&str) -> Option<i64>,
    ) -> Attempt<Step<'a>> {
        let mut parts: BTreeMap<i32, Part<'a>> = BTreeMap::new();
        for (index, Surveyed { id, leader, .. }) in partitions.iter().enumerate() {
            if let Some(timestamp) = timestamp(&id.topic) {
                let part = parts.entry(leader.id).or_default();
                part.indexes.push(index);
                part.queries.push((id, leader.epoch, timestamp));
            }
        }
        for part in parts.values_mut() {
            part.body = encode(&part.queries, isolation)?;
        }
        Ok(Step(parts))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Sends the requests to all brokers at once.
    pub(super) async fn send(&self, brokers: &mut Brokers) -> Result<Responses, SurveyError> {
        if let Some(missing) = self.0.keys().find(|id| brokers.link(**id).is_err()) {
            return Err(SurveyError::Broker(*missing, failure(ClusterError::UnknownNode(*missing))));
        }
        let mut calls = Vec::new();
        for link in brokers.links() {
            if let Some(part) = self.0.get(&link.id()) {
                calls.push(link.call_encoded(ApiKey::ListOffsets, VERSION, vec![part.body.clone()], TIMEOUT));
            }
        }
        let mut bodies = Vec::new();
        for (broker, result) in self.0.keys().zip(join_all(calls).await) {
            bodies.push(result.map_err(|failure| SurveyError::Broker(*broker, failure))?);
        }
        Ok(Responses(bodies))
    }

    /// Passes the index of each partition and its offset to `set`. Fails if one is missing.
    pub(super) fn read(
        &self,
        brokers: &mut Brokers,
        responses: &Responses,
        set: &mut dyn FnMut(usize, i64),
    ) -> Result<(), SurveyError> {
        let mut failures = Vec::new();
        for ((broker, part), body) in self.0.iter().zip(&responses.0) {
            let offsets = decode(brokers.link(*broker)?, &part.queries, body)?;
            for ((index, (id, ..)), offset) in part.indexes.iter().zip(&part.queries).zip(offsets) {
                match offset {
                    Ok(offset) => set(*index, offset),
                    Err(failure) => failures.push((id.topic.clone(), failure)),
                }
            }
        }
        if failures.is_empty() { Ok(()) } else { Err(SurveyError::Topics(failures)) }
    }
}
