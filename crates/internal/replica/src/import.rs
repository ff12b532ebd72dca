//! The partition commands of a restore or a mirror ([`ottla_import::command`]), and what a topic's import state forbids.

use ottla_base::mutant;
use ottla_config::TopicConfig;
use ottla_import::command::{Command, Report, Request, Verdict, gapless_end};
use ottla_import::{EPOCH_JUMP, PartitionPoint, Phase};
use ottla_log::{AppendError, Error, Log, ReadUpTo};
use ottla_protocol::ErrorCode;
use ottla_records::control::end_transaction_batch;
use ottla_records::{Batch, Entry};
use ottla_replication::leader::LogEnds;
use ottla_tiering::RemoteLog;
use tracing::{error, info};

use crate::flush::watermark_limit;
use crate::follow::prepare_truncation;
use crate::role::Role;
use crate::tier::lineage;
use crate::{AppendRejection, Appended, Host, Replica, TierHold};

/// More offsets than a compressed message of magic 0 or 1 holds. Its header has only the last one.
const MAX_LEGACY_OFFSETS: i64 = 1 << 24;

/// What a replica remembers about an import until it restarts.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ImportProgress {
    /// The end of the last segment that this replica began to upload.
    pub(crate) uploading_end: i64,
    /// Whether `Truncate` or `Finish` has changed the log in this phase. It settles only once the log is flushed.
    is_changed: bool,
}

/// The result of [`Replica::import_unflushed`].
#[derive(Debug, Clone, Copy)]
pub struct Imported {
    /// The replica's state after the command.
    pub report: Report,
    /// Whether the log must be flushed before the high watermark can reach its end, or the command can settle.
    pub flush_due: bool,
    /// The number of records that were appended.
    pub records: u64,
}

/// Why a command has failed. [`AppendRejection::Sequence`] has the errors with a message.
type Outcome<T> = Result<T, AppendRejection>;

pub(crate) fn storage(error: Error) -> AppendRejection {
    match error.is_transient() {
        true => AppendRejection::Full(error.to_string()),
        false => AppendRejection::Storage(error.to_string()),
    }
}

fn invalid(code: ErrorCode, why: impl std::fmt::Display) -> AppendRejection {
    AppendRejection::Sequence(code, format!("failed to import the batches: {why}"))
}

fn last_epoch(log: &Log) -> Option<i32> {
    log.epoch_at(log.log_end() - 1)
}

/// Returns the result of [`Command::Scan`].
fn scan(log: &Log, from: i64) -> Outcome<(i64, i64)> {
    /// The partition is locked during the read.
    const MAX_BYTES: usize = 8 << 20;
    let from = from.max(log.log_start()).min(log.log_end());
    let from = if log.is_remote(from) { log.local_log_start() } else { from };
    let slice = log.begin_read(from, MAX_BYTES, true, ReadUpTo::LogEnd).map_err(storage)?.slice;
    let batches = slice.to_vec().map_err(storage)?;
    Ok((from, gapless_end(&batches, from)))
}

/// The summary of an append's batches.
struct Survey {
    /// The first batch begins here, or, in the old message formats, not before.
    first_offset: i64,
    max_epoch: i32,
    records: u64,
}

