//! The crate's integration tests. They are one executable, because each executable is linked separately.

mod cluster;
mod consumer_group;
