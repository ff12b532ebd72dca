//! The repair of a damaged replica from the others, step by step.
//!
//! A damaged follower does not fetch, and its broker withdraws it from the ISR and the leadership. A damaged leader that no other
//! replica can replace serves the batches around its holes. In every role, the replica fetches the batches of its holes from any
//! replica that has them. [`Round`] decides from which, and what happens if none has.
//!
//! As with compaction, the steps that need the replica are short, and the long ones need only its files.

use std::ops::Range;
use std::path::PathBuf;

use ottla_base::mutant;
use ottla_log::{CheckedSegment, Error, Examination, Log, Offered, ReadUpTo, Rewrite, RewriteStep, Slice};
use ottla_protocol::ErrorCode;
use ottla_replication::follower::Fetch;
use ottla_replication::repair::{Decision, Round, Shortage, Situation};
use ottla_replication::{BrokerId, EpochEnd};
use ottla_tiering::RemoteLog;
use tracing::warn;

use crate::fetch::FetchRead;
use crate::role::Role;
use crate::{Fetched, Host, Replica, TierHold};

/// The next step of a [`Repairing`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RepairStep {
    /// Call [`Repairing::work`], without the replica's lock.
    Work,
    /// Send this request to `source`, which passes it to [`Replica::read_for_repair`]. Then call [`Repairing::fetched`].
    Fetch {
        /// Another replica.
        source: BrokerId,
        /// The request.
        fetch: Fetch,
    },
    /// Call again after a pause: no replica has provided the batch at `offset`.
    Wait {
        /// The first offset that is needed.
        offset: i64,
        /// The replicas that may have it. If there are none, only [`Replica::accept_loss`] ends the repair.
        unavailable: Vec<BrokerId>,
    },
    /// Call again after a pause: the replica [must resign](Replica::must_resign) first.
    Resign,
    /// The replica is whole or closed.
    Done,
}

/// What a replica remembers about its repair.
#[derive(Debug, Default)]
pub(crate) struct RepairState {
    must_resign: bool,
    /// The offsets that an operator has given up.
    accepted: Vec<Range<i64>>,
}

/// One repair of one replica. It can be dropped between steps, and then starts again.
#[derive(Debug, Default)]
pub struct Repairing {
    state: State,
    /// Whether the log's compaction differs from that of a source, so that all batches must be replaced.
    needs_whole: bool,
    fetched_bytes: u64,
    has_lost_records: bool,
    kept_files: Vec<PathBuf>,
}

#[derive(Debug, Default)]
enum State {
    /// The next step decides what the log needs.
    #[default]
    Starting,
    /// The source of a whole rewrite has changed to this replica, so the rewrite starts again.
    ChangingSource(BrokerId),
    /// A damaged file has changed again since its holes were found.
    FileChanged,
    Examining(Box<Examination>),
    /// The examination has read everything, and the log has yet to take its result.
    Examined(Box<Examination>),
    Rewriting(Box<Rewriting>),
    /// A decision for the batch at `offset` is applied as soon as the replica does not lead.
    Deciding {
        decision: Decision,
        offset: i64,
    },
}

#[derive(Debug)]
struct Rewriting {
    rewrite: Rewrite,
    /// What the rewrite needs next.
    progress: RewriteStep,
    round: Round,
    /// The replica that has provided the last batches.
    source: Option<BrokerId>,
    /// The replica whose gaps are copied, although the log is not compacted.
    gap_source: Option<BrokerId>,
    is_compacted: bool,
    /// Whether a hole was given up.
    has_skipped: bool,
}

impl Repairing {
    /// Returns the size of all responses so far.
    #[must_use]
    pub fn fetched_bytes(&self) -> u64 {
        self.fetched_bytes
    }

    /// Returns whether the replica goes on without records that no other replica had.
    #[must_use]
    pub fn has_lost_records(&self) -> bool {
        self.has_lost_records
    }

    /// Returns the damaged files that were kept, because some of their offsets have no batch now.
    #[must_use]
    pub fn kept_files(&self) -> &[PathBuf] {
        &self.kept_files
    }

    /// Reads a part of a segment, copies valid batches to the new file, or syncs it. Blocks on disk I/O.
    ///
    /// # Errors
    /// The disk failed or is full. The next step starts the file again.
    pub fn work(&mut self) -> Result<(), Error> {
        self.state = match std::mem::take(&mut self.state) {
            State::Examining(mut examination) => match examination.step()? {
                true => State::Examining(examination),
                false => State::Examined(examination),
            },
            State::Rewriting(mut rewriting) => {
                rewriting.progress = rewriting.rewrite.step().inspect_err(|error| {
                    if error.is_not_found() || matches!(error, Error::Corrupt { .. }) {
                        self.state = State::FileChanged;
                    }
                })?;
                State::Rewriting(rewriting)
            }
            other => other,
        };
        Ok(())
    }

