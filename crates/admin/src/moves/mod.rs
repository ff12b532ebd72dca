//! Rebalances, drains and the removal of nodes.
//!
//! Call [`Plan::fetch`] and show the plan. Once it is approved, call [`Plan::revalidate`] and [`Plan::execute`].
//! Planning takes seconds of CPU time on a large cluster, and the futures are not `Send`, so give them a thread.
//! [`Admin::rebalance`] and [`Admin::drain`] plan as they go instead. Every error is a message for the operator, often with a
//! second line that starts with `next:`.

mod changes;
mod configs;
mod drain;
mod execute;
mod layout;
mod members;
mod min_isr;
mod rates;
mod remove;
mod throttle;

use std::collections::BTreeSet;

use ottla_client::{Cluster, TopicPartition, exception};
use ottla_metadata::balance::{Layout, PartitionAssignment};
use ottla_protocol::ErrorCode;

use crate::{Admin, Error, Reassignments};

pub use changes::{ANY_LOG_DIR, Changes, FileEntry, bytes, reassignment_json};
use drain::Drain;
pub use remove::Removal;

/// Receives the messages and the progress of a run, and can stop it.
pub trait Observer {
    /// Reports a step.
    fn info(&mut self, message: &str);

    /// Reports a problem that does not end the run.
    fn warning(&mut self, message: &str);

    /// Reports progress, several times a second while replicas are being copied.
    fn progress(&mut self, progress: Progress);

    /// Returns whether the run must fail at its next step. Moves that have started continue until [`cancel`].
    fn should_stop(&self) -> bool {
        false
    }
}

fn check_stop(observer: &dyn Observer) -> Result<(), String> {
    if observer.should_stop() { Err("stopped on request".to_owned()) } else { Ok(()) }
}

/// The progress of a plan's moves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Progress {
    /// The number of partitions in the plan.
    pub partitions: usize,
    /// The number of those that have not finished moving.
    pub partitions_left: usize,
    /// The bytes to copy, as of the time of planning.
    pub bytes: u64,
    /// The bytes copied so far.
    pub bytes_copied: u64,
}

/// The purpose of a plan.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Goal {
    /// Balance replicas, leaders and disk usage over the live brokers.
    Rebalance {
        /// The topics to balance. Empty for all.
        topics: Vec<String>,
    },
    /// Cordon brokers and move their replicas to the others.
    Drain {
        /// The brokers to empty.
        ids: BTreeSet<i32>,
        /// Whether partitions may span fewer racks afterwards.
        allow_fewer_racks: bool,
    },
}

/// The change to one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Move {
    /// The partition.
    pub partition: TopicPartition,
    /// The current replicas, the preferred leader first.
    pub from: Vec<i32>,
    /// The target replicas.
    pub to: Vec<i32>,
    /// The brokers for which the plan chooses a log directory, each with that directory.
    pub log_dirs: Vec<(i32, String)>,
    /// The bytes to copy. Zero if only the preferred leader changes.
    pub bytes: u64,
}

/// The share of a broker in an assignment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Load {
    /// The number of its replicas.
    pub replicas: usize,
    /// The number of partitions whose preferred leader it is.
    pub leaders: usize,
    /// The size of its replicas.
    pub bytes: u64,
}

impl Load {
    fn of(id: i32, assignment: &[PartitionAssignment]) -> Load {
        let mut load = Load::default();
        for partition in assignment.iter().filter(|partition| partition.replicas.contains(&id)) {
            load.replicas += 1;
            load.leaders += usize::from(partition.replicas.first() == Some(&id));
            load.bytes = load.bytes.saturating_add(partition.bytes);
        }
        load
    }
}

/// The moves that reach a [`Goal`].
pub struct Plan {
    goal: Goal,
    work: drain::Plan,
    awaited: BTreeSet<TopicPartition>,
}

