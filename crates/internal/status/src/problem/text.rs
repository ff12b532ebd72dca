//! The problems as lines of English, for the command-line tools.

use std::fmt::{self, Display, Formatter};

use super::{AffectedPartitions, ProblemDetails, Unchecked};
use crate::report::{DamagedReplica, DiskLevel};

/// `1 topic`, `2 topics`
fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// `broker 1`, `brokers 1, 2`
fn listed(noun: &str, ids: &[i32]) -> String {
    let plural = if ids.len() == 1 { "" } else { "s" };
    format!("{noun}{plural} {}", ids.iter().map(i32::to_string).collect::<Vec<_>>().join(", "))
}

fn are(ids: &[i32]) -> &'static str {
    if ids.len() == 1 { "is" } else { "are" }
}

fn gigabytes(bytes: u64) -> String {
    format!("{:.1} GB", bytes as f64 / 1e9)
}

impl AffectedPartitions {
    fn described(&self, state: &str) -> String {
        let more = if self.count > self.examples.len() { ", ..." } else { "" };
        format!("{} {state}: {}{more}", counted(self.count, "partition"), self.examples.join(", "))
    }
}

impl Display for DamagedReplica {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let DamagedReplica { node, topic, partition, stuck_offset, awaited_brokers } = self;
        write!(f, "broker {node}: the replica of {topic}-{partition} is damaged")?;
        let Some(offset) = stuck_offset else { return f.write_str(", and is being repaired") };
        let remedy = match awaited_brokers.is_empty() {
            true => "restore the file".to_owned(),
            false => format!("start {}", listed("broker", awaited_brokers)),
        };
        write!(
            f,
            " at offset {offset}; {remedy}, or give up the records with ottla repair -t {topic} -p {partition}"
        )
    }
}

impl Display for ProblemDetails {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        use ProblemDetails as Kind;
        f.write_str(&match self {
            Kind::ClusterUnavailable { node, error } => format!("node {node} cannot query the cluster: {error}"),
            Kind::NoQuorum { error: Some(error), .. } => error.clone(),
            Kind::NoQuorum { down, .. } if down.is_empty() => "the metadata quorum has no leader".to_owned(),
            Kind::NoQuorum { down, .. } => format!(
                "{} {} unavailable: the metadata quorum has no majority, so metadata cannot be changed",
                listed("controller", down),
                are(down)
            ),
            Kind::VotersDown { nodes, spare } => {
                let left = match spare {
                    0 => "cannot tolerate another failure".to_owned(),
                    _ => format!("can tolerate {}", counted(*spare, "more failure")),
                };
                format!("{} {} unavailable: the metadata quorum {left}", listed("controller", nodes), are(nodes))
            }
            Kind::SharedAddress { nodes, address } => format!(
                "the brokers {nodes:?} all advertise {address}, so clients reach only one of them; give each its own advertised.listeners"
            ),
            Kind::BrokerDown { node, address, is_controller_up: true, is_fenced: true } => format!(
                "broker {node} ({address}) is fenced, but its controller runs; if it is no longer a broker, run kafka-cluster.sh unregister --id {node}"
            ),
            Kind::BrokerDown { node, address, is_fenced: true, .. } => format!("broker {node} ({address}) is fenced"),
            Kind::BrokerDown { node, address, .. } => format!("broker {node} ({address}) is not responding"),
            Kind::BrokerUnreachable { node, address, error } => {
                format!("broker {node} ({address}) runs, but cannot be reached from here: {error}")
            }
            Kind::ClientsRefused { node, error: text } | Kind::NodeNotice { node, text } => format!("broker {node}: {text}"),
            Kind::ReplicaDamaged { replica, stops_consumers: true } => format!("{replica}. Consumers stop there"),
            Kind::ReplicaDamaged { replica, .. } => replica.to_string(),
            Kind::MoreReplicasDamaged { node, count } => format!("broker {node}: further damaged replicas: {count}"),
            Kind::PartitionsOffline { partitions } => partitions.described("without a leader"),
            Kind::UnderMinIsr { partitions } => partitions.described("with an ISR smaller than min.insync.replicas"),
            Kind::UnderReplicated { partitions, .. } => partitions.described("under-replicated"),
            Kind::PartitionsMoving { partitions } => partitions.described("being reassigned"),
            Kind::MovingUnderMinIsr { partitions } => {
                partitions.described("being reassigned, with an ISR smaller than min.insync.replicas")
            }
            Kind::TierStoreFailing { nodes, store, error } => {
                format!("{} cannot use the store {store}: {error}", listed("broker", nodes))
            }
            Kind::TierMetadataLoading { nodes } => {
                format!("{} {} loading the metadata of tiered storage", listed("broker", nodes), are(nodes))
            }
            Kind::TierPartitionsFailing { partitions, error } => {
                format!("{}: {error}", partitions.described("with errors of tiered storage"))
            }
            Kind::TierUploadLag { partitions, lag_ms, .. } => {
                partitions.described(&format!("with uploads that have waited up to {} min", lag_ms / 60_000))
            }
            Kind::DiskSpace { node, disk } => {
                let (state, advice) = match disk.level {
                    DiskLevel::Ok => ("filling up", ""),
                    DiskLevel::Low => ("nearly full", ""),
                    DiskLevel::Full => ("full", "; delete topics, lower retention.ms, or enlarge the disk"),
                };
                let (free, total) = (gigabytes(disk.free_bytes), gigabytes(disk.total_bytes));
                format!("broker {node}: the disk of {} is {state}: {free} of {total} free{advice}", disk.dirs.join(", "))
            }
            Kind::DirectoryOffline { node, dir } => format!("broker {node}: the log directory {dir} is offline"),
            Kind::DirectoryStalled { node, dir } => {
                format!("broker {node}: the log directory {dir} is stalled: its disk is not responding")
            }
            Kind::GroupStuck { group, topic, partition, offset, .. } => {
                format!("group {group} is stuck at offset {offset} of {topic}-{partition}")
            }
            Kind::LagGrowing { group, records, .. } => format!("the lag of group {group} has grown to {records}"),
            Kind::MoreLagGrowing { groups } => format!("the lag of {} is growing", counted(*groups, "more group")),
            Kind::MixedVersions { versions } => format!("the nodes run the versions {}", versions.join(", ")),
        })
    }
}

impl Display for Unchecked {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        const NODE_STATE: &str = "the disks, listeners and damaged replicas of";
        f.write_str(&match self {
            Unchecked::Quorum => "the controllers, which needs Describe on the cluster".to_owned(),
            Unchecked::DeniedNodes { nodes } => {
                format!("{NODE_STATE} {}, which needs DescribeConfigs on the cluster", listed("node", nodes))
            }
            Unchecked::SilentNodes { nodes } => {
                format!("{NODE_STATE} {}, which did not respond", listed("node", nodes))
            }
            Unchecked::MinIsr { topics } => {
                format!(
                    "min.insync.replicas of {}, which needs DescribeConfigs there",
                    counted(*topics, "topic")
                )
            }
        })
    }
}
