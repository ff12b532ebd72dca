//! The crate's integration tests. They are one executable, because each executable is linked separately.

mod acl_index;
mod apache_log;
mod controlled_shutdown;
mod imports;
mod kafka_bugs;
mod log_ends;
mod many_nodes;
mod new_disks;
mod older_releases;
mod random_walk;
mod security;
mod single_node;
mod snapshots;
mod support;
mod tokens;
mod transcripts;
