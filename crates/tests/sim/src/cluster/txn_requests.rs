//! Transaction requests between nodes. A partition leader verifies a producer with the transaction
//! coordinator before its first append, and the coordinator sends transaction markers to partition leaders.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_base::ids::NO_SEQUENCE;
use ottla_groups::{Marker, Request as GroupRequest, Response as GroupResponse};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponse, TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use ottla_records::BatchHeader;
use ottla_transactions::{
    Markers, PartitionLeader, Producer, Response, Support, TopicPartition, marker_error,
};

use super::rpc::{InTransaction, Key, NodeRequest, NodeResponse, Party, Purpose, Route};
use super::world::{OFFSETS, SHARES, STATES, World};

/// The request timeout.
const REQUEST_TIMEOUT_MS: i64 = 1_500;

/// A process's in-flight requests with their send times, by request id.
pub type TxnRequests = BTreeMap<u64, (i64, TxnRequest)>;

/// A transaction request sent to another node or to the node itself.
pub enum TxnRequest {
    /// Verifies that an append belongs to an open transaction.
    Verify { route: Route, ask: NodeRequest, support: Support, guard: u64 },
    /// Writes a marker for the coordinator of a `__transaction_state` partition.
    Mark { slot: Key, transactional_id: Arc<str>, id: u64, at: TopicPartition },
}

/// The parameters of a transaction verification.
struct Verification {
    producer: Producer,
    support: Support,
    key: Key,
    sequence: i32,
}

impl World {
    /// Returns the verification that a transactional append needs, unless it is already verified.
    fn verification(&self, ask: &NodeRequest) -> Option<Verification> {
        match ask {
            NodeRequest::Produce { key, records, producer: Some(of), .. } if of.guard.is_none() => {
                let sequence = BatchHeader::parse(records).map_or(NO_SEQUENCE, |header| header.base_sequence);
                Some(Verification { producer: of.producer.clone(), support: of.support, key: *key, sequence })
            }
            NodeRequest::Group { index, version, request } => match &**request {
                GroupRequest::TxnOffsetCommit { request, guard: None } => Some(Verification {
                    producer: Producer {
                        transactional_id: request.transactional_id.clone(),
                        id: request.producer_id,
                        epoch: request.producer_epoch,
                    },
                    support: Support::of_txn_offset_commit(*version),
                    key: (self.offsets?, *index),
                    sequence: NO_SEQUENCE,
                }),
                _ => None,
            },
            _ => None,
        }
    }

    /// Returns the request if it can be served immediately. Otherwise starts a verification, which serves it
    /// on success.
    pub(super) fn verified(&mut self, node: usize, route: &Route, ask: NodeRequest) -> Option<NodeRequest> {
        let Some(Verification { producer, support, key, sequence }) = self.verification(&ask) else {
            return Some(ask);
        };
        let of = (producer.id, producer.epoch);
        let begun = self.at_broker(node, key, |partition, around| {
            let guard = partition.replica.begin_verification(of, sequence, support.joins(), around)?;
            Ok(guard.map(|guard| (guard.number(), TopicPartition::new(partition.topic.clone(), key.1))))
        });
        // Partition errors are reported by the append. An open transaction needs no verification.
        let Ok(Some((guard, at))) = begun else { return Some(ask) };
        let index = ottla_groups::partition_for(&producer.transactional_id, self.plan.state_partitions);
        let txn_request = TxnRequest::Verify { route: route.clone(), ask, support, guard };
        match self.leader_by_image(node, STATES, index) {
            None => self.done(node, txn_request, Err(ErrorCode::CoordinatorNotAvailable)),
            Some(leader) => {
                let request = Box::new(support.verification_request(producer, vec![at]));
                self.send_out(node, leader, NodeRequest::Transaction { index, request }, txn_request);
            }
        }
        None
    }

    /// Sends markers to the leaders of their partitions.
    pub(super) fn mark(&mut self, node: usize, slot: Key, markers: Markers) {
        let marker = Marker {
            commit: markers.commit,
            coordinator_epoch: markers.coordinator_epoch,
            transaction_version: markers.transaction_version,
        };
        let Some(process) = &self.nodes[node].process else { return };
        let routes = markers.routes(|at| match process.image.partition(&at.topic, at.partition) {
            None => PartitionLeader::Deleted,
            Some(_) => self
                .leader_by_image(node, &at.topic, at.partition)
                .map_or(PartitionLeader::Nobody, |leader| PartitionLeader::Broker(leader as i32 + 1)),
        });
        let txn_request = |at| TxnRequest::Mark {
            slot,
            transactional_id: markers.transactional_id.clone(),
            id: markers.id,
            at,
        };
        for (at, outcome) in routes.known {
            let outcome = if outcome == ErrorCode::None { Ok(()) } else { Err(outcome) };
            self.done(node, txn_request(at), outcome);
        }
        for (leader, partitions) in routes.to_write {
            for at in partitions {
                let id = self.rules.topic(&at.topic).expect("SIM: the metadata knows it");
                let (key, producer) = ((id, at.partition), (markers.producer_id, markers.epoch));
                self.send_out(
                    node,
                    leader as usize - 1,
                    NodeRequest::Mark { key, producer, marker },
                    txn_request(at),
                );
            }
        }
    }

