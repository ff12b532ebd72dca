//! Invariants 33, 34 and 49, for consumer and streams groups (KIP-848, KIP-1071).
//!
//! At every log offset a partition has one owner, who may still be revoking it, and a process has each task
//! once. Members receive only stored assignments, only owners commit offsets, and a group's epoch never
//! decreases.

use std::collections::{BTreeMap, BTreeSet};

use ottla_groups::consumer::Change;
use ottla_groups::modern::{self, PartitionEpochs};
use ottla_groups::streams::{Streams, TaskRole};
use ottla_protocol::messages::{ConsumerGroupHeartbeatResponse, StreamsGroupHeartbeatResponse};

use super::hold;
use super::ledger::Commit;

type Partitions = BTreeSet<i32>;

/// A member's active partitions, then its standby and warm-up tasks.
pub type Has = [Partitions; 2];

/// The contents of a heartbeat response.
#[derive(Debug)]
pub struct HeartbeatResult {
    pub member: String,
    pub epoch: i32,
    pub has: Option<Has>,
    /// The warm-up tasks among its inactive tasks.
    pub warmups: Partitions,
}

impl From<&ConsumerGroupHeartbeatResponse> for HeartbeatResult {
    fn from(response: &ConsumerGroupHeartbeatResponse) -> HeartbeatResult {
        let reads = response.assignment.as_ref().map(|assignment| {
            let topics = assignment.topic_partitions.iter();
            topics.flat_map(|topic| topic.partitions.iter().copied()).collect()
        });
        HeartbeatResult {
            member: response.member_id.clone().unwrap_or_default(),
            epoch: response.member_epoch,
            has: reads.map(|reads| [reads, Partitions::new()]),
            warmups: Partitions::new(),
        }
    }
}

impl From<&StreamsGroupHeartbeatResponse> for HeartbeatResult {
    fn from(response: &StreamsGroupHeartbeatResponse) -> HeartbeatResult {
        let roles = [&response.active_tasks, &response.standby_tasks, &response.warmup_tasks];
        let [active, standby, warmups] = roles.map(|tasks| {
            let parts = tasks.as_ref()?.iter();
            Some(parts.flat_map(|part| part.partitions.iter().copied()).collect::<Partitions>())
        });
        let warmups = warmups.unwrap_or_default();
        HeartbeatResult {
            member: response.member_id.clone(),
            epoch: response.member_epoch,
            has: active.zip(standby).map(|(active, standby)| [active, &standby | &warmups]),
            warmups,
        }
    }
}

/// A group record, independent of the group type.
#[derive(Debug)]
pub enum GroupRecord {
    Epoch(Option<i32>),
    /// The process that a member belongs to, or `None` if the member was removed.
    Process(String, Option<String>),
    Has(String, Option<Stored>),
}

/// A member's stored assignment.
#[derive(Debug, Default)]
pub struct Stored {
    epoch: i32,
    assigned: Has,
    /// The partitions pending revocation.
    revoking: Has,
}

fn partitions<P: Ord>(held: &PartitionEpochs<P>, is_meant: impl Fn(&P) -> bool) -> Partitions {
    let of = held.iter().filter(|(place, _)| is_meant(place));
    of.flat_map(|(_, partitions)| partitions.keys().copied()).collect()
}

impl GroupRecord {
    pub fn of_consumers(change: Change) -> Option<GroupRecord> {
        let has = |held: &PartitionEpochs| [partitions(held, |_| true), Partitions::new()];
        match change {
            Change::Group(value) => Some(GroupRecord::Epoch(value.map(|value| value.epoch))),
            Change::Current(member, current) => {
                let stored = current.map(|it| Stored {
                    epoch: it.epoch,
                    assigned: has(&it.assigned),
                    revoking: has(&it.revoking),
                });
                Some(GroupRecord::Has(member, stored))
            }
            _ => None,
        }
    }

    pub fn of_streams(change: modern::Change<Streams>) -> Option<GroupRecord> {
        let has = |held: &PartitionEpochs<(TaskRole, String)>| {
            let active = partitions(held, |(role, _)| *role == TaskRole::Active);
            [active, partitions(held, |(role, _)| *role != TaskRole::Active)]
        };
        match change {
            modern::Change::Group(value) => Some(GroupRecord::Epoch(value.map(|value| value.epoch))),
            modern::Change::Member(member, metadata) => {
                Some(GroupRecord::Process(member, metadata.map(|it| it.process_id)))
            }
            modern::Change::Current(member, current) => {
                let stored = current.map(|it| Stored {
                    epoch: it.epoch,
                    assigned: has(&it.assigned),
                    revoking: has(&it.revoking),
                });
                Some(GroupRecord::Has(member, stored))
            }
            _ => None,
        }
    }
}

