//! Per-partition consumer state and incremental fetch sessions (KIP-227).

use std::collections::BTreeMap;
use std::sync::Arc;

use foldhash::{HashMap, HashMapExt};
use ottla_protocol::messages::FetchRequest;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use tokio::time::Instant;
use uuid::Uuid;

use super::Start;
use super::settings::Settings;
use crate::TopicPartition;

/// The first version of Fetch that names topics by their ids (KIP-516).
pub(super) const TOPIC_IDS_FROM: i16 = 13;

/// One partition of the assignment.
#[derive(Debug)]
pub(super) struct PartitionState {
    /// Changes on each assignment and seek. Responses to requests made under another value are discarded.
    pub(super) position_version: u32,
    /// The start position, until it is resolved to an offset.
    pub(super) start: Option<Start>,
    pub(super) resolving: bool,
    /// The next fetch offset.
    pub(super) fetch: i64,
    /// The offset of the next record to return to the application.
    pub(super) position: i64,
    /// The leader epoch of the last returned batch, or -1.
    pub(super) position_epoch: i32,
    pub(super) leader: i32,
    pub(super) leader_epoch: i32,
    /// The preferred read replica (KIP-392).
    pub(super) preferred_replica: Option<i32>,
    pub(super) paused: bool,
    /// Whether the last attempt to read it has failed.
    pub(super) is_unavailable: bool,
    pub(super) buffered: usize,
    pub(super) not_before: Option<Instant>,
}

impl PartitionState {
    pub(super) fn new(start: Start, position_version: u32) -> PartitionState {
        PartitionState {
            position_version,
            start: Some(start),
            resolving: false,
            fetch: -1,
            position: -1,
            position_epoch: -1,
            leader: -1,
            leader_epoch: -1,
            preferred_replica: None,
            paused: false,
            is_unavailable: false,
            buffered: 0,
            not_before: None,
        }
    }

    pub(super) fn seek(&mut self, to: Start, position_version: u32) {
        self.position_version = position_version;
        (self.start, self.resolving, self.buffered, self.position_epoch) = (Some(to), false, 0, -1);
        if let Start::Offset(offset) = to {
            (self.start, self.fetch, self.position) = (None, offset, offset);
        }
    }

    /// The node to fetch from, if there is something to fetch.
    fn node(&self, settings: &Settings, now: Instant) -> Option<i32> {
        let ready = self.start.is_none()
            && !self.paused
            && self.buffered < settings.partition_bytes.max(1) as usize
            && self.not_before.is_none_or(|then| then <= now);
        (ready && self.leader >= 0).then(|| self.preferred_replica.unwrap_or(self.leader))
    }
}

/// The fetch parameters of a partition: offset, leader epoch and position version.
type FetchParams = (i64, i32, u32);

/// The fetch session with one node.
#[derive(Debug, Default)]
pub(super) struct Session {
    id: i32,
    epoch: i32,
    /// The partitions in the broker's session cache.
    kept: HashMap<TopicPartition, FetchParams>,
    pub(super) busy: bool,
    pub(super) not_before: Option<Instant>,
}

/// The contents of the next fetch request.
#[derive(Debug)]
pub(super) struct Plan {
    session: (i32, i32),
    partitions: Vec<(TopicPartition, Uuid, FetchParams)>,
    forgotten: Vec<(TopicPartition, Uuid)>,
}

/// Groups the fetchable partitions by node.
pub(super) fn by_node(
    places: &BTreeMap<TopicPartition, PartitionState>,
    settings: &Settings,
    now: Instant,
) -> BTreeMap<i32, Vec<(TopicPartition, FetchParams)>> {
    let mut nodes: BTreeMap<i32, Vec<(TopicPartition, FetchParams)>> = BTreeMap::new();
    for (partition, place) in places {
        if let Some(node) = place.node(settings, now) {
            let asked = (place.fetch, place.leader_epoch, place.position_version);
            nodes.entry(node).or_default().push((partition.clone(), asked));
        }
    }
    nodes
}

impl Session {
    /// Plans the next fetch: full for a new session, otherwise incremental.
    pub(super) fn plan(
        &mut self,
        wanted: Vec<(TopicPartition, FetchParams)>,
        ids: &HashMap<Arc<str>, Uuid>,
    ) -> Plan {
        let id_of = |partition: &TopicPartition| ids.get(&partition.topic).copied().unwrap_or_default();
        let mut plan = Plan { session: (self.id, self.epoch), partitions: Vec::new(), forgotten: Vec::new() };
        let mut kept = HashMap::with_capacity(wanted.len());
        for (partition, asked) in wanted {
            let before = self.kept.remove(&partition);
            if self.epoch == 0 || before.is_none_or(|before| (before.0, before.1) != (asked.0, asked.1)) {
                plan.partitions.push((partition.clone(), id_of(&partition), asked));
            }
            kept.insert(partition, asked);
        }
        if self.epoch != 0 {
            let gone = self.kept.drain().map(|(partition, _)| partition);
            plan.forgotten.extend(gone.map(|partition| {
                let id = id_of(&partition);
                (partition, id)
            }));
        }
        self.kept = kept;
        self.busy = true;
        plan
    }

