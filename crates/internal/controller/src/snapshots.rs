//! Metadata snapshots: when one is due and how it is written (Kafka's `SnapshotGenerator`).

use bytes::Bytes;
use ottla_metadata::{Image, snapshot};
use ottla_quorum::SnapshotWriter;
use ottla_quorum::snapshots::SnapshotError;
use ottla_raft::SnapshotId;

/// The thresholds that trigger a snapshot.
#[derive(Debug, Clone, Copy)]
pub struct SnapshotRules {
    /// `metadata.log.max.record.bytes.between.snapshots`
    pub after_bytes: u64,
    /// `metadata.log.max.snapshot.interval.ms`. `None` disables time-based snapshots.
    pub after_ms: Option<i64>,
}

/// The bytes replayed and the time passed since the last snapshot.
#[derive(Debug)]
pub(crate) struct SinceSnapshot {
    rules: SnapshotRules,
    bytes: u64,
    begun_ms: i64,
}

impl SinceSnapshot {
    pub(crate) fn new(rules: SnapshotRules, now_ms: i64) -> SinceSnapshot {
        SinceSnapshot { rules, bytes: 0, begun_ms: now_ms }
    }

    pub(crate) fn restart(&mut self, now_ms: i64) {
        (self.bytes, self.begun_ms) = (0, now_ms);
    }

    pub(crate) fn replayed(&mut self, bytes: usize) {
        self.bytes += bytes as u64;
    }

    /// Returns the reason why a snapshot is due, if it is.
    pub(crate) fn due(&self, now_ms: i64) -> Option<String> {
        if self.bytes >= self.rules.after_bytes {
            return Some(format!("we have replayed at least {} bytes", self.rules.after_bytes));
        }
        let after_ms = self.rules.after_ms.filter(|after_ms| now_ms - self.begun_ms >= *after_ms)?;
        Some(format!("we have waited at least {} minute(s)", after_ms / 60_000))
    }
}

/// Returns the snapshot id for an image, or `None` if the image is empty or does not end at a batch boundary.
pub fn snapshot_id(image: &Image) -> Option<SnapshotId> {
    let at = image.provenance;
    (at.offset >= 0 && at.batch_aligned).then_some(SnapshotId { end_offset: at.offset + 1, epoch: at.epoch })
}

/// A snapshot could not be written.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// Writing the file failed.
    #[error(transparent)]
    File(#[from] SnapshotError),
    /// Encoding a record of the image failed.
    #[error("failed to encode a metadata record: {0}")]
    Encode(#[from] ottla_protocol::wire::EncodeError),
}

/// Writes an image's records to a snapshot. The caller must then finish the writer.
pub fn write_snapshot(image: &Image, writer: &mut SnapshotWriter) -> Result<(), WriteError> {
    for (record, version) in snapshot::records(image) {
        writer.append(Bytes::from(record.encode_framed(version)?))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshots_are_due_by_bytes_and_by_time() {
        let rules = SnapshotRules { after_bytes: 100, after_ms: Some(3_600_000) };
        let mut since = SinceSnapshot::new(rules, 7);
        since.replayed(99);
        assert_eq!(since.due(3_600_006), None);
        assert_eq!(since.due(3_600_007).as_deref(), Some("we have waited at least 60 minute(s)"));
        since.replayed(1);
        assert_eq!(since.due(7).as_deref(), Some("we have replayed at least 100 bytes"));
        since.restart(8);
        assert_eq!(since.due(8), None);
        since.rules.after_ms = None;
        assert_eq!(since.due(i64::MAX), None);
    }

    #[test]
    fn empty_image_has_no_snapshot() {
        let mut image = Image::default();
        image.provenance.offset = -1;
        assert_eq!(snapshot_id(&image), None);
        image.provenance.offset = 6;
        image.provenance.batch_aligned = true;
        assert_eq!(snapshot_id(&image).map(|id| id.end_offset), Some(7));
        image.provenance.batch_aligned = false;
        assert_eq!(snapshot_id(&image), None);
    }
}
