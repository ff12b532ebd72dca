//! A whole cluster: controllers that decide, brokers that register, lead, follow and are fenced, producers that write
//! all the while. Under it the quorum, the logs and the disks of every node.
//!
//! | room | holds |
//! |---|---|
//! | `plan` | what a seed stands for: nodes, partitions, kinds of trouble |
//! | `world` | the events, one after the other |
//! | `node` | one machine: its disk, its clocks, the process on it |
//! | `outbox` | what a node's quorum tells and sends |
//! | `controller` | the controller of a node: its configuration, and where its records and answers go |
//! | `follow` | committed metadata: the image, and what it means for the partitions here |
//! | `partition` | a broker's replica of a partition, and who waits for it |
//! | `life` | registration, heartbeats, changes of in-sync replicas, fetching, the way out |
//! | `serve` | what a node is asked |
//! | `ask` | what nodes and clients ask of each other |
//! | `producers` | clients that write, each record once |
//! | `coordinator`, `seats` | coordinators of groups and transactions on the partitions that a node leads |
//! | `errands` | what nodes ask each other for transactions |
//! | `members` | members of classic consumer groups |
//! | `topics`, `consumers` | what groups see of topics; members of consumer groups of KIP-848, and of streams groups |
//! | `threads` | what the latter say |
//! | `shares`, `sharers` | partitions as share groups read them; their members |
//! | `connections` | those of members of any group, which they end |
//! | `people` | who reads and writes as access control lets him |
//! | `compact` | nodes compact their logs |
//! | `worker`, `workers` | read, write and commit in transactions |
//! | `reader` | reads what they have committed |
//! | `troubles` | kills, power cuts, partitions, empty disks, reassignments ... |
//! | `rules/` | what must hold, one file each |

mod ask;
mod compact;
mod connections;
mod consumers;
mod controller;
mod coordinator;
mod errands;
mod flush;
mod follow;
mod life;
mod members;
mod node;
mod outbox;
mod partition;
mod people;
pub mod plan;
mod producers;
mod reader;
mod rules;
mod seats;
mod serve;
mod sharers;
mod shares;
mod threads;
mod topics;
mod troubles;
mod worker;
mod workers;
pub mod world;
