//! Plans the moves that empty brokers, because they are drained or dead. No other replica moves.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use ottla_base::sort::StableSort;

use super::disks::Room;
use super::spread::Load;
use super::{Broker, PartitionAssignment, racks};

/// The reason why a replica cannot leave its broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Obstacle {
    /// There is no replica to copy from.
    #[error("the partition has no leader to copy from")]
    NoLeader,
    /// The replication factor exceeds the number of usable brokers.
    #[error("every other broker already has a replica, or is down or cordoned")]
    NoBroker,
    /// No usable broker has enough free space.
    #[error("no other broker has enough free disk space")]
    NoSpace,
    /// The only usable brokers are in the racks of the other replicas.
    #[error("the partition would span fewer racks")]
    FewerRacks,
}

/// A plan that empties brokers as far as possible.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Evacuation {
    /// The target assignment.
    pub target: Vec<PartitionAssignment>,
    /// The indexes of the partitions that keep a replica on a leaving broker, in ascending order.
    pub stuck: Vec<(usize, Obstacle)>,
}

/// Replaces every replica on the brokers `leaving`. All new replicas fit on the disks at the same time.
///
/// A replica goes to a rack that its partition does not use yet if possible, then to the broker with the emptiest disks
/// (in steps of 10%), then to the one with the fewest replicas.
pub fn evacuate(
    brokers: &[Broker],
    now: &[PartitionAssignment],
    leaving: &BTreeSet<i32>,
    allow_fewer_racks: bool,
) -> Evacuation {
    let is_usable =
        |broker: &&Broker| !broker.is_fenced && !broker.is_cordoned() && !leaving.contains(&broker.id);
    let usable: Vec<&Broker> = brokers.iter().filter(is_usable).collect();
    let (mut load, mut room) = (Load::of_replicas(now), Room::of(brokers));
    let mut plan = Evacuation { target: now.to_vec(), stuck: Vec::new() };
    let is_affected =
        |at: &usize| !now[*at].is_pinned && now[*at].replicas.iter().any(|id| leaving.contains(id));
    let mut affected: Vec<usize> = (0..now.len()).filter(is_affected).collect();
    // Large replicas are the hardest to fit.
    affected.stable_sort_by_key(|at| Reverse(now[*at].bytes));
    for at in affected {
        let partition = &now[at];
        let (mut replicas, mut obstacle) = (partition.replicas.clone(), None);
        for place in (0..replicas.len()).filter(|place| leaving.contains(&partition.replicas[*place])) {
            let staying: Vec<i32> = replicas.iter().copied().filter(|id| !leaving.contains(id)).collect();
            let used_racks = racks(&staying, brokers);
            let mut others = usable.iter().filter(|broker| !replicas.contains(&broker.id)).peekable();
            let why = if others.peek().is_some() { Obstacle::NoSpace } else { Obstacle::NoBroker };
            let with_room = others.filter(|to| to.accepts_replicas() && room.fits(to.id, partition.bytes));
            let best = with_room.min_by_key(|to| {
                let adds_rack = !used_racks.contains(&to.rack.as_deref());
                let usage = (room.share(to.id, partition.bytes) * 10.0) as u32;
                (!adds_rack, usage, load.of(to.id), load.of_topic(&partition.topic, to.id), to.id)
            });
            match best {
                Some(to) => replicas[place] = to.id,
                None => obstacle = Some(why),
            }
        }
        let loses_rack = racks(&replicas, brokers).len() < racks(&partition.replicas, brokers).len();
        if !partition.has_leader {
            plan.stuck.push((at, Obstacle::NoLeader));
        } else if loses_rack && !allow_fewer_racks {
            plan.stuck.push((at, obstacle.unwrap_or(Obstacle::FewerRacks)));
        } else {
            for id in replicas.iter().filter(|id| !partition.replicas.contains(id)) {
                load.add(&partition.topic, *id, 1);
                room.take(*id, partition.bytes);
            }
            plan.target[at].replicas = replicas;
            plan.stuck.extend(obstacle.map(|obstacle| (at, obstacle)));
        }
    }
    plan.stuck.sort_unstable();
    plan
}
