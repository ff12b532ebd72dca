//! The `min.insync.replicas` and high watermark checks of `acks=all` produce requests.

use ottla_base::ids::Offset;
use ottla_base::mutant;

use super::Leader;

/// Whether an `acks=all` produce may be appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// Enough replicas are in sync.
    Admitted,
    /// NOT_ENOUGH_REPLICAS: nothing is to be appended.
    NotEnoughReplicas {
        /// The size of the ISR.
        in_sync: usize,
        /// The effective `min.insync.replicas`.
        minimum: usize,
    },
}

/// The completion state of an `acks=all` produce (Kafka's `checkEnoughReplicasReachOffset`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// All in-sync replicas have the records.
    Acked,
    /// The high watermark has not reached the records yet.
    Waiting,
    /// NOT_ENOUGH_REPLICAS_AFTER_APPEND: the records are committed, but the ISR has since become too small.
    NotEnoughReplicasAfterAppend,
}

impl Leader {
    /// Checks `min.insync.replicas`. Call it before an `acks=all` append.
    pub fn admits(&self) -> Admission {
        let (in_sync, minimum) = (self.in_sync_count(), self.effective_min_isr());
        if in_sync < minimum {
            Admission::NotEnoughReplicas { in_sync, minimum }
        } else {
            Admission::Admitted
        }
    }

    /// Returns the size of the committed ISR.
    pub(crate) fn in_sync_count(&self) -> usize {
        self.isr.len()
    }

    /// Returns whether a produce whose records end before `required` can be acknowledged. Call it again
    /// whenever the high watermark advances.
    pub fn may_ack(&self, required: Offset) -> Acks {
        if self.high_watermark < required && !mutant::is("ack-before-watermark") {
            Acks::Waiting
        } else if self.maximal_isr_len() < self.effective_min_isr() {
            Acks::NotEnoughReplicasAfterAppend
        } else {
            Acks::Acked
        }
    }
}
