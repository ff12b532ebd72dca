//! The rules that turn the cluster's state into problems. No I/O.
//!
//! A problem is a kind with parameters rather than a sentence, so that the console can word it in each language.

use std::collections::BTreeSet;

use ottla_base::sort::{CollectBTree, StableSort};
use ottla_status::report::{DiskLevel, NodeDisk, NodeReport};
use serde::Serialize;

use super::facts::{Facts, PartitionFacts};
use crate::node_report::MissingReason;
use crate::offset_metrics::{GroupLag, LagGrowth};

/// The most topics, groups or notices of one node that are named.
pub(super) const MAX_NAMED: usize = 5;
/// A disk that fills within this time is reported before it is low.
const FILLING_SECONDS: u64 = 6 * 3_600;

/// The severity of a problem. With a critical one, clients' requests fail now.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub(super) enum ProblemSeverity {
    Critical,
    Warning,
    Notice,
}

/// A problem of the cluster. New kinds may be added.
#[derive(Debug, PartialEq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct ClusterProblem {
    pub(super) severity: ProblemSeverity,
    pub(super) details: ProblemDetails,
}

/// The kind and the parameters of a problem.
#[derive(Debug, PartialEq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "kind", rename_all = "snake_case")]
pub(super) enum ProblemDetails {
    /// This node cannot query the cluster.
    ClusterUnavailable { node: i32, error: String },
    /// The metadata quorum has no leader. `down` lists the voters that are known to be down.
    NoQuorum { voters: Vec<i32>, down: Vec<i32>, majority: usize },
    /// Partitions have no leader.
    PartitionsOffline { partitions: AffectedPartitions },
    /// Partitions have fewer in-sync replicas than `min.insync.replicas`.
    UnderMinIsr { partitions: AffectedPartitions },
    /// Partitions have replicas outside the ISR.
    UnderReplicated { partitions: AffectedPartitions },
    /// Partitions are being reassigned, and only their new replicas are outside the ISR.
    PartitionsMoving { partitions: AffectedPartitions },
    /// Moving partitions reject `acks=all`: `min.insync.replicas` exceeds their replication factor, and the cap on it
    /// counts the new replicas.
    MovingUnderMinIsr { partitions: AffectedPartitions },
    /// Brokers cannot use the store of tiered storage. `store` and `error` are those of the first.
    TierStoreFailing { nodes: Vec<i32>, store: String, error: String },
    /// Brokers lead tiered partitions, but have not caught up with `__remote_log_metadata`.
    TierMetadataLoading { nodes: Vec<i32> },
    /// Tiered partitions have errors although the store works. `error` is that of the first.
    TierPartitionsFailing { partitions: AffectedPartitions, error: String },
    /// Segments have waited more than 15 minutes for their upload, the oldest for `lag_ms`.
    TierUploadLag { partitions: AffectedPartitions, lag_bytes: u64, lag_ms: i64 },
    /// A broker is fenced, or responds neither to this node nor to the controller.
    BrokerDown { node: i32, address: String, is_fenced: bool },
    /// This node cannot reach a broker that is not known to be down.
    BrokerUnreachable { node: i32, address: String, error: String },
    /// Voters are unavailable, and `spare` more may fail.
    VotersDown { nodes: Vec<i32>, spare: usize },
    /// A disk is full, low or filling quickly.
    DiskSpace { node: i32, disk: NodeDisk },
    /// A log directory has failed.
    DirectoryOffline { node: i32, dir: String },
    /// A log directory's disk is not responding.
    DirectoryStalled { node: i32, dir: String },
    /// A group's lag has grown by `growth` records in `period_ms`.
    LagGrowing { group: String, records: i64, seconds: i64, growth: i64, period_ms: i64, has_members: bool },
    /// The lag of further groups is growing too.
    MoreLagGrowing { groups: usize },
    /// Another warning of a node, in English.
    NodeNotice { node: i32, text: String },
    /// The nodes run different versions of Ottla.
    MixedVersions { versions: Vec<String> },
}

