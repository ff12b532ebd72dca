//! Sends Produce requests to one node in order and handles their responses.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::produce_response::PartitionProduceResponse;
use ottla_protocol::messages::{ProduceRequest, ProduceResponse};
use ottla_protocol::{ErrorCode, wire};
use tokio::sync::mpsc;

use super::batch::{Acknowledged, Batch};
use super::collect::DrainedBatch;
use super::{ProducerError, Shared};
use crate::cluster::random;
use crate::{CallError, ClusterError, Connection, TopicPartition, exception};

/// The first version of Produce that names topics by their ids (KIP-516).
const TOPIC_IDS_FROM: i16 = 13;

/// The batches of one Produce request.
pub(super) struct RequestBatches {
    pub(super) batches: Vec<(DrainedBatch, Bytes)>,
}

/// Starts the task that writes requests to a node in the order in which they are queued.
pub(super) fn start(shared: Arc<Shared>, node: i32) -> mpsc::UnboundedSender<RequestBatches> {
    let (lane, mut requests) = mpsc::unbounded_channel::<RequestBatches>();
    tokio::spawn(async move {
        while let Some(outgoing) = requests.recv().await {
            shared.clone().write(node, outgoing).await;
        }
    });
    lane
}

impl Shared {
    /// Writes one request. A separate task waits for the response.
    async fn write(self: Arc<Shared>, node: i32, outgoing: RequestBatches) {
        let within = self.settings.request_timeout;
        let connection = tokio::time::timeout(within, self.cluster.connection(node)).await;
        let connection = match connection {
            Ok(Ok(connection)) => connection,
            Ok(Err(error)) => return self.unsent(node, outgoing, &error.to_string()),
            Err(_) => return self.unsent(node, outgoing, "timed out while connecting"),
        };
        let version = match connection.version_of::<ProduceRequest>() {
            Ok(version) => version,
            Err(why) => return self.broken(node, outgoing, &connection, why),
        };
        let request = self.request(version, &outgoing);
        if self.settings.acks == 0 {
            return match connection.send_without_response(version, &request).await {
                Ok(()) => self.complete_without_acks(node, outgoing),
                Err(why) => self.broken(node, outgoing, &connection, why),
            };
        }
        match connection.begin(version, &request).await {
            Ok(posted) => {
                tokio::spawn(async move {
                    match posted.finish::<ProduceRequest>(version, within).await {
                        Ok(response) => self.handle_response(node, outgoing, version, response),
                        Err(why) => self.broken(node, outgoing, &connection, why),
                    }
                });
            }
            Err(why) => self.broken(node, outgoing, &connection, why),
        }
    }

    fn request(&self, version: i16, outgoing: &RequestBatches) -> ProduceRequest {
        let state = self.state.lock();
        let mut topics: BTreeMap<usize, TopicProduceData> = BTreeMap::new();
        for (drained, bytes) in &outgoing.batches {
            let topic = &state.topics[drained.topic];
            let entry = topics.entry(drained.topic).or_insert_with(|| match version {
                TOPIC_IDS_FROM.. => TopicProduceData { topic_id: topic.id, ..Default::default() },
                _ => TopicProduceData { name: topic.name.to_string(), ..Default::default() },
            });
            entry.partition_data.push(PartitionProduceData {
                index: drained.partition as i32,
                records: Some(wire::Records::Bytes(bytes.clone())),
            });
        }
        ProduceRequest {
            transactional_id: self.settings.transactional_id.clone(),
            acks: self.settings.acks,
            timeout_ms: self.settings.request_timeout.as_millis() as i32,
            topic_data: topics.into_values().collect(),
        }
    }

    /// Handles a failed request. After a disconnect or timeout, the batches may have been written.
    fn broken(&self, node: i32, outgoing: RequestBatches, connection: &Connection, why: CallError) {
        match &why {
            CallError::Closed(_) | CallError::Timeout(_) => {
                // Close the connection: the requests after a timed-out one would be late too.
                connection.close();
                self.lost(node, outgoing, &format!("node {node}: {why}"));
            }
            // Version, size and codec errors are not retriable.
            _ => {
                let at = connection.address().to_string();
                let error = ProducerError::Cluster(ClusterError::Call { at, api: "Produce", why });
                self.each(node, outgoing, |_, _| Err(Failure::Final(error.clone())));
            }
        }
    }

