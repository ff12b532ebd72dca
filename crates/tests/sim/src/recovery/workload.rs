//! The source's producers and consumers, and the records that a model of Kafka's coordinators writes for them.
//!
//! Each client has a script with the steps of its current transaction. Any time may pass between two steps.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use ottla_import::tracker::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use ottla_protocol::coordinator_records::offset_commit_key::OffsetCommitKey;
use ottla_protocol::coordinator_records::offset_commit_value::OffsetCommitValue;
use ottla_protocol::coordinator_records::transaction_log_key::TransactionLogKey;
use ottla_protocol::coordinator_records::transaction_log_value::{PartitionsSchema, TransactionLogValue};
use ottla_protocol::wire::Message;

use super::plan::Fault;
use super::source::{ACCOUNTS, FINAL, Kind, PLAIN, Pair, Producer, STAGED, TABLE};
use super::{Event, World};

/// A consumer that writes one record for each of its input. Its group has the name of its output.
#[derive(Debug, Clone, Copy)]
pub struct Pipeline {
    pub input: &'static str,
    pub output: &'static str,
    pub is_exactly_once: bool,
}

pub const PIPELINES: [Pipeline; 3] = [
    Pipeline { input: ACCOUNTS, output: STAGED, is_exactly_once: true },
    Pipeline { input: STAGED, output: FINAL, is_exactly_once: true },
    Pipeline { input: ACCOUNTS, output: PLAIN, is_exactly_once: false },
];

/// The states of `__transaction_state`, with Kafka's numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Empty = 0,
    Ongoing = 1,
    PrepareCommit = 2,
    PrepareAbort = 3,
    CompleteCommit = 4,
    CompleteAbort = 5,
}

#[derive(Debug)]
enum Step {
    /// Adds a partition to the transaction.
    Add(usize),
    Write(usize, Vec<Pair>),
    /// Commits an offset for an input partition.
    Commit(usize, i64),
    Log(State),
    BumpEpoch,
    Marker(usize, bool),
    Pause(i64),
}

#[derive(Debug, Default)]
pub struct Transaction {
    /// The number of its batches outside the coordinators' topics.
    pub batches: usize,
    /// Whether PrepareCommit was written. A point may then commit it, as the source would after a crash.
    pub is_prepared: bool,
    /// When CompleteCommit was written.
    pub committed_at: Option<i64>,
}

pub struct Client {
    /// `None` for one that transfers between accounts.
    pipeline: Option<Pipeline>,
    producer: Producer,
    has_version_2: bool,
    script: VecDeque<Step>,
    transaction: usize,
    partitions: Vec<usize>,
    /// The group's offsets, by input log.
    pub offsets: BTreeMap<usize, i64>,
    /// The offset that the transaction commits.
    pub pending: Option<(usize, i64)>,
}

impl Client {
    pub fn is_idle(&self) -> bool {
        self.script.is_empty()
    }
}

fn encode<T: Message>(prefix: i16, message: &T, version: i16) -> Bytes {
    let mut bytes = prefix.to_be_bytes().to_vec();
    message.encode(&mut bytes, version).expect("SIM: a coordinator's record can be encoded");
    bytes.into()
}

pub fn number(value: i64) -> Bytes {
    Bytes::copy_from_slice(&value.to_be_bytes())
}

impl World {
    /// Adds the clients. The first ones run [`PIPELINES`].
    pub(super) fn start_clients(&mut self) {
        for pipeline in PIPELINES.map(Some).into_iter().chain(vec![None; self.plan.transferrers]) {
            let client = Client {
                pipeline,
                producer: self.new_producer(),
                has_version_2: self.random.chance(self.plan.version_2),
                script: VecDeque::new(),
                transaction: 0,
                partitions: Vec::new(),
                offsets: BTreeMap::new(),
                pending: None,
            };
            self.after(0, Event::Client(self.clients.len()));
            self.clients.push(client);
        }
    }

    fn new_producer(&mut self) -> Producer {
        // The IDs span several blocks of the destination's allocator.
        self.last_producer_id += 701;
        (self.last_producer_id, 0)
    }

    /// Runs a client's next step.
    pub(super) fn step_client(&mut self, at: usize) {
        if self.clients[at].is_idle() && self.is_loaded {
            self.plan_transaction(at);
        }
        let mut delay = self.random.between(0, self.plan.step_ms);
        match self.clients[at].script.pop_front() {
            None if !self.is_loaded => return,
            None => delay += 5,
            Some(Step::Pause(ms)) => delay = ms,
            Some(step) => self.apply_step(at, step),
        }
        self.after(delay, Event::Client(at));
    }