impl Plan {
    /// Computes a plan without changing anything.
    ///
    /// No rebalance can be planned while partitions are moving. The plan then has no moves of its own: it waits for
    /// those partitions, elects their preferred leaders and removes the throttles.
    ///
    /// # Errors
    /// If a request fails, a topic or node is unknown, or a replica of a drained broker has nowhere to go.
    pub async fn fetch(cluster: &Cluster, goal: Goal, observer: &mut dyn Observer) -> Result<Plan, String> {
        let (work, awaited) = match &goal {
            Goal::Rebalance { topics } => {
                let awaited = execute::moving(cluster).await?;
                let changes = match awaited.is_empty() {
                    true => plan_rebalance(cluster, topics, observer).await?,
                    false => Changes::none(layout::fetch(cluster, topics, observer).await?),
                };
                (drain::Plan { changes, cancel: BTreeSet::new(), ongoing: Reassignments::new() }, awaited)
            }
            Goal::Drain { ids, allow_fewer_racks } => {
                let leaving = Drain { ids: ids.clone(), allow_fewer_racks: *allow_fewer_racks };
                (drain::plan(cluster, &leaving, observer).await?, BTreeSet::new())
            }
        };
        Ok(Plan { goal, work, awaited })
    }

    /// Returns the goal.
    pub fn goal(&self) -> &Goal {
        &self.goal
    }

    /// Returns the assignments before and after the plan.
    pub fn changes(&self) -> &Changes {
        &self.work.changes
    }

    /// Returns the moves, sorted by partition.
    pub fn moves(&self) -> Vec<Move> {
        let changes = &self.work.changes;
        let one = |at: usize| Move {
            partition: TopicPartition::new(changes.now[at].topic.as_str(), changes.now[at].partition),
            from: changes.now[at].replicas.clone(),
            to: changes.then[at].replicas.clone(),
            log_dirs: changes.arrivals(at).filter_map(|to| Some((to.broker, to.dir?.to_owned()))).collect(),
            bytes: changes.arrivals(at).map(|to| to.bytes).sum(),
        };
        changes.partitions().into_iter().map(one).collect()
    }

    /// Returns each broker's id with its load before and after, counting only the topics that the plan covers.
    pub fn loads(&self) -> Vec<(i32, Load, Load)> {
        let Changes { brokers, now, then, .. } = &self.work.changes;
        brokers
            .iter()
            .map(|broker| (broker.id, Load::of(broker.id, now), Load::of(broker.id, then)))
            .collect()
    }

    /// Returns the partitions that are already moving and for which a rebalance waits.
    pub fn awaited(&self) -> &BTreeSet<TopicPartition> {
        &self.awaited
    }

    /// Returns the reassignments that a drain cancels first, because their target is leaving or down.
    pub fn cancelled(&self) -> &BTreeSet<TopicPartition> {
        &self.work.cancel
    }

    /// Returns the moves as input for kafka-reassign-partitions.
    pub fn reassignment_json(&self) -> String {
        self.work.changes.for_kafka()
    }

    /// Repeats the planning with its safety checks, and returns a plan that makes only moves of this one. Returns
    /// `None` if the cluster has changed so that other moves are needed.
    ///
    /// # Errors
    /// As [`Plan::fetch`].
    pub async fn revalidate(
        &self,
        cluster: &Cluster,
        observer: &mut dyn Observer,
    ) -> Result<Option<Plan>, String> {
        Ok(self.reconcile(Plan::fetch(cluster, self.goal.clone(), observer).await?))
    }

    fn reconcile(&self, mut fresh: Plan) -> Option<Plan> {
        if !fresh.awaited.is_subset(&self.awaited) || !fresh.work.cancel.is_subset(&self.work.cancel) {
            return None;
        }
        let (old, new) = (&self.work.changes, &mut fresh.work.changes);
        if !self.awaited.is_empty() {
            // The awaited moves may have finished, but no further ones were approved.
            (new.then, new.dirs) = (new.now.clone(), Vec::new());
            return Some(fresh);
        }
        if is_same_layout(old, new) {
            // Partitions grow all the time, which can tip a choice between equally good moves. The free space is
            // checked again before each round.
            for (then, approved) in new.then.iter_mut().zip(&old.then) {
                then.replicas.clone_from(&approved.replicas);
            }
            new.dirs.clone_from(&old.dirs);
            return Some(fresh);
        }
        let approved = self.moves();
        let is_approved = |one: &Move| {
            let found = approved
                .binary_search_by(|other| other.partition.cmp(&one.partition))
                .map(|at| &approved[at]);
            found.is_ok_and(|other| {
                (&other.from, &other.to, &other.log_dirs) == (&one.from, &one.to, &one.log_dirs)
            })
        };
        let moves = fresh.moves();
        // The moves of an interrupted drain keep finishing.
        let is_complete = moves.len() == approved.len() || matches!(self.goal, Goal::Drain { .. });
        (is_complete && moves.iter().all(is_approved)).then_some(fresh)
    }