    /// Handles a connection failure. It counts towards `delivery.timeout.ms` but not towards `retries`.
    fn unsent(&self, node: i32, mut outgoing: RequestBatches, why: &str) {
        for (drained, _) in &mut outgoing.batches {
            drained.batch.unsent += 1;
        }
        self.lost(node, outgoing, why);
    }

    fn lost(&self, node: i32, outgoing: RequestBatches, why: &str) {
        self.each(node, outgoing, |_, _| {
            Err(Failure::Again { why: why.to_owned(), stale: true, immediately: false })
        });
    }

    fn complete_without_acks(&self, node: i32, outgoing: RequestBatches) {
        self.each(node, outgoing, |_, _| Ok(Acknowledged { base_offset: -1, append_time: -1 }));
    }

    fn handle_response(&self, node: i32, outgoing: RequestBatches, version: i16, response: ProduceResponse) {
        let mut places: Vec<(usize, &PartitionProduceResponse)> = Vec::new();
        {
            let state = self.state.lock();
            for topic in &response.responses {
                let same = |(drained, _): &&(DrainedBatch, Bytes)| match version {
                    TOPIC_IDS_FROM.. => state.topics[drained.topic].id == topic.topic_id,
                    _ => *state.topics[drained.topic].name == *topic.name,
                };
                if let Some((drained, _)) = outgoing.batches.iter().find(same) {
                    places.extend(
                        topic
                            .partition_responses
                            .iter()
                            .map(|partition_response| (drained.topic, partition_response)),
                    );
                }
            }
        }
        for endpoint in &response.node_endpoints {
            self.cluster.update_node(endpoint.node_id, &endpoint.host, endpoint.port, endpoint.rack.clone());
        }
        self.each(node, outgoing, |shared, drained| {
            let partition_response = places.iter().find(|(topic, partition_response)| {
                *topic == drained.topic && partition_response.index == drained.partition as i32
            });
            match partition_response {
                Some((_, partition_response)) => shared.classify(drained, partition_response),
                None => {
                    let why = "the response omits the partition".to_owned();
                    Err(Failure::Again { why, stale: true, immediately: false })
                }
            }
        });
    }

    /// Maps a partition response to success, a retry or a fatal error.
    fn classify(
        &self,
        drained: &DrainedBatch,
        partition_response: &PartitionProduceResponse,
    ) -> Result<Acknowledged, Failure> {
        let place = Acknowledged {
            base_offset: partition_response.base_offset,
            append_time: partition_response.log_append_time_ms,
        };
        let code =
            ErrorCode::from_i16(partition_response.error_code).unwrap_or(ErrorCode::UnknownServerError);
        let (topic, partition) = (drained.topic, drained.partition);
        // A transactional producer cannot recover by bumping its epoch; it must abort.
        let can_recover = self.settings.idempotent && self.settings.transactional_id.is_none();
        let again = |stale, immediately| Failure::Again { why: code.name().to_owned(), stale, immediately };
        match code {
            ErrorCode::None => Ok(place),
            // An earlier attempt wrote the batch, but its response was lost.
            ErrorCode::DuplicateSequenceNumber => Ok(Acknowledged { base_offset: -1, append_time: -1 }),
            // It follows a batch that has failed, and waits for that one.
            ErrorCode::OutOfOrderSequenceNumber | ErrorCode::UnknownProducerId
                if !self.is_oldest(drained) =>
            {
                Err(again(false, true))
            }
            ErrorCode::OutOfOrderSequenceNumber | ErrorCode::UnknownProducerId if can_recover => {
                self.state.lock().restart(topic, partition);
                Err(again(false, true))
            }
            ErrorCode::InvalidProducerEpoch if can_recover => {
                let mut state = self.state.lock();
                state.restart(topic, partition);
                state.identity = None;
                Err(again(false, false))
            }
            code if exception::retriable(code) => {
                let leader = &partition_response.current_leader;
                let mut immediately = false;
                if leader.leader_id >= 0 && self.cluster.knows(leader.leader_id) {
                    let mut state = self.state.lock();
                    let slot = &mut state.topics[topic].partitions[partition];
                    immediately = leader.leader_epoch > slot.leader_epoch;
                    slot.lead(leader.leader_id, leader.leader_epoch);
                }
                Err(again(!immediately, immediately))
            }
            code => {
                if matches!(code, ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge)
                    && let Some(halves) = drained.batch.split(&self.settings)
                {
                    return Err(Failure::Split(Box::new(halves)));
                }
                let name = self.state.lock().topics[topic].name.clone();
                let message = match code {
                    ErrorCode::TopicAuthorizationFailed => Some(exception::topic_denied(&name)),
                    _ => partition_response.error_message.clone(),
                };
                let partition = TopicPartition::new(name, partition as i32);
                Err(Failure::Final(ProducerError::Rejected { partition, code, message }))
            }
        }
    }

