//! Hosts the group, transaction and share coordinators (Kafka's `CoordinatorRuntime`).
//!
//! Each partition of `__consumer_offsets`, `__transaction_state` or `__share_group_state` that this node leads has a
//! shard: a pure state machine (`ottla-groups`, `ottla-transactions`, `ottla-share`) that `ottla-coordinator` connects
//! to its log. This module adds the locks, clock, timers, loading, response delivery and requests to other brokers
//! ([`InterBrokerChannel`]). To add a coordinator, run another state machine in a [`CoordinatorRuntime`].

mod clock;
mod context;
mod group_coordinator;
mod inter_broker;
mod leadership;
mod loader;
mod member_connection;
#[cfg(test)]
mod memory;
mod metadata_image;
mod partition_writer;
mod regex_resolution;
mod runtime;
mod timer;
mod transaction_coordinator;
mod transaction_marker_writer;
mod txn_markers;

use ottla_metadata::Image;

pub(crate) use group_coordinator::{GroupCoordinator, GroupFuture};
pub(crate) use inter_broker::InterBrokerChannel;
pub(crate) use leadership::LeadershipCheck;
pub(crate) use member_connection::MemberConnection;
pub(crate) use runtime::{CoordinatorRuntime, ResponseFuture};
pub(crate) use transaction_coordinator::{TransactionCoordinator, TransactionFuture};
pub(crate) use transaction_marker_writer::TransactionMarkerWriter;
pub(crate) use txn_markers::write as write_markers;

/// Returns the partition of a coordinator's topic that owns `id`. Uses the topic's actual partition count, or
/// `configured` if the topic does not exist yet.
pub(crate) fn partition_for(image: &Image, topic: &str, id: &str, configured: i32) -> i32 {
    let count = image.topics.by_name(topic).map(|topic| topic.partitions.len() as i32);
    ottla_groups::partition_for(id, count.unwrap_or(configured))
}
