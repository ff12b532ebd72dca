//! Consumer groups (KIP-848): the coordinator computes the assignment, and members reconcile with each
//! heartbeat.
//!
//! A [`ConsumerGroup`] is a [`ModernGroup`](crate::modern::ModernGroup) with regex subscriptions, static
//! members, and members that use the classic protocol.
//!
//! ```text
//! heartbeat                   a member joins, heartbeats or leaves
//! unresolved, resolved        regex subscriptions, which the caller matches against topic names
//! ```

mod assignor;
mod change;
mod classic_member;
mod expression;
mod group;
mod heartbeat;
mod request;
mod step;
#[cfg(test)]
mod tests;

pub use assignor::{Assignor, Subscriber};
pub use change::{Change, Consumer, Current, MemberMetadata, Own, Resolved};
pub(crate) use classic_member::ClassicJoin;
pub use expression::{Resolve, VisibleTopics};
pub use group::ConsumerGroup;
pub(crate) use heartbeat::owned;
pub use request::{ConsumerConfig, MigrationPolicy, check};
pub use step::Step;
pub(crate) use step::new_member;

pub use crate::modern::{
    MemberState, PartitionEpochs, Partitions, RebalanceTimer, RequestError, Sender, Topic, Topics, topic_hash,
};
