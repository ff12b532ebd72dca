#![doc = include_str!("../README.md")]

#[doc(hidden)]
pub mod access;
pub mod acl;
pub mod audit;
pub mod backups;
pub mod capture;
mod configs;
mod error;
mod groups;
pub mod import;
mod links;
mod log_dirs;
pub mod mirrors;
pub mod moves;
pub mod not_found;
#[doc(hidden)]
pub mod progress;
pub mod quota;
mod reassignments;
mod recovery;
#[cfg(feature = "schema-registry")]
pub mod registry;
#[doc(hidden)]
pub mod schemas;
pub mod scram;
mod topics;

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client::{Cluster, TopicPartition};

pub use configs::{ConfigChange, ConfigEntry, ConfigResourceType};
pub use error::{Error, ErrorKind, Result, Results, all_ok};
pub use groups::describe::{GroupDescription, GroupMember};
pub use groups::offsets::{GroupOffsets, lag};
pub use groups::reset::{OffsetReset, ResetTarget};
pub use groups::{GroupListing, GroupType, ListedGroup};
pub use log_dirs::{LogDir, Replica};
pub use ottla_protocol::ErrorCode;
pub use reassignments::{Assignment, ElectionType, Reassignment, Reassignments, Throttles};
pub use recovery::Recovery;
pub use topics::{CreatedTopic, NewPartitions, NewTopic, TopicIndex};

/// Offsets by partition.
pub type Offsets = BTreeMap<TopicPartition, i64>;

/// The admin operations on one cluster.
///
/// It shares the connections, credentials and retry rules of its [`Cluster`], so it is cheap to create and to clone. The
/// methods that take `self` return a handle with another option, like the `Options` classes of Kafka's admin client.
#[derive(Debug, Clone)]
#[must_use]
pub struct Admin {
    cluster: Cluster,
    timeout_ms: Option<i32>,
    retries_on_quota: bool,
    node: Option<i32>,
    include_synonyms: bool,
    include_documentation: bool,
}

impl Admin {
    /// Creates a handle with the default options.
    pub fn new(cluster: &Cluster) -> Admin {
        Admin {
            cluster: cluster.clone(),
            timeout_ms: None,
            retries_on_quota: true,
            node: None,
            include_synonyms: false,
            include_documentation: false,
        }
    }

    /// Sets how long a broker may wait for an operation on topics, reassignments or leaders. The default is 60 s for
    /// reassignments and 30 s for the others. The client's own limit is `default.api.timeout.ms`.
    pub fn broker_timeout(self, timeout: Duration) -> Admin {
        Admin { timeout_ms: Some(timeout.as_millis().try_into().unwrap_or(i32::MAX)), ..self }
    }

    /// Makes topic changes fail with `THROTTLING_QUOTA_EXCEEDED` instead of waiting for `controller_mutation_rate`.
    pub fn without_quota_retries(self) -> Admin {
        Admin { retries_on_quota: false, ..self }
    }

    /// Sends every request about configurations to this node, for example to see whether it has applied a change.
    pub fn configs_on(self, node: i32) -> Admin {
        Admin { node: Some(node), ..self }
    }

    /// Makes described configurations include their values at all levels.
    pub fn include_synonyms(self, include_synonyms: bool) -> Admin {
        Admin { include_synonyms, ..self }
    }

    /// Makes described configurations include the documentation of each key.
    pub fn include_documentation(self, include_documentation: bool) -> Admin {
        Admin { include_documentation, ..self }
    }

    fn timeout_ms(&self) -> i32 {
        self.timeout_ms.unwrap_or(30_000)
    }
}

/// Groups entries by topic, as requests list them.
fn by_topic<'a, T>(
    entries: impl IntoIterator<Item = (&'a TopicPartition, T)>,
) -> impl Iterator<Item = (String, Vec<T>)> {
    let mut topics: BTreeMap<&str, Vec<T>> = BTreeMap::new();
    for (at, entry) in entries {
        topics.entry(&at.topic).or_default().push(entry);
    }
    topics.into_iter().map(|(topic, entries)| (topic.to_owned(), entries))
}

/// Groups the indexes of partitions by topic.
fn indexes<'a>(
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
) -> impl Iterator<Item = (String, Vec<i32>)> {
    by_topic(partitions.into_iter().map(|at| (at, at.partition)))
}
