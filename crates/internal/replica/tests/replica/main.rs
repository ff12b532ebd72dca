//! Tests of leader and follower replicas on real logs.

mod adoption;
mod durability;
mod effects;
mod end_gap;
mod import;
mod in_sync;
mod log_start;
mod partial_copy;
mod replication;
mod support;
