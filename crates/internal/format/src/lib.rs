#![doc = include_str!("../README.md")]

mod locks;
mod names;
mod plan;
mod write;

pub use locks::DirectoryLocks;
pub use names::{DirectoryNameError, check_directory_name};
pub use plan::{FormatPlan, Voters, own_voter};
pub use write::{FormatError, Formatted, format, format_on};
