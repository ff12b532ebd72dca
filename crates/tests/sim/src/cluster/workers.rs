//! Transactional workers. Each reads a partition, writes output records and commits its offset in one
//! transaction.
//!
//! Each partition's worker has a transactional id. Its process is replaced at times, and the old process may
//! keep running as a zombie.

use std::collections::{BTreeMap, VecDeque};

use ottla_groups::{Request as GroupRequest, Response as GroupResponse};
use ottla_protocol::ErrorCode;
use ottla_records::{BatchBuilder, NewRecord};
use ottla_transactions::{Response, Support, TopicPartition};

use super::members::group_name;
use super::rpc::{InTransaction, Key, NodeRequest, NodeResponse, Party, Purpose, Route};
use super::worker::{Means, Step, Worker, error_of, error_of_group, means};
use super::world::{Event, OFFSETS, OUTPUT, World};

/// The request timeout.
const REQUEST_TIMEOUT_MS: i64 = 3_500;

impl World {
    /// Creates the workers of the plan and the reader of their output.
    pub(super) fn begin_workers(&mut self) {
        if !self.plan.has_transactions() {
            return;
        }
        for line in 0..self.plan.partitions {
            self.begin_worker(line, 2_000);
        }
        self.post(2_500, Event::Poll);
    }

    fn begin_worker(&mut self, line: i32, within: i64) {
        let is_new = self.plan.transaction_version >= 2 && self.random.chance(500);
        self.workers.push(Worker::new(line, is_new));
        let after = self.random.between(1, within);
        self.worker_next(self.workers.len() - 1, after);
    }

    fn worker_next(&mut self, worker: usize, after: i64) {
        self.workers[worker].turn += 1;
        let turn = self.workers[worker].turn;
        self.post(after, Event::Worker { worker, turn });
    }

    /// Runs a worker's next step.
    pub(super) fn worker_turn(&mut self, worker: usize, turn: u64) {
        let me = &mut self.workers[worker];
        if me.is_gone || me.turn != turn {
            return;
        }
        // A request that timed out is retried.
        let asked = me.in_flight.take();
        if self.injecting_faults && self.random.chance(self.plan.churn) && self.replace(worker) {
            let me = &mut self.workers[worker];
            me.in_flight = asked.filter(|_| me.is_gone);
            return;
        }
        let me = &mut self.workers[worker];
        if me.steps.is_empty() {
            me.steps.push_back(Step::Read);
        }
        let step = me.steps[0].clone();
        if !self.writing && matches!(step, Step::Read) {
            return;
        }
        let (line, transactional_id) = (me.line, me.transactional_id());
        let offsets = self.coordinator_of(0);
        let states = ottla_groups::partition_for(&transactional_id, self.plan.state_partitions);
        let (topic, index) = match &step {
            Step::Begin | Step::Join(_) | Step::End { .. } => (self.states, states),
            Step::Offsets | Step::Commit => (self.offsets, offsets),
            Step::Read => (self.topic, line),
            Step::Write { partition, .. } => (self.output, *partition),
        };
        let key = topic.map(|id| (id, index));
        let Some((key, to)) = key.and_then(|key| Some((key, self.worker_finds(worker, key)?))) else {
            return self.worker_next(worker, 150);
        };
        let me = &self.workers[worker];
        let ask = match step {
            Step::Begin | Step::Join(_) | Step::End { .. } => {
                let request = Box::new(me.to_coordinator(self.plan.transaction_ms, &step));
                NodeRequest::Transaction { index, request }
            }
            Step::Offsets => {
                let group = super::shards::fetch(&group_name(0), [line as u8]);
                let request = Box::new(GroupRequest::OffsetFetch { group, require_stable: true });
                NodeRequest::Group { index, version: 8, request }
            }
            Step::Commit => {
                let version = if me.is_new { 5 } else { 4 };
                NodeRequest::Group { index, version, request: Box::new(me.commit()) }
            }
            Step::Read => {
                let epoch = me.known.get(&key).copied().unwrap_or(-1);
                NodeRequest::Read { key, from: me.position, epoch }
            }
            Step::Write { number, records, .. } => {
                let support = if me.is_new { Support::Joining } else { Support::Abortable };
                let producer = Some(InTransaction { producer: me.producer(), support, guard: None });
                NodeRequest::Produce { key, acks_all: true, number, records, producer }
            }
        };
        if matches!(me.steps[0], Step::End { commit: true }) {
            self.rules.commit_asked(me.transaction);
        }
        let number = self.send(Party::Worker(worker), to, ask, Purpose::Nothing);
        self.workers[worker].in_flight = Some((number, to));
        self.worker_next(worker, REQUEST_TIMEOUT_MS);
    }

