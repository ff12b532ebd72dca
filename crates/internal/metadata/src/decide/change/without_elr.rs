//! The election after an unclean shutdown of the last in-sync replica, in a cluster without ELR.
//!
//! That replica may have lost records, and the metadata does not say which others had them. So the controller
//! [compares](crate::decide::log_ends) the logs of all replicas. It marks such a partition as RECOVERING while it has no leader. Apache
//! Kafka accepts that state, and elects the replica in the ISR as usual.

use ottla_base::mutant;

use super::ChangeBuilder;
use crate::decide::View;
use crate::features::STATIC_MIN_ISR;
use crate::image::{LeaderRecovery, Partition, Topic};

/// Returns whether the partition has the mark.
pub(in crate::decide) fn is_marked(partition: &Partition) -> bool {
    !partition.has_leader() && partition.isr.len() == 1 && partition.recovery == LeaderRecovery::Recovering
}

impl View<'_> {
    /// Returns whether another replica than the one in the ISR has every committed record, and all report their log ends.
    pub(super) fn compares_all_logs(&self, topic: &Topic, partition: &Partition) -> bool {
        let [last] = partition.isr[..] else { return false };
        let static_min_isr = |id| Some(self.image.broker(id)?.features.get(STATIC_MIN_ISR)?.max);
        !self.image.features.elr_enabled()
            && static_min_isr(last)
                .is_some_and(|it| self.image.effective_min_isr(topic, partition, last, it.into()) > 1)
            && partition
                .replicas
                .iter()
                .all(|id| self.image.broker(*id).is_none() || static_min_isr(*id).is_some())
            && !mutant::is("last-in-sync-trusted")
    }
}

impl ChangeBuilder<'_> {
    /// Returns whether only a comparison of all logs or an unclean election gives the partition a leader.
    pub(super) fn awaits_all_logs(&self) -> bool {
        self.compares_all_logs && is_marked(self.partition)
    }

    pub(super) fn mark_after_unclean_shutdown(&mut self) {
        if self.compares_all_logs && self.unclean_shutdown == self.partition.isr.first().copied() {
            self.recovery = LeaderRecovery::Recovering;
        }
    }
}
