//! Operations that must work on a full disk: reads, and deletions that free space.

use ottla_base::ids::Offset;
use ottla_records::Batch;

use super::CommitLogError;
use super::accumulator::ClosedBatch;
use super::shared::Shared;
use super::writer::Writer;
use crate::dir::CheckpointKind;

impl Shared {
    /// Writes all appended records, ignoring a full disk.
    pub(super) fn write_if_space(&self, writer: &mut Writer) -> Result<(), CommitLogError> {
        self.write_all(writer).or_else(|error| if error.is_disk_full() { Ok(()) } else { Err(error) })
    }

    /// Returns a copy of the unwritten batch that contains `offset`: empty at the log end, `None` past it.
    pub(super) fn unwritten(&self, writer: &Writer, offset: Offset) -> Option<Vec<u8>> {
        let accumulator = self.accumulator.lock();
        if offset >= accumulator.end() {
            return (offset == accumulator.end()).then(Vec::new);
        }
        if offset >= accumulator.first() {
            return Some(accumulator.copy());
        }
        let queue = self.queue.lock();
        let mut batches = writer.failed_batches().iter().cloned().chain(queue.iter().map(ClosedBatch::copy));
        batches.find(|bytes| Batch::parse(bytes).is_ok_and(|batch| batch.next_offset() > offset))
    }

    /// Advances the log start offset. Files are deleted first, because the checkpoint and any unwritten
    /// records may need the space.
    pub(super) fn delete_before(&self, writer: &mut Writer, offset: Offset) -> Result<(), CommitLogError> {
        self.write_if_space(writer)?;
        let (written, end) = (writer.log.log_end(), self.accumulator.lock().end());
        if written < offset && offset <= end {
            writer.delete_before(written)?;
            self.write_all(writer)?;
        }
        writer.delete_before(offset)?;
        if writer.durable_start < offset {
            self.checkpoint(CheckpointKind::LogStart, writer.log.log_start())?;
            writer.durable_start = writer.log.log_start();
        }
        Ok(())
    }
}
