//! The follower side of a partition: builds requests to the leader and applies the responses to the local log
//! (the per-partition part of Kafka's `ReplicaFetcherThread`).

use ottla_base::mutant;
use ottla_log::{AppendError, Error, Log, ReadUpTo};
use ottla_protocol::ErrorCode;
use ottla_records::Entry;
use ottla_records::gaps::Jump;
use ottla_replication::EpochEnd;
use ottla_replication::follower::{
    AppendFailure, Fetch, FetchError, FetchResult, LeaderOffset, Next, OffsetQuery, OffsetsError, Step,
};
use tracing::{error, info, warn};

use crate::copied_tail::{CopiedTail, TailStep};
use crate::partial_copy::CopyStep;
use crate::role::{Role, follower_ends};
use crate::{Host, Replica};

/// The interval at which a follower checks whether the metadata has become current.
const METADATA_WAIT_MS: i64 = 50;

/// The next request that a follower sends to its leader.
#[derive(Debug, Clone, Copy)]
pub enum FollowerRequest {
    /// A Fetch request.
    Fetch(Fetch),
    /// A ListOffsets request for the leader's log start or log end offset.
    Offset(OffsetQuery),
    /// No request until the backoff ends.
    Wait {
        /// The end of the backoff, on the clock of [`Host::now_ms`].
        until_ms: i64,
    },
    /// No request until [`Effects::asks_anew`](crate::Effects::asks_anew) is set.
    Nothing,
}

/// One partition of the leader's Fetch response.
#[derive(Debug, Clone, Copy, Default)]
pub struct Fetched<'a> {
    /// The diverging epoch, if the local log has diverged from the leader's.
    pub diverging: Option<EpochEnd>,
    /// Record batches. The last one may be incomplete.
    pub records: &'a [u8],
    /// The leader's high watermark.
    pub high_watermark: i64,
    /// The leader's log start offset.
    pub log_start: i64,
    /// Whether the leader has verified that its log lacks the offsets that are missing before or between the batches.
    pub has_gaps: bool,
}

/// What remains of a truncation that failed after it had removed records. A retry finds nothing left to truncate.
#[derive(Debug, Default)]
pub(crate) struct Truncation {
    is_unfinished: bool,
    is_flush_due: bool,
}

impl Truncation {
    /// Runs the steps that follow the removal of the records from `to` on.
    fn finish(&mut self, log: &mut Log, to: i64, host: &impl Host) -> Result<(), Error> {
        let first_dirty = match mutant::is("compaction-outlives-truncation") {
            true => i64::MAX,
            false => log.first_dirty(),
        };
        if !mutant::is("checkpoint-outlives-truncation") {
            host.lower_checkpoints(log.recovery_point(), first_dirty)?;
        }
        if log.unverified_gap().is_some_and(|gap| to <= gap) {
            log.accept_gaps()?;
        }
        if self.is_flush_due {
            log.sync_emptied_segment()?;
            log.flush(host.wall_ms())?;
        }
        *self = Truncation::default();
        Ok(())
    }
}

