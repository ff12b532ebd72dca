//! The leader state machine: follower progress, the high watermark and the ISR.

mod acks;
mod assignment;
mod fetched;
mod image;
mod isr;
mod read_replica;
mod remote;
mod watermark;

pub use acks::{Acks, Admission};
pub use assignment::{Assignment, Recovery};
pub use fetched::FetchRejection;
pub use isr::{AlterIsrError, AlterPartitionResult, InSync, Proposal};
pub use remote::Remote;

use isr::Pending;
use ottla_base::ids::{LeaderEpoch, Offset};

use crate::{BrokerEpoch, BrokerId, Brokers, PartitionEpoch, invariants};

/// The leader's configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The topic's `min.insync.replicas`. It is capped at the number of replicas.
    pub min_insync_replicas: usize,
    /// `replica.lag.time.max.ms`: how long a follower may be behind and stay in sync.
    pub replica_lag_time_max_ms: i64,
}

/// The offsets of the local log when a leader starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogEnds {
    /// The log start offset.
    pub start: Offset,
    /// The log end offset.
    pub end: Offset,
    /// The last known high watermark. It is clamped to the log's bounds.
    pub high_watermark: Offset,
}

/// The changes that a call caused, for the caller to act on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use = "a new watermark completes delayed operations, and a proposal must be sent"]
pub struct Progress {
    /// The new high watermark. Consumers can read, and delayed produce requests can complete, up to it.
    pub high_watermark: Option<Offset>,
    /// The new low watermark. Delayed DeleteRecords requests can complete up to it.
    pub low_watermark: Option<Offset>,
    /// A change of the ISR to send to the controller.
    pub proposal: Option<Proposal>,
}

/// The state of a partition's leader. Report a re-election of the same broker with
/// [`Leader::partition_changed`].
///
/// Report each append, follower fetch and AlterPartition response after it has happened, call
/// [`Leader::poll`] periodically, and act on each returned [`Progress`] before the next call. No method
/// blocks. A call that violates an invariant, such as a decreasing log end offset, panics.
#[derive(Debug)]
pub struct Leader {
    id: BrokerId,
    broker_epoch: BrokerEpoch,
    settings: Settings,
    leader_epoch: LeaderEpoch,
    /// The log end offset when the epoch began. A follower below it may lack records that an earlier leader
    /// committed.
    epoch_start: Offset,
    partition_epoch: PartitionEpoch,
    replicas: Vec<BrokerId>,
    adding: Vec<BrokerId>,
    removing: Vec<BrokerId>,
    /// As committed by the controller.
    isr: Vec<BrokerId>,
    recovery: Recovery,
    log_start: Offset,
    log_end: Offset,
    high_watermark: Offset,
    /// See [`Leader::limit_watermark`].
    watermark_limit: Offset,
    /// See [`Leader::has_truncated`].
    has_truncated: bool,
    remotes: Vec<Remote>,
    pending: Option<Pending>,
    proposals: u64,
}

impl Leader {
    /// Starts a leader epoch on the local broker `id`. The high watermark may advance immediately if the ISR
    /// has one member.
    ///
    /// A partition that is RECOVERING after an unclean election needs no further work, as in Kafka: the next
    /// proposal reports it as RECOVERED.
    pub fn new(
        id: BrokerId,
        broker_epoch: BrokerEpoch,
        settings: Settings,
        assignment: Assignment,
        log: LogEnds,
        brokers: &impl Brokers,
        now_ms: i64,
    ) -> (Leader, Progress) {
        invariants::leads_its_replica(id, &assignment.replicas);
        invariants::in_sync_are_replicas(&assignment.isr, &assignment.replicas, None);
        let high_watermark = log.high_watermark.min(log.end).max(log.start);
        invariants::watermark_is_inside(log.start, high_watermark, log.end);
        let others = assignment.replicas.iter().filter(|replica| **replica != id);
        let remotes =
            others.map(|other| Remote::new(*other, assignment.isr.contains(other), now_ms)).collect();
        let mut leader = Leader {
            id,
            broker_epoch,
            settings,
            leader_epoch: assignment.leader_epoch,
            epoch_start: log.end,
            partition_epoch: assignment.partition_epoch,
            replicas: assignment.replicas,
            adding: assignment.adding,
            removing: assignment.removing,
            isr: assignment.isr,
            recovery: assignment.recovery,
            log_start: log.start,
            log_end: log.end,
            high_watermark,
            watermark_limit: Offset::MAX,
            has_truncated: false,
            remotes,
            pending: None,
            proposals: 0,
        };
        let mut progress = Progress::default();
        leader.advance_watermark(brokers, now_ms, &mut progress);
        (leader, progress)
    }

    /// Returns the local broker id.
    pub fn id(&self) -> BrokerId {
        self.id
    }

    /// Returns the leader epoch.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    /// Returns the log end offset at the start of the leader epoch.
    pub fn epoch_start(&self) -> Offset {
        self.epoch_start
    }

    /// Returns the latest partition epoch, from the image or from an AlterPartition response.
    pub fn partition_epoch(&self) -> PartitionEpoch {
        self.partition_epoch
    }

    /// Returns the high watermark.
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// Returns the last reported log end offset.
    pub fn log_end(&self) -> Offset {
        self.log_end
    }

    /// Returns the last reported log start offset.
    pub fn log_start(&self) -> Offset {
        self.log_start
    }

    /// Returns all replicas in assignment order.
    pub fn replicas(&self) -> &[BrokerId] {
        &self.replicas
    }

    /// Returns the ISR that the controller has committed.
    pub fn isr(&self) -> &[BrokerId] {
        &self.isr
    }

    /// Returns the leader recovery state that the controller has committed.
    pub fn recovery(&self) -> Recovery {
        self.recovery
    }

    /// Returns the state of each follower.
    pub fn remotes(&self) -> &[Remote] {
        &self.remotes
    }

    /// Returns the state of one follower.
    pub fn remote(&self, id: BrokerId) -> Option<&Remote> {
        self.remotes.iter().find(|remote| remote.id == id)
    }

    /// Returns the configuration.
    pub fn settings(&self) -> Settings {
        self.settings
    }

    /// Applies a new configuration. A lower `min.insync.replicas` may let the high watermark advance.
    pub fn configure(&mut self, settings: Settings, brokers: &impl Brokers, now_ms: i64) -> Progress {
        self.settings = settings;
        let mut progress = Progress::default();
        self.advance_watermark(brokers, now_ms, &mut progress);
        progress
    }

    /// Whether replicas are being added or removed.
    pub fn is_reassigning(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// Returns whether the ISR is smaller than the replica set, not counting replicas that a reassignment is
    /// adding.
    pub fn is_under_replicated(&self) -> bool {
        let wanted = self.replicas.iter().filter(|id| !self.adding.contains(id)).count();
        self.isr.len() < wanted
    }

    /// Returns whether the ISR is smaller than `min.insync.replicas`.
    pub fn is_under_min_isr(&self) -> bool {
        self.isr.len() < self.effective_min_isr()
    }

    /// Returns whether the ISR has exactly `min.insync.replicas` members, so that losing one more stops
    /// `acks=all`.
    pub fn is_at_min_isr(&self) -> bool {
        self.isr.len() == self.effective_min_isr()
    }

    /// Returns `min.insync.replicas`, capped at the number of replicas.
    pub fn effective_min_isr(&self) -> usize {
        self.settings.min_insync_replicas.min(self.replicas.len())
    }
}