    /// Takes the response to [`RepairStep::Fetch`], and writes its batches. Pass any error for a request that got no response.
    ///
    /// # Errors
    /// As [`Repairing::work`].
    pub fn fetched(
        &mut self,
        source: BrokerId,
        response: Result<Fetched<'_>, ErrorCode>,
    ) -> Result<(), Error> {
        let State::Rewriting(rewriting) = &mut self.state else { return Ok(()) };
        let RewriteStep::Needs(offset) = rewriting.progress else { return Ok(()) };
        let shortage = match response {
            Err(ErrorCode::KafkaStorageError | ErrorCode::CorruptMessage) => Shortage::Damaged,
            Err(ErrorCode::OffsetOutOfRange | ErrorCode::OffsetMovedToTieredStorage) => Shortage::NotLocal,
            Ok(Fetched { log_start, .. }) if log_start > offset => Shortage::Deleted(log_start),
            Ok(Fetched { diverging: Some(_), .. }) => Shortage::NeverHad,
            // Apache Kafka and earlier releases serve this request only up to their high watermark.
            Err(_) | Ok(Fetched { records: [], .. }) => Shortage::Unavailable,
            Ok(Fetched { records, .. }) => {
                self.fetched_bytes += records.len() as u64;
                if rewriting.rewrite.is_whole() && rewriting.source.is_some_and(|first| first != source) {
                    self.state = State::ChangingSource(source);
                    return Ok(());
                }
                let offered = rewriting.offer(source, offset, records);
                return offered.inspect_err(|_| self.state = State::Starting);
            }
        };
        rewriting.round.record(source, shortage);
        Ok(())
    }
}

impl Rewriting {
    fn new(rewrite: Rewrite, source: Option<BrokerId>, is_compacted: bool) -> Box<Rewriting> {
        let (progress, round) = (RewriteStep::Continue, Round::default());
        Box::new(Rewriting {
            rewrite,
            progress,
            round,
            source,
            gap_source: None,
            is_compacted,
            has_skipped: false,
        })
    }

    /// Writes the batches that `source` has sent for `offset`, or records why they are of no use.
    fn offer(&mut self, source: BrokerId, offset: i64, records: &[u8]) -> Result<(), Error> {
        let shortage = match self
            .rewrite
            .offer(records, self.is_compacted || self.gap_source == Some(source))?
        {
            Offered::Taken => {
                self.round = Round::default();
                self.progress = RewriteStep::Continue;
                self.source = Some(source);
                return Ok(());
            }
            Offered::Invalid => Shortage::Damaged,
            // Compaction has removed the batch that would show whether the source ever had this one.
            Offered::Diverging if self.is_compacted && starts_after(records, offset) => Shortage::NotLocal,
            Offered::Diverging => Shortage::NeverHad,
            Offered::AfterGap => Shortage::Gap,
        };
        self.round.record(source, shortage);
        Ok(())
    }
}

fn is_compacted(log: &Log) -> bool {
    log.config().compact || log.first_dirty() > log.local_log_start()
}

fn starts_after(batches: &[u8], offset: i64) -> bool {
    ottla_records::batch::peek(batches).is_ok_and(|first| first.base_offset > offset)
}

impl Replica {
    /// Returns whether the log needs a [repair](Replica::next_repair_step). Check it whenever you call [`Replica::take_effects`].
    #[inline]
    #[must_use]
    pub fn needs_repair(&self) -> bool {
        self.log.as_ref().is_some_and(Log::needs_repair)
    }

    /// Returns whether the replica lacks some of its records or its state, until the repair ends.
    #[inline]
    #[must_use]
    pub fn is_damaged(&self) -> bool {
        self.log.as_ref().is_some_and(Log::is_damaged)
    }

    /// Returns whether the replica must give up its leadership even if no other replica can take it. Requests that wait for
    /// records which it is about to discard then fail, and the next leader epoch shows followers where the log has changed.
    #[must_use]
    pub fn must_resign(&self) -> bool {
        self.repair.as_ref().is_some_and(|state| state.must_resign)
    }

