//! Members of share groups (KIP-932): they read the same partitions together. Each heartbeats, fetches records, and says what
//! came of them: done, for others, for nobody, not yet; or nothing at all.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ottla_groups::share::{ShareRequest, ShareResponse};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use ottla_share::{Acknowledged, Acquired, SharePartitionKey};

use super::ask::{Ask, NodeResponse, Party, Purpose, Route};
use super::consumers::Known;
use super::members::group_name;
use super::shares::Words;
use super::world::{Event, TOPIC, World};

/// How long an answer is waited for. Longer than any message takes.
const PATIENCE_MS: i64 = 3_500;
/// Between heartbeats.
const BEAT_MS: i64 = 500;

/// What a member has asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Doing {
    Beats,
    Fetches(i32),
    Speaks(i32),
}

/// A member.
#[derive(Debug)]
pub struct Sharer {
    group: usize,
    /// It makes its id itself, one for each process.
    id: String,
    processes: u32,
    is_off: bool,
    /// 0 as long as it has to join.
    epoch: i32,
    reads: BTreeSet<i32>,
    /// Records that it has, and of which partition.
    has: VecDeque<(i32, Acquired)>,
    coordinator: Known,
    leaders: BTreeMap<i32, Known>,
    beats_at: i64,
    /// An answer was lost: it says all of itself again, and is told all.
    says_all: bool,
    /// The question on its way: its number, whom, and for what.
    asking: Option<(u64, usize, Doing)>,
    turn: u64,
    /// Times that what it said was stored.
    heard: u64,
}

impl Sharer {
    fn begin(&mut self, index: usize) {
        self.processes += 1;
        self.id = format!("s{index}.{}", self.processes);
        self.is_off = false;
        self.give_up();
    }

    fn give_up(&mut self) {
        self.epoch = 0;
        self.reads.clear();
        self.has.clear();
        self.beats_at = 0;
    }

    fn heartbeat(&self, epoch: i32) -> ShareRequest {
        ShareRequest::Heartbeat(ShareGroupHeartbeatRequest {
            group_id: group_name(self.group),
            member_id: self.id.clone(),
            member_epoch: epoch,
            subscribed_topic_names: (epoch == 0 || self.says_all).then(|| vec![TOPIC.to_owned()]),
            ..Default::default()
        })
    }

    fn follow(&mut self, response: &ShareGroupHeartbeatResponse) {
        (self.epoch, self.says_all) = (response.member_epoch, false);
        if let Some(assignment) = &response.assignment {
            let topics = assignment.topic_partitions.iter();
            self.reads = topics.flat_map(|topic| topic.partitions.iter().copied()).collect();
        }
    }

    /// Somebody did not answer, or is not who it was.
    fn lose(&mut self, doing: Doing) {
        match doing {
            Doing::Beats => {
                self.coordinator.lose();
                self.says_all = true;
            }
            Doing::Fetches(partition) | Doing::Speaks(partition) => {
                self.leaders.entry(partition).or_default().lose();
            }
        }
    }
}

impl World {
    /// Members as the plan has them.
    pub(super) fn begin_sharers(&mut self) {
        for index in 0..self.plan.sharers {
            self.sharers.push(Sharer {
                group: index % self.plan.groups,
                id: String::new(),
                processes: 0,
                is_off: true,
                epoch: 0,
                reads: BTreeSet::new(),
                has: VecDeque::new(),
                coordinator: Known::default(),
                leaders: BTreeMap::new(),
                beats_at: 0,
                says_all: false,
                asking: None,
                turn: 0,
                heard: 0,
            });
            let after = self.random.between(1_800, 4_000);
            self.sharer_next(index, after);
        }
    }

    fn sharer_next(&mut self, sharer: usize, after: i64) {
        self.sharers[sharer].turn += 1;
        let turn = self.sharers[sharer].turn;
        self.post(after, Event::Turn { of: Party::Sharer(sharer), turn });
    }

