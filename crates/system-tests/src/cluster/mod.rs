//! Multi-node clusters of Apache Kafka or Ottla: their processes, wire requests to them, and the ledger of
//! acknowledged records.

pub mod bridge;
pub mod checker;
pub mod coordinators;
pub mod ledger;
pub mod nodes;
pub mod rig;
pub mod wire;