/// The groups of one `__consumer_offsets` partition, according to its log.
#[derive(Debug, Default)]
pub struct Consumers {
    epochs: BTreeMap<String, i32>,
    processes: BTreeMap<(String, String), String>,
    /// Each member's partitions, including those pending revocation.
    has: BTreeMap<(String, String), Has>,
    /// The epoch in which each member was last added to its group.
    joined: BTreeMap<(String, String), i32>,
    /// Every assignment that each member has had, with its epoch.
    given: BTreeMap<(String, String), Vec<(i32, Has)>>,
}

impl Consumers {
    /// Applies a committed group record.
    pub fn logged(&mut self, group: String, record: GroupRecord) {
        match record {
            GroupRecord::Epoch(Some(epoch)) => {
                let before = self.epochs.insert(group.clone(), epoch).unwrap_or(0);
                hold!(33, before <= epoch, "{group} fell from epoch {before} to {epoch}");
            }
            GroupRecord::Epoch(None) => drop(self.epochs.remove(&group)),
            GroupRecord::Process(member, Some(process)) => {
                drop(self.processes.insert((group, member), process))
            }
            GroupRecord::Process(member, None) => drop(self.processes.remove(&(group, member))),
            GroupRecord::Has(member, None) => drop(self.has.remove(&(group, member))),
            GroupRecord::Has(member, Some(stored)) => self.gets(group, member, stored),
        }
    }

    fn gets(&mut self, group: String, member: String, stored: Stored) {
        let Stored { epoch, assigned, revoking } = stored;
        let twice: Vec<&i32> = assigned[0].intersection(&assigned[1]).collect();
        hold!(49, twice.is_empty(), "{member} of {group} has {twice:?} and copies of them in {epoch}");
        let has = [0, 1].map(|at| assigned[at].union(&revoking[at]).copied().collect::<Partitions>());
        let place = (group, member);
        let process = self.processes.get(&place);
        for (other, theirs) in self.has.iter().filter(|(other, _)| other.0 == place.0 && **other != place) {
            let both: Vec<&i32> = theirs[0].intersection(&has[0]).collect();
            let (member, group) = (&place.1, &place.0);
            hold!(33, both.is_empty(), "{member} and {} own {both:?} of {group} in {epoch}", other.1);
            if process.is_some() && process == self.processes.get(other) {
                let [all, others] = [&has, theirs].map(|has| &has[0] | &has[1]);
                let both: Vec<&i32> = all.intersection(&others).collect();
                hold!(49, both.is_empty(), "{member} and {} have {both:?} in one process", other.1);
            }
        }
        self.given.entry(place.clone()).or_default().push((epoch, assigned));
        if self.has.insert(place.clone(), has).is_none() {
            self.joined.insert(place, epoch);
        }
    }

    /// Returns true if the group has had this member ever since `epoch`. A late request to join can add a removed member again,
    /// before that member knows of its removal.
    pub fn has_member(&self, group: &str, member: &str, epoch: i32) -> bool {
        let place = (group.to_owned(), member.to_owned());
        self.has.contains_key(&place) && self.joined[&place] <= epoch
    }

    /// Checks that the epoch and assignment sent to a member were stored.
    pub fn told(&self, group: &str, told: &HeartbeatResult) {
        let HeartbeatResult { member, epoch, has, .. } = told;
        if *epoch < 0 {
            return;
        }
        let given = self.given.get(&(group.to_owned(), member.clone()));
        let is_it = |(of, given): &(i32, Has)| of == epoch && has.as_ref().is_none_or(|told| told == given);
        let known = given.is_some_and(|given| given.iter().any(is_it));
        hold!(33, known, "{member} of {group} received epoch {epoch} and {has:?}, but the log has {given:?}");
    }

    /// Checks that an offset commit came from the partition's owner at this point in the log.
    pub fn committed(&self, commit: &Commit) {
        if !self.epochs.contains_key(&commit.group) {
            return;
        }
        let whose = format!("c{}.", commit.by);
        let has = self.has.iter().any(|((group, member), has)| {
            *group == commit.group && member.starts_with(&whose) && has[0].contains(&commit.partition)
        });
        hold!(34, has, "{commit:?} is not from the partition's owner: {:?}", self.has);
    }
}
