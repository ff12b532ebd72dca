//! Plans replica moves, for `ottla rebalance`, `ottla node drain` and the continuous balancer.
//!
//! The input is a [`Layout`]. A plan is the target assignment, in the order of [`Layout::partitions`].

mod choices;
pub mod continuous;
mod disks;
mod evacuate;
mod spread;
#[cfg(test)]
mod tests;
pub mod throttled_replicas;

use std::collections::BTreeSet;

use ottla_base::sort::{CollectBTree, StableSort};
use ottla_protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;

pub use disks::within::{DirMove, plan_dirs};
pub use disks::{Disk, fills};
pub use evacuate::{Evacuation, Obstacle, evacuate};
pub use spread::plan;

/// The brokers and the current assignment.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Layout {
    /// Sorted by id. It includes every broker that has a replica.
    pub brokers: Vec<Broker>,
    /// Sorted by topic and partition.
    pub partitions: Vec<PartitionAssignment>,
}

impl Layout {
    /// Creates a layout without disk usage. A broker that has replicas but is not in `brokers` is added as fenced.
    pub fn new(mut brokers: Vec<Broker>, mut partitions: Vec<PartitionAssignment>) -> Layout {
        let mut unregistered: BTreeSet<i32> =
            partitions.iter().flat_map(|p| &p.replicas).copied().collect_btree();
        for broker in &brokers {
            unregistered.remove(&broker.id);
        }
        brokers.extend(unregistered.into_iter().map(|id| Broker::new(id, None, true)));
        brokers.stable_sort_by_key(|broker| broker.id);
        partitions.stable_sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        Layout { brokers, partitions }
    }

    /// Records a broker's disks and replica sizes from its DescribeLogDirs response.
    pub fn add_log_dirs(&mut self, id: i32, log_dirs: &[DescribeLogDirsResult]) {
        let Some(broker) = self.brokers.iter_mut().find(|broker| broker.id == id) else { return };
        broker.disks = disks::disks(log_dirs, &self.partitions);
        for (at, bytes) in broker.disks.iter().flat_map(|disk| &disk.replica_sizes) {
            self.partitions[*at].bytes = self.partitions[*at].bytes.max(*bytes);
        }
    }

    /// Returns the ids of the brokers that are not fenced.
    pub fn live_brokers(&self) -> Vec<i32> {
        self.brokers.iter().filter(|broker| !broker.is_fenced).map(|broker| broker.id).collect()
    }
}

/// A broker and its disks.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Broker {
    /// Node id.
    pub id: i32,
    /// `broker.rack`
    pub rack: Option<String>,
    /// Whether it is down or not registered.
    pub is_fenced: bool,
    /// Empty if the broker did not report its disks.
    pub disks: Vec<Disk>,
}

impl Broker {
    /// Creates a broker whose disks are not known yet.
    pub fn new(id: i32, rack: Option<String>, is_fenced: bool) -> Broker {
        Broker { id, rack, is_fenced, disks: Vec::new() }
    }

    /// Returns whether the broker can accept replicas.
    fn accepts_replicas(&self) -> bool {
        !self.is_fenced && (self.disks.is_empty() || self.disks.iter().any(Disk::accepts_replicas))
    }

    /// Returns whether all of its log directories are cordoned.
    pub fn is_cordoned(&self) -> bool {
        !self.disks.is_empty() && !self.disks.iter().any(|disk| disk.is_open)
    }
}

/// A partition and its replicas, the preferred leader first.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionAssignment {
    /// The topic's name.
    pub topic: String,
    /// The partition's number.
    pub partition: i32,
    /// Node ids.
    pub replicas: Vec<i32>,
    /// The size of the largest replica.
    pub bytes: u64,
    /// Whether it has a leader, from which a new replica can copy.
    pub has_leader: bool,
    /// The number of replicas that are not in the ISR.
    pub out_of_sync: usize,
    /// Whether the plan must leave it as it is.
    is_pinned: bool,
}

impl PartitionAssignment {
    /// Creates an empty partition whose replicas are all in sync.
    pub fn new(topic: &str, partition: i32, replicas: &[i32]) -> PartitionAssignment {
        PartitionAssignment {
            topic: topic.to_owned(),
            partition,
            replicas: replicas.to_vec(),
            bytes: 0,
            has_leader: true,
            out_of_sync: 0,
            is_pinned: false,
        }
    }

    /// Sets the partition's leader (-1 for none) and ISR.
    #[must_use]
    pub fn with_state(self, leader: i32, isr: &[i32]) -> PartitionAssignment {
        let out_of_sync = self.replicas.iter().filter(|id| !isr.contains(id)).count();
        PartitionAssignment { has_leader: leader >= 0, out_of_sync, ..self }
    }

    /// Returns the replica list with `from` replaced by `to`, or `None` if that would span fewer brokers or
    /// racks.
    fn moved(&self, from: i32, to: i32, brokers: &[Broker]) -> Option<Vec<i32>> {
        if self.is_pinned || !self.replicas.contains(&from) || self.replicas.contains(&to) {
            return None;
        }
        let moved: Vec<i32> = self.replicas.iter().map(|id| if *id == from { to } else { *id }).collect();
        (racks(&moved, brokers).len() >= racks(&self.replicas, brokers).len()).then_some(moved)
    }
}

/// Returns the racks of `replicas`. The live brokers without a rack count as one rack.
fn racks<'a>(replicas: &[i32], brokers: &'a [Broker]) -> BTreeSet<Option<&'a str>> {
    let members = brokers.iter().filter(|broker| replicas.contains(&broker.id));
    members
        .filter(|broker| broker.rack.is_some() || !broker.is_fenced)
        .map(|broker| broker.rack.as_deref())
        .collect_btree()
}
