//! Share partitions on their leader, and the requests to the share coordinators that persist their state.

use std::collections::BTreeMap;

use ottla_groups::share::{PartitionsToInitialize, ShareRequest};
use ottla_protocol::ErrorCode;
use ottla_records::BatchHeader;
use ottla_share::{
    Acknowledged, AcquireLimits, AcquireMode, LeaderEffect, LeaderSharePartition, LogBatches, LogRead,
    Request, Response, Settings, SharePartitionKey, is_coordinator_unavailable, member_error,
};

use super::coordinator::CoordinatorRequest;
use super::rpc::{Key, NodeRequest, NodeResponse, Party, Purpose, Route};
use super::world::{SHARES, World};

/// The timeout of a share coordinator request. It exceeds the maximum network delay, so a request is never
/// delivered after it timed out.
const REQUEST_TIMEOUT_MS: i64 = 3_500;
/// The retry backoff when the coordinator is unavailable.
const PAUSE_MS: i64 = 60;
/// How long a request is retried.
const RETRY_TIMEOUT_MS: i64 = 20_000;

/// A member's acknowledgements.
#[derive(Debug, Clone)]
pub struct Acknowledgements {
    pub member: String,
    pub sent_ms: i64,
    pub ranges: Vec<Acknowledged>,
}

/// A share partition instance on its leader.
struct ShareInstance {
    /// Identifies this instance.
    number: u64,
    partition: LeaderSharePartition<(Route, Acknowledgements)>,
}

/// The action to take on a share coordinator's response.
#[derive(Debug, Clone, Copy)]
enum OnResponse {
    /// Initialize the share partition instance with this number.
    Begin(u64),
    /// Report the outcome of a state write to the instance with this number.
    Written(u64),
    /// Report the outcome of the initialization to the group coordinator.
    Known,
}

/// A share coordinator request, retried until it gets a response.
struct StateRequest {
    of: SharePartitionKey,
    request: Request,
    then: OnResponse,
    since_ms: i64,
    next_ms: i64,
    /// Its id and send time while it is in flight.
    asked: Option<(u64, i64)>,
}

/// The share partitions and share coordinator requests of a process.
#[derive(Default)]
pub struct Shares {
    led: BTreeMap<SharePartitionKey, ShareInstance>,
    requests: Vec<StateRequest>,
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

    fn led(&mut self, node: usize, of: &SharePartitionKey) -> Option<&mut ShareInstance> {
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
            self.ask_state(node, of, Request::Initialize { state_epoch, start_offset }, OnResponse::Known);
        }
    }

    fn ask_state(&mut self, node: usize, of: SharePartitionKey, request: Request, then: OnResponse) {
        let now = self.now;
        if let Some(process) = &mut self.nodes[node].process {
            let pending = StateRequest { of, request, then, since_ms: now, next_ms: now, asked: None };
            process.shares.requests.push(pending);
        }
        self.go_on_asking(node);
    }

    /// Sends the requests that are due.
    fn go_on_asking(&mut self, node: usize) {
        let (now, incarnation) = (self.now, self.nodes[node].incarnation);
        let count = self.nodes[node].process.as_ref().map_or(0, |process| process.shares.requests.len());
        for at in 0..count {
            let Some(process) = &mut self.nodes[node].process else { return };
            let pending = &mut process.shares.requests[at];
            pending.asked.take_if(|(_, since)| now - *since > REQUEST_TIMEOUT_MS);
            if pending.asked.is_some() || pending.next_ms > now {
                continue;
            }
            pending.next_ms = now + PAUSE_MS;
            let (of, request) = (pending.of.clone(), Box::new(pending.request.clone()));
            let index = ottla_groups::partition_for(&of.to_string(), self.plan.share_partitions);
            let Some(to) = self.leader_by_image(node, SHARES, index) else { continue };
            let party = Party::Node { index: node, incarnation };
            let number =
                self.send(party, to, NodeRequest::ShareState { index, of, request }, Purpose::ShareState);
            if let Some(process) = &mut self.nodes[node].process {
                process.shares.requests[at].asked = Some((number, now));
            }
        }
    }

    /// Handles a share coordinator's response, or the request's failure.
    pub(super) fn handle_state_response(&mut self, node: usize, number: u64, answer: NodeResponse) {
        let now = self.now;
        let Some(process) = &mut self.nodes[node].process else { return };
        let requests = &mut process.shares.requests;
        let is_it = |pending: &StateRequest| pending.asked.is_some_and(|(asked, _)| asked == number);
        let Some(at) = requests.iter().position(is_it) else { return };
        let outcome = match answer {
            NodeResponse::ShareState(response) => *response,
            NodeResponse::NotCoordinator => Err(ErrorCode::NotCoordinator),
            _ => Err(ErrorCode::NetworkException),
        };
        let is_away = matches!(outcome, Err(error) if is_coordinator_unavailable(error));
        if is_away && now - requests[at].since_ms < RETRY_TIMEOUT_MS {
            (requests[at].asked, requests[at].next_ms) = (None, now + PAUSE_MS);
            return;
        }
        let StateRequest { of, then, .. } = requests.remove(at);
        match then {
            OnResponse::Known => self.share_is_known(node, of, outcome.is_ok()),
            OnResponse::Begin(number) => self.begin_share(node, &of, number, outcome),
            OnResponse::Written(number) => self.share_is_stored(node, &of, number, outcome.map(drop)),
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
        self.coordinate(node, route, key, CoordinatorRequest::ShareGroup(request));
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
                    self.ask_state(node, of.clone(), request, OnResponse::Written(number));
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
            let pending = partition.read_request();
            process.shares.led.insert(of.clone(), ShareInstance { number, partition });
            self.ask_state(node, of.clone(), pending, OnResponse::Begin(number));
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
            let head = |at| BatchHeader::parse(&read.bytes[at..]).map_err(|_| ErrorCode::KafkaStorageError);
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
        let words = Acknowledgements { member: member.clone(), sent_ms: now, ranges: ranges.clone() };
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
