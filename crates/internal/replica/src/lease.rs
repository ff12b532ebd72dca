//! A leader may have been replaced without knowing it.
//!
//! Without its [lease](Host::has_lease), `acks=1` waits for the ISR. But a lease does not cover a preferred election or a
//! reassignment, so the host must also [confirm](Replica::leadership_witnesses) the leadership before it returns an error that
//! makes a client drop its state.

use ottla_base::mutant;
use ottla_protocol::ErrorCode;
use ottla_replication::BrokerId;

use crate::{AppendRejection, Host, Replica};

/// How long an `acks=1` produce waits for the lease or the ISR.
pub const LEASE_WAIT_MS: i64 = 3_000;

impl Replica {
    /// Checks that an `acks=1` produce is likely to be acknowledged. Each retry of one that is appended and then times out
    /// would add a duplicate.
    ///
    /// # Errors
    /// NOT_ENOUGH_REPLICAS if there is no lease and the high watermark cannot advance.
    pub fn admit_unreplicated(&self, host: &impl Host) -> Result<(), AppendRejection> {
        let (Some(leader), Some(log)) = (self.leader(), self.log()) else { return Ok(()) };
        if leader.remotes().is_empty() || host.has_lease() {
            return Ok(());
        }
        let mut in_sync = leader.remotes().iter().filter(|remote| leader.isr().contains(&remote.id()));
        if !leader.is_under_min_isr()
            && in_sync.all(|remote| remote.is_caught_up(log.log_end(), host.now_ms(), LEASE_WAIT_MS))
        {
            return Ok(());
        }
        let why = "the controller has not confirmed that this broker is still the leader, and the in-sync replicas are \
                   not keeping up; nothing was written, so the batch can be sent again";
        Err(AppendRejection::Sequence(ErrorCode::NotEnoughReplicas, why.to_owned()))
    }

    /// Returns the followers that must confirm this replica's leader epoch, or `None` if it does not lead.
    ///
    /// A former leader lacks its successor's records. It would take a producer's next batch for OUT_OF_ORDER_SEQUENCE_NUMBER, and a
    /// consumer's position for OFFSET_OUT_OF_RANGE. Unless the ISR is below its minimum, any successor comes from it, so such an error is true if each of
    /// its members is afterwards found in the same leader epoch. Otherwise respond with NOT_LEADER_OR_FOLLOWER.
    #[must_use]
    pub fn leadership_witnesses(&self) -> Option<Vec<BrokerId>> {
        let leader = self.leader()?;
        let followers = leader.remotes().iter().map(|remote| remote.id());
        Some(
            followers
                .filter(|id| leader.in_maximal_isr(*id) && !mutant::is("leadership-unconfirmed"))
                .collect(),
        )
    }

    /// Turns OUT_OF_ORDER_SEQUENCE_NUMBER into NOT_LEADER_OR_FOLLOWER if a successor may have the missing batches. The
    /// producer would otherwise report them as lost, and send this batch again under a new epoch, which can duplicate it.
    #[cold]
    pub(crate) fn doubt_sequence_gap(&self, rejection: AppendRejection, host: &impl Host) -> AppendRejection {
        let is_gap = matches!(rejection, AppendRejection::Sequence(ErrorCode::OutOfOrderSequenceNumber, _));
        if !is_gap || self.leader().is_some_and(|leader| leader.remotes().is_empty()) || host.has_lease() {
            return rejection;
        }
        let why = "this broker lacks the producer's previous batch, and the controller has not confirmed that it is still \
                   the leader; nothing was written, so the batch can be sent again";
        AppendRejection::Sequence(ErrorCode::NotLeaderOrFollower, why.to_owned())
    }

    /// Like [`Replica::acked`], for `acks=1`. A renewed lease sets no effect, so the caller must also poll.
    #[must_use]
    pub fn acked_unreplicated(
        &self,
        leader_epoch: i32,
        required: i64,
        host: &impl Host,
    ) -> Option<Result<(), ErrorCode>> {
        match self.acked(leader_epoch, required) {
            None => (host.has_lease() || mutant::is("acks-1-without-lease")).then_some(Ok(())),
            Some(Err(ErrorCode::NotEnoughReplicasAfterAppend)) => Some(Ok(())),
            done => done,
        }
    }
}