    fn worker_finds(&mut self, worker: usize, key: Key) -> Option<usize> {
        let (leader, epoch) = self.lookup_leader(key)?;
        let known = self.workers[worker].known.entry(key).or_insert(-1);
        if leader < 0 || epoch < *known {
            return None;
        }
        *known = epoch;
        Some(leader as usize - 1)
    }

    /// Replaces or pauses a worker's process. Always returns true.
    fn replace(&mut self, worker: usize) -> bool {
        let line = self.workers[worker].line;
        match self.random.index(4) {
            // It crashes and a new process starts.
            0 | 1 => {
                self.workers[worker].is_gone = true;
                self.begin_worker(line, 4_000);
            }
            // It keeps running as a zombie until it is fenced.
            2 => {
                self.begin_worker(line, 100);
                let after = self.random.between(1, 3_000);
                self.worker_next(worker, after);
            }
            _ => {
                let after = self.random.between(50, 10_000);
                self.worker_next(worker, after);
            }
        }
        self.note(format_args!("worker {worker} is replaced or paused"));
        true
    }

    /// Handles a response to a worker.
    pub(super) fn handle_worker_response(&mut self, worker: usize, number: u64, answer: NodeResponse) {
        let me = &mut self.workers[worker];
        if me.is_gone || me.in_flight.take_if(|(asked, _)| *asked == number).is_none() {
            return;
        }
        let step = me.steps.front().cloned().expect("SIM: it asked for something");
        if matches!(step, Step::Offsets) && self.asked_former_coordinator(worker) {
            return self.worker_next(worker, 100);
        }
        let me = &mut self.workers[worker];
        let mut error = ErrorCode::NotCoordinator;
        match &answer {
            NodeResponse::Transaction(response) => error = error_of(response),
            NodeResponse::Group(response) => error = error_of_group(response),
            NodeResponse::Produced(written) => error = written.err().unwrap_or(ErrorCode::None),
            NodeResponse::Read(read) => error = read.as_ref().err().copied().unwrap_or(ErrorCode::None),
            _ => {}
        }
        let mut after = 1;
        let means = means(&step, error).or(self.rules.has_lost_something().then_some(Means::Fenced));
        let Some(means) = means else {
            panic!("invariant 25 broken: worker {worker} received {error:?}");
        };
        match means {
            Means::Done => after = self.worker_did(worker, step, answer),
            Means::Again => after = self.random.between(20, 150),
            Means::Abort => {
                me.is_unsure = me.steps.iter().any(|step| matches!(step, Step::Write { .. }));
                me.steps = VecDeque::from([Step::End { commit: false }]);
            }
            Means::Fenced => return self.worker_fenced(worker),
        }
        self.worker_next(worker, after);
    }

    /// Returns true if a worker, which joins no group, fetched its offsets from a stale coordinator. The
    /// protocol cannot detect this; with Apache Kafka the worker would also process records twice.
    fn asked_former_coordinator(&self, worker: usize) -> bool {
        let Some(key) = self.offsets.map(|id| (id, self.coordinator_of(0))) else { return false };
        let known = self.workers[worker].known.get(&key);
        self.rules.registered(key).is_some_and(|it| known.is_none_or(|known| *known < it.leader_epoch))
    }

    /// Stops a fenced process, and starts a new one if it was the partition's latest.
    fn worker_fenced(&mut self, worker: usize) {
        let line = self.workers[worker].line;
        self.note(format_args!("worker {worker} is fenced"));
        self.workers[worker].is_gone = true;
        if self.workers[worker + 1..].iter().all(|it| it.line != line) {
            self.begin_worker(line, 100);
        }
    }

