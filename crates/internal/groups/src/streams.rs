//! Streams groups (KIP-1071): instances of a Kafka Streams application share the tasks of its topology.
//!
//! A [`StreamsGroup`] is a [`ModernGroup`] that assigns active, standby and warm-up tasks. Each [`Step`]
//! lists the internal topics to create; no tasks are assigned until they exist.
//!
//! ```text
//! heartbeat                   a member joins, heartbeats or leaves
//! assign_late                 the initial rebalance delay has ended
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
pub use kind::{AssignedSubtopology, Streams, TaskRole, Tasks};
pub use request::{StreamsConfig, check};
pub(crate) use step::owned;

/// A group of a Kafka Streams application (KIP-1071).
pub type StreamsGroup = ModernGroup<Streams>;
/// One atomic update of a streams group.
pub type Step = modern::Step<Streams>;
