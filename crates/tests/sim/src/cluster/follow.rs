//! Handles the quorum's outputs and applies committed metadata: partitions are opened, led, followed and
//! deleted.

use std::path::Path;
use std::sync::Arc;

use ottla_controller::{DamagedLog, LocalBroker, LocalRole, QuorumEvent};
use ottla_log::{DirKind, PartitionDir};
use ottla_metadata::delta::LocalPartition;
use ottla_metadata::{Delta, Image};
use ottla_quorum::Time;
use ottla_replica::{Opened, Opening, log_config};
use ottla_replication::Broker;
use uuid::Uuid;

use super::damage::Damage;
use super::node::{Process, around};
use super::outbox::Output;
use super::partition::{Partition, PartitionEvent};
use super::plan::Plan;
use super::rpc::Key;
use super::rules::recovery::check_opened;
use super::txn_requests::is_coordinated;
use super::world::{Event, Ticket, World};

/// `producer.id.expiration.ms`
const PRODUCER_EXPIRY_MS: i64 = 86_400_000;

impl World {
    /// Handles one output of a node's Raft replica.
    pub(super) fn handle_output(&mut self, node: usize, output: Output, took: i64) {
        match output {
            Output::Request { to, correlation, request } => {
                let target = usize::from(to.at.port - super::node::PORT);
                let incarnation = self.nodes[node].incarnation;
                for after in self.network.arrivals(node, target) {
                    let request = request.clone();
                    self.post(
                        took + after,
                        Event::Request { from: node, incarnation, correlation, to: target, request },
                    );
                }
            }
            Output::Answer { ticket, response } => {
                let Some(Ticket { from, incarnation, correlation }) = self.tickets.remove(&ticket) else {
                    return;
                };
                for after in self.network.arrivals(node, from) {
                    let response = Some(response.clone());
                    self.post(took + after, Event::Response { to: from, incarnation, correlation, response });
                }
            }
            Output::Event(event) => self.learn(node, &event),
            Output::Refused { epoch, why } => {
                self.with_controller(node, |controller| controller.append_failed(epoch, &why));
            }
        }
    }

    /// Passes a quorum event to the node's controller and metadata loader.
    fn learn(&mut self, node: usize, event: &QuorumEvent) {
        match event {
            QuorumEvent::Committed(batch) => {
                for delta in self.rules.batch(batch) {
                    self.note_changes(&delta);
                }
            }
            QuorumEvent::Leadership(leadership) => {
                self.note(format_args!("{} knows {leadership:?}", node + 1))
            }
            QuorumEvent::Snapshot(_) => {}
            QuorumEvent::Failed(why) => panic!("invariant 11 broken: {why}"),
        }
        let now = self.now;
        self.with_controller(node, |controller| controller.handle(event, now));
        let Some(process) = &mut self.nodes[node].process else { return };
        let loaded = process.loader.handle(event, now);
        for delta in loaded.expect("invariant 11 broken: committed metadata cannot be replayed") {
            self.apply(node, delta);
        }
    }

    fn note_changes(&mut self, delta: &Delta) {
        for change in delta.partition_changes() {
            let Some(it) = change.after else { continue };
            let (leader, epoch, version) = (it.leader, it.leader_epoch, it.partition_epoch);
            self.note(format_args!(
                "committed: -{} led by {leader} in {epoch}, version {version}, replicas {:?} isr {:?} elr {:?} last {:?}",
                change.index,
                it.replicas,
                it.isr,
                it.elr(),
                it.last_known_elr()
            ));
        }
        for id in &delta.changes().brokers {
            let known = delta.after().broker(*id);
            let known = known.map(|it| (it.epoch, it.fenced, it.in_controlled_shutdown));
            self.note(format_args!("committed: broker {id} {known:?}"));
        }
    }

    /// Publishes the completed metadata deltas.
    pub(super) fn publish(&mut self, node: usize) {
        let Some(process) = &mut self.nodes[node].process else { return };
        for delta in process.loader.publish() {
            self.apply(node, delta);
        }
        let Some(process) = &mut self.nodes[node].process else { return };
        if process.serves {
            return;
        }
        let status = process.replica.status();
        let committed = status.high_watermark;
        if status.leader.is_some() && committed > 0 && process.loader.last_offset() + 1 >= committed {
            process.serves = true;
            let whole = Delta::between(Image::default(), process.image.clone());
            self.apply(node, whole);
        }
    }

