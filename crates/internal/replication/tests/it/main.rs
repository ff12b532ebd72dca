//! The crate's integration tests. They are one executable, because each executable is linked separately.

mod backoff;
mod interleavings;
mod rest;
mod transcripts;
