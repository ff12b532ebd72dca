//! The topics of the two clusters of a copy.

use std::collections::BTreeMap;

use uuid::Uuid;

use crate::ImportState;

/// A topic of the source.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SourceTopic {
    /// Its ID.
    pub id: Uuid,
    /// The number of partitions.
    pub partitions: i32,
    /// The number of replicas of its first partition.
    pub replication_factor: i16,
    /// Its own settings, and those that decide what is kept and that it inherits from a changed broker default.
    pub configs: BTreeMap<String, String>,
}

impl SourceTopic {
    /// Creates a topic.
    pub fn new(
        id: Uuid,
        partitions: i32,
        replication_factor: i16,
        configs: BTreeMap<String, String>,
    ) -> SourceTopic {
        SourceTopic { id, partitions, replication_factor, configs }
    }
}

/// A topic of the destination.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DestinationTopic {
    /// Its ID.
    pub id: Uuid,
    /// The number of partitions.
    pub partitions: i32,
    /// The number of replicas of its first partition.
    pub replication_factor: i16,
    /// Its import state; `None` for an ordinary topic.
    pub state: Option<ImportState>,
    /// Its own settings, without the import state.
    pub configs: BTreeMap<String, String>,
}
