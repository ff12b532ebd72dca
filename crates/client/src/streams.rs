//! The input partitions of Kafka Streams tasks.

use std::collections::BTreeSet;

use ottla_protocol::messages::streams_group_describe_response::{TaskIds, Topology};

use crate::TopicPartition;

/// A task refers to a subtopology that is not in the group's topology.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("subtopology {id} is not in the topology of the streams group")]
#[non_exhaustive]
pub struct UnknownSubtopology {
    /// The subtopology id.
    pub id: String,
}

/// Returns the source and repartition partitions that `tasks` read, according to the topology from
/// StreamsGroupDescribe.
///
/// # Errors
/// [`UnknownSubtopology`] if a task's subtopology is not in `topology`.
pub fn source_partitions(
    topology: Option<&Topology>,
    tasks: &[TaskIds],
) -> Result<BTreeSet<TopicPartition>, UnknownSubtopology> {
    let parts = topology.and_then(|topology| topology.subtopologies.as_deref()).unwrap_or_default();
    let mut partitions = BTreeSet::new();
    for task in tasks {
        let part = parts.iter().find(|part| part.subtopology_id == task.subtopology_id);
        let part = part.ok_or_else(|| UnknownSubtopology { id: task.subtopology_id.clone() })?;
        let between = part.repartition_source_topics.iter().map(|topic| &topic.name);
        for topic in part.source_topics.iter().chain(between) {
            partitions.extend(task.partitions.iter().map(|at| TopicPartition::new(topic.as_str(), *at)));
        }
    }
    Ok(partitions)
}