    fn apply(&mut self, node: usize, delta: Delta) {
        let (id, time) = (self.nodes[node].id(), self.nodes[node].time(self.now));
        let image = delta.after().clone();
        self.rules.shown(node, &image);
        let Some(process) = &mut self.nodes[node].process else { return };
        let broker = |known: &ottla_metadata::image::Broker| Broker {
            epoch: known.epoch,
            fenced: known.fenced,
            shutting_down: known.in_controlled_shutdown,
        };
        process.brokers = image.brokers.values().map(|known| (known.id, broker(known))).collect();
        let had_current_metadata = process.has_current_metadata;
        process.know(image);
        process.lifecycle.look(&process.image);
        self.configure_shards(node, &delta);
        let super::node::Node { process: Some(process), unflushed, tier, damage, lost_epochs, .. } =
            &mut self.nodes[node]
        else {
            return;
        };
        if !process.serves || process.closed.is_some() || !process.lifecycle.is_broker {
            return;
        }
        let me = LocalBroker {
            id,
            incarnation_id: process.lifecycle.incarnation_id,
            is_leaving: process.lifecycle.is_leaving,
        };
        let mut roles = me.roles(&delta);
        if process.has_current_metadata && !had_current_metadata {
            roles.partitions.extend(me.lagging_followers(&process.image));
        }
        let mut failed = None;
        let mut left: Vec<Key> = Vec::new();
        for (topic, topic_id, index, _) in &roles.deletes {
            process.cleaning.take_if(|under| under.key == (*topic_id, *index));
            let gone = discard(process, (topic, *topic_id, *index), time.wall);
            failed = failed.or(gone.err().map(|error| error.to_string()));
            process.shares.leave((*topic_id, *index));
            process.damaged.remove(&(*topic_id, *index));
            left.extend(is_coordinated(topic).then_some((*topic_id, *index)));
        }
        let mut touched: Vec<Key> = Vec::new();
        let mut taken: Vec<(Key, i32)> = Vec::new();
        for (local, role) in roles.partitions {
            let key = (local.topic_id, local.index);
            if !process.partitions.contains_key(&key) {
                let faults = (damage.as_ref(), lost_epochs.contains_key(&key));
                let original = self.segment_damage.as_ref().and_then(|it| it.original_on(node, key));
                match open_or_replace(process, id, faults, &local, &self.plan, time) {
                    Ok(None) => continue,
                    Ok(Some(mut partition)) => {
                        lost_epochs.remove(&key);
                        partition.original = original;
                        if let Some(before) = unflushed.remove(&key).filter(|_| partition.is_sound()) {
                            let log = partition.log();
                            before
                                .are_whole_in(log, damage.as_ref().and_then(|it| it.boundary_in(log.path())));
                        }
                        self.rules.opened(node, &partition);
                        process.partitions.insert(key, partition);
                    }
                    Err(error) => {
                        failed = failed.or(Some(error.to_string()));
                        continue;
                    }
                }
            }
            let config = process.config(&self.plan, &local.topic);
            let Process { partitions, brokers, checkpoints, image, has_current_metadata, .. } = &mut *process;
            let partition = partitions.get_mut(&key).expect("SIM: it is open");
            let known = image.topics.by_id(key.0).and_then(|topic| topic.partition(key.1));
            partition.note_registration(id, known, *has_current_metadata);
            let around = around(id, time, (brokers, checkpoints), partition, &self.plan);
            let is_coordinated = is_coordinated(&local.topic);
            let is_left = match role {
                LocalRole::Leads { assignment, is_new } => {
                    let epoch = assignment.leader_epoch;
                    let fresh = partition.replica.leader_epoch() < epoch;
                    let was_leader = partition.replica.remains_leader_in(epoch);
                    partition.replica.lead(assignment, config, &around);
                    if !was_leader {
                        tier.elected(partition, &self.remote, &around);
                    }
                    partition.news.push(PartitionEvent::Leads { epoch, fresh });
                    if fresh {
                        // The high watermark learned from a former leader now counts, even if the checker had
                        // ignored that leader.
                        let high_watermark = partition.log().high_watermark();
                        partition.news.push(PartitionEvent::Committed { epoch, high_watermark });
                    }
                    taken.extend((is_new && is_coordinated).then_some((key, epoch)));
                    is_new
                }
                LocalRole::Follows { leader, leader_epoch } => {
                    partition.replica.follow(leader, leader_epoch, config, &around);
                    left.extend(is_coordinated.then_some(key));
                    true
                }
                LocalRole::Rests { leader_epoch } => {
                    partition.replica.resign(leader_epoch);
                    left.extend(is_coordinated.then_some(key));
                    true
                }
                LocalRole::Holds => false,
            };
            if is_left {
                process.shares.leave(key);
            }
            touched.push(key);
        }
        for (key, partition) in &mut process.partitions {
            // A tiered topic gets its configuration first.
            partition.has_current_metadata |= process.has_current_metadata && self.plan.tier.is_none();
            let known = process.image.topics.by_id(key.0).and_then(|topic| topic.partition(key.1));
            partition.note_registration(id, known, process.has_current_metadata);
        }
        if let Some(why) = failed {
            return self.failed(node, &why);
        }
        self.leave_shares(node);
        for key in left {
            self.unload_shard(node, key);
        }
        for key in touched {
            self.tell(node, key);
        }
        for (key, epoch) in taken {
            self.load_shard(node, key, epoch);
        }
    }
}

