//! Drains brokers, and undoes a drain.
//!
//! A drain keeps no state of its own. It derives the remaining work from the assignment and the ongoing reassignments.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use ottla_base::sort::CollectBTree;
use ottla_client::{Cluster, TopicPartition};
use ottla_metadata::balance::{self, Layout, Obstacle};
use ottla_metadata::image::config::CORDONED_LOG_DIRS;
use ottla_protocol::ErrorCode;

use super::members::{Members, POLL_INTERVAL, SETTLE_TIMEOUT};
use super::{Changes, Observer, check_stop, execute, layout, min_isr, named, throttle, words};
use crate::{Admin, ConfigChange, ConfigResourceType, Reassignments};

/// The controller learns of a cordon with the broker's next heartbeat, by default within two seconds.
const CORDON_DELAY: Duration = Duration::from_secs(3);

/// The brokers to empty.
pub(super) struct Drain {
    pub(super) ids: BTreeSet<i32>,
    pub(super) allow_fewer_racks: bool,
}

/// The remaining work of a drain.
pub(super) struct Plan {
    pub(super) changes: Changes,
    /// The ongoing reassignments that would never finish, or would put a replica on a leaving broker.
    pub(super) cancel: BTreeSet<TopicPartition>,
    /// The other ongoing reassignments.
    pub(super) ongoing: Reassignments,
}

/// Plans a drain, or fails if a node is unknown or a replica has nowhere to go.
pub(super) async fn plan(
    cluster: &Cluster,
    drain: &Drain,
    observer: &mut dyn Observer,
) -> Result<Plan, String> {
    let members = Members::fetch_settled(cluster).await?;
    let plan = Plan::fetch(cluster, &members, drain, observer).await?;
    let unknown: Vec<i32> = drain.ids.difference(&plan.known_ids(&members)).copied().collect();
    if !unknown.is_empty() {
        return Err(not_found(&unknown, &members));
    }
    min_isr::warn(cluster, plan.changes.partitions().into_iter().map(|at| &plan.changes.now[at]), observer)
        .await?;
    Ok(plan)
}

fn not_found(ids: &[i32], members: &Members) -> String {
    format!("the cluster has no {}\n    next: choose from {}", named(ids), named(&members.ids()))
}

impl Plan {
    /// Plans the drain, or fails if any replica has nowhere to go.
    pub(super) async fn fetch(
        cluster: &Cluster,
        members: &Members,
        drain: &Drain,
        observer: &mut dyn Observer,
    ) -> Result<Plan, String> {
        let hidden = crate::Admin::new(cluster).hidden_topics().await?;
        if !hidden.is_empty() {
            return Err(format!(
                "this user may not describe {} topic(s), whose replicas would be left behind\n    next: run the command as a user \
                 with DESCRIBE on all topics",
                hidden.len()
            ));
        }
        let ongoing = execute::ongoing(cluster).await?;
        let layout = layout::fetch(cluster, &[], observer).await?;
        Plan::new(layout, ongoing, members, &drain.ids, drain.allow_fewer_racks)
    }

