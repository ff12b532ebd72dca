//! Coordinator shards: one for each partition of `__consumer_offsets`, `__transaction_state` and
//! `__share_group_state` that a node leads. A shard loads its log in chunks, serves requests, and is unloaded
//! when leadership is lost.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_coordinator::Moment;
use ottla_groups::share::ShareResponse;
use ottla_groups::{GroupResponse, Request};
use ottla_metadata::Delta;
use ottla_protocol::messages::CreateTopicsRequest;
use ottla_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};

use super::ask::{Ask, Key, NodeResponse, Party, Purpose, Route};
use super::coordinator::{Asked, Coordinator, PartitionJournal, Said};
use super::members::READ;
use super::rules::consumers::Told;
use super::world::{Event, TOPIC, World};

/// The size of a chunk when loading a log.
const LOAD_BYTES: usize = 2_000;
/// The maximum time to load a chunk, in milliseconds.
const LOAD_MS: i64 = 60;
/// The maximum durations of an offloaded assignment: negligible, about one heartbeat, or long enough for the
/// coordinator to move.
const ASSIGN_MS: [i64; 3] = [20, 500, 2_500];

/// A coordinator shard on a node, with its pending requests.
pub struct Seat {
    coordinator: Coordinator,
    key: Key,
    /// Distinguishes this shard from earlier ones on the same partition.
    number: u64,
    /// While loading: the next offset to read, and the log end offset when leadership began.
    loading: Option<(i64, i64)>,
    tokens: u64,
    waiting: BTreeMap<u64, (Route, Asked)>,
}

impl World {
    fn moment(&self, node: usize) -> Moment {
        let time = self.nodes[node].time(self.now);
        Moment { running_ms: time.monotonic, wall_ms: time.wall }
    }

    fn seat(&mut self, node: usize, key: Key) -> Option<&mut Seat> {
        self.nodes[node].process.as_mut()?.seats.get_mut(&key)
    }

    /// Starts loading a shard, or updates its epoch, when the node becomes leader of its partition.
    pub(super) fn take_seat(&mut self, node: usize, key: Key, epoch: i32) {
        if let Some(seat) = self.seat(node, key) {
            seat.coordinator.set_leader_epoch(epoch);
            return self.settle_seat(node, key);
        }
        let number = self.random.bits();
        let Some(process) = &mut self.nodes[node].process else { return };
        let Some(partition) = process.partitions.get(&key) else { return };
        let coordinator = Coordinator::new(&partition.topic, &self.plan, &process.image, epoch);
        let loading = partition.replica.load_range();
        let seat = Seat { coordinator, key, number, loading, tokens: 0, waiting: BTreeMap::new() };
        process.seats.insert(key, seat);
        self.read_on(node, key, number);
    }

    /// Notifies a node's group coordinators of changed topics.
    pub(super) fn configure_seats(&mut self, node: usize, delta: &Delta) {
        let (changes, image) = (delta.changes(), delta.after());
        if !self.plan.shows_topics() || changes.topics.is_empty() {
            return;
        }
        let gone = changes.deleted_topics().map(|topic| topic.name.clone());
        let there = changes.topics.keys().filter_map(|id| image.topics.by_id(*id));
        let changed: BTreeSet<Arc<str>> = gone.chain(there.map(|topic| topic.name.clone())).collect();
        let World { nodes, plan, .. } = self;
        for seat in nodes[node].process.iter_mut().flat_map(|process| process.seats.values_mut()) {
            seat.coordinator.configure(plan, image, &changed);
        }
    }

    fn read_on(&mut self, node: usize, key: Key, seat: u64) {
        let incarnation = self.nodes[node].incarnation;
        let after = self.random.between(1, LOAD_MS);
        self.post(after, Event::Load { node, incarnation, key, seat });
    }

    /// Unloads a shard, if the node has it, and fails its pending requests.
    pub(super) fn leave_seat(&mut self, node: usize, key: Key) {
        let now = self.moment(node);
        let seat = self.nodes[node].process.as_mut().and_then(|it| it.seats.remove(&key));
        let Some(mut seat) = seat else { return };
        self.note(format_args!("{} no longer coordinates -{}", node + 1, key.1));
        seat.coordinator.unload(now);
        let said = seat.coordinator.settle(None, now);
        self.hand_out(node, &mut seat, said);
    }

    /// Unloads all shards of a stopping process.
    pub(super) fn leave_seats(&mut self, node: usize) {
        let seats = self.nodes[node].process.as_ref().map(|it| it.seats.keys().copied().collect::<Vec<_>>());
        for key in seats.unwrap_or_default() {
            self.leave_seat(node, key);
        }
    }

