//! Clusters of Apache Kafka or Ottla: their processes and disks, and wire requests to them.

pub mod mounted;
pub mod nodes;
pub mod rig;
pub mod topic;
pub mod wire;
