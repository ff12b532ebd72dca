//! Builds Fetch responses. Record data is referenced as file slices, not copied.

use ottla_log::Slice;
use ottla_metrics::usage::Usage;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::FetchResponse;
use ottla_protocol::messages::fetch_response::{
    AbortedTransaction, EpochEndOffset, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
};
use ottla_protocol::wire::Records;
use ottla_replica::Reader;
use uuid::Uuid;

use super::params::{FetchParams, FetchPartition, TopicRef};
use super::session::{NOT_READ, ReadResult, ResponsePartition};
use crate::partition::ReplicaManager;
use crate::reply::{ByTopic, CloseReason, Reply};

/// The first version whose error responses name the current leader (KIP-951).
const LEADER_FROM: i16 = 16;
/// The first version whose clients refresh their metadata on KAFKA_STORAGE_ERROR.
const STORAGE_ERROR_FROM: i16 = 6;

/// Builds the response for these partitions.
pub(super) fn response(
    params: &FetchParams,
    replicas: &ReplicaManager,
    partitions: Vec<ResponsePartition>,
    session_id: i32,
) -> Result<Reply, CloseReason> {
    let mut response = Response { params, replicas, slices: Vec::new(), node_endpoints: Vec::new() };
    let mut topics = ByTopic::default();
    for ResponsePartition { requested, result } in partitions {
        let data = response.partition_data(&requested, result);
        topics.topic(requested.topic, topic_response).partitions.push(data);
    }
    let Response { slices, node_endpoints, .. } = response;
    let body =
        FetchResponse { session_id, responses: topics.into_topics(), node_endpoints, ..Default::default() };
    params.to.with_slices(&body, slices)
}

fn topic_response(topic: &TopicRef) -> FetchableTopicResponse {
    let (topic, topic_id) = match topic {
        TopicRef::Name(name) => (name.to_string(), Uuid::nil()),
        TopicRef::Id(id) => (String::new(), *id),
    };
    FetchableTopicResponse { topic, topic_id, partitions: Vec::new() }
}

/// Collects the file slices and leader endpoints while the response is built.
struct Response<'a> {
    params: &'a FetchParams,
    replicas: &'a ReplicaManager,
    slices: Vec<Slice>,
    node_endpoints: Vec<NodeEndpoint>,
}

impl Response<'_> {
    fn partition_data(&mut self, requested: &FetchPartition, result: ReadResult) -> PartitionData {
        let mut data = PartitionData {
            partition_index: requested.partition,
            high_watermark: -1,
            // Clients before version 12 treat null records as an error.
            records: Some(Records::default()),
            aborted_transactions: None,
            ..Default::default()
        };
        let found = match result {
            Ok(found) => found,
            Err(error) => {
                self.count_error(&requested.topic);
                data.error_code = self.error_for_client(error).code();
                // As in Apache Kafka: an empty list on error, and null for a read that did not look for
                // aborted transactions.
                data.aborted_transactions = Some(Vec::new());
                if matches!(error, ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch) {
                    self.current_leader(requested, &mut data);
                }
                return data;
            }
        };
        let read = found.read;
        if let Some(replica) = self.params.replica() {
            found.partition.watermark_sent(replica, read.high_watermark);
        }
        data.high_watermark = read.high_watermark;
        data.last_stable_offset = read.last_stable_offset;
        data.log_start_offset = read.log_start_offset;
        data.diverging_epoch = read.diverging.map_or_else(EpochEndOffset::default, |at| EpochEndOffset {
            epoch: at.epoch,
            end_offset: at.end_offset,
        });
        if let Some(preferred) = found.preferred_read_replica {
            data.preferred_read_replica = preferred;
            return data;
        }
        if matches!(self.params.reader, Reader::Client { committed: true, .. }) {
            let aborted =
                |&(producer_id, first_offset): &(i64, i64)| AbortedTransaction { producer_id, first_offset };
            data.aborted_transactions = Some(read.aborted.iter().map(aborted).collect());
        }
        if let Some(slice) = read.slice.filter(|slice| !slice.is_empty()) {
            let traffic = found.partition.traffic();
            let out = match self.params.replica() {
                Some(_) => &traffic.replication_bytes_out,
                None => &traffic.bytes_out,
            };
            out.add(slice.len() as u64);
            if let Some(meter) = &self.params.meter {
                let usage = Usage { bytes_out: slice.len() as u64, requests: 1, ..Usage::default() };
                meter.add_to_topic(found.partition.topic_id(), usage);
            }
            // Copies refuse other gaps. A consumer of a compacted topic gets the response that Apache Kafka would send.
            data.has_gaps = slice.has_gaps(requested.fetch.offset)
                && (self.params.replica().is_some() || !read.is_compacted);
            data.records = Some(Records::Elsewhere { len: slice.len(), token: self.slices.len() });
            self.slices.push(slice);
        }
        data
    }

    fn count_error(&self, topic: &TopicRef) {
        let Some(meter) = &self.params.meter else { return };
        let topics = &self.replicas.image().topics;
        let known = match topic {
            TopicRef::Id(id) => topics.by_id(*id),
            TopicRef::Name(name) => topics.by_name(name),
        };
        known.inspect(|topic| meter.add_to_topic(topic.id, Usage { errors: 1, ..Usage::default() }));
    }

    /// Replaces an error that old clients do not know, because they would treat it as fatal.
    fn error_for_client(&self, error: ErrorCode) -> ErrorCode {
        match error {
            ErrorCode::KafkaStorageError if self.params.to.version < STORAGE_ERROR_FROM => {
                ErrorCode::NotLeaderOrFollower
            }
            // A full response must list every partition. After this error, a follower quietly tries again.
            NOT_READ => ErrorCode::NotLeaderOrFollower,
            error => error,
        }
    }

    fn current_leader(&mut self, requested: &FetchPartition, data: &mut PartitionData) {
        if self.params.to.version < LEADER_FROM {
            return;
        }
        let image = self.replicas.image();
        let topic = match &requested.topic {
            TopicRef::Id(id) => image.topics.by_id(*id),
            TopicRef::Name(name) => image.topics.by_name(name),
        };
        let Some(partition) = topic.and_then(|t| t.partition(requested.partition)) else { return };
        data.current_leader =
            LeaderIdAndEpoch { leader_id: partition.leader, leader_epoch: partition.leader_epoch };
        let Some(broker) = image.broker(partition.leader) else { return };
        let Some(endpoint) = broker.endpoint(&self.params.listener_name) else { return };
        if !self.node_endpoints.iter().any(|e| e.node_id == broker.id) {
            self.node_endpoints.push(NodeEndpoint {
                node_id: broker.id,
                host: endpoint.host.to_string(),
                port: endpoint.port.into(),
                rack: broker.rack.as_ref().map(ToString::to_string),
            });
        }
    }
}