    /// Gives up the records at these offsets, as far as no replica that responds has them. This lasts until the repair ends.
    pub fn accept_loss(&mut self, offsets: Vec<Range<i64>>) {
        if self.is_damaged() {
            self.repair.get_or_insert_default().accepted = offsets;
        }
    }

    fn is_loss_accepted(&self, offset: i64) -> bool {
        self.repair.iter().flat_map(|state| &state.accepted).any(|offsets| offsets.contains(&offset))
    }

    /// Takes the result of [`Log::begin_check`]. Returns whether it has a new problem, so that the replica
    /// [needs a repair](Replica::needs_repair).
    pub fn segment_checked(&mut self, checked: &CheckedSegment) -> bool {
        let is_new = self.log.as_mut().is_some_and(|log| log.take_problem(checked));
        self.effects.wakes |= is_new;
        is_new
    }

    /// Lets the role go on after the log has changed under it. A follower may have stopped at the damage.
    fn resume(&mut self, host: &impl Host) {
        self.effects.wakes = true;
        self.commit_flushed(host);
        if let Some((leader, epoch)) = self.follower().map(|it| (it.leader(), it.leader_epoch())) {
            self.role = Role::Idle;
            self.follow(leader, epoch, self.config.clone(), host);
        }
    }

    /// Deletes the local segments up to the last damaged one, as far as they are in tiered storage. Returns their number.
    ///
    /// # Errors
    /// The disk failed.
    pub fn drop_uploaded_damage(&mut self, remote: &RemoteLog, now_ms: i64) -> Result<usize, Error> {
        let Some(log) = &self.log else { return Ok(0) };
        let Some(last) = log.holes().map(|(_, hole)| hole.offsets.start).last() else { return Ok(0) };
        let count = log.segments().take_while(|(base, _)| *base <= last).count();
        self.delete_uploaded(count, remote, now_ms)
    }

