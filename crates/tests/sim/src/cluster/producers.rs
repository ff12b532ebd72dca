//! Producers. Each writes one batch at a time to one partition, either idempotently with `acks=all` or with
//! `acks=1`, and retries on timeout.

use ottla_protocol::ErrorCode;
use ottla_records::{BatchBuilder, NewRecord};

use super::rpc::{Key, NodeRequest, NodeResponse, Party, Purpose};
use super::world::{Event, TOPIC, World};

/// The number of distinct keys in a compacted topic.
const KEYS: usize = 12;
/// The request timeout.
const REQUEST_TIMEOUT_MS: i64 = 3_000;

/// A client.
#[derive(Debug)]
pub struct Producer {
    partition: i32,
    acks_all: bool,
    id: i64,
    sequence: i32,
    /// The current write's number and batch.
    batch: Option<(u64, Vec<u8>)>,
    /// The id and send time of the request in flight.
    in_flight: Option<(u64, i64)>,
    /// The highest leader epoch seen. Metadata with a lower epoch is ignored.
    known_epoch: i32,
    /// The node that has acknowledged the last write, and the one that did before it.
    acknowledged_by: [Option<usize>; 2],
    /// The node of the request in flight.
    sent_to: usize,
    /// The end of the pause after the last acknowledgement.
    paused_until: i64,
    /// The number of acknowledged writes.
    pub acknowledged: u64,
}

impl World {
    /// Creates the producers of the plan.
    pub(super) fn begin_producers(&mut self) {
        if self.plan.pipelines {
            self.post(2_000, Event::Turn { of: Party::Pipeline, turn: 0 });
        }
        for index in 0..self.plan.producers {
            let partition = match self.plan.has_transactions() || self.plan.sharers > 0 {
                true => index as i32 % self.plan.partitions,
                false => self.random.index(self.plan.partitions as usize) as i32,
            };
            let acks_all = self.random.chance(850) && !(index == 0 && self.plan.stresses_leases());
            let id = self.new_producer_id();
            self.producers.push(Producer {
                partition,
                acks_all,
                id,
                sequence: 0,
                batch: None,
                in_flight: None,
                known_epoch: -1,
                acknowledged_by: [None; 2],
                sent_to: 0,
                paused_until: 0,
                acknowledged: 0,
            });
            self.post(500, Event::Write { client: index });
        }
    }

    fn new_producer_id(&mut self) -> i64 {
        self.producer_ids += 1;
        self.producer_ids
    }

    /// Runs a producer's next step.
    pub(super) fn write(&mut self, client: usize) {
        let now = self.now;
        if !self.writing {
            return self.post(200, Event::Write { client });
        }
        // Old timeout events also start writes, so the rate grows during a run. Uploads could not keep up with that.
        if self.plan.tier.is_some() && now < self.producers[client].paused_until {
            return;
        }
        if let Some((_, since)) = self.producers[client].in_flight {
            if now - since <= REQUEST_TIMEOUT_MS {
                return;
            }
            self.producers[client].in_flight = None;
        }
        let key = self.topic.map(|topic| (topic, self.producers[client].partition));
        let leader = key.and_then(|key| self.find_leader(client, key));
        let (Some(key), Some(leader)) = (key, leader) else {
            return self.post(200, Event::Write { client });
        };
        if self.producers[client].batch.is_none() {
            self.numbers += 1;
            let number = self.numbers;
            let records = 1 + self.random.index(3);
            let padding = "x".repeat(self.random.index(300));
            let producer = &mut self.producers[client];
            let is_compacted = self.plan.compacted.contains(&TOPIC);
            let mut batch = BatchBuilder::new(0);
            if producer.acks_all {
                batch = batch.producer(producer.id, 0, producer.sequence);
                producer.sequence += records as i32;
            }
            for part in 0..records {
                let value = format!("#{number}.{part}.{padding}");
                let key = is_compacted.then(|| [b'a' + self.random.index(KEYS) as u8]);
                // The first record's value identifies the write, so it is never a tombstone.
                let deletes = is_compacted && part > 0 && self.random.chance(400);
                let value = (!deletes).then_some(value.as_bytes());
                let key = key.as_ref().map(|key| &key[..]);
                batch.append(&NewRecord::new(1_700_000_000_000 + now, key, value));
            }
            producer.batch = Some((number, batch.build()));
        }
        let producer = &mut self.producers[client];
        // A client that ignores leader epochs can get older metadata, and return to the former leader once. After an unclean
        // election, that leader could still commit.
        let leader = producer.acknowledged_by[1].take().filter(|_| !self.plan.unclean).unwrap_or(leader);
        producer.sent_to = leader;
        let (number, records) = producer.batch.clone().expect("SIM: it was just made");
        let ask = NodeRequest::Produce { key, acks_all: producer.acks_all, number, records, producer: None };
        let asked = self.send(Party::Client(client), leader, ask, Purpose::Write);
        self.producers[client].in_flight = Some((asked, now));
        self.post(REQUEST_TIMEOUT_MS + 1, Event::Write { client });
    }

    /// Returns a partition's leader and leader epoch from the metadata of a random serving broker.
    pub(super) fn lookup_leader(&mut self, key: Key) -> Option<(i32, i32)> {
        let first = self.random.index(self.nodes.len());
        let order = (0..self.nodes.len()).map(|it| (first + it) % self.nodes.len());
        let serves = |node: &usize| self.nodes[*node].process.as_ref().is_some_and(|it| it.lifecycle.serving);
        let asked = order.into_iter().find(serves)?;
        let image = &self.nodes[asked].process.as_ref()?.image;
        let partition = image.topics.by_id(key.0)?.partition(key.1)?;
        Some((partition.leader, partition.leader_epoch))
    }

    fn find_leader(&mut self, client: usize, key: Key) -> Option<usize> {
        let (leader, epoch) = self.lookup_leader(key)?;
        let producer = &mut self.producers[client];
        if leader < 0 || epoch < producer.known_epoch {
            return None;
        }
        producer.known_epoch = epoch;
        Some(leader as usize - 1)
    }

    /// Handles a response to a producer.
    pub(super) fn written(&mut self, client: usize, number: u64, answer: NodeResponse) {
        if self.producers[client].in_flight.take_if(|(asked, _)| *asked == number).is_none() {
            return;
        }
        let pause = self.random.between(0, self.plan.write_ms);
        match answer {
            NodeResponse::Produced(Ok(_)) => {
                let producer = &mut self.producers[client];
                let former = producer.acknowledged_by[0].filter(|node| *node != producer.sent_to);
                producer.acknowledged_by = [Some(producer.sent_to), former];
                self.producers[client].batch = None;
                self.producers[client].acknowledged += 1;
                self.producers[client].paused_until = self.now + pause;
                self.post(pause, Event::Write { client });
            }
            NodeResponse::Produced(Err(
                error @ (ErrorCode::OutOfOrderSequenceNumber | ErrorCode::InvalidProducerEpoch),
            )) => {
                let key = self.topic.map(|topic| (topic, self.producers[client].partition));
                self.note(format_args!("client {client} received {error:?} and takes a new producer id"));
                self.rules.sequence_refused(
                    key.expect("SIM: it wrote there"),
                    self.producers[client].id,
                    error,
                );
                let id = self.new_producer_id();
                let producer = &mut self.producers[client];
                (producer.id, producer.sequence, producer.batch) = (id, 0, None);
                self.post(pause, Event::Write { client });
            }
            _ => {
                let again = self.random.between(20, 150);
                self.post(again, Event::Write { client });
            }
        }
    }
}