    fn new(
        layout: Layout,
        mut ongoing: Reassignments,
        members: &Members,
        ids: &BTreeSet<i32>,
        allow_fewer_racks: bool,
    ) -> Result<Plan, String> {
        let live = layout.live_brokers();
        let (brokers, mut now) = (layout.brokers, layout.partitions);
        // `now` is the assignment before the ongoing reassignments of the leaving brokers, and `settled` the one after.
        let (mut settled, mut cancel) = (now.clone(), BTreeSet::new());
        for (now, settled) in now.iter_mut().zip(&mut settled) {
            let name = TopicPartition::new(now.topic.as_str(), now.partition);
            let Some(of) = ongoing.get(&name).filter(|of| of.replicas.iter().any(|id| ids.contains(id)))
            else {
                continue;
            };
            now.replicas =
                of.replicas.iter().copied().filter(|id| !of.adding_replicas.contains(id)).collect();
            settled.replicas =
                of.replicas.iter().copied().filter(|id| !of.removing_replicas.contains(id)).collect();
            if !now.has_leader || of.adding_replicas.iter().any(|id| ids.contains(id) || !live.contains(id)) {
                settled.replicas.clone_from(&now.replicas);
                ongoing.remove(&name);
                cancel.insert(name);
            }
        }
        let refuse =
            |why: String, next: &str| format!("cannot drain {}: {why}\n    next: {next}", named(ids));
        let plan = balance::evacuate(&brokers, &settled, ids, allow_fewer_racks);
        if let Some((at, obstacle)) = plan.stuck.iter().min_by_key(|(_, obstacle)| *obstacle) {
            let count = plan.stuck.iter().filter(|(_, other)| other == obstacle).count();
            let others = if count > 1 { format!(" and {} more", count - 1) } else { String::new() };
            let next = match obstacle {
                Obstacle::NoLeader => {
                    "start the broker that has its data; to give the data up, delete the topic"
                }
                Obstacle::NoBroker => {
                    "add, start or undrain a broker, or lower the replication factor with ottla topic set-rf"
                }
                Obstacle::FewerRacks => {
                    "add a broker to the same rack, or accept this with --allow-fewer-racks"
                }
                _ => "add a broker or a disk, or free some space",
            };
            return Err(refuse(
                format!("{}-{}{others}: {obstacle}", now[*at].topic, now[*at].partition),
                next,
            ));
        }
        if live.iter().all(|id| ids.contains(id)) {
            return Err(refuse("no other broker is running".to_owned(), "add or start a broker"));
        }
        // The controller rejects a target with an unregistered broker.
        let targets = plan
            .target
            .iter()
            .zip(&now)
            .filter(|(then, now)| then != now)
            .flat_map(|(then, _)| &then.replicas);
        if let Some(other) = targets.into_iter().find(|id| !members.brokers.contains_key(id)) {
            let why = format!("broker {other} has replicas of the same partitions, but is not registered");
            return Err(refuse(
                why,
                &format!("drain them together: ottla node drain {} {other}", words(ids)),
            ));
        }
        let mut dirs = balance::plan_dirs(&brokers, &plan.target);
        dirs.retain(|into| into.from.is_none() && !now[into.at].replicas.contains(&into.broker));
        Ok(Plan { changes: Changes { brokers, now, then: plan.target, dirs }, cancel, ongoing })
    }

    /// Returns the members, and the unregistered brokers that still have replicas.
    pub(super) fn known_ids(&self, members: &Members) -> BTreeSet<i32> {
        members.ids().into_iter().chain(self.changes.brokers.iter().map(|broker| broker.id)).collect_btree()
    }
}

/// Cordons the leaving brokers and moves replicas until they have none.
///
/// With an `approved` plan, no other move is made, and the drain fails if that leaves replicas behind.
pub(super) async fn empty(
    cluster: &Cluster,
    drain: &Drain,
    rate: Option<i64>,
    mut approved: Option<Plan>,
    observer: &mut dyn Observer,
) -> Result<(), String> {
    let (ids, needs_approval) = (&drain.ids, approved.is_some());
    // Whether the cordon of each broker has been in place.
    let mut cordons = BTreeMap::new();
    loop {
        let members = Members::fetch_settled(cluster).await?;
        let is_approved = approved.is_some();
        let plan = match approved.take() {
            Some(plan) => plan,
            None => Plan::fetch(cluster, &members, drain, observer).await?,
        };
        check_stop(observer)?;
        let mut settled_at = tokio::time::Instant::now();
        let mut is_done = plan.cancel.is_empty() && plan.changes.partitions().is_empty();
        for broker in plan.changes.brokers.iter().filter(|b| ids.contains(&b.id) && !b.is_fenced) {
            let id = broker.id;
            match cordons.get(&id) {
                _ if broker.is_cordoned() => _ = cordons.insert(id, true),
                Some(true) if !broker.disks.is_empty() => {
                    return Err(format!(
                        "stopped, because broker {id} was uncordoned during the drain\n    next: run this command \
                         again to drain it after all"
                    ));
                }
                Some(_) => {}
                None => {
                    cordons.insert(id, set_cordon(cluster, id, true, observer).await?);
                    (settled_at, is_done) = (tokio::time::Instant::now() + CORDON_DELAY, false);
                }
            }
        }
        if is_done {
            clear_throttles(cluster, observer).await?;
            return await_deletion(cluster, &members.live_brokers() & ids).await;
        }
        let partitions = plan.changes.partitions().len();
        if needs_approval && !is_approved && (partitions > 0 || !plan.cancel.is_empty()) {
            clear_throttles(cluster, observer).await?;
            return Err(format!(
                "stopped, because more partitions were assigned to {} after the plan was made\n    next: plan the \
                 drain again",
                named(ids)
            ));
        }
        cancel(cluster, &plan.cancel, observer).await?;
        if partitions > 0 {
            if let Some(rate) = rate {
                throttle::set(cluster, &plan.ongoing, Some(&plan.changes), rate).await?;
            }
            execute::run(cluster, &plan.changes, &[], false, observer).await?;
            if is_approved && let Err(why) = execute::verify(cluster, &plan.changes).await {
                clear_throttles(cluster, observer).await?;
                return Err(why);
            }
        }
        await_metadata(cluster, &plan).await?;
        tokio::time::sleep_until(settled_at).await;
    }
}

