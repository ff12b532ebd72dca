//! The objects that consist of one frame of JSON.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::frame::Key;
use super::names::DataId;
use super::state::Changes;
use crate::format_time;

/// What never changes about a backup. It is not encrypted.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Descriptor {
    pub id: String,
    pub cluster_id: String,
    /// The manifests whose numbers are multiples of this are checkpoints.
    pub checkpoint_interval: u64,
    /// [`Descriptor::check`], if the backup is encrypted.
    pub key_check: Option<String>,
}

impl Descriptor {
    /// Identifies the key, and authenticates the other fields.
    pub(crate) fn check(&self, key: &Key) -> String {
        key.check(&format!("{} {} {}", self.id, self.checkpoint_interval, self.cluster_id))
    }
}

/// Refers to a data object.
#[derive(Debug, Clone, Eq, Serialize, Deserialize)]
pub(crate) struct DataRef {
    pub id: DataId,
    pub size: u32,
    /// The size of its directory's frame.
    pub directory_size: u32,
    /// The size of its batches.
    pub batch_bytes: u32,
    /// Ranges that include every copy of which it has a piece, so that a reader can pass over it. Earlier releases omit them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copies: Option<Vec<(u64, u64)>>,
}

/// An earlier release that repeats a reference in a checkpoint drops `copies`.
impl PartialEq for DataRef {
    fn eq(&self, other: &DataRef) -> bool {
        let fields = |it: &DataRef| (it.id, it.size, it.directory_size, it.batch_bytes);
        fields(self) == fields(other)
    }
}

/// Offsets that retention or DeleteRecords removed at the source before they were copied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Gap {
    /// When the backup noticed it, in milliseconds since the Unix epoch.
    pub time_ms: i64,
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The first missing offset.
    pub from: i64,
    /// The offset after the last missing one.
    pub to: i64,
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Gap { topic, partition, from, .. } = self;
        let (last, time) = (self.to.saturating_sub(1), format_time(self.time_ms));
        write!(
            f,
            "offsets {from} to {last} of {topic}-{partition} were deleted before they were copied ({time})"
        )
    }
}

/// What one manifest adds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub number: u64,
    /// The time of its restore point, if it has a new one.
    pub point_ms: Option<i64>,
    pub data: Vec<DataRef>,
    pub gaps: Vec<Gap>,
}

/// A link of the chain. Readers that do not need the state skip it, with another type for `C`.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Manifest<C = Changes> {
    /// The hash of the previous manifest.
    pub previous: Option<String>,
    /// A random ID of the process.
    pub writer: String,
    /// The machine on which the process holds the folder's lock.
    pub lock_host: Option<String>,
    /// Whether the process writes no further manifest.
    pub is_last: bool,
    /// Its own entry. A checkpoint has those since the previous checkpoint before it.
    pub entries: Vec<Entry>,
    /// The changes since the previous manifest. A checkpoint has the whole state.
    pub changes: C,
}

/// Shows that a manifest was written, so that the loss of the newest one is noticed.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Receipt {
    pub manifest_hash: String,
}

/// Replaces the manifests before `manifest`, after a prune.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Floor<C = Changes> {
    pub manifest: u64,
    pub manifest_hash: String,
    /// The time of that manifest's restore point.
    pub point_ms: i64,
    /// The random number in the names of its lists and data objects.
    pub attempt: u64,
    /// The number of its lists. They have the data objects up to that manifest, in order.
    pub lists: u64,
    /// The whole state after that manifest.
    pub state: C,
}
