//! Validation and queries for a streams topology.

use std::collections::BTreeSet;

use ottla_base::sort::StableSort;
use ottla_protocol::coordinator_records::streams_group_topology_value::{
    CopartitionGroup, StreamsGroupTopologyValue, Subtopology, TopicConfig, TopicInfo,
};
use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::streams_group_heartbeat_request as request;

use super::StreamsGroup;
use super::kind::{AssignedSubtopology, TaskRole};
use crate::modern::{RequestError, reject};

/// The topics that subtopologies read, each with its subtopology's id.
pub(super) fn source_topics(topology: &StreamsGroupTopologyValue) -> impl Iterator<Item = (&str, &str)> {
    topology.subtopologies.iter().flat_map(|part| {
        let between = part.repartition_source_topics.iter().map(|topic| &topic.name);
        part.source_topics.iter().chain(between).map(|topic| (&*part.subtopology_id, &**topic))
    })
}

/// Returns all topics that must exist, possibly with duplicates.
pub(super) fn required_topics(topology: &StreamsGroupTopologyValue) -> impl Iterator<Item = &str> {
    let changelogs = topology.subtopologies.iter().flat_map(|part| &part.state_changelog_topics);
    source_topics(topology).map(|(_, name)| name).chain(changelogs.map(|topic| &*topic.name))
}

impl StreamsGroup {
    /// Returns the key of the active tasks that read a topic.
    pub(crate) fn reader_of(&self, topic: &str) -> Option<AssignedSubtopology> {
        let (part, _) = source_topics(self.own.topology.as_ref()?).find(|(_, name)| *name == topic)?;
        Some((TaskRole::Active, part.to_owned()))
    }
}

/// Converts a request's topology to its record value.
pub(super) fn stored(topology: &request::Topology) -> StreamsGroupTopologyValue {
    let topics = |topics: &[request::TopicInfo]| {
        let config =
            |config: &request::KeyValue| TopicConfig { key: config.key.clone(), value: config.value.clone() };
        let topic = |topic: &request::TopicInfo| TopicInfo {
            name: topic.name.clone(),
            partitions: topic.partitions,
            replication_factor: topic.replication_factor,
            topic_configs: topic.topic_configs.iter().map(config).collect(),
        };
        topics.iter().map(topic).collect()
    };
    let copartitioned = |group: &request::CopartitionGroup| CopartitionGroup {
        source_topics: group.source_topics.clone(),
        source_topic_regex: group.source_topic_regex.clone(),
        repartition_source_topics: group.repartition_source_topics.clone(),
    };
    let part = |part: &request::Subtopology| Subtopology {
        subtopology_id: part.subtopology_id.clone(),
        source_topics: part.source_topics.clone(),
        source_topic_regex: part.source_topic_regex.clone(),
        state_changelog_topics: topics(&part.state_changelog_topics),
        repartition_sink_topics: part.repartition_sink_topics.clone(),
        repartition_source_topics: topics(&part.repartition_source_topics),
        copartition_groups: part.copartition_groups.iter().map(copartitioned).collect(),
    };
    StreamsGroupTopologyValue {
        epoch: topology.epoch,
        subtopologies: topology.subtopologies.iter().map(part).collect(),
    }
}

/// Returns whether two topologies are equal, ignoring the order of their subtopologies.
pub(super) fn is_same(one: &StreamsGroupTopologyValue, other: &StreamsGroupTopologyValue) -> bool {
    let by_id = |topology: &StreamsGroupTopologyValue| {
        let mut parts = topology.subtopologies.clone();
        parts.stable_sort_by(|a, b| a.subtopology_id.cmp(&b.subtopology_id));
        parts
    };
    one.epoch == other.epoch && by_id(one) == by_id(other)
}

/// Validates a topology without looking at the cluster's topics.
pub(super) fn check(topology: &request::Topology) -> Result<(), RequestError> {
    let invalid = |message: String| reject(ErrorCode::StreamsInvalidTopology, message);
    if topology.epoch < 0 {
        return invalid(format!("The epoch of the topology is {}, and cannot be negative.", topology.epoch));
    }
    let mut ids = BTreeSet::new();
    for part in &topology.subtopologies {
        let id = &part.subtopology_id;
        if !ids.insert(id) {
            return invalid(format!("Subtopology {id} is defined more than once."));
        }
        if let Some(topic) = part.state_changelog_topics.iter().find(|topic| topic.partitions != 0) {
            return invalid(format!(
                "Changelog topic {} must have an undefined partition count, but it is set to {}.",
                topic.name, topic.partitions
            ));
        }
        if part.source_topics.is_empty() && part.repartition_source_topics.is_empty() {
            return invalid(format!("No source topics found for subtopology {id}"));
        }
        let is_listed = |places: &[i16], count: usize| {
            places.iter().all(|place| usize::try_from(*place).is_ok_and(|place| place < count))
        };
        let copartitioned = part.copartition_groups.iter();
        if !copartitioned.clone().all(|group| {
            is_listed(&group.source_topics, part.source_topics.len())
                && is_listed(&group.repartition_source_topics, part.repartition_source_topics.len())
        }) {
            return invalid(format!("Subtopology {id} has copartitioned topics that it does not read."));
        }
        let mut internal = part.repartition_source_topics.iter().chain(&part.state_changelog_topics);
        if let Some(topic) = internal.find(|topic| topic.partitions < 0) {
            return invalid(format!("Topic {} cannot have {} partitions.", topic.name, topic.partitions));
        }
    }
    Ok(())
}
