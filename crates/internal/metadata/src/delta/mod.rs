//! Replaying records, and what they changed.
//!
//! [`replay`] applies one record to an image and notes what it touched. A [`Delta`] pairs the image before with the
//! image after; a [`Loader`] cuts the committed log into deltas that respect metadata transactions (KIP-868).

mod changes;
mod loader;
mod replay;

pub use changes::{Changes, LocalChanges, LocalPartition, PartitionChange, TopicChange};
pub use loader::{LoadError, Loader};
pub use replay::replay;

use ottla_protocol::metadata_records::MetadataRecord;

use crate::error::MetadataError;
use crate::image::{Image, Provenance};

/// A metadata change: the old image, the new image and their differences (Kafka's `MetadataDelta`).
#[derive(Debug, Clone, Default)]
pub struct Delta {
    before: Image,
    after: Image,
    changes: Changes,
}

impl Delta {
    /// An empty change of `image`.
    pub fn new(image: Image) -> Delta {
        Delta { after: image.clone(), before: image, changes: Changes::default() }
    }

    /// Computes the delta between any two images by comparing them, as needed after loading a snapshot.
    pub fn between(before: Image, after: Image) -> Delta {
        let changes = Changes::between(&before, &after);
        Delta { before, after, changes }
    }

    /// Replays one record.
    pub fn replay(&mut self, record: &MetadataRecord) -> Result<(), MetadataError> {
        replay(&mut self.after, record, &mut self.changes)
    }

    /// The image the records are replayed on.
    pub fn before(&self) -> &Image {
        &self.before
    }

    /// The image with all records replayed.
    pub fn after(&self) -> &Image {
        &self.after
    }

    /// Returns the differences between the two images.
    pub fn changes(&self) -> &Changes {
        &self.changes
    }

    /// True if no record touched anything.
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// Sets the log position of the new image.
    pub(crate) fn set_provenance(&mut self, provenance: Provenance) {
        self.after.provenance = provenance;
    }

    /// The partitions that differ, in the order of topic ids and indices.
    pub fn partition_changes(&self) -> impl Iterator<Item = PartitionChange<'_>> + '_ {
        self.changes.partitions(&self.before, &self.after)
    }

    /// Returns the effect on one broker's replicas.
    pub fn local_changes(&self, broker: i32) -> LocalChanges {
        changes::local(self, broker)
    }
}
