//! The share session with one node. Its requests are sequential and carry the acknowledgements.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::share_acknowledge_request::{self, AcknowledgePartition, AcknowledgeTopic};
use ottla_protocol::messages::share_fetch_request::{
    AcknowledgementBatch, FetchPartition, FetchTopic, ForgottenTopic,
};
use ottla_protocol::messages::{
    ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
};
use ottla_protocol::wire::{Records, Request};
use tokio::time::Instant;
use uuid::Uuid;

use super::Settings;
use crate::{Cluster, ClusterError};

pub(super) type At = (Uuid, i32);
/// First and last offset, and one type for all of them or one for each.
pub(super) type Range = (i64, i64, Vec<i8>);

/// The response data of one partition.
pub(super) struct Data {
    pub(super) at: At,
    pub(super) error: Option<ErrorCode>,
    /// The new leader, if the response names one.
    pub(super) leader: Option<i32>,
    pub(super) records: Bytes,
    /// The acquired ranges: first offset, last offset and delivery count.
    pub(super) acquired: Vec<(i64, i64, i16)>,
}

/// A ShareFetch or ShareAcknowledge response.
pub(super) struct ShareResponse {
    pub(super) error: Option<ErrorCode>,
    /// The partitions whose acknowledgements were rejected.
    pub(super) refused: Vec<(At, ErrorCode)>,
    pub(super) partitions: Vec<Data>,
    pub(super) nodes: Vec<(i32, String, i32, Option<String>)>,
}

fn error(code: i16) -> Option<ErrorCode> {
    (code != 0).then(|| ErrorCode::from_i16(code).unwrap_or(ErrorCode::UnknownServerError))
}

impl ShareResponse {
    pub(super) fn of_fetch(response: ShareFetchResponse) -> ShareResponse {
        let (mut refused, mut partitions) = (Vec::new(), Vec::new());
        for topic in response.responses {
            for data in topic.partitions {
                let at = (topic.topic_id, data.partition_index);
                refused.extend(error(data.acknowledge_error_code).map(|error| (at, error)));
                let acquired = data.acquired_records.iter();
                partitions.push(Data {
                    at,
                    error: error(data.error_code),
                    leader: Some(data.current_leader.leader_id).filter(|leader| *leader >= 0),
                    records: match data.records {
                        Records::Bytes(bytes) => bytes,
                        Records::Elsewhere { .. } => Bytes::new(),
                    },
                    acquired: acquired
                        .map(|it| (it.first_offset, it.last_offset, it.delivery_count))
                        .collect(),
                });
            }
        }
        let nodes = response.node_endpoints.into_iter();
        ShareResponse {
            error: error(response.error_code),
            refused,
            partitions,
            nodes: nodes.map(|it| (it.node_id, it.host, it.port, it.rack)).collect(),
        }
    }

    pub(super) fn of_acknowledge(response: ShareAcknowledgeResponse) -> ShareResponse {
        let all = response.responses.iter().flat_map(|topic| {
            topic.partitions.iter().map(|data| ((topic.topic_id, data.partition_index), data.error_code))
        });
        let refused = all.filter_map(|(at, code)| Some((at, error(code)?))).collect();
        let nodes = response.node_endpoints.into_iter();
        ShareResponse {
            error: error(response.error_code),
            refused,
            partitions: Vec::new(),
            nodes: nodes.map(|it| (it.node_id, it.host, it.port, it.rack)).collect(),
        }
    }
}

/// Sends a request without retries.
pub(super) async fn ask<R: Request>(
    cluster: &Cluster,
    node: i32,
    request: &R,
    within: Duration,
) -> Result<R::Response, ClusterError> {
    let connection = cluster.connection(node).await?;
    let failed = |why| ClusterError::Call {
        at: format!("node {node}"),
        api: R::NAME.strip_suffix("Request").unwrap_or(R::NAME),
        why,
    };
    let version = connection.version_of::<R>().map_err(failed)?;
    connection.call_within(version, request, within).await.map_err(failed)
}

#[derive(Debug, Default)]
pub(super) struct Session {
    /// The session epoch of the next request; 0 opens a session.
    epoch: i32,
    is_busy: bool,
    /// The partitions in the broker's session.
    known: BTreeSet<At>,
    /// Acknowledgements that have not been sent yet.
    pending_acks: BTreeMap<At, Vec<Range>>,
    /// The acknowledgements of the request in flight.
    acks: BTreeMap<At, Vec<Range>>,
    backoff_until: Option<Instant>,
}

impl Session {
    pub(super) fn is_busy(&self) -> bool {
        self.is_busy
    }

    pub(super) fn is_open(&self) -> bool {
        self.epoch > 0
    }

    pub(super) fn has_pending_acks(&self) -> bool {
        !self.pending_acks.is_empty()
    }

    pub(super) fn is_backing_off(&self, now: Instant) -> bool {
        self.backoff_until.is_some_and(|then| then > now)
    }

    pub(super) fn backoff_until(&self) -> Option<Instant> {
        self.backoff_until.filter(|_| !self.is_busy)
    }

