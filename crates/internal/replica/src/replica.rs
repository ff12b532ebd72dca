//! The replica: a log, a role and a topic configuration.

use std::sync::Arc;

use ottla_config::TopicConfig;
use ottla_log::Log;
use ottla_protocol::ErrorCode;
use ottla_records::gaps::{Continuity, Jump};
use ottla_replication::{Follower, Leader};

use crate::adoption::TierHold;
use crate::copied_tail::CopiedTail;
use crate::effects::{Effects, NotifiedOffsets};
use crate::flush::SegmentFlush;
use crate::follow::Truncation;
use crate::host::Host;
use crate::import::ImportProgress;
use crate::log_start::LogStartCheckpoint;
use crate::partial_copy::CopySource;
use crate::repair::RepairState;
use crate::role::Role;
use crate::storage::log_config;

/// A broker's replica of one partition (Kafka's `Partition`).
///
/// It takes no lock and reads no clock: the caller serializes the calls and supplies a [`Host`].
/// Methods that append, read or truncate do file I/O on the calling thread. Call [`Replica::take_effects`]
/// after each call that takes a host.
pub struct Replica {
    /// `None` once the replica is closed; late requests then fail.
    pub(crate) log: Option<Log>,
    pub(crate) role: Role,
    pub(crate) leader_epoch: i32,
    pub(crate) tier_hold: TierHold,
    /// The offset before which the topic's Iceberg table is known to have every record.
    pub(crate) table_offset: i64,
    pub(crate) config: Arc<TopicConfig>,
    pub(crate) effects: Effects,
    pub(crate) notified: NotifiedOffsets,
    pub(crate) segment_flush: SegmentFlush,
    pub(crate) log_start: LogStartCheckpoint,
    pub(crate) import: ImportProgress,
    pub(crate) copied_tail: CopiedTail,
    pub(crate) truncation: Truncation,
    pub(crate) copy_source: Option<CopySource>,
    pub(crate) continuity: Continuity,
    /// See [`Replica::refused_jump`].
    pub(crate) refused_jump: Option<Box<Jump>>,
    pub(crate) repair: Option<Box<RepairState>>,
    /// Whether this process has created the log after the partition's first leader epoch, and has not fetched into it yet.
    pub(crate) may_have_lost_log: bool,
    /// Whether this leader has yet to check that its log ends with a batch.
    pub(crate) is_end_unchecked: bool,
    /// Whether the log was opened with remote records, and the metadata has yet to show that the topic is tiered. If it is
    /// not, retention has deleted them, possibly before their leader epoch was saved.
    pub(crate) is_last_epoch_unchecked: bool,
    /// Whether [`Replica::flush_own_appends`] has failed.
    pub(crate) is_own_flush_due: bool,
}

impl Replica {
    /// Creates a replica with no known leader.
    #[must_use]
    pub fn new(mut log: Log, config: Arc<TopicConfig>) -> Replica {
        log.set_tiered(log.is_tiered() || config.remote_storage);
        log.set_hold(config.import().map(|_| 0));
        log.await_confirmation();
        let role = Role::Idle;
        Replica {
            leader_epoch: log.latest_epoch().unwrap_or(-1),
            notified: NotifiedOffsets::of(&log, &role),
            is_last_epoch_unchecked: log.has_remote_records(),
            may_have_lost_log: log.was_created(),
            copy_source: None,
            continuity: Continuity::default(),
            refused_jump: None,
            repair: None,
            log: Some(log),
            role,
            tier_hold: TierHold::None,
            table_offset: 0,
            config,
            effects: Effects::default(),
            segment_flush: SegmentFlush::default(),
            log_start: LogStartCheckpoint::UNTRACKED,
            import: ImportProgress::default(),
            copied_tail: CopiedTail::None,
            truncation: Truncation::default(),
            is_end_unchecked: false,
            is_own_flush_due: false,
        }
    }

    /// Returns the log, or `None` once the replica is closed.
    #[inline]
    #[must_use]
    pub fn log(&self) -> Option<&Log> {
        self.log.as_ref()
    }

    /// Returns the log for flushing, compacting or releasing it. Delete records through [`Replica::maintain`]
    /// instead.
    #[inline]
    pub fn log_mut(&mut self) -> Option<&mut Log> {
        self.log.as_mut()
    }

