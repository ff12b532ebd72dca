//! Share partitions on their leader, and the requests to the share coordinators that persist their state.

use std::collections::BTreeMap;

use ottla_groups::share::{PartitionsToInitialize, ShareRequest};
use ottla_protocol::ErrorCode;
use ottla_records::BatchHeader;
use ottla_share::{
    Acknowledged, AcquireLimits, AcquireMode, LeaderEffect, LeaderSharePartition, LogBatches, LogRead,
    Request, Response, Settings, SharePartitionKey, is_coordinator_unavailable, member_error,
};

use super::ask::{Ask, Key, NodeResponse, Party, Purpose, Route};
use super::coordinator::Asked;
use super::world::{SHARES, World};

/// The timeout of a share coordinator request. It exceeds the maximum network delay, so a request is never
/// delivered after it timed out.
const PATIENCE_MS: i64 = 3_500;
/// The retry backoff when the coordinator is unavailable.
const PAUSE_MS: i64 = 60;
/// How long a request is retried.
const LOOKS_MS: i64 = 20_000;

/// A member's acknowledgements.
#[derive(Debug, Clone)]
pub struct Words {
    pub member: String,
    pub said_ms: i64,
    pub ranges: Vec<Acknowledged>,
}

/// A share partition instance on its leader.
struct Led {
    /// Identifies this instance.
    number: u64,
    partition: LeaderSharePartition<(Route, Words)>,
}

/// The action to take on a share coordinator's response.
#[derive(Debug, Clone, Copy)]
enum Then {
    /// Initialize the share partition instance with this number.
    Begin(u64),
    /// Report the outcome of a state write to the instance with this number.
    Written(u64),
    /// Report the outcome of the initialization to the group coordinator.
    Known,
}

/// A share coordinator request, retried until it gets a response.
struct Question {
    of: SharePartitionKey,
    request: Request,
    then: Then,
    since_ms: i64,
    next_ms: i64,
    /// Its id and send time while it is in flight.
    asked: Option<(u64, i64)>,
}

/// The share partitions and share coordinator requests of a process.
#[derive(Default)]
pub struct Shares {
    led: BTreeMap<SharePartitionKey, Led>,
    questions: Vec<Question>,
}

impl Shares {
    /// Stops a partition's share partitions after a leader or epoch change, so that their state is read
    /// again.
    pub fn leave(&mut self, key: Key) {
        for (_, led) in self.led.iter_mut().filter(|(of, _)| (of.topic_id, of.partition) == key) {
            led.partition.end(ErrorCode::NotLeaderOrFollower);
        }
    }
}

impl World {
    fn share_settings(&self) -> Settings {
        let Self { plan, .. } = self;
        // Every other cluster has dead-letter queues.
        let dead_letters = plan.delivery_limit % 2 == 0;
        let (lock_ms, delivery_limit) = (plan.lock_ms, plan.delivery_limit);
        Settings { lock_ms, delivery_limit, max_in_flight: 200, dead_letters }
    }

    fn led(&mut self, node: usize, of: &SharePartitionKey) -> Option<&mut Led> {
        self.nodes[node].process.as_mut()?.shares.led.get_mut(of)
    }

    /// Initializes share partitions that the share coordinator does not know yet.
    pub(super) fn begin_shares(
        &mut self,
        node: usize,
        request: &ShareRequest,
        begin: &PartitionsToInitialize,
    ) {
        let ShareRequest::Heartbeat(heartbeat) = request else { return };
        for (topic_id, partition, start_offset) in &begin.partitions {
            let (group_id, topic_id, partition) = (heartbeat.group_id.clone(), *topic_id, *partition);
            let of = SharePartitionKey { group_id, topic_id, partition };
            let (state_epoch, start_offset) = (begin.state_epoch, *start_offset);
            self.ask_state(node, of, Request::Initialize { state_epoch, start_offset }, Then::Known);
        }
    }

    fn ask_state(&mut self, node: usize, of: SharePartitionKey, request: Request, then: Then) {
        let now = self.now;
        if let Some(process) = &mut self.nodes[node].process {
            let question = Question { of, request, then, since_ms: now, next_ms: now, asked: None };
            process.shares.questions.push(question);
        }
        self.go_on_asking(node);
    }

    /// Sends the requests that are due.
    fn go_on_asking(&mut self, node: usize) {
        let (now, incarnation) = (self.now, self.nodes[node].incarnation);
        let count = self.nodes[node].process.as_ref().map_or(0, |process| process.shares.questions.len());
        for at in 0..count {
            let Some(process) = &mut self.nodes[node].process else { return };
            let question = &mut process.shares.questions[at];
            question.asked.take_if(|(_, since)| now - *since > PATIENCE_MS);
            if question.asked.is_some() || question.next_ms > now {
                continue;
            }
            question.next_ms = now + PAUSE_MS;
            let (of, request) = (question.of.clone(), Box::new(question.request.clone()));
            let index = ottla_groups::partition_for(&of.to_string(), self.plan.share_partitions);
            let Some(to) = self.leader_by_image(node, SHARES, index) else { continue };
            let party = Party::Node { index: node, incarnation };
            let number = self.send(party, to, Ask::ShareState { index, of, request }, Purpose::ShareState);
            if let Some(process) = &mut self.nodes[node].process {
                process.shares.questions[at].asked = Some((number, now));
            }
        }
    }

