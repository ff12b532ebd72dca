//! Decides which batches go into the next commit.
//!
//! As long as a topic has no committed transactions, a commit may end anywhere. The first one stops its partition, and the writer
//! needs a *point*: a cut of all partitions in which every transaction is whole or absent. It then reads exactly up to that
//! point, and commits only when all partitions are there.
//!
//! A transaction that is open at a point is left for a later one, while the batches around it are written. Reading then resumes at
//! the first of its batches, and passes over those that the table has.

use std::collections::BTreeMap;

use ottla_base::mutant;
use serde::{Deserialize, Serialize};

/// The records of one partition that a table includes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionCut {
    /// No record from this offset on is included.
    pub end: i64,
    /// The leader epoch of the record before `end`, if it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_epoch: Option<i32>,
    /// For each producer with an undecided transaction, the lower offset from which none of its transactions is included.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub undecided: BTreeMap<i64, i64>,
}

impl PartitionCut {
    /// Creates a cut that has everything before `end`.
    pub fn at(end: i64) -> PartitionCut {
        PartitionCut { end, ..PartitionCut::default() }
    }

    /// Returns the offset before which every committed record is included.
    pub fn resume_offset(&self) -> i64 {
        self.undecided.values().fold(self.end, |lowest, first| lowest.min(*first))
    }

    /// Returns whether a committed record is included. `producer` is set for that of a transaction.
    pub fn includes(&self, offset: i64, producer: Option<i64>) -> bool {
        offset < self.limit(producer)
    }

    fn limit(&self, producer: Option<i64>) -> i64 {
        producer.and_then(|id| self.undecided.get(&id).copied()).unwrap_or(self.end)
    }

    /// Returns the cut that includes the records of both.
    fn union(&self, other: &PartitionCut) -> PartitionCut {
        let longer = if other.end > self.end { other } else { self };
        let limit = |id: &i64| (*id, self.limit(Some(*id)).max(other.limit(Some(*id))));
        let undecided = longer.undecided.keys().map(limit).filter(|(_, first)| *first < longer.end).collect();
        PartitionCut { undecided, ..*longer }
    }
}

/// What has become of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// It has committed.
    Committed,
    /// It has aborted.
    Aborted,
    /// The fetch does not show it.
    Unknown,
}

/// A batch with records, or its rest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Batch {
    /// Its first offset that has not been read.
    pub first: i64,
    /// The producer ID and the outcome of its transaction.
    pub transaction: Option<(i64, Outcome)>,
}

/// What to do with a [`Batch`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Write its records, and advance.
    Write,
    /// The table has its records. They still replace a key's earlier records, which may be written only now. Then advance.
    Replay,
    /// Only advance.
    Skip,
    /// Read no further in this partition for now.
    Stop,
}

/// The batches that a writer has read since its last commit.
#[derive(Debug)]
pub struct Progress {
    /// What is written. While there is a `target`, so is its part before the positions.
    written: Vec<PartitionCut>,
    target: Option<Vec<PartitionCut>>,
    positions: Vec<i64>,
    /// Whether a committed transaction was met since the last point was set.
    has_met_transaction: bool,
}

impl Progress {
    /// Continues after a committed cut.
    pub fn new(cut: Vec<PartitionCut>) -> Progress {
        let positions = cut.iter().map(PartitionCut::resume_offset).collect();
        Progress { written: cut, target: None, positions, has_met_transaction: false }
    }

    /// Returns the number of partitions.
    pub fn partitions(&self) -> usize {
        self.written.len()
    }

    /// Adds empty partitions, up to this number.
    pub fn grow(&mut self, partitions: usize) {
        let partitions = partitions.max(self.partitions());
        self.written.resize(partitions, PartitionCut::default());
        self.positions.resize(partitions, 0);
        self.target.iter_mut().for_each(|target| target.resize(partitions, PartitionCut::default()));
    }

    /// Returns whether [`Progress::set_point`] must be called before more can be read.
    pub fn needs_point(&self) -> bool {
        self.target.is_none()
            && (self.has_met_transaction || self.written.iter().any(|it| !it.undecided.is_empty()))
    }

