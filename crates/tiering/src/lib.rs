//! The decisions and metadata of Kafka's tiered storage, as state machines without I/O.
