//! ISR shrink and expansion, proposed to the controller one at a time with AlterPartition (KIP-497).

use ottla_base::ids::LeaderEpoch;
use ottla_base::mutant;

use super::watermark::is_isr_eligible;
use super::{Leader, Progress, Recovery};
use crate::{BrokerEpoch, BrokerId, Brokers, PartitionEpoch, UNKNOWN_BROKER_EPOCH, invariants};

/// The delay in ms before a failed AlterPartition is retried.
const RETRY_MS: i64 = 50;

/// A member of a proposed ISR.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InSync {
    /// The replica.
    pub id: BrokerId,
    /// The broker epoch from its fetches, or -1 if they had none and it is in the ISR already. The controller rejects a stale
    /// one (KIP-903).
    pub broker_epoch: BrokerEpoch,
}

/// A proposed ISR change: one partition of an AlterPartition request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    /// The sequence number among the proposals of one [`Leader`].
    pub number: u64,
    /// The current leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch that the change is based on.
    pub partition_epoch: PartitionEpoch,
    /// The proposed ISR.
    pub isr: Vec<InSync>,
    /// The proposed leader recovery state.
    pub recovery: Recovery,
}

/// One partition of the controller's AlterPartition response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AlterPartitionResult {
    /// The change was committed.
    Committed {
        /// The partition's leader epoch.
        leader_epoch: LeaderEpoch,
        /// The new partition epoch.
        partition_epoch: PartitionEpoch,
        /// The ISR.
        isr: Vec<BrokerId>,
        /// The leader recovery state.
        recovery: Recovery,
    },
    /// The change was rejected, or its outcome is unknown.
    Refused(AlterIsrError),
}

/// A partition's error code in an AlterPartition response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlterIsrError {
    /// OPERATION_NOT_ATTEMPTED: definitely not applied.
    OperationNotAttempted,
    /// INELIGIBLE_REPLICA: definitely not applied, because a member is fenced, is shutting down or has
    /// restarted.
    IneligibleReplica,
    /// UNKNOWN_TOPIC_OR_PARTITION.
    UnknownTopicOrPartition,
    /// UNKNOWN_TOPIC_ID.
    UnknownTopicId,
    /// FENCED_LEADER_EPOCH: there is a newer leader.
    FencedLeaderEpoch,
    /// INVALID_UPDATE_VERSION: the partition epoch is stale, possibly because a retry of this proposal was
    /// already applied.
    InvalidUpdateVersion,
    /// INVALID_REQUEST.
    InvalidRequest,
    /// NEW_LEADER_ELECTED: applied, and it completed a reassignment that elected another leader.
    NewLeaderElected,
    /// Any other error, or no response. The outcome is unknown, so the proposal is retried.
    Other,
}

/// An in-flight proposal (Kafka's `PendingPartitionChange`).
#[derive(Debug)]
pub(super) struct Pending {
    proposal: Proposal,
    /// The replica being added, for an ISR expansion.
    joining: Option<BrokerId>,
    /// The retry time, or `None` while waiting for the response or the image.
    retry_at: Option<i64>,
}

impl Pending {
    pub(super) fn joins(&self, id: BrokerId) -> bool {
        self.joining == Some(id)
    }

    pub(super) fn is_expansion(&self) -> bool {
        self.joining.is_some()
    }
}

impl Leader {
    /// Proposes an ISR shrink if a follower has lagged for too long (Kafka's `maybeShrinkIsr`), or retries a
    /// failed proposal. Call it no later than [`Leader::next_poll`].
    pub fn poll(&mut self, brokers: &impl Brokers, now_ms: i64) -> Progress {
        let mut progress = Progress::default();
        match &mut self.pending {
            Some(pending) => {
                if pending.retry_at.take_if(|at| *at <= now_ms).is_some() {
                    progress.proposal = Some(pending.proposal.clone());
                }
            }
            None => progress.proposal = self.propose_shrink(now_ms),
        }
        self.advance_watermark(brokers, now_ms, &mut progress);
        progress
    }

    /// Returns the deadline in ms for the next [`Leader::poll`].
    pub fn next_poll(&self, now_ms: i64) -> i64 {
        let regular = now_ms.saturating_add((self.settings.replica_lag_time_max_ms / 2).max(1));
        let retry = self.pending.as_ref().and_then(|pending| pending.retry_at);
        retry.map_or(regular, |at| at.min(regular))
    }

    /// Returns the in-flight proposal, if any.
    pub fn in_flight(&self) -> Option<&Proposal> {
        self.pending.as_ref().map(|pending| &pending.proposal)
    }

    /// Returns the ISR members that have not caught up within `replica.lag.time.max.ms`. Empty while a
    /// proposal is in flight.
    pub fn out_of_sync(&self, now_ms: i64) -> Vec<BrokerId> {
        if self.pending.is_some() {
            return Vec::new();
        }
        let lag = self.settings.replica_lag_time_max_ms;
        let lags = |id: &BrokerId| {
            *id != self.id && self.remote(*id).is_none_or(|it| !it.is_caught_up(self.log_end, now_ms, lag))
        };
        self.isr.iter().copied().filter(lags).collect()
    }

