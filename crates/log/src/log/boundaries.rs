//! Boundary files: where the previous segment ended when a segment was created.
//!
//! A power loss can remove the unflushed tail of a segment and leave the next segment in place. In a compacted log the
//! segments alone cannot tell that hole from a gap left by compaction. So each roll first creates an empty file named
//! `BASE.follows-END.deleted`. A directory keeps the order of its name changes, so if the new segment survives, its boundary
//! file does too, without an fsync. Recovery compares `END` with the end that it finds.
//!
//! The suffix makes Apache Kafka and earlier releases delete the file when they load the log. It therefore never describes
//! segments that another program has changed since. A gap without a boundary file was written by such a program and cannot be
//! checked locally: see [`Log::unverified_gap`].

use ottla_base::ids::Offset;

use super::Log;
use crate::error::Error;
use crate::fs::OpenMode;

const PREFIX: &str = "follows-";
const SUFFIX: &str = ".deleted";
const UNKNOWN: &str = "unknown";

/// One boundary file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Boundary {
    /// The base offset of the segment after the boundary, or the start of an unverified gap inside a segment.
    pub(super) base: Offset,
    /// The end offset of the segment before it, or `None` for a gap that recovery could not verify.
    pub(super) previous_end: Option<Offset>,
}

impl Boundary {
    /// Parses a file name that was split into its offset and the text after the first dot.
    pub(super) fn parse(base: Offset, rest: &str) -> Option<Boundary> {
        let previous_end = match rest.strip_prefix(PREFIX)?.strip_suffix(SUFFIX)? {
            UNKNOWN => None,
            digits => Some(digits.parse().ok()?),
        };
        Some(Boundary { base, previous_end })
    }

    fn file_name(self) -> String {
        let end = self.previous_end.map_or_else(|| UNKNOWN.to_owned(), |end| end.to_string());
        format!("{:020}.{PREFIX}{end}{SUFFIX}", self.base)
    }
}

impl Log {
    /// The start of the first gap that recovery could not verify, if there is one.
    ///
    /// Such a gap lies above the recovery point in a compacted log that Apache Kafka or an earlier release did not close. It is
    /// either the result of compaction or a lost tail. The records after it are kept, because they may be the only copy. A
    /// follower must truncate to this offset before it fetches, and then call [`Log::accept_gaps`]. The gap is reported again
    /// after a restart until then.
    ///
    /// A gap before the last batch of a log that is not compacted counts too, after a crash. No later batch and no checkpoint
    /// shows whether that batch's base offset is damaged, so the [log end](Log::verified_end) cannot be trusted either.
    pub fn unverified_gap(&self) -> Option<Offset> {
        self.unverified_gap
    }

    /// Returns the log end offset, without a last batch whose base offset [may be damaged](Log::unverified_gap).
    pub fn verified_end(&self) -> Offset {
        self.unverified_gap.filter(|_| !self.config.compact).map_or(self.end, |gap| gap.min(self.end))
    }

    /// Accepts the log as it is: [`Log::unverified_gap`] returns `None` from here on. [`Log::confirm`] does this too.
    pub fn accept_gaps(&mut self) -> Result<(), Error> {
        if self.unverified_gap.take().is_none() {
            return Ok(());
        }
        self.remove_boundaries(|boundary| boundary.previous_end.is_none())?;
        self.dir.sync_dir(&self.path)
    }

    /// Records the end of the segment at index `previous`, before a segment at `base` is created after it.
    pub(super) fn record_boundary(&mut self, previous: usize, base: Offset) -> Result<(), Error> {
        // A roll that failed may have left one.
        let active = self.active().base;
        self.remove_boundaries(|boundary| boundary.base > active && boundary.previous_end.is_some())?;
        // Without compaction, recovery treats every offset gap as lost data. The exception is a gap in the leader's
        // batches, which means that the topic was compacted earlier.
        if !self.config.compact && base == self.stored_end() {
            return Ok(());
        }
        let segment = &self.segments[previous];
        let end = segment.next_offset(segment.files(&self.dir, &self.path))?;
        self.create_boundary(Boundary { base, previous_end: Some(end) })
    }

    /// Records that the gap before or at `base` could not be verified.
    pub(super) fn record_unverified_gap(&mut self, base: Offset) -> Result<(), Error> {
        let boundary = Boundary { base, previous_end: None };
        match self.create_boundary(boundary) {
            // A node must start on a full disk. The gap is still known for as long as the log is open.
            Err(Error::DiskFull { .. }) => self.boundaries.push(boundary),
            created => created?,
        }
        Ok(())
    }

    fn create_boundary(&mut self, boundary: Boundary) -> Result<(), Error> {
        self.dir.open_file(&self.path.join(boundary.file_name()), OpenMode::Replace)?;
        self.dir_changes += 1;
        self.boundaries.push(boundary);
        Ok(())
    }

    pub(super) fn boundary_at(&self, base: Offset) -> Option<Boundary> {
        self.boundaries.iter().copied().find(|boundary| boundary.base == base)
    }

    /// Runs after recovery: removes the boundary files that describe nothing in the log, and finds the first unverified gap.
    pub(super) fn load_boundaries(&mut self) -> Result<(), Error> {
        if let Some(gap) = self.unverified_gap
            && !self.boundaries.contains(&Boundary { base: gap, previous_end: None })
        {
            self.record_unverified_gap(gap)?;
        }
        if self.boundaries.is_empty() {
            return Ok(());
        }
        let bases: Vec<Offset> = self.segments[1..].iter().map(|segment| segment.base).collect();
        let (start, end, is_compacted) = (self.start, self.end, self.config.compact);
        let separates = |it: &Boundary| it.base > start && bases.binary_search(&it.base).is_ok();
        let is_inside =
            |it: &Boundary| it.previous_end.is_none() && !is_compacted && (start..end).contains(&it.base);
        self.remove_boundaries(|it| !separates(it) && !is_inside(it))?;
        let unverified = self.boundaries.iter().filter(|boundary| boundary.previous_end.is_none());
        self.unverified_gap = match unverified.min_by_key(|boundary| boundary.base) {
            Some(first) if separates(first) => {
                let previous = &self.segments[self.segment_at(first.base - 1)];
                Some(previous.next_offset(previous.files(&self.dir, &self.path))?)
            }
            first => first.map(|boundary| boundary.base),
        };
        Ok(())
    }

    /// Removes the boundary files after segments that are durable. Those of gaps stay, because recovery starts at the
    /// checkpointed recovery point, which may be lower.
    pub(super) fn prune_boundaries(&mut self, durable: Offset) -> Result<(), Error> {
        self.remove_boundaries(|it| it.base <= durable && it.previous_end == Some(it.base))
    }

    /// Removes the boundary files below a checkpointed recovery point. Those of unverified gaps stay.
    pub(super) fn prune_checkpointed_boundaries(&mut self, durable: Offset) -> Result<(), Error> {
        self.remove_boundaries(|boundary| boundary.base <= durable && boundary.previous_end.is_some())
    }

    pub(super) fn remove_boundaries(&mut self, is_removed: impl Fn(&Boundary) -> bool) -> Result<(), Error> {
        for boundary in self.boundaries.iter().filter(|boundary| is_removed(boundary)) {
            self.dir.remove_file(&self.path.join(boundary.file_name()))?;
            self.dir_changes += 1;
        }
        self.boundaries.retain(|boundary| !is_removed(boundary));
        Ok(())
    }
}