    /// Completes a step and returns the pause before the next.
    fn worker_did(&mut self, worker: usize, step: Step, answer: NodeResponse) -> i64 {
        let me = &mut self.workers[worker];
        me.steps.pop_front();
        match (step, answer) {
            (Step::Begin, NodeResponse::Transaction(response)) => {
                let Response::InitProducerId(body) = *response else { return 1 };
                me.is_now(body.producer_id, body.producer_epoch);
            }
            (Step::Offsets, NodeResponse::Group(response)) => {
                let GroupResponse::OffsetFetch(body) = *response else { return 1 };
                let partition = body.topics.iter().flat_map(|topic| &topic.partitions).next();
                me.position = partition.map_or(0, |it| it.committed_offset.max(0));
            }
            (Step::Read, NodeResponse::Read(Ok(read))) => {
                let (records, next) = super::reader::seen(&read, me.position);
                if records.is_empty() {
                    me.position = next;
                    return self.random.between(20, 200);
                }
                self.plan_transaction(worker, &records);
            }
            (Step::End { commit }, NodeResponse::Transaction(response)) => {
                let Response::EndTxn(body) = *response else { return 1 };
                if me.is_new {
                    me.is_now(body.producer_id, body.producer_epoch);
                }
                match commit {
                    true => me.committed += 1,
                    false => me.aborted(),
                }
                let transaction = me.transaction;
                self.rules.transaction_ended(transaction, commit);
            }
            _ => {}
        }
        1
    }

    /// Plans the next transaction, which turns some of the records that were read into one output record
    /// each.
    fn plan_transaction(&mut self, worker: usize, read: &[(i64, String)]) {
        self.numbers += 1;
        let (transaction, line) = (self.numbers, self.workers[worker].line);
        let taken = &read[..read.len().min(1 + self.random.index(5))];
        let mut parts: BTreeMap<i32, Vec<i64>> = BTreeMap::new();
        for (offset, _) in taken {
            let partition = self.random.index(self.plan.output_partitions as usize) as i32;
            parts.entry(partition).or_default().push(*offset);
        }
        let mut steps = VecDeque::new();
        let is_new = self.workers[worker].is_new;
        let is_compacted = self.plan.compacted.contains(&OUTPUT);
        let join = |topic: &str, index| (!is_new).then(|| Step::Join(TopicPartition::new(topic, index)));
        for (partition, offsets) in parts {
            self.numbers += 1;
            let (number, wall_ms) = (self.numbers, 1_700_000_000_000 + self.now);
            let me = &mut self.workers[worker];
            let sequence = me.sequences.entry(partition).or_insert(0);
            let mut batch = BatchBuilder::new(0).producer(me.id, me.epoch, *sequence).transactional(true);
            *sequence += offsets.len() as i32;
            for offset in offsets {
                let value = format!("#{number}.{transaction}.{line}.{offset}");
                let key = format!("{line}.{}", offset % 7);
                let key = is_compacted.then_some(key.as_bytes());
                batch.append(&NewRecord::new(wall_ms, key, Some(value.as_bytes())));
            }
            steps.extend(join(OUTPUT, partition));
            steps.push_back(Step::Write { partition, number, records: batch.build() });
        }
        steps.extend(join(OFFSETS, self.coordinator_of(0)));
        steps.push_back(Step::Commit);
        steps.push_back(Step::End { commit: !self.random.chance(150) });
        let me = &mut self.workers[worker];
        (me.transaction, me.steps, me.is_unsure) = (transaction, steps, false);
        me.position = taken.last().map_or(me.position, |(offset, _)| offset + 1);
    }

    /// Fails the workers' in-flight requests to a node whose connections closed.
    pub(super) fn workers_lose(&mut self, node: usize) {
        for worker in 0..self.workers.len() {
            if let Some((id, to)) = self.workers[worker].in_flight
                && to == node
                && !self.workers[worker].is_gone
            {
                let after = self.random.between(1, 20);
                let route = Route { party: Party::Worker(worker), id, purpose: Purpose::Nothing };
                self.post(after, Event::Answer { route, answer: NodeResponse::Refused });
            }
        }
    }

    /// Stops some workers, leaving their open transactions to time out. The timeout uses the wall clock, so
    /// this is skipped if clocks have jumped.
    pub(super) fn dismiss_workers(&mut self) {
        let clocks_agree = self.nodes.iter().all(|node| node.skew_ms == 0);
        for worker in 0..self.workers.len() {
            if clocks_agree && self.random.chance(500) {
                self.note(format_args!("worker {worker} crashes"));
                self.workers[worker].is_gone = true;
            }
        }
    }

    /// Transactions that each partition's workers have committed.
    pub fn commits_of_workers(&self) -> Vec<u64> {
        if !self.plan.has_transactions() || self.rules.has_lost_something() {
            return Vec::new();
        }
        let of = |line| self.workers.iter().filter(|it| it.line == line).map(|it| it.committed).sum();
        (0..self.plan.partitions).map(of).collect()
    }
}