    /// Makes the plan's moves and no others, waits for them, and removes the throttles. `throttle` limits copying
    /// from and to each broker, in bytes per second.
    ///
    /// # Errors
    /// If a request fails, a move cannot be made, or the observer stops the run. Started moves then continue and stay
    /// throttled, and a new plan resumes the work.
    pub async fn execute(
        self,
        cluster: &Cluster,
        throttle: Option<i64>,
        observer: &mut dyn Observer,
    ) -> Result<(), String> {
        match self.goal {
            Goal::Rebalance { topics } => {
                rebalance(cluster, &topics, throttle, Some(&self.work.changes), observer).await
            }
            Goal::Drain { ids, allow_fewer_racks } => {
                drain::empty(cluster, &Drain { ids, allow_fewer_racks }, throttle, Some(self.work), observer)
                    .await
            }
        }
    }
}

/// Returns whether two plans start from the same brokers and assignment, apart from sizes.
fn is_same_layout(a: &Changes, b: &Changes) -> bool {
    let is_same_partition = |(a, b): (&PartitionAssignment, &PartitionAssignment)| {
        (&a.topic, a.partition, &a.replicas, a.has_leader)
            == (&b.topic, b.partition, &b.replicas, b.has_leader)
    };
    let [brokers_a, brokers_b] = [a, b].map(|changes| {
        let brokers = changes.brokers.iter().map(|broker| {
            let disks = broker.disks.iter().map(|disk| (&disk.dir, disk.is_open, disk.free > disk.reserve()));
            (broker.id, &broker.rack, broker.is_fenced, disks.collect::<Vec<_>>())
        });
        brokers.collect::<Vec<_>>()
    });
    brokers_a == brokers_b && a.now.len() == b.now.len() && a.now.iter().zip(&b.now).all(is_same_partition)
}

/// Cancels the moves of `partitions`, between brokers and between log directories, and removes the throttles unless
/// other partitions are moving.
///
/// # Errors
/// If a request fails.
pub async fn cancel(
    cluster: &Cluster,
    partitions: &BTreeSet<TopicPartition>,
    observer: &mut dyn Observer,
) -> Result<(), String> {
    let ongoing = execute::ongoing(cluster).await?.into_keys().filter(|at| partitions.contains(at));
    drain::cancel(cluster, &ongoing.collect(), observer).await?;
    execute::cancel_dir_moves(cluster, partitions).await?;
    drain::clear_throttles(cluster, observer).await
}

/// Uncordons brokers, cancels the moves away from them, and removes the throttles, as `ottla node undrain` does.
///
/// # Errors
/// If a request fails, or one of the brokers is unknown or not running.
pub async fn undrain(
    cluster: &Cluster,
    ids: &BTreeSet<i32>,
    observer: &mut dyn Observer,
) -> Result<(), String> {
    drain::undo(cluster, ids, observer).await
}

/// Returns the lowest limit on replication that a running broker has, in bytes per second.
///
/// # Errors
/// If a request fails.
pub async fn throttle_rate(cluster: &Cluster) -> Result<Option<i64>, String> {
    throttle::lowest_rate(cluster).await
}

/// Returns whether a rebalance or a drain has left its throttles in place. It reads the configuration of every broker and topic.
///
/// # Errors
/// If a request fails.
pub async fn is_throttled(cluster: &Cluster) -> Result<bool, String> {
    throttle::is_set(cluster).await
}