impl Replica {
    /// Returns the next request for the leader, after truncating the local log if that is due.
    pub fn next_request(&mut self, host: &impl Host) -> FollowerRequest {
        self.apply_tiering(host);
        loop {
            // A fetch would keep a damaged replica in the ISR.
            let (false, Role::Follows(follower)) = (self.is_damaged(), &mut self.role) else {
                return FollowerRequest::Nothing;
            };
            let now_ms = host.now_ms();
            let wait = FollowerRequest::Wait { until_ms: now_ms + METADATA_WAIT_MS };
            match follower.next(now_ms) {
                Next::Fetch(_) if self.is_last_epoch_unchecked => return wait,
                // The fetch offset may be the log end from before that truncation.
                Next::Fetch(_) if self.truncation.is_unfinished => {
                    match self.log.as_ref().map(Log::log_end) {
                        Some(end) => self.truncate(end, host),
                        None => return FollowerRequest::Nothing,
                    }
                }
                Next::Fetch(fetch)
                    if follower.is_start_unverified() && !mutant::is("empty-log-unverified") =>
                {
                    match host.is_electable(fetch.leader_epoch) {
                        Some(true) => follower.accept_start(),
                        Some(false) => follower.verify_start(),
                        None => return wait,
                    }
                }
                // Such a fetch matches any log, but the producer state may be from records that an unclean election discarded.
                Next::Fetch(fetch @ Fetch { last_epoch: None, .. })
                    if !follower.is_start_accepted()
                        && let Some(start) = self.log.as_ref().and_then(start_if_all_remote) =>
                {
                    match host.is_electable(fetch.leader_epoch) {
                        Some(true) => follower.accept_start(),
                        Some(false) => self.truncate(start, host),
                        None => return wait,
                    }
                }
                // A truncation has lost producer state, which a new start from the tier brings back.
                Next::Fetch(fetch)
                    if let Some(log) = self
                        .log
                        .as_ref()
                        .filter(|log| log.has_remote_records() && log.lacks_producers_at(fetch.offset))
                        && let is_electable @ (None | Some(false)) =
                            host.is_electable(fetch.leader_epoch) =>
                {
                    match is_electable {
                        Some(_) => self.truncate(log.log_start(), host),
                        None => return wait,
                    }
                }
                Next::Fetch(fetch) if !matches!(self.copied_tail, CopiedTail::None) => {
                    match self.verify_copied_tail(fetch, host) {
                        TailStep::Continue => {}
                        TailStep::AwaitMetadata => return wait,
                        TailStep::Compare(fetch) => return FollowerRequest::Fetch(fetch),
                        TailStep::Truncate(to) => self.truncate(to, host),
                    }
                }
                // A fetch from the log end would let this replica rejoin the ISR with what may be a hole.
                Next::Fetch(fetch) => match self.log.as_ref().and_then(Log::unverified_gap) {
                    // Until its registration, the replica may turn out to be the last one that has these records.
                    Some(_) if host.is_electable(fetch.leader_epoch).is_none() => return wait,
                    Some(gap) => {
                        self.truncate(gap, host);
                        self.copy_again();
                    }
                    None => {
                        let log_start = self.log_start.durable(fetch.log_start);
                        return FollowerRequest::Fetch(Fetch { log_start, ..fetch });
                    }
                },
                Next::AskOffset(query) => return FollowerRequest::Offset(query),
                Next::Wait { until_ms } => return FollowerRequest::Wait { until_ms },
                Next::Stopped(_) => return FollowerRequest::Nothing,
                Next::Truncate { to } => self.truncate(to, host),
            }
        }
    }

    /// Handles the leader's Fetch response. Returns the number of record bytes passed to the log, which is 0
    /// for a stale response.
    pub fn fetched(
        &mut self,
        request: &Fetch,
        response: Result<Fetched<'_>, ErrorCode>,
        host: &impl Host,
    ) -> usize {
        if self.is_damaged() {
            return 0;
        }
        if request.is_comparison() {
            self.compare_copied_tail(request, response, host);
            return 0;
        }
        let has_gaps = response.is_ok_and(|fetched| fetched.has_gaps);
        let (response, records) = match response {
            Err(error) => (FetchResult::Error(fetch_error(error)), &[][..]),
            Ok(Fetched { diverging: Some(mut end), log_start, .. }) => {
                // An epoch that the leader has deleted ends at its log start offset, which may be inside a local batch.
                // Truncating there would leave a log that ends after its last record.
                if let Some(log) = self.log.as_ref().filter(|_| end.end_offset <= log_start) {
                    end.end_offset = batch_start(log, end.end_offset).unwrap_or(end.end_offset);
                }
                (FetchResult::Diverging(end), &[][..])
            }
            Ok(Fetched { records, high_watermark, log_start, .. }) => match span(records) {
                Ok(span) => (FetchResult::Records { span, high_watermark, log_start }, records),
                Err(why) => {
                    error!("failed to parse the records fetched from the leader of {self:?}: {why}");
                    (FetchResult::Error(FetchError::Other), &[][..])
                }
            },
        };
        let (Some(log), Role::Follows(follower)) = (&self.log, &mut self.role) else { return 0 };
        let mut request = *request;
        if mutant::is("former-leader-heard")
            && let Next::Fetch(present) = follower.next(host.now_ms())
        {
            request = present;
        }
        let step = follower.fetched(&request, response, |epoch| log.end_of_epoch(epoch), host.now_ms());
        let leader_watermark = match response {
            FetchResult::Records { high_watermark, .. } => high_watermark,
            _ => -1,
        };
        if let (Step::Append(_), FetchResult::Records { log_start, .. }) = (step, response)
            && !self.accepts_offsets(records, (request.offset, log_start), has_gaps, host)
        {
            return 0;
        }
        let bytes = self.apply_step(step, records, leader_watermark, host);
        if let (Step::Append(_), FetchResult::Records { log_start, .. }, Some(log)) =
            (step, response, &self.log)
        {
            self.log_start.want(log_start.min(log.log_start()));
        }
        bytes
    }

