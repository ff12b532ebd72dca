#![doc = include_str!("../README.md")]
//!
//! ## Modules
//!
//! | Module | Contents |
//! | --- | --- |
//! | `topology` | the nodes of a cluster, their roles and the kind of quorum |
//! | `ports` | finding and reserving free ports |
//! | `temporary` | temporary directories that are cleaned up even after a crash |
//! | `properties` | generating a node's `server.properties` |
//! | `process` | starting, signalling and waiting for a child process |
//! | `node` | one node: its directory, process and server log |
//! | `cluster` | all nodes of a cluster |
//! | `query` | Metadata, DescribeQuorum and ApiVersions requests |
//! | `spawner` | the thread that is the parent of every process |

mod cluster;
mod node;
mod ports;
mod process;
mod properties;
mod query;
mod spawner;
mod temporary;
mod topology;

pub use cluster::Cluster;
pub use node::{Node, OPS_FILE};
pub use ports::{HeldPorts, free_ports};
pub use process::Process;
pub use query::{Leader, Partition, View, quorum_leader, view, wait_for_early_fencing};
pub use spawner::OWNER;
pub use temporary::Temporary;
pub use topology::{Quorum, Role, Topology};
