//! The state of a cluster from which its problems are derived. No I/O.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Deref;

use ottla_protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use ottla_status::report::{EndedRepair, MissingNode, NodeReport, TierReport};

use super::{Broker, Disk, View};

/// A snapshot of a cluster, as far as the client may describe it. It dereferences to its [`View`].
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Survey {
    /// The nodes and the quorum.
    pub view: View,
    /// The voters of the metadata quorum.
    pub voters: Voters,
    /// The topics and their partitions.
    pub metadata: Vec<MetadataResponseTopic>,
    /// The log directories of the brokers that responded.
    pub disks: Vec<Disk>,
    /// The report of each node.
    pub reports: BTreeMap<i32, Result<NodeReport, MissingNode>>,
    /// The reports of the brokers that have tiered storage.
    pub(super) tiers: BTreeMap<i32, TierReport>,
    /// `min.insync.replicas` by topic; `None` if the client may not read it.
    pub(super) min_isr: HashMap<String, Option<usize>>,
    /// The replicas that reassignments are adding, by topic and partition.
    pub(super) adding: HashMap<String, HashMap<i32, Vec<i32>>>,
    /// The brokers that are down, although the controller has not fenced them.
    pub(super) silent: BTreeSet<i32>,
    /// Whether the view's nodes are controllers, which know no partitions.
    pub(super) of_controllers: bool,
}

/// What is known about the voters of the metadata quorum.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Voters {
    /// The active controller.
    pub leader: Option<i32>,
    /// Their ids.
    pub ids: Vec<i32>,
    /// Those that are known to be unavailable.
    pub down: Vec<i32>,
    /// Whether the client may not describe the quorum, so that further voters may be down.
    pub is_hidden: bool,
}

impl Voters {
    /// Returns how many voters the quorum needs.
    pub fn majority(&self) -> usize {
        self.ids.len() / 2 + 1
    }

    /// Returns the voters that are not known to be down.
    pub fn up(&self) -> impl Iterator<Item = i32> {
        self.ids.iter().copied().filter(|id| !self.down.contains(id))
    }

    /// Returns how many more of those may fail, or `None` if no working quorum is known.
    pub fn spare(&self) -> Option<usize> {
        self.leader.and(self.up().count().checked_sub(self.majority()))
    }
}

/// The state of an unhealthy partition, most severe first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PartitionHealth {
    /// The partition has no leader and can be neither read nor written.
    Offline,
    /// The ISR is smaller than `min.insync.replicas`, so writes with `acks=all` fail.
    UnderMinIsr,
    /// The ISR is smaller than the replica set.
    UnderReplicated,
}

/// A partition, with the dead brokers that the controller has not yet removed taken into account.
pub(super) struct Partition<'a> {
    pub(super) topic: &'a str,
    pub(super) metadata: &'a MetadataResponsePartition,
    pub(super) has_leader: bool,
    pub(super) isr: Vec<i32>,
    /// `None` if the client may not read it.
    pub(super) min_isr: Option<usize>,
}

impl Partition<'_> {
    pub(super) fn health(&self) -> Option<PartitionHealth> {
        if !self.has_leader {
            Some(PartitionHealth::Offline)
        } else if Some(self.isr.len()) < self.min_isr {
            Some(PartitionHealth::UnderMinIsr)
        } else {
            (self.isr.len() < self.metadata.replica_nodes.len()).then_some(PartitionHealth::UnderReplicated)
        }
    }
}

impl Survey {
    /// Returns the topic, the index and the most severe problem of each unhealthy partition.
    pub fn troubles(&self) -> impl Iterator<Item = (&str, i32, PartitionHealth)> {
        self.each_partition().filter_map(|it| Some((it.topic, it.metadata.partition_index, it.health()?)))
    }

    /// Counts the partitions whose most severe problem is this one.
    pub fn count(&self, trouble: PartitionHealth) -> usize {
        self.troubles().filter(|(.., worst)| *worst == trouble).count()
    }

    /// Returns `up`, `fenced` (according to the controller) or `down` (unresponsive, but not fenced yet).
    pub fn state_of(&self, broker: &Broker) -> &'static str {
        match (broker.fenced, self.silent.contains(&broker.id)) {
            (false, _) => "up",
            (true, false) => "fenced",
            (true, true) => "down",
        }
    }

    /// Returns the reports of the nodes that have provided one.
    pub fn node_reports(&self) -> impl Iterator<Item = (i32, &NodeReport)> {
        self.reports.iter().filter_map(|(node, report)| Some((*node, report.as_ref().ok()?)))
    }

    /// Returns the last repairs of damaged replicas, the newest first.
    pub fn repairs(&self) -> Vec<&EndedRepair> {
        let mut all: Vec<_> = self.node_reports().flat_map(|(_, report)| &report.repairs).collect();
        all.sort_unstable_by(|a, b| b.cmp(a));
        all
    }

    /// Returns the brokers, of which a controller knows none.
    pub fn known_brokers(&self) -> &[Broker] {
        if self.of_controllers { &[] } else { &self.view.brokers }
    }

    pub(super) fn broker(&self, id: i32) -> Option<&Broker> {
        let brokers = self.known_brokers();
        brokers.binary_search_by_key(&id, |broker| broker.id).ok().map(|at| &brokers[at])
    }

    /// A replica on a broker that is no longer registered is down too.
    pub(super) fn is_up(&self, id: i32) -> bool {
        self.broker(id).is_some_and(|broker| !broker.fenced)
    }

    /// Returns whether the only replicas outside the ISR are healthy ones that a reassignment is adding.
    pub(super) fn is_only_moving(&self, partition: &Partition<'_>) -> bool {
        let Partition { topic, metadata, isr, .. } = partition;
        let adding = self.adding.get(*topic).and_then(|topic| topic.get(&metadata.partition_index));
        adding.is_some_and(|adding| {
            let mut behind = metadata.replica_nodes.iter().filter(|id| !isr.contains(id));
            metadata.offline_replicas.is_empty() && behind.all(|id| adding.contains(id) && self.is_up(*id))
        })
    }

    pub(super) fn each_partition(&self) -> impl Iterator<Item = Partition<'_>> {
        self.metadata.iter().flat_map(move |topic| {
            let name = topic.name.as_deref().unwrap_or_default();
            let min_isr = self.min_isr.get(name).copied().flatten();
            topic.partitions.iter().map(move |metadata| Partition {
                topic: name,
                metadata,
                has_leader: self.is_up(metadata.leader_id),
                isr: metadata.isr_nodes.iter().copied().filter(|id| self.is_up(*id)).collect(),
                // The leader caps it at the replication factor.
                min_isr: min_isr.map(|min_isr| min_isr.min(metadata.replica_nodes.len())),
            })
        })
    }
}

impl Deref for Survey {
    type Target = View;

    fn deref(&self) -> &View {
        &self.view
    }
}
