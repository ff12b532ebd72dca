//! Coordinator shards: one for each partition of `__consumer_offsets`, `__transaction_state` and
//! `__share_group_state` that a node leads. A shard loads its log in chunks, serves requests, and is unloaded
//! when leadership is lost.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_coordinator::Moment;
use ottla_groups::share::ShareResponse;
use ottla_groups::{Request, Response};
use ottla_metadata::Delta;
use ottla_protocol::messages::CreateTopicsRequest;
use ottla_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};

use super::coordinator::{Coordinator, CoordinatorOutput, CoordinatorRequest, PartitionJournal};
use super::members::READ;
use super::rpc::{Key, NodeRequest, NodeResponse, Party, Purpose, Route};
use super::rules::consumers::HeartbeatResult;
use super::rules::hold;
use super::world::{Event, TOPIC, World};

/// The size of a chunk when loading a log.
const LOAD_BYTES: usize = 2_000;
/// The maximum time to load a chunk, in milliseconds.
const LOAD_MS: i64 = 60;
/// The maximum durations of an offloaded assignment: negligible, about one heartbeat, or long enough for the
/// coordinator to move.
const ASSIGN_MS: [i64; 3] = [20, 500, 2_500];

/// A coordinator shard on a node, with its pending requests.
pub struct ShardSlot {
    coordinator: Coordinator,
    key: Key,
    /// Distinguishes this shard from earlier ones on the same partition.
    number: u64,
    /// While loading: the next offset to read, and the log end offset when leadership began.
    loading: Option<(i64, i64)>,
    tokens: u64,
    waiting: BTreeMap<u64, (Route, CoordinatorRequest)>,
}

impl World {
    fn moment(&self, node: usize) -> Moment {
        let time = self.nodes[node].time(self.now);
        Moment { running_ms: time.monotonic, wall_ms: time.wall }
    }

    fn slot(&mut self, node: usize, key: Key) -> Option<&mut ShardSlot> {
        self.nodes[node].process.as_mut()?.shards.get_mut(&key)
    }

    /// Starts loading a shard, or updates its epoch, when the node becomes leader of its partition.
    pub(super) fn load_shard(&mut self, node: usize, key: Key, epoch: i32) {
        if let Some(slot) = self.slot(node, key).filter(|slot| slot.coordinator.has_remained_leader(epoch)) {
            slot.coordinator.set_leader_epoch(epoch);
            return self.process_shard_effects(node, key);
        }
        self.unload_shard(node, key);
        let number = self.random.bits();
        let Some(process) = &mut self.nodes[node].process else { return };
        let Some(partition) = process.partitions.get(&key) else { return };
        let coordinator = Coordinator::new(&partition.topic, &self.plan, &process.image, epoch);
        let loading = partition.replica.load_range();
        let slot = ShardSlot { coordinator, key, number, loading, tokens: 0, waiting: BTreeMap::new() };
        process.shards.insert(key, slot);
        self.read_on(node, key, number);
    }

    /// Notifies a node's group coordinators of changed topics.
    pub(super) fn configure_shards(&mut self, node: usize, delta: &Delta) {
        let (changes, image) = (delta.changes(), delta.after());
        if !self.plan.shows_topics() || changes.topics.is_empty() {
            return;
        }
        let gone = changes.deleted_topics().map(|topic| topic.name.clone());
        let there = changes.topics.keys().filter_map(|id| image.topics.by_id(*id));
        let changed: BTreeSet<Arc<str>> = gone.chain(there.map(|topic| topic.name.clone())).collect();
        let World { nodes, plan, .. } = self;
        for slot in nodes[node].process.iter_mut().flat_map(|process| process.shards.values_mut()) {
            slot.coordinator.configure(plan, image, &changed);
        }
    }

    fn read_on(&mut self, node: usize, key: Key, slot: u64) {
        let incarnation = self.nodes[node].incarnation;
        let after = self.random.between(1, LOAD_MS);
        self.post(after, Event::Load { node, incarnation, key, slot });
    }

    /// Unloads a shard, if the node has it, and fails its pending requests.
    pub(super) fn unload_shard(&mut self, node: usize, key: Key) {
        let now = self.moment(node);
        let slot = self.nodes[node].process.as_mut().and_then(|it| it.shards.remove(&key));
        let Some(mut slot) = slot else { return };
        self.note(format_args!("{} no longer coordinates -{}", node + 1, key.1));
        slot.coordinator.unload(now);
        let outputs = slot.coordinator.settle(None, now);
        self.hand_out(node, &mut slot, outputs);
    }

    /// Unloads all shards of a stopping process.
    pub(super) fn unload_shards(&mut self, node: usize) {
        let shards =
            self.nodes[node].process.as_ref().map(|it| it.shards.keys().copied().collect::<Vec<_>>());
        for key in shards.unwrap_or_default() {
            self.unload_shard(node, key);
        }
    }

