//! Faults that take knowledge away from tiered storage, and what the brokers and an operator do about them.

use std::collections::BTreeSet;

use ottla_log::fs::Disk;
use ottla_replica::{Host, TierHold};
use ottla_tiering::{MetadataCache, RemoteSegment, SegmentTask};
use uuid::Uuid;

use super::NodeTier;
use super::remote::{Remote, remote_log};
use super::tasks::Running;
use crate::cluster::damage::{Damage, lacks_log_start};
use crate::cluster::node::Node;
use crate::cluster::partition::{Partition, PartitionEvent};
use crate::cluster::plan::FaultKind;
use crate::cluster::rpc::Key;
use crate::cluster::rules::exemptions::Exemption;
use crate::cluster::rules::hold;
use crate::cluster::world::World;

impl NodeTier {
    /// Call this when a replica has become the leader.
    pub fn elected(&mut self, partition: &mut Partition, remote: &Remote, host: &impl Host) {
        let (key, replica) = (partition.key, &mut partition.replica);
        if !replica.config().remote_storage {
            return;
        }
        replica.begin_tier_hold(self.remote_log(key).as_deref(), host);
        let is_alone = replica.leader().is_some_and(|leader| leader.isr().len() == 1);
        if is_alone && replica.log().is_some_and(|log| log.log_end() == 0) {
            let stored = remote_log(&remote.latest, key).finished_from(0).map(|segment| segment.id).collect();
            self.manager.stored_at_election.insert(key, (replica.leader_epoch(), stored));
        }
    }

    /// Gives the node all records of the metadata topic again, as `ottla tier recover` or a listing of the store does.
    pub(super) fn recover_metadata(&mut self) {
        if std::mem::take(&mut self.lost_records) > 0 {
            (self.manager.cache, self.manager.target, self.snapshot) = (MetadataCache::default(), None, None);
        }
    }
}

impl World {
    pub(in crate::cluster) fn lose_knowledge(&mut self, kind: FaultKind, node: usize) {
        let Some(key) = self.random_partition() else { return };
        match kind {
            FaultKind::LostEpochs => {
                let Some(dir) = self.replica_on(node, key).map(|it| it.log().path().to_owned()) else {
                    return;
                };
                self.down(node);
                let (Node { disk, lost_epochs, .. }, file) =
                    (&mut self.nodes[node], dir.join("leader-epoch-checkpoint"));
                let Some(damage) = Damage::before(disk, &file).filter(|_| !lacks_log_start(disk, &dir))
                else {
                    return;
                };
                lost_epochs.insert(key, damage);
                let _ = disk.remove(&file).and_then(|()| disk.sync_dir(&dir));
                self.note_storage_fault(node);
            }
            FaultKind::LostReplicas => {
                for node in self.plan.controllers..self.nodes.len() {
                    self.swap_disk(node);
                }
            }
            FaultKind::LostMetadata if self.nodes[node].process.is_some() => {
                self.down(node);
                let tier = &mut self.nodes[node].tier;
                (tier.snapshot, tier.lost_records) = (None, self.remote.topic.len() as i64);
            }
            FaultKind::UnknownTopic => {
                let tier = &mut self.nodes[node].tier;
                let remote = tier.remote_log(key).unwrap_or_default();
                let due =
                    remote.segments().filter(|segment| remote.deletion_without_topic(segment).is_some());
                let task = due.take(1).map(|segment| SegmentTask::delete(RemoteSegment::clone(segment)));
                tier.manager.without_topic.extend(task.map(|task| Running::new(task, None)));
            }
            FaultKind::FullStore => self.remote.is_full = !self.remote.is_full,
            _ => {}
        }
    }