/// Checks that the batches are whole, and continue the log in their offsets and leader epochs. Returns `None` if there are none.
fn survey(log: &Log, pieces: &[bytes::Bytes]) -> Outcome<Option<Survey>> {
    let (mut end, mut epoch) = (log.log_end(), last_epoch(log).unwrap_or(-1));
    let (mut first_offset, mut records) = (None, 0);
    for piece in pieces {
        let mut rest = &piece[..];
        while !rest.is_empty() {
            let entry = Entry::parse(rest).map_err(|error| invalid(ErrorCode::CorruptMessage, error))?;
            let last = entry.last_offset();
            let base = entry.as_batch().map_or(last, |batch| batch.base_offset);
            // The source's log start offset may be inside its first batch.
            let may_overlap = first_offset.is_none() && log.log_start() == end;
            if !(end.max(base)..i64::MAX).contains(&last) || base < if may_overlap { 0 } else { end } {
                let why = format!("the one with the offsets {base} to {last} does not follow offset {end}");
                return Err(invalid(ErrorCode::InvalidRecord, why));
            }
            if entry.leader_epoch() < epoch {
                let why = format!(
                    "at offset {base}, the leader epoch falls from {epoch} to {}",
                    entry.leader_epoch()
                );
                return Err(invalid(ErrorCode::InvalidRecord, why));
            }
            if first_offset.is_none() {
                if base != end {
                    // The log may restart for this batch, before the append verifies it.
                    entry.verify().map_err(|error| invalid(ErrorCode::CorruptMessage, error))?;
                }
                first_offset = Some(entry.as_batch().map_or(end.max(last - MAX_LEGACY_OFFSETS), |_| base));
            }
            records += entry.as_batch().map_or(1, |batch| u64::try_from(batch.count).unwrap_or(0));
            (end, epoch, rest) = (last + 1, entry.leader_epoch(), &rest[entry.bytes().len()..]);
        }
    }
    Ok(first_offset.map(|first_offset| Survey { first_offset, max_epoch: epoch, records }))
}

impl Replica {
    /// Runs a command, and the flush that it needs. It never waits for other replicas: after `Append`, wait with
    /// [`Replica::acked`], and repeat `Truncate` and `Finish` until they are settled. The caller checks the topic ID, and raises
    /// the leader epoch after [`Verdict::NeedsEpoch`].
    ///
    /// # Errors
    /// NOT_LEADER_OR_FOLLOWER, NOT_ENOUGH_REPLICAS and KAFKA_STORAGE_ERROR are retriable. CORRUPT_MESSAGE and INVALID_RECORD
    /// reject the batches. UNKNOWN_TOPIC_OR_PARTITION if the replica is closed.
    pub fn import(&mut self, request: &Request, host: &impl Host) -> Result<Report, ErrorCode> {
        let mut done = self.import_unflushed(request, None, host);
        if let (Ok(Imported { flush_due: true, .. }), Some(log)) = (&done, &mut self.log) {
            done = match log.flush_work().and_then(|work| work.map(|work| work.run()).transpose()) {
                Ok(flushed) => {
                    flushed.inspect(|flushed| self.flushed(flushed, host));
                    let inspect = Request::new(request.topic_id, "", Command::Inspect);
                    let is_append = matches!(request.command, Command::Append { .. });
                    self.import_unflushed(if is_append { &inspect } else { request }, None, host)
                }
                Err(error) => Err(storage(error)),
            };
        }
        done.map(|done| done.report).map_err(|rejection| match rejection {
            AppendRejection::Code(code) | AppendRejection::Sequence(code, _) => code,
            other => {
                error!("failed to import into {self:?}: {other:?}");
                ErrorCode::KafkaStorageError
            }
        })
    }

    /// Like [`Replica::import`], but leaves the flush to the caller, who passes its result to [`Replica::flushed`]. `remote` has
    /// the partition's segments in tiered storage.
    ///
    /// # Errors
    /// As [`Replica::import`], with the reason.
    pub fn import_unflushed(
        &mut self,
        request: &Request,
        remote: Option<&RemoteLog>,
        host: &impl Host,
    ) -> Result<Imported, AppendRejection> {
        self.open_log()?;
        let needs_leader = request.command.needs_leader();
        if needs_leader && !self.may_write() {
            return Err(AppendRejection::Code(ErrorCode::NotLeaderOrFollower));
        }
        let state = self.config.import().and_then(Result::ok).filter(|state| state.owner == request.owner);
        let (phase, mut records) = (state.map(|state| state.phase), 0);
        let verdict = match (&request.command, phase) {
            (Command::Inspect | Command::Measure { .. } | Command::Scan { .. }, _) => Verdict::Done,
            (Command::Append { end_offset, batches }, Some(Phase::Copying)) => {
                let appended = self.append_copied(*end_offset, batches, request.follows_deletion, host)?;
                records = appended.unwrap_or(0);
                appended.map_or(Verdict::Mismatch, |_| Verdict::Done)
            }
            (Command::Advance { log_start, end_offset }, Some(Phase::Copying)) => {
                self.advance_hold(*log_start, *end_offset, host)?
            }
            (Command::Truncate { end_offset }, Some(Phase::Truncating)) => {
                self.truncate_tail(*end_offset, remote, host)?
            }
            (Command::Finish(point), Some(Phase::Releasing)) => self.finish(point, remote, host)?,
            _ => Verdict::WrongState,
        };
        let mut report = Report::default();
        (report.verdict, report.leader_epoch) = (verdict, self.leader_epoch);
        report.min_truncation = self.min_truncation(remote);
        let is_unflushed = self.has_unflushed_change();
        let log = self.open_log()?;
        (report.log_start, report.end_offset) = (log.log_start(), log.log_end());
        (report.high_watermark, report.last_epoch) = (log.high_watermark(), last_epoch(log));
        if matches!(request.command, Command::Finish(_)) {
            report.next_producer_id = log.producers().map(|(id, _)| id.saturating_add(1)).max().unwrap_or(0);
        }
        if let Command::Measure { from, to } = request.command {
            report.measured_bytes = log.bytes_between(from, to).map_err(storage)?;
        } else if let Command::Scan { from } = request.command {
            report.gapless = Some(scan(log, from)?);
        }
        let flush_due = needs_leader
            && matches!(verdict, Verdict::Done | Verdict::Unsettled)
            && (is_unflushed || log.unflushed() >= log.config().flush_messages);
        Ok(Imported { report, flush_due, records })
    }

