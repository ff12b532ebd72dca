#![doc = include_str!("../README.md")]
//!
//! ## Structure
//!
//! The simulator runs on one thread with a virtual clock, and the seed is its only source of randomness. A
//! seed that fails does so every time, on every machine.
//!
//! There are five simulations. The top-level modules simulate the metadata quorum alone. `cluster` simulates a
//! whole cluster on top of such a quorum, optionally with groups, transactions and other workloads. `registry` simulates the
//! schema registry over a model of its partition. `recovery` simulates a backup or a mirror, from a model of its source to the
//! released topics. `tables` simulates the commits of an Iceberg table.
//!
//! | Module | Contents |
//! |---|---|
//! | `plan` | the parameters drawn from a seed: nodes, fault types, sizes |
//! | `world` | the event loop |
//! | `host` | one node: disk, process, clocks |
//! | `queue` | scheduled events |
//! | `network` | loss, delay, duplication, partitions |
//! | `faults` | crashes, power loss, partitions, slow disks, voter changes and more |
//! | `machine`, `proposals` | the replicated state machine and its workload |
//! | `durable` | the state that would survive a power loss |
//! | `invariants/` | the invariants, one per file |
//! | `case` | a simulation kind and a seed, optionally reduced |
//! | `run` | running seeds and the corpus, the determinism check, shrinking |
//! | `cluster` | controllers, brokers, partitions and clients |
//! | `registry` | the nodes of a schema registry, and its clients |
//! | `recovery` | a source, the copier, and the destination's replicas |
//! | `tables` | a topic, a table's writers, and their store |
//! | `mutants` | injected bugs that the simulator must find |

// Not published: `pub` here means "for the rest of the simulator".
#![allow(unreachable_pub)]

pub mod case;
mod cluster;
mod durable;
mod faults;
mod host;
mod invariants;
mod machine;
pub mod mutants;
mod network;
mod operator;
mod plan;
mod proposals;
mod queue;
mod random;
mod recovery;
mod registry;
pub mod run;
mod tables;
mod trace;
mod words;
mod world;