    /// Serves another replica's [`RepairStep::Fetch`]. Every role does, up to the log end offset, and it does not count as a
    /// follower's progress. A result without batches has a higher log start offset, or a diverging epoch if the log ends earlier.
    ///
    /// # Errors
    /// The replica is closed or in another leader epoch, the batch is in tiered storage, or KAFKA_STORAGE_ERROR for damage.
    pub fn read_for_repair(&self, fetch: &Fetch, max_bytes: usize) -> Result<FetchRead, ErrorCode> {
        self.check_epoch(fetch.leader_epoch)?;
        let log = self.log.as_ref().ok_or(ErrorCode::UnknownTopicOrPartition)?;
        if self.tier_hold() != TierHold::None {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        if log.is_remote(fetch.offset) {
            return Err(ErrorCode::OffsetMovedToTieredStorage);
        }
        let mut slice = Slice::empty();
        if (log.log_start()..log.log_end()).contains(&fetch.offset) {
            let read = log.begin_read(fetch.offset, max_bytes, true, ReadUpTo::LogEnd);
            slice = read.map_err(|_| ErrorCode::KafkaStorageError)?.slice;
        }
        // The batches after such a gap may follow a lost tail.
        let is_unverified = log.unverified_gap().is_some_and(|gap| gap <= fetch.offset);
        let has_ended = fetch.offset >= log.log_start() && (slice.is_empty() || is_unverified);
        let end =
            EpochEnd { epoch: log.latest_epoch().unwrap_or(0), end_offset: log.log_end().min(fetch.offset) };
        Ok(FetchRead {
            high_watermark: log.high_watermark(),
            last_stable_offset: log.last_stable_offset(),
            log_start_offset: log.log_start(),
            slice: Some(slice).filter(|_| !has_ended),
            aborted: Vec::new(),
            diverging: has_ended.then_some(end),
            owes_watermark: false,
            behind: !has_ended,
            joining: false,
            is_cut_short: false,
            is_compacted: log.config().compact,
        })
    }

    /// Returns the next step of the repair. `replicas` are those in the metadata.
    ///
    /// # Errors
    /// The disk failed or is full. Call it again after a pause.
    pub fn next_repair_step(
        &mut self,
        repair: &mut Repairing,
        replicas: &[BrokerId],
        host: &impl Host,
    ) -> Result<RepairStep, Error> {
        let others: Vec<BrokerId> = replicas.iter().copied().filter(|id| *id != host.id()).collect();
        while self.needs_repair() {
            if let Some(step) = self.advance_repair(repair, &others, host)? {
                return Ok(step);
            }
        }
        repair.state = State::Starting;
        self.repair = None;
        self.forget_replayed_producers();
        self.resume(host);
        if self.leader().is_some() {
            // The last batches may be given up.
            self.is_end_unchecked = true;
            self.repair_log_end(host);
        }
        Ok(RepairStep::Done)
    }

    /// Does what needs the replica. Returns `None` if there is more of that. After an error, the repair starts again.
    fn advance_repair(
        &mut self,
        repair: &mut Repairing,
        others: &[BrokerId],
        host: &impl Host,
    ) -> Result<Option<RepairStep>, Error> {
        let Some(log) = &mut self.log else { return Ok(None) };
        match std::mem::take(&mut repair.state) {
            State::Starting => self.begin_work(repair, None, others, host),
            State::ChangingSource(source) => self.begin_work(repair, Some(source), others, host),
            State::FileChanged => {
                log.doubt_damaged_segments();
                Ok(None)
            }
            examining @ State::Examining(_) => {
                repair.state = examining;
                Ok(Some(RepairStep::Work))
            }
            State::Examined(examination) => {
                let finished = log.finish_examination(*examination, host.wall_ms());
                self.effects.wakes = true;
                self.commit_flushed(host);
                finished.map(|()| None)
            }
            State::Rewriting(rewriting) => self.advance_rewrite(repair, rewriting, others, host),
            State::Deciding { decision, offset } => self.apply_decision(repair, decision, offset, host),
        }
    }

    fn has_accepted_loss(&self) -> bool {
        self.repair.as_ref().is_some_and(|state| !state.accepted.is_empty())
    }

    /// Returns whether the batches of a source fit only if it has compacted just as far as this replica.
    fn must_match_source(&self) -> bool {
        self.log.as_ref().is_some_and(is_compacted)
            && !self.has_accepted_loss()
            && !mutant::is("repair-mixes-compactions")
    }

    /// Begins the next examination, or else the next rewrite.
    fn begin_work(
        &mut self,
        repair: &mut Repairing,
        source: Option<BrokerId>,
        others: &[BrokerId],
        host: &impl Host,
    ) -> Result<Option<RepairStep>, Error> {
        let (is_accepted, is_whole) =
            (self.has_accepted_loss(), repair.needs_whole && self.must_match_source());
        let Some(log) = &mut self.log else { return Ok(None) };
        if let Some(examination) = log.next_examination(host.wall_ms())? {
            repair.state = State::Examining(Box::new(examination));
            return Ok(None);
        }
        // Without a source, the valid batches would be copied for nothing.
        if let Some(offset) = log.first_missing_offset().filter(|_| others.is_empty() && !is_accepted) {
            return Ok(Some(RepairStep::Wait { offset, unavailable: Vec::new() }));
        }
        let rewrite = match log.begin_rewrite() {
            None => return Ok(None),
            Some(_) if is_whole => log.begin_whole_rewrite(host.wall_ms())?,
            Some(rewrite) => rewrite,
        };
        repair.state = State::Rewriting(Rewriting::new(rewrite, source, is_compacted(log)));
        Ok(None)
    }

    fn advance_rewrite(
        &mut self,
        repair: &mut Repairing,
        mut rewriting: Box<Rewriting>,
        others: &[BrokerId],
        host: &impl Host,
    ) -> Result<Option<RepairStep>, Error> {
        let (is_accepted, must_match) = (self.has_accepted_loss(), self.must_match_source());
        let Some(log) = &mut self.log else { return Ok(None) };
        rewriting.is_compacted = is_compacted(log);
        let rewrite = &rewriting.rewrite;
        let may_mix = must_match && !rewrite.is_whole() && !others.is_empty();
        match rewriting.progress {
            _ if log.has_doubts() || !log.has_segments_of(rewrite) || (is_accepted && rewrite.is_whole()) => {
            }
            RewriteStep::Continue => {
                repair.state = State::Rewriting(rewriting);
                return Ok(Some(RepairStep::Work));
            }
            // Each replica compacts at its own pace. Only the same size shows that the source has the batches that were lost.
            RewriteStep::Needs(_) if may_mix && !rewrite.knows_former_size() => repair.needs_whole = true,
            RewriteStep::Done if may_mix && rewriting.source.is_some() && !rewrite.has_former_size() => {
                repair.needs_whole = true
            }
            RewriteStep::Needs(offset) => {
                let (state, step) = self.find_source(rewriting, offset, others, host)?;
                repair.state = state;
                return Ok(step);
            }
            RewriteStep::Done => {
                if rewrite.is_whole() {
                    host.lower_checkpoints(i64::MAX, 0)?;
                }
                let has_loss =
                    rewriting.has_skipped || (rewrite.has_gaps() && (is_accepted || !rewriting.is_compacted));
                repair.kept_files.extend(log.finish_rewrite(rewrite, has_loss, host.wall_ms())?);
                repair.has_lost_records |= has_loss;
                repair.needs_whole = false;
                self.effects.wakes = true;
            }
        }
        Ok(None)
    }

    /// Decides where the batch at `offset` comes from. Returns the repair's next state, and its step if it has one.
    fn find_source(
        &self,
        mut rewriting: Box<Rewriting>,
        offset: i64,
        others: &[BrokerId],
        host: &impl Host,
    ) -> Result<(State, Option<RepairStep>), Error> {
        let Some(log) = &self.log else { return Ok((State::Starting, None)) };
        let (log_start, high_watermark) = (log.log_start(), log.high_watermark());
        let Rewriting { rewrite, progress, round, source, gap_source, has_skipped, .. } = &mut *rewriting;
        // No replica compacts uncommitted batches, so those that the source lacks can stay.
        if rewrite.is_whole()
            && source.is_some_and(|it| round.of(it) == Some(Shortage::NeverHad))
            && offset >= high_watermark.max(log.first_dirty())
            && log.keep_batches_from(rewrite, offset)?
        {
            *progress = RewriteStep::Continue;
            return Ok((State::Rewriting(rewriting), None));
        }
        let situation = Situation {
            offset,
            high_watermark,
            others,
            leader: self.follower().map(|follower| follower.leader()),
            is_unelectable: host.is_electable(self.leader_epoch) == Some(false),
            min_insync_replicas: self.config.min_insync_replicas.max(1) as usize,
        };
        let decision = match source.filter(|last| round.of(*last).is_none()) {
            Some(last) => Decision::Fetch(last),
            None => round.decide(&situation),
        };
        let fetch =
            Fetch { leader_epoch: self.leader_epoch, offset, last_epoch: None, log_start, high_watermark };
        let fetch_from = |source| Some(RepairStep::Fetch { source, fetch: fetch.comparison(offset) });
        let step = match decision {
            Decision::Fetch(source) => fetch_from(source),
            Decision::TakeGaps(source) => fetch_from(*gap_source.insert(source)),
            _ if self.is_loss_accepted(offset) => {
                rewrite.skip_hole();
                *round = Round::default();
                *progress = RewriteStep::Continue;
                *has_skipped = true;
                None
            }
            Decision::Truncate | Decision::RaiseStart(_) => {
                return Ok((State::Deciding { decision, offset }, None));
            }
            Decision::Wait => {
                rewrite.close_files();
                let unavailable = std::mem::take(round).with(Shortage::Unavailable).collect();
                Some(RepairStep::Wait { offset, unavailable })
            }
        };
        Ok((State::Rewriting(rewriting), step))
    }

    /// Truncates the log at `offset`, or raises its start.
    fn apply_decision(
        &mut self,
        repair: &mut Repairing,
        decision: Decision,
        offset: i64,
        host: &impl Host,
    ) -> Result<Option<RepairStep>, Error> {
        let (is_leader, is_accepted) = (self.leader().is_some(), self.is_loss_accepted(offset));
        let is_unelectable = host.is_electable(self.leader_epoch) == Some(false);
        let Some(log) = &mut self.log else { return Ok(None) };
        let (end, high_watermark) = (log.log_end(), log.high_watermark());
        let state = self.repair.get_or_insert_default();
        state.must_resign = is_leader
            && !is_accepted
            && match decision {
                Decision::RaiseStart(start) => start > high_watermark,
                _ => offset >= high_watermark,
            };
        if state.must_resign {
            repair.state = State::Deciding { decision, offset };
            return Ok(Some(RepairStep::Resign));
        }
        match decision {
            Decision::RaiseStart(start) if !is_leader || start <= high_watermark => {
                log.follow_log_start(start);
                self.log_start.want(log.log_start());
                self.log_start_moved(host);
            }
            // A follower may have fetched the record since it was asked, and this leader may have committed it.
            Decision::Truncate if !is_leader && (is_unelectable || offset >= high_watermark) => {
                warn!(
                    "[UnifiedLog partition={self:?}] truncating from {end} to the damaged offset {offset}: the later records were \
                     not committed, or will be fetched again from the leader"
                );
                if is_unelectable {
                    self.copy_again();
                }
                self.truncate_with_checkpoints(offset, host)?;
            }
            _ => {}
        }
        Ok(None)
    }
}