    fn open_log(&mut self) -> Outcome<&mut Log> {
        self.log.as_mut().ok_or(AppendRejection::Code(ErrorCode::UnknownTopicOrPartition))
    }

    fn may_write(&self) -> bool {
        self.leader().is_some() && self.tier_hold() == TierHold::None
    }

    fn has_unflushed_change(&self) -> bool {
        self.import.is_changed && self.log.as_ref().is_some_and(|log| log.unflushed() > 0)
    }

    /// Returns the number of appended records, or `None` for a mismatch.
    fn append_copied(
        &mut self,
        end: i64,
        pieces: &[bytes::Bytes],
        follows_deletion: bool,
        host: &impl Host,
    ) -> Outcome<Option<u64>> {
        self.check_in_sync().map_err(AppendRejection::Code)?;
        let leader_epoch = self.leader_epoch;
        let log = self.open_log()?;
        if log.log_end() != end {
            return Ok(None);
        }
        let Some(Survey { first_offset, max_epoch, records }) = survey(log, pieces)? else {
            return Ok(Some(0));
        };
        if max_epoch >= leader_epoch {
            return Ok(None);
        }
        self.begin_copying().map_err(AppendRejection::Code)?;
        // The producer's next marker would decide a transaction whose own marker was in the gap.
        let may_lack_marker = follows_deletion
            && first_offset > end
            && !self.open_transactions().is_empty()
            && !mutant::is("gap-leaves-transaction-open");
        let log = self.open_log()?;
        // A compacted source starts before its first batch, and so may the offsets of its groups. `Advance` brings its start.
        let is_compaction_gap = log.config().compact && (0..1 << 30).contains(&(first_offset - end));
        if may_lack_marker {
            // The followers restart too, because the log starts after their end.
            self.restart_log(if is_compaction_gap { end + 1 } else { first_offset }, host)?;
        } else if log.log_start() == end && first_offset != end && !is_compaction_gap {
            self.restart_log(first_offset, host)?;
        }
        let (Some(log), Role::Leads(leader)) = (&mut self.log, &mut self.role) else { return Ok(None) };
        let (wall_ms, mut pieces) = (host.wall_ms(), pieces.iter());
        let appended =
            pieces.try_for_each(|piece| log.append_as_follower(wall_ms, leader_epoch, piece).map(drop));
        // The batches before a failed write stay in the log.
        log.begin_epoch(leader_epoch);
        if host.reports_flushes() && log.unflushed() >= log.config().flush_messages {
            leader.limit_watermark(watermark_limit(log));
        }
        let progress = leader.appended(log.log_end(), host, host.now_ms());
        self.advance(progress);
        match appended {
            Ok(()) => Ok(Some(records)),
            Err(AppendError::Storage(error)) => Err(storage(error)),
            Err(error @ AppendError::Corrupt { .. }) => Err(invalid(ErrorCode::CorruptMessage, error)),
            Err(error) => Err(invalid(ErrorCode::InvalidRecord, error)),
        }
    }

