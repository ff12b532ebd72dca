//! Share groups (KIP-932) on this node: records that several members read together.
//!
//! Who leads a partition has it in memory as each group reads it ([`SharePartitionManager`]); what came of records is stored by the
//! share coordinator, on whichever node leads the partition of `__share_group_state` ([`Persister`], [`ShareCoordinator`]). What is
//! decided is decided in `ottla-share`.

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
pub(crate) use share_coordinator::{ShareCoordinator, delete_unneeded};
pub(crate) use share_partition::ShareFigures;
pub(crate) use share_partition_manager::{Said, SharePartitionManager};

use ottla_metadata::Image;

/// The feature that says whether share groups are served.
const SHARE_VERSION: &str = "share.version";

/// Whether the cluster serves share groups.
pub(crate) fn is_served(image: &Image) -> bool {
    image.features.level(SHARE_VERSION) >= 1
}

/// Whether its share groups have dead-letter queues (KIP-1191).
pub(crate) fn has_dead_letters(image: &Image) -> bool {
    image.features.level(SHARE_VERSION) >= 2
}