    fn apply_step(&mut self, at: usize, step: Step) {
        self.trace.note(self.now, format_args!("{:?} {}", self.clients[at].producer, self.describe(&step)));
        let client = &mut self.clients[at];
        let is_plain = client.pipeline.is_some_and(|it| !it.is_exactly_once);
        let kind = if is_plain { Kind::Plain } else { Kind::Transactional(client.transaction) };
        match step {
            Step::Add(log) => {
                client.partitions.push(log);
                self.log_state(at, State::Ongoing);
            }
            Step::Write(log, records) => {
                self.transactions[client.transaction].batches += 1;
                self.source.logs[log].append(client.producer, kind, records);
            }
            Step::Commit(input, offset) => {
                let (id, group) = (&self.source.logs[input].id, PIPELINES[at].output.to_owned());
                let key = OffsetCommitKey { group, topic: id.topic.to_string(), partition: id.index };
                let value = OffsetCommitValue { offset, ..OffsetCommitValue::default() };
                let record = (encode(1, &key, 0), Some(encode(3, &value, 3)));
                let log = self.source.partitions(OFFSETS_TOPIC)[at % 2];
                self.source.logs[log].append(
                    if is_plain { (-1, -1) } else { client.producer },
                    kind,
                    vec![record],
                );
                if is_plain {
                    client.offsets.insert(input, offset);
                } else {
                    client.pending = Some((input, offset));
                }
            }
            Step::Log(state) => self.log_state(at, state),
            Step::BumpEpoch => client.producer.1 += 1,
            Step::Marker(log, commit) => {
                let log = &mut self.source.logs[log];
                log.append(client.producer, Kind::Marker(commit), Vec::new());
                if log.is_internal() {
                    client.offsets.extend(client.pending.take().filter(|_| commit));
                }
            }
            Step::Pause(_) => {}
        }
    }

    fn describe(&self, step: &Step) -> String {
        let place = |log: &usize| format!("{}@{}", self.source.logs[*log].id, self.source.logs[*log].end());
        match step {
            Step::Add(log) => format!("adds {}", self.source.logs[*log].id),
            Step::Write(log, records) => format!("writes {} at {}", records.len(), place(log)),
            Step::Commit(log, offset) => format!("commits {}@{offset}", self.source.logs[*log].id),
            Step::Marker(log, commit) => format!("marker {commit} at {}", place(log)),
            step => format!("{step:?}"),
        }
    }

    fn log_state(&mut self, at: usize, state: State) {
        let client = &mut self.clients[at];
        let transaction = &mut self.transactions[client.transaction];
        transaction.is_prepared |= state == State::PrepareCommit;
        if matches!(state, State::CompleteCommit | State::CompleteAbort) {
            transaction.committed_at = (state == State::CompleteCommit).then_some(self.now);
            client.partitions.clear();
        }
        let partitions = client.partitions.iter().map(|log| &self.source.logs[*log].id);
        let partitions = partitions
            .map(|id| PartitionsSchema { topic: id.topic.to_string(), partition_ids: vec![id.index] });
        let (producer_id, producer_epoch) = client.producer;
        let value = TransactionLogValue {
            producer_id,
            producer_epoch,
            transaction_status: state as i8,
            transaction_partitions: (state != State::Empty).then(|| partitions.collect()),
            client_transaction_version: if client.has_version_2 { 2 } else { 0 },
            ..TransactionLogValue::default()
        };
        let key = TransactionLogKey { transactional_id: producer_id.to_string() };
        let version = i16::from(client.has_version_2 || at.is_multiple_of(2));
        let log = self.source.partitions(TRANSACTIONS_TOPIC)[producer_id as usize % 2];
        let record = (encode(0, &key, 0), Some(encode(version, &value, version)));
        self.source.logs[log].append((-1, -1), Kind::Plain, vec![record]);
    }

    fn any_partition(&mut self, topic: &str) -> usize {
        let partitions = self.source.partitions(topic);
        partitions[self.random.index(partitions.len())]
    }

    /// Returns the writes of a transfer, whose amounts add up to 0.
    fn transfer(&mut self) -> Vec<Step> {
        let mut steps = Vec::new();
        let amount = self.random.between(1, 1_000);
        for amounts in [&[amount, amount][..], &[-2 * amount]] {
            let records =
                amounts.iter().map(|it| (number(self.random.between(0, 9)), Some(number(*it)))).collect();
            steps.push(Step::Write(self.any_partition(ACCOUNTS), records));
        }
        if self.random.chance(600) {
            let mut record =
                |_| (number(self.random.between(0, 4)), self.random.chance(850).then(|| number(amount)));
            let records = (0..1 + amount % 2).map(&mut record).collect();
            steps.push(Step::Write(self.any_partition(TABLE), records));
        }
        self.shuffle(&mut steps);
        steps
    }