    /// Handles a share coordinator's response, or the request's failure.
    pub(super) fn told_of_state(&mut self, node: usize, number: u64, answer: NodeResponse) {
        let now = self.now;
        let Some(process) = &mut self.nodes[node].process else { return };
        let questions = &mut process.shares.questions;
        let is_it = |question: &Question| question.asked.is_some_and(|(asked, _)| asked == number);
        let Some(at) = questions.iter().position(is_it) else { return };
        let outcome = match answer {
            NodeResponse::ShareState(response) => *response,
            NodeResponse::NotCoordinator => Err(ErrorCode::NotCoordinator),
            _ => Err(ErrorCode::NetworkException),
        };
        let is_away = matches!(outcome, Err(error) if is_coordinator_unavailable(error));
        if is_away && now - questions[at].since_ms < LOOKS_MS {
            (questions[at].asked, questions[at].next_ms) = (None, now + PAUSE_MS);
            return;
        }
        let Question { of, then, .. } = questions.remove(at);
        match then {
            Then::Known => self.share_is_known(node, of, outcome.is_ok()),
            Then::Begin(number) => self.begin_share(node, &of, number, outcome),
            Then::Written(number) => self.share_is_stored(node, &of, number, outcome.map(drop)),
        }
    }

    /// Reports an initialization to the group coordinator on this node.
    fn share_is_known(&mut self, node: usize, of: SharePartitionKey, is_known: bool) {
        let index = ottla_groups::partition_for(&of.group_id, self.plan.offsets_partitions);
        let at = vec![(of.topic_id, of.partition)];
        let (known, failed) = if is_known { (at, Vec::new()) } else { (Vec::new(), at) };
        let request = ShareRequest::Initialized { group: of.group_id, known, failed };
        let route = Route { party: Party::Nobody, id: 0, purpose: Purpose::Nothing };
        let key = self.offsets.map(|id| (id, index));
        self.coordinate(node, route, key, Asked::ShareGroup(request));
    }

    fn begin_share(&mut self, node: usize, of: &SharePartitionKey, number: u64, stored: Response) {
        let Some(led) = self.led(node, of).filter(|led| led.number == number) else { return };
        match stored {
            Ok(stored) => {
                // A group without stored state starts at the earliest record.
                let start = stored.start_offset.max(0);
                led.partition.begin(start, &stored);
                let epoch = led.partition.leader_epoch();
                self.note(format_args!("{} hands out {of} from {start} on, in {epoch}", node + 1));
            }
            // The next fetch gets the error, and the one after it reads the state again.
            Err(error) => led.partition.end(member_error(error)),
        }
        self.settle_share(node, of);
    }

    fn share_is_stored(
        &mut self,
        node: usize,
        of: &SharePartitionKey,
        number: u64,
        outcome: Result<(), ErrorCode>,
    ) {
        let (now, settings) = (self.now, self.share_settings());
        let Some(led) = self.led(node, of).filter(|led| led.number == number) else { return };
        led.partition.stored(now, outcome, &settings);
        let has_ended = led.partition.ended().is_some();
        self.settle_share(node, of);
        if has_ended {
            self.note(format_args!("{} cannot store {of}: {outcome:?}", node + 1));
            self.forget_share(node, of);
        }
    }

    fn forget_share(&mut self, node: usize, of: &SharePartitionKey) {
        if let Some(process) = &mut self.nodes[node].process {
            process.shares.led.remove(of);
        }
    }

    /// Fails the pending requests of stopped share partitions, and removes them.
    pub(super) fn leave_shares(&mut self, node: usize) {
        let Some(process) = &self.nodes[node].process else { return };
        let ended = process.shares.led.iter().filter(|(_, led)| led.partition.ended().is_some());
        let ended: Vec<SharePartitionKey> = ended.map(|(of, _)| of.clone()).collect();
        for of in ended {
            self.settle_share(node, &of);
            self.forget_share(node, &of);
        }
    }

    /// Processes a share partition's effects.
    fn settle_share(&mut self, node: usize, of: &SharePartitionKey) {
        while let Some(led) = self.led(node, of) {
            let (number, leader_epoch) = (led.number, led.partition.leader_epoch());
            match led.partition.next_effect() {
                None => return,
                Some(LeaderEffect::Available) => {}
                // The simulated dead-letter queue accepts everything immediately.
                Some(LeaderEffect::DeadLetter(letters)) => led.partition.dead_lettered(&[letters]),
                Some(LeaderEffect::Store(request)) => {
                    self.ask_state(node, of.clone(), request, Then::Written(number));
                }
                Some(LeaderEffect::Reply { to: (route, words), outcome }) => {
                    if outcome.is_ok() {
                        self.rules.shares.heard(of, leader_epoch, number, &words);
                    }
                    self.answer(node, route, NodeResponse::Acknowledged(outcome));
                }
            }
        }
    }

