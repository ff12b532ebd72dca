//! Decides whether the bytes that a disk has returned are the batch that was written there. Every reader of a log file uses this.
//!
//! The CRC covers a batch from its attributes on. It also fails if the length or the magic has changed, because it is then
//! computed over other bytes. That leaves two fields:
//!
//! * **The base offset.** A batch that has moved down overlaps the one before it. A batch that has moved up leaves a gap, as
//!   compaction does, but also overlaps the next batch or the end of its segment. A move within an existing gap is not noticed.
//! * **The leader epoch**, which is compared with the log's leader epochs.
//!
//! Every replica applies the same rules to the same batches, so a rule that rejected a valid log would stop the whole partition.
//! The rules therefore reject only what no writer produces.

use ottla_base::ids::{LeaderEpoch, NO_LEADER_EPOCH, Offset};
use ottla_base::mutant;
use ottla_records::batch::{BatchError, FRAME_SIZE, LOG_OVERHEAD, peek};
use ottla_records::{Entry, EntryError};

use crate::epochs::{EpochEntry, epoch_at};

/// A larger batch is read only if its length leads to another batch. A changed bit could otherwise allocate a gigabyte.
pub(crate) const LARGE_BATCH: usize = 16 << 20;

/// The reason why bytes are not the batch that was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Flaw {
    #[error(transparent)]
    Invalid(#[from] EntryError),
    #[error("a batch of {0} bytes does not end where the next one begins")]
    Length(usize),
    #[error("offset {0} does not belong to this segment")]
    Outside(Offset),
    #[error("a batch at offset {base} follows one that ends at {previous_end}")]
    OverlapsPrevious { base: Offset, previous_end: Offset },
    #[error("a batch at offset {base} follows a gap, and overlaps the next one at {next}")]
    OverlapsNext { base: Offset, next: Offset, offsets: i64 },
    #[error("leader epoch {epoch} is not that of offset {offset}")]
    Epoch { epoch: LeaderEpoch, offset: Offset },
}

impl From<BatchError> for Flaw {
    fn from(error: BatchError) -> Flaw {
        Flaw::Invalid(error.into())
    }
}

/// What the log knows about a segment without reading it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Bounds<'a> {
    /// The segment's base offset.
    pub(crate) base: Offset,
    /// The base offset of the next segment, or the log end offset.
    pub(crate) end: Offset,
    /// The log's leader epochs, or `None` if those of the batches are not checked.
    pub(crate) epochs: Option<&'a [EpochEntry]>,
}

/// What is known about the batch before the one that is verified.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Previous {
    /// Its end offset, or a lower one if that is unknown.
    pub(crate) end: Offset,
    pub(crate) epoch: Option<LeaderEpoch>,
}

impl Previous {
    /// Stands for an unknown batch that ends at or after `end`.
    pub(crate) fn ending_at(end: Offset) -> Previous {
        Previous { end, epoch: None }
    }

    pub(crate) fn of(entry: &Entry<'_>) -> Previous {
        Previous { end: entry.last_offset().saturating_add(1), epoch: Some(entry.leader_epoch()) }
    }
}

/// Returns the first offset of a batch. A message of the old formats states only its last one.
pub(crate) fn base_offset(entry: &Entry<'_>) -> Offset {
    entry.as_batch().map_or(entry.last_offset(), |batch| batch.base_offset)
}

/// Returns whether a leader epoch is out of order with its neighbours, and shared with neither.
pub(crate) fn is_stray(previous: Option<LeaderEpoch>, epoch: LeaderEpoch, next: Option<LeaderEpoch>) -> bool {
    let Some(previous) = previous.filter(|_| epoch != NO_LEADER_EPOCH && next != Some(epoch)) else {
        return false;
    };
    epoch < previous || next.is_some_and(|next| next != NO_LEADER_EPOCH && (previous..epoch).contains(&next))
}

impl Bounds<'_> {
    /// Returns the base offset and the leader epoch in the frame at the start of `bytes`, if it may be a batch of this segment.
    pub(crate) fn frame(&self, bytes: &[u8]) -> Option<(Offset, LeaderEpoch)> {
        let frame = peek(bytes).ok().filter(|frame| (self.base..self.end).contains(&frame.base_offset))?;
        let epoch = bytes[LOG_OVERHEAD..FRAME_SIZE].first_chunk().filter(|_| frame.magic >= 2);
        Some((frame.base_offset, epoch.map_or(NO_LEADER_EPOCH, |epoch| i32::from_be_bytes(*epoch))))
    }

    /// Verifies the batch at the start of `bytes`. The frame of the next batch must follow it, if there is one.
    #[inline]
    pub(crate) fn verify<'b>(&self, bytes: &'b [u8], previous: Previous) -> Result<Entry<'b>, Flaw> {
        let entry = Entry::parse(bytes)?;
        entry.verify()?;
        let (base, last) = (base_offset(&entry), entry.last_offset());
        if mutant::is("crc-alone-trusted") {
            return Ok(entry);
        }
        if base < self.base || !(base..self.end).contains(&last) {
            return Err(Flaw::Outside(if base < self.base { base } else { last }));
        }
        if base < previous.end {
            return Err(Flaw::OverlapsPrevious { base, previous_end: previous.end });
        }
        let next = || self.frame(&bytes[entry.bytes().len()..]);
        if base > previous.end
            && let Some((next, _)) = next().filter(|(next, _)| *next <= last)
        {
            return Err(Flaw::OverlapsNext { base, next, offsets: last - base + 1 });
        }
        let (Some(epochs), epoch) = (self.epochs, entry.leader_epoch()) else { return Ok(entry) };
        let differs = |(offset, epoch): (Offset, LeaderEpoch)| {
            epoch != NO_LEADER_EPOCH && epoch_at(epochs, offset).is_some_and(|known| known != epoch)
        };
        let is_wrong = match epoch_at(epochs, last) {
            None => is_stray(previous.epoch, epoch, next().map(|(_, epoch)| epoch)),
            // If a neighbour differs too, the checkpoint of the leader epochs is wrong rather than two batches.
            Some(known) => {
                ![known, NO_LEADER_EPOCH].contains(&epoch)
                    && !previous.epoch.is_some_and(|epoch| differs((previous.end - 1, epoch)))
                    && !next().is_some_and(differs)
            }
        };
        if is_wrong { Err(Flaw::Epoch { epoch, offset: base }) } else { Ok(entry) }
    }
}
