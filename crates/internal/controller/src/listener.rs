//! The Raft listener: decodes committed batches on the quorum's thread and passes them on as
//! [`QuorumEvent`]s.

use std::sync::Arc;

use bytes::Bytes;
use ottla_metadata::snapshot;
use ottla_protocol::metadata_records::MetadataRecord;
use ottla_protocol::wire::DecodeError;
use ottla_quorum::snapshots::SnapshotError;
use ottla_quorum::{Committed, Leadership, Listener, QuorumError, SnapshotReader};
use tracing::error;

use crate::{Backlog, MetadataBatch, QuorumEvent};

/// A [`Listener`] that decodes metadata records.
pub struct QuorumListener {
    on_event: Box<dyn FnMut(QuorumEvent) + Send>,
    backlog: Arc<Backlog>,
    /// Set after a decoding error. Later batches are dropped, because they depend on the lost one.
    broken: bool,
}

impl std::fmt::Debug for QuorumListener {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("QuorumListener").field("broken", &self.broken).finish_non_exhaustive()
    }
}

impl QuorumListener {
    /// Creates a listener that passes every event to `on_event`, in order. It runs on the quorum's thread and
    /// must not block.
    pub fn new(backlog: Arc<Backlog>, on_event: impl FnMut(QuorumEvent) + Send + 'static) -> QuorumListener {
        QuorumListener { on_event: Box::new(on_event), backlog, broken: false }
    }

    fn fail(&mut self, reason: String) {
        self.broken = true;
        (self.on_event)(QuorumEvent::Failed(reason));
    }
}

/// Decodes the framed metadata records of a batch. An error includes the index of the failing record.
pub fn decode(values: &[Bytes]) -> Result<Vec<MetadataRecord>, (usize, DecodeError)> {
    let decode = |(index, value): (usize, &Bytes)| {
        MetadataRecord::decode_framed(value).map(|(record, _)| record).map_err(|error| (index, error))
    };
    values.iter().enumerate().map(decode).collect()
}

impl Listener for QuorumListener {
    fn load_snapshot(
        &mut self,
        end_offset: i64,
        epoch: i32,
        snapshot: &mut SnapshotReader,
    ) -> Result<(), SnapshotError> {
        let timestamp_ms = snapshot.header().last_contained_timestamp;
        let mut reader = snapshot::Reader::default();
        let refuse = |detail: &dyn std::fmt::Display| {
            let id = ottla_raft::SnapshotId { end_offset, epoch };
            let path = ottla_quorum::snapshots::file_name(id).into();
            error!("failed to load metadata snapshot {}: {detail}", ottla_quorum::snapshots::file_name(id));
            SnapshotError::Malformed { path, position: 0, why: "it contains an invalid metadata record" }
        };
        while let Some(batch) = snapshot.next_batch()? {
            for value in &batch.values {
                let (record, _) = MetadataRecord::decode_framed(value).map_err(|error| refuse(&error))?;
                reader.record(&record).map_err(|error| refuse(&error))?;
            }
        }
        self.broken = false;
        (self.on_event)(QuorumEvent::Snapshot(reader.finish(end_offset - 1, epoch, timestamp_ms)));
        Ok(())
    }

    fn has_room(&mut self) -> bool {
        self.backlog.has_room()
    }

    fn commit(&mut self, batch: Committed) {
        if self.broken {
            return;
        }
        let records = match decode(&batch.values) {
            Ok(records) => records,
            Err((index, error)) => {
                let offset = batch.base_offset + index as i64;
                return self
                    .fail(format!("failed to decode the metadata record at offset {offset}: {error}"));
            }
        };
        (self.on_event)(QuorumEvent::Committed(Arc::new(MetadataBatch {
            base_offset: batch.base_offset,
            last_offset: batch.last_offset,
            epoch: batch.epoch,
            timestamp_ms: batch.timestamp,
            size: batch.size,
            records,
            _permit: self.backlog.take(batch.size),
        })));
    }

    fn leadership(&mut self, leadership: Leadership) {
        (self.on_event)(QuorumEvent::Leadership(leadership));
    }

    fn failed(&mut self, error: &QuorumError) {
        self.fail(format!("the metadata quorum failed: {error}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_protocol::metadata_records::{FeatureLevelRecord, NoOpRecord};

    #[test]
    fn batches_are_decoded_whole_or_not_at_all() {
        let noop = MetadataRecord::from(NoOpRecord::default());
        let level = FeatureLevelRecord { name: "metadata.version".into(), feature_level: 30 };
        let level = MetadataRecord::from(level);
        let framed = |record: &MetadataRecord| Bytes::from(record.encode_framed(0).unwrap());
        let values = [framed(&noop), framed(&level)];
        assert_eq!(decode(&values).unwrap(), [noop, level]);
        let values = [values[0].clone(), Bytes::from_static(&[1, 99, 0, 0])];
        assert_eq!(decode(&values).unwrap_err().0, 1, "the second one");
    }

    #[test]
    fn batches_after_an_undecodable_record_are_dropped() {
        let received = Arc::new(parking_lot::Mutex::new(Vec::new()));
        let events = received.clone();
        let mut listener = QuorumListener::new(Arc::default(), move |event| events.lock().push(event));
        let batch = |base_offset: i64, value: &[u8]| Committed {
            base_offset,
            last_offset: base_offset,
            epoch: 1,
            timestamp: 0,
            size: 70,
            values: vec![Bytes::copy_from_slice(value)],
        };
        let noop = MetadataRecord::from(NoOpRecord::default()).encode_framed(0).unwrap();
        listener.commit(batch(0, &noop));
        listener.commit(batch(1, &[1, 99, 0, 0]));
        listener.commit(batch(2, &noop));
        let received = received.lock();
        assert!(
            matches!(&received[..], [QuorumEvent::Committed(_), QuorumEvent::Failed(reason)] if reason.contains("offset 1"))
        );
    }
}