    /// Restores lost leader epochs, and takes a new leader one step through its hold.
    pub(super) fn restore_from_tier(&mut self, node: usize, key: Key) -> Option<()> {
        let replica = &self.replica_on(node, key)?.replica;
        let (hold, epoch, log) = (replica.tier_hold(), replica.leader_epoch(), replica.log()?);
        let (lacks_epochs, is_empty) = (log.lacks_remote_epochs(), log.log_start() == log.log_end());
        if hold != TierHold::None && is_empty {
            self.nodes[node].tier.recover_metadata();
        }
        let remote = self.nodes[node].tier.remote_log(key);
        if hold == TierHold::Writes && remote.is_none() && self.random.chance(10) {
            return self.with(node, key, |it, host| it.replica.end_tier_hold(epoch, host));
        }
        let remote = remote?;
        if lacks_epochs {
            self.on_disk(node, key, |it, _| it.replica.restore_remote_epochs(&remote))?;
        }
        if hold == TierHold::None {
            return self.check_adoption(node, key);
        }
        if hold == TierHold::All
            && self.nodes[node].tier.manager.cache.position(0) < self.remote.topic.len() as i64
        {
            return None;
        }
        let Some(segment) = self.with(node, key, |it, host| it.replica.continuation(&remote, host))? else {
            return self.with(node, key, |it, host| it.replica.end_tier_hold(epoch, host));
        };
        let prefix = self.remote.get(&segment).ok()?.1.clone();
        self.request_remote(self.nodes[node].tier.store, None).is_ok.then_some(())?;
        self.note(format_args!("{} tier: adopts {segment}", node + 1));
        // Adoptions are too rare for random faults to interrupt them.
        if self.injecting_faults && self.now % 4 == 0 {
            self.interrupt_disk_work(node);
        }
        let start = self.replica_on(node, key)?.log().log_start();
        let done = self.on_disk(node, key, |it, host| {
            if it.replica.adopt(&segment, &prefix, &remote, host)? {
                it.news.push(PartitionEvent::Adopted { epoch, start });
            }
            Ok(())
        });
        if done.is_none() {
            self.rules.adoption_interrupted(key, epoch, &segment, start);
        }
        done
    }

    /// Checks that a leader which was elected with an empty log does not give out the offsets of remote records again.
    fn check_adoption(&mut self, node: usize, key: Key) -> Option<()> {
        let (epoch, stored): (i32, BTreeSet<Uuid>) =
            self.nodes[node].tier.manager.stored_at_election.remove(&key)?;
        let leader = self.replica_on(node, key)?.replica.leader().filter(|it| it.leader_epoch() == epoch)?;
        let remote = remote_log(&self.remote.latest, key);
        let is_replaced = remote.finished_from(0).any(|segment| segment.last_epoch() > epoch);
        let shadowed = remote.finished_from(0).find(|segment| stored.contains(&segment.id));
        let is_shadowing = shadowed.is_some() && leader.epoch_start() == 0 && !is_replaced;
        hold!(61, !is_shadowing, "node {} starts -{} at offset 0 over {shadowed:?}", node + 1, key.1);
        Some(())
    }

    /// Gives up a leader's gap with DeleteRecords, as an operator would. Invariant 52 fails if its records had to be kept.
    pub(super) fn close_gap(&mut self, key: Key) -> Option<()> {
        let (node, epoch) = self.first_leader(0, key).filter(|(_, epoch)| {
            self.rules.registered(key).is_some_and(|registered| registered.leader_epoch == *epoch)
        })?;
        let remote = remote_log(&self.remote.latest, key);
        self.on_disk(node, key, |it, _| it.replica.restore_remote_epochs(&remote))?;
        let view = self.with(node, key, |it, host| it.replica.leader_view(host))??;
        let log = self.replica_on(node, key)?.log();
        let lacks_epochs = log.lacks_remote_epochs();
        // A segment has no epochs for the records that were deleted before its upload.
        let without_epochs =
            log.epochs().first().filter(|_| lacks_epochs).map(|it| view.log_start..it.start_offset);
        let is_ambiguous = lacks_epochs && self.rules.had_unclean_election(key);
        // The leader must pass a deletion that is recorded in its own history by itself.
        let gap = view.gap(&remote, view.log_start).or(without_epochs).filter(|gap| {
            is_ambiguous || !remote.is_deletion_recorded(log.epoch_at(gap.end - 1).unwrap_or(0), gap.end - 1)
        })?;
        if Exemption::LostRemoteEpochs.applies(is_ambiguous) {
            // Two histories may have the record before its first known epoch.
            self.rules.delete_records(key, epoch, gap.end);
        }
        self.note(format_args!("{} tier: gives up the offsets {gap:?} of -{}", node + 1, key.1));
        self.at_broker(node, key, |it, host| it.replica.delete_records(gap.end, host)).ok().map(drop)
    }
}
