//! Appends: as the leader, which assigns offsets, or with offsets that are already assigned (Kafka:
//! `UnifiedLog.appendAsLeader`, `appendAsFollower`).
//!
//! Record bytes are not copied. A vectored write combines each batch's patched header with its original body.

use std::io::IoSlice;

use ottla_base::ids::{LeaderEpoch, NO_LEADER_EPOCH, Offset, TimestampMs};
use ottla_records::validate::Accepted;
use ottla_records::{Entry, EntryError, HEADER_SIZE};
use smallvec::SmallVec;

use super::Log;
use super::import::is_jump;
use crate::error::{AppendError, Error};
use crate::index::{AbortedTxn, FileKind};
use crate::producers::{Checked, Incoming, Origin, Transaction, Update};
use crate::segment::MAX_SIZE;

/// The parameters of [`Log::append_as_leader`].
#[derive(Debug, Clone, Copy)]
pub struct LeaderAppend {
    /// The current time, in milliseconds since the Unix epoch.
    pub now_ms: i64,
    /// The leader's epoch.
    pub leader_epoch: LeaderEpoch,
    /// The source of the batches, which decides how they are validated.
    pub origin: Origin,
    /// For transactional batches and markers.
    pub transaction: Transaction,
}

impl LeaderAppend {
    /// Returns the parameters for a non-transactional produce request.
    pub fn from_client(now_ms: i64, leader_epoch: LeaderEpoch) -> LeaderAppend {
        LeaderAppend { now_ms, leader_epoch, origin: Origin::Client, transaction: Transaction::default() }
    }
}

/// The result of a leader append (Kafka: `LogAppendInfo`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Appended {
    /// Offset of the first record.
    pub first_offset: Offset,
    /// Offset of the last record.
    pub last_offset: Offset,
    /// The append time on a LogAppendTime topic, and the batch's timestamp if it is a duplicate; else −1.
    pub log_append_time: TimestampMs,
    /// Whether the batch is a retry by an idempotent producer. If so, nothing was written and the offsets are
    /// the original ones.
    pub duplicate: bool,
    /// Whether `flush.messages` requires a flush before the append is acknowledged.
    pub flush_due: bool,
    /// Whether a segment was rolled. The caller should flush it soon.
    pub rolled: bool,
}

/// The result of appending batches with preassigned offsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Replicated {
    /// Base offset of the first batch and last offset of the last; `None` if nothing was appended.
    pub offsets: Option<(Offset, Offset)>,
    /// The bytes appended. The rest of the input was a partial batch or had a newer leader epoch.
    pub bytes: usize,
    /// Whether `flush.messages` requires a flush.
    pub flush_due: bool,
    /// Whether a segment was rolled. The caller should flush it soon.
    pub rolled: bool,
}

/// The fields of a batch that the indexes and the epoch cache need.
#[derive(Debug, Clone, Copy)]
struct BatchSummary {
    size: u32,
    base_offset: Offset,
    last_offset: Offset,
    max_timestamp: TimestampMs,
    leader_epoch: LeaderEpoch,
    magic: i8,
}

