//! Partition changes: leader election, ISR and ELR updates, and completion of reassignments (Kafka's
//! `PartitionChangeBuilder`, KIP-966, KIP-455).

mod last_known;
pub(super) mod without_elr;

use ottla_base::mutant;
use std::collections::BTreeMap;

use ottla_protocol::metadata_records::MetadataRecord;
use ottla_protocol::metadata_records::partition_change_record::PartitionChangeRecord;
use uuid::Uuid;

use super::{Record, View};
use crate::image::partition::{LEADER_UNCHANGED, RECOVERY_UNCHANGED};
use crate::image::{LeaderRecovery, NO_LEADER, Partition, Topic};

/// The type of leader election.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Election {
    /// Elects the preferred (first) replica if it is eligible; otherwise like `Online`.
    Preferred,
    /// Keeps the current leader if it is eligible; otherwise elects a replica that has every committed
    /// record.
    Online,
    /// Like `Online`, but falls back to an unclean leader election, which may lose records.
    Unclean,
}

/// Collects the target state of a partition and builds the `PartitionChangeRecord` (Kafka's
/// `PartitionChangeBuilder`).
pub struct ChangeBuilder<'a> {
    partition: &'a Partition,
    topic_id: Uuid,
    index: i32,
    view: View<'a>,
    acceptable: Box<dyn Fn(i32) -> bool + 'a>,
    min_isr: usize,
    elr_enabled: bool,
    compares_all_logs: bool,
    election: Election,
    leaves: bool,
    isr: Vec<i32>,
    replicas: Vec<i32>,
    removing: Vec<i32>,
    adding: Vec<i32>,
    elr: Vec<i32>,
    unclean_shutdown: Option<i32>,
    best_log: Option<i32>,
    recovery: LeaderRecovery,
    directories: BTreeMap<i32, Uuid>,
}

/// The outcome of an election.
struct Elected {
    leader: i32,
    unclean: bool,
}

