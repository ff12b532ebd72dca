//! The client's side of an incremental fetch session (KIP-227), in which idle partitions cost nothing.
//!
//! A broker may decline a session: its cache may be full, and Ottla gives consumers none if it has an authorizer. Most requests
//! then have only the active partitions, and all partitions are swept from time to time.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use ottla_import::PartitionId;
use ottla_protocol::messages::FetchRequest;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use ottla_protocol::messages::fetch_response::FetchableTopicResponse;
use tokio::time::Instant;
use uuid::Uuid;

use super::state::Wanted;

const PARTITION_BYTES: i32 = 2 << 20;
/// The epoch of a request that wants no session.
pub(super) const SESSIONLESS: i32 = -1;
/// The time between sweeps, for each partition. It adds to the lag of a partition that was idle.
const SWEEP_PER_PARTITION: Duration = Duration::from_micros(25);
/// How long a partition counts as active after its last records.
const ACTIVE_FOR: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Session {
    id: i32,
    /// 0 makes the next request a full one, which replaces the broker's session.
    epoch: i32,
    partitions: BTreeMap<PartitionId, Wanted>,
    names: BTreeMap<Uuid, Arc<str>>,
    changed: BTreeSet<PartitionId>,
    forgotten: BTreeMap<PartitionId, Uuid>,
    has_additions: bool,
    /// A full request begins after this partition. In a session, the broker rotates the partitions itself.
    last_served: Option<PartitionId>,
    is_declined: bool,
    swept_at: Option<Instant>,
    /// Without a session, the partitions that have had records lately, and when.
    active: BTreeMap<PartitionId, Instant>,
}

impl Session {
    pub(super) fn partitions(&self) -> &BTreeMap<PartitionId, Wanted> {
        &self.partitions
    }

    /// Returns whether the next response reports on a partition for the first time.
    pub(super) fn has_additions(&self) -> bool {
        self.has_additions
    }

    /// Adds, updates or removes a partition.
    pub(super) fn set(&mut self, id: &PartitionId, wanted: Option<Wanted>) {
        let Some(wanted) = wanted else {
            if let Some(old) = self.partitions.remove(id) {
                self.changed.remove(id);
                self.forgotten.insert(id.clone(), old.topic_id);
            }
            return;
        };
        let old = self.partitions.insert(id.clone(), wanted);
        if old == Some(wanted) {
            return;
        }
        self.changed.insert(id.clone());
        if old.is_none_or(|old| old.token != wanted.token) {
            self.names.insert(wanted.topic_id, id.topic.clone());
            self.has_additions = true;
            // Only a response that has the partition validates its position, and a broker omits one that it has reported before.
            if old.is_some() || self.forgotten.contains_key(id) {
                self.reset();
            }
        }
    }

    /// Makes the next request a full one.
    pub(super) fn reset(&mut self) {
        self.epoch = 0;
    }

    pub(super) fn served(&mut self, id: PartitionId) {
        self.last_served = Some(id);
    }

    /// Records that the partition has records after its position.
    pub(super) fn activate(&mut self, id: &PartitionId, now: Instant) {
        if self.is_declined {
            self.active.insert(id.clone(), now);
        }
    }

    /// Returns whether a request of only the active partitions will do.
    fn may_narrow(&mut self, now: Instant) -> bool {
        self.active.retain(|id, at| now - *at < ACTIVE_FOR && self.partitions.contains_key(id));
        let between_sweeps = SWEEP_PER_PARTITION * self.partitions.len() as u32;
        self.is_declined
            && !self.has_additions
            && !self.active.is_empty()
            && self.swept_at.is_some_and(|at| now - at < between_sweeps)
    }

    /// Returns the name of a topic in a response.
    pub(super) fn name(&self, topic: &FetchableTopicResponse) -> Option<Arc<str>> {
        if topic.topic.is_empty() {
            self.names.get(&topic.topic_id).cloned()
        } else {
            Some(topic.topic.as_str().into())
        }
    }

