//! `last_known_elr`: the replicas from which a leader is chosen once the ISR and the ELR are empty.
//!
//! In Apache Kafka it holds only the last leader, which may have lost records in its unclean shutdown. Where the controller can
//! [compare logs](crate::decide::log_ends), it also holds every replica that has left the ISR or ELR since the ISR fell below
//! `min.insync.replicas`. Each of them had all committed records, so one still has them unless all had a storage fault.

use ottla_base::mutant;
use ottla_protocol::metadata_records::partition_change_record::PartitionChangeRecord;

use super::{ChangeBuilder, Election};
use crate::image::NO_LEADER;

impl ChangeBuilder<'_> {
    /// Names the replica that has the best log among the [candidates](ChangeBuilder::candidates), or for an unclean election.
    pub(in crate::decide) fn best_log(mut self, replica: impl Into<Option<i32>>) -> Self {
        self.best_log = replica.into();
        self
    }

    /// Returns the replicas whose logs must be compared before an election: those of `last_known_elr` that still have their
    /// log directory, or all such replicas [without ELR](super::without_elr).
    pub(in crate::decide) fn candidates(&self) -> Vec<i32> {
        let mut candidates = if self.awaits_all_logs() { self.replicas.clone() } else { self.successors() };
        candidates.retain(|&id| self.has_online_dir(id));
        candidates
    }

    /// With `min.insync.replicas=1`, only the last leader is known to have had every committed record.
    fn compares_logs(&self) -> bool {
        self.min_isr > 1 && self.view.can_compare_logs(&self.replicas)
    }

    /// Returns the replica to elect if the ISR and the ELR are empty.
    pub(super) fn last_known_leader(&self) -> Option<i32> {
        let is_acceptable = |id: &i32| self.is_acceptable(*id);
        if self.awaits_all_logs() {
            let last = self.isr.first().filter(|_| self.election == Election::Unclean);
            return self.best_log.or(last.copied()).filter(is_acceptable);
        }
        if !self.elr_enabled || !self.elr.is_empty() || !self.isr.is_empty() {
            return None;
        }
        if !self.compares_logs() || mutant::is("logs-not-compared") {
            return self.successors().first().copied().filter(is_acceptable);
        }
        match self.candidates()[..] {
            [only] => Some(only).filter(is_acceptable),
            ref all if self.election == Election::Unclean => all.iter().copied().find(is_acceptable),
            _ => self.best_log.filter(is_acceptable),
        }
    }

    /// Returns whether this change moves a replica from a lost disk to a new one.
    fn is_emptied(&self, replica: i32) -> bool {
        let directories = self.partition.directory(replica).zip(self.directories.get(&replica));
        let found = self.view.image.broker(replica).zip(directories);
        found.is_some_and(|(broker, (before, &now))| {
            !broker.has_online_dir(before) && broker.has_online_dir(now)
        })
    }

    /// Returns the next `last_known_elr` of a partition without a leader. It starts with the last leader, if that still has its log.
    fn successors(&self) -> Vec<i32> {
        let before = self.partition;
        let last = if before.has_leader() { &[before.leader] } else { before.last_known_elr() };
        let mut successors: Vec<i32> = last.iter().copied().filter(|id| self.replicas.contains(id)).collect();
        let is_emptied = |id: &i32| self.is_emptied(*id);
        let needs_others = if self.compares_logs() {
            let former: Vec<i32> = self.former_members().filter(|id| !successors.contains(id)).collect();
            successors.extend(former);
            let has_no_log = successors.iter().any(is_emptied) && successors.iter().all(is_emptied);
            successors.retain(|id| !is_emptied(id));
            has_no_log && self.elr.is_empty()
        } else {
            !before.has_leader() && last.len() == 1 && self.replicas.iter().any(is_emptied)
        };
        // An empty leader would make the others truncate, so any replica that still has its log is better.
        if needs_others {
            successors.clone_from(&self.replicas);
            // The ELR has every committed record, and a replica that is being added may have none.
            successors.sort_by_key(|id| {
                (
                    !last.contains(id),
                    !self.elr.contains(id),
                    self.adding.contains(id),
                    !self.is_acceptable(*id),
                )
            });
        }
        if successors.len() > 1 {
            successors.retain(|id| !is_emptied(id));
        }
        successors
    }

    /// Returns the replicas that have had every committed record, but are now in neither the ISR nor the ELR.
    fn former_members(&self) -> impl Iterator<Item = i32> {
        let before = self.partition;
        self.replicas.iter().copied().filter(move |id| {
            [before.last_known_elr(), &before.isr, before.elr()].iter().any(|ids| ids.contains(id))
                && !self.isr.contains(id)
                && !self.elr.contains(id)
        })
    }

    /// Sets `last_known_elr` in a record that already has the result of the election.
    pub(super) fn update_last_known_elr(&self, record: &mut PartitionChangeRecord, is_unclean: bool) {
        let before = self.partition;
        let leader = if record.leader >= NO_LEADER { record.leader } else { before.leader };
        let mut next = Vec::new();
        if !self.elr_enabled {
            // ELR has been disabled: the next election clears the state that only it uses.
            if record.leader < 0 {
                return;
            }
        } else if leader == NO_LEADER {
            next = self.successors();
            if record.leader == NO_LEADER && next.is_empty() {
                next.extend(self.fallback_leader());
            }
        } else if self.isr.len() < self.min_isr
            && !(is_unclean && self.election == Election::Unclean)
            && self.compares_logs()
        {
            // The leader may still crash and lose records before another replica has joined the ISR.
            next.extend(self.former_members().filter(|&id| id != leader && !self.is_emptied(id)));
        }
        record.last_known_elr = Some(next).filter(|next| next[..] != *before.last_known_elr());
    }

    /// Returns the replica to record as last known leader when the real one was reassigned away: one in the ISR or ELR, which may
    /// yet return from an unclean shutdown. If no replica has every record, it is the first replica, if unclean election is allowed.
    /// Apache Kafka adds that one to the ISR instead.
    fn fallback_leader(&self) -> Option<i32> {
        let is_lost = self.isr.is_empty() && self.election == Election::Unclean;
        self.isr.first().or(self.elr.first()).or(self.replicas.first().filter(|_| is_lost)).copied()
    }
}
