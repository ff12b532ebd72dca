//! Clusters of several nodes, Apache Kafka's or ours: their processes, what they say over the wire, and the book of what
//! they acknowledged.

pub mod bridge;
pub mod checker;
pub mod coordinators;
pub mod ledger;
pub mod nodes;
pub mod wire;
