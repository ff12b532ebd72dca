//! The state of a classic group: members, generation and join rules (Kafka's `ClassicGroup`). The shard
//! handles its timers, records and responses.

mod generation;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::member::{Member, PendingJoin, Protocol};
use crate::subscription;

/// The state of a classic group (Kafka's `ClassicGroupState`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    /// No members; offsets only.
    Empty,
    /// Members are joining; JoinGroup responses are delayed.
    PreparingRebalance,
    /// The generation has started; SyncGroup responses wait for the leader's assignment.
    CompletingRebalance,
    /// Every member has its assignment or can fetch it.
    Stable,
}

impl State {
    /// Returns the state name used in ListGroups and DescribeGroups.
    pub(crate) fn name(self) -> &'static str {
        match self {
            State::Empty => "Empty",
            State::PreparingRebalance => "PreparingRebalance",
            State::CompletingRebalance => "CompletingRebalance",
            State::Stable => "Stable",
        }
    }

    fn may_become(self, next: State) -> bool {
        use State::*;
        match next {
            Empty | CompletingRebalance => self == PreparingRebalance,
            PreparingRebalance => self != PreparingRebalance,
            Stable => self == CompletingRebalance,
        }
    }
}

/// The action to take when a group's join timer fires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum JoinTimer {
    /// The join phase ends.
    Complete,
    /// The initial rebalance delay has elapsed. It is extended while members keep joining and time remains.
    Initial { delay_ms: i32, remaining_ms: i32 },
}

#[derive(Debug, Clone)]
pub(crate) struct Classic {
    pub(crate) id: Arc<str>,
    /// Distinguishes this group from earlier ones with the same id when an append completes.
    pub(crate) incarnation: u64,
    /// The number of in-flight writes for this group.
    pub(crate) in_flight_writes: u32,
    pub(crate) state: State,
    pub(crate) previous: State,
    pub(crate) state_since_ms: Option<i64>,
    pub(crate) protocol_type: Option<String>,
    pub(crate) protocol_name: Option<String>,
    pub(crate) generation: i32,
    pub(crate) leader: Option<Arc<str>>,
    /// The union of the members' subscriptions, or `None` if it is unknown.
    pub(crate) subscribed: Option<BTreeSet<String>>,
    /// Pending members (sent MEMBER_ID_REQUIRED and not yet rejoined), with their session timeouts.
    pub(crate) pending: BTreeMap<Arc<str>, i32>,
    /// Members of the generation that have not synced yet.
    pub(crate) unsynced: BTreeSet<Arc<str>>,
    /// Whether a member joined during the initial rebalance delay.
    pub(crate) prolong_initial_delay: bool,
    pub(crate) join_timer: JoinTimer,
    /// Whether the leader's assignment is being written to the log.
    pub(crate) is_assigning: bool,
    members: BTreeMap<Arc<str>, Member>,
    statics: BTreeMap<Arc<str>, Arc<str>>,
    supporters: BTreeMap<String, usize>,
    joining: usize,
}

impl Classic {
    /// An empty group without a protocol.
    pub(crate) fn new(id: Arc<str>, incarnation: u64, wall_ms: i64) -> Classic {
        Classic {
            id,
            incarnation,
            in_flight_writes: 0,
            state: State::Empty,
            previous: State::Empty,
            state_since_ms: Some(wall_ms),
            protocol_type: None,
            protocol_name: None,
            generation: 0,
            leader: None,
            subscribed: None,
            pending: BTreeMap::new(),
            unsynced: BTreeSet::new(),
            prolong_initial_delay: false,
            join_timer: JoinTimer::Complete,
            is_assigning: false,
            members: BTreeMap::new(),
            statics: BTreeMap::new(),
            supporters: BTreeMap::new(),
            joining: 0,
        }
    }

    pub(crate) fn member(&self, id: &str) -> Option<&Member> {
        self.members.get(id)
    }

    /// Returns a member that must exist.
    pub(crate) fn expect_member(&mut self, id: &str) -> &mut Member {
        match self.members.get_mut(id) {
            Some(member) => member,
            None => panic!("GROUPS-6 {id} was checked to be a member"),
        }
    }

    /// The members, by id.
    pub(crate) fn members(&self) -> impl Iterator<Item = &Member> {
        self.members.values()
    }

    /// The ids of all members.
    pub(crate) fn member_ids(&self) -> Vec<Arc<str>> {
        self.members.keys().cloned().collect()
    }

    pub(crate) fn member_count(&self) -> usize {
        self.members.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.state == State::Empty
    }

    /// Returns the number of members awaiting a JoinGroup response.
    pub(crate) fn joining(&self) -> usize {
        self.joining
    }

    pub(crate) fn is_leader(&self, id: &str) -> bool {
        self.leader.as_deref() == Some(id)
    }

    pub(crate) fn static_member(&self, instance: &str) -> Option<&Arc<str>> {
        self.statics.get(instance)
    }

    /// Returns whether this is a simple group, which has only committed offsets and was never joined.
    pub(crate) fn is_simple(&self) -> bool {
        self.protocol_type.is_none() && self.is_empty() && self.pending.is_empty()
    }

    pub(crate) fn is_of_consumers(&self) -> bool {
        self.protocol_type.as_deref() == Some(subscription::CONSUMER)
    }

    pub(crate) fn everyone_joined(&self) -> bool {
        self.members.len() == self.joining && self.pending.is_empty()
    }