    fn advance_hold(&mut self, log_start: i64, end_offset: i64, host: &impl Host) -> Outcome<Verdict> {
        let may_write = self.may_write();
        let log = self.open_log()?;
        let end_offset = if mutant::is("advance-lifts-hold") { i64::MAX } else { end_offset };
        log.set_hold(log.hold().max(Some(end_offset)));
        if may_write && log_start > log.log_end() {
            self.restart_log(log_start, host)?;
        } else if may_write {
            self.raise_log_start(log_start, host)?;
        }
        Ok(Verdict::Done)
    }

    /// Raises the log start offset, as far as the high watermark allows.
    fn raise_log_start(&mut self, offset: i64, host: &impl Host) -> Outcome<()> {
        let log = self.open_log()?;
        log.delete_records_before(offset.min(log.high_watermark())).map_err(storage)?;
        let start = log.log_start();
        self.log_start.want(start);
        self.log_start_moved(host);
        Ok(())
    }

    fn truncate_tail(
        &mut self,
        offset: i64,
        remote: Option<&RemoteLog>,
        host: &impl Host,
    ) -> Outcome<Verdict> {
        let lowest = self.min_truncation(remote);
        let log = self.open_log()?;
        if offset < log.log_end() {
            if offset < lowest {
                return Ok(Verdict::Unreachable);
            } else if offset < log.log_start() {
                self.restart_log(offset, host)?;
            } else {
                // No follower could fetch up to an offset in a gap.
                let Some(end) = log.batch_end_before(offset).map_err(storage)? else {
                    return Ok(Verdict::Unreachable);
                };
                let end = end.max(log.log_start());
                self.truncate_log(end, host)?;
            }
        }
        Ok(self.verdict(self.leader().is_some_and(|it| it.has_replicated_to_all())))
    }

    fn finish(
        &mut self,
        point: &PartitionPoint,
        remote: Option<&RemoteLog>,
        host: &impl Host,
    ) -> Outcome<Verdict> {
        if !self.cut_to(point, remote, host)? {
            return Ok(Verdict::Unreachable);
        }
        let mut commits = point.commits.clone();
        commits.sort_unstable();
        for (producer, coordinator_epoch) in self.open_transactions() {
            let commit = commits.binary_search(&producer.0).is_ok();
            let marker = end_transaction_batch(0, -1, host.wall_ms(), producer, commit, coordinator_epoch);
            self.import.is_changed = true;
            self.write_own(&marker, host)?;
        }
        self.raise_log_start(point.log_start, host)?;
        if self.open_log()?.log_end() == point.end_offset {
            self.import.is_changed |= self.close_end_gap(host)?;
        }
        let is_replicated = self
            .leader()
            .is_some_and(|it| it.has_replicated_to_isr() || mutant::is("release-ignores-followers"))
            && self.deletion_progress(point.log_start).is_ok_and(|durable| durable >= point.log_start);
        Ok(self.verdict(is_replicated))
    }

    /// Returns the verdict of a `Truncate` or `Finish` that the leader has applied to its own log.
    fn verdict(&self, is_replicated: bool) -> Verdict {
        if !is_replicated || self.has_unflushed_change() {
            Verdict::Unsettled
        } else if self.leader().is_some_and(|it| it.has_truncated()) {
            Verdict::NeedsEpoch
        } else {
            Verdict::Done
        }
    }

    /// Makes the copied batches end at the point. Returns false, and changes nothing, if that is impossible.
    fn cut_to(
        &mut self,
        point: &PartitionPoint,
        remote: Option<&RemoteLog>,
        host: &impl Host,
    ) -> Outcome<bool> {
        let (offset, lowest, leader_epoch) =
            (point.end_offset, self.min_truncation(remote), self.leader_epoch);
        let log = self.open_log()?;
        let copied_end = log.copied_end(leader_epoch);
        if copied_end == offset {
            return Ok(true);
        }
        // The markers are for another point. Followers could not tell new ones in the same leader epoch from them.
        if copied_end < log.log_end() {
            return Ok(false);
        }
        // A truncation comes first, because the followers then keep the same open transactions as the leader.
        if (log.log_start().max(lowest)..copied_end).contains(&offset)
            && log.batch_end_before(offset).map_err(storage)?.is_some()
        {
            return self.truncate_log(offset, host).map(|()| true);
        }
        // The source may have deleted all of the point's records before the first one was copied.
        let was_overtaken = offset < log.log_start() && log.hold().is_none_or(|hold| hold <= offset);
        if point.log_start >= offset || was_overtaken {
            return self.restart_log(offset, host).map(|()| true);
        }
        Ok(false)
    }

