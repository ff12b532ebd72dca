//! The rules that turn a survey into problems and a verdict. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use ottla_base::sort::StableSort;
use ottla_status::problem::{AffectedPartitions, ClusterProblem, ProblemDetails, ProblemSeverity, Unchecked};
use ottla_status::report::{DamagedReplica, DiskLevel, MissingReason, NodeReport};

use super::survey::Partition;
use super::{Broker, Disk, PartitionHealth, Survey};

/// The most topics of a problem, and damaged replicas of a broker, that are named.
const MAX_NAMED: usize = 5;
/// The most partitions of a problem that are named.
const MAX_EXAMPLES: usize = 3;

/// The health of a cluster. The discriminant is the exit status of `ottla health`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    /// All partitions are available and fully replicated.
    Healthy = 0,
    /// All partitions are available, but another failure may cause an outage.
    Degraded = 1,
    /// Something cannot be read or written.
    Down = 2,
    /// No node responds.
    Unreachable = 3,
}

impl Health {
    /// Returns the verdict on a cluster with these problems.
    pub fn of(problems: &[ClusterProblem]) -> Health {
        problems.iter().map(|problem| problem.severity.into()).max().unwrap_or(Health::Healthy)
    }

    /// Returns the name in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            Health::Healthy => "healthy",
            Health::Degraded => "degraded",
            Health::Down => "down",
            Health::Unreachable => "unreachable",
        }
    }
}

impl From<ProblemSeverity> for Health {
    fn from(severity: ProblemSeverity) -> Health {
        match severity {
            ProblemSeverity::Critical => Health::Down,
            ProblemSeverity::Warning => Health::Degraded,
            ProblemSeverity::Notice => Health::Healthy,
        }
    }
}

impl Survey {
    /// Returns the severity of the worst problem. It does not cover what is [unchecked](Survey::unchecked).
    pub fn health(&self) -> Health {
        Health::of(&self.findings())
    }

    /// Returns one message per problem, most severe first.
    pub fn problems(&self) -> Vec<(Health, String)> {
        self.findings().into_iter().map(|it| (it.severity.into(), it.details.to_string())).collect()
    }

    /// Returns the problems with their parameters, worst first. Within a severity, causes come before their effects.
    pub fn findings(&self) -> Vec<ClusterProblem> {
        let (mut all, voters) = (Vec::new(), &self.voters);
        if self.no_quorum.is_some() || (self.quorum.is_some() && voters.spare().is_none()) {
            let (down, error) = (voters.down.clone(), self.no_quorum.clone());
            all.push(ProblemDetails::NoQuorum {
                voters: voters.ids.clone(),
                down,
                majority: voters.majority(),
                error,
            });
        }
        all.extend(self.shared_addresses());
        all.extend(self.known_brokers().iter().filter_map(|broker| self.of_broker(broker)));
        if let Some(spare) = voters.spare().filter(|_| !voters.down.is_empty() && !voters.is_hidden) {
            all.push(ProblemDetails::VotersDown { nodes: voters.down.clone(), spare });
        }
        all.extend(self.node_reports().flat_map(|(node, report)| self.of_report(node, report)));
        let is_unreported = |disk: &&Disk| !matches!(self.reports.get(&disk.broker), Some(Ok(_)));
        all.extend(self.disks.iter().filter(is_unreported).filter_map(Disk::problem));
        all.extend(self.of_partitions());
        all.extend(super::tier::problems(self));
        let mut all: Vec<ClusterProblem> = all.into_iter().map(ProblemDetails::rated).collect();
        all.stable_sort_by_key(|problem| problem.severity);
        all
    }

