//! A whole node in this process, spoken to over its sockets by a client that writes its own bytes.

mod batches;
mod compaction;
mod connections;
mod cut;
mod dead_letters;
mod entrance;
mod fetch;
mod figures;
mod full_disks;
mod garbage;
mod groups;
mod hostile;
mod moves;
mod offsets;
mod order;
mod producers;
mod quotas;
mod replicas;
mod restart;
mod sessions;
mod shares;
mod support;
mod topics;
mod transactions;
mod twice;
mod unsecured;