/// The partitions that have one problem, and the brokers whose replicas of them are out of sync.
#[derive(Debug, Default, PartialEq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct AffectedPartitions {
    pub(super) count: usize,
    pub(super) topic_count: usize,
    /// The first five topics.
    pub(super) topics: Vec<String>,
    pub(super) down_brokers: BTreeSet<i32>,
    /// The running brokers whose replica is in an offline log directory.
    pub(super) failed_disk_brokers: BTreeSet<i32>,
    /// The other running brokers.
    pub(super) lagging_brokers: BTreeSet<i32>,
}

impl AffectedPartitions {
    fn of<'a>(
        facts: &Facts,
        partitions: impl Iterator<Item = PartitionFacts<'a>>,
    ) -> Option<AffectedPartitions> {
        let (mut affected, mut topics) = (AffectedPartitions::default(), BTreeSet::new());
        for partition in partitions {
            affected.count += 1;
            topics.insert(partition.topic);
            for id in &partition.metadata.replica_nodes {
                if !facts.is_up(*id) {
                    affected.down_brokers.insert(*id);
                } else if partition.metadata.offline_replicas.contains(id) {
                    affected.failed_disk_brokers.insert(*id);
                } else if !partition.isr.contains(id) {
                    affected.lagging_brokers.insert(*id);
                }
            }
        }
        (affected.topic_count, affected.topics) = (topics.len(), first_topics(topics));
        (affected.count > 0).then_some(affected)
    }
}

/// Returns the first names, with internal topics last.
pub(super) fn first_topics(topics: BTreeSet<&str>) -> Vec<String> {
    let (internal, own): (Vec<&str>, Vec<&str>) = topics.into_iter().partition(|name| name.starts_with("__"));
    own.into_iter().chain(internal).take(MAX_NAMED).map(str::to_owned).collect()
}

impl ProblemDetails {
    pub(super) fn rated(self) -> ClusterProblem {
        use ProblemDetails as Kind;
        let severity = match &self {
            Kind::ClusterUnavailable { .. }
            | Kind::NoQuorum { .. }
            | Kind::PartitionsOffline { .. }
            | Kind::UnderMinIsr { .. }
            | Kind::MovingUnderMinIsr { .. }
            | Kind::DiskSpace { disk: NodeDisk { level: DiskLevel::Full, .. }, .. } => {
                ProblemSeverity::Critical
            }
            Kind::DiskSpace { disk: NodeDisk { level: DiskLevel::Ok, .. }, .. }
            | Kind::LagGrowing { has_members: false, .. }
            | Kind::MoreLagGrowing { .. }
            | Kind::PartitionsMoving { .. }
            | Kind::NodeNotice { .. }
            | Kind::MixedVersions { .. } => ProblemSeverity::Notice,
            _ => ProblemSeverity::Warning,
        };
        ClusterProblem { severity, details: self }
    }
}

/// Returns the problems, worst first. Within a severity, causes come before their effects.
pub(super) fn find(facts: &Facts, growing: Vec<(&str, GroupLag, LagGrowth)>) -> Vec<ClusterProblem> {
    let (mut all, quorum) = (Vec::new(), &facts.quorum);
    if quorum.spare().is_none() {
        let (voters, down) = (quorum.voters.clone(), quorum.down.clone());
        all.push(ProblemDetails::NoQuorum { voters, down, majority: quorum.majority() });
    }
    all.extend(of_brokers(facts));
    if let Some(spare) = quorum.spare().filter(|_| !quorum.down.is_empty()) {
        all.push(ProblemDetails::VotersDown { nodes: quorum.down.clone(), spare });
    }
    let reports = || facts.reports.iter().filter_map(|(node, report)| Some((*node, report.as_ref().ok()?)));
    all.extend(reports().flat_map(|(node, report)| of_node(node, report)));
    all.extend(of_partitions(facts));
    all.extend(super::tier::problems(facts));
    all.extend(of_groups(growing));
    let versions: BTreeSet<String> = reports().map(|(_, report)| report.version.clone()).collect_btree();
    if versions.len() > 1 {
        all.push(ProblemDetails::MixedVersions { versions: versions.into_iter().collect() });
    }
    let mut all: Vec<ClusterProblem> = all.into_iter().map(ProblemDetails::rated).collect();
    all.stable_sort_by_key(|problem| problem.severity);
    all
}

