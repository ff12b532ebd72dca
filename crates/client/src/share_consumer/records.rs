//! Acquired records and their acknowledgements.

use uuid::Uuid;

use super::session::{Data, Range};
use crate::consumer::fetched::{self, Fetched};
use crate::{ConsumerError, ConsumerRecord, TopicPartition};

/// The outcome of processing a record, like Kafka's `AcknowledgeType`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i8)]
pub enum AcknowledgeType {
    /// The record was processed.
    Accept = 1,
    /// The record was not processed and may be redelivered to any member.
    Release = 2,
    /// The record cannot be processed and must not be redelivered.
    Reject = 3,
}

/// The acknowledge type for an offset without a record.
const GAP: i8 = 0;

/// Records of one partition.
#[derive(Debug)]
pub(super) struct Part {
    node: i32,
    at: (Uuid, i32),
    acquired: Vec<(i64, i64, i16)>,
    records: Fetched,
}

impl Part {
    /// Wraps the fetched data of a partition. Returns `None` if no records were acquired.
    pub(super) fn new(
        node: i32,
        partition: TopicPartition,
        data: Data,
        check_crcs: bool,
    ) -> Result<Option<Part>, ConsumerError> {
        let Some((from, ..)) = data.acquired.first() else { return Ok(None) };
        let part = fetched::Part {
            partition,
            bytes: data.records,
            from: *from,
            next: *from,
            leader_epoch: -1,
            aborted: None,
            check_crcs,
            position_version: 0,
        };
        let records = Fetched { parts: vec![part.whole()?], shared: Default::default() };
        Ok(Some(Part { node, at: data.at, acquired: data.acquired, records }))
    }
}

/// The acknowledgements for one partition.
pub(super) struct Acknowledgements {
    pub(super) node: i32,
    pub(super) at: (Uuid, i32),
    pub(super) ranges: Vec<Range>,
}

/// The records acquired by one poll.
///
/// Process them with [`SharedRecords::for_each`], then pass them to
/// [`ShareConsumer::acknowledge`](super::ShareConsumer::acknowledge). If they are dropped instead, they stay
/// locked until `share.record.lock.duration.ms` has passed.
#[derive(Debug)]
pub struct SharedRecords {
    parts: Vec<Part>,
    /// The acknowledge type of each processed offset, in order, for each part.
    acks: Vec<Vec<(i64, i8)>>,
    is_over: bool,
}

impl SharedRecords {
    pub(super) fn new(parts: Vec<Part>) -> SharedRecords {
        SharedRecords { parts, acks: Vec::new(), is_over: false }
    }

    /// Calls `see` with each record and its delivery count, and stores the acknowledge type that it returns.
    /// Stops at the first error of `see`; that record and the remaining ones are released when acknowledged.
    ///
    /// # Errors
    /// [`ConsumerError`] for a corrupt batch or record.
    pub fn for_each<E>(
        &mut self,
        see: impl FnMut(&ConsumerRecord<'_>, i16) -> Result<AcknowledgeType, E>,
    ) -> Result<Result<(), E>, ConsumerError> {
        self.for_each_within(fetched::DECOMPRESSED_MOST, see)
    }

    /// Like [`SharedRecords::for_each`], with bounded memory: a batch that decompresses to more than `most` bytes is an error.
    ///
    /// # Errors
    /// As [`SharedRecords::for_each`].
    pub fn for_each_within<E>(
        &mut self,
        most: usize,
        mut see: impl FnMut(&ConsumerRecord<'_>, i16) -> Result<AcknowledgeType, E>,
    ) -> Result<Result<(), E>, ConsumerError> {
        self.is_over = false;
        self.acks.clear();
        for part in &mut self.parts {
            let (acquired, mut acks, mut range) = (&part.acquired, Vec::new(), 0);
            let ended = part.records.for_each_within(most, |record| {
                let offset = record.record.offset;
                while acquired.get(range).is_some_and(|(_, last, _)| *last < offset) {
                    range += 1;
                }
                let Some((_, _, count)) = acquired.get(range).filter(|(first, ..)| *first <= offset) else {
                    return Ok(());
                };
                acks.push((offset, see(record, *count)? as i8));
                Ok(())
            });
            self.acks.push(acks);
            match ended? {
                Ok(()) => {}
                Err(end) => return Ok(Err(end)),
            }
        }
        self.is_over = true;
        Ok(Ok(()))
    }

    /// Forgets which records were processed.
    pub(super) fn unprocessed(self) -> SharedRecords {
        SharedRecords::new(self.parts)
    }

    /// Converts the acknowledgements to ranges. Unprocessed records are released.
    pub(super) fn into_acknowledgements(self) -> impl Iterator<Item = Acknowledgements> {
        let (is_over, parts) = (self.is_over, self.acks.len());
        let mut acks = self.acks.into_iter();
        self.parts.into_iter().enumerate().map(move |(index, part)| {
            let is_whole = is_over || index + 1 < parts;
            let rest = if is_whole { GAP } else { AcknowledgeType::Release as i8 };
            let acks = acks.next().unwrap_or_default();
            let acquired = part.acquired.iter().map(|(first, last, _)| (*first, *last));
            Acknowledgements { node: part.node, at: part.at, ranges: ranges(acquired, &acks, rest) }
        })
    }
}

/// Builds ranges of one acknowledge type each. Unacknowledged offsets before the last acknowledged one are
/// gaps; later ones get the type `rest`.
fn ranges(acquired: impl Iterator<Item = (i64, i64)>, acks: &[(i64, i8)], rest: i8) -> Vec<Range> {
    let behind = acks.last().map_or(i64::MIN, |(offset, _)| *offset);
    let mut ranges: Vec<Range> = Vec::new();
    let mut add = |first: i64, last: i64, kind: i8| match ranges.last_mut() {
        Some((_, before, types)) if *before == first - 1 && types[0] == kind => *before = last,
        _ if first <= last => ranges.push((first, last, vec![kind])),
        _ => {}
    };
    let mut acks = acks.iter().copied().peekable();
    for (first, last) in acquired {
        let mut at = first;
        while let Some((offset, kind)) = acks.next_if(|(offset, _)| *offset <= last) {
            add(at, offset - 1, GAP);
            add(offset, offset, kind);
            at = offset + 1;
        }
        let gap_to = last.min(behind);
        if at <= gap_to {
            add(at, gap_to, GAP);
            at = gap_to + 1;
        }
        if at <= last {
            add(at, last, rest);
        }
    }
    ranges
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acknowledgements_become_ranges() {
        let whole = ranges([(0, 4)].into_iter(), &[(0, 1), (1, 1), (2, 2), (4, 1)], GAP);
        assert_eq!(whole, [(0, 1, vec![1]), (2, 2, vec![2]), (3, 3, vec![0]), (4, 4, vec![1])]);
        let behind = ranges([(0, 4), (8, 9)].into_iter(), &[(0, 1)], GAP);
        assert_eq!(behind, [(0, 0, vec![1]), (1, 4, vec![0]), (8, 9, vec![0])], "a marker, and holes");
        let ended = ranges([(0, 4), (8, 9)].into_iter(), &[(0, 1), (1, 1)], 2);
        assert_eq!(ended, [(0, 1, vec![1]), (2, 4, vec![2]), (8, 9, vec![2])]);
        assert_eq!(ranges([(5, 9)].into_iter(), &[], 2), [(5, 9, vec![2])]);
    }
}