    /// Returns the largest rebalance timeout of any member.
    pub(crate) fn rebalance_timeout_ms(&self) -> i32 {
        self.members.values().map(|member| member.rebalance_timeout_ms).max().unwrap_or(0).max(0)
    }

    pub(crate) fn transition(&mut self, next: State, wall_ms: i64) {
        assert!(
            self.state.may_become(next),
            "GROUPS-7 group {} cannot go from {:?} to {next:?}",
            self.id,
            self.state
        );
        self.previous = self.state;
        self.state = next;
        self.state_since_ms = Some(wall_ms);
    }

    fn count(&mut self, protocols: &[Protocol], by: isize) {
        for protocol in protocols {
            let supporters = self.supporters.entry(protocol.name.clone()).or_default();
            *supporters =
                supporters.checked_add_signed(by).expect("GROUPS-8 supporters are counted once each");
            if *supporters == 0 {
                self.supporters.remove(&protocol.name);
            }
        }
    }

    fn supporters(&self, protocol: &str) -> usize {
        self.supporters.get(protocol).copied().unwrap_or(0)
    }

    /// Returns whether a member can join: it needs the group's protocol type and one protocol that all
    /// members support. An empty group accepts any type.
    pub(crate) fn accepts(&self, protocol_type: &str, protocols: &[Protocol]) -> bool {
        if self.is_empty() {
            return !protocol_type.is_empty() && !protocols.is_empty();
        }
        self.protocol_type.as_deref() == Some(protocol_type)
            && protocols.iter().any(|protocol| self.supporters(&protocol.name) == self.members.len())
    }

    /// Adds a member. The first one sets the protocol type and becomes the leader.
    pub(crate) fn add(&mut self, member: Member, protocol_type: &str) {
        assert!(!self.members.contains_key(&member.id), "GROUPS-9 member {} is added once", member.id);
        if let Some(instance) = &member.instance {
            let known = self.statics.insert(instance.clone(), member.id.clone());
            assert!(known.is_none(), "GROUPS-10 instance {instance} belongs to one member");
        }
        if self.members.is_empty() {
            self.protocol_type = Some(protocol_type.to_owned());
        }
        self.leader.get_or_insert_with(|| member.id.clone());
        self.count(&member.protocols, 1);
        self.joining += usize::from(member.joining.is_some());
        self.pending.remove(&member.id);
        self.members.insert(member.id.clone(), member);
    }

    /// Removes a member or pending member, electing a new leader if necessary. The caller must complete the
    /// returned member's pending requests.
    pub(crate) fn remove(&mut self, id: &str) -> Option<Member> {
        let removed = self.members.remove(id);
        if let Some(member) = &removed {
            self.count(&member.protocols, -1);
            self.joining -= usize::from(member.joining.is_some());
            if let Some(instance) = &member.instance {
                self.statics.remove(instance);
            }
        }
        if self.is_leader(id) {
            self.leader = self.members.keys().next().cloned();
        }
        self.pending.remove(id);
        self.unsynced.remove(id);
        removed
    }

    /// Replaces a static member's id `old` with `new`. Returns its pending JoinGroup and SyncGroup, which the
    /// caller must fence.
    pub(crate) fn rename(&mut self, old: &str, new: &Arc<str>) -> (Option<PendingJoin>, Option<u64>) {
        let pending_join = self.take_join(old);
        let mut member = self.members.remove(old).expect("GROUPS-11 a static member is a member");
        let syncing = member.syncing.take();
        member.id = new.clone();
        member.is_new = false;
        let instance = member.instance.clone().expect("GROUPS-12 only static members change their id");
        self.statics.insert(instance, new.clone());
        if self.is_leader(old) {
            self.leader = Some(new.clone());
        }
        if self.unsynced.remove(old) {
            self.unsynced.insert(new.clone());
        }
        self.members.insert(new.clone(), member);
        (pending_join, syncing)
    }

    /// Updates the protocols and timeouts of a (re)joining member.
    pub(crate) fn update(&mut self, id: &str, protocols: Vec<Protocol>, rebalance_ms: i32, session_ms: i32) {
        self.count(&protocols, 1);
        let member = self.expect_member(id);
        let old = std::mem::replace(&mut member.protocols, protocols);
        member.rebalance_timeout_ms = rebalance_ms;
        member.session_timeout_ms = session_ms;
        self.count(&old, -1);
    }

    /// Stores a member's pending JoinGroup and returns the one it replaces.
    pub(crate) fn store_pending_join(&mut self, id: &str, join: PendingJoin) -> Option<PendingJoin> {
        let earlier = self.expect_member(id).joining.replace(join);
        self.joining += usize::from(earlier.is_none());
        earlier
    }

    /// Takes a member's pending JoinGroup in order to complete it.
    pub(crate) fn take_join(&mut self, id: &str) -> Option<PendingJoin> {
        let join = self.members.get_mut(id)?.joining.take();
        self.joining -= usize::from(join.is_some());
        join
    }

    /// Ensures that the leader is a member that has rejoined. Returns false if no member has.
    pub(crate) fn elect_joined_leader(&mut self) -> bool {
        let has_joined = |id: &Arc<str>| self.members.get(id).is_some_and(|leader| leader.joining.is_some());
        if self.leader.as_ref().is_some_and(has_joined) {
            return true;
        }
        let joined = self.members.values().find(|member| member.joining.is_some());
        match joined {
            Some(member) => {
                self.leader = Some(member.id.clone());
                true
            }
            None => false,
        }
    }
}
