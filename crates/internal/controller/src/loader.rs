//! Builds the node's metadata image from committed records (Kafka's `MetadataLoader`).

use std::sync::Arc;

use ottla_metadata::delta::LoadError;
use ottla_metadata::{Delta, Image, Loader};

use crate::snapshots::SinceSnapshot;
use crate::{Backlog, QuorumEvent, SnapshotRules};

/// Turns the quorum's events into images and decides when a snapshot is due.
#[derive(Debug)]
pub struct MetadataLoader {
    loader: Loader,
    /// The last published image.
    image: Image,
    /// Whether everything loaded so far has been published.
    is_published: bool,
    since: SinceSnapshot,
    backlog: Arc<Backlog>,
    /// Set after a replay error. The image no longer changes.
    broken: bool,
}

impl MetadataLoader {
    /// Creates an empty loader. `backlog` must be the listener's.
    pub fn new(backlog: Arc<Backlog>, rules: SnapshotRules, now_ms: i64) -> MetadataLoader {
        MetadataLoader {
            loader: Loader::default(),
            image: Image::default(),
            is_published: true,
            since: SinceSnapshot::new(rules, now_ms),
            backlog,
            broken: false,
        }
    }

    /// Returns the last published image.
    pub fn image(&self) -> &Image {
        &self.image
    }

    /// Returns the offset of the last record seen, or -1.
    pub fn last_offset(&self) -> i64 {
        self.loader.last_offset()
    }

    /// Handles an event. For a snapshot, it returns the pending deltas followed by the snapshot's. For other
    /// events it returns nothing; call [`Self::publish`].
    ///
    /// # Errors
    /// A committed record cannot be replayed. The image no longer changes, so the node must stop.
    pub fn handle(&mut self, event: &QuorumEvent, now_ms: i64) -> Result<Vec<Delta>, LoadError> {
        match event {
            _ if self.broken => {}
            QuorumEvent::Snapshot(image) => {
                let mut deltas = self.loader.publish();
                deltas.push(self.loader.load_snapshot(image.clone()));
                self.since.restart(now_ms);
                self.image = image.clone();
                self.is_published = true;
                return Ok(deltas);
            }
            QuorumEvent::Committed(batch) => {
                self.since.replayed(batch.size);
                self.is_published = false;
                if batch.records.is_empty() {
                    self.loader.skip(batch.last_offset, batch.epoch, batch.timestamp_ms);
                } else {
                    let (base, epoch, at) = (batch.base_offset, batch.epoch, batch.timestamp_ms);
                    let loaded = self.loader.batch(base, epoch, at, &batch.records);
                    self.broken = loaded.is_err();
                    loaded?;
                }
            }
            QuorumEvent::Leadership(_) | QuorumEvent::Failed(_) => {}
        }
        Ok(Vec::new())
    }

    /// Returns the complete deltas since the last call, in order. Each call walks the changes, so call it
    /// only when no more events are queued. Returns nothing while the listener is paused with more committed
    /// batches to deliver.
    pub fn publish(&mut self) -> Vec<Delta> {
        if self.broken || self.backlog.is_paused() {
            return Vec::new();
        }
        let deltas = self.loader.publish();
        if let Some(last) = deltas.last() {
            self.image = last.after().clone();
        }
        self.is_published = true;
        deltas
    }

    /// Returns the reason for writing a snapshot now, if one is due.
    pub fn snapshot_due(&self, now_ms: i64) -> Option<String> {
        self.since.due(now_ms).filter(|_| self.is_published)
    }

    /// Records that a snapshot has started, which resets the byte and time counters.
    pub fn snapshot_begun(&mut self, now_ms: i64) {
        self.since.restart(now_ms);
    }
}
