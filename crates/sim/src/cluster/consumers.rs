//! Members of groups in which the coordinator says who reads what: consumer groups (KIP-848) and streams groups (KIP-1071). With each
//! heartbeat one learns what it is to read, and of what it is to have a copy; it gives up first what others are to have, asks where to
//! read on, and commits. Some are static; some leave, end or pause.

use std::collections::{BTreeMap, BTreeSet};

use ottla_groups::{Request, Response};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::{ConsumerGroupHeartbeatRequest, StreamsGroupHeartbeatRequest};

use super::ask::{Ask, Key, NodeResponse, Party, Purpose, Route};
use super::members::group_name;
use super::plan::Plan;
use super::rules::consumers::Told;
use super::threads;
use super::world::{Event, TOPIC, World};

/// How long an answer is waited for. Longer than any message takes: what is given up has arrived.
const PATIENCE_MS: i64 = 3_500;
/// The version of OffsetCommit and OffsetFetch that knows members by their epochs.
const VERSION: i16 = 9;

/// Who leads a partition, as far as a client knows.
#[derive(Debug, Default)]
pub struct Known {
    node: Option<usize>,
    /// The newest leader epoch that it was told of: an older one is not believed.
    epoch: i32,
}

impl Known {
    /// Where it was last.
    pub fn at(&self) -> Option<usize> {
        self.node
    }

    /// It is not there any more, or does not answer.
    pub fn lose(&mut self) {
        self.node = None;
    }
}

/// A member.
#[derive(Debug)]
pub struct Consumer {
    group: usize,
    instance: Option<String>,
    /// It makes its id itself, one for each process.
    id: String,
    processes: u32,
    is_off: bool,
    /// 0 as long as it has to join.
    epoch: i32,
    /// What it reads, and where it reads on, once it was told that.
    positions: BTreeMap<i32, Option<i64>>,
    /// Of a streams group: the process that it is a thread of.
    process: Option<String>,
    copies: threads::Copies,
    coordinator: Known,
    /// The question on its way: its number, and whom.
    asking: Option<(u64, usize)>,
    /// Something has changed that only a heartbeat clears up.
    has_to_beat: bool,
    /// An answer was lost: it says all of itself again, and is told all.
    says_all: bool,
    /// Only its newest turn counts.
    turn: u64,
    /// Commits acknowledged.
    committed: u64,
}

impl Consumer {
    /// Another process, which knows nothing.
    fn begin(&mut self, index: usize) {
        self.processes += 1;
        self.id = format!("c{index}.{}", self.processes);
        self.is_off = false;
        self.give_up();
    }

    /// It is no member any more: whatever it reads, others may have by now.
    fn give_up(&mut self) {
        self.epoch = 0;
        self.positions.clear();
        self.copies = threads::Copies::default();
    }

    /// To the coordinator on partition `index`.
    fn heartbeat(&self, plan: &Plan, (index, key): (i32, Key), epoch: i32, tells: bool) -> Ask {
        let joins = epoch == 0 || (epoch > 0 && self.says_all);
        if let Some(process) = &self.process {
            let active = (joins || tells).then(|| self.positions.keys().copied().collect());
            let request = StreamsGroupHeartbeatRequest {
                group_id: group_name(self.group),
                member_id: self.id.clone(),
                instance_id: self.instance.clone(),
                ..threads::heartbeat(plan, process, epoch, active, &self.copies)
            };
            return Ask::StreamsGroup { index, request: Box::new(request) };
        }
        let owned = TopicPartitions { topic_id: key.0, partitions: self.positions.keys().copied().collect() };
        let owned = if self.positions.is_empty() { Vec::new() } else { vec![owned] };
        let request = ConsumerGroupHeartbeatRequest {
            group_id: group_name(self.group),
            member_id: self.id.clone(),
            member_epoch: epoch,
            instance_id: self.instance.clone(),
            rebalance_timeout_ms: if joins { plan.rebalance_ms as i32 } else { -1 },
            subscribed_topic_names: joins.then(|| vec![TOPIC.to_owned()]),
            topic_partitions: (joins || tells).then_some(owned),
            ..Default::default()
        };
        Ask::ConsumerGroup { index, request: Box::new(request) }
    }

