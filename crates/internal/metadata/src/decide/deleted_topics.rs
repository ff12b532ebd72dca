//! Remembers the leader epochs of deleted topics, so that a topic with the same name starts above them.
//!
//! librdkafka ignores metadata with a lower leader epoch than it has seen under that name, and so never finds the new leader.
//! The memory is the cluster-wide key `ottla.deleted.topic.NAME`, whose value is the next epoch and the metadata offset of the
//! deletion. It outlasts the next creation, because partitions that are added later need it too.

use std::collections::BTreeMap;

use ottla_base::import::EPOCH_JUMP;

use super::configs::config_record;
use super::{Record, View};
use crate::image::config::DELETED_TOPIC_PREFIX;
use crate::image::{ConfigResource, Topic};

/// The most names that are remembered. The oldest are forgotten first.
const MAX_REMEMBERED: usize = 1_000;

/// Parses the next leader epoch and the metadata offset of the deletion.
fn parse(value: &str) -> Option<(i32, i64)> {
    let (epoch, offset) = value.split_once(' ')?;
    Some((epoch.parse().ok()?, offset.parse().ok()?))
}

fn key(topic: &str) -> String {
    format!("{DELETED_TOPIC_PREFIX}{topic}")
}

impl View<'_> {
    /// Returns the leader epoch of a new partition of `topic`.
    pub(super) fn first_leader_epoch(&self, topic: &str) -> i32 {
        let stored = self.image.configs.get(&ConfigResource::cluster(), &key(topic)).and_then(parse);
        // Restores and mirrors recognize their own topics by epochs from `EPOCH_JUMP` on.
        stored.map(|(epoch, _)| epoch).filter(|epoch| (0..EPOCH_JUMP / 2).contains(epoch)).unwrap_or(0)
    }

    /// Returns at most `room` records that remember `topics` and forget the oldest names.
    pub(super) fn remember_deleted(&self, topics: &[&Topic], room: usize) -> Vec<Record> {
        let cluster = ConfigResource::cluster();
        let mut changes = BTreeMap::new();
        for topic in topics.iter().take(MAX_REMEMBERED.min(room / 2)) {
            let next = topic.partitions.values().map(|it| it.leader_epoch.saturating_add(1));
            let next = next.fold(self.first_leader_epoch(&topic.name), i32::max);
            changes.insert(key(&topic.name), Some(format!("{next} {}", self.image.provenance.offset)));
        }
        let stored = self.image.configs.of(&cluster).into_iter().flat_map(|values| values.iter());
        let mut others: Vec<_> = stored
            .filter(|(key, _)| key.starts_with(DELETED_TOPIC_PREFIX) && !changes.contains_key(*key))
            .map(|(key, value)| (parse(value).map(|(_, offset)| offset), key))
            .collect();
        others.sort_unstable();
        let excess = (others.len() + changes.len()).saturating_sub(MAX_REMEMBERED).min(changes.len());
        changes.extend(others.into_iter().take(excess).map(|(_, key)| (key.clone(), None)));
        changes.into_iter().map(|change| config_record(&cluster, change)).collect()
    }
}