    /// Handles a ShareFetch request.
    pub(super) fn share_fetch(
        &mut self,
        node: usize,
        route: Route,
        of: &SharePartitionKey,
        member: &str,
        most: i64,
    ) {
        let key = (of.topic_id, of.partition);
        let epoch = self.at_broker(node, key, |partition, _| {
            partition.replica.check_leader(-1).map(|()| partition.replica.leader_epoch())
        });
        let leader_epoch = match epoch {
            Ok(epoch) => epoch,
            Err(error) => return self.answer(node, route, NodeResponse::Shared(Err(error))),
        };
        let number = self.random.bits();
        let Some(process) = &mut self.nodes[node].process else { return };
        let Some(mut led) = process.shares.led.remove(of) else {
            let partition = LeaderSharePartition::new(leader_epoch);
            let question = partition.read_request();
            process.shares.led.insert(of.clone(), Led { number, partition });
            self.ask_state(node, of.clone(), question, Then::Begin(number));
            return self.answer(node, route, NodeResponse::Shared(Ok(Vec::new())));
        };
        let (now, settings) = (self.now, self.share_settings());
        let wanted = AcquireLimits { max_records: most, batch_size: 10, mode: AcquireMode::BatchOptimized };
        let look = |offset| self.look(node, key, offset, most);
        let taken = led.partition.take(now, member, wanted, &settings, look);
        let taken = taken.map(|taken| taken.map_or(Vec::new(), |taken| taken.acquired));
        // The process may have died.
        let Some(process) = &mut self.nodes[node].process else { return };
        if let Ok(acquired) = &taken {
            let by = (led.partition.leader_epoch(), led.number);
            self.rules.shares.given(of, by, member, acquired, now, &settings);
        }
        if led.partition.ended().is_none() {
            process.shares.led.insert(of.clone(), led);
        }
        self.answer(node, route, NodeResponse::Shared(taken));
        self.settle_share(node, of);
    }

    /// Reads the log for a share fetch.
    fn look(
        &mut self,
        node: usize,
        key: Key,
        offset: i64,
        max_records: i64,
    ) -> Result<LogRead<()>, ErrorCode> {
        let max_bytes = self.plan.fetch_bytes.max(2_000);
        self.at_broker(node, key, |partition, around| {
            let log_start = partition.log().log_start();
            let read = match partition.read_committed(offset, -1, max_bytes, around) {
                Err(ErrorCode::OffsetOutOfRange) => return Ok(LogRead::OutOfRange { log_start }),
                read => read?,
            };
            let head = |at| BatchHeader::parse(&read.bytes[at..]).map_err(|_| ErrorCode::CorruptMessage);
            let batches = LogBatches::find(read.bytes.len(), head, &read.aborted, offset, max_records)?;
            Ok(LogRead::Found { log_start, batches, records: () })
        })
    }

    /// Handles a ShareAcknowledge request.
    pub(super) fn share_acknowledge(
        &mut self,
        node: usize,
        route: Route,
        of: &SharePartitionKey,
        member: String,
        ranges: Vec<Acknowledged>,
    ) {
        let (now, settings) = (self.now, self.share_settings());
        let Some(led) = self.led(node, of) else {
            let error = ErrorCode::UnknownTopicOrPartition;
            return self.answer(node, route, NodeResponse::Acknowledged(Err(error)));
        };
        let words = Words { member: member.clone(), said_ms: now, ranges: ranges.clone() };
        led.partition.acknowledge(now, &member, &ranges, (route, words), &settings);
        self.settle_share(node, of);
    }

    /// Releases the records of a member that left.
    pub(super) fn share_leave(&mut self, node: usize, group: &str, member: &str) {
        let settings = self.share_settings();
        let Some(process) = &mut self.nodes[node].process else { return };
        let mut left = Vec::new();
        for (of, led) in process.shares.led.iter_mut().filter(|(of, _)| of.group_id == group) {
            led.partition.release(member, &settings);
            left.push((of.clone(), led.number));
        }
        for (of, number) in left {
            self.rules.shares.released(&of, number, member);
            self.settle_share(node, &of);
        }
    }

    /// Expires acquisition locks and retries share coordinator requests.
    pub(super) fn tick_shares(&mut self, node: usize) {
        let (now, settings) = (self.now, self.share_settings());
        let Some(process) = &mut self.nodes[node].process else { return };
        let mut due = Vec::new();
        for (of, led) in &mut process.shares.led {
            if led.partition.next_deadline().is_some_and(|at| at <= now) {
                led.partition.tick(now, &settings);
                due.push(of.clone());
            }
        }
        for of in due {
            self.settle_share(node, &of);
        }
        self.go_on_asking(node);
    }
}