    /// Returns the latest known leader epoch.
    #[must_use]
    pub fn leader_epoch(&self) -> i32 {
        self.leader_epoch
    }

    /// Returns the log's leader epochs with their end offsets, newest first, for an election that compares the replicas' logs. The last
    /// entry has no epoch, and the offset at which the others begin. Returns `None` once the replica is closed.
    #[must_use]
    pub fn log_ends_for_election(&self) -> Option<Vec<(Option<i32>, i64)>> {
        const MAX_EPOCHS: usize = 32;
        let log = self.log.as_ref()?;
        let (mut ends, mut end) = (Vec::new(), log.verified_end());
        for entry in
            log.epochs().iter().rev().filter(|it| it.start_offset < log.verified_end()).take(MAX_EPOCHS)
        {
            ends.push((Some(entry.epoch), end));
            end = entry.start_offset;
        }
        ends.push((None, end));
        Some(ends)
    }

    /// Returns the leader state if this replica is the leader.
    #[must_use]
    pub fn leader(&self) -> Option<&Leader> {
        match &self.role {
            Role::Leads(leader) => Some(leader),
            _ => None,
        }
    }

    /// Returns the follower state if this replica is a follower.
    #[must_use]
    pub fn follower(&self) -> Option<&Follower> {
        match &self.role {
            Role::Follows(follower) => Some(follower),
            _ => None,
        }
    }

    /// Returns the topic's configuration.
    #[must_use]
    pub fn config(&self) -> &Arc<TopicConfig> {
        &self.config
    }

    /// Applies a new topic configuration to the log.
    pub(crate) fn apply_config(&mut self, config: Arc<TopicConfig>, host: &impl Host) {
        self.apply_import_state(&config);
        if let Some(log) = &mut self.log
            && !Arc::ptr_eq(&self.config, &config)
        {
            let expiry_ms = log.config().producer_id_expiration_ms;
            log.set_config(Arc::new(log_config(&config, expiry_ms)));
            self.config = config;
        }
        self.apply_tiering(host);
    }

    /// Checks that this broker is the leader in the requester's leader epoch; -1 matches any epoch.
    ///
    /// # Errors
    /// UNKNOWN_TOPIC_OR_PARTITION if the replica is closed, FENCED_LEADER_EPOCH or UNKNOWN_LEADER_EPOCH for
    /// an older or newer epoch, and otherwise NOT_LEADER_OR_FOLLOWER. KAFKA_STORAGE_ERROR if the leader cannot serve before its repair.
    pub fn check_leader(&self, current_leader_epoch: i32) -> Result<(), ErrorCode> {
        self.check_epoch(current_leader_epoch)?;
        if !matches!(self.role, Role::Leads(_)) || self.tier_hold() == TierHold::All {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        if self.log.as_ref().is_some_and(Log::is_state_incomplete) {
            return Err(ErrorCode::KafkaStorageError);
        }
        Ok(())
    }

    /// Checks that the replica is open and in the requester's leader epoch.
    #[inline]
    pub(crate) fn check_epoch(&self, current_leader_epoch: i32) -> Result<(), ErrorCode> {
        if self.log.is_none() {
            return Err(ErrorCode::UnknownTopicOrPartition);
        }
        if current_leader_epoch >= 0 && current_leader_epoch < self.leader_epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        if current_leader_epoch > self.leader_epoch {
            return Err(ErrorCode::UnknownLeaderEpoch);
        }
        Ok(())
    }

    /// Closes the replica: later requests fail, and delayed operations are woken. Returns the log for the
    /// caller to close or delete.
    pub fn end(&mut self) -> Option<Log> {
        let log = self.log.take()?;
        self.role = Role::Idle;
        self.effects.wakes = true;
        self.effects.asks_anew = true;
        Some(log)
    }
}

impl std::fmt::Debug for Replica {
    /// Formats the partition as Kafka's log lines do: `topic-0`.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let name = self.log.as_ref().and_then(|log| log.path().file_name());
        f.write_str(&name.map_or("(closed partition)".into(), |name| name.to_string_lossy()))
    }
}
