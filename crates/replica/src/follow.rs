//! Following: what to ask the leader, and what its answers do to the own log.

use ottla_log::{AppendError, Log};
use ottla_protocol::ErrorCode;
use ottla_records::{Entry, mutant};
use ottla_replication::EpochEnd;
use ottla_replication::follower::{
    AppendFailure, Fetch, FetchAnswer, FetchError, Next, OffsetQuery, OffsetsError, Step,
};
use tracing::{error, info, warn};

use crate::role::{Role, follower_ends};
use crate::{Host, Replica};

/// What to ask the leader.
#[derive(Debug, Clone, Copy)]
pub enum Question {
    /// Its records.
    Fetch(Fetch),
    /// Where its log begins or ends.
    Offset(OffsetQuery),
    /// Nothing before this time on the host's clock.
    Wait {
        /// When to ask again.
        until_ms: i64,
    },
    /// Nothing until the replica [says otherwise](crate::Effects::asks_anew).
    Nothing,
}

/// What the leader answered to a fetch.
#[derive(Debug, Clone, Copy, Default)]
pub struct Fetched<'a> {
    /// Where the own log took another way.
    pub diverging: Option<EpochEnd>,
    /// Whole batches; the last may be cut off.
    pub records: &'a [u8],
    /// The leader's high watermark.
    pub high_watermark: i64,
    /// Where the leader's log begins.
    pub log_start: i64,
}

impl Replica {
    /// What to ask the leader now. Cuts the own log first where that is due.
    pub fn question(&mut self, host: &impl Host) -> Question {
        loop {
            let Role::Follows(follower) = &self.role else { return Question::Nothing };
            match follower.next(host.now_ms()) {
                // A fetch from the log end would let this replica rejoin the ISR with what may be a hole.
                Next::Fetch(fetch) => match self.log.as_ref().and_then(Log::unverified_gap) {
                    Some(gap) => self.truncate(gap, host),
                    None => return Question::Fetch(fetch),
                },
                Next::AskOffset(query) => return Question::Offset(query),
                Next::Wait { until_ms } => return Question::Wait { until_ms },
                Next::Stopped(_) => return Question::Nothing,
                Next::Truncate { to } => self.truncate(to, host),
            }
        }
    }

    /// The leader's answer to a fetch. Returns how many bytes of records were given to the log: none where the answer
    /// comes too late to be one.
    pub fn fetched(
        &mut self,
        asked: &Fetch,
        answer: Result<Fetched<'_>, ErrorCode>,
        host: &impl Host,
    ) -> usize {
        let (answer, records) = match answer {
            Err(error) => (FetchAnswer::Error(fetch_error(error)), &[][..]),
            Ok(Fetched { diverging: Some(end), .. }) => (FetchAnswer::Diverging(end), &[][..]),
            Ok(Fetched { records, high_watermark, log_start, .. }) => match span(records) {
                Ok(span) => (FetchAnswer::Records { span, high_watermark, log_start }, records),
                Err(why) => {
                    error!("what the leader sent of {self:?} is not a batch: {why}");
                    (FetchAnswer::Error(FetchError::Other), &[][..])
                }
            },
        };
        let (Some(log), Role::Follows(follower)) = (&self.log, &mut self.role) else { return 0 };
        let mut asked = *asked;
        if mutant::is("former-leader-heard")
            && let Next::Fetch(present) = follower.next(host.now_ms())
        {
            asked = present;
        }
        let step = follower.fetched(&asked, answer, |epoch| log.end_of_epoch(epoch), host.now_ms());
        self.carry_out(step, records, host)
    }

    /// The leader's answer to the question where its log begins or ends.
    pub fn offset_answered(&mut self, asked: &OffsetQuery, answer: Result<i64, ErrorCode>, host: &impl Host) {
        let Role::Follows(follower) = &mut self.role else { return };
        let answer = answer.map_err(|error| match error {
            ErrorCode::FencedLeaderEpoch => OffsetsError::FencedLeaderEpoch,
            _ => OffsetsError::Other,
        });
        let step = follower.offset_answered(asked, answer, host.now_ms());
        self.carry_out(step, &[], host);
    }

