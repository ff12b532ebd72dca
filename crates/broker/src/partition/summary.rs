//! A copy of a partition's state that can be read while its lock is held during blocking disk I/O.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_log::Log;
use ottla_metadata::decide::LogEnd;
use ottla_replica::{FetchRead, Replica, TierHold};
use ottla_replication::BrokerId;

use super::repair::Damage;
use super::{Partition, Relocation, State};

/// A snapshot of a partition's metrics.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PartitionMetrics {
    pub(crate) log_start: i64,
    pub(crate) log_end: i64,
    pub(crate) high_watermark: i64,
    pub(crate) size_bytes: u64,
    pub(crate) segments: usize,
    /// The records by which a follower is behind its leader's high watermark.
    pub(crate) follower_lag: i64,
    /// Present if this node is the leader.
    pub(crate) leader: Option<LeaderMetrics>,
}

/// The replication metrics of a partition leader.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LeaderMetrics {
    pub(crate) replicas: usize,
    pub(crate) in_sync: usize,
    pub(crate) is_under_replicated: bool,
    pub(crate) is_under_min_isr: bool,
    pub(crate) is_at_min_isr: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Role {
    #[default]
    Idle,
    Leader {
        epoch: i32,
        /// The log end offset at the election.
        epoch_start: i64,
    },
    Follower {
        leader: BrokerId,
        epoch: i32,
    },
    Closed,
}

/// The state of a partition when its lock was last released after a change.
#[derive(Debug, Default)]
pub(super) struct Summary {
    pub(super) role: Role,
    pub(super) log_start: i64,
    /// The local log start offset, if the log is tiered.
    pub(super) local_start: Option<i64>,
    pub(super) tier_hold: TierHold,
    pub(super) lacks_remote_epochs: bool,
    pub(super) damage: Damage,
    pub(super) log_end: i64,
    pub(super) high_watermark: i64,
    pub(super) last_stable_offset: i64,
    /// The offset after the last record that this leader acknowledged under its lease.
    acknowledged_end: i64,
    /// The same for the earlier leaderships of this replica, until those records are committed or lost.
    former_acknowledged_end: i64,
    /// The high watermark in the last Fetch response.
    pub(super) leader_high_watermark: i64,
    /// The log's size and segment count and the leader's metrics, as of the last time that they were asked for.
    measured: (u64, usize, Option<LeaderMetrics>),
    /// The move to another log directory, if one is in progress. It changes only under the partition's lock.
    pub(super) relocation: Option<Arc<Relocation>>,
}

impl Summary {
    pub(super) fn of(replica: &Replica) -> Summary {
        let mut summary = Summary::default();
        summary.update(replica);
        summary.measure(replica);
        summary
    }

    pub(super) fn update(&mut self, replica: &Replica) {
        if replica.leader().is_none() {
            self.former_acknowledged_end =
                self.former_acknowledged_end.max(std::mem::take(&mut self.acknowledged_end));
        }
        self.damage = Damage::of(replica);
        let Some(log) = replica.log() else { return self.role = Role::Closed };
        self.role = match (replica.leader(), replica.follower()) {
            (Some(leader), _) => {
                Role::Leader { epoch: replica.leader_epoch(), epoch_start: leader.epoch_start() }
            }
            (_, Some(follower)) => {
                Role::Follower { leader: follower.leader(), epoch: follower.leader_epoch() }
            }
            _ => Role::Idle,
        };
        (self.log_start, self.log_end) = (log.log_start(), log.log_end());
        (self.tier_hold, self.lacks_remote_epochs) = (replica.tier_hold(), log.lacks_remote_epochs());
        self.local_start = log.is_tiered().then(|| log.local_log_start());
        (self.high_watermark, self.last_stable_offset) = (log.high_watermark(), log.last_stable_offset());
    }

    /// Returns the offsets up to the last acknowledged record, once a truncation has removed that.
    fn take_loss(&mut self) -> Option<Range<i64>> {
        if (self.high_watermark + 1..=self.log_end).contains(&self.former_acknowledged_end) {
            return None;
        }
        Some(self.log_end..std::mem::take(&mut self.former_acknowledged_end)).filter(|lost| !lost.is_empty())
    }

    pub(super) fn measure(&mut self, replica: &Replica) {
        let leader = replica.leader().map(|leader| LeaderMetrics {
            replicas: leader.replicas().len(),
            in_sync: leader.isr().len(),
            is_under_replicated: leader.is_under_replicated(),
            is_under_min_isr: leader.is_under_min_isr(),
            is_at_min_isr: leader.is_at_min_isr(),
        });
        let log = replica.log();
        self.measured = (log.map_or(0, Log::size), log.map_or(0, |log| log.segments().len()), leader);
    }
}

/// Marks a partition as no longer led by this node, from when the metadata says so until the change has been applied.
/// On a stalled disk that can take long, and clients must be sent to the new leader meanwhile.
pub(crate) struct PendingResignation(Arc<Partition>);

impl Drop for PendingResignation {
    fn drop(&mut self) {
        self.0.pending_resignations.fetch_sub(1, Ordering::AcqRel);
    }
}

impl Partition {
    pub(super) fn update_summary(&self, state: &State) {
        let mut summary = self.summary.lock();
        summary.update(&state.replica);
        if let Some(offsets) = summary.take_loss() {
            drop(summary);
            self.note_loss(offsets);
        }
    }

