//! The crate's integration tests. They are one executable, because each executable is linked separately.

mod hostile;
mod oracle;
mod round_trip;
mod support;