    /// Returns the offset up to which records of this log were compacted or uploaded.
    fn min_truncation(&self, remote: Option<&RemoteLog>) -> i64 {
        let Some(log) = &self.log else { return 0 };
        let uploaded =
            remote.and_then(|remote| remote.highest_offset(&lineage(log))).map_or(0, |last| last + 1);
        let ends = [
            log.first_dirty(),
            if log.has_remote_records() { log.local_log_start() } else { 0 },
            uploaded,
            self.import.uploading_end.min(log.log_end()),
        ];
        ends.into_iter().filter(|end| *end > log.log_start()).max().unwrap_or(0)
    }

    /// Truncates the leader's log, with the same care for the checkpoints as a follower.
    fn truncate_log(&mut self, offset: i64, host: &impl Host) -> Outcome<()> {
        let Some(log) = &mut self.log else { return Ok(()) };
        let end = log.log_end();
        self.log_start.lowered(offset);
        prepare_truncation(log, offset, offset, host).map_err(storage)?;
        let done = log
            .truncate_to(offset, host.wall_ms())
            .and_then(|_| host.lower_checkpoints(log.recovery_point(), log.first_dirty()))
            .and_then(|()| log.sync_emptied_segment());
        self.import.is_changed = true;
        self.log_replaced(host);
        done.map_err(storage)?;
        info!("truncated {self:?} from offset {end} to {offset}, as its import requires");
        Ok(())
    }

    /// Empties the leader's log and durably restarts it at `offset`.
    fn restart_log(&mut self, offset: i64, host: &impl Host) -> Outcome<()> {
        let Some(log) = &mut self.log else { return Ok(()) };
        self.log_start.lowered(offset);
        prepare_truncation(log, -1, offset, host).map_err(storage)?;
        let done = log
            .truncate_fully(offset, host.wall_ms())
            .and_then(|()| host.lower_checkpoints(log.recovery_point(), log.first_dirty()))
            .and_then(|()| log.flush(host.wall_ms()));
        self.log_start.want(log.log_start());
        self.import.uploading_end = 0;
        self.log_replaced(host);
        done.map(drop).map_err(storage)
    }

    fn log_replaced(&mut self, host: &impl Host) {
        let (Some(log), Role::Leads(leader)) = (&mut self.log, &mut self.role) else { return };
        log.begin_epoch(self.leader_epoch);
        let ends =
            LogEnds { start: log.log_start(), end: log.log_end(), high_watermark: log.high_watermark() };
        let progress = leader.log_replaced(ends, host, host.now_ms());
        // The followers' waiting fetches must be compared with the log again.
        self.effects.wakes = true;
        self.advance(progress);
    }

    /// Returns the phase of the topic's import, if it has one that this release knows.
    pub(crate) fn import_phase(&self) -> Option<Phase> {
        Some(self.config.import()?.ok()?.phase)
    }

    /// Call this when the configuration is about to become `new`.
    pub(crate) fn apply_import_state(&mut self, new: &TopicConfig) {
        let (before, after) = (self.config.import(), new.import());
        // A replica that was away during the release still has the records after the point.
        let is_compared = matches!(self.import_phase(), Some(Phase::Ready | Phase::Frozen))
            && (self.leader().is_some() || self.follower().is_some_and(|it| it.lag().is_some()));
        let Some(log) = self.log.as_mut().filter(|_| before != after) else { return };
        let goes_on = matches!((before, after), (Some(Ok(before)), Some(Ok(after)))
            if (Phase::Copying..after.phase).contains(&before.phase) && before.in_phase(after.phase) == *after);
        if !goes_on {
            log.set_hold(after.map(|_| 0));
        }
        if after.is_none() && !is_compared {
            log.await_confirmation();
        }
        self.import.is_changed = false;
    }