    pub(super) fn queue_acks(&mut self, at: At, ranges: Vec<Range>) {
        // A broker requires ascending offsets.
        for range in ranges {
            let pending = self.pending_acks.entry(at).or_default();
            pending.insert(pending.partition_point(|other| other.0 < range.0), range);
        }
    }

    /// Resets the session, so that the next fetch opens a new one.
    pub(super) fn forget(&mut self, backoff_until: Option<Instant>) {
        self.epoch = 0;
        self.known.clear();
        self.backoff_until = backoff_until;
    }

    /// Completes the request in flight and returns the offsets that it acknowledged.
    pub(super) fn handle_response(&mut self) -> Vec<(At, Vec<(i64, i64)>)> {
        self.is_busy = false;
        offsets(std::mem::take(&mut self.acks))
    }

    /// Discards the pending acknowledgements and returns their offsets.
    pub(super) fn give_up(&mut self) -> Vec<(At, Vec<(i64, i64)>)> {
        offsets(std::mem::take(&mut self.pending_acks))
    }

    /// Returns the session epoch for this request and advances it.
    fn step(&mut self, is_last: bool) -> i32 {
        self.is_busy = true;
        self.backoff_until = None;
        if is_last {
            self.epoch = 0;
            self.known.clear();
            return -1;
        }
        let epoch = self.epoch;
        self.epoch = if epoch == i32::MAX { 1 } else { epoch + 1 };
        epoch
    }

    /// Builds a ShareFetch for exactly these partitions. The first request of a session cannot carry
    /// acknowledgements.
    pub(super) fn fetch(
        &mut self,
        settings: &Settings,
        member: &str,
        partitions: &[At],
    ) -> ShareFetchRequest {
        let wanted: BTreeSet<At> = partitions.iter().copied().collect();
        self.acks = if self.epoch == 0 { BTreeMap::new() } else { std::mem::take(&mut self.pending_acks) };
        let mut topics: BTreeMap<Uuid, Vec<FetchPartition>> = BTreeMap::new();
        for at in wanted.difference(&self.known).chain(self.acks.keys()).collect::<BTreeSet<_>>() {
            let ranges = self.acks.get(at).into_iter().flatten();
            let batch = |(first_offset, last_offset, types): &Range| AcknowledgementBatch {
                first_offset: *first_offset,
                last_offset: *last_offset,
                acknowledge_types: types.clone(),
            };
            topics.entry(at.0).or_default().push(FetchPartition {
                partition_index: at.1,
                acknowledgement_batches: ranges.map(batch).collect(),
                ..Default::default()
            });
        }
        let mut gone: BTreeMap<Uuid, Vec<i32>> = BTreeMap::new();
        for at in self.known.difference(&wanted) {
            gone.entry(at.0).or_default().push(at.1);
        }
        self.known = wanted;
        let share_session_epoch = self.step(false);
        ShareFetchRequest {
            group_id: Some(settings.group.clone()),
            member_id: Some(member.to_owned()),
            share_session_epoch,
            max_wait_ms: settings.max_wait_ms,
            min_bytes: settings.min_bytes,
            max_bytes: settings.max_bytes,
            max_records: settings.max_records,
            batch_size: settings.max_records,
            share_acquire_mode: settings.is_exact.into(),
            is_renew_ack: false,
            topics: topics
                .into_iter()
                .map(|(topic_id, partitions)| FetchTopic { topic_id, partitions })
                .collect(),
            forgotten_topics_data: gone
                .into_iter()
                .map(|(topic_id, partitions)| ForgottenTopic { topic_id, partitions })
                .collect(),
        }
    }

    /// Builds a ShareAcknowledge with the pending acknowledgements.
    pub(super) fn acknowledge(
        &mut self,
        settings: &Settings,
        member: &str,
        is_last: bool,
    ) -> ShareAcknowledgeRequest {
        self.acks = std::mem::take(&mut self.pending_acks);
        let mut topics: BTreeMap<Uuid, Vec<AcknowledgePartition>> = BTreeMap::new();
        for (at, ranges) in &self.acks {
            let batch = |(first_offset, last_offset, types): &Range| {
                share_acknowledge_request::AcknowledgementBatch {
                    first_offset: *first_offset,
                    last_offset: *last_offset,
                    acknowledge_types: types.clone(),
                }
            };
            topics.entry(at.0).or_default().push(AcknowledgePartition {
                partition_index: at.1,
                acknowledgement_batches: ranges.iter().map(batch).collect(),
            });
        }
        ShareAcknowledgeRequest {
            group_id: Some(settings.group.clone()),
            member_id: Some(member.to_owned()),
            share_session_epoch: self.step(is_last),
            is_renew_ack: false,
            topics: topics
                .into_iter()
                .map(|(topic_id, partitions)| AcknowledgeTopic { topic_id, partitions })
                .collect(),
        }
    }
}

fn offsets(acks: BTreeMap<At, Vec<Range>>) -> Vec<(At, Vec<(i64, i64)>)> {
    let ranges = |ranges: Vec<Range>| ranges.into_iter().map(|(first, last, _)| (first, last)).collect();
    acks.into_iter().map(|(at, all)| (at, ranges(all))).collect()
}
