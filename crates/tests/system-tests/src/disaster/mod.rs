//! The workload, the checker and the drills of the tests of backup, restore and mirror. `it` and `chaos` share them.

pub mod check;
pub mod drill;
pub mod lab;
pub mod log;
pub mod workload;