    /// Call this in a new leader epoch. `Finish` reports the producers' IDs, and another jump of the epoch follows it.
    pub(crate) fn forget_copied_producers(&mut self) {
        // Without their leader epochs, all remote batches look copied. They were forgotten before this cluster's first batch.
        let is_done = self.log.as_ref().is_some_and(|log| {
            let start = log.local_log_start();
            let first_known = log.epochs().first().map_or(start, |first| first.start_offset.min(start));
            log.lacks_remote_epochs()
                && start < log.log_end()
                && log.copied_end(self.leader_epoch) <= first_known
        });
        if self.import_phase() != Some(Phase::Releasing)
            && !is_done
            && !mutant::is("release-keeps-producers")
            && let Some(Err(error)) =
                self.log.as_mut().map(|log| log.forget_copied_producers(self.leader_epoch))
        {
            error!("failed to remove the copied producers of {self:?} from its snapshot: {error}");
        }
    }

    /// Call this after a follower's truncation, which replays the copied producers. At the log start offset, no leader epoch is left
    /// to show the next append that they are copied.
    pub(crate) fn forget_replayed_producers(&mut self) {
        self.forget_deleted_transactions(self.leader_epoch);
        if self.log.as_ref().is_some_and(|log| !log.lacks_remote_epochs()) {
            self.forget_copied_producers();
        }
    }

    /// Forgets the open copied transactions whose records are all deleted. The source may have deleted their markers too, and a
    /// leader that has only fetched the later batches does not know that its release should end them.
    ///
    /// A leader forgets none. It ends copied ones with a marker, which also holds when the log is replayed, and its clients' look
    /// the same once their leader epochs are deleted.
    pub(crate) fn forget_deleted_transactions(&mut self, leader_epoch: i32) {
        let is_released = leader_epoch >= EPOCH_JUMP && self.import_phase() != Some(Phase::Copying);
        if is_released
            && self.leader().is_none()
            && let Some(log) = &mut self.log
        {
            log.forget_deleted_transactions(log.copied_end(leader_epoch).min(self.log_start.deleted_end()));
        }
    }

    /// Returns the error for a client's batch while the topic has an import state.
    #[cold]
    pub(crate) fn read_only(&self) -> AppendRejection {
        let why = match self.config.import() {
            Some(Ok(state)) => {
                let owner = &state.owner;
                match (state.phase, owner.strip_prefix("mirror.")) {
                    (Phase::Frozen | Phase::Truncating, _) => {
                        format!("{owner} is moving it to another cluster; produce to that cluster")
                    }
                    (_, Some(name)) => format!(
                        "{owner} writes it; `ottla mirror failover {name}` or `ottla mirror promote {name}` releases it"
                    ),
                    (_, None) => format!(
                        "{owner} writes it; it is released when `ottla restore` finishes, so run that again if it has stopped"
                    ),
                }
            }
            _ => "this broker cannot read its setting ottla.import; upgrade the broker".to_owned(),
        };
        AppendRejection::Sequence(ErrorCode::PolicyViolation, format!("the topic is read-only: {why}"))
    }

    /// Returns the result for a batch that this broker built, if the topic's import state keeps it from being written.
    pub(crate) fn withhold(&self, batch: &Batch<'_>) -> Option<Result<Appended, ErrorCode>> {
        let (state, log) = (self.config.import()?, self.log.as_ref()?);
        match state.map(|state| state.phase) {
            _ if !batch.is_control() => Some(Err(ErrorCode::PolicyViolation)),
            Ok(Phase::Frozen) => None,
            // The marker would take a copied batch's offset. The import ends the transaction, so the coordinator may go on.
            Ok(_) => Some(Ok(Appended {
                base_offset: log.high_watermark(),
                next_offset: log.high_watermark(),
                log_append_time_ms: -1,
                log_start_offset: log.log_start(),
                leader_epoch: self.leader_epoch,
                committed: true,
                flush_due: false,
                rolled: false,
            })),
            // The coordinator retries.
            Err(_) => Some(Err(ErrorCode::NotEnoughReplicas)),
        }
    }
}