    fn carry_out(&mut self, step: Step, records: &[u8], host: &impl Host) -> usize {
        match step {
            Step::Stale | Step::Nothing => {}
            Step::Truncate { to, lost } => {
                if lost > 0 {
                    warn!(
                        "[ReplicaFetcher partition={self:?}] truncating to offset {to}, below the high watermark: discarding {lost} committed records"
                    );
                }
                self.truncate(to, host);
            }
            Step::StartAt { offset, lost } => {
                if lost > 0 {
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
                self.append_as_told(append.up_to_epoch, records, host);
                return records.len();
            }
        }
        0
    }

    fn append_as_told(&mut self, up_to_epoch: i32, records: &[u8], host: &impl Host) {
        let (Some(log), Role::Follows(follower)) = (&mut self.log, &mut self.role) else { return };
        let end = log.log_end();
        let mut appended = Ok(());
        if !records.is_empty() {
            let wall_ms = host.wall_ms();
            appended = log.append_as_follower(wall_ms, up_to_epoch, records).and_then(|appended| {
                // `flush.messages` counts on replicas too: what it makes durable is durable before the leader hears of it.
                if appended.flush_due {
                    log.flush(wall_ms)?;
                }
                Ok(())
            });
            if appended.as_ref().is_err_and(is_transient) {
                // Part of them may have fitted.
                appended = log.truncate_to(end, wall_ms).map_err(AppendError::from).and(appended);
            }
        }
        match appended {
            Ok(()) => {
                log.confirm();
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
                follower.had_no_room(host.now_ms());
            }
            Err(error) => {
                follower.append_failed(failure(&error), host.now_ms());
                error!("[ReplicaFetcher partition={self:?}] cannot append what the leader sent: {error}");
            }
        }
    }

    fn truncate(&mut self, to: i64, host: &impl Host) {
        let (Some(log), Role::Follows(follower)) = (&mut self.log, &mut self.role) else { return };
        let end = log.log_end();
        let done = log.truncate_to(to, host.wall_ms()).and_then(|changed| {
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
            Ok(changed)
        });
        match done {
            Ok(changed) => {
                let now = follower_ends(log);
                follower.truncated(now, host.now_ms());
                if changed {
                    info!("[UnifiedLog partition={self:?}] truncated from {end} to {}", now.end);
                }
            }
            // Done, but for the checkpoint that has to say so: again, until there is room for it.
            Err(error) if error.is_transient() => follower.delay(host.now_ms()),
            Err(error) => {
                follower.truncation_failed();
                error!("[UnifiedLog partition={self:?}] cannot truncate to {to}: {error}");
            }
        }
    }

    /// Empties the log so that it begins and ends at `offset`.
    fn empty_at(&mut self, offset: i64, host: &impl Host) -> bool {
        let (Some(log), Role::Follows(follower)) = (&mut self.log, &mut self.role) else { return false };
        let emptied = log
            .truncate_fully(offset, host.wall_ms())
            .and_then(|()| host.lower_checkpoints(log.recovery_point(), log.first_dirty()));
        if let Err(error) = &emptied {
            follower.truncation_failed();
            error!("[UnifiedLog partition={self:?}] cannot start anew at {offset}: {error}");
        }
        emptied.is_ok()
    }
}

/// First and last offset of the whole batches in `records`.
fn span(records: &[u8]) -> Result<Option<(i64, i64)>, String> {
    let (mut at, mut span) = (0, None);
    while at < records.len() {
        let entry = match Entry::parse(&records[at..]) {
            // Cut off at the end: it comes whole with the next fetch.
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
        AppendError::Corrupt { .. } => AppendFailure::Corrupt,
        AppendError::Storage(_) => AppendFailure::Storage,
        _ => AppendFailure::Unexpected,
    }
}