    /// A member's turn.
    pub(super) fn sharer_turn(&mut self, sharer: usize, turn: u64) {
        if self.sharers[sharer].turn != turn {
            return;
        }
        if let Some((.., doing)) = self.sharers[sharer].asking.take() {
            self.sharers[sharer].lose(doing);
            self.hang_up(Party::Sharer(sharer));
        }
        if self.troubled && self.random.chance(self.plan.churn) && self.sharer_strays(sharer) {
            return self.hang_up(Party::Sharer(sharer));
        }
        if self.sharers[sharer].is_off {
            self.sharers[sharer].begin(sharer);
        }
        let after = match self.sharer_asks(sharer) {
            Some((to, ask, doing)) => {
                let number = self.send(Party::Sharer(sharer), to, ask, Purpose::Nothing);
                self.sharers[sharer].asking = Some((number, to, doing));
                PATIENCE_MS
            }
            None => self.random.between(50, 200),
        };
        self.sharer_next(sharer, after);
    }

    /// What it asks next, and whom; nothing as long as nobody is there, or nothing is to be asked.
    fn sharer_asks(&mut self, sharer: usize) -> Option<(usize, Ask, Doing)> {
        let (topic, offsets, now) = (self.topic?, self.offsets?, self.now);
        let group = self.sharers[sharer].group;
        if self.sharers[sharer].epoch == 0 || self.sharers[sharer].beats_at <= now {
            let index = self.coordinator_of(group);
            // Also now and then: what it has given up may come late, and be answered to nobody.
            let says_all = self.random.chance(200);
            self.sharers[sharer].says_all |= says_all;
            let mut known = std::mem::take(&mut self.sharers[sharer].coordinator);
            let found = self.find(&mut known, (offsets, index));
            let me = &mut self.sharers[sharer];
            me.coordinator = known;
            let request = Box::new(me.heartbeat(me.epoch));
            return Some((found?, Ask::ShareGroup { index, request }, Doing::Beats));
        }
        let speaks = self.random.chance(700);
        let chosen = self.random.index(self.sharers[sharer].reads.len());
        let me = &mut self.sharers[sharer];
        let spoken_of = me.has.front().filter(|_| speaks).copied();
        let partition = match &spoken_of {
            Some((partition, _)) => *partition,
            None => *me.reads.iter().nth(chosen)?,
        };
        let mut known = me.leaders.remove(&partition).unwrap_or_default();
        let found = self.find(&mut known, (topic, partition));
        let me = &mut self.sharers[sharer];
        me.leaders.insert(partition, known);
        let (to, member) = (found?, me.id.clone());
        let of = SharePartitionKey { group_id: group_name(group), topic_id: topic, partition };
        let Some((_, range)) = spoken_of else {
            let most = self.random.between(1, 20);
            return Some((to, Ask::ShareFetch { of, member, most }, Doing::Fetches(partition)));
        };
        me.has.pop_front();
        let count = (range.last - range.first + 1) as usize;
        let types: Vec<i8> = match self.random.index(20) {
            // It forgets them: others get them when its time is over.
            0 => return None,
            1 => vec![2],
            2 => vec![3],
            3 => {
                self.sharers[sharer].has.push_back((partition, range));
                vec![4]
            }
            4..7 => (0..count).map(|_| 1 + self.random.index(3) as i8).collect(),
            _ => vec![1],
        };
        let ranges = vec![Acknowledged { first: range.first, last: range.last, types }];
        let words = Words { member: member.clone(), said_ms: now, ranges: ranges.clone() };
        self.rules.shares.said(&of, &words);
        Some((to, Ask::ShareAcknowledge { of, member, ranges }, Doing::Speaks(partition)))
    }

    /// Something that members do of their own accord; false if it was nothing.
    fn sharer_strays(&mut self, sharer: usize) -> bool {
        let (leaves, is_noticed) = (self.random.chance(400), self.random.chance(700));
        if self.random.chance(300) {
            let after = self.random.between(50, 8_000);
            self.sharer_next(sharer, after);
            return true;
        }
        let me = &mut self.sharers[sharer];
        if me.is_off {
            return false;
        }
        let (group, member) = (group_name(me.group), me.id.clone());
        let request = Box::new(me.heartbeat(-1));
        let coordinator = std::mem::take(&mut me.coordinator);
        (me.is_off, me.epoch) = (true, 0);
        me.give_up();
        if leaves && let Some(to) = coordinator.at() {
            let index = self.coordinator_of(self.sharers[sharer].group);
            self.send(Party::Nobody, to, Ask::ShareGroup { index, request }, Purpose::Nothing);
        }
        if is_noticed {
            // Its connections are gone.
            for node in 0..self.nodes.len() {
                let ask = Ask::ShareLeave { group: group.clone(), member: member.clone() };
                self.send(Party::Nobody, node, ask, Purpose::Nothing);
            }
        }
        self.note(format_args!("sharer {sharer} ends, says so: {leaves}, is noticed: {is_noticed}"));
        let after = self.random.between(1, 5_000);
        self.sharer_next(sharer, after);
        true
    }

