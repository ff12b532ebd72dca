//! The crate's integration tests. They are one executable, because each executable is linked separately.

mod answers_vs_broker;
mod as_people_write;
mod changes;
mod documented_support;
mod files_vs_jar;
mod jvm;
#[path = "../../examples/keys.rs"]
mod keys_doc;
mod plug_ins;
mod policy;
mod references;
mod status_doc;
mod table_vs_jar;
mod tiered_config;
mod tutorials;