    /// Returns the partition's parameters in the latest fetch.
    pub(super) fn asked(&self, partition: &TopicPartition) -> Option<FetchParams> {
        self.kept.get(partition).copied()
    }

    /// Advances the session epoch after a successful response.
    pub(super) fn advance(&mut self, id: i32) {
        self.epoch = match (id, self.epoch) {
            (0, _) => 0,
            (_, i32::MAX) => 1,
            (_, epoch) => epoch + 1,
        };
        self.id = id;
    }

    /// Resets the session, so that the next fetch is a full one.
    pub(super) fn forget(&mut self) {
        (self.id, self.epoch) = (0, 0);
        self.kept.clear();
    }
}

impl Plan {
    pub(super) fn request(&self, version: i16, settings: &Settings) -> FetchRequest {
        let named = version < TOPIC_IDS_FROM;
        let name = |topic: &Arc<str>| if named { topic.to_string() } else { String::new() };
        let id = |id: Uuid| if named { Uuid::nil() } else { id };
        let mut topics: Vec<FetchTopic> = Vec::new();
        let mut last: Option<&Arc<str>> = None;
        for (partition, topic_id, (fetch_offset, current_leader_epoch, _)) in &self.partitions {
            // Partitions come sorted by topic.
            if last != Some(&partition.topic) {
                topics.push(FetchTopic {
                    topic: name(&partition.topic),
                    topic_id: id(*topic_id),
                    partitions: Vec::new(),
                });
                last = Some(&partition.topic);
            }
            let topic = topics.last_mut().expect("CLIENT-41 a topic was begun");
            topic.partitions.push(FetchPartition {
                partition: partition.partition,
                current_leader_epoch: *current_leader_epoch,
                fetch_offset: *fetch_offset,
                partition_max_bytes: settings.partition_bytes,
                ..FetchPartition::default()
            });
        }
        let mut forgotten: BTreeMap<&Arc<str>, ForgottenTopic> = BTreeMap::new();
        for (partition, topic_id) in &self.forgotten {
            let topic = forgotten.entry(&partition.topic).or_insert_with(|| ForgottenTopic {
                topic: name(&partition.topic),
                topic_id: id(*topic_id),
                partitions: Vec::new(),
            });
            topic.partitions.push(partition.partition);
        }
        FetchRequest {
            max_wait_ms: settings.max_wait.as_millis() as i32,
            min_bytes: settings.min_bytes,
            max_bytes: settings.max_bytes,
            isolation_level: settings.isolation as i8,
            session_id: self.session.0,
            session_epoch: self.session.1,
            topics,
            forgotten_topics_data: forgotten.into_values().collect(),
            rack_id: settings.rack.clone(),
            ..FetchRequest::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Properties;

    fn wanted(offsets: &[(i32, i64)]) -> Vec<(TopicPartition, FetchParams)> {
        offsets
            .iter()
            .map(|(partition, offset)| (TopicPartition::new("t", *partition), (*offset, 1, 0)))
            .collect()
    }

    #[test]
    fn incremental_fetch_lists_only_changes() {
        let settings = Settings::new(&Properties::new()).unwrap();
        let mut ids = HashMap::new();
        ids.insert(Arc::from("t"), Uuid::from_u128(5));
        let mut session = Session::default();
        let first = session.plan(wanted(&[(0, 10), (1, 20), (2, 30)]), &ids).request(17, &settings);
        assert_eq!((first.session_id, first.session_epoch, first.topics[0].partitions.len()), (0, 0, 3));
        assert_eq!((first.topics[0].topic.as_str(), first.topics[0].topic_id), ("", Uuid::from_u128(5)));
        session.advance(9);
        let second = session.plan(wanted(&[(0, 15), (1, 20)]), &ids).request(17, &settings);
        assert_eq!((second.session_id, second.session_epoch), (9, 1));
        let offsets: Vec<_> =
            second.topics[0].partitions.iter().map(|p| (p.partition, p.fetch_offset)).collect();
        assert_eq!(offsets, [(0, 15)]);
        assert_eq!(second.forgotten_topics_data[0].partitions, [2]);
        session.forget();
        let third = session.plan(wanted(&[(0, 15), (1, 20)]), &ids).request(12, &settings);
        assert_eq!((third.session_epoch, third.topics[0].topic.as_str()), (0, "t"));
        assert_eq!(third.topics[0].partitions.len(), 2);
    }
}