    fn commit(&self, topic: Key, number: u64, by: usize) -> Request {
        let partition = |(index, offset): (&i32, &Option<i64>)| OffsetCommitRequestPartition {
            partition_index: *index,
            committed_offset: offset.unwrap_or(0),
            committed_metadata: Some(super::rules::ledger::metadata(number, by)),
            ..Default::default()
        };
        Request::OffsetCommit(OffsetCommitRequest {
            group_id: group_name(self.group),
            generation_id_or_member_epoch: self.epoch,
            member_id: self.id.clone(),
            group_instance_id: self.instance.clone(),
            retention_time_ms: -1,
            topics: vec![OffsetCommitRequestTopic {
                name: TOPIC.to_owned(),
                topic_id: topic.0,
                partitions: self.positions.iter().map(partition).collect(),
            }],
        })
    }

    /// Takes up what a heartbeat was answered. Whether it has something else now.
    fn follow(&mut self, told: Told) -> bool {
        (self.epoch, self.says_all) = (told.epoch, false);
        self.copies.restore();
        let Some([reads, copies]) = told.has else { return false };
        let before = self.positions.len();
        self.positions.retain(|partition, _| reads.contains(partition));
        let changes =
            self.copies.follow(copies, &told.warmups) || self.positions.len() < before.max(reads.len());
        for partition in reads {
            self.positions.entry(partition).or_insert(None);
        }
        changes
    }
}

impl World {
    /// Finds the leader of a partition, as some broker that serves would tell it.
    pub(super) fn find(&mut self, known: &mut Known, key: Key) -> Option<usize> {
        if known.node.is_none() {
            let (leader, epoch) = self.told_leader(key)?;
            if leader >= 0 && epoch >= known.epoch {
                *known = Known { node: Some(leader as usize - 1), epoch };
            }
        }
        known.node
    }

    /// Members as the plan has them.
    pub(super) fn begin_consumers(&mut self) {
        for index in 0..self.plan.consumers {
            let is_static = self.random.chance(400);
            let group = index % self.plan.groups;
            // Two threads have one process.
            let process = || format!("p{group}.{}", index / self.plan.groups / 2);
            self.consumers.push(Consumer {
                group,
                process: (group < self.plan.streams_groups).then(process),
                copies: threads::Copies::default(),
                instance: is_static.then(|| format!("i{index}")),
                id: String::new(),
                processes: 0,
                is_off: true,
                epoch: 0,
                positions: BTreeMap::new(),
                coordinator: Known::default(),
                asking: None,
                has_to_beat: false,
                says_all: false,
                turn: 0,
                committed: 0,
            });
            let after = self.random.between(1_800, 4_000);
            self.consumer_next(index, after);
        }
    }

    fn consumer_next(&mut self, consumer: usize, after: i64) {
        self.consumers[consumer].turn += 1;
        let turn = self.consumers[consumer].turn;
        self.post(after, Event::Turn { of: Party::Consumer(consumer), turn });
    }

