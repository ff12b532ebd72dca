//! Invariant 11: all nodes have the same metadata image at an offset, whether built from records or from a
//! snapshot.

use std::collections::BTreeMap;

use ottla_controller::MetadataBatch;
use ottla_metadata::{Delta, Image, Loader};

use super::hold;

/// The committed metadata images, built from records only.
#[derive(Default)]
pub struct Images {
    loader: Loader,
    at: BTreeMap<i64, Image>,
}

impl Images {
    /// Applies a committed batch and returns its deltas, or nothing if it was applied before.
    pub fn batch(&mut self, batch: &MetadataBatch) -> Vec<Delta> {
        if batch.base_offset != self.loader.last_offset() + 1 {
            return Vec::new();
        }
        if batch.records.is_empty() {
            self.loader.skip(batch.last_offset, batch.epoch, batch.timestamp_ms);
        } else {
            let (base, epoch, at) = (batch.base_offset, batch.epoch, batch.timestamp_ms);
            let loaded = self.loader.batch(base, epoch, at, &batch.records);
            hold!(11, loaded.is_ok(), "the batch at {base} cannot be replayed: {loaded:?}");
        }
        let deltas = self.loader.publish();
        for delta in &deltas {
            self.at.insert(delta.after().provenance.offset, delta.after().clone());
        }
        deltas
    }

    /// Checks an image that a node published.
    pub fn shown(&self, node: usize, image: &Image) {
        let offset = image.provenance.offset;
        if let Some(known) = self.at.get(&offset) {
            hold!(11, known == image, "node {} has a different image at {offset}", node + 1);
        }
    }

    /// Returns the committed image at an offset.
    pub fn until(&self, offset: i64) -> Option<&Image> {
        self.at.range(..=offset).next_back().map(|(_, image)| image)
    }

    /// Returns the latest committed image.
    pub fn newest(&self) -> &Image {
        self.loader.image()
    }
}
