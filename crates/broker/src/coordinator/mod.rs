//! The coordinators of this node: groups on its partitions of `__consumer_offsets`, transactions on those of
//! `__transaction_state`.
//!
//! Each partition that this node leads has a shard, a state machine that decides (`ottla-groups`, `ottla-transactions`), in a
//! keeper that joins it to its log (`ottla-coordinator`). This room has what both need of a process: locks, clock, timers,
//! loading, the way of an answer to whoever waits; and requests to other brokers ([`InterBrokerChannel`]). Another coordinator is another machine in a [`CoordinatorRuntime`].

mod clock;
mod context;
mod group_coordinator;
mod inter_broker;
mod loader;
mod member_connection;
#[cfg(test)]
mod memory;
mod metadata_image;
mod partition_writer;
mod runtime;
mod timer;
mod transaction_coordinator;
mod transaction_marker_writer;
mod txn_markers;

use ottla_metadata::Image;

pub(crate) use group_coordinator::{GroupCoordinator, GroupFuture};
pub(crate) use inter_broker::InterBrokerChannel;
pub(crate) use member_connection::MemberConnection;
pub(crate) use runtime::{CoordinatorRuntime, ResponseFuture};
pub(crate) use transaction_coordinator::{TransactionCoordinator, TransactionFuture};
pub(crate) use transaction_marker_writer::TransactionMarkerWriter;
pub(crate) use txn_markers::write as write_markers;

/// The partition of a coordinator's topic that an id belongs to. A topic that is there has as many partitions as it was made
/// with; one that is still to be made will have so many as are `configured`.
pub(crate) fn partition_for(image: &Image, topic: &str, id: &str, configured: i32) -> i32 {
    let count = image.topics.by_name(topic).map(|topic| topic.partitions.len() as i32);
    ottla_groups::partition_for(id, count.unwrap_or(configured))
}
