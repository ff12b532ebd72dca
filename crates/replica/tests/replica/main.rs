//! Tests of leader and follower replicas on real logs.

mod durability;
mod effects;
mod in_sync;
mod replication;
mod support;
