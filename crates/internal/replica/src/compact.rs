//! Log compaction of one replica, step by step (Kafka's `Cleaner`).
//!
//! Steps that need the replica are short; the long ones need only its files. A [`Cleaning`] therefore borrows
//! the replica from its [`ReplicaOwner`] for each step. In between, the replica can serve requests, be truncated or
//! be removed.

use ottla_log::{
    CheckpointKind, Compaction, CompactionCounts, CompactionRules, CompactionStep, CompactionThrottle,
    Compactor, Dirtiness, Error, FlushWork, Flushed, Log,
};

use crate::Replica;

/// The owner of a replica whose log is being compacted.
pub trait ReplicaOwner {
    /// Runs `act` on the replica. Returns `None` if the replica was removed or its log was replaced.
    fn lend<R>(&mut self, act: impl FnOnce(&mut Replica) -> R) -> Option<R>;

    /// Runs a flush, serialized with the other flushes of the log directory: two concurrent flushes of one
    /// log would take each other's files.
    ///
    /// # Errors
    /// The disk failed.
    fn flush(&mut self, work: FlushWork) -> Result<Flushed, Error>;

    /// Writes a checkpoint file for the logs of the directory. If the disk is full, the file may stay behind
    /// the logs.
    fn write_checkpoint(&mut self, kind: CheckpointKind);

    /// Returns the wall-clock time in milliseconds since the Unix epoch.
    fn wall_ms(&self) -> i64;

    /// Returns whether every replica of the partition is known to be in the ISR. Otherwise tombstones and transaction markers do
    /// not expire: a replica that missed them would keep deleted values, and end its open transactions with later markers.
    fn is_fully_replicated(&self) -> bool {
        true
    }
}

/// The compaction work that a log has pending (Kafka's `LogToClean`).
#[derive(Debug, Clone, Copy)]
pub struct Backlog {
    /// The clean and dirty bytes of the log.
    pub dirtiness: Dirtiness,
    /// Whether the topic's configuration requires compaction now.
    pub is_due: bool,
    /// The most extra disk space that the compaction needs at any time, in bytes.
    pub room: u64,
}

/// The result of a finished compaction.
#[derive(Debug, Clone, Copy)]
pub struct Compacted {
    /// The amounts read, retained and written.
    pub counts: CompactionCounts,
    /// The start and end offsets of the dirty range that was compacted.
    pub dirty: (i64, i64),
}

/// The outcome of one compaction step.
#[derive(Debug, Clone, Copy)]
pub enum CleaningStep {
    /// More steps are needed.
    GoesOn,
    /// The compaction has finished.
    Done(Compacted),
    /// The compaction ended early: there was nothing to compact, the throttle aborted it, or the log is gone.
    Stopped,
}

/// One compaction of one log. It can be dropped between steps, because each step leaves the log consistent.
#[derive(Debug, Default)]
pub struct Cleaning {
    /// The compaction and the first dirty offset at its start. `None` before the first step.
    begun: Option<(Box<Compaction>, i64)>,
    /// Whether tombstones and markers stay beyond their delete horizon.
    keeps_expired: bool,
}

impl Cleaning {
    /// Runs the next step. Blocks on disk I/O.
    ///
    /// # Errors
    /// The disk failed, or a batch cannot be read. The log stays as it is.
    pub fn step(
        &mut self,
        owner: &mut impl ReplicaOwner,
        compactor: &mut Compactor,
        pace: CompactionThrottle<'_>,
    ) -> Result<CleaningStep, Error> {
        let Some((compaction, from)) = &mut self.begun else { return self.begin(owner) };
        let step = match compaction.step(compactor, pace) {
            // The source segments were truncated or deleted in the meantime.
            Err(_) if !owner.lend(|replica| replica.has_sources_of(compaction)).unwrap_or(false) => {
                return Ok(CleaningStep::Stopped);
            }
            step => step?,
        };
        let rewritten = match step {
            CompactionStep::Rewritten(rewritten) => rewritten,
            CompactionStep::Stopped => return Ok(CleaningStep::Stopped),
            CompactionStep::Done => {
                let to = owner.lend(|replica| Some(replica.log_mut()?.end_compaction(compaction))).flatten();
                let Some(to) = to else { return Ok(CleaningStep::Stopped) };
                owner.write_checkpoint(CheckpointKind::Cleaner);
                return Ok(CleaningStep::Done(Compacted { counts: compaction.counts(), dirty: (*from, to) }));
            }
        };
        // A replica that was added meanwhile may have copied a value whose tombstone these segments lack.
        if !self.keeps_expired && !owner.is_fully_replicated() {
            return Ok(CleaningStep::Stopped);
        }
        let replace = |replica: &mut Replica| Some(replica.log_mut()?.replace_segments(rewritten));
        let Some(replaced) = owner.lend(replace).flatten() else { return Ok(CleaningStep::Stopped) };
        // The source segments were truncated or deleted in the meantime. What remains of them is still dirty.
        let Some(replaced) = replaced? else { return Ok(CleaningStep::Stopped) };
        replaced.close_files()?;
        Ok(CleaningStep::GoesOn)
    }