    /// Returns the offsets that the leader has left out of its last response, and that keep this follower from going on.
    #[must_use]
    pub fn refused_jump(&self) -> Option<&Jump> {
        self.refused_jump.as_deref().filter(|_| self.log.is_some() && self.follower().is_some())
    }

    /// Checks that fetched batches continue at the fetch offset. Otherwise they are fetched again later, perhaps from another leader.
    fn accepts_offsets(
        &mut self,
        records: &[u8],
        (offset, log_start): (i64, i64),
        has_gaps: bool,
        host: &impl Host,
    ) -> bool {
        let (Some(log), Role::Follows(follower)) = (&self.log, &mut self.role) else { return true };
        self.continuity.was_compacted |= log.config().compact || log.first_dirty() > log.local_log_start();
        let checked = match has_gaps {
            true => Ok(()),
            false => self.continuity.check(records, offset, log_start),
        };
        self.refused_jump = checked.err().map(Box::new);
        if self.refused_jump.is_some() {
            follower.retry_append_later(host.now_ms());
        }
        self.refused_jump.is_none()
    }

    /// Handles the leader's ListOffsets response.
    pub fn handle_list_offsets_response(
        &mut self,
        request: &OffsetQuery,
        response: Result<i64, ErrorCode>,
        host: &impl Host,
    ) {
        let (false, Role::Follows(follower)) = (self.is_damaged(), &mut self.role) else { return };
        let response = response.map_err(|error| match error {
            ErrorCode::FencedLeaderEpoch => OffsetsError::FencedLeaderEpoch,
            _ => OffsetsError::Other,
        });
        let step = follower.handle_list_offsets_response(request, response, host.now_ms());
        if let (Step::Nothing, LeaderOffset::Earliest, Ok(start)) = (step, request.which, response) {
            self.copied_tail.skip_to(start);
        }
        self.apply_step(step, &[], -1, host);
    }

    fn apply_step(&mut self, step: Step, records: &[u8], leader_watermark: i64, host: &impl Host) -> usize {
        match step {
            Step::Stale | Step::Nothing => {}
            Step::Truncate { to, lost } => {
                if lost > 0 && self.config.import().is_none() {
                    warn!(
                        "[ReplicaFetcher partition={self:?}] truncating to offset {to}, below the high watermark: discarding {lost} committed records"
                    );
                }
                self.truncate(to, host);
            }
            Step::StartAt { offset, lost } => {
                if lost > 0 && self.config.import().is_none() {
                    warn!(
                        "[ReplicaFetcher partition={self:?}] truncating the whole log to start at offset {offset}: discarding {lost} committed records"
                    );
                }
                if self.empty_at(offset, host)
                    && let Role::Follows(follower) = &mut self.role
                {
                    follower.restarted(offset);
                }
            }
            Step::Append(append) => {
                if let Some(offset) = append.restart_at
                    && !self.empty_at(offset, host)
                {
                    return 0;
                }
                match self.check_copy(records, leader_watermark, host) {
                    CopyStep::Append => {
                        self.append_fetched(append.up_to_epoch, records, host);
                        return records.len();
                    }
                    CopyStep::AwaitMetadata => self.fetch_again_later(host),
                    CopyStep::Restart => self.restart_copy(host),
                }
            }
        }
        0
    }

    fn fetch_again_later(&mut self, host: &impl Host) {
        if let Role::Follows(follower) = &mut self.role {
            follower.retry_append_later(host.now_ms());
        }
    }

    fn restart_copy(&mut self, host: &impl Host) {
        let Some(start) = self.log.as_ref().map(Log::log_start) else { return };
        info!(
            "[ReplicaFetcher partition={self:?}] copying the compacted log again: this replica has not been in sync yet, and its \
             records may be from another leader, which had not removed the same tombstones"
        );
        self.fetch_again_later(host);
        self.truncate(start, host);
    }

