//! Background log maintenance: retention, checkpoints and compaction (Kafka's `LogManager` and `LogCleaner`).

pub(crate) mod budget;
pub(crate) mod cleaner;
pub(crate) mod housekeeping;
pub(crate) mod throttler;