fn of_brokers(facts: &Facts) -> impl Iterator<Item = ProblemDetails> {
    facts.brokers.iter().filter_map(|(&node, broker)| {
        let address = broker.address.clone();
        if broker.is_down {
            return Some(ProblemDetails::BrokerDown { node, address, is_fenced: broker.is_fenced });
        }
        let missing = facts.reports.get(&node)?.as_ref().err()?;
        (missing.reason == MissingReason::Unreachable).then(|| ProblemDetails::BrokerUnreachable {
            node,
            address,
            error: missing.detail.clone(),
        })
    })
}

fn of_node(node: i32, report: &NodeReport) -> Vec<ProblemDetails> {
    let is_short = |disk: &&NodeDisk| {
        disk.level != DiskLevel::Ok || disk.full_in_seconds.is_some_and(|seconds| seconds < FILLING_SECONDS)
    };
    let offline =
        report.offline_dirs.iter().cloned().map(|dir| ProblemDetails::DirectoryOffline { node, dir });
    let stalled =
        report.stalled_dirs.iter().cloned().map(|dir| ProblemDetails::DirectoryStalled { node, dir });
    let disks =
        report.disks.iter().filter(is_short).cloned().map(|disk| ProblemDetails::DiskSpace { node, disk });
    let notices = report.obstacles.iter().chain(&report.other_notices).take(MAX_NAMED).cloned();
    let notices = notices.map(|text| ProblemDetails::NodeNotice { node, text });
    offline.chain(stalled).chain(disks).chain(notices).collect()
}

/// Counts each partition under its worst problem only.
fn of_partitions(facts: &Facts) -> impl Iterator<Item = ProblemDetails> + use<> {
    let mut all: [Vec<PartitionFacts<'_>>; 5] = Default::default();
    let [offline, under_min_isr, blocked, under_replicated, moving] = &mut all;
    for partition in facts.partitions() {
        let in_sync = partition.isr.len();
        match (in_sync < partition.min_isr, facts.is_only_moving(&partition)) {
            _ if !partition.has_leader => offline.push(partition),
            _ if in_sync >= partition.metadata.replica_nodes.len() => {}
            (true, false) => under_min_isr.push(partition),
            (true, true) => blocked.push(partition),
            (false, false) => under_replicated.push(partition),
            (false, true) => moving.push(partition),
        }
    }
    let [offline, under_min_isr, blocked, under_replicated, moving] =
        all.map(|partitions| AffectedPartitions::of(facts, partitions.into_iter()));
    let problems = [
        offline.map(|partitions| ProblemDetails::PartitionsOffline { partitions }),
        under_min_isr.map(|partitions| ProblemDetails::UnderMinIsr { partitions }),
        blocked.map(|partitions| ProblemDetails::MovingUnderMinIsr { partitions }),
        under_replicated.map(|partitions| ProblemDetails::UnderReplicated { partitions }),
        moving.map(|partitions| ProblemDetails::PartitionsMoving { partitions }),
    ];
    problems.into_iter().flatten()
}

fn of_groups(mut growing: Vec<(&str, GroupLag, LagGrowth)>) -> Vec<ProblemDetails> {
    growing.stable_sort_by_key(|(_, lag, _)| (lag.members == Some(0), std::cmp::Reverse(lag.seconds)));
    let more = growing.len().saturating_sub(MAX_NAMED);
    let named = growing.into_iter().take(MAX_NAMED).map(|(group, lag, growth)| ProblemDetails::LagGrowing {
        group: group.to_owned(),
        records: lag.records,
        seconds: lag.seconds,
        growth: growth.records,
        period_ms: growth.period_ms,
        has_members: lag.members != Some(0),
    });
    named.chain((more > 0).then_some(ProblemDetails::MoreLagGrowing { groups: more })).collect()
}
