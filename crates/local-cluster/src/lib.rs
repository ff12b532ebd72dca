#![doc = include_str!("../README.md")]
//!
//! ## Inside
//!
//! | module | what it knows |
//! | --- | --- |
//! | `topology` | which nodes there are, and how the quorum is known to them |
//! | `ports` | free ports, and ports that are held |
//! | `temporary` | a directory that goes away with its owner, however that ends |
//! | `properties` | a node's configuration file |
//! | `process` | one process, whosever program: spawn, signals, its end |
//! | `node` | one node: its directory, its process, its log |
//! | `cluster` | all of them |
//! | `ask` | who leads what, asked over the wire |
//! | `spawner` | the thread that owns every process |

mod ask;
mod cluster;
mod node;
mod ports;
mod process;
mod properties;
mod spawner;
mod temporary;
mod topology;

pub use ask::{Leader, Partition, View, quorum_leader, view};
pub use cluster::Cluster;
pub use node::{Node, OPS_FILE};
pub use ports::{HeldPorts, free_ports};
pub use process::Process;
pub use spawner::OWNER;
pub use temporary::Temporary;
pub use topology::{Quorum, Role, Topology};