/// Deletes a partition's directory. It is renamed first, so that a failure leaves no partial partition.
fn discard(
    process: &mut Process,
    (topic, topic_id, index): (&Arc<str>, Uuid, i32),
    wall_ms: i64,
) -> Result<(), ottla_log::Error> {
    let partition = PartitionDir::current(topic.as_ref(), index);
    let doomed = partition.with_kind(DirKind::Delete(Uuid::from_u128(wall_ms as u128)));
    let is_there = match process.partitions.remove(&(topic_id, index)) {
        Some(mut partition) => {
            let log = partition.replica.end().expect("SIM: it is open");
            let is_there = log.rename_for_deletion(&doomed)?;
            process.checkpoints.borrow_mut().reset(&[(topic, index)])?;
            is_there
        }
        None if process.unopened.holds(topic, index) => {
            process.unopened.mark_renamed(topic, index);
            process.dir.rename_partition(&partition, &doomed)?;
            true
        }
        None => false,
    };
    if is_there { process.dir.remove_partition(&doomed) } else { Ok(()) }
}

/// Opens a partition. Returns `None` if its log stays offline because of the injected `damage`.
fn open_or_replace(
    process: &mut Process,
    id: i32,
    (damage, has_lost_epochs): (Option<&Damage>, bool),
    local: &LocalPartition,
    plan: &Plan,
    time: Time,
) -> Result<Option<Partition>, ottla_log::Error> {
    let (key, name) =
        ((local.topic_id, local.index), PartitionDir::current(local.topic.as_ref(), local.index));
    if !process.damaged.contains(&key) {
        // Without a recovery point, a torn segment cannot be told from a damaged one.
        let is_injected = damage.is_some_and(|it| it.is_in(&process.dir.partition_path(&name)))
            || process.unopened.get(&local.topic, local.index).recovery_point < 0;
        // Without its leader epochs, a log that has just restarted at an offset seems to have lost the snapshot there.
        let is_explained =
            |file: &Path| is_injected || (has_lost_epochs && file.extension() == Some("snapshot".as_ref()));
        match open(process, local, plan, time) {
            Err(ottla_log::Error::Corrupt { path, .. }) if is_explained(&path) => process.damaged.insert(key),
            opened => return opened.map(Some),
        };
    }
    if LocalBroker::damaged_log(id, &local.partition) != DamagedLog::FetchAgain {
        return Ok(None);
    }
    let stray = name.with_kind(DirKind::Stray(Uuid::from_u128(time.wall as u128)));
    process.dir.rename_partition(&name, &stray)?;
    process.unopened.mark_renamed(&local.topic, local.index);
    process.damaged.remove(&key);
    open(process, local, plan, time).map(Some)
}

/// Opens or creates a partition's log.
fn open(
    process: &mut Process,
    local: &LocalPartition,
    plan: &Plan,
    time: Time,
) -> Result<Partition, ottla_log::Error> {
    let config = process.config(plan, &local.topic);
    let is_held = process.unopened.holds(&local.topic, local.index);
    let checkpointed = process.unopened.get(&local.topic, local.index);
    if !is_held {
        process.checkpoints.borrow_mut().reset(&[(&local.topic, local.index)])?;
    }
    let opening = Opening {
        dir: &process.dir,
        partition: PartitionDir::current(local.topic.as_ref(), local.index),
        topic_id: local.topic_id,
        config: Arc::new(log_config(&config, PRODUCER_EXPIRY_MS)),
        now_ms: time.wall,
        clean: process.clean,
        found: is_held.then_some(checkpointed),
        closed: None,
    };
    // A broker that has caught up with the quorum knows that the topic is tiered.
    let topic = plan.tiered_config().unwrap_or_else(|| config.clone());
    let Opened::Log(log, _) = opening.open_repairable(&topic)? else {
        panic!("SIM: topic names are never reused")
    };
    process.checkpoints.borrow_mut().opened(&checkpointed, &log, &local.topic, local.index)?;
    process.unopened.take(&local.topic, local.index);
    if is_held {
        check_opened(&log, checkpointed.recovery_point);
    }
    let key = (local.topic_id, local.index);
    let mut partition = Partition::new(local.topic.clone(), key, *log, config);
    partition.shared = process.lifecycle.shared.clone();
    partition.replica.track_log_start(checkpointed.log_start.filter(|_| is_held));
    Ok(partition)
}
