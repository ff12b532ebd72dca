//! Invariants 15 and 16, on partition registrations: epochs never decrease, each new leader has a higher
//! leader epoch, ISR and ELR are disjoint subsets of the replicas, the leader is in the ISR, and no fenced
//! broker is.

use std::collections::{BTreeMap, BTreeSet};

use ottla_metadata::Delta;
use ottla_metadata::image::{Image, LeaderRecovery, Partition};

use super::exemptions::Exemption;
use super::hold;
use crate::cluster::plan::Plan;
use crate::cluster::rpc::Key;

/// The registered leader of each partition and epoch.
pub struct Registrations {
    elr: bool,
    unclean: bool,
    min_isr: usize,
    leaders: BTreeMap<(Key, i32), i32>,
    /// The brokers that have had a storage fault, each with its replicas that are known to be repaired.
    storage_faults: BTreeMap<i32, BTreeSet<Key>>,
}

impl Registrations {
    pub fn new(plan: &Plan) -> Registrations {
        let (elr, unclean, min_isr) = (plan.elr, plan.unclean, plan.min_isr);
        Registrations { elr, unclean, min_isr, leaders: BTreeMap::new(), storage_faults: BTreeMap::new() }
    }

    /// Records that any replica of a broker may have lost data.
    pub fn storage_fault(&mut self, id: i32) {
        self.storage_faults.insert(id, BTreeSet::new());
    }

    /// Records that a broker's replica is whole, if it is in an ISR that can commit records.
    pub fn is_whole(&mut self, id: i32, key: Key, registered: &Partition) {
        if let Some(repaired) = self.storage_faults.get_mut(&id)
            && registered.has_leader()
            && registered.isr.contains(&id)
            && registered.isr.len() >= self.min_isr
        {
            repaired.insert(key);
        }
    }

    fn has_storage_fault(&self, id: i32, key: Key) -> bool {
        self.storage_faults.get(&id).is_some_and(|repaired| !repaired.contains(&key))
    }

    /// Checks a committed delta. Returns the partitions that had an unclean election, with the new leader
    /// epoch.
    pub fn changed(&mut self, delta: &Delta) -> Vec<(Key, i32)> {
        let mut unclean = Vec::new();
        for change in delta.partition_changes() {
            let Some(after) = change.after else { continue };
            let key = (change.topic.id, change.index);
            self.sound(delta.after(), key, after);
            if after.has_leader() {
                let first = *self.leaders.entry((key, after.leader_epoch)).or_insert(after.leader);
                hold!(1, first == after.leader, "{first} and {} in one epoch: {after:?}", after.leader);
            }
            let Some(before) = change.before else { continue };
            let grows = before.partition_epoch < after.partition_epoch
                && before.leader_epoch <= after.leader_epoch
                && (before.leader == after.leader || before.leader_epoch < after.leader_epoch);
            hold!(16, grows, "epochs of partition {} do not grow: {before:?}, {after:?}", key.1);
            // An ISR expansion can complete a reassignment, which may elect the replica that just joined.
            let ends = before.is_reassigning() && !after.is_reassigning();
            let joined = ends || after.isr.iter().any(|id| before.isr.contains(id));
            let joined = joined && before.has_leader() && after.recovery == LeaderRecovery::Recovered;
            let may_lead =
                joined || before.isr.contains(&after.leader) || before.elr().contains(&after.leader);
            let faults = self.storage_faults.keys().filter(|id| self.has_storage_fault(**id, key));
            let faults = faults.filter(|id| before.replicas.contains(id)).count();
            let is_offline_without_elr = !self.elr && !before.has_leader();
            if after.has_leader() && before.leader_epoch != after.leader_epoch && !may_lead {
                // The eligible replica has just returned from an unclean shutdown.
                let gone = |id: &i32| delta.changes().brokers.contains(id);
                let last = before.isr.iter().chain(before.elr()).all(gone);
                let has_new_disk = |id: &i32| before.directory(*id) != after.directory(*id);
                let last =
                    last && before.last_known_elr().iter().any(|id| *id == after.leader || has_new_disk(id));
                hold!(
                    13,
                    self.unclean
                        || last
                        || (is_offline_without_elr && before.recovery == LeaderRecovery::Recovering),
                    "unclean election although it is disabled: {before:?}, {after:?}"
                );
                if self.unclean || Exemption::TooManyStorageFaults.applies(faults >= self.min_isr) {
                    unclean.push((key, after.leader_epoch));
                }
            } else if is_offline_without_elr
                && self.has_storage_fault(after.leader, key)
                && (self.unclean || Exemption::TooManyStorageFaults.applies(faults >= self.min_isr))
            {
                unclean.push((key, after.leader_epoch));
            }
            // Cancelling a reassignment can replace the ISR with a replica that is down, and is elected when it returns.
            if ends && !after.has_leader() && after.isr.iter().any(|id| !before.isr.contains(id)) && !joined {
                hold!(
                    13,
                    self.unclean,
                    "the ISR is replaced although unclean elections are disabled: {before:?}, {after:?}"
                );
                unclean.push((key, after.leader_epoch));
            }
            if self.elr && unclean.is_empty() && after.isr.len() < before.isr.len() && after.isr.is_empty() {
                hold!(
                    15,
                    !after.elr().is_empty() || before.isr.is_empty() || !after.last_known_elr().is_empty(),
                    "no eligible leader is left: {before:?}, {after:?}"
                );
            }
        }
        if !delta.changes().brokers.is_empty() && self.elr {
            for (topic, index, partition) in delta.after().partitions() {
                self.sound(delta.after(), (topic.id, index), partition);
            }
        }
        unclean
    }

    fn sound(&self, image: &Image, key: Key, partition: &Partition) {
        let at = key.1;
        let (isr, elr) = (&partition.isr, partition.elr());
        let parts = isr.iter().chain(elr).all(|id| partition.replicas.contains(id));
        hold!(16, parts, "ISR and ELR of partition {at} are not replicas: {partition:?}");
        hold!(16, !elr.iter().any(|id| isr.contains(id)), "ISR and ELR of {at} overlap: {partition:?}");
        let led = !partition.has_leader() || isr.contains(&partition.leader);
        hold!(16, led, "the leader of partition {at} is not in its ISR: {partition:?}");
        let fenced = |id: &i32| image.broker(*id).is_none_or(|broker| broker.fenced);
        if self.elr {
            hold!(16, !isr.iter().any(fenced), "a fenced broker is in the ISR of {at}: {partition:?}");
        }
        let lives = !partition.has_leader() || !fenced(&partition.leader);
        hold!(16, lives, "a fenced broker leads partition {at}: {partition:?}");
    }

    /// Checks that a node acting as leader was elected for that epoch.
    pub fn leads(&self, key: Key, epoch: i32, node: usize) {
        let known = self.leaders.get(&(key, epoch)).copied();
        let id = node as i32 + 1;
        hold!(
            1,
            known == Some(id),
            "{id} leads partition {} in epoch {epoch}, but {known:?} was elected",
            key.1
        );
    }
}
