//! The decisions of the continuous balancer (`ottla.balancer.*`).
//!
//! It works in batches. [`next_batch`] picks a few moves. The caller stores them as the [`State`], together with their
//! throttles, and then starts them. [`supervise`] follows them from there. The state is in the metadata log, so any
//! broker can take over.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use ottla_base::sort::{CollectBTree, StableSort};

use super::disks::{Room, between};
use super::spread::{Limits, spread_leaders, spread_replicas};
use super::{Layout, Obstacle, PartitionAssignment, evacuate};

/// The cluster-wide configuration key that holds the [`State`].
pub const STATE_KEY: &str = "ottla.balancer.state";
/// The most chains of preferred leader changes in one batch. They copy no data.
const MAX_LEADER_CHANGES: usize = 100;

/// The values of the `ottla.balancer.*` keys.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Settings {
    /// `ottla.balancer.enable`
    pub is_enabled: bool,
    /// `ottla.balancer.exclude.topics`
    pub excluded_topics: BTreeSet<String>,
    /// `ottla.balancer.imbalance.percent`
    pub imbalance_percent: u32,
    /// `ottla.balancer.interval.ms`
    pub interval_ms: u64,
    /// `ottla.balancer.max.moves`
    pub max_moves: usize,
    /// `ottla.balancer.rebuild.delay.ms`, or `None` for never.
    pub rebuild_delay_ms: Option<u64>,
    /// `ottla.balancer.throttle.bytes`
    pub throttle: u64,
}

impl Settings {
    /// Reads the keys through `get`, which returns a key's validated value or its default.
    pub fn read(get: impl Fn(&str) -> Option<String>) -> Settings {
        let text = |key: &str| get(key).unwrap_or_default();
        let number = |key: &str| text(key).trim().parse::<u64>().ok();
        let topics = text("ottla.balancer.exclude.topics");
        Settings {
            is_enabled: text("ottla.balancer.enable").trim().eq_ignore_ascii_case("true"),
            excluded_topics: topics.split(',').map(|topic| topic.trim().to_owned()).collect(),
            imbalance_percent: number("ottla.balancer.imbalance.percent").unwrap_or(0) as u32,
            interval_ms: number("ottla.balancer.interval.ms").unwrap_or(0),
            max_moves: number("ottla.balancer.max.moves").unwrap_or(0) as usize,
            rebuild_delay_ms: number("ottla.balancer.rebuild.delay.ms"),
            throttle: number("ottla.balancer.throttle.bytes").unwrap_or(1),
        }
    }
}

/// The reassignment of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Move {
    /// The topic's name.
    pub topic: String,
    /// The partition's number.
    pub partition: i32,
    /// The replicas before the move.
    pub from: Vec<i32>,
    /// The replicas after the move.
    pub to: Vec<i32>,
}

impl Move {
    /// Returns the brokers that get a new replica.
    pub fn adding(&self) -> impl Iterator<Item = i32> + '_ {
        self.to.iter().copied().filter(|id| !self.from.contains(id))
    }
}

impl fmt::Display for Move {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}-{} from {} to {}",
            self.topic,
            self.partition,
            join(&self.from, ","),
            join(&self.to, ",")
        )
    }
}

fn join(ids: &[i32], separator: &str) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(separator)
}

/// The batch in progress. Its text form is `RATE;TOPIC:PARTITION:FROM:TO;...`, as in `5000;orders:0:1.2:1.3`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct State {
    /// The cluster-wide replication throttle, if the balancer set it.
    pub throttle: Option<u64>,
    /// The moves.
    pub moves: Vec<Move>,
}

