//! Applies the source's metadata: leaders, topics, and whether the coordinators' topics can be read.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_import::PartitionId;
use ottla_import::tracker::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use uuid::Uuid;

use super::{Cursor, Hiding, Leader, Partition, State, Topic, is_coordinators};
use crate::capture::{CaptureEvent, SourceTopic};

/// Kafka's default of `delete.retention.ms`.
const DEFAULT_TOMBSTONE_MS: i64 = 86_400_000;

/// A topic in a Metadata response.
#[derive(Debug, Clone)]
pub(in crate::capture) struct Layout {
    pub(in crate::capture) id: Uuid,
    pub(in crate::capture) replication_factor: i16,
    /// By partition index.
    pub(in crate::capture) leaders: Vec<Leader>,
}

fn tombstone_ms(topic: &SourceTopic) -> Option<i64> {
    topic.configs.get("cleanup.policy").filter(|policy| policy.contains("compact"))?;
    let own = topic.configs.get("delete.retention.ms").and_then(|text| text.parse().ok());
    Some(own.unwrap_or(DEFAULT_TOMBSTONE_MS))
}

impl State {
    /// Returns the number of partitions, on which the cost of a request for all of them depends.
    pub(in crate::capture) fn partition_count(&self) -> u32 {
        self.topics.values().map(|topic| topic.partitions.len() as u32).sum()
    }

    /// Returns whether a partition waits for an election.
    pub(in crate::capture) fn lacks_leader(&self) -> bool {
        self.unready.iter().any(|id| self.partition(id).is_some_and(|(_, it)| it.leader.id < 0))
    }

    /// Applies the leaders of the known partitions. Those of a broker that lags have lower epochs, and are ignored.
    pub(in crate::capture) fn set_leaders(&mut self, layouts: &BTreeMap<String, Layout>) {
        let mut changes = Vec::new();
        for (name, topic) in &self.topics {
            let Some(layout) = layouts.get(&**name).filter(|layout| layout.id == topic.id) else { continue };
            for ((index, partition), leader) in (0..).zip(&topic.partitions).zip(&layout.leaders) {
                if *leader != partition.leader && leader.epoch >= partition.leader.epoch {
                    changes.push((PartitionId::new(name.clone(), index), *leader));
                }
            }
        }
        for (id, leader) in changes {
            self.notify_fetcher(&id);
            self.partition_mut(&id).into_iter().for_each(|partition| partition.leader = leader);
            self.revalidate(&id);
        }
    }

    /// Applies new and deleted topics and partitions. `selected` is given if it has changed, and the first time.
    pub(in crate::capture) fn set_topics(
        &mut self,
        layouts: &BTreeMap<String, Layout>,
        selected: Option<BTreeMap<String, SourceTopic>>,
    ) {
        let is_gone = |name: &str, topic: &Topic| layouts.get(name).is_none_or(|it| it.id != topic.id);
        let gone = self.topics.iter().filter(|(name, topic)| is_gone(name, topic));
        for name in gone.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            for id in self.partition_ids(&name) {
                self.set_cursor(&id, None);
                self.unready.remove(&id);
            }
            self.topics.remove(&name);
            self.sick.remove(&*name);
        }
        for (name, layout) in layouts {
            if self.topics.get(name.as_str()).is_none_or(|it| it.partitions.len() < layout.leaders.len()) {
                self.add_partitions(name.as_str().into(), layout);
            }
        }
        self.update_hiding(|_| {});
        if let Some(selected) = selected {
            for (name, topic) in &mut self.topics {
                topic.tombstone_ms = selected.get(&**name).and_then(tombstone_ms);
            }
            self.events.push(CaptureEvent::Topics(selected));
            self.has_topics = true;
        }
    }

    fn add_partitions(&mut self, name: Arc<str>, layout: &Layout) {
        let new = Topic { id: layout.id, tombstone_ms: None, partitions: Vec::new() };
        let partitions = &mut self.topics.entry(name.clone()).or_insert(new).partitions;
        let known = partitions.len();
        let new = |leader: &Leader| Partition {
            leader: *leader,
            high_watermark: None,
            cursor: None,
            token: 0,
            has_caught_up: false,
            continuity: Default::default(),
        };
        partitions.extend(layout.leaders[known..].iter().map(new));
        let is_read = is_coordinators(&name) && self.hidden.is_none();
        for id in &self.partition_ids(&name)[known..] {
            self.set_cursor(id, is_read.then(|| Cursor::new(None)));
        }
    }

    /// Records a sign, and starts or stops reading the coordinators' topics.
    pub(in crate::capture) fn update_hiding(&mut self, change: impl FnOnce(&mut Hiding)) {
        change(&mut self.hiding);
        let is_absent = |topic: &str| !self.topics.contains_key(topic);
        let hidden = if let Some((_, why)) = &self.hiding.unreadable {
            Some(why.clone())
        } else if let Some(id) = &self.hiding.offline {
            Some(format!("{id} has no leader at the source"))
        } else if self.hiding.is_denied && (is_absent(OFFSETS_TOPIC) || is_absent(TRANSACTIONS_TOPIC)) {
            Some(format!("the principal may not describe {OFFSETS_TOPIC} or {TRANSACTIONS_TOPIC}"))
        } else if self.hiding.has_groups && is_absent(OFFSETS_TOPIC) {
            Some(format!("the source has groups, but does not show {OFFSETS_TOPIC}"))
        } else if self.hiding.has_transactions && is_absent(TRANSACTIONS_TOPIC) {
            Some(format!("the source has transactional records, but does not show {TRANSACTIONS_TOPIC}"))
        } else {
            None
        };
        let is_read = hidden.is_none();
        if std::mem::replace(&mut self.hidden, hidden).is_none() != is_read {
            self.drop_surveys();
            for id in [OFFSETS_TOPIC, TRANSACTIONS_TOPIC].map(|topic| self.partition_ids(topic)).concat() {
                self.set_cursor(&id, is_read.then(|| Cursor::new(None)));
            }
        }
    }
}