    /// Loads the next chunk of a shard's log.
    pub(super) fn load_seat(&mut self, node: usize, key: Key, number: u64) {
        let Some(process) = &mut self.nodes[node].process else { return };
        let Some(seat) = process.seats.get_mut(&key).filter(|seat| seat.number == number) else { return };
        let (Some((at, end)), Some(partition)) = (seat.loading, process.partitions.get(&key)) else {
            return;
        };
        if at < end {
            let read = partition.replica.read_for_load(at, LOAD_BYTES);
            let bytes = read.and_then(Result::ok).and_then(|slice| slice.to_vec().ok());
            let bytes = bytes.expect("invariant 17 broken: a log cannot be read");
            seat.loading = Some((seat.coordinator.read(&bytes, at), end));
            return self.read_on(node, key, number);
        }
        seat.loading = None;
        seat.coordinator.loaded();
        let epoch = seat.coordinator.leader_epoch();
        self.note(format_args!("{} coordinates -{} in {epoch}, has read to {end}", node + 1, key.1));
        self.settle_seat(node, key);
    }

    /// Handles a coordinator request.
    pub(super) fn coordinate(&mut self, node: usize, route: Route, key: Option<Key>, asked: Asked) {
        let now = self.moment(node);
        let mut fresh = (0, 0);
        if let Asked::Group(_, Request::JoinGroup { .. }) = &asked {
            fresh = (self.random.bits(), self.random.bits());
        }
        let serves = self.nodes[node].process.as_ref().is_some_and(|it| it.life.serving);
        let next_id = self.producer_ids + 1;
        if let Some(key) = key {
            self.hear(node, route.party, key, &asked);
        }
        let Some(seat) = key.filter(|_| serves).and_then(|key| self.seat(node, key)) else {
            return self.answer(node, route, NodeResponse::NotCoordinator);
        };
        seat.tokens += 1;
        let token = seat.tokens;
        let name = match route.party {
            Party::Member(member) => format!("m{member}"),
            Party::Consumer(consumer) => format!("c{consumer}"),
            Party::Sharer(sharer) => format!("s{sharer}"),
            _ => String::new(),
        };
        seat.waiting.insert(token, (route, asked.clone()));
        let mut stocked = false;
        if let Coordinator::Transactions(keeper) = &mut seat.coordinator
            && keeper.shard().lacks_producer_id()
        {
            keeper.shard_mut().add_producer_id(next_id);
            stocked = true;
        }
        seat.coordinator.handle(now, &name, token, asked, fresh);
        let key = seat.key;
        self.producer_ids += i64::from(stocked);
        self.settle_seat(node, key);
    }

    /// Fires the expired timers of a node's coordinators.
    pub(super) fn tick_seats(&mut self, node: usize) {
        let now = self.moment(node);
        let Some(process) = &mut self.nodes[node].process else { return };
        let mut due = Vec::new();
        for (key, seat) in &mut process.seats {
            if seat.coordinator.next_deadline().is_some_and(|deadline| deadline <= now.running_ms) {
                seat.coordinator.tick(now);
                due.push(*key);
            }
        }
        for key in due {
            self.settle_seat(node, key);
        }
    }

    /// Resumes a coordinator that waits for its partition's high watermark.
    pub(super) fn tell_seat(&mut self, node: usize, key: Key) {
        if self.seat(node, key).is_some_and(|seat| seat.coordinator.waits()) {
            self.settle_seat(node, key);
        }
    }

    /// Applies an action to a partition's transaction coordinator, if it is still on this node.
    pub(super) fn tell_transactions(
        &mut self,
        node: usize,
        key: Key,
        act: impl FnOnce(&mut ottla_transactions::Shard, Moment),
    ) {
        let now = self.moment(node);
        let Some(seat) = self.seat(node, key) else { return };
        let Coordinator::Transactions(keeper) = &mut seat.coordinator else { return };
        act(keeper.shard_mut(), now);
        self.settle_seat(node, key);
    }

    /// Applies an action to a partition's group coordinator, if it is on this node.
    pub(super) fn tell_groups(
        &mut self,
        node: usize,
        key: Key,
        act: impl FnOnce(&mut ottla_groups::Shard, i64),
    ) {
        let now = self.moment(node);
        let Some(seat) = self.seat(node, key) else { return };
        let Coordinator::Groups(keeper) = &mut seat.coordinator else { return };
        act(keeper.shard_mut().at(now), now.running_ms);
        self.settle_seat(node, key);
    }

    /// Processes a coordinator's effects.
    fn settle_seat(&mut self, node: usize, key: Key) {
        let now = self.moment(node);
        // The shard is taken out of the map meanwhile, because its appends re-enter through `tell_seat`.
        let seat = self.nodes[node].process.as_mut().and_then(|it| it.seats.remove(&key));
        let Some(mut seat) = seat else { return };
        let coordinator = &mut seat.coordinator;
        let said = self.with(node, key, |partition, around| {
            coordinator.settle(Some(&mut PartitionJournal { partition, around }), now)
        });
        // `None` means that the process died, and its outputs are lost.
        let Some(said) = said else { return };
        let markers = self.hand_out(node, &mut seat, said);
        if let Some(process) = &mut self.nodes[node].process {
            process.seats.insert(key, seat);
        }
        for markers in markers {
            self.mark(node, key, markers);
        }
    }

