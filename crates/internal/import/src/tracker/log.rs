//! The recent transactions of one source partition, as its batches show them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ottla_base::ids::{Offset, ProducerId};
use ottla_records::{Batch, ControlRecord};

/// A cut that needs the end of a batch which was thinned out moves to a later one.
const MAX_BATCH_ENDS: usize = 256;
/// Forgetting these producers only makes some cuts later than necessary.
const MAX_FOLLOWED: usize = 1_024;

/// The first and the last offset of a transaction's records in one partition.
pub(super) type Span = (Offset, Offset);

#[derive(Debug)]
pub(super) struct Marker {
    pub(super) offset: Offset,
    pub(super) producer_id: ProducerId,
    pub(super) epoch: i16,
    pub(super) is_commit: bool,
    /// `None` if the marker is a duplicate, the transaction has no records here, or they were not seen.
    pub(super) records: Option<Span>,
    /// Whether the transaction may have earlier records here, which were not seen.
    pub(super) is_partial: bool,
}

/// The lowest and the highest possible value of a count.
pub(super) type Bounds = (usize, usize);

#[derive(Debug, Default)]
pub(super) struct Log {
    /// The offset after the last batch seen.
    pub(super) position: Offset,
    /// No survey that began below this offset can be used.
    pub(super) valid_from: Offset,
    pub(super) open: BTreeMap<ProducerId, Span>,
    /// The producers whose current transaction was seen from its start.
    followed: BTreeSet<ProducerId>,
    /// The markers since the last survey's first reading.
    pub(super) markers: VecDeque<Marker>,
    /// The offset after each batch since the last survey's first reading, thinned out if there are many.
    batch_ends: VecDeque<Offset>,
    /// For each producer, how many of its [commits](super::commits::Commit) that name this partition have their marker before
    /// `markers`. A producer without an entry has none. `None` if that is unknown for all.
    pub(super) marked: Option<BTreeMap<ProducerId, Bounds>>,
}

impl Log {
    pub(super) fn new(position: Offset) -> Log {
        Log { position, valid_from: position, ..Log::default() }
    }

    /// Gives up the markers so far, and the surveys that began before `valid_from`.
    pub(super) fn forget(&mut self, valid_from: Offset) {
        self.valid_from = self.valid_from.max(valid_from);
        self.markers = VecDeque::new();
        self.marked = None;
    }

    /// Forgets the open transactions, because batches are missing.
    pub(super) fn lose_transactions(&mut self) {
        self.open.clear();
        self.followed.clear();
    }

    fn follow(&mut self, producer_id: ProducerId) {
        if self.followed.insert(producer_id) && self.followed.len() > MAX_FOLLOWED {
            self.followed = BTreeSet::from([producer_id]);
        }
    }

    /// Moves the position behind a batch.
    pub(super) fn pass(&mut self, end: Offset) {
        if self.batch_ends.len() == MAX_BATCH_ENDS {
            let mut keeps = false;
            self.batch_ends.retain(|_| {
                keeps = !keeps;
                keeps
            });
        }
        self.batch_ends.push_back(end);
        self.position = end;
    }

    /// Returns the end of a batch at or after `offset`.
    pub(super) fn batch_end(&self, offset: Offset) -> Offset {
        self.batch_ends.iter().copied().find(|end| *end >= offset).unwrap_or(self.position)
    }

    /// Drops what precedes a survey's first reading.
    pub(super) fn drop_before(&mut self, offset: Offset) {
        self.markers.retain(|marker| marker.offset >= offset);
        self.batch_ends.retain(|end| *end > offset);
    }

    /// Notes a transactional batch.
    pub(super) fn note(&mut self, batch: &Batch<'_>) {
        let producer_id = batch.producer_id;
        if !batch.is_control() {
            self.open.entry(producer_id).or_insert((batch.base_offset, 0)).1 = batch.last_offset();
            if batch.base_sequence == 0 {
                self.follow(producer_id);
            }
        } else if let Some(Ok(record)) = batch.plain_records().and_then(|mut records| records.next())
            && let Ok(ControlRecord::EndTransaction { commit, .. }) = ControlRecord::parse(&record)
        {
            let (offset, epoch) = (batch.base_offset, batch.producer_epoch);
            let records = self.open.remove(&producer_id);
            let is_partial = !self.followed.contains(&producer_id);
            self.follow(producer_id);
            self.markers.push_back(Marker {
                offset,
                producer_id,
                epoch,
                is_commit: commit,
                records,
                is_partial,
            });
        }
    }

    /// Returns the producer and the first offset of each transaction that is open at `offset`, which is in the last survey.
    pub(super) fn open_at(&self, offset: Offset) -> impl Iterator<Item = (ProducerId, Offset)> {
        let ended = self
            .markers
            .iter()
            .filter(move |it| it.offset >= offset)
            .filter_map(|it| Some((it.producer_id, it.records?.0)));
        ended
            .chain(self.open.iter().map(|(id, (first, _))| (*id, *first)))
            .filter(move |(_, first)| *first < offset)
    }

    /// Returns a producer that has transactional batches in the range.
    pub(super) fn producer_between(&self, from: Offset, to: Offset) -> Option<ProducerId> {
        let ended = self.markers.iter().map(|marker| {
            (marker.producer_id, (marker.records.map_or(marker.offset, |(first, _)| first), marker.offset))
        });
        let mut spans = ended.chain(self.open.iter().map(|(id, span)| (*id, *span)));
        spans.find(|(_, (first, last))| *first < to && *last >= from).map(|(id, _)| id)
    }
}