    /// Returns whether no earlier batch of the partition is queued or in flight.
    fn is_oldest(&self, drained: &DrainedBatch) -> bool {
        let state = self.state.lock();
        let slot = &state.topics[drained.topic].partitions[drained.partition];
        slot.in_flight.iter().all(|(number, _)| *number >= drained.batch.number)
            && slot.queue.front().is_none_or(|front| front.number > drained.batch.number)
    }

    /// Completes or re-enqueues each batch of a request.
    fn each(
        &self,
        node: i32,
        outgoing: RequestBatches,
        mut classify: impl FnMut(&Shared, &DrainedBatch) -> Result<Acknowledged, Failure>,
    ) {
        for (drained, bytes) in outgoing.batches {
            let end = classify(self, &drained);
            let DrainedBatch { topic, partition, mut batch, .. } = drained;
            let mut state = self.state.lock();
            let slot = &mut state.topics[topic].partitions[partition];
            slot.in_flight.retain(|(number, _)| *number != batch.number);
            let records = u64::from(batch.records.unsigned_abs());
            let error = match end {
                Ok(place) => {
                    slot.has_delivered = true;
                    state.free(&batch);
                    state.stats.batches += 1;
                    state.stats.delivered += records;
                    state.stats.bytes += bytes.len() as u64;
                    drop(state);
                    batch.end(Ok(place));
                    continue;
                }
                Err(Failure::Split(halves)) => {
                    (*halves).into_iter().for_each(|half| state.put_back(topic, partition, half));
                    continue;
                }
                Err(Failure::Again { why, stale, immediately })
                    if batch.attempts - batch.unsent <= self.settings.retries =>
                {
                    let now = Instant::now();
                    batch.not_before =
                        (!immediately).then(|| now + self.settings.retry.pause(batch.attempts, random()));
                    batch.last = Some(why);
                    state.put_back(topic, partition, batch);
                    state.stale |= stale;
                    state.stats.retries += 1;
                    continue;
                }
                Err(Failure::Again { why, .. }) => ProducerError::Expired {
                    partition: TopicPartition::new(state.topics[topic].name.clone(), partition as i32),
                    records: batch.records,
                    after: batch.created.elapsed(),
                    why: Some(why),
                },
                Err(Failure::Final(error)) => error,
            };
            state.free(&batch);
            state.stats.errors += records;
            if self.settings.idempotent {
                // A failed batch leaves a gap in the sequence numbers.
                state.restart(topic, partition);
            }
            drop(state);
            batch.end(Err(error));
        }
        let mut state = self.state.lock();
        state.stats.requests += 1;
        if let Some(count) = state.in_flight.get_mut(&node) {
            *count -= 1;
        }
        drop(state);
        self.wake.notify_one();
        self.memory_freed.notify_waiters();
    }
}

/// The failure of one attempt to send a batch.
enum Failure {
    /// Retry, immediately or after a backoff. `stale` requests a metadata refresh.
    Again { why: String, stale: bool, immediately: bool },
    /// The batch is too large, so send these instead.
    Split(Box<[Batch; 2]>),
    /// Do not retry.
    Final(ProducerError),
}
