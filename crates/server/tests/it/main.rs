//! The crate's integration tests. They are one executable, because each executable is linked separately.

mod before_move;
mod commands;
mod dashboards;
mod dev_for_programs;
mod failures;
mod features;
mod groups;
mod handbook;
mod local_cluster;
mod quorum;
mod secured;
mod support;