    /// Returns whether the compaction has kept expired tombstones or markers, because a replica is out of sync.
    #[must_use]
    pub fn has_kept_expired(&self) -> bool {
        self.begun.as_ref().is_some_and(|(compaction, _)| compaction.has_kept_expired())
    }

    /// Flushes the segments to be compacted, then starts the compaction. Compaction leaves offset gaps, which
    /// recovery accepts as such only below the checkpointed recovery point.
    fn begin(&mut self, owner: &mut impl ReplicaOwner) -> Result<CleaningStep, Error> {
        let now_ms = owner.wall_ms();
        let work = owner.lend(|replica| replica.log_mut().map(Log::flush_work_for_rolled_segments)).flatten();
        let Some(work) = work else { return Ok(CleaningStep::Stopped) };
        if let Some(work) = work? {
            let flushed = owner.flush(work)?;
            owner.lend(|replica| replica.log_mut().map(|log| log.flushed(&flushed, now_ms)));
        }
        owner.write_checkpoint(CheckpointKind::RecoveryPoint);
        let begin = |replica: &mut Replica| {
            let rules = replica.compaction_rules()?;
            replica.apply_floor();
            let log = replica.log_mut()?;
            let from = log.first_dirty();
            Some(log.begin_compaction(&rules, now_ms).map(|begun| begun.map(|it| (Box::new(it), from))))
        };
        self.begun = owner.lend(begin).flatten().transpose()?.flatten();
        // Only now, because the high watermark may have passed a replica that has just left the ISR.
        self.keeps_expired = !owner.is_fully_replicated();
        if let Some((compaction, _)) = self.begun.as_mut().filter(|_| self.keeps_expired) {
            compaction.keep_expired();
        }
        Ok(if self.begun.is_some() { CleaningStep::GoesOn } else { CleaningStep::Stopped })
    }
}

impl Replica {
    fn has_sources_of(&self, compaction: &Compaction) -> bool {
        self.log.as_ref().is_some_and(|log| log.has_sources_of(compaction))
    }

    fn compaction_rules(&self) -> Option<CompactionRules> {
        let config = &self.config;
        (self.is_compacted() && !self.is_damaged()).then(|| CompactionRules {
            min_lag_ms: config.min_compaction_lag_ms,
            max_lag_ms: config.max_compaction_lag_ms,
            min_dirty_ratio: config.min_cleanable_dirty_ratio,
            delete_retention_ms: config.delete_retention_ms,
            complete_at_bytes: None,
        })
    }

    /// Returns whether the topic has `cleanup.policy=compact`, deletion is not suspended, and the replica is still open.
    #[must_use]
    pub fn is_compacted(&self) -> bool {
        self.config.cleanup.compact && !self.config.is_deletion_suspended && self.log.is_some()
    }

    /// Returns the pending compaction work, or `None` if the topic is not compacted.
    ///
    /// Rolls the active segment if compaction is waiting for it. For logs that should stay small,
    /// `complete_at_bytes` also rolls it once it has that size and is larger than the rest of the log.
    ///
    /// # Errors
    /// The log cannot be read, or the new segment cannot be created.
    pub fn backlog(&mut self, complete_at_bytes: Option<u32>, now_ms: i64) -> Result<Option<Backlog>, Error> {
        let Some(rules) = self.compaction_rules() else { return Ok(None) };
        let rules = CompactionRules { complete_at_bytes, ..rules };
        self.apply_floor();
        let Some(log) = &mut self.log else { return Ok(None) };
        log.roll_for_compaction(&rules, now_ms)?;
        let dirtiness = log.dirtiness(&rules, now_ms)?;
        // Only the data of one output segment is on disk twice. An old segment may exceed the current
        // `segment.bytes`.
        let largest = log.segments().map(|(_, size)| size).max().unwrap_or(0).max(log.config().segment_bytes);
        let room = (dirtiness.clean_bytes + dirtiness.dirty_bytes).min(largest.into());
        Ok(Some(Backlog { dirtiness, is_due: dirtiness.is_due(&rules), room }))
    }
}
