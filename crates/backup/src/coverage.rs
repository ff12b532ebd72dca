//! Which pieces a set of partitions needs, and whether they have all been seen.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::format::data::Piece;
use crate::format::manifest::DataRef;
use crate::format::state::{Lineage, PartitionKey, SavedPoint, State};
use crate::{Error, ErrorKind, Result};

/// The offsets that a partition takes from one copy.
#[derive(Debug, Clone)]
pub(crate) struct Span {
    pub partition: PartitionKey,
    pub offsets: Range<i64>,
    /// The pieces so far reach from the start of `offsets` to here.
    reached: i64,
}

/// The spans by copy.
#[derive(Debug, Clone, Default)]
pub(crate) struct Coverage(BTreeMap<u64, Span>);

impl Lineage {
    /// Divides a range of offsets among the copies.
    pub(crate) fn spans(&self, offsets: Range<i64>) -> impl Iterator<Item = (u64, Range<i64>)> {
        let copies = self.ancestors.iter().copied().chain([(self.copy, i64::MAX)]);
        let spans = copies.scan(offsets.start, move |start, (copy, end)| {
            let span = *start..end.min(offsets.end);
            *start = end.max(*start);
            Some((copy, span))
        });
        spans.filter(|(_, span)| !span.is_empty())
    }
}

pub(crate) fn lacks((topic, index): &PartitionKey, offset: i64) -> Error {
    let message = format_args!("no data object has the batches of {topic}-{index} from offset {offset} on");
    Error::new(ErrorKind::Damaged, message)
}

impl Coverage {
    pub(crate) fn of_point(point: &SavedPoint) -> Coverage {
        let mut coverage = Coverage::default();
        for (key, saved) in &point.partitions {
            coverage.add(key, &saved.lineage, saved.point.log_start..saved.point.end_offset);
        }
        coverage
    }

    /// Returns what later points may need of the pieces so far.
    pub(crate) fn of_tails(state: &State) -> Coverage {
        let mut coverage = Coverage::default();
        state.tails.iter().for_each(|(key, tail)| coverage.add(key, &tail.lineage, tail.start..tail.end));
        coverage
    }

    pub(crate) fn add(&mut self, partition: &PartitionKey, lineage: &Lineage, offsets: Range<i64>) {
        for (copy, offsets) in lineage.spans(offsets) {
            self.0.insert(copy, Span { partition: partition.clone(), reached: offsets.start, offsets });
        }
    }

    /// Returns false if the object's reference shows that none of its pieces is needed.
    pub(crate) fn may_need(&self, data: &DataRef) -> bool {
        let has_copy =
            |(first, last): &(u64, u64)| self.0.range(first..).next().is_some_and(|(copy, _)| copy <= last);
        data.copies.as_ref().is_none_or(|ranges| ranges.iter().any(has_copy))
    }

    /// Returns the span that needs the piece.
    pub(crate) fn span(&self, piece: &Piece) -> Option<&Span> {
        self.0.get(&piece.copy).filter(|span| piece.from < span.offsets.end && piece.to > span.offsets.start)
    }

    /// Takes note of the next piece, and returns the span that needs it. Fails if a piece before it is missing.
    pub(crate) fn pass(&mut self, piece: &Piece) -> Result<Option<&Span>> {
        let is_needed = self.span(piece).is_some();
        let Some(span) = self.0.get_mut(&piece.copy).filter(|_| is_needed) else { return Ok(None) };
        if piece.from > span.reached {
            return Err(lacks(&span.partition, span.reached));
        }
        span.reached = span.reached.max(piece.to);
        Ok(Some(span))
    }

    /// Fails unless all needed pieces have passed.
    pub(crate) fn missing(&self) -> Result<()> {
        let incomplete = self.0.values().find(|span| span.reached < span.offsets.end);
        incomplete.map_or(Ok(()), |span| Err(lacks(&span.partition, span.reached)))
    }
}
