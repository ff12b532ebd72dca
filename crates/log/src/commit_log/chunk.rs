//! A reader's buffer of batches, and their position in the log.

use std::fmt::Display;
use std::path::PathBuf;
use std::sync::Arc;

use ottla_base::ids::Offset;
use ottla_records::batch::BatchHeader;

use super::CommitLogError;
use super::shared::Shared;
use crate::error::Error;
use crate::log::ReadUpTo;
use crate::slice::Slice;

/// Read size. Small enough to stay in the CPU cache while the records are verified and returned.
const CHUNK_BYTES: usize = 256 << 10;

/// A run of whole, verified batches.
#[derive(Debug, Default)]
pub(super) struct Chunk {
    /// The first `filled` bytes are valid. The buffer is reused once all records that share it are dropped.
    pub(super) bytes: Arc<Vec<u8>>,
    pub(super) filled: usize,
    /// False for an in-memory copy of a batch that could not be written because the disk is full.
    pub(super) is_from_file: bool,
    /// The segment's base offset. `position` is where the chunk starts in its file.
    segment: Offset,
    position: u64,
}

impl Chunk {
    /// Reads from the batch that contains `next`, or nothing at the log end.
    pub(super) fn fill(&mut self, shared: &Shared, next: Offset) -> Result<(), CommitLogError> {
        self.filled = 0;
        let (slice, is_at_end) = shared.with_writer(|writer| {
            if writer.log.log_end() <= next {
                shared.write_if_space(writer)?;
            }
            let is_at_end = writer.log.log_end() <= next;
            let slice = match (writer.has_failed_write() && is_at_end).then(|| shared.unwritten(writer, next))
            {
                Some(Some(batch)) => Slice::from_bytes(batch.into()),
                _ => writer.log.begin_read(next, CHUNK_BYTES, true, ReadUpTo::LogEnd)?.slice,
            };
            self.segment = slice.segment().unwrap_or(writer.log.active_base());
            Ok((slice, is_at_end))
        })?;
        self.is_from_file = slice.segment().is_some();
        self.position = slice.position();
        if Arc::get_mut(&mut self.bytes).is_none() {
            self.bytes = Arc::default();
        }
        let bytes = Arc::get_mut(&mut self.bytes).expect("LOG-35: the buffer is not shared");
        let filled = slice.read_into(bytes)?;
        let first = (filled > 0).then(|| BatchHeader::parse(&bytes[..filled]));
        let first = first.transpose().map_err(|error| self.corrupt(shared, 0, &error))?;
        if first.map_or(!is_at_end, |first| first.base_offset > next && !shared.may_have_gaps()) {
            return Err(self.corrupt(shared, 0, &format_args!("no batch holds offset {next}")));
        }
        self.filled = filled;
        Ok(())
    }

    fn path(&self, shared: &Shared) -> PathBuf {
        shared.dir.partition_path(&shared.partition).join(format!("{:020}.log", self.segment))
    }

    /// Returns a corruption error for the batch that starts at byte `at` of the chunk.
    #[cold]
    pub(super) fn corrupt(&self, shared: &Shared, at: usize, reason: &dyn Display) -> CommitLogError {
        Error::corrupt(&self.path(shared), self.position + at as u64, reason.to_string()).into()
    }
}
