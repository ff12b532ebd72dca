//! The high watermark and the low watermark.

use ottla_base::ids::Offset;
use ottla_base::mutant;

use super::{Leader, Progress, Remote};
use crate::{BrokerId, Brokers, UNKNOWN_BROKER_EPOCH, invariants};

impl Leader {
    /// Advances the high watermark (Kafka's `maybeIncrementLeaderHW`) to the smallest log end offset among
    /// the leader and
    ///
    /// * the maximal ISR: the committed ISR plus any replica proposed for it (KIP-497);
    /// * every caught-up replica that is eligible for the ISR, which otherwise might never reach the high
    ///   watermark.
    ///
    /// The high watermark never decreases, and does not advance while the ISR is below `min.insync.replicas`
    /// (KIP-966).
    pub(super) fn advance_watermark(&mut self, brokers: &impl Brokers, now_ms: i64, progress: &mut Progress) {
        if self.is_under_min_isr() {
            return;
        }
        let (end, lag) = (self.log_end, self.settings.replica_lag_time_max_ms);
        let mut to = end.min(self.watermark_limit);
        for remote in &self.remotes {
            let reached = remote.log_end.unwrap_or(-1);
            let reached = if mutant::is("watermark-one-ahead") { reached + 1 } else { reached };
            if reached < to
                && (self.in_maximal_isr(remote.id)
                    || (remote.is_caught_up(end, now_ms, lag) && is_isr_eligible(remote, brokers)))
            {
                to = reached;
            }
        }
        if to > self.high_watermark {
            let holders = self.remotes.iter().filter(|remote| self.in_maximal_isr(remote.id));
            invariants::watermark_is_held(
                to,
                holders.map(|remote| (remote.id, remote.log_end.unwrap_or(-1))),
                self.isr.len(),
                self.effective_min_isr(),
            );
            invariants::watermark_grows(self.high_watermark, to);
            invariants::watermark_is_inside(self.log_start, to, self.log_end);
            self.high_watermark = to;
            progress.high_watermark = Some(to);
        }
    }

    /// Keeps the high watermark from passing `limit`, because the leader's own records after it are not durable yet.
    /// Call this before [`Leader::appended`], and [`Leader::raise_watermark_limit`] after the flush.
    pub fn limit_watermark(&mut self, limit: Offset) {
        self.watermark_limit = limit;
    }

    /// Raises the limit of [`Leader::limit_watermark`]; `Offset::MAX` removes it. A lower value changes nothing.
    pub fn raise_watermark_limit(&mut self, limit: Offset, brokers: &impl Brokers, now_ms: i64) -> Progress {
        let mut progress = Progress::default();
        if limit > self.watermark_limit {
            self.watermark_limit = limit;
            self.advance_watermark(brokers, now_ms, &mut progress);
        }
        progress
    }

    /// Whether `id` is in the ISR, or is proposed for it.
    pub fn in_maximal_isr(&self, id: BrokerId) -> bool {
        let joins = self.pending.as_ref().is_some_and(|pending| pending.joins(id));
        self.isr.contains(&id) || (joins && !mutant::is("joining-not-awaited"))
    }

    /// Returns the size of the maximal ISR.
    pub(super) fn maximal_isr_len(&self) -> usize {
        self.isr.len() + usize::from(self.pending.as_ref().is_some_and(|pending| pending.is_expansion()))
    }

    /// Returns the low watermark, which is [`Leader::electable_log_start`].
    pub fn low_watermark(&self, _: &impl Brokers) -> Offset {
        self.electable_log_start()
    }

    /// Returns the smallest log start offset of the replicas that could be elected, or -1 while one of them has not fetched
    /// yet. No clean election brings back the records before it.
    ///
    /// These are the maximal ISR, because another replica joins it only at the leader's log start offset. Below
    /// `min.insync.replicas`, any replica may be in the ELR (KIP-966).
    pub fn electable_log_start(&self) -> Offset {
        let may_have_elr = self.is_under_min_isr() && !mutant::is("deletion-ignores-elr");
        let counts_all = may_have_elr || mutant::is("deletion-awaits-dead-replica");
        let electable = self.remotes.iter().filter(|remote| counts_all || self.in_maximal_isr(remote.id));
        electable.map(|remote| remote.log_start.unwrap_or(-1)).fold(self.log_start, Offset::min)
    }
}

/// Returns whether the replica is eligible for the ISR: its broker is registered, unfenced, not in controlled
/// shutdown, and has the broker epoch of its last fetch (KIP-841, KIP-903).
pub(super) fn is_isr_eligible(remote: &Remote, brokers: &impl Brokers) -> bool {
    let (Some(fetched), Some(broker)) = (remote.broker_epoch, brokers.broker(remote.id)) else {
        return false;
    };
    !broker.fenced && !broker.shutting_down && (fetched == UNKNOWN_BROKER_EPOCH || fetched == broker.epoch)
}
