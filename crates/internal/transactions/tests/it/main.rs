//! The crate's integration tests. They are one executable, because each executable is linked separately.

mod driver;
mod model;
mod steps;