    /// Sends a coordinator's responses, and returns the transaction markers to write.
    fn hand_out(
        &mut self,
        node: usize,
        seat: &mut Seat,
        said: Vec<Said>,
    ) -> Vec<ottla_transactions::Markers> {
        let mut markers = Vec::new();
        for said in said {
            let (token, answer) = match said {
                Said::Notice(notice) => {
                    self.note(format_args!("{} logs: {notice}", node + 1));
                    continue;
                }
                Said::Mark(wanted) => {
                    markers.push(wanted);
                    continue;
                }
                Said::Assign(assign) => {
                    let most = ASSIGN_MS[self.random.index(ASSIGN_MS.len())];
                    let (after, incarnation) = (self.random.between(1, most), self.nodes[node].incarnation);
                    self.post(after, Event::Assigned { node, incarnation, key: seat.key, assign });
                    continue;
                }
                Said::Group { token, response } => {
                    let answer = match response {
                        GroupResponse::Classic(response) => NodeResponse::Group(Box::new(response)),
                        GroupResponse::ConsumerGroupHeartbeat(it) => {
                            NodeResponse::ConsumerGroup(Box::new(it))
                        }
                        GroupResponse::StreamsGroupHeartbeat(it, missing) => {
                            if !missing.is_empty() {
                                let request = CreateTopicsRequest { topics: missing, ..Default::default() };
                                self.administer(Ask::CreateTopics(request));
                            }
                            NodeResponse::StreamsGroup(Box::new(it))
                        }
                        GroupResponse::Share(response) => NodeResponse::ShareGroup(Box::new(response)),
                        other => panic!("SIM: unexpected response {other:?}"),
                    };
                    (token, answer)
                }
                Said::Transaction { token, response } => {
                    (token, NodeResponse::Transaction(Box::new(response)))
                }
                Said::ShareState { token, response } => (token, NodeResponse::ShareState(Box::new(response))),
            };
            let waiting = seat.waiting.remove(&token);
            let (route, asked) =
                waiting.expect("invariant 43 broken: a coordinator responded to a request twice");
            match (&asked, &answer) {
                (Asked::Group(_, request), NodeResponse::Group(response)) => {
                    let epoch = seat.coordinator.leader_epoch();
                    self.rules.coordinator_answers(seat.key, epoch, request, response);
                }
                (Asked::ConsumerGroup(request), NodeResponse::ConsumerGroup(it)) if it.error_code == 0 => {
                    self.rules.consumer_told(seat.key, &request.group_id, &Told::from(&**it));
                }
                (Asked::StreamsGroup(request), NodeResponse::StreamsGroup(it)) if it.error_code == 0 => {
                    self.rules.consumer_told(seat.key, &request.group_id, &Told::from(&**it));
                }
                (Asked::ShareGroup(request), NodeResponse::ShareGroup(response)) => {
                    if let ShareResponse::Heartbeat(_, begin) = &**response {
                        self.begin_shares(node, request, begin);
                    }
                }
                _ => {}
            }
            if route.party != Party::Nobody {
                self.answer(node, route, answer);
            }
        }
        markers
    }

    /// Fetches every group's offsets from the active coordinators, so that they are checked.
    pub(super) fn probe(&mut self) {
        for node in 0..self.nodes.len() {
            let seats = match &self.nodes[node].process {
                Some(process) if process.life.serving && self.nodes[node].held_until <= self.now => process
                    .seats
                    .iter()
                    .filter(|(_, seat)| seat.loading.is_none() && seat.coordinator.shows_groups()),
                _ => continue,
            };
            let seats: Vec<Key> = seats.map(|(key, _)| *key).collect();
            for key in seats {
                for group in 0..self.plan.groups {
                    if self.coordinator_of(group) == key.1 {
                        let group = fetch(&super::members::group_name(group), 0..READ);
                        let request = Request::OffsetFetch { group, require_stable: false };
                        let route = Route { party: Party::Nobody, id: 0, purpose: Purpose::Nothing };
                        self.coordinate(node, route, Some(key), Asked::Group(8, request));
                    }
                }
            }
        }
    }

    /// Returns a group's partition of `__consumer_offsets`.
    pub(super) fn coordinator_of(&self, group: usize) -> i32 {
        ottla_groups::partition_for(&super::members::group_name(group), self.plan.offsets_partitions)
    }
}

/// Builds an OffsetFetch request for these partitions.
pub fn fetch(group: &str, partitions: impl IntoIterator<Item = u8>) -> OffsetFetchRequestGroup {
    let topic = OffsetFetchRequestTopics {
        name: TOPIC.to_owned(),
        partition_indexes: partitions.into_iter().map(i32::from).collect(),
        ..OffsetFetchRequestTopics::default()
    };
    OffsetFetchRequestGroup {
        group_id: group.to_owned(),
        topics: Some(vec![topic]),
        ..OffsetFetchRequestGroup::default()
    }
}