    /// Makes a point the end of the next commit.
    ///
    /// # Panics
    /// An earlier point has not been reached.
    pub fn set_point(&mut self, point: &[PartitionCut]) {
        assert!(self.target.is_none(), "TABLE-4 a writer has one point at a time");
        self.grow(point.len());
        let union = |(index, written): (usize, &PartitionCut)| {
            point.get(index).map_or_else(|| written.clone(), |it| written.union(it))
        };
        let target: Vec<_> = self.written.iter().enumerate().map(union).collect();
        for ((position, written), target) in self.positions.iter_mut().zip(&self.written).zip(&target) {
            // A transaction that is still undecided need not be read again, unless another one is to be written.
            let decided = written.undecided.iter().filter(|(id, first)| target.includes(**first, Some(**id)));
            *position = decided.fold(written.end, |lowest, (_, first)| lowest.min(*first));
        }
        self.target = Some(target);
        self.has_met_transaction = false;
        self.settle();
    }

    /// Returns the offset at which to fetch, and the leader epoch that the log must have before it.
    pub fn position(&self, partition: usize) -> (i64, Option<i32>) {
        let (position, written) = (self.positions[partition], &self.written[partition]);
        (position, written.last_epoch.filter(|_| position == written.end))
    }

    /// Returns the offset that the partition must reach for the point, if there is one.
    pub fn goal(&self, partition: usize) -> Option<i64> {
        self.target.as_ref().map(|target| target[partition].end)
    }

    /// Decides about the batch at the partition's position.
    pub fn handle_batch(&mut self, partition: usize, batch: Batch) -> Step {
        let (producer, outcome) =
            batch.transaction.map_or((None, Outcome::Committed), |(id, outcome)| (Some(id), outcome));
        let Some(target) = self.target.as_ref().map(|target| &target[partition]) else {
            self.has_met_transaction |= producer.is_some() && outcome != Outcome::Aborted;
            return match outcome {
                _ if !self.written[partition].undecided.is_empty() => Step::Stop,
                Outcome::Aborted => Step::Skip,
                Outcome::Committed if producer.is_none() || mutant::is("table-ignores-points") => Step::Write,
                _ => Step::Stop,
            };
        };
        if batch.first >= target.end {
            // Compaction has removed the batches up to the point.
            self.advance(partition, batch.first, None);
            return Step::Stop;
        }
        self.has_met_transaction |= producer.is_some();
        match outcome {
            _ if !target.includes(batch.first, producer) => Step::Skip,
            Outcome::Aborted => Step::Skip,
            Outcome::Unknown => Step::Stop,
            Outcome::Committed if self.written[partition].includes(batch.first, producer) => Step::Replay,
            Outcome::Committed => Step::Write,
        }
    }

    /// Moves the position to `offset`, after a batch or a marker. `last_epoch` is that of a batch that ends there.
    pub fn advance(&mut self, partition: usize, offset: i64, last_epoch: Option<i32>) {
        let position = &mut self.positions[partition];
        match &mut self.target {
            _ if offset <= *position => {}
            Some(target) => {
                let target = &mut target[partition];
                *position = offset.min(target.end);
                if offset == target.end && last_epoch.is_some() {
                    target.last_epoch = last_epoch;
                }
            }
            None if self.written[partition].undecided.is_empty() => {
                *position = offset;
                self.written[partition] = PartitionCut { last_epoch, ..PartitionCut::at(offset) };
            }
            None => {}
        }
    }

    /// Continues at the log start offset, which has overtaken the position.
    pub fn skip_deleted(&mut self, partition: usize, log_start: i64) {
        let deleted = PartitionCut::at(log_start);
        for cut in self.target.iter_mut().chain([&mut self.written]) {
            cut[partition] = cut[partition].union(&deleted);
        }
        self.positions[partition] = self.positions[partition].max(log_start);
    }

    /// Returns the cut of everything that was written, if it may be committed.
    pub fn cut(&mut self) -> Option<&[PartitionCut]> {
        self.settle();
        self.target.is_none().then_some(&self.written[..])
    }

    fn settle(&mut self) {
        let is_reached = |target: &mut Vec<PartitionCut>| {
            target.iter().zip(&self.positions).all(|(cut, position)| *position >= cut.end)
        };
        if let Some(target) = self.target.take_if(is_reached) {
            self.written = target;
        }
    }
}