    /// A member's turn.
    pub(super) fn consumer_turn(&mut self, consumer: usize, turn: u64) {
        if self.consumers[consumer].turn != turn {
            return;
        }
        if self.consumers[consumer].asking.take().is_some() {
            self.consumers[consumer].coordinator.lose();
            self.consumers[consumer].says_all = true;
            self.hang_up(Party::Consumer(consumer));
        }
        if self.troubled && self.random.chance(self.plan.churn) && self.consumer_strays(consumer) {
            return self.hang_up(Party::Consumer(consumer));
        }
        if self.consumers[consumer].is_off {
            self.consumers[consumer].begin(consumer);
        }
        let (Some(topic), Some(offsets)) = (self.topic, self.offsets) else {
            return self.consumer_next(consumer, 150);
        };
        let index = self.coordinator_of(self.consumers[consumer].group);
        let mut known = std::mem::take(&mut self.consumers[consumer].coordinator);
        let found = self.find(&mut known, (offsets, index));
        self.consumers[consumer].coordinator = known;
        let Some(to) = found else { return self.consumer_next(consumer, 150) };
        let (commits, tells) = (self.writing && self.random.chance(500), self.random.chance(500));
        // Also now and then: what it has given up may come late, and be answered to nobody.
        let says_all = self.random.chance(100);
        let me = &mut self.consumers[consumer];
        me.says_all |= says_all;
        let asks = |request| Ask::Group { index, version: VERSION, request: Box::new(request) };
        let new: Vec<u8> =
            me.positions.iter().filter(|(_, at)| at.is_none()).map(|(index, _)| *index as u8).collect();
        let key = (index, (topic, 0));
        let ask = if me.epoch == 0 || std::mem::take(&mut me.has_to_beat) {
            me.heartbeat(&self.plan, key, me.epoch, true)
        } else if !new.is_empty() {
            let mut group = super::seats::fetch(&group_name(me.group), new);
            (group.member_id, group.member_epoch) = (Some(me.id.clone()), me.epoch);
            asks(Request::OffsetFetch { group, require_stable: false })
        } else if commits && !me.positions.is_empty() {
            me.positions.values_mut().flatten().for_each(|offset| *offset += 1);
            self.numbers += 1;
            asks(me.commit((topic, 0), self.numbers, consumer))
        } else {
            me.heartbeat(&self.plan, key, me.epoch, tells)
        };
        let number = self.send(Party::Consumer(consumer), to, ask, Purpose::Nothing);
        self.consumers[consumer].asking = Some((number, to));
        self.consumer_next(consumer, PATIENCE_MS);
    }

    /// Something that members do of their own accord; false if it was nothing.
    fn consumer_strays(&mut self, consumer: usize) -> bool {
        let after = match self.random.index(4) {
            0 => {
                self.consumers[consumer].is_off = true;
                self.random.between(1, 6_000)
            }
            1 | 2 if self.consumers[consumer].epoch > 0 => {
                let index = self.coordinator_of(self.consumers[consumer].group);
                let me = &self.consumers[consumer];
                // A static member says that it will be back.
                let epoch = if me.instance.is_some() { -2 } else { -1 };
                let key = (self.topic.unwrap_or_default(), 0);
                let ask = me.heartbeat(&self.plan, (index, key), epoch, false);
                if let Some(to) = me.coordinator.node {
                    self.send(Party::Consumer(consumer), to, ask, Purpose::Nothing);
                }
                self.consumers[consumer].is_off = true;
                self.random.between(50, 4_000)
            }
            3 => self.random.between(50, 8_000),
            _ => return false,
        };
        let me = &mut self.consumers[consumer];
        if me.is_off {
            me.give_up();
        }
        let is_off = me.is_off;
        self.note(format_args!("consumer {consumer} pauses, ends: {is_off}"));
        self.consumer_next(consumer, after);
        true
    }

    /// An answer to a member.
    pub(super) fn consumer_told(&mut self, consumer: usize, number: u64, answer: NodeResponse) {
        if self.consumers[consumer].asking.take_if(|(asked, _)| *asked == number).is_none() {
            return;
        }
        let pause = self.random.between(20, 400);
        let me = &mut self.consumers[consumer];
        let (error, changes) = match &answer {
            NodeResponse::ConsumerGroup(response) => {
                (response.error_code, response.error_code == 0 && me.follow(Told::from(&**response)))
            }
            NodeResponse::StreamsGroup(response) => {
                (response.error_code, response.error_code == 0 && me.follow(Told::from(&**response)))
            }
            NodeResponse::Group(response) => match &**response {
                Response::OffsetFetch(response) => {
                    for told in response.topics.iter().flat_map(|topic| &topic.partitions) {
                        if let Some(at) = me.positions.get_mut(&told.partition_index) {
                            *at = Some(told.committed_offset.max(0));
                        }
                    }
                    (response.error_code, false)
                }
                Response::OffsetCommit(response) => {
                    let told = response.topics.iter().flat_map(|topic| &topic.partitions);
                    let error = told.map(|told| told.error_code).find(|code| *code != 0).unwrap_or(0);
                    me.committed += u64::from(error == 0);
                    (error, false)
                }
                other => panic!("SIM: nobody asked for {other:?}"),
            },
            _ => (ErrorCode::NotCoordinator.code(), false),
        };
        let after = match ErrorCode::from_i16(error).expect("SIM: an error that is known") {
            ErrorCode::None if changes => {
                // What it gave up is to be known at once.
                me.has_to_beat = true;
                1
            }
            ErrorCode::None => pause,
            ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch | ErrorCode::GroupIdNotFound => {
                me.give_up();
                1
            }
            // It was away for too long, or so the answer says that told it of a new epoch and was lost.
            ErrorCode::StaleMemberEpoch => {
                me.has_to_beat = true;
                1
            }
            // The process before it is still taken for a member.
            ErrorCode::UnreleasedInstanceId => pause,
            // A request of its own process before it came late.
            ErrorCode::FencedInstanceId => {
                me.give_up();
                me.is_off = true;
                pause
            }
            ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable => {
                me.coordinator.lose();
                pause
            }
            ErrorCode::CoordinatorLoadInProgress => pause,
            other => panic!("SIM: consumer {consumer} is told {other:?}"),
        };
        self.one_reads();
        self.consumer_next(consumer, after);
    }