impl Admin {
    /// Balances replicas, leaders and disk usage of `topics`, or of all topics if it is empty, and waits for the moves. It
    /// resumes an interrupted run. `throttle` limits copying from and to each broker, in bytes per second.
    pub async fn rebalance(
        &self,
        topics: &[String],
        throttle: Option<i64>,
        observer: &mut dyn Observer,
    ) -> crate::Result<()> {
        rebalance(&self.cluster, topics, throttle, None, observer).await.map_err(Error::failed)
    }

    /// Cordons brokers and moves replicas until they have none. It resumes an interrupted run, and [`undrain`] undoes it.
    /// An unknown id has no replicas to move; [`Plan::fetch`] reports it.
    pub async fn drain(
        &self,
        ids: &BTreeSet<i32>,
        allow_fewer_racks: bool,
        throttle: Option<i64>,
        observer: &mut dyn Observer,
    ) -> crate::Result<()> {
        let drain = Drain { ids: ids.clone(), allow_fewer_racks };
        drain::empty(&self.cluster, &drain, throttle, None, observer).await.map_err(Error::failed)
    }

    /// Fetches the brokers, assignments and disk usage from which moves are planned, and warns about topics that would reject
    /// writes while they move.
    pub async fn layout(&self, observer: &mut dyn Observer) -> crate::Result<Layout> {
        let layout = layout::fetch(&self.cluster, &[], observer).await.map_err(Error::failed)?;
        min_isr::warn(&self.cluster, &layout.partitions, observer).await.map_err(Error::failed)?;
        Ok(layout)
    }
}

/// Plans a rebalance of `topics`, or of all topics if it is empty.
async fn plan_rebalance(
    cluster: &Cluster,
    topics: &[String],
    observer: &mut dyn Observer,
) -> Result<Changes, String> {
    let changes = Changes::plan(layout::fetch(cluster, topics, observer).await?);
    min_isr::warn(cluster, &changes.now, observer).await?;
    Ok(changes)
}

/// Waits for the moves in progress, executes a plan, elects the preferred leaders and removes the throttles.
///
/// The plan is `approved` if given, and is otherwise computed once the earlier moves have finished.
async fn rebalance(
    cluster: &Cluster,
    topics: &[String],
    rate: Option<i64>,
    approved: Option<&Changes>,
    observer: &mut dyn Observer,
) -> Result<(), String> {
    if let Some(rate) = rate {
        let ongoing = execute::ongoing(cluster).await?;
        if !ongoing.is_empty() {
            throttle::set(cluster, &ongoing, None, rate).await?;
        }
    }
    let mut moved = execute::finish_earlier(cluster, observer).await?;
    let changes = match approved {
        Some(changes) => changes,
        None => &plan_rebalance(cluster, topics, observer).await?,
    };
    let partitions = changes.partitions();
    let mut executed = Ok(());
    if !partitions.is_empty() {
        if let Some(rate) = rate {
            throttle::set(cluster, &Default::default(), Some(changes), rate).await?;
        }
        observer.info(&format!("moving {}", changes.summary()));
        executed = execute::run(cluster, changes, topics, true, observer).await;
        if executed.is_ok() && approved.is_some() {
            executed = execute::verify(cluster, changes).await;
        }
        // Keep the throttles while any move is in progress.
        if executed.is_err() && !execute::moving(cluster).await?.is_empty() {
            return executed;
        }
    }
    let led_by_another = partitions.iter().filter(|at| {
        let [now, then] = [&changes.now, &changes.then].map(|placed| placed[**at].replicas.first());
        now != then
    });
    moved.extend(led_by_another.map(|at| {
        let placed = &changes.then[*at];
        TopicPartition::new(placed.topic.as_str(), placed.partition)
    }));
    let is_balanced = approved.is_none() && partitions.is_empty() && moved.is_empty();
    execute::elect_preferred_leaders(cluster, moved, observer).await?;
    throttle::clear(cluster, observer).await?;
    executed?;
    observer.info(if is_balanced { Changes::BALANCED } else { "done" });
    Ok(())
}

