//! The wall clock.

/// The broker calls it `wall_ms`, because its `now_ms` methods read a monotonic clock.
pub(crate) use ottla_records::clock::now_ms as wall_ms;
