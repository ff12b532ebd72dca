//! A leader without its [lease](Host::has_lease) may have been replaced: `acks=1` waits for the ISR, and a gap in a producer's
//! sequence is not final.

use ottla_protocol::ErrorCode;
use ottla_records::mutant;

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
