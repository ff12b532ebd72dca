//! The cluster simulation: controllers, brokers and clients, on top of each node's Raft replica, logs and
//! simulated disk.
//!
//! | Module | Contents |
//! |---|---|
//! | `plan` | the parameters drawn from a seed: nodes, partitions, fault types |
//! | `world` | the event loop |
//! | `node` | one machine: disk, clocks, process |
//! | `outbox` | the outputs of a node's Raft replica |
//! | `controller` | a node's controller: its configuration and effects |
//! | `follow` | applying committed metadata to a node's partitions |
//! | `partition` | a broker's replica of a partition, and its delayed requests |
//! | `heartbeats` | registration, heartbeats, controlled shutdown, early fencing |
//! | `lifecycle` | ISR changes, fetching, checkpoints |
//! | `stalls` | stalled disks and their write queues |
//! | `serve` | request handling |
//! | `rpc` | the requests and responses between nodes and clients |
//! | `producers` | idempotent and `acks=1` producers |
//! | `pipelines` | new producers that pipeline their first batches |
//! | `coordinator`, `shards` | the coordinators on the partitions that a node leads |
//! | `txn_requests` | transaction verification and markers |
//! | `members` | members of classic consumer groups |
//! | `topics`, `consumers` | the groups' view of topics; members of KIP-848 and streams groups |
//! | `threads` | the heartbeats of streams group members |
//! | `shares`, `sharers` | share partitions; share group members |
//! | `connections` | group members' connections and disconnects |
//! | `principals` | clients that are subject to ACLs |
//! | `compact`, `flush` | log compaction and background flushes |
//! | `deletions` | retention and DeleteRecords |
//! | `worker`, `workers` | transactional consume-transform-produce workers |
//! | `reader` | a `read_committed` consumer of their output |
//! | `tier/` | tiered storage: the object store, the metadata topic and the brokers' tasks |
//! | `faults` | crashes, power loss, partitions, replaced disks, reassignments and more |
//! | `damage`, `segment_damage` | lost and damaged files |
//! | `repair` | the scrub, and the repair of damaged replicas |
//! | `summary` | the cluster's state in a failure message |
//! | `rules/` | the invariants, one per file |

mod compact;
mod connections;
mod consumers;
mod controller;
mod coordinator;
mod damage;
mod deletions;
mod faults;
mod flush;
mod follow;
mod heartbeats;
mod lifecycle;
mod members;
mod node;
mod outbox;
mod partition;
mod pipelines;
pub mod plan;
mod principals;
mod producers;
mod reader;
mod repair;
mod rpc;
mod rules;
mod segment_damage;
mod serve;
mod shards;
mod sharers;
mod shares;
mod stalls;
mod summary;
mod threads;
mod tier;
mod topics;
mod txn_requests;
mod worker;
mod workers;
pub mod world;

pub use controller::AnyConfig;
