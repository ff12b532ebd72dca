//! Tests of members in one process with real sockets and disks, and of the generated code.

#![allow(unreachable_pub)]

mod cluster;
mod digest;
mod failures;
mod generated;
mod members;
mod released;
mod services;