    /// An answer to a member.
    pub(super) fn sharer_told(&mut self, sharer: usize, number: u64, answer: NodeResponse) {
        let me = &mut self.sharers[sharer];
        let Some((.., doing)) = me.asking.take_if(|(asked, ..)| *asked == number) else { return };
        let now = self.now;
        let error = match answer {
            NodeResponse::ShareGroup(response) => {
                let ShareResponse::Heartbeat(response, _) = *response else {
                    panic!("SIM: nobody asked for {response:?}")
                };
                if response.error_code == 0 {
                    me.follow(&response);
                    me.beats_at = now + BEAT_MS;
                }
                ErrorCode::from_i16(response.error_code).expect("SIM: an error that is known")
            }
            NodeResponse::Shared(Ok(acquired)) => {
                if let Doing::Fetches(partition) = doing {
                    me.has.extend(acquired.into_iter().map(|range| (partition, range)));
                }
                ErrorCode::None
            }
            NodeResponse::Acknowledged(Ok(())) => {
                me.heard += 1;
                ErrorCode::None
            }
            NodeResponse::Shared(Err(error)) | NodeResponse::Acknowledged(Err(error)) => error,
            _ => ErrorCode::NotCoordinator,
        };
        match error {
            ErrorCode::None | ErrorCode::CoordinatorLoadInProgress => {}
            ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch | ErrorCode::GroupIdNotFound => {
                me.give_up();
            }
            // What it said does not count: its time was over, or who leads now knows nothing of it.
            ErrorCode::InvalidRecordState | ErrorCode::InvalidRequest => {}
            _ => me.lose(doing),
        }
        let after = self.random.between(1, 60);
        self.sharer_next(sharer, after);
    }

    /// Connections to a node broke: whoever waits there need not wait.
    pub(super) fn sharers_lose(&mut self, node: usize) {
        for sharer in 0..self.sharers.len() {
            if let Some((id, to, _)) = self.sharers[sharer].asking
                && to == node
            {
                let after = self.random.between(1, 20);
                let route = Route { party: Party::Sharer(sharer), id, purpose: Purpose::Nothing };
                self.post(after, Event::Answer { route, answer: NodeResponse::Refused });
            }
        }
    }

    /// 35: every member is in the newest epoch of its group, and every partition has readers.
    pub(super) fn sharers_are_whole(&self) -> bool {
        (0..self.plan.groups).all(|group| {
            let members: Vec<&Sharer> = self.sharers.iter().filter(|it| it.group == group).collect();
            let read: BTreeSet<i32> = members.iter().flat_map(|it| it.reads.iter().copied()).collect();
            let reads = |it: &&Sharer| !it.is_off && it.epoch > 0 && it.epoch == members[0].epoch;
            members.is_empty() || (members.iter().all(reads) && read.len() == self.plan.partitions as usize)
        })
    }

    /// How often the members of a group were heard.
    pub(super) fn words_of_sharers(&self, group: usize) -> u64 {
        self.sharers.iter().filter(|it| it.group == group).map(|it| it.heard).sum()
    }

    /// 37: whether every group is through with every record.
    pub fn shares_are_over(&self) -> bool {
        let Some(topic_id) = self.topic.filter(|_| self.plan.sharers > 0) else { return true };
        (0..self.plan.groups).all(|group| {
            (0..self.plan.partitions).all(|partition| {
                let of = SharePartitionKey { group_id: group_name(group), topic_id, partition };
                self.rules.shares.are_over(&of, self.rules.committed_end((topic_id, partition)))
            })
        })
    }
}