    /// Consumes with `read_committed`, perhaps only a part of a batch. An output record names its input's log and offset.
    fn transform(&mut self, at: usize, pipeline: Pipeline) -> Vec<Step> {
        let input = self.any_partition(pipeline.input);
        let (log, from) =
            (&self.source.logs[input], self.clients[at].offsets.get(&input).copied().unwrap_or(0));
        let stable = log.last_stable_offset();
        let visible = super::source::committed(log.truth_from(from), i64::MAX, &[]);
        let offsets = visible.iter().flat_map(|batch| batch.records.iter().map(|(offset, _)| *offset));
        let mut offsets: Vec<i64> = offsets.filter(|offset| (from..stable).contains(offset)).collect();
        if self.random.chance(300) {
            offsets.truncate(self.random.between(1, offsets.len() as i64) as usize);
        }
        let Some(last) = offsets.last() else { return Vec::new() };
        let mut steps = Vec::new();
        for part in offsets.chunks(offsets.len().div_ceil(1 + self.random.index(2)).min(30)) {
            let records = part.iter().map(|offset| (number(input as i64), Some(number(*offset)))).collect();
            steps.push(Step::Write(self.any_partition(pipeline.output), records));
        }
        steps.push(Step::Commit(input, last + 1));
        steps
    }

    fn plan_transaction(&mut self, at: usize) {
        let pipeline = self.clients[at].pipeline;
        let work = match pipeline {
            Some(pipeline) => self.transform(at, pipeline),
            None => self.transfer(),
        };
        if work.is_empty() {
            return;
        }
        self.clients[at].transaction = self.transactions.len();
        self.transactions.push(Transaction::default());
        let mut script =
            if pipeline.is_none_or(|it| it.is_exactly_once) { self.transact(at, work) } else { work };
        script.push(Step::Pause(self.random.between(0, self.plan.pause_ms)));
        self.clients[at].script = script.into();
    }

    /// Returns the steps of a transaction that does this work.
    fn transact(&mut self, at: usize, mut work: Vec<Step>) -> Vec<Step> {
        let (mut script, mut partitions) = (Vec::new(), Vec::new());
        if self.happens(Fault::Restart, 60) {
            if self.random.chance(500) {
                self.clients[at].producer = self.new_producer();
            }
            script.extend([Step::BumpEpoch, Step::Log(State::Empty)]);
        }
        let times_out = self.happens(Fault::Restart, 30);
        let aborts = times_out || self.happens(Fault::Abort, 200);
        if aborts {
            work.truncate(1 + self.random.index(work.len()));
        }
        if self.happens(Fault::Unused, 80) {
            work.push(Step::Add(self.any_partition(ACCOUNTS)));
        }
        for step in work {
            let log = match step {
                Step::Write(log, _) | Step::Add(log) => log,
                _ => self.source.partitions(OFFSETS_TOPIC)[at % 2],
            };
            if !partitions.contains(&log) {
                partitions.push(log);
                script.push(Step::Add(log));
            }
            script.extend(Some(step).filter(|step| !matches!(step, Step::Add(_))));
        }
        if times_out || self.random.chance(20) {
            script.push(Step::Pause(self.random.between(0, 300)));
        }
        let is_revoked = !aborts && self.happens(Fault::Revoke, 40);
        let commits = !aborts && !is_revoked;
        script.extend(self.clients[at].has_version_2.then_some(Step::BumpEpoch));
        script.extend(is_revoked.then_some(Step::Log(State::PrepareCommit)));
        script.extend((times_out && !self.clients[at].has_version_2).then_some(Step::BumpEpoch));
        for _ in 0..=usize::from(self.happens(Fault::Repeat, 50)) {
            script.push(Step::Log(if commits { State::PrepareCommit } else { State::PrepareAbort }));
        }
        let repeated = partitions[self.random.index(partitions.len())];
        partitions.extend(self.happens(Fault::Repeat, 60).then_some(repeated));
        self.shuffle(&mut partitions);
        for log in partitions {
            script.extend(self.happens(Fault::Lag, 30).then(|| Step::Pause(self.random.between(0, 200))));
            script.push(Step::Marker(log, commits));
        }
        script.push(Step::Log(if commits { State::CompleteCommit } else { State::CompleteAbort }));
        // A request that had timed out arrives after its retry.
        script.extend(self.happens(Fault::Repeat, 30).then_some(Step::Marker(repeated, commits)));
        script
    }
}