impl Log {
    /// Assigns offsets to [validated](ottla_records::validate::produced) batches and appends all of them or
    /// none.
    ///
    /// Checks producer epochs, sequence numbers and transaction state, and rolls the segment if needed. The
    /// CRC is recomputed only if the timestamp fields change. The records are not durable until a flush, and
    /// the high watermark does not move.
    pub fn append_as_leader(
        &mut self,
        append: &LeaderAppend,
        batches: &[Accepted<'_>],
    ) -> Result<Appended, AppendError> {
        self.dir.check()?;
        let total: usize = batches.iter().map(|accepted| accepted.batch.size_in_bytes()).sum();
        if total > self.config.segment_bytes as usize {
            return Err(AppendError::LargerThanSegment { size: total, max: self.config.segment_bytes });
        }
        let mut next = self.end;
        let mut headers: SmallVec<[[u8; HEADER_SIZE]; 2]> = SmallVec::new();
        let mut incoming: SmallVec<[Incoming<'_>; 2]> = SmallVec::new();
        let mut written: SmallVec<[BatchSummary; 2]> = SmallVec::new();
        let mut max_timestamp = TimestampMs::MIN;
        for accepted in batches {
            let batch = accepted.batch;
            let last_offset = next
                .checked_add(i64::from(batch.last_offset_delta))
                .filter(|last| *last < Offset::MAX)
                .ok_or(AppendError::OffsetsExhausted)?;
            headers.push(batch.patched_header(&accepted.leader_fields(next, append.leader_epoch)));
            incoming.push(Incoming { batch, base_offset: next, max_timestamp: accepted.timestamp.1 });
            written.push(BatchSummary {
                size: batch.size_in_bytes() as u32,
                base_offset: next,
                last_offset,
                max_timestamp: accepted.timestamp.1,
                leader_epoch: append.leader_epoch,
                magic: 2,
            });
            max_timestamp = max_timestamp.max(accepted.timestamp.1);
            next = last_offset + 1;
        }
        let update = match self.producers.check(append.origin, append.transaction, &incoming)? {
            Checked::New(update) => update,
            Checked::Duplicate(known) => {
                return Ok(Appended {
                    first_offset: known.first_offset(),
                    last_offset: known.last_offset,
                    log_append_time: known.timestamp,
                    duplicate: true,
                    flush_due: false,
                    rolled: false,
                });
            }
        };
        let first_offset = self.end;
        let rolled = self.roll_if_needed(append.now_ms, total, max_timestamp, next - 1, first_offset)?;
        let mut bytes: SmallVec<[IoSlice<'_>; 4]> = SmallVec::new();
        for (header, incoming) in headers.iter().zip(&incoming) {
            bytes.push(IoSlice::new(header));
            bytes.push(IoSlice::new(incoming.batch.body()));
        }
        self.write(append.now_ms, &mut bytes, &written, update)?;
        let append_time = batches.first().and_then(|accepted| match accepted.timestamp {
            (ottla_records::TimestampType::LogAppendTime, time) => Some(time),
            _ => None,
        });
        Ok(Appended {
            first_offset,
            last_offset: next - 1,
            log_append_time: append_time.unwrap_or(-1),
            duplicate: false,
            flush_due: self.flush_messages_due(),
            rolled,
        })
    }

    /// Verifies and appends the batches of a fetch response, keeping their offsets.
    ///
    /// Stops without an error at a partial batch, or at the first batch whose epoch is above `leader_epoch`.
    pub fn append_as_follower(
        &mut self,
        now_ms: i64,
        leader_epoch: LeaderEpoch,
        bytes: &[u8],
    ) -> Result<Replicated, AppendError> {
        self.append_with_offsets(now_ms, bytes, |entry| {
            if let Err(error) = entry.verify() {
                return Err(BatchRejection::Corrupt(error));
            }
            let epoch = entry.leader_epoch();
            if epoch != NO_LEADER_EPOCH && epoch > leader_epoch { Err(BatchRejection::Stop) } else { Ok(()) }
        })
    }

    /// Appends batches whose offsets the local raft leader has assigned. Checks their epoch and offsets, but
    /// not their CRC.
    pub fn append_as_raft_leader(
        &mut self,
        now_ms: i64,
        leader_epoch: LeaderEpoch,
        bytes: &[u8],
    ) -> Result<Replicated, AppendError> {
        self.append_with_offsets(now_ms, bytes, |entry| match entry.leader_epoch() {
            epoch if epoch == leader_epoch => Ok(()),
            epoch => Err(BatchRejection::WrongEpoch { epoch, expected: leader_epoch }),
        })
    }

    /// Hints that this range of the active segment will be written, so that it can be preallocated.
    pub(crate) fn will_write(&self, bytes: std::ops::Range<u64>) {
        if let Ok(file) = self.active().files(&self.dir, &self.path).file(FileKind::Log) {
            file.will_write(bytes);
        }
    }

    fn append_with_offsets(
        &mut self,
        now_ms: i64,
        bytes: &[u8],
        check_entry: impl Fn(&Entry<'_>) -> Result<(), BatchRejection>,
    ) -> Result<Replicated, AppendError> {
        self.dir.check()?;
        let mut incoming: Vec<Incoming<'_>> = Vec::new();
        let mut written: Vec<BatchSummary> = Vec::new();
        let mut at = 0;
        while at < bytes.len() {
            let corrupt = |error| AppendError::Corrupt { position: at, error };
            let entry = match Entry::parse(&bytes[at..]) {
                Err(error) if error.is_torn() => break,
                entry => entry.map_err(corrupt)?,
            };
            match check_entry(&entry) {
                Ok(()) => {}
                Err(BatchRejection::Stop) => break,
                Err(BatchRejection::Corrupt(error)) => return Err(corrupt(error)),
                Err(BatchRejection::WrongEpoch { epoch, expected }) => {
                    return Err(AppendError::WrongEpoch { epoch, expected });
                }
            }
            let size = entry.bytes().len();
            // The batch is in another log already. If it exceeds `segment.bytes`, it gets a segment of its own.
            if size > MAX_SIZE as usize {
                return Err(AppendError::LargerThanSegment { size, max: MAX_SIZE });
            }
            let last_offset = entry.last_offset();
            let base_offset = entry.as_batch().map_or(last_offset, |batch| batch.base_offset);
            let previous = written.last().map_or(self.end - 1, |batch| batch.last_offset);
            if base_offset <= previous || last_offset < base_offset || last_offset == Offset::MAX {
                return Err(match written.is_empty() {
                    true => AppendError::UnexpectedOffset {
                        first: base_offset,
                        last: last_offset,
                        expected: self.end,
                    },
                    false => AppendError::OffsetsOutOfOrder { offset: last_offset, previous },
                });
            }
            written.push(BatchSummary {
                size: size as u32,
                base_offset,
                last_offset,
                max_timestamp: entry.max_timestamp(),
                leader_epoch: entry.leader_epoch(),
                magic: entry.magic(),
            });
            if let Some(batch) = entry.as_batch() {
                incoming.push(Incoming { batch: *batch, base_offset, max_timestamp: batch.max_timestamp });
            }
            at += size;
        }
        let offsets =
            written.first().zip(written.last()).map(|(first, last)| (first.base_offset, last.last_offset));
        let rolled = self.write_with_offsets(now_ms, &bytes[..at], &written, &incoming)?;
        Ok(Replicated { offsets, bytes: at, flush_due: self.flush_messages_due(), rolled })
    }

    /// Writes batches with one write per segment, rolling as needed.
    fn write_with_offsets(
        &mut self,
        now_ms: i64,
        mut bytes: &[u8],
        mut written: &[BatchSummary],
        mut incoming: &[Incoming<'_>],
    ) -> Result<bool, AppendError> {
        let mut any_rolled = false;
        while let Some(first) = written.first() {
            if !self.producers.is_empty() && is_jump(self.epoch_before(self.end), first.leader_epoch) {
                self.forget_producers_before(self.end)?;
            }
            let previous_base = self.active().base;
            any_rolled |= self.roll_if_needed(
                now_ms,
                first.size as usize,
                first.max_timestamp,
                first.last_offset,
                first.base_offset,
            )?;
            let (run, len, batches) = self.write_run(now_ms, bytes, written, incoming).or_else(|error| {
                self.undo_roll_across_gap(now_ms, previous_base)?;
                Err(error)
            })?;
            (written, bytes, incoming) = (&written[run..], &bytes[len..], &incoming[batches..]);
        }
        Ok(any_rolled)
    }

    /// Writes the first batch and those after it that fit into the active segment. Returns how much of `written`, `bytes` and
    /// `incoming` that was.
    fn write_run(
        &mut self,
        now_ms: i64,
        bytes: &[u8],
        written: &[BatchSummary],
        incoming: &[Incoming<'_>],
    ) -> Result<(usize, usize, usize), AppendError> {
        let first = &written[0];
        let (mut run, mut len) = (1, first.size as usize);
        while let Some(batch) = written.get(run) {
            let size = len + batch.size as usize;
            if is_jump(Some(written[run - 1].leader_epoch), batch.leader_epoch)
                || self.should_roll(now_ms, size, batch.max_timestamp, batch.last_offset)?
            {
                break;
            }
            (run, len) = (run + 1, size);
        }
        let now = &written[..run];
        let last_offset = now[run - 1].last_offset;
        let batches = incoming.partition_point(|incoming| incoming.base_offset <= last_offset);
        let checked =
            self.producers.check(Origin::Replication, Transaction::default(), &incoming[..batches])?;
        let Checked::New(update) = checked else {
            unreachable!("LOG-15: replicated batches are not compared with older ones");
        };
        // An epoch that began without records must not hide that these batches continue the previous one.
        if self.latest_epoch().is_some_and(|latest| latest != first.leader_epoch) {
            self.epochs.truncate_end(self.end, self.segments[0].base);
        }
        self.write(now_ms, &mut [IoSlice::new(&bytes[..len])], now, update)?;
        Ok((run, len, batches))
    }

    /// Writes to the end of the active segment, then updates the indexes, leader epochs and producer state.
    fn write(
        &mut self,
        now_ms: i64,
        bytes: &mut [IoSlice<'_>],
        written: &[BatchSummary],
        update: Update,
    ) -> Result<(), Error> {
        let Some(last) = written.last() else { return Ok(()) };
        let Log { dir, path, segments, .. } = self;
        let active = segments.last_mut().expect("LOG-16: a log has a segment");
        let files = active.files(dir, path);
        let file = files.file(FileKind::Log)?;
        if let Err(error) = file.append_at(bytes, active.size.into()) {
            // Nothing was written to a file that another program has truncated, and other replicas have its batches.
            if let Some(len) =
                file.len().ok().filter(|len| *len < active.size.into() && self.inventory.is_kept)
            {
                return Err(files.corrupt(FileKind::Log, len, error.to_string()));
            }
            let failed = dir.changed("write", &files.path_of(FileKind::Log), Err::<(), _>(error));
            return failed.map_err(|error| files.undo_write(FileKind::Log, active.size.into(), error));
        }
        if self.end == self.recovery_point {
            self.unflushed_since_ms = now_ms;
        }
        let mut end = self.end;
        for batch in written {
            if batch.base_offset > std::mem::replace(&mut end, batch.last_offset + 1) {
                self.last_gap_end = batch.base_offset;
            }
            if batch.magic >= 2 {
                self.epochs.assign(batch.leader_epoch, batch.base_offset);
            } else {
                // Magic 0 and 1 carry no leader epoch, so the cached epochs are no longer reliable.
                self.epochs.clear();
            }
            self.recent.push(batch.base_offset, active.size);
            active.appended(
                files,
                self.config.index_interval_bytes,
                batch.size,
                batch.last_offset,
                batch.max_timestamp,
            )?;
        }
        self.end = last.last_offset + 1;
        let done = self.producers.apply(update);
        for (completed, last_stable_offset) in done.aborted {
            let aborted = AbortedTxn {
                producer_id: completed.producer_id,
                first_offset: completed.first_offset,
                last_offset: completed.last_offset,
                last_stable_offset,
            };
            self.dir_changes += u32::from(active.aborted.is_empty());
            if let Err(error) = active.aborted.push(files, &aborted) {
                // The marker is in the log but not in the index. Only recovery can repair that.
                dir.mark_offline(|| error.to_string());
                return Err(error);
            }
        }
        self.producers.end_offset = self.end;
        Ok(())
    }
}

/// The reason why a batch with preassigned offsets is not appended.
enum BatchRejection {
    Corrupt(EntryError),
    WrongEpoch {
        epoch: LeaderEpoch,
        expected: LeaderEpoch,
    },
    /// Skip this batch and all that follow, without an error.
    Stop,
}
