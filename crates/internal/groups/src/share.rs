//! Share groups (KIP-932). Members consume the same partitions concurrently, so assignment needs no
//! revocation step.
//!
//! A [`ShareGroup`] is a [`ModernGroup`](crate::modern::ModernGroup) that assigns a partition only after the
//! share coordinator has initialized its state. Each [`Step`] lists the partitions to initialize.
//!
//! ```text
//! heartbeat                   a member joins, heartbeats or leaves
//! initialized_by              the result of InitializeShareGroupState
//! begin_at, begin_delete      an administrator resets or deletes share group offsets
//! topics_deleted              clean up after topic deletion
//! ```

mod admin;
mod assignor;
mod change;
mod group;
mod heartbeat;
mod request;
mod step;
#[cfg(test)]
mod tests;

pub use change::{Change, Share, StatePartitions, TopicState};
pub use group::{ShareConfig, ShareGroup};
pub use heartbeat::check;
pub use request::{ShareRequest, ShareResponse};
pub use step::{PartitionsToInitialize, Step};