    fn append_fetched(&mut self, up_to_epoch: i32, records: &[u8], host: &impl Host) {
        let (Some(log), Role::Follows(follower)) = (&mut self.log, &mut self.role) else { return };
        let end = log.log_end();
        let mut appended = Ok(());
        if !records.is_empty() {
            let wall_ms = host.wall_ms();
            appended = log.append_as_follower(wall_ms, up_to_epoch, records).and_then(|appended| {
                // `flush.messages` applies to followers too. The flush finishes before the next fetch reports
                // the new log end offset.
                if appended.flush_due {
                    log.flush(wall_ms)?;
                }
                Ok(())
            });
            if appended.as_ref().is_err_and(is_transient) {
                // Roll back a partial append.
                appended = log.truncate_to(end, wall_ms).map_err(AppendError::from).and(appended);
            }
        }
        match appended {
            Ok(()) => {
                log.confirm();
                self.may_have_lost_log = false;
                let advance = follower.appended(log.log_end(), log.latest_epoch());
                if let Some(offset) = advance.log_start {
                    log.follow_log_start(offset);
                }
                if let Some(offset) = advance.high_watermark {
                    log.set_high_watermark(offset);
                }
                follower.log_start_raised(log.log_start());
            }
            Err(error) if is_transient(&error) => {
                follower.retry_append_later(host.now_ms());
                self.forget_replayed_producers();
            }
            Err(error) => {
                follower.append_failed(failure(&error), host.now_ms());
                error!(
                    "[ReplicaFetcher partition={self:?}] failed to append the records fetched from the leader: {error}"
                );
            }
        }
    }

    /// Truncates the log of a replica that does not lead, with its checkpoints. Returns whether records were removed.
    pub(crate) fn truncate_with_checkpoints(&mut self, to: i64, host: &impl Host) -> Result<bool, Error> {
        let is_copied = self.may_have_copied_tail();
        let Some(log) = &mut self.log else { return Ok(false) };
        let end = log.log_end();
        let new_end = if log.is_remote(to) { log.log_start() } else { to };
        self.log_start.lowered(new_end);
        // A release relies on this truncation as it does on the append of a marker.
        let is_awaited = log.hold().is_some() && log.config().flush_messages < i64::MAX;
        // A power loss could bring copied batches back below a later high watermark, where nothing removes them.
        self.truncation.is_flush_due |= to < end && (is_awaited || is_copied);
        let done = prepare_truncation(log, to, new_end, host)
            .and_then(|()| log.truncate_to(to, host.wall_ms()))
            .and_then(|changed| self.truncation.finish(log, to, host).map(|()| changed));
        self.truncation.is_unfinished |= done.is_err() && log.log_end() != end;
        done
    }

    fn truncate(&mut self, to: i64, host: &impl Host) {
        let (Some(end), Role::Follows(_)) = (self.log.as_ref().map(Log::log_end), &self.role) else { return };
        let done = self.truncate_with_checkpoints(to, host);
        let (Some(log), Role::Follows(follower)) = (&self.log, &mut self.role) else { return };
        match done {
            Ok(changed) => {
                let now = follower_ends(log);
                follower.truncated(now, host.now_ms());
                // An earlier attempt may have truncated the log before it failed.
                self.forget_replayed_producers();
                if changed {
                    info!("[UnifiedLog partition={self:?}] truncated from {end} to {}", now.end);
                }
            }
            // Retry until there are disk space and file descriptors for the checkpoints.
            Err(error) if error.is_transient() => follower.delay(host.now_ms()),
            Err(error) => {
                follower.truncation_failed();
                error!("[UnifiedLog partition={self:?}] failed to truncate to offset {to}: {error}");
            }
        }
    }

    /// Finishes a failed truncation for a leader. A follower does that before it fetches.
    pub(crate) fn finish_truncation(&mut self, host: &impl Host) {
        let Some(log) = self.log.as_mut().filter(|_| self.truncation.is_unfinished) else { return };
        if let Err(error) = self.truncation.finish(log, log.log_end(), host) {
            warn!(
                "[UnifiedLog partition={self:?}] failed to finish a truncation: {error}; retrying at the next retention check"
            );
        }
    }