    /// Returns what the client could not see. Topics that it may not describe are left out as well, and cannot be counted.
    pub fn unchecked(&self) -> Vec<Unchecked> {
        let nodes = |reason: MissingReason| {
            let missing = self.reports.values().filter_map(|report| report.as_ref().err());
            let running = missing.filter(|it| it.reason == reason && self.is_up(it.node));
            Some(running.map(|it| it.node).collect::<Vec<_>>()).filter(|nodes| !nodes.is_empty())
        };
        let topics = self.topics_without_min_isr();
        let all = [
            self.voters.is_hidden.then_some(Unchecked::Quorum),
            nodes(MissingReason::Denied).map(|nodes| Unchecked::DeniedNodes { nodes }),
            nodes(MissingReason::Unreachable).map(|nodes| Unchecked::SilentNodes { nodes }),
            (topics > 0).then_some(Unchecked::MinIsr { topics }),
        ];
        all.into_iter().flatten().collect()
    }

    pub(super) fn topics_without_min_isr(&self) -> usize {
        self.min_isr.values().filter(|value| value.is_none()).count()
    }

    fn shared_addresses(&self) -> impl Iterator<Item = ProblemDetails> {
        let mut by_address: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
        for broker in self.known_brokers().iter().filter(|broker| !broker.fenced) {
            by_address.entry(&broker.address).or_default().push(broker.id);
        }
        let shared = by_address.into_iter().filter(|(_, nodes)| nodes.len() > 1);
        shared.map(|(address, nodes)| ProblemDetails::SharedAddress { nodes, address: address.to_owned() })
    }

    fn of_broker(&self, broker: &Broker) -> Option<ProblemDetails> {
        let (node, address) = (broker.id, broker.address.clone());
        if broker.fenced {
            let is_fenced = !self.silent.contains(&node);
            let is_controller_up = self.quorum.is_some()
                && self.voters.leader.is_some()
                && self.voters.up().any(|id| id == node);
            return Some(ProblemDetails::BrokerDown { node, address, is_fenced, is_controller_up });
        }
        let missing = self.reports.get(&node)?.as_ref().err()?;
        let error = missing.detail.clone();
        match missing.reason {
            MissingReason::Unreachable => Some(ProblemDetails::BrokerUnreachable { node, address, error }),
            MissingReason::Refused => Some(ProblemDetails::ClientsRefused { node, error }),
            MissingReason::Denied | MissingReason::Unsupported => None,
        }
    }

    fn of_report(&self, node: i32, report: &NodeReport) -> Vec<ProblemDetails> {
        let offline =
            report.offline_dirs.iter().cloned().map(|dir| ProblemDetails::DirectoryOffline { node, dir });
        let stalled =
            report.stalled_dirs.iter().cloned().map(|dir| ProblemDetails::DirectoryStalled { node, dir });
        let short = report.disks.iter().filter(|disk| disk.level != DiskLevel::Ok).cloned();
        let disks = short.map(|disk| ProblemDetails::DiskSpace { node, disk });
        let refusals =
            report.refusals.iter().cloned().map(|error| ProblemDetails::ClientsRefused { node, error });
        let mut damaged: Vec<_> =
            report.damaged.iter().map(|replica| (self.stops_consumers(replica), replica)).collect();
        damaged.stable_sort_by_key(|(stops_consumers, _)| !stops_consumers);
        damaged.truncate(MAX_NAMED);
        let count =
            report.scrub.map_or(0, |scrub| scrub.damaged_replicas).saturating_sub(damaged.len() as u64);
        let damaged = damaged
            .into_iter()
            .map(|(stops_consumers, replica)| ProblemDetails::ReplicaDamaged {
                replica: replica.clone(),
                stops_consumers,
            })
            .chain((count > 0).then_some(ProblemDetails::MoreReplicasDamaged { node, count }));
        offline.chain(stalled).chain(disks).chain(refusals).chain(damaged).collect()
    }

    /// A damaged replica that leads leaves no trace in the metadata.
    fn stops_consumers(&self, replica: &DamagedReplica) -> bool {
        let topic = self.metadata.binary_search_by_key(&Some(&*replica.topic), |topic| topic.name.as_deref());
        let mut partitions = topic.iter().flat_map(|at| &self.metadata[*at].partitions);
        replica.stuck_offset.is_some()
            && partitions.any(|it| it.partition_index == replica.partition && it.leader_id == replica.node)
    }

