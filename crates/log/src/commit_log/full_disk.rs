//! What goes on while the disk has no room: reading, and deleting, which makes some.

use ottla_records::Batch;
use ottla_records::ids::Offset;

use super::CommitLogError;
use super::intake::Full;
use super::shared::Shared;
use super::writer::Writer;
use crate::dir::CheckpointKind;

impl Shared {
    /// Writes what was appended before, as far as the disk takes it.
    pub(super) fn write_if_room(&self, writer: &mut Writer) -> Result<(), CommitLogError> {
        self.write_all(writer).or_else(|error| if error.is_disk_full() { Ok(()) } else { Err(error) })
    }

    /// A copy of the batch that holds this offset and is not written yet; no bytes at the end, and `None` behind it.
    pub(super) fn unwritten(&self, writer: &Writer, offset: Offset) -> Option<Vec<u8>> {
        let intake = self.intake.lock();
        if offset >= intake.end() {
            return (offset == intake.end()).then(Vec::new);
        }
        if offset >= intake.first() {
            return Some(intake.copy());
        }
        let queue = self.queue.lock();
        let mut batches = writer.refused().iter().cloned().chain(queue.iter().map(Full::copy));
        batches.find(|bytes| Batch::parse(bytes).is_ok_and(|batch| batch.next_offset() > offset))
    }

    /// Files go first: the checkpoint may need their room, and so may records that wait for it.
    pub(super) fn delete_before(&self, writer: &mut Writer, offset: Offset) -> Result<(), CommitLogError> {
        self.write_if_room(writer)?;
        let (written, end) = (writer.log.log_end(), self.intake.lock().end());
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
