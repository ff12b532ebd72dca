//! Tests of a whole in-process node through its sockets, with a raw protocol client.

mod authentication;
mod batches;
#[cfg(target_os = "linux")]
mod cold;
mod compaction;
mod conditional_appends;
mod connections;
mod dead_letters;
mod delete_records;
mod duplicate_partitions;
mod fetch;
mod full_disks;
mod garbage;
mod groups;
mod hostile;
mod limits;
mod liveness;
mod lost_state;
mod metrics;
mod moves;
mod offsets;
mod opa;
mod order;
mod policies;
mod producers;
mod quotas;
mod reauthentication;
mod replicas;
mod restart;
mod sessions;
mod shares;
mod stored_security;
mod support;
mod topics;
mod transactions;
mod unsecured;
