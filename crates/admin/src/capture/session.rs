//! The client's side of an incremental fetch session (KIP-227), in which idle partitions cost nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use ottla_import::PartitionId;
use ottla_protocol::messages::FetchRequest;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use ottla_protocol::messages::fetch_response::FetchableTopicResponse;
use uuid::Uuid;

use super::state::Wanted;

const PARTITION_BYTES: i32 = 2 << 20;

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

    /// Returns the name of a topic in a response.
    pub(super) fn name(&self, topic: &FetchableTopicResponse) -> Option<Arc<str>> {
        if topic.topic.is_empty() {
            self.names.get(&topic.topic_id).cloned()
        } else {
            Some(topic.topic.as_str().into())
        }
    }

    /// Returns the next request. Call [`Session::advance`] or [`Session::reset`] afterwards.
    pub(super) fn request(&mut self) -> FetchRequest {
        let mut request =
            FetchRequest { session_id: self.id, session_epoch: self.epoch, ..Default::default() };
        let (changed, forgotten) = (std::mem::take(&mut self.changed), std::mem::take(&mut self.forgotten));
        self.has_additions = false;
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
        self.id = id;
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
        let request = session.request();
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
    fn without_a_session_the_partitions_take_turns() {
        let mut session = Session::default();
        (0..3).for_each(|index| set(&mut session, index, 0, 1));
        assert_eq!(exchange(&mut session, 0).1, [0, 1, 2]);
        session.served(PartitionId::new("t", 1));
        assert_eq!(exchange(&mut session, 0), (0, vec![2, 0, 1], vec![]));
    }
}