    /// Loads the next chunk of a shard's log.
    pub(super) fn load_chunk(&mut self, node: usize, key: Key, number: u64) {
        let Some(process) = &mut self.nodes[node].process else { return };
        let Some(slot) = process.shards.get_mut(&key).filter(|slot| slot.number == number) else { return };
        let (Some((at, end)), Some(partition)) = (slot.loading, process.partitions.get(&key)) else {
            return;
        };
        if at < end {
            let read = partition.replica.read_for_load(at, LOAD_BYTES);
            let read = read.expect("invariant 17 broken: a loading shard's log is closed");
            let next = match read.map_err(anyhow::Error::from).and_then(|slice| Ok(slice.to_vec()?)) {
                Ok(bytes) if bytes.is_empty() => Ok(end),
                Ok(bytes) => slot.coordinator.read(&bytes, at),
                // The power can fail in a call whose error does not stop the node.
                Err(error) if partition.is_sound() => return self.failed(node, &format!("{error:#}")),
                Err(error) => Err(error.to_string()),
            };
            let Ok(next) = next else {
                hold!(34, !partition.is_sound(), "a coordinator cannot read its log: {next:?}");
                partition.log().suspect(at);
                let epoch = slot.coordinator.leader_epoch();
                self.unload_shard(node, key);
                return self.load_shard(node, key, epoch);
            };
            slot.loading = Some((next, end));
            return self.read_on(node, key, number);
        }
        slot.loading = None;
        slot.coordinator.loaded();
        let epoch = slot.coordinator.leader_epoch();
        self.note(format_args!("{} coordinates -{} in {epoch}, has read to {end}", node + 1, key.1));
        self.process_shard_effects(node, key);
    }

    /// Handles a coordinator request.
    pub(super) fn coordinate(
        &mut self,
        node: usize,
        route: Route,
        key: Option<Key>,
        asked: CoordinatorRequest,
    ) {
        let now = self.moment(node);
        let mut fresh = (0, 0);
        if let CoordinatorRequest::Group(_, Request::JoinGroup { .. }) = &asked {
            fresh = (self.random.bits(), self.random.bits());
        }
        let serves = self.nodes[node].process.as_ref().is_some_and(|it| it.lifecycle.serving);
        let next_id = self.producer_ids + 1;
        if let Some(key) = key {
            self.hear(node, route.party, key, &asked);
        }
        let connection = match route.party {
            Party::Consumer(consumer) => Some(self.consumers[consumer].connection_of(route.id)),
            _ => None,
        };
        let Some(slot) = key.filter(|_| serves).and_then(|key| self.slot(node, key)) else {
            return self.answer(node, route, NodeResponse::NotCoordinator);
        };
        slot.tokens += 1;
        let token = slot.tokens;
        let name = match route.party {
            Party::Member(member) => format!("m{member}"),
            Party::Consumer(consumer) => format!("c{consumer}"),
            Party::Sharer(sharer) => format!("s{sharer}"),
            _ => String::new(),
        };
        if let (Some(connection), Coordinator::Groups(driver)) = (connection, &mut slot.coordinator) {
            driver.shard_mut().on_connection(connection);
        }
        slot.waiting.insert(token, (route, asked.clone()));
        let mut stocked = false;
        if let Coordinator::Transactions(driver) = &mut slot.coordinator
            && driver.shard().lacks_producer_id()
        {
            driver.shard_mut().add_producer_id(next_id);
            stocked = true;
        }
        slot.coordinator.handle(now, &name, token, asked, fresh);
        let key = slot.key;
        self.producer_ids += i64::from(stocked);
        self.process_shard_effects(node, key);
    }

    /// Fires the expired timers of a node's coordinators.
    pub(super) fn tick_shards(&mut self, node: usize) {
        let now = self.moment(node);
        let Some(process) = &mut self.nodes[node].process else { return };
        let mut due = Vec::new();
        for (key, slot) in &mut process.shards {
            if slot.coordinator.next_deadline().is_some_and(|deadline| deadline <= now.running_ms) {
                slot.coordinator.tick(now);
                due.push(*key);
            }
        }
        for key in due {
            self.process_shard_effects(node, key);
        }
    }

    /// Resumes a coordinator that waits for its partition's high watermark.
    pub(super) fn resume_shard(&mut self, node: usize, key: Key) {
        if self.slot(node, key).is_some_and(|slot| slot.coordinator.waits()) {
            self.process_shard_effects(node, key);
        }
    }

    /// Applies an action to a partition's transaction coordinator, if it is still on this node.
    pub(super) fn with_transaction_shard(
        &mut self,
        node: usize,
        key: Key,
        act: impl FnOnce(&mut ottla_transactions::Shard, Moment),
    ) {
        let now = self.moment(node);
        let Some(slot) = self.slot(node, key) else { return };
        let Coordinator::Transactions(driver) = &mut slot.coordinator else { return };
        act(driver.shard_mut(), now);
        self.process_shard_effects(node, key);
    }