/// Formats ids as they are given on the command line.
pub fn words<'a>(ids: impl IntoIterator<Item = &'a i32>) -> String {
    ids.into_iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

/// Formats ids as `node 4` or `nodes 4, 5`.
pub fn named<'a>(ids: impl IntoIterator<Item = &'a i32>) -> String {
    let words = words(ids);
    if words.contains(' ') { format!("nodes {}", words.replace(' ', ", ")) } else { format!("node {words}") }
}

/// Returns the message of an error, with the name of Kafka's exception for a rejection.
fn describe(error: Error) -> String {
    error.rejection().map_or_else(|| error.to_string(), |(code, message)| exception::text(code, message))
}

fn default_error_message(code: i16) -> &'static str {
    ErrorCode::from_i16(code).map_or("an error code unknown to this release", exception::message)
}

#[cfg(test)]
mod tests {
    use ottla_metadata::balance::Broker;

    use super::*;

    /// Plans a rebalance of single-replica partitions, given as `(broker, bytes)`, over brokers 1 to `brokers`.
    fn plan(brokers: i32, partitions: &[(i32, u64)]) -> Plan {
        let partitions = (0..).zip(partitions).map(|(index, (broker, bytes))| {
            let mut partition = PartitionAssignment::new("t", index, &[*broker]);
            partition.bytes = *bytes;
            partition
        });
        let brokers = (1..=brokers).map(|id| Broker::new(id, None, false));
        let changes = Changes::plan(Layout::new(brokers.collect(), partitions.collect()));
        let work = drain::Plan { changes, cancel: BTreeSet::new(), ongoing: Reassignments::new() };
        Plan { goal: Goal::Rebalance { topics: Vec::new() }, work, awaited: BTreeSet::new() }
    }

    fn moved(plan: &Plan) -> Vec<i32> {
        plan.moves().iter().map(|one| one.partition.partition).collect()
    }

    #[test]
    fn growing_partitions_do_not_change_the_approved_moves() {
        let approved = plan(2, &[(1, 10), (1, 50), (1, 90)]);
        let fresh = plan(2, &[(1, 70), (1, 50), (1, 90)]);
        assert_eq!((moved(&approved), moved(&fresh)), (vec![1], vec![0]));
        assert_eq!(approved.reconcile(fresh).as_ref().map(moved), Some(vec![1]));
    }

    #[test]
    fn a_plan_is_stale_only_if_the_cluster_needs_other_moves() {
        let approved = plan(2, &[(1, 0), (1, 0), (1, 0)]);
        assert!(approved.reconcile(plan(3, &[(1, 0), (1, 0), (1, 0)])).is_none(), "a broker was added");
        assert!(approved.reconcile(plan(2, &[(1, 0), (1, 0), (2, 0)])).is_none(), "a partition was moved");
        assert!(
            approved.reconcile(plan(2, &[(1, 0), (1, 0), (1, 0), (2, 0)])).is_some(),
            "the move is the same"
        );
        let busy =
            Plan { awaited: [TopicPartition::new("t", 2)].into(), ..plan(2, &[(1, 0), (1, 0), (1, 0)]) };
        assert!(approved.reconcile(busy).is_none(), "another reassignment has started");
    }

    #[test]
    fn waiting_for_earlier_moves_approves_no_new_ones() {
        let approved = Plan { awaited: [TopicPartition::new("t", 0)].into(), ..plan(1, &[(1, 0), (1, 0)]) };
        assert_eq!(approved.reconcile(plan(2, &[(1, 0), (1, 0)])).as_ref().map(moved), Some(Vec::new()));
    }

    #[test]
    fn loads_compare_before_and_after() {
        let load = |replicas, bytes| Load { replicas, leaders: replicas, bytes };
        assert_eq!(
            plan(2, &[(1, 10), (1, 50), (1, 90)]).loads(),
            [(1, load(3, 150), load(2, 100)), (2, load(0, 0), load(1, 50))]
        );
    }
}