    /// Returns a partition's leader in the node's metadata image, unless that broker is fenced.
    pub(super) fn leader_by_image(&self, node: usize, topic: &str, index: i32) -> Option<usize> {
        let image = &self.nodes[node].process.as_ref()?.image;
        let leader = image.partition(topic, index)?.leader;
        image.broker(leader).filter(|broker| !broker.fenced).map(|_| leader as usize - 1)
    }

    fn send_out(&mut self, node: usize, to: usize, ask: NodeRequest, txn_request: TxnRequest) {
        let party = Party::Node { index: node, incarnation: self.nodes[node].incarnation };
        let number = self.send(party, to, ask, Purpose::TxnRequest);
        if let Some(process) = &mut self.nodes[node].process {
            process.txn_requests.insert(number, (self.now, txn_request));
        }
    }

    /// Returns true for a timed-out request that cannot be distinguished from a later one. Before transaction
    /// version 2, consecutive transactions share an epoch, so such requests are delivered in time or dropped.
    pub(super) fn is_given_up(&self, route: &Route, ask: &NodeRequest) -> bool {
        match route.party {
            Party::Worker(worker) => self.workers[worker].is_late(route.id),
            Party::Node { index, incarnation } => match (ask, &self.nodes[index].process) {
                (NodeRequest::Mark { marker, .. }, Some(process)) => {
                    marker.transaction_version < 2
                        && self.nodes[index].incarnation == incarnation
                        && !process.txn_requests.contains_key(&route.id)
                }
                // A controller handles heartbeats in the order of their arrival, and a broker closes its connection before it
                // sends another.
                (NodeRequest::Heartbeat(_), Some(process)) => {
                    self.nodes[index].incarnation == incarnation && !process.lifecycle.awaits(route.id)
                }
                _ => false,
            },
            _ => false,
        }
    }

    /// Fails the requests that have timed out.
    pub(super) fn expire_txn_requests(&mut self, node: usize) {
        let Some(process) = &self.nodes[node].process else { return };
        let is_late = |(_, (since, _)): &(&u64, &(i64, TxnRequest))| self.now - since > REQUEST_TIMEOUT_MS;
        let late: Vec<u64> = process.txn_requests.iter().filter(is_late).map(|(number, _)| *number).collect();
        for number in late {
            self.handle_txn_response(node, number, NodeResponse::Refused);
        }
    }

    /// Handles the response to a transaction request, or its failure.
    pub(super) fn handle_txn_response(&mut self, node: usize, number: u64, answer: NodeResponse) {
        let txn_request = self.nodes[node].process.as_mut().and_then(|it| it.txn_requests.remove(&number));
        let Some((_, txn_request)) = txn_request else { return };
        let error = match answer {
            NodeResponse::Transaction(response) => match *response {
                Response::AddPartitions(error) => error,
                Response::Verify(errors) => errors[0],
                other => panic!("SIM: unexpected response {other:?}"),
            },
            NodeResponse::Group(response) => match *response {
                GroupResponse::EndTransaction(error) => marker_error(error),
                other => panic!("SIM: unexpected response {other:?}"),
            },
            NodeResponse::Produced(written) => written.err().unwrap_or(ErrorCode::None),
            NodeResponse::NotCoordinator => marker_error(ErrorCode::NotCoordinator),
            _ => ErrorCode::NetworkException,
        };
        self.done(node, txn_request, if error == ErrorCode::None { Ok(()) } else { Err(error) });
    }

    fn done(&mut self, node: usize, txn_request: TxnRequest, outcome: Result<(), ErrorCode>) {
        match txn_request {
            TxnRequest::Mark { slot, transactional_id, id, at } => {
                let error = outcome.err().unwrap_or(ErrorCode::None);
                self.with_transaction_shard(node, slot, |shard, now| {
                    shard.marked(now, &transactional_id, id, [(at, error)]);
                });
            }
            TxnRequest::Verify { route, mut ask, support, guard: number } => {
                let answer = match (&mut ask, outcome) {
                    (NodeRequest::Produce { producer: Some(InTransaction { guard, .. }), .. }, Ok(())) => {
                        *guard = Some(number);
                        return self.serve(node, route, ask);
                    }
                    (NodeRequest::Produce { .. }, Err(error)) => {
                        NodeResponse::Produced(Err(support.produce_error(error)))
                    }
                    (NodeRequest::Group { request, .. }, outcome) => {
                        let GroupRequest::TxnOffsetCommit { request, guard } = &mut **request else { return };
                        let Err(error) = outcome else {
                            *guard = Some(number);
                            return self.serve(node, route, ask);
                        };
                        let error = support.txn_offset_commit_error(error);
                        let partition = |index| TxnOffsetCommitResponsePartition {
                            partition_index: index,
                            error_code: error.code(),
                        };
                        let topics = request.topics.iter().map(|topic| TxnOffsetCommitResponseTopic {
                            name: topic.name.clone(),
                            topic_id: topic.topic_id,
                            partitions: topic
                                .partitions
                                .iter()
                                .map(|it| partition(it.partition_index))
                                .collect(),
                        });
                        let topics = topics.collect();
                        let refused = TxnOffsetCommitResponse { topics, ..Default::default() };
                        NodeResponse::Group(Box::new(GroupResponse::TxnOffsetCommit(refused)))
                    }
                    _ => return,
                };
                self.answer(node, route, answer);
            }
        }
    }
}

/// Returns true for a coordinator's state topic.
pub fn is_coordinated(topic: &str) -> bool {
    [OFFSETS, STATES, SHARES].contains(&topic)
}
