#![doc = include_str!("../README.md")]

#[macro_use]
pub mod stdio;

#[macro_use]
pub mod args;
pub mod config_file;
pub mod files;
pub mod runtime;
