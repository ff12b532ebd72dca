//! New idempotent producers, one after another. Each sends its first batches on one connection without waiting, and takes
//! an acknowledgement for all earlier batches too, as librdkafka does.

use std::collections::VecDeque;

use ottla_records::{BatchBuilder, BatchHeader, NewRecord};
use ottla_replica::{ProducerBatch, TopicKey};

use super::node::EPOCH_MS;
use super::rpc::{Key, NodeRequest, NodeResponse, Party, Purpose, Route};
use super::rules::hold;
use super::world::{Event, World};

/// How often a producer sends its batches before it gives up.
const ATTEMPTS: usize = 4;

/// The current producer.
#[derive(Debug, Default)]
pub struct Pipeline {
    /// The batches that are not acknowledged, with their write numbers.
    batches: VecDeque<(u64, Vec<u8>)>,
    partition: i32,
    attempts: usize,
}

/// A producer's connection, as its broker sees it.
pub struct Connection {
    route: Route,
    key: Key,
    unread: VecDeque<(u64, Vec<u8>)>,
    /// The write number of the first batch that failed.
    failed: Option<u64>,
}

impl World {
    /// Sends the unacknowledged batches on a new connection, or those of a new producer.
    pub(super) fn pipeline_turn(&mut self) {
        let pause = self.random.between(300, 1_500);
        self.post(pause, Event::Turn { of: Party::Pipeline, turn: 0 });
        let Some(topic) = self.topic.filter(|_| self.writing) else { return };
        if self.pipeline.batches.is_empty() || self.pipeline.attempts >= ATTEMPTS {
            self.producer_ids += 1;
            let partition = self.random.index(self.plan.partitions as usize) as i32;
            self.pipeline = Pipeline { partition, ..Pipeline::default() };
            for sequence in 0..2 + self.random.index(4) as i32 {
                self.numbers += 1;
                let mut batch = BatchBuilder::new(0).producer(self.producer_ids, 0, sequence);
                let value = format!("#{}.0.", self.numbers);
                batch.append(&NewRecord::new(EPOCH_MS + self.now, None, Some(value.as_bytes())));
                self.pipeline.batches.push_back((self.numbers, batch.build()));
            }
        }
        let key = (topic, self.pipeline.partition);
        if let Some((leader, _)) = self.lookup_leader(key).filter(|(leader, _)| *leader > 0) {
            self.pipeline.attempts += 1;
            let ask = NodeRequest::Pipeline { key, batches: self.pipeline.batches.clone() };
            self.send(Party::Pipeline, leader as usize - 1, ask, Purpose::Nothing);
        }
    }

    pub(super) fn handle_pipeline_response(&mut self, purpose: &Purpose, answer: &NodeResponse) {
        if let (Purpose::Pipelined { number, .. }, NodeResponse::Produced(Ok(_))) = (purpose, answer) {
            self.pipeline.batches.retain(|(other, _)| other > number);
        }
    }

    /// Accepts a producer's connection with its requests.
    pub(super) fn accept_pipeline(
        &mut self,
        node: usize,
        route: Route,
        key: Key,
        unread: VecDeque<(u64, Vec<u8>)>,
    ) {
        if let Some(process) = &mut self.nodes[node].process {
            process.pipelines.push(Connection { route, key, unread, failed: None });
        }
    }

    /// Handles the next request of each connection, unless the previous one waits for the disk.
    pub(super) fn read_pipelines(&mut self, node: usize) {
        let Some(process) = &mut self.nodes[node].process else { return };
        let queued = &process.queued_appends;
        process.pipelines.retain(|it| !it.unread.is_empty() || queued.holds(it.route.id));
        let mut requests = Vec::new();
        for connection in process.pipelines.iter_mut().filter(|it| !queued.holds(it.route.id)) {
            let Some((number, records)) = connection.unread.pop_front() else { continue };
            let header = BatchHeader::parse(&records).ok();
            let batch = header.as_ref().and_then(ProducerBatch::of).expect("SIM: an idempotent batch");
            let key = connection.key;
            let route =
                Route { purpose: Purpose::Pipelined { key, number, batch }, ..connection.route.clone() };
            requests
                .push((route, NodeRequest::Produce { key, acks_all: true, number, records, producer: None }));
        }
        for (route, ask) in requests {
            self.serve(node, route, ask);
        }
    }

    /// Remembers a pipelined batch that fails, as the broker's Produce handler does.
    pub(super) fn note_failed_batch(&mut self, node: usize, route: &Route, answer: &NodeResponse) {
        let (&Purpose::Pipelined { key, number, batch }, NodeResponse::Produced(Err(_)), Some(process)) =
            (&route.purpose, answer, &mut self.nodes[node].process)
        else {
            return;
        };
        let mut order = process.lifecycle.shared.producer_order.borrow_mut();
        assert!(
            order.failed(self.now, (TopicKey::of_id(key.0), key.1), batch),
            "SIM: there are few producers"
        );
        for connection in process.pipelines.iter_mut().filter(|it| it.route.id == route.id) {
            connection.failed.get_or_insert(number);
        }
    }

    /// Returns whether a pipelined batch would be its producer's first in the log.
    pub(super) fn starts_producer(&self, node: usize, route: &Route) -> bool {
        let (Purpose::Pipelined { key, batch, .. }, Some(process)) =
            (&route.purpose, &self.nodes[node].process)
        else {
            return false;
        };
        process.partitions.get(key).is_some_and(|it| it.log().producer(batch.producer_id()).is_none())
    }

    /// Checks such a batch once it is written.
    pub(super) fn check_first_batch(&self, node: usize, route: &Route, number: u64) {
        let mut connections = self.nodes[node].process.iter().flat_map(|process| &process.pipelines);
        let failed = connections.find(|it| it.route.id == route.id).and_then(|it| it.failed);
        hold!(
            56,
            failed.is_none(),
            "write {number} is its producer's first in the log, although {failed:?} failed"
        );
    }
}