impl<'a> ChangeBuilder<'a> {
    /// Starts from the partition's current state.
    ///
    /// By default, a replica is an acceptable leader if its broker is active and its log directory is online.
    pub fn new(view: View<'a>, topic: &Topic, index: i32, partition: &'a Partition) -> ChangeBuilder<'a> {
        let image = view.image;
        ChangeBuilder {
            partition,
            topic_id: topic.id,
            index,
            view,
            acceptable: Box::new(move |broker| image.is_active(broker)),
            min_isr: view.min_isr(topic, partition),
            elr_enabled: image.features.elr_enabled(),
            compares_all_logs: view.compares_all_logs(topic, partition),
            election: Election::Online,
            leaves: false,
            isr: partition.isr.to_vec(),
            replicas: partition.replicas.to_vec(),
            removing: partition.removing().to_vec(),
            adding: partition.adding().to_vec(),
            elr: partition.elr().to_vec(),
            unclean_shutdown: None,
            best_log: None,
            recovery: partition.recovery,
            directories: partition
                .replicas
                .iter()
                .copied()
                .zip(partition.directories.iter().copied())
                .collect(),
        }
    }

    /// Replaces the predicate for active brokers. Log directories are still checked.
    pub fn acceptable(mut self, active: impl Fn(i32) -> bool + 'a) -> Self {
        self.acceptable = Box::new(active);
        self
    }

    /// Sets the kind of election.
    pub fn election(mut self, election: Election) -> Self {
        self.election = election;
        self
    }

    /// Moves leadership to another replica that has every committed record and an uncordoned log directory,
    /// if there is one.
    pub fn leave(mut self) -> Self {
        self.leaves = true;
        self
    }

    /// Sets the target ISR.
    pub fn isr(mut self, isr: Vec<i32>) -> Self {
        self.isr = isr;
        self
    }

    /// Sets the target replicas, and the removing and adding replicas of a reassignment.
    pub fn assignment(mut self, replicas: Vec<i32>, removing: Vec<i32>, adding: Vec<i32>) -> Self {
        self.replicas = replicas;
        self.removing = removing;
        self.adding = adding;
        self
    }

    /// Marks a broker as having had an unclean shutdown. It may have lost records, so it also leaves the ELR.
    pub(crate) fn unclean_shutdown(mut self, broker: i32) -> Self {
        self.unclean_shutdown = Some(broker);
        self
    }

    /// Sets the recovery state the leader reports.
    pub fn recovery(mut self, recovery: LeaderRecovery) -> Self {
        self.recovery = recovery;
        self
    }

    /// Puts a broker's replica in a directory.
    pub fn directory(mut self, broker: i32, directory: Uuid) -> Self {
        self.directories.insert(broker, directory);
        self
    }

    fn is_acceptable(&self, broker: i32) -> bool {
        ((self.acceptable)(broker) || self.is_kept_leader(broker)) && self.has_online_dir(broker)
    }

    /// Returns whether a silent broker has [kept](View::fence_lost_broker) this leadership, and the change is about another broker.
    fn is_kept_leader(&self, broker: i32) -> bool {
        broker == self.partition.leader
            && self.isr.contains(&broker)
            && self.view.image.broker(broker).is_some_and(|it| it.in_controlled_shutdown && !it.fenced)
    }

    fn has_online_dir(&self, broker: i32) -> bool {
        // A broker outside the old assignment has no directory yet, which counts as online. A replica that
        // was recreated after its directory failed may lead from its new directory.
        let before = self.partition.directory(broker).unwrap_or(crate::image::directory::UNASSIGNED);
        let now = self.directories.get(&broker).copied();
        let is_online = |known: &std::sync::Arc<crate::image::Broker>| {
            known.has_online_dir(before) || now.is_some_and(|id| known.has_online_dir(id))
        };
        self.view.image.broker(broker).is_some_and(is_online)
    }

    /// Returns whether the replica's log directory accepts new replicas. Brokers also report full disks as
    /// cordoned.
    fn is_uncordoned(&self, broker: i32) -> bool {
        let cordoned = self.view.image.broker(broker).and_then(|known| known.cordoned.as_ref());
        let directory = self.partition.directory(broker);
        cordoned.is_none_or(|cordoned| directory.is_none_or(|directory| !cordoned.contains(&directory)))
    }

    /// Returns whether a broker is acceptable and in the target ISR, or in the ELR if that ISR is empty.
    fn is_clean_leader(&self, broker: i32) -> bool {
        let eligible = if self.isr.is_empty() { &self.elr } else { &self.isr };
        (eligible.contains(&broker) || mutant::is("anybody-is-elected"))
            && self.is_acceptable(broker)
            && !self.awaits_all_logs()
    }

    /// Elects the partition leader (Kafka's `PartitionChangeBuilder.electLeader`), trying a clean election
    /// first. The first fallback is a replica of `last_known_elr` (KIP-966), whatever the election type. The second,
    /// only with [`Election::Unclean`], is an unclean leader election of the best known log. Both are
    /// reported as unclean, because they may lose committed records.
    fn elect(&self) -> Elected {
        let clean = |leader| Elected { leader, unclean: false };
        let current = self.partition.leader;
        let preferred = self.replicas.first().copied();
        // A replica on a full or stalled disk stays in the ISR for a while. As leader, it would make the others truncate the
        // `acks=1` records that it could not write.
        if self.election == Election::Preferred
            && let Some(leader) =
                preferred.filter(|&leader| self.is_clean_leader(leader) && self.is_uncordoned(leader))
        {
            return clean(leader);
        }
        if self.leaves
            && let Some(&other) = self.replicas.iter().find(|&&replica| {
                replica != current && self.is_clean_leader(replica) && self.is_uncordoned(replica)
            })
        {
            return clean(other);
        }
        if self.is_clean_leader(current) {
            return clean(current);
        }
        let candidates = self.replicas.iter().copied().filter(|&replica| self.is_clean_leader(replica));
        if let Some(leader) = candidates.min_by_key(|&replica| !self.is_uncordoned(replica)) {
            return clean(leader);
        }
        let is_unclean = self.election == Election::Unclean;
        let is_usable = |id: &i32| is_unclean && self.replicas.contains(id) && self.is_acceptable(*id);
        let mut others = self.partition.last_known_elr().iter().chain(&self.replicas).copied();
        match self
            .best_log
            .filter(is_usable)
            .or_else(|| self.last_known_leader())
            .or_else(|| others.find(is_usable))
        {
            Some(leader) => Elected { leader, unclean: true },
            None => clean(NO_LEADER),
        }
    }

    /// Completes a reassignment once all adding replicas, and enough of the others, are in the ISR.
    fn complete_reassignment(&mut self) {
        if (self.removing.is_empty() && self.adding.is_empty()) || self.awaits_all_logs() {
            return;
        }
        let stays = |broker: &i32| !self.removing.contains(broker);
        let isr: Vec<i32> = self.isr.iter().copied().filter(stays).collect();
        let replicas: Vec<i32> = self.replicas.iter().copied().filter(stays).collect();
        // The removed replicas are deleted, so one that stays must be able to lead.
        if !self.removing.is_empty() && !isr.iter().any(|&broker| self.is_acceptable(broker)) {
            return;
        }
        if !self.adding.iter().all(|broker| isr.contains(broker)) {
            return;
        }
        // If the replication factor decreases, all remaining replicas must be in sync, or completion would
        // shrink the ISR.
        if self.adding.len() < self.removing.len() && !replicas.iter().all(|broker| isr.contains(broker)) {
            return;
        }
        self.isr = isr;
        self.replicas = replicas;
        self.removing.clear();
        self.adding.clear();
    }

    /// Moves replicas that leave an ISR below `min.insync.replicas` to the ELR, unless they may have lost
    /// records.
    fn populate_elr(&mut self) {
        if !self.elr_enabled {
            return;
        }
        if self.isr.len() >= self.min_isr {
            self.elr.clear();
            return;
        }
        let mut elr = std::mem::take(&mut self.elr);
        elr.extend(self.partition.isr.iter().copied());
        elr.sort_unstable();
        elr.dedup();
        // Replicas removed by a completed reassignment are no longer eligible.
        elr.retain(|broker| {
            !self.isr.contains(broker)
                && (self.unclean_shutdown != Some(*broker) || mutant::is("unclean-stays-eligible"))
                && self.replicas.contains(broker)
        });
        self.elr = elr;
    }

    fn elect_into(&mut self, record: &mut PartitionChangeRecord) {
        let elected = self.elect();
        if elected.leader == self.partition.leader {
            return;
        }
        if self.elr.contains(&elected.leader) {
            self.isr = vec![elected.leader];
            self.elr.retain(|&broker| broker != elected.leader);
        }
        record.leader = elected.leader;
        if elected.unclean {
            record.isr = Some(vec![elected.leader]);
            let skips_comparison = self.awaits_all_logs() && self.election == Election::Unclean;
            if self.partition.recovery != LeaderRecovery::Recovering || skips_comparison {
                record.leader_recovery_state = LeaderRecovery::Recovering.code();
            }
        }
    }

    /// Builds the record, or returns `None` if nothing changes.
    pub fn build(mut self) -> Option<Record> {
        let before = self.partition;
        let version = self.view.image.metadata_version();
        let mut record = PartitionChangeRecord {
            partition_id: self.index,
            topic_id: self.topic_id,
            leader: LEADER_UNCHANGED,
            leader_recovery_state: RECOVERY_UNCHANGED,
            ..PartitionChangeRecord::default()
        };
        self.isr.retain(|broker| self.replicas.contains(broker));
        self.complete_reassignment();
        self.populate_elr();
        self.mark_after_unclean_shutdown();
        self.elect_into(&mut record);

        // Bump the leader epoch, by naming the leader again, so that a removed replica notices the change.
        let lost_replica = before.replicas.iter().any(|broker| !self.replicas.contains(broker));
        if record.leader == LEADER_UNCHANGED && lost_replica {
            record.leader = before.leader;
        }

        // An unclean election has already set the ISR, and it clears the ELR.
        let unclean = record.isr.is_some();
        if unclean || !self.elr_enabled || self.isr.len() >= self.min_isr {
            self.elr.clear();
        }
        if self.elr.as_slice() != before.elr() {
            record.eligible_leader_replicas = Some(self.elr.clone());
        }
        if !unclean
            && (!self.isr.is_empty() || self.elr_enabled)
            && self.isr.as_slice() != before.isr.as_slice()
        {
            record.isr = Some(self.isr.clone());
        }
        let shrinks = |isr: &Vec<i32>| before.isr.iter().any(|broker| !isr.contains(broker));
        if version.bumps_epoch_on_shrink()
            && record.leader == LEADER_UNCHANGED
            && record.isr.as_ref().is_some_and(shrinks)
        {
            record.leader = before.leader;
        }
        self.update_last_known_elr(&mut record, unclean);
        self.set_assignment(&mut record);
        if self.recovery != before.recovery && !unclean {
            record.leader_recovery_state = self.recovery.code();
        }
        if is_no_op(&record) {
            return None;
        }
        self.assert_invariants(&record, unclean);
        Some((MetadataRecord::PartitionChangeRecord(record), version.partition_record()))
    }

    fn set_assignment(&self, record: &mut PartitionChangeRecord) {
        let before = self.partition;
        if !self.replicas.is_empty() {
            if self.view.image.metadata_version().has_directories() {
                let directory = |broker: &i32| match self.directories.get(broker) {
                    Some(&directory) => directory,
                    None => self.view.default_dir(*broker),
                };
                let directories: Vec<Uuid> = self.replicas.iter().map(directory).collect();
                if directories[..] != before.directories[..] {
                    record.directories = Some(directories);
                }
            }
            if self.replicas.as_slice() != before.replicas.as_slice() {
                record.replicas = Some(self.replicas.clone());
            }
        }
        if self.removing.as_slice() != before.removing() {
            record.removing_replicas = Some(self.removing.clone());
        }
        if self.adding.as_slice() != before.adding() {
            record.adding_replicas = Some(self.adding.clone());
        }
    }

    /// Asserts the partition invariants (docs/internals/invariants.md) in every build. Partitions that were
    /// already inconsistent, as written by another controller, are exempt.
    fn assert_invariants(&self, record: &PartitionChangeRecord, unclean: bool) {
        if !is_sound(self.partition) {
            return;
        }
        let after = self.partition.changed(record).expect("a decided change can be replayed");
        let at =
            || format!("topic {} partition {}: {:?} + {record:?}", self.topic_id, self.index, self.partition);
        let all_replicas = |ids: &[i32]| ids.iter().all(|id| after.replicas.contains(id));
        assert!(all_replicas(&after.isr), "invariant 16: the ISR is among the replicas; {}", at());
        assert!(all_replicas(after.elr()), "invariant 16: the ELR is among the replicas; {}", at());
        let disjoint = !after.elr().iter().any(|id| after.isr.contains(id));
        assert!(disjoint, "invariant 16: ISR and ELR are disjoint; {}", at());
        let unneeded = self.elr_enabled && after.isr.len() >= self.min_isr && !after.elr().is_empty();
        assert!(!unneeded, "invariant 16: no ELR beside a full ISR; {}", at());
        // While the ISR is below the minimum, a replica that had every committed record must stay in the ISR
        // or ELR.
        if self.elr_enabled && !unclean && after.isr.len() < self.min_isr {
            let keeps = |id: &&i32| {
                self.unclean_shutdown == Some(**id)
                    || !after.replicas.contains(*id)
                    || after.isr.contains(*id)
                    || after.elr().contains(*id)
            };
            let kept = self.partition.isr.iter().chain(self.partition.elr()).all(|id| keeps(&id));
            assert!(kept, "invariant 15: ISR and ELR cover the old ones below the minimum; {}", at());
        }
    }
}

/// Whether the ISR and the ELR are disjoint parts of the replicas.
fn is_sound(partition: &Partition) -> bool {
    let replica = |id: &i32| partition.replicas.contains(id);
    partition.isr.iter().all(replica)
        && partition.elr().iter().all(|id| replica(id) && !partition.isr.contains(id))
}

fn is_no_op(record: &PartitionChangeRecord) -> bool {
    record.isr.is_none()
        && record.leader == LEADER_UNCHANGED
        && record.replicas.is_none()
        && record.removing_replicas.is_none()
        && record.adding_replicas.is_none()
        && record.leader_recovery_state == RECOVERY_UNCHANGED
        && record.directories.is_none()
        && record.eligible_leader_replicas.is_none()
        && record.last_known_elr.is_none()
}