    /// Truncates the whole log and restarts it at `offset`. Returns whether that succeeded.
    fn empty_at(&mut self, offset: i64, host: &impl Host) -> bool {
        let (Some(log), Role::Follows(follower)) = (&mut self.log, &mut self.role) else { return false };
        self.log_start.lowered(offset);
        let prepared = prepare_truncation(log, -1, offset, host);
        if prepared.as_ref().is_err_and(Error::is_transient) {
            // The log is unchanged, so the same request leads here again.
            follower.retry_append_later(host.now_ms());
            return false;
        }
        let emptied = prepared
            .and_then(|()| log.truncate_fully(offset, host.wall_ms()))
            // Without the new segment, a log would end below its next checkpointed recovery point, and count as damaged.
            .and_then(|()| log.flush(host.wall_ms()).map(drop))
            .and_then(|()| host.lower_checkpoints(log.recovery_point(), log.first_dirty()));
        match &emptied {
            // The first segment does not show where the log starts: without its leader epochs, any log may be a tiered one.
            Ok(()) => self.log_start.want(offset),
            Err(error) => {
                follower.truncation_failed();
                error!(
                    "[UnifiedLog partition={self:?}] failed to truncate the whole log and start at offset {offset}: {error}"
                );
            }
        }
        emptied.is_ok()
    }
}

/// Does what can fail before the records from `offset` on are removed and the log continues at `new_end`. That
/// includes lowering the recovery point checkpoint, because a log that is found to end below it counts as damaged.
pub(crate) fn prepare_truncation(
    log: &Log,
    offset: i64,
    new_end: i64,
    host: &impl Host,
) -> Result<(), Error> {
    if offset >= log.log_end() {
        return Ok(());
    }
    log.dir().check_descriptors()?;
    host.prepare_truncation(new_end)?;
    if mutant::is("checkpoint-outlives-truncation") {
        return Ok(());
    }
    let kept = log.segments().map(|(base, _)| base).take_while(|base| *base <= offset).last();
    host.lower_checkpoints(kept.unwrap_or(0), i64::MAX)
}

/// Returns the log start offset of a log that has remote records and no local ones.
fn start_if_all_remote(log: &Log) -> Option<i64> {
    (log.local_log_start() == log.log_end() && log.is_remote(log.log_start())).then(|| log.log_start())
}

/// Rounds `offset` down to the start of its batch, but not below the log start offset. Returns `None` if no local
/// batch can be read there.
fn batch_start(log: &Log, offset: i64) -> Option<i64> {
    let bytes = log.begin_read(offset, 1, true, ReadUpTo::LogEnd).ok()?.slice.to_vec().ok()?;
    let (first, _) = span(&bytes).ok()??;
    Some(first.max(log.log_start()).min(offset))
}

/// Returns the first and last offset of the complete batches in `records`.
fn span(records: &[u8]) -> Result<Option<(i64, i64)>, String> {
    let (mut at, mut span) = (0, None);
    while at < records.len() {
        let entry = match Entry::parse(&records[at..]) {
            // The next fetch returns the incomplete last batch in full.
            Err(error) if error.is_torn() => break,
            entry => entry.map_err(|error| error.to_string())?,
        };
        let first = entry.as_batch().map_or(entry.last_offset(), |batch| batch.base_offset);
        let (first, _) = span.unwrap_or((first, first));
        span = Some((first, entry.last_offset()));
        at += entry.bytes().len();
    }
    Ok(span)
}

fn fetch_error(error: ErrorCode) -> FetchError {
    match error {
        ErrorCode::OffsetOutOfRange => FetchError::OffsetOutOfRange,
        ErrorCode::FencedLeaderEpoch => FetchError::FencedLeaderEpoch,
        ErrorCode::UnknownLeaderEpoch => FetchError::UnknownLeaderEpoch,
        ErrorCode::NotLeaderOrFollower => FetchError::NotLeaderOrFollower,
        ErrorCode::UnknownTopicOrPartition => FetchError::UnknownTopicOrPartition,
        ErrorCode::UnknownTopicId => FetchError::UnknownTopicId,
        ErrorCode::InconsistentTopicId => FetchError::InconsistentTopicId,
        ErrorCode::OffsetMovedToTieredStorage => FetchError::OffsetMovedToTieredStorage,
        _ => FetchError::Other,
    }
}

/// Whether the disk was full or no file descriptor was left: the fetch is repeated later.
fn is_transient(error: &AppendError) -> bool {
    matches!(error, AppendError::Storage(error) if error.is_transient())
}

fn failure(error: &AppendError) -> AppendFailure {
    match error {
        // Damage in this log can end without a repair, as when retention deletes it, so the fetch is repeated too.
        AppendError::Corrupt { .. } | AppendError::Storage(Error::Corrupt { .. }) => AppendFailure::Corrupt,
        AppendError::Storage(_) => AppendFailure::Storage,
        _ => AppendFailure::Unexpected,
    }
}
