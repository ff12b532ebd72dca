//! Multi-node clusters of Apache Kafka or Ottla: their networks, and the ledger and checker of acknowledged records.

pub mod bridge;
pub mod checker;
pub mod coordinators;
pub mod ledger;

pub use ottla_basic_tests::cluster::{mounted, nodes, rig, topic, wire};
pub mod silence;
