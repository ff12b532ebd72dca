//! Transaction requests between nodes. A partition leader verifies a producer with the transaction
//! coordinator before its first append, and the coordinator sends transaction markers to partition leaders.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_groups::{Marker, Request as GroupRequest, Response as GroupResponse};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponse, TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use ottla_records::BatchHeader;
use ottla_records::ids::NO_SEQUENCE;
use ottla_transactions::{
    Markers, PartitionLeader, Producer, Response, Support, TopicPartition, marker_error,
};

use super::ask::{Ask, InTransaction, Key, NodeResponse, Party, Purpose, Route};
use super::world::{OFFSETS, SHARES, STATES, World};

/// The request timeout.
const PATIENCE_MS: i64 = 1_500;

/// A process's in-flight requests with their send times, by request id.
pub type Errands = BTreeMap<u64, (i64, Errand)>;

/// A transaction request sent to another node or to the node itself.
pub enum Errand {
    /// Verifies that an append belongs to an open transaction.
    Verify { route: Route, ask: Ask, support: Support, guard: u64 },
    /// Writes a marker for the coordinator of a `__transaction_state` partition.
    Mark { seat: Key, transactional_id: Arc<str>, id: u64, at: TopicPartition },
}

/// The parameters of a transaction verification.
struct Question {
    producer: Producer,
    support: Support,
    key: Key,
    sequence: i32,
}

impl World {
    /// Returns the verification that a transactional append needs, unless it is already verified.
    fn question(&self, ask: &Ask) -> Option<Question> {
        match ask {
            Ask::Produce { key, records, producer: Some(of), .. } if of.guard.is_none() => {
                let sequence = BatchHeader::parse(records).map_or(NO_SEQUENCE, |header| header.base_sequence);
                Some(Question { producer: of.producer.clone(), support: of.support, key: *key, sequence })
            }
            Ask::Group { index, version, request } => match &**request {
                GroupRequest::TxnOffsetCommit { request, guard: None } => Some(Question {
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
    pub(super) fn verified(&mut self, node: usize, route: &Route, ask: Ask) -> Option<Ask> {
        let Some(Question { producer, support, key, sequence }) = self.question(&ask) else {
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
        let errand = Errand::Verify { route: route.clone(), ask, support, guard };
        match self.leader_by_image(node, STATES, index) {
            None => self.done(node, errand, Err(ErrorCode::CoordinatorNotAvailable)),
            Some(leader) => {
                let request = Box::new(support.verification_request(producer, vec![at]));
                self.send_out(node, leader, Ask::Transaction { index, request }, errand);
            }
        }
        None
    }

    /// Sends markers to the leaders of their partitions.
    pub(super) fn mark(&mut self, node: usize, seat: Key, markers: Markers) {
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
        let errand = |at| Errand::Mark {
            seat,
            transactional_id: markers.transactional_id.clone(),
            id: markers.id,
            at,
        };
        for (at, outcome) in routes.known {
            let outcome = if outcome == ErrorCode::None { Ok(()) } else { Err(outcome) };
            self.done(node, errand(at), outcome);
        }
        for (leader, partitions) in routes.to_write {
            for at in partitions {
                let id = self.rules.topic(&at.topic).expect("SIM: the metadata knows it");
                let (key, producer) = ((id, at.partition), (markers.producer_id, markers.epoch));
                self.send_out(node, leader as usize - 1, Ask::Mark { key, producer, marker }, errand(at));
            }
        }
    }

    /// Returns a partition's leader in the node's metadata image, unless that broker is fenced.
    pub(super) fn leader_by_image(&self, node: usize, topic: &str, index: i32) -> Option<usize> {
        let image = &self.nodes[node].process.as_ref()?.image;
        let leader = image.partition(topic, index)?.leader;
        image.broker(leader).filter(|broker| !broker.fenced).map(|_| leader as usize - 1)
    }

    fn send_out(&mut self, node: usize, to: usize, ask: Ask, errand: Errand) {
        let party = Party::Node { index: node, incarnation: self.nodes[node].incarnation };
        let number = self.send(party, to, ask, Purpose::Errand);
        if let Some(process) = &mut self.nodes[node].process {
            process.errands.insert(number, (self.now, errand));
        }
    }

    /// Returns true for a timed-out request that cannot be distinguished from a later one. Before transaction
    /// version 2, consecutive transactions share an epoch, so such requests are delivered in time or dropped.
    pub(super) fn is_given_up(&self, route: &Route, ask: &Ask) -> bool {
        match route.party {
            Party::Worker(worker) => self.workers[worker].is_late(route.id),
            Party::Node { index, incarnation } => match (ask, &self.nodes[index].process) {
                (Ask::Mark { marker, .. }, Some(process)) => {
                    marker.transaction_version < 2
                        && self.nodes[index].incarnation == incarnation
                        && !process.errands.contains_key(&route.id)
                }
                _ => false,
            },
            _ => false,
        }
    }

    /// Fails the requests that have timed out.
    pub(super) fn give_up_errands(&mut self, node: usize) {
        let Some(process) = &self.nodes[node].process else { return };
        let is_late = |(_, (since, _)): &(&u64, &(i64, Errand))| self.now - since > PATIENCE_MS;
        let late: Vec<u64> = process.errands.iter().filter(is_late).map(|(number, _)| *number).collect();
        for number in late {
            self.told_of_errand(node, number, NodeResponse::Refused);
        }
    }

    /// Handles the response to a transaction request, or its failure.
    pub(super) fn told_of_errand(&mut self, node: usize, number: u64, answer: NodeResponse) {
        let errand = self.nodes[node].process.as_mut().and_then(|it| it.errands.remove(&number));
        let Some((_, errand)) = errand else { return };
        let said = match answer {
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
        self.done(node, errand, if said == ErrorCode::None { Ok(()) } else { Err(said) });
    }

    fn done(&mut self, node: usize, errand: Errand, outcome: Result<(), ErrorCode>) {
        match errand {
            Errand::Mark { seat, transactional_id, id, at } => {
                let error = outcome.err().unwrap_or(ErrorCode::None);
                self.tell_transactions(node, seat, |keeper, now| {
                    keeper.marked(now, &transactional_id, id, [(at, error)]);
                });
            }
            Errand::Verify { route, mut ask, support, guard: number } => {
                let answer = match (&mut ask, outcome) {
                    (Ask::Produce { producer: Some(InTransaction { guard, .. }), .. }, Ok(())) => {
                        *guard = Some(number);
                        return self.serve(node, route, ask);
                    }
                    (Ask::Produce { .. }, Err(error)) => {
                        NodeResponse::Produced(Err(support.produce_error(error)))
                    }
                    (Ask::Group { request, .. }, outcome) => {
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