/// Returns false if the metadata version has no cordons.
async fn set_cordon(
    cluster: &Cluster,
    id: i32,
    is_cordoned: bool,
    observer: &mut dyn Observer,
) -> Result<bool, String> {
    let value = is_cordoned.then(|| "*".to_owned());
    let change = ConfigChange::new(ConfigResourceType::Broker, &id.to_string(), [(CORDONED_LOG_DIRS, value)]);
    let Err(error) = Admin::new(cluster).alter_configs(vec![change], false).await else {
        observer.info(&format!("{} broker {id}", if is_cordoned { "cordoned" } else { "uncordoned" }));
        return Ok(true);
    };
    if !error.is(ErrorCode::InvalidConfig) || !error.to_string().contains("metadata.version") {
        return Err(format!("failed to change {CORDONED_LOG_DIRS} of broker {id}: {error}"));
    }
    if is_cordoned {
        observer.warning(&format!(
            "cordons need metadata.version 4.3, so new topics and the balancer can still use broker {id}"
        ));
    }
    Ok(false)
}

/// Cancels the reassignments of `partitions`.
pub(super) async fn cancel(
    cluster: &Cluster,
    partitions: &BTreeSet<TopicPartition>,
    observer: &mut dyn Observer,
) -> Result<(), String> {
    if partitions.is_empty() {
        return Ok(());
    }
    let targets: BTreeMap<_, _> = partitions.iter().map(|at| (at.clone(), None)).collect_btree();
    let errors = execute::reassign(cluster, &targets, true).await?;
    // A reassignment that has just completed cannot be cancelled.
    let ongoing = execute::ongoing(cluster).await?;
    if let Some((at, why)) = errors.iter().find(|(at, _)| ongoing.contains_key(at)) {
        return Err(format!("failed to cancel the reassignment of {at}: {why}"));
    }
    observer.info(&format!("cancelled {} reassignments", partitions.len() - errors.len()));
    Ok(())
}

