//! Tests of the controller and the loader on a mock quorum.

mod commits;
mod images;
mod support;