impl State {
    /// Parses the text form, skipping malformed moves.
    pub fn parse(text: &str) -> State {
        let ids = |text: &str| text.split('.').map(|id| id.parse().ok()).collect::<Option<Vec<i32>>>();
        let one = |text: &str| {
            let [topic, partition, from, to] = text.split(':').collect::<Vec<_>>()[..] else { return None };
            Some(Move {
                topic: topic.to_owned(),
                partition: partition.parse().ok()?,
                from: ids(from)?,
                to: ids(to)?,
            })
        };
        let mut parts = text.split(';');
        State {
            throttle: parts.next().and_then(|rate| rate.parse().ok()),
            moves: parts.filter_map(one).collect(),
        }
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.throttle.iter().try_for_each(|rate| write!(f, "{rate}"))?;
        self.moves.iter().try_for_each(|Move { topic, partition, from, to }| {
            write!(f, ";{topic}:{partition}:{}:{}", join(from, "."), join(to, "."))
        })
    }
}

/// The target replicas of every ongoing reassignment in the cluster, by topic and partition.
pub type Reassignments = BTreeMap<(String, i32), Vec<i32>>;

/// The next step for the batch in progress.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Progress {
    /// These moves are still copying. The list is empty if only an operator's reassignments remain, which may rely on
    /// the same throttles.
    Running(Vec<Move>),
    /// These moves must be cancelled.
    Cancel(Vec<Move>),
    /// Nothing is moving: remove the throttles and the state.
    Finished,
}

/// Decides how to continue a batch. `lost` has the brokers that are dead or cordoned.
///
/// A move is cancelled if its target is lost or the balancer was disabled. A move whose target an operator has changed
/// belongs to the operator.
pub fn supervise(
    settings: &Settings,
    state: &State,
    ongoing: &Reassignments,
    lost: &BTreeSet<i32>,
) -> Progress {
    let is_own = |own: &&Move| ongoing.get(&(own.topic.clone(), own.partition)) == Some(&own.to);
    let must_end = |own: &Move| !settings.is_enabled || own.adding().any(|id| lost.contains(&id));
    let (cancel, running): (Vec<Move>, Vec<Move>) =
        state.moves.iter().filter(is_own).cloned().partition(must_end);
    match (cancel.is_empty(), ongoing.is_empty()) {
        (false, _) => Progress::Cancel(cancel),
        (true, false) => Progress::Running(running),
        (true, true) => Progress::Finished,
    }
}

/// The purpose of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Goal {
    /// Replace the replicas of dead brokers.
    Rebuild,
    /// Equalize the replica counts.
    Replicas,
    /// Equalize disk usage.
    Disks,
    /// Equalize the preferred leaders, which copies nothing.
    Leaders,
    /// No moves, because this broker is down but may return.
    AwaitBroker(i32),
    /// No moves, because none would help.
    Balanced,
}

impl fmt::Display for Goal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Goal::Rebuild => f.write_str("rebuilding the replicas of dead brokers"),
            Goal::Replicas => f.write_str("balancing the replica counts"),
            Goal::Disks => f.write_str("balancing disk usage"),
            Goal::Leaders => f.write_str("balancing the preferred leaders"),
            Goal::AwaitBroker(id) => write!(f, "waiting for broker {id}, which is down"),
            Goal::Balanced => f.write_str("nothing to move"),
        }
    }
}

/// The moves to start next.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Batch {
    /// Their purpose.
    pub goal: Goal,
    /// The moves.
    pub moves: Vec<Move>,
    /// For each obstacle to rebuilding: the number of partitions, and the name of one.
    pub stuck: BTreeMap<Obstacle, (usize, String)>,
}

impl Batch {
    /// Returns one line for each obstacle to rebuilding.
    pub fn warnings(&self) -> impl Iterator<Item = String> + '_ {
        self.stuck.iter().map(|(obstacle, (count, name))| {
            format!("cannot rebuild the replicas of {count} partitions, such as {name}: {obstacle}")
        })
    }
}