    /// Returns the ends of the log's epochs, unless the partition is closed or its lock is busy.
    pub(crate) fn try_log_ends(&self) -> Option<Vec<LogEnd>> {
        let ends = self.state.try_lock()?.replica.log_ends_for_election()?;
        Some(ends.into_iter().map(|(epoch, offset)| LogEnd { epoch, offset }).collect())
    }

    /// Returns the partition's metrics, or `None` once it is closed. If its lock is busy, the size and the ISR are
    /// those of an earlier call.
    pub(crate) fn metrics(&self) -> Option<PartitionMetrics> {
        let state = self.state.try_lock();
        let mut summary = self.summary.lock();
        if let Some(state) = state {
            summary.update(&state.replica);
            summary.measure(&state.replica);
        }
        let (size_bytes, segments, leader) = summary.measured;
        (summary.role != Role::Closed).then(|| PartitionMetrics {
            log_start: summary.log_start,
            log_end: summary.log_end,
            high_watermark: summary.high_watermark,
            size_bytes,
            segments,
            follower_lag: match summary.role {
                Role::Follower { .. } => summary.leader_high_watermark.saturating_sub(summary.log_end).max(0),
                _ => 0,
            },
            leader: leader.filter(|_| !self.has_pending_resignation()),
        })
    }

    pub(crate) fn size_bytes(&self) -> u64 {
        self.metrics().map_or(0, |metrics| metrics.size_bytes)
    }

    pub(crate) fn log_start(&self) -> i64 {
        self.summary.lock().log_start
    }

    pub(crate) fn log_end(&self) -> i64 {
        self.summary.lock().log_end
    }

    pub(crate) fn high_watermark(&self) -> i64 {
        self.summary.lock().high_watermark
    }

    /// Returns the high watermark while this node leads in `leader_epoch`. Afterwards returns `None`, because
    /// records appended in that epoch may have been truncated.
    pub(crate) fn high_watermark_of(&self, leader_epoch: i32) -> Option<i64> {
        let summary = self.summary.lock();
        matches!(summary.role, Role::Leader { epoch, .. } if epoch == leader_epoch)
            .then_some(summary.high_watermark)
    }

    /// Returns the leader and leader epoch, if this node is a follower.
    pub(crate) fn following(&self) -> Option<(BrokerId, i32)> {
        match self.summary.lock().role {
            Role::Follower { leader, epoch } => Some((leader, epoch)),
            _ => None,
        }
    }

    /// Returns the result of a consumer's fetch that could not read the log this time: the offsets, and no records.
    pub(crate) fn empty_read(&self) -> FetchRead {
        let summary = self.summary.lock();
        FetchRead {
            high_watermark: summary.high_watermark,
            last_stable_offset: summary.last_stable_offset,
            log_start_offset: summary.log_start,
            slice: None,
            aborted: Vec::new(),
            diverging: None,
            owes_watermark: false,
            behind: true,
            joining: false,
            is_cut_short: false,
            is_compacted: false,
        }
    }

    /// Makes the partition reject requests for its leader until the result is dropped.
    pub(crate) fn begin_resignation(self: &Arc<Self>) -> PendingResignation {
        self.pending_resignations.fetch_add(1, Ordering::AcqRel);
        self.waiters.wake_all();
        PendingResignation(self.clone())
    }

    fn has_pending_resignation(&self) -> bool {
        self.pending_resignations.load(Ordering::Acquire) > 0
    }

    /// Returns whether the replica still acts as the leader although the metadata has named another.
    pub(crate) fn is_deposed(&self) -> bool {
        self.has_pending_resignation() && matches!(self.summary.lock().role, Role::Leader { .. })
    }

    /// Returns whether the leader's lease holds or is waived.
    pub(super) fn has_lease(&self) -> bool {
        let (io, now_ms) = (self.io.load(), self.brokers.now_ms());
        let lease = io.lease(self.is_pinned.load(Ordering::Relaxed));
        let is_held = now_ms < lease.until_ms() && self.brokers.controller_contact.is_open(now_ms);
        is_held || lease.is_waived()
    }

    /// Returns whether the records of `leader_epoch` before offset `end` may be acknowledged although no follower has them,
    /// and notes that they are.
    pub(super) fn acknowledges_by_lease(&self, leader_epoch: i32, end: i64) -> bool {
        // In this order: a lease is renewed only after every resignation has begun, and once it has ended,
        // `has_unreplicated_acks` sees everything that it covered.
        let mut summary = self.summary.lock();
        let is_leader = matches!(summary.role, Role::Leader { epoch, .. } if epoch == leader_epoch);
        let is_safe = || self.pin() || self.io.load().lease(false).is_waived();
        let acknowledges = is_leader && is_safe() && self.has_lease() && !self.has_pending_resignation();
        if acknowledges {
            summary.acknowledged_end = summary.acknowledged_end.max(end);
        }
        acknowledges
    }

    /// Returns whether records that were acknowledged with `acks=1` are still above the high watermark.
    pub(crate) fn has_unreplicated_acks(&self) -> bool {
        let summary = self.summary.lock();
        summary.high_watermark < summary.acknowledged_end
    }

    /// Returns whether this node leads the partition, also according to the latest metadata.
    pub(crate) fn is_leader(&self) -> bool {
        !self.has_pending_resignation() && matches!(self.summary.lock().role, Role::Leader { .. })
    }
}
