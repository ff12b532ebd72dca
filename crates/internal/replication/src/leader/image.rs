//! The leader's handling of partition changes in the metadata image.

use super::{Assignment, Leader, Progress, Remote};
use crate::{Brokers, invariants};

impl Leader {
    /// Applies the partition's registration from a new image in which this broker is still the leader. An
    /// older partition epoch is ignored, because the AlterPartition response may have arrived first.
    ///
    /// A higher leader epoch restarts the leadership (Kafka bumps it when a replica is removed). The caller
    /// must start that epoch in the log too.
    pub fn partition_changed(&mut self, new: Assignment, brokers: &impl Brokers, now_ms: i64) -> Progress {
        let mut progress = Progress::default();
        if new.partition_epoch < self.partition_epoch || new.leader_epoch < self.leader_epoch {
            return progress;
        }
        invariants::leads_its_replica(self.id, &new.replicas);
        let low = self.low_watermark(brokers);
        if new.partition_epoch > self.partition_epoch {
            invariants::in_sync_are_replicas(&new.isr, &new.replicas, None);
            // A proposal for an older partition epoch is either included in this image or will never be
            // committed.
            self.pending = None;
            self.partition_epoch = new.partition_epoch;
            // A follower that the controller has removed, such as a damaged one, must not hold back the high watermark.
            for remote in
                self.remotes.iter_mut().filter(|it| self.isr.contains(&it.id) && !new.isr.contains(&it.id))
            {
                remote.begin_epoch(false, self.log_end, now_ms);
            }
            self.isr = new.isr;
            self.recovery = new.recovery;
        }
        // With an equal partition epoch, the AlterPartition response brought the ISR and only the replicas
        // are new. A proposal based on that epoch stays in flight and in the maximal ISR.
        self.remotes.retain(|remote| new.replicas.contains(&remote.id));
        for id in new.replicas.iter().filter(|id| **id != self.id) {
            if self.remote(*id).is_none() {
                self.remotes.push(Remote::new(*id, self.isr.contains(id), now_ms));
            }
        }
        (self.replicas, self.adding, self.removing) = (new.replicas, new.adding, new.removing);
        if new.leader_epoch > self.leader_epoch {
            // Another broker may have led in a skipped epoch, and the followers may have truncated their logs to match it.
            let has_skipped = new.leader_epoch - self.leader_epoch > 1;
            let has_truncated = std::mem::take(&mut self.has_truncated);
            self.leader_epoch = new.leader_epoch;
            self.epoch_start = self.log_end;
            for remote in &mut self.remotes {
                let in_sync = self.isr.contains(&remote.id);
                match has_skipped || has_truncated {
                    true => *remote = Remote::new(remote.id, in_sync, now_ms),
                    false => remote.begin_epoch(in_sync, self.log_end, now_ms),
                }
            }
        }
        let raised = self.low_watermark(brokers);
        progress.low_watermark = (raised > low).then_some(raised);
        self.advance_watermark(brokers, now_ms, &mut progress);
        progress
    }
}
