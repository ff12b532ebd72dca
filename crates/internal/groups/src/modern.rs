//! Logic shared by the group types with server-side assignment: consumer groups (KIP-848), share groups
//! (KIP-932) and streams groups (KIP-1071).
//!
//! A [`ModernGroup`] is modified only by [`Change`]s, one per record, so replay, new decisions and rollback
//! share one code path. The caller supplies topic metadata, time and the log. [`Kind`] defines what differs
//! between the types.
//!
//! ```text
//! apply            apply a record from the log
//! remove_member    remove a member that missed its session or rebalance timeout
//! roll_back        undo a step whose write failed
//! ```

mod assignment;
mod change;
mod commit;
mod group;
mod instance;
mod kind;
mod reconcile;
mod request;
mod step;
#[cfg(test)]
pub(crate) mod tests;
mod topics;

pub use assignment::OFFLOAD_FROM;
pub(crate) use assignment::{Assignment, Targets, Ticket};
pub use change::{Change, Current, MemberState, PartitionEpochs, Partitions, TargetEpoch};
pub(crate) use change::{collected, is_part, listed, plain};
pub(crate) use commit::Committer;
pub use group::ModernGroup;
pub(crate) use instance::LEAVE_GROUP_STATIC_MEMBER_EPOCH;
pub use kind::{GroupMetadata, Kind};
pub(crate) use reconcile::{Reconciler, UnknownMemberState};
pub(crate) use request::{LEAVE_GROUP_MEMBER_EPOCH, is_blank, reject};
pub use request::{RequestError, Sender};
pub use step::{RebalanceTimer, Step};
pub(crate) use step::{StepBuilder, is_within};
pub use topics::{Topic, Topics, topic_hash};
