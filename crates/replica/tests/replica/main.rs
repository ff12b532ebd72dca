//! A partition's replicas, led and followed on real logs.

mod durability;
mod effects;
mod in_sync;
mod replication;
mod support;