    /// 33 and 49: no two clients that are members read the same partition, and no process has a task twice. Who was thrown out may not
    /// know it yet.
    fn one_reads(&self) {
        let (mut readers, mut processes) = (BTreeMap::new(), BTreeMap::new());
        for me in self.consumers.iter().filter(|me| !me.positions.is_empty() || !me.copies.all.is_empty()) {
            if !self.rules.is_consumer(&group_name(me.group), &me.id) {
                continue;
            }
            for partition in me.positions.keys() {
                let other = readers.insert((me.group, *partition), &me.id);
                assert!(
                    other.is_none(),
                    "invariant 33 broken: {} and {other:?} read {partition} of group {}",
                    me.id,
                    me.group
                );
            }
            let Some(process) = &me.process else { continue };
            for partition in me.positions.keys().chain(&me.copies.all) {
                let other = processes.insert((process, *partition), &me.id);
                let id = &me.id;
                assert!(
                    other.is_none(),
                    "invariant 49 broken: {id} and {other:?} have {partition} in {process}"
                );
            }
        }
    }

    /// Connections to a node broke: whoever waits there need not wait.
    pub(super) fn consumers_lose(&mut self, node: usize) {
        for consumer in 0..self.consumers.len() {
            if let Some((id, to)) = self.consumers[consumer].asking
                && to == node
            {
                let after = self.random.between(1, 20);
                let route = Route { party: Party::Consumer(consumer), id, purpose: Purpose::Nothing };
                self.post(after, Event::Answer { route, answer: NodeResponse::Refused });
            }
        }
    }

    /// 35: every member is in the newest epoch of its group, and every partition has one reader, and its copies.
    pub(super) fn consumers_are_whole(&self) -> bool {
        (0..self.plan.groups).all(|group| {
            let members: Vec<&Consumer> = self.consumers.iter().filter(|it| it.group == group).collect();
            let mut read: Vec<i32> = members.iter().flat_map(|it| it.positions.keys().copied()).collect();
            read.sort_unstable();
            let reads = members.iter().all(|it| {
                !it.is_off
                    && it.epoch > 0
                    && it.epoch == members[0].epoch
                    && (it.positions.is_empty() || it.committed > 0)
            });
            let processes: BTreeSet<&String> = members.iter().filter_map(|it| it.process.as_ref()).collect();
            let copies = self.plan.copies.min(processes.len().saturating_sub(1));
            let copied: usize = members.iter().map(|it| it.copies.all.len()).sum();
            let all: Vec<i32> = (0..self.plan.partitions).collect();
            members.is_empty() || (reads && read == all && copied == copies * all.len())
        })
    }

    /// Commits acknowledged to the members of a group.
    pub(super) fn commits_of_consumers(&self, group: usize) -> u64 {
        self.consumers.iter().filter(|it| it.group == group).map(|it| it.committed).sum()
    }
}