    /// Proposes an ISR shrink. Until it is committed, the high watermark still waits for the lagging
    /// replicas.
    fn propose_shrink(&mut self, now_ms: i64) -> Option<Proposal> {
        let leaving = self.out_of_sync(now_ms);
        if leaving.is_empty() {
            return None;
        }
        let isr: Vec<BrokerId> = self.isr.iter().copied().filter(|id| !leaving.contains(id)).collect();
        if mutant::is("shrinks-at-once") {
            self.isr.clone_from(&isr);
        }
        Some(self.propose(isr, None))
    }

    /// Proposes an ISR expansion (Kafka's `maybeExpandIsr`) if the follower has reached both the high
    /// watermark and the start of this leader epoch. Records between the two may be committed without this
    /// leader knowing yet. The high watermark waits for the new member from now on.
    ///
    /// The follower must also have reached the log start offset, or its election would undo DeleteRecords. A Fetch before
    /// version 5 reports none.
    pub(super) fn propose_expansion(&mut self, at: usize, brokers: &impl Brokers) -> Option<Proposal> {
        let remote = &self.remotes[at];
        let reached = remote.log_end?;
        let has_deleted_records = (0..self.log_start).contains(&remote.log_start?);
        if self.pending.is_some()
            || self.isr.contains(&remote.id)
            || (reached < self.high_watermark && !mutant::is("joins-behind-watermark"))
            || (reached < self.epoch_start && !mutant::is("joins-behind-epoch-start"))
            || has_deleted_records
            || !is_isr_eligible(remote, brokers)
        {
            return None;
        }
        // A broker that has not registered yet fetches without an epoch. With -1, a delayed proposal would also admit its next
        // incarnation, which may have lost records.
        let joining = InSync { id: remote.id, broker_epoch: brokers.broker(remote.id)?.epoch };
        let isr = self.isr.iter().copied().chain([joining.id]).collect();
        Some(self.propose(isr, Some(joining)))
    }

    fn propose(&mut self, isr: Vec<BrokerId>, joining: Option<InSync>) -> Proposal {
        invariants::proposal_is_alone(self.pending.is_some());
        invariants::in_sync_are_replicas(
            &isr,
            &self.replicas,
            self.isr.contains(&self.id).then_some(self.id),
        );
        let broker_epoch = |id| match self.remote(id) {
            _ if id == self.id => self.broker_epoch,
            Some(remote) => remote.broker_epoch.unwrap_or(UNKNOWN_BROKER_EPOCH),
            None => UNKNOWN_BROKER_EPOCH,
        };
        let member =
            |id| joining.filter(|it| it.id == id).unwrap_or(InSync { id, broker_epoch: broker_epoch(id) });
        let isr = isr.into_iter().map(member).collect();
        self.proposals += 1;
        let proposal = Proposal {
            number: self.proposals,
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            isr,
            recovery: Recovery::Recovered,
        };
        self.pending =
            Some(Pending { proposal: proposal.clone(), joining: joining.map(|it| it.id), retry_at: None });
        proposal
    }

    /// Handles the AlterPartition response to `proposal`. It is ignored if the proposal is no longer in
    /// flight, because a newer image or leader epoch has superseded it.
    ///
    /// After an error with an unknown outcome, the proposal and the maximal ISR are kept until a new image
    /// resolves them.
    pub fn handle_alter_partition_response(
        &mut self,
        proposal: &Proposal,
        response: AlterPartitionResult,
        brokers: &impl Brokers,
        now_ms: i64,
    ) -> Progress {
        let mut progress = Progress::default();
        let Some(pending) = self.pending.as_mut().filter(|pending| pending.proposal == *proposal) else {
            return progress;
        };
        match response {
            AlterPartitionResult::Committed { leader_epoch, partition_epoch, isr, recovery } => {
                let known = isr.iter().all(|id| self.replicas.contains(id));
                if leader_epoch != self.leader_epoch || partition_epoch < self.partition_epoch || !known {
                    return progress;
                }
                self.partition_epoch = partition_epoch;
                self.isr = isr;
                self.recovery = recovery;
                self.pending = None;
                self.advance_watermark(brokers, now_ms, &mut progress);
            }
            AlterPartitionResult::Refused(
                AlterIsrError::OperationNotAttempted | AlterIsrError::IneligibleReplica,
            ) => {
                self.pending = None;
                self.advance_watermark(brokers, now_ms, &mut progress);
            }
            AlterPartitionResult::Refused(AlterIsrError::Other) => {
                pending.retry_at = Some(now_ms.saturating_add(RETRY_MS))
            }
            AlterPartitionResult::Refused(_) => pending.retry_at = None,
        }
        progress
    }
}