/// Waits until the broker that serves Metadata has applied the plan, so that the next plan does not start from the
/// replica lists of unfinished moves. Gives up silently, because an operator may have changed a target.
async fn await_metadata(cluster: &Cluster, plan: &Plan) -> Result<(), String> {
    let start = Instant::now();
    let changed = plan.changes.partitions();
    let targets = plan
        .changes
        .then
        .iter()
        .enumerate()
        .map(|(at, p)| (at, TopicPartition::new(p.topic.as_str(), p.partition), p));
    let sizes: BTreeMap<TopicPartition, usize> = targets
        .filter(|(at, name, _)| changed.contains(at) || plan.cancel.contains(name))
        .map(|(_, name, then)| (name, then.replicas.len()))
        .collect_btree();
    while start.elapsed() < SETTLE_TIMEOUT {
        let metadata = cluster.metadata(None).await.map_err(|error| error.to_string())?;
        let is_applied = metadata.topics.iter().all(|topic| {
            topic.partitions.iter().all(|p| {
                let name = TopicPartition::new(topic.name.as_deref().unwrap_or_default(), p.partition_index);
                sizes.get(&name).is_none_or(|size| *size == p.replica_nodes.len())
            })
        });
        if is_applied {
            break;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Waits until the brokers report no replicas. This also finds topics that ACLs hide from Metadata.
async fn await_deletion(cluster: &Cluster, brokers: BTreeSet<i32>) -> Result<(), String> {
    let start = Instant::now();
    for id in brokers {
        // A broker that has stopped in the meantime has nothing to report.
        while let Ok(dirs) = Admin::new(cluster).describe_log_dirs(id, None).await {
            let mut topics =
                dirs.iter().flat_map(|dir| &dir.topics).filter(|topic| !topic.partitions.is_empty());
            let Some(topic) = topics.next() else { break };
            if start.elapsed() > SETTLE_TIMEOUT {
                return Err(format!(
                    "broker {id} still has a replica of {}\n    next: run the command again, as a user who may describe every topic",
                    topic.name
                ));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    Ok(())
}

/// Removes the throttles, unless other reassignments may rely on them.
pub(super) async fn clear_throttles(cluster: &Cluster, observer: &mut dyn Observer) -> Result<(), String> {
    let others = execute::ongoing(cluster).await?.len();
    if others > 0 {
        observer.warning(&format!(
            "throttles stay while {others} other partitions are moving; run this command again afterwards"
        ));
        return Ok(());
    }
    throttle::clear(cluster, observer).await
}

/// Uncordons the brokers, cancels the moves away from them, and removes the throttles.
pub(super) async fn undo(
    cluster: &Cluster,
    ids: &BTreeSet<i32>,
    observer: &mut dyn Observer,
) -> Result<(), String> {
    let members = Members::fetch_settled(cluster).await?;
    let unknown: Vec<i32> = ids.difference(&members.ids()).copied().collect();
    if !unknown.is_empty() {
        return Err(not_found(&unknown, &members));
    }
    if let Some(id) = ids.iter().find(|id| members.brokers.get(id) == Some(&false)) {
        return Err(format!(
            "cannot undrain broker {id}: it is not running\n    next: start it, and run this command again"
        ));
    }
    // The cordon goes first, so that a drain that is still running stops instead of moving the replicas again.
    for id in &members.live_brokers() & ids {
        set_cordon(cluster, id, false, observer).await?;
    }
    let mut ongoing = execute::ongoing(cluster).await?;
    ongoing.retain(|_, of| of.removing_replicas.iter().any(|id| ids.contains(id)));
    cancel(cluster, &ongoing.into_keys().collect(), observer).await?;
    clear_throttles(cluster, observer).await
}

#[cfg(test)]
mod tests {
    use ottla_metadata::balance::{Broker, PartitionAssignment};
    use ottla_protocol::messages::list_partition_reassignments_response::OngoingPartitionReassignment;

    use super::*;

    /// Drains broker 1 of five, of which 5 is down, while a partition moves. Returns its target, and whether the move is
    /// cancelled first.
    fn resume(replicas: &[i32], adding: i32, removing: i32) -> Result<(Vec<i32>, bool), String> {
        let brokers = (1..=5).map(|id| Broker::new(id, None, id == 5)).collect();
        let layout = Layout::new(brokers, vec![PartitionAssignment::new("t", 0, replicas)]);
        let of = OngoingPartitionReassignment {
            partition_index: 0,
            replicas: replicas.to_vec(),
            adding_replicas: vec![adding],
            removing_replicas: vec![removing],
        };
        let mut members = Members::default();
        members.brokers = (1..=5).map(|id| (id, id != 5)).collect();
        let plan =
            Plan::new(layout, [(TopicPartition::new("t", 0), of)].into(), &members, &[1].into(), false)?;
        Ok((plan.changes.then[0].replicas.clone(), !plan.cancel.is_empty()))
    }

    #[test]
    fn ongoing_reassignments_are_resumed_extended_or_cancelled() {
        assert_eq!(
            resume(&[4, 2, 1], 4, 1),
            Ok((vec![4, 2], false)),
            "an interrupted drain keeps its target"
        );
        assert_eq!(resume(&[1, 4, 3], 4, 3), Ok((vec![2, 4], false)), "an operator's move is kept");
        assert_eq!(resume(&[1, 2, 3], 1, 3), Ok((vec![2, 3], true)), "nothing moves to a leaving broker");
        assert_eq!(resume(&[5, 2, 1], 5, 1), Ok((vec![2, 3], true)), "a dead target is replaced");
        assert!(
            resume(&[4, 9, 1], 4, 1).unwrap_err().contains("next: drain them together: ottla node drain 1 9")
        );
    }
}