    /// Returns whether a partition that has a leader and enough replicas is known to serve reads and writes.
    fn is_serving(&self, partition: &Partition<'_>) -> bool {
        let is_whole = match self.reports.get(&partition.metadata.leader_id) {
            Some(Ok(report)) => report.scrub.is_none_or(|scrub| scrub.damaged_replicas == 0),
            Some(Err(missing)) if missing.reason == MissingReason::Unsupported => true,
            // The leader may have the same damage as an offline replica.
            _ => partition.metadata.offline_replicas.iter().all(|id| !self.is_up(*id)),
        };
        is_whole && partition.min_isr.is_some()
    }

    /// Counts each partition under its worst problem only.
    fn of_partitions(&self) -> impl Iterator<Item = ProblemDetails> + use<> {
        let mut all: [Vec<Partition<'_>>; 5] = Default::default();
        let [offline, under_min_isr, blocked, under_replicated, moving] = &mut all;
        for partition in self.each_partition() {
            let Some(health) = partition.health() else { continue };
            match (health, self.is_only_moving(&partition)) {
                (PartitionHealth::Offline, _) => offline.push(partition),
                (PartitionHealth::UnderMinIsr, false) => under_min_isr.push(partition),
                (PartitionHealth::UnderMinIsr, true) => blocked.push(partition),
                (PartitionHealth::UnderReplicated, false) => under_replicated.push(partition),
                (PartitionHealth::UnderReplicated, true) => moving.push(partition),
            }
        }
        let is_serving = under_replicated.iter().all(|partition| self.is_serving(partition));
        let [offline, under_min_isr, blocked, under_replicated, moving] = all.map(|it| self.affected(&it));
        let problems = [
            offline.map(|partitions| ProblemDetails::PartitionsOffline { partitions }),
            under_min_isr.map(|partitions| ProblemDetails::UnderMinIsr { partitions }),
            blocked.map(|partitions| ProblemDetails::MovingUnderMinIsr { partitions }),
            under_replicated.map(|partitions| ProblemDetails::UnderReplicated { partitions, is_serving }),
            moving.map(|partitions| ProblemDetails::PartitionsMoving { partitions }),
        ];
        problems.into_iter().flatten()
    }

    fn affected(&self, partitions: &[Partition<'_>]) -> Option<AffectedPartitions> {
        let mut affected = named(partitions.iter().map(|it| (it.topic, it.metadata.partition_index)));
        for partition in partitions {
            for id in &partition.metadata.replica_nodes {
                if !self.is_up(*id) {
                    affected.down_brokers.insert(*id);
                } else if partition.metadata.offline_replicas.contains(id) {
                    affected.failed_disk_brokers.insert(*id);
                } else if !partition.isr.contains(id) {
                    affected.lagging_brokers.insert(*id);
                }
            }
        }
        (affected.count > 0).then_some(affected)
    }
}

/// Counts partitions, and names the first ones.
pub(super) fn named<'a>(partitions: impl Iterator<Item = (&'a str, i32)>) -> AffectedPartitions {
    let (mut affected, mut topics) = (AffectedPartitions::default(), BTreeSet::new());
    for (topic, index) in partitions {
        affected.count += 1;
        topics.insert(topic);
        if affected.examples.len() < MAX_EXAMPLES {
            affected.examples.push(format!("{topic}-{index}"));
        }
    }
    affected.topic_count = topics.len();
    affected.topics = first_topics(topics);
    affected
}

/// Returns the first names, with internal topics last.
pub(super) fn first_topics(topics: BTreeSet<&str>) -> Vec<String> {
    let (internal, own): (Vec<&str>, Vec<&str>) = topics.into_iter().partition(|name| name.starts_with("__"));
    own.into_iter().chain(internal).take(MAX_NAMED).map(str::to_owned).collect()
}
