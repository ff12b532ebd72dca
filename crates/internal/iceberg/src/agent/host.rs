//! What an agent needs from the broker that runs it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;

use ottla_admin::registry::{RegistryClient, RegistryError};
use ottla_client::Security;
use ottla_config::topic::table::TableConfig;
use uuid::Uuid;

use super::ExternalCatalog;
use crate::Warehouse;

/// A boxed future.
pub type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The broker's `ottla.iceberg.*` settings.
pub struct Settings {
    /// The ID of this broker.
    pub node_id: i32,
    /// Where the files go. Without it, the agent only reports that it cannot write its tables.
    pub warehouse: Option<Warehouse>,
    /// Another catalog that gets the tables.
    pub external: Option<ExternalCatalog>,
    /// The number of tables that are written at a time.
    pub threads: usize,
    /// How long a snapshot is kept after the next one.
    pub snapshot_retention_ms: i64,
}

/// A topic whose `ottla.iceberg.mode` is set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Topic {
    /// Its ID.
    pub id: Uuid,
    /// The leader of each partition, or -1.
    pub leaders: Vec<i32>,
    /// Its `ottla.iceberg.*` settings.
    pub config: TableConfig,
    /// The time between commits.
    pub commit_interval_ms: i64,
    /// `delete.retention.ms`, if it is compacted.
    pub tombstone_ms: Option<i64>,
    /// Why its table cannot be written now.
    pub obstacle: Option<String>,
}

/// The state topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StateTopic {
    /// Its ID.
    pub id: Uuid,
    /// The leader of each partition, or -1.
    pub leaders: Vec<i32>,
}

/// The part of the cluster's metadata that concerns tables.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct View {
    /// The state topic, if it exists.
    pub state: Option<StateTopic>,
    /// The topics that are tables, by name.
    pub topics: BTreeMap<String, Arc<Topic>>,
}

/// The broker that runs an [`Agent`](super::Agent).
pub trait Host: Send + Sync + 'static {
    /// Returns the address of its inter-broker listener, and the settings of connections that act as the node itself.
    fn listener(&self) -> (String, Security);

    /// Returns the ID of any topic.
    fn topic_id(&self, name: &str) -> Option<Uuid>;

    /// Creates the state topic, unless it exists. The error is the reason.
    fn create_state_topic(&self) -> Boxed<'_, Result<(), String>>;

    /// Makes the append of a batch fail unless the log ends at `end_offset`.
    fn make_conditional(&self, batch: &mut [u8], end_offset: i64);

    /// Returns a client that may read all schemas, if there is a registry.
    fn registry(&self) -> Option<Result<RegistryClient, RegistryError>>;

    /// Returns a directory for the indexes of keys.
    fn scratch_dir(&self) -> PathBuf;

    /// Gives the offset of each partition from which retention and compaction must keep the records, by topic ID.
    fn set_floors(&self, floors: BTreeMap<Uuid, Vec<i64>>);
}
