//! Streams groups (KIP-1071): instances of a Kafka Streams application share the tasks of its topology.
//!
//! A [`StreamsGroup`] is a [`ModernGroup`] whose members have tasks in a role, and whose topology needs topics: which
//! are to be created, a step says. Until they are there, nobody has anything to do.
//!
//! ```text
//! heartbeat                   a member joins, goes on or leaves
//! assign_late                 the time is over in which a new group waits for more members
//! ```

mod assignor;
mod describe;
mod endpoints;
mod heartbeat;
mod holders;
mod internal_topics;
mod kind;
mod offsets;
mod request;
mod roles;
mod step;
#[cfg(test)]
mod tests;
mod topology;

use crate::modern::{self, ModernGroup};
/// Its former name.
#[doc(hidden)]
pub use kind::AssignedSubtopology as Place;
pub use kind::{AssignedSubtopology, Streams, TaskRole, Tasks};
pub use request::{StreamsConfig, check};

/// A group of a Kafka Streams application (KIP-1071).
pub type StreamsGroup = ModernGroup<Streams>;
/// One step of a streams group.
pub type Step = modern::Step<Streams>;