    /// Returns the next request. Call [`Session::advance`] or [`Session::reset`] afterwards.
    pub(super) fn request(&mut self, now: Instant) -> FetchRequest {
        let mut request =
            FetchRequest { session_id: self.id, session_epoch: self.epoch, ..Default::default() };
        let (changed, forgotten) = (std::mem::take(&mut self.changed), std::mem::take(&mut self.forgotten));
        if self.may_narrow(now) {
            request.session_epoch = SESSIONLESS;
            let (before, after): (Vec<_>, Vec<_>) =
                self.active.keys().partition(|id| Some(*id) <= self.last_served.as_ref());
            after.into_iter().chain(before).for_each(|id| add(&mut request.topics, id, &self.partitions[id]));
            return request;
        }
        (self.has_additions, self.swept_at) = (false, Some(now));
        if self.epoch == 0 || !forgotten.is_empty() {
            self.names.clear();
            self.names.extend(self.partitions.iter().map(|(id, it)| (it.topic_id, id.topic.clone())));
        }
        if self.epoch == 0 {
            let last = self.last_served.as_ref();
            let after =
                self.partitions.range((last.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
            let before = self.partitions.iter().take_while(|(id, _)| Some(*id) <= last);
            after.chain(before).for_each(|(id, wanted)| add(&mut request.topics, id, wanted));
            return request;
        }
        changed.iter().for_each(|id| add(&mut request.topics, id, &self.partitions[id]));
        for (id, topic_id) in forgotten {
            match request.forgotten_topics_data.last_mut().filter(|last| last.topic_id == topic_id) {
                Some(last) => last.partitions.push(id.index),
                None => request.forgotten_topics_data.push(ForgottenTopic {
                    topic: id.topic.to_string(),
                    topic_id,
                    partitions: vec![id.index],
                }),
            }
        }
        request
    }

    /// Applies the session ID of a successful response. It is 0 if the broker has no room for a session.
    pub(super) fn advance(&mut self, id: i32) {
        self.epoch = if id == 0 { 0 } else { self.epoch.checked_add(1).unwrap_or(1) };
        (self.id, self.is_declined) = (id, id == 0);
    }
}

fn add(topics: &mut Vec<FetchTopic>, id: &PartitionId, wanted: &Wanted) {
    let partition = FetchPartition {
        partition: id.index,
        current_leader_epoch: wanted.leader_epoch,
        fetch_offset: wanted.position.offset,
        last_fetched_epoch: wanted.position.last_epoch.unwrap_or(-1),
        partition_max_bytes: PARTITION_BYTES,
        ..Default::default()
    };
    match topics.last_mut().filter(|last| last.topic_id == wanted.topic_id) {
        Some(last) => last.partitions.push(partition),
        None => topics.push(FetchTopic {
            topic: id.topic.to_string(),
            topic_id: wanted.topic_id,
            partitions: vec![partition],
        }),
    }
}

#[cfg(test)]
mod tests {
    use ottla_import::Position;

    use super::*;

    fn set(session: &mut Session, index: i32, offset: i64, token: u64) {
        let position = Position { offset, last_epoch: None };
        let wanted = Wanted { topic_id: Uuid::from_u128(1), leader_epoch: 0, position, token };
        session.set(&PartitionId::new("t", index), Some(wanted));
    }

    /// Returns the next request's epoch, partitions and forgotten partitions.
    fn exchange(session: &mut Session, id: i32) -> (i32, Vec<i32>, Vec<i32>) {
        exchange_at(session, id, Instant::now())
    }

    fn exchange_at(session: &mut Session, id: i32, now: Instant) -> (i32, Vec<i32>, Vec<i32>) {
        let request = session.request(now);
        session.advance(id);
        let partitions = request.topics.iter().flat_map(|it| &it.partitions).map(|it| it.partition);
        let forgotten = request.forgotten_topics_data.iter().flat_map(|it| it.partitions.clone());
        (request.session_epoch, partitions.collect(), forgotten.collect())
    }

    #[test]
    fn only_changes_are_sent_until_a_position_must_be_validated() {
        let mut session = Session::default();
        (0..3).for_each(|index| set(&mut session, index, 0, 1));
        assert_eq!(exchange(&mut session, 7), (0, vec![0, 1, 2], vec![]));
        set(&mut session, 0, 0, 1);
        set(&mut session, 1, 5, 1);
        session.set(&PartitionId::new("t", 2), None);
        assert_eq!(exchange(&mut session, 7), (1, vec![1], vec![2]));
        set(&mut session, 2, 0, 2);
        assert_eq!(exchange(&mut session, 7), (2, vec![2], vec![]));
        set(&mut session, 1, 5, 3);
        assert_eq!(exchange(&mut session, 8), (0, vec![0, 1, 2], vec![]));
    }

    #[test]
    fn without_a_session_idle_partitions_are_requested_only_in_sweeps() {
        let (mut session, now) = (Session::default(), Instant::now());
        (0..3).for_each(|index| set(&mut session, index, 0, 1));
        exchange_at(&mut session, 0, now);
        session.activate(&PartitionId::new("t", 1), now);
        assert_eq!(exchange_at(&mut session, 0, now), (SESSIONLESS, vec![1], vec![]));
        set(&mut session, 3, 0, 2);
        assert_eq!(exchange_at(&mut session, 0, now).1, [0, 1, 2, 3], "a new position needs validation");
        assert_eq!(exchange_at(&mut session, 0, now).1, [1]);
        assert_eq!(
            exchange_at(&mut session, 0, now + SWEEP_PER_PARTITION * 4),
            (0, vec![0, 1, 2, 3], vec![])
        );
    }

    #[test]
    fn without_a_session_the_partitions_take_turns() {
        let mut session = Session::default();
        (0..3).for_each(|index| set(&mut session, index, 0, 1));
        assert_eq!(exchange(&mut session, 0).1, [0, 1, 2]);
        session.served(PartitionId::new("t", 1));
        assert_eq!(exchange(&mut session, 0), (0, vec![2, 0, 1], vec![]));
    }
}
