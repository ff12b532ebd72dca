//! The committed log as a series of deltas.

use ottla_protocol::metadata_records::MetadataRecord;

use super::Delta;
use crate::error::MetadataError;
use crate::image::{Image, Provenance};

/// A committed record could not be replayed. The image stays as it was before the record. The node must stop,
/// or its metadata would diverge from the cluster's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot replay the metadata record at offset {offset}: {source}")]
pub struct LoadError {
    /// Offset of the record.
    pub offset: i64,
    /// The cause.
    #[source]
    pub source: MetadataError,
}

/// Turns committed batches into deltas, holding back open metadata transactions (KIP-868; Kafka's
/// `MetadataBatchLoader`).
///
/// Call [`Loader::batch`] or [`Loader::skip`] for every committed batch in order, then [`Loader::publish`].
#[derive(Debug, Clone, Default)]
pub struct Loader {
    /// Completed deltas that ended where a transaction began.
    ready: Vec<Delta>,
    /// Changes since then; inside a transaction everything since its begin.
    open: Delta,
    in_transaction: bool,
    last: Provenance,
}

impl Loader {
    /// Creates a loader that continues from `image`.
    pub fn new(image: Image) -> Loader {
        Loader { ready: Vec::new(), last: image.provenance, open: Delta::new(image), in_transaction: false }
    }

    /// Returns the latest image, excluding an open transaction.
    pub fn image(&self) -> &Image {
        if self.in_transaction { self.open.before() } else { self.open.after() }
    }

    /// Offset of the last record seen; -1 for none.
    pub fn last_offset(&self) -> i64 {
        self.last.offset
    }

    /// Replays one committed batch, given its base offset, leader epoch and append time.
    pub fn batch(
        &mut self,
        base_offset: i64,
        epoch: i32,
        timestamp_ms: i64,
        records: &[MetadataRecord],
    ) -> Result<(), LoadError> {
        for (offset, record) in (base_offset..).zip(records) {
            self.record(offset, record).map_err(|source| LoadError { offset, source })?;
            self.last = Provenance { offset, epoch, timestamp_ms, batch_aligned: false };
        }
        self.last.batch_aligned = true;
        Ok(())
    }

    /// Advances past a batch without metadata records, such as a control batch.
    pub fn skip(&mut self, last_offset: i64, epoch: i32, timestamp_ms: i64) {
        self.last = Provenance { offset: last_offset, epoch, timestamp_ms, batch_aligned: true };
    }

    fn record(&mut self, _offset: i64, record: &MetadataRecord) -> Result<(), MetadataError> {
        match record {
            MetadataRecord::BeginTransactionRecord(_) => {
                self.expect_transaction(false, "BeginTransactionRecord")?;
                self.cut();
                self.in_transaction = true;
            }
            MetadataRecord::EndTransactionRecord(_) => {
                self.expect_transaction(true, "EndTransactionRecord")?;
                self.in_transaction = false;
            }
            MetadataRecord::AbortTransactionRecord(_) => {
                self.expect_transaction(true, "AbortTransactionRecord")?;
                self.in_transaction = false;
                self.open = Delta::new(self.open.before().clone());
            }
            record => self.open.replay(record)?,
        }
        Ok(())
    }

    fn expect_transaction(&self, open: bool, record: &'static str) -> Result<(), MetadataError> {
        if self.in_transaction == open {
            return Ok(());
        }
        Err(MetadataError::Transaction { record, open: self.in_transaction })
    }

    /// Ends the open delta at the last record seen and starts the next.
    fn cut(&mut self) {
        self.open.set_provenance(self.last);
        let next = Delta::new(self.open.after().clone());
        let done = std::mem::replace(&mut self.open, next);
        if done.after().provenance != done.before().provenance {
            self.ready.push(done);
        }
    }

    /// Returns the deltas completed since the last call, in order and excluding an open transaction. Each one
    /// starts from the previous one's resulting image.
    pub fn publish(&mut self) -> Vec<Delta> {
        if !self.in_transaction {
            self.cut();
        }
        std::mem::take(&mut self.ready)
    }

    /// Replaces the state with a snapshot's image (see [`crate::snapshot::read`]) and returns the resulting
    /// delta.
    pub fn load_snapshot(&mut self, image: Image) -> Delta {
        let before = self.image().clone();
        *self = Loader::new(image.clone());
        Delta::between(before, image)
    }
}
