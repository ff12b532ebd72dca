//! The damaged parts of a segment.

use std::fmt;
use std::ops::Range;

use ottla_base::ids::Offset;

/// A part of a segment whose batches are missing or invalid.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Hole {
    /// The offsets between the valid batches around it. It is empty if the invalid bytes have displaced no batch.
    pub offsets: Range<Offset>,
    /// The invalid bytes of the log file. It is empty if the file ends early.
    pub bytes: Range<u32>,
    /// What is wrong at the start of the hole.
    pub reason: String,
}

impl fmt::Display for Hole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Range { start, end } = self.offsets;
        match end - start {
            ..=0 => write!(f, "no offset is affected")?,
            1 => write!(f, "offset {start} is damaged")?,
            _ => write!(f, "the offsets {start} to {} are damaged", end - 1)?,
        }
        write!(f, " (at position {}: {})", self.bytes.start, self.reason)
    }
}

/// The reason why a segment awaits an [examination](crate::Examination).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Doubt {
    /// Its offset or time index is wrong. Only some lookups fail, so the log does not count as damaged.
    Lookups,
    /// Its batches or its transaction index are damaged, or its file is new and has no indexes yet.
    Contents,
}

/// What a scan has found in a segment.
#[derive(Debug, Clone)]
pub(crate) struct SegmentDamage {
    /// In the order of the file.
    pub(crate) holes: Vec<Hole>,
    /// The offset after the last valid batch or hole.
    pub(crate) end: Offset,
    /// The size of the file before it was damaged, if it is known.
    pub(crate) expected_size: Option<u32>,
    /// Whether the holes are only on the disk, and the page cache still had the whole file.
    pub(crate) is_cached: bool,
}

impl SegmentDamage {
    /// Makes the whole file of `size` bytes one hole.
    pub(crate) fn whole(offsets: Range<Offset>, size: u32, reason: String) -> SegmentDamage {
        SegmentDamage {
            end: offsets.end,
            holes: vec![Hole { offsets, bytes: 0..size, reason }],
            expected_size: None,
            is_cached: false,
        }
    }
}
