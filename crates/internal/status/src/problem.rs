//! The problems of a cluster, and their severity.
//!
//! A problem is a kind with parameters rather than a sentence, so that the console can word it in each language.

// The comments become descriptions in the OpenAPI document, so only fields that need an explanation have one.
#![allow(missing_docs)]

mod text;

use std::collections::BTreeSet;

use serde::Serialize;

use crate::report::{DamagedReplica, DiskLevel, NodeDisk};

/// The severity of a problem. With a critical one, clients' requests fail now.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum ProblemSeverity {
    Critical,
    Warning,
    Notice,
}

/// A problem of the cluster. New kinds may be added.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
pub struct ClusterProblem {
    pub severity: ProblemSeverity,
    pub details: ProblemDetails,
}

/// The kind and the parameters of a problem.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum ProblemDetails {
    /// This node cannot query the cluster.
    ClusterUnavailable { node: i32, error: String },
    /// The metadata quorum has no leader or no majority. `down` lists the voters that are known to be down.
    NoQuorum { voters: Vec<i32>, down: Vec<i32>, majority: usize, error: Option<String> },
    /// Brokers advertise the same address, so clients reach only one of them.
    SharedAddress { nodes: Vec<i32>, address: String },
    /// A listener of a running broker admits no client, or not this one.
    ClientsRefused { node: i32, error: String },
    /// A replica is damaged. With `stops_consumers` it is the leader's, and no replica has provided the damaged records.
    ReplicaDamaged { replica: DamagedReplica, stops_consumers: bool },
    /// A broker has further damaged replicas.
    MoreReplicasDamaged { node: i32, count: u64 },
    /// Partitions have no leader.
    PartitionsOffline { partitions: AffectedPartitions },
    /// Partitions have fewer in-sync replicas than `min.insync.replicas`.
    UnderMinIsr { partitions: AffectedPartitions },
    /// Partitions have replicas outside the ISR. Without `is_serving`, the user may not see whether reads and writes work.
    UnderReplicated { partitions: AffectedPartitions, is_serving: bool },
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
    /// A broker is fenced, or responds neither to this node nor to the controller. Its controller may still run.
    BrokerDown { node: i32, address: String, is_fenced: bool, is_controller_up: bool },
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
    /// A group with members has stayed at `offset` for at least `period_ms`, and the record there is `seconds` old.
    GroupStuck {
        group: String,
        topic: String,
        partition: i32,
        offset: i64,
        seconds: i64,
        period_ms: i64,
        is_committed: bool,
    },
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
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
pub struct AffectedPartitions {
    pub count: usize,
    /// The first three, as in `orders-0`.
    pub examples: Vec<String>,
    pub topic_count: usize,
    /// The first five topics.
    pub topics: Vec<String>,
    pub down_brokers: BTreeSet<i32>,
    /// The running brokers whose replica is offline, because it is damaged or its log directory has failed.
    pub failed_disk_brokers: BTreeSet<i32>,
    /// The other running brokers.
    pub lagging_brokers: BTreeSet<i32>,
}

/// What could not be checked. A problem may be hidden there.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Unchecked {
    /// The controllers, which needs DESCRIBE on the cluster.
    Quorum,
    /// The disks, listeners and damaged replicas of nodes, which needs DESCRIBE_CONFIGS on the cluster.
    DeniedNodes { nodes: Vec<i32> },
    /// The same, of running nodes that did not respond.
    SilentNodes { nodes: Vec<i32> },
    /// Whether topics accept writes, which needs DESCRIBE_CONFIGS on them.
    MinIsr { topics: usize },
}

impl ProblemDetails {
    /// Adds the severity.
    #[must_use]
    pub fn rated(self) -> ClusterProblem {
        use ProblemDetails as Kind;
        let severity = match &self {
            Kind::ClusterUnavailable { .. }
            | Kind::NoQuorum { .. }
            | Kind::SharedAddress { .. }
            | Kind::ReplicaDamaged { stops_consumers: true, .. }
            | Kind::PartitionsOffline { .. }
            | Kind::UnderMinIsr { .. }
            | Kind::MovingUnderMinIsr { .. }
            | Kind::DiskSpace { disk: NodeDisk { level: DiskLevel::Full, .. }, .. } => {
                ProblemSeverity::Critical
            }
            // An address that one machine cannot reach may still serve the clients.
            Kind::BrokerUnreachable { .. }
            | Kind::DiskSpace { .. }
            | Kind::GroupStuck { is_committed: false, .. }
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

/// The effects of one further failure. Partitions that are already unavailable are not counted again.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
pub struct FaultTolerance {
    /// One entry for each running broker and voter.
    pub nodes: Vec<FailureEffect>,
    /// One entry for each rack with a running broker.
    pub racks: Vec<FailureEffect>,
    /// The number of further voter failures that the quorum survives. Null if it has no majority now, or if the user may not describe it.
    pub spare_voters: Option<usize>,
    /// The running nodes whose rack is unknown, such as controller-only nodes. `racks` assumes that they survive.
    pub nodes_without_rack: Vec<i32>,
    /// The number of topics whose `min.insync.replicas` the user may not read. It is taken to be 1.
    pub topics_without_min_isr: usize,
}

/// The effect of the failure of a node or rack. The cluster survives it if there is none.
#[derive(Debug, Default, PartialEq, Serialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
pub struct FailureEffect {
    /// The node id or the rack.
    pub name: String,
    /// The partitions that would lose their last in-sync replica.
    pub offline: usize,
    /// The other partitions that would fall below `min.insync.replicas`.
    pub under_min_isr: usize,
    /// The first five topics of those partitions.
    pub topics: Vec<String>,
    /// Whether the metadata quorum would lose its majority.
    pub loses_quorum: bool,
}
