//! `acks=1` on a leader that may have been replaced: without its [lease](Host::has_lease), it waits for the ISR.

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
