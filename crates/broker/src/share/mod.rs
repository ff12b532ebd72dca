//! Share groups (KIP-932): several members consume the same partitions cooperatively.
//!
//! A partition's leader keeps each group's delivery state in memory ([`SharePartitionManager`]). The share
//! coordinator, which is the leader of a `__share_group_state` partition, persists it ([`Persister`],
//! [`ShareCoordinator`]). The state machines are in `ottla-share`.

mod connection;
mod dead_letters;
mod delayed_share_fetch;
mod group_config;
mod letter_batches;
mod originals;
mod persister;
mod reset;
mod response;
mod share_coordinator;
mod share_partition;
mod share_partition_manager;
mod wire;

pub(crate) use connection::ShareConnection;
pub(crate) use dead_letters::DeadLetterQueues;
pub(crate) use delayed_share_fetch::{DelayedShareFetch, ShareFetchParams};
pub(crate) use persister::Persister;
pub(crate) use response::leader_of;
pub(crate) use share_coordinator::{ShareCoordinator, prune_state_topic};
pub(crate) use share_partition::SharePartitionStats;
pub(crate) use share_partition_manager::{PartitionAcks, SharePartitionManager};

use ottla_metadata::Image;

/// The feature that enables share groups.
const SHARE_VERSION: &str = "share.version";

/// Returns whether share groups are enabled in the cluster.
pub(crate) fn is_served(image: &Image) -> bool {
    image.features.level(SHARE_VERSION) >= 1
}

/// Returns whether share groups support dead-letter queues (KIP-1191).
pub(crate) fn has_dead_letters(image: &Image) -> bool {
    image.features.level(SHARE_VERSION) >= 2
}