/// Plans the next batch, for a cluster in which no reassignment is in progress. `dead` has the brokers that have been
/// fenced for the rebuild delay.
///
/// Rebuilding comes first. Balancing skips under-replicated partitions, and those on a cordoned broker, which may be
/// being drained.
pub fn next_batch(settings: &Settings, layout: Layout, dead: &BTreeSet<i32>) -> Batch {
    let Layout { brokers, partitions: mut now } = layout;
    for partition in &mut now {
        partition.is_pinned = settings.excluded_topics.contains(&partition.topic);
    }
    let rebuilt = evacuate(&brokers, &now, dead, false);
    let mut stuck = BTreeMap::new();
    for (at, obstacle) in rebuilt.stuck {
        stuck.entry(obstacle).or_insert_with(|| (0, format!("{}-{}", now[at].topic, now[at].partition))).0 +=
            1;
    }
    let batch = |goal, moves| Batch { goal, moves, stuck: stuck.clone() };
    let mut rebuilds = moves(&now, &rebuilt.target);
    if !rebuilds.is_empty() {
        rebuilds.truncate(settings.max_moves);
        return batch(Goal::Rebuild, rebuilds);
    }
    let has_replicas = |id: i32| now.iter().any(|partition| partition.replicas.contains(&id));
    if let Some(down) = brokers.iter().find(|b| b.is_fenced && !dead.contains(&b.id) && has_replicas(b.id)) {
        return batch(Goal::AwaitBroker(down.id), Vec::new());
    }
    let closed: BTreeSet<i32> =
        brokers.iter().filter(|b| b.is_fenced || b.is_cordoned()).map(|b| b.id).collect_btree();
    for partition in &mut now {
        partition.is_pinned |= !partition.has_leader
            || partition.out_of_sync > 0
            || partition.replicas.iter().any(|id| closed.contains(id));
    }
    let limits = Limits { changes: settings.max_moves, imbalance_percent: settings.imbalance_percent };
    let step = |goal, change: &dyn Fn(&mut [PartitionAssignment])| {
        let mut then = now.clone();
        change(&mut then);
        let moves = moves(&now, &then);
        (!moves.is_empty() && fits(Room::of(&brokers), &now, &then)).then(|| batch(goal, moves))
    };
    // A swap is two moves.
    let swaps = |limit| step(Goal::Disks, &|then| between::spread(&brokers, &now, then, limit));
    let leader_limits = Limits { changes: MAX_LEADER_CHANGES, ..limits };
    step(Goal::Replicas, &|then| spread_replicas(&brokers, then, limits, Some(Room::of(&brokers))))
        .or_else(|| swaps(settings.max_moves / 2))
        .or_else(|| swaps(1))
        .or_else(|| step(Goal::Leaders, &|then| spread_leaders(&brokers, then, leader_limits)))
        .unwrap_or_else(|| batch(Goal::Balanced, Vec::new()))
}

/// Returns the changed partitions, those with the fewest in-sync replicas first.
fn moves(now: &[PartitionAssignment], then: &[PartitionAssignment]) -> Vec<Move> {
    let mut changed: Vec<_> =
        now.iter().zip(then).filter(|(now, then)| now.replicas != then.replicas).collect();
    changed.stable_sort_by_key(|(now, _)| now.replicas.len().saturating_sub(now.out_of_sync));
    let one = |(now, then): (&PartitionAssignment, &PartitionAssignment)| Move {
        topic: now.topic.clone(),
        partition: now.partition,
        from: now.replicas.clone(),
        to: then.replicas.clone(),
    };
    changed.into_iter().map(one).collect()
}

/// Returns whether all new replicas fit beside the old ones, which are deleted only afterwards.
fn fits(mut room: Room, now: &[PartitionAssignment], then: &[PartitionAssignment]) -> bool {
    let mut added: Vec<(i32, u64)> = Vec::new();
    for (now, then) in now.iter().zip(then) {
        added.extend(then.replicas.iter().filter(|id| !now.replicas.contains(id)).map(|id| (*id, now.bytes)));
    }
    added.stable_sort_by_key(|(_, bytes)| Reverse(*bytes));
    added.into_iter().all(|(id, bytes)| {
        let fits = room.fits(id, bytes);
        room.take(id, bytes);
        fits
    })
}
