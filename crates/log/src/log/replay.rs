//! Derives the producer state at an offset, from the latest snapshot and the batches that follow it.

use std::ops::Range;

use ottla_base::ids::{LeaderEpoch, Offset};
use ottla_records::Entry;

use super::Log;
use super::import::is_jump;
use super::open::{LoadReport, Repair};
use crate::error::Error;
use crate::fs::read_file;
use crate::index::{AbortedTxn, FileKind};
use crate::producers::{Checked, Incoming, Origin, Producers, Transaction, snapshot};
use crate::verify::{Bounds, Previous};
use crate::walk::Batches;

/// A producer state to which stored batches are applied.
#[derive(Debug)]
pub(super) struct Replay {
    producers: Producers,
    /// The leader epoch of the last batch.
    epoch: Option<LeaderEpoch>,
}

impl Replay {
    /// Returns the offset up to which batches have been applied.
    pub(super) fn end(&self) -> Offset {
        self.producers.end_offset
    }

    /// Returns whether batches at these offsets, which cannot be applied, may abort an open transaction.
    pub(super) fn may_miss_marker(&self, offsets: Range<Offset>) -> bool {
        !offsets.is_empty() && self.producers.first_undecided_offset().is_some()
    }

    /// Applies a batch unless the state has it already, and passes the transaction that it aborts to `on_abort`.
    pub(super) fn apply(&mut self, entry: &Entry<'_>, on_abort: impl FnMut(AbortedTxn)) {
        self.apply_in_epoch(entry, Some(entry.leader_epoch()), on_abort);
    }

    /// Like [`Replay::apply`], for a batch whose own leader epoch may be damaged.
    pub(super) fn apply_in_epoch(
        &mut self,
        entry: &Entry<'_>,
        epoch: Option<LeaderEpoch>,
        mut on_abort: impl FnMut(AbortedTxn),
    ) {
        if entry.last_offset() < self.end() {
            return;
        }
        if let Some(batch) = entry.as_batch() {
            if epoch.is_some_and(|epoch| is_jump(self.epoch.replace(epoch), epoch)) {
                self.producers.forget_before(batch.base_offset, true);
            }
            if batch.has_producer_id() {
                let (base_offset, max_timestamp) = (batch.base_offset, batch.max_timestamp);
                let incoming = [Incoming { batch: *batch, base_offset, max_timestamp }];
                let checked = self.producers.check(Origin::Replication, Transaction::default(), &incoming);
                let Ok(Checked::New(update)) = checked else {
                    unreachable!("LOG-23: a replayed batch is never rejected or a duplicate");
                };
                for (completed, last_stable_offset) in self.producers.apply(update).aborted {
                    on_abort(AbortedTxn {
                        producer_id: completed.producer_id,
                        first_offset: completed.first_offset,
                        last_offset: completed.last_offset,
                        last_stable_offset,
                    });
                }
            }
        }
        self.producers.end_offset = entry.last_offset().saturating_add(1);
    }

    /// Returns the state, which counts as that at offset `end`.
    pub(super) fn finish(mut self, end: Offset) -> Producers {
        self.producers.end_offset = end;
        self.producers
    }
}

impl Log {
    /// Prepares to apply the batches that follow `producers`.
    pub(super) fn begin_replay(&self, mut producers: Producers) -> Replay {
        // Deleted batches count while their segment exists: one may end a transaction that is open in the snapshot.
        let first_base = self.segments.first().map_or(self.start, |first| first.base);
        producers.end_offset = producers.end_offset.max(first_base);
        Replay { epoch: self.epoch_before(producers.end_offset), producers }
    }

    /// Returns the producer state at `offset`, from the latest snapshot at or before it and the batches that
    /// follow.
    pub(super) fn producers_at(&mut self, offset: Offset, now_ms: i64) -> Result<Producers, Error> {
        self.producers_from_snapshot(offset, now_ms, &mut LoadReport::default())
    }

    pub(super) fn producers_from_snapshot(
        &mut self,
        offset: Offset,
        now_ms: i64,
        report: &mut LoadReport,
    ) -> Result<Producers, Error> {
        let producers = self.latest_snapshot(offset, now_ms, report)?;
        self.is_state_incomplete |= self.has_hole_between(producers.end_offset, offset);
        let mut replay = self.begin_replay(producers);
        if replay.end() < offset {
            self.replay_until(&mut replay, offset)?;
        }
        Ok(replay.finish(offset))
    }

    /// Loads the latest valid snapshot at or before `offset`, and removes the damaged ones after it.
    pub(super) fn latest_snapshot(
        &mut self,
        offset: Offset,
        now_ms: i64,
        report: &mut LoadReport,
    ) -> Result<Producers, Error> {
        let mut producers = Producers::default();
        let mut damaged = Vec::new();
        for candidate in self.snapshots.iter().rev().copied().filter(|at| *at <= offset) {
            let path = self.snapshot_path(candidate);
            let bytes = read_file(&**self.dir.disk(), &path);
            let bytes = bytes.map_err(|source| Error::io("read", &path, source))?.unwrap_or_default();
            match snapshot::decode(&bytes) {
                Ok(entries) => {
                    producers.load(candidate, entries, now_ms, self.config.producer_id_expiration_ms);
                    break;
                }
                Err(reason) => {
                    damaged.push(candidate);
                    report.repairs.push(Repair::RemovedSnapshot { file: path, reason });
                }
            }
        }
        self.remove_snapshots(|offset| damaged.contains(&offset))?;
        Ok(producers)
    }

    fn replay_until(&self, replay: &mut Replay, offset: Offset) -> Result<(), Error> {
        let first = self.segment_at(replay.end());
        for (at, segment) in
            self.segments.iter().enumerate().skip(first).take_while(|(_, it)| it.base < offset)
        {
            let files = segment.files(&self.dir, &self.path);
            // While a log is opened, its leader epochs may be outdated, and its end is not known.
            let end = self.segments.get(at + 1).map_or(Offset::MAX, |next| next.base);
            let bounds = Bounds { base: segment.base, end, epochs: None };
            let start = match segment.damage {
                None => segment
                    .locate(files, bounds, replay.end().max(segment.base))?
                    .map(|it| (it.position, it.previous)),
                Some(_) => Some((0, Previous::ending_at(segment.base))),
            };
            let Some((position, previous)) = start else { continue };
            let file = files.file(FileKind::Log)?;
            let holes = segment.holes().iter().map(|hole| hole.bytes.clone());
            let mut batches =
                Batches::new(&files, &*file, position..segment.size, bounds).after(previous).without(holes);
            while let Some((_, entry)) = batches.next()?.filter(|(_, entry)| entry.last_offset() < offset) {
                replay.apply(&entry, |_| ());
            }
        }
        Ok(())
    }
}