    /// Applies an action to a partition's group coordinator, if it is on this node.
    pub(super) fn with_group_shard(
        &mut self,
        node: usize,
        key: Key,
        act: impl FnOnce(&mut ottla_groups::Shard, i64),
    ) {
        let now = self.moment(node);
        let Some(slot) = self.slot(node, key) else { return };
        let Coordinator::Groups(driver) = &mut slot.coordinator else { return };
        act(driver.shard_mut().at(now), now.running_ms);
        self.process_shard_effects(node, key);
    }

    /// Processes a coordinator's effects.
    fn process_shard_effects(&mut self, node: usize, key: Key) {
        let now = self.moment(node);
        // The shard is taken out of the map meanwhile, because its appends re-enter through `resume_shard`.
        let slot = self.nodes[node].process.as_mut().and_then(|it| it.shards.remove(&key));
        let Some(mut slot) = slot else { return };
        let coordinator = &mut slot.coordinator;
        let outputs = self.with(node, key, |partition, around| {
            coordinator.settle(Some(&mut PartitionJournal { partition, around }), now)
        });
        // `None` means that the process died, and its outputs are lost.
        let Some(outputs) = outputs else { return };
        let markers = self.hand_out(node, &mut slot, outputs);
        if let Some(process) = &mut self.nodes[node].process {
            process.shards.insert(key, slot);
        }
        for markers in markers {
            self.mark(node, key, markers);
        }
    }

    /// Sends a coordinator's responses, and returns the transaction markers to write.
    fn hand_out(
        &mut self,
        node: usize,
        slot: &mut ShardSlot,
        outputs: Vec<CoordinatorOutput>,
    ) -> Vec<ottla_transactions::Markers> {
        let mut markers = Vec::new();
        for output in outputs {
            let (token, answer) = match output {
                CoordinatorOutput::Notice(notice) => {
                    self.note(format_args!("{} logs: {notice}", node + 1));
                    continue;
                }
                CoordinatorOutput::Mark(wanted) => {
                    markers.push(wanted);
                    continue;
                }
                CoordinatorOutput::Assign(assign) => {
                    let most = ASSIGN_MS[self.random.index(ASSIGN_MS.len())];
                    let (after, incarnation) = (self.random.between(1, most), self.nodes[node].incarnation);
                    self.post(after, Event::Assigned { node, incarnation, key: slot.key, assign });
                    continue;
                }
                CoordinatorOutput::Group { token, response } => {
                    let answer = match response {
                        Response::ConsumerGroupHeartbeat(it) => NodeResponse::ConsumerGroup(Box::new(it)),
                        Response::StreamsGroupHeartbeat(it, missing) => {
                            if !missing.is_empty() {
                                let request = CreateTopicsRequest { topics: missing, ..Default::default() };
                                self.administer(NodeRequest::CreateTopics(request));
                            }
                            NodeResponse::StreamsGroup(Box::new(it))
                        }
                        Response::Share(response) => NodeResponse::ShareGroup(Box::new(response)),
                        response => NodeResponse::Group(Box::new(response)),
                    };
                    (token, answer)
                }
                CoordinatorOutput::Transaction { token, response } => {
                    (token, NodeResponse::Transaction(Box::new(response)))
                }
                CoordinatorOutput::ShareState { token, response } => {
                    (token, NodeResponse::ShareState(Box::new(response)))
                }
            };
            let waiting = slot.waiting.remove(&token);
            let (route, asked) =
                waiting.expect("invariant 43 broken: a coordinator responded to a request twice");
            match (&asked, &answer) {
                (CoordinatorRequest::Group(_, request), NodeResponse::Group(response)) => {
                    let epoch = slot.coordinator.leader_epoch();
                    self.rules.coordinator_answers(slot.key, epoch, request, response);
                }
                (CoordinatorRequest::ConsumerGroup(request), NodeResponse::ConsumerGroup(it))
                    if it.error_code == 0 =>
                {
                    self.rules.handle_consumer_response(
                        slot.key,
                        &request.group_id,
                        &HeartbeatResult::from(&**it),
                    );
                }
                (CoordinatorRequest::StreamsGroup(request), NodeResponse::StreamsGroup(it))
                    if it.error_code == 0 =>
                {
                    self.rules.handle_consumer_response(
                        slot.key,
                        &request.group_id,
                        &HeartbeatResult::from(&**it),
                    );
                }
                (CoordinatorRequest::ShareGroup(request), NodeResponse::ShareGroup(response)) => {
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
            let shards = match &self.nodes[node].process {
                Some(process) if process.lifecycle.serving && self.nodes[node].held_until <= self.now => {
                    process
                        .shards
                        .iter()
                        .filter(|(_, slot)| slot.loading.is_none() && slot.coordinator.shows_groups())
                }
                _ => continue,
            };
            let shards: Vec<Key> = shards.map(|(key, _)| *key).collect();
            for key in shards {
                for group in 0..self.plan.groups {
                    if self.coordinator_of(group) == key.1 {
                        let group = fetch(&super::members::group_name(group), 0..READ);
                        let request = Request::OffsetFetch { group, require_stable: false };
                        let route = Route { party: Party::Nobody, id: 0, purpose: Purpose::Nothing };
                        self.coordinate(node, route, Some(key), CoordinatorRequest::Group(8, request));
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
