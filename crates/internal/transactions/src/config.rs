//! The transaction coordinator's configuration.

/// Settings of the coordinator, with the defaults of Kafka 4.3.1.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// `transaction.max.timeout.ms`: the longest transaction timeout that InitProducerId may request.
    pub max_timeout_ms: i32,
    /// `transactional.id.expiration.ms`: an id without an open transaction expires after this long without a
    /// change.
    pub id_expiration_ms: i64,
    /// `transaction.abort.timed.out.transaction.cleanup.interval.ms`: how often to check for timed-out
    /// transactions.
    pub abort_check_interval_ms: i64,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`: how often to check for expired ids.
    pub expiration_check_interval_ms: i64,
    /// `transaction.two.phase.commit.enable`.
    pub two_phase_commit: bool,
    /// The finalized level of the `transaction.version` feature. Level 0 writes record values as version 0,
    /// and higher levels as version 1. From level 2 on, aborts by the coordinator use the epoch bump of
    /// KIP-890.
    pub transaction_version: i16,
    /// The longest that a reply waits for its records, whatever the transaction's own timeout; then the client gets
    /// COORDINATOR_NOT_AVAILABLE and tries again.
    pub write_timeout_ms: i64,
    /// The backoff before failed markers are resent.
    pub marker_retry_ms: i64,
}

impl Default for Config {
    fn default() -> Self {
        Config {
            max_timeout_ms: 900_000,
            id_expiration_ms: 7 * 24 * 60 * 60 * 1000,
            abort_check_interval_ms: 10_000,
            expiration_check_interval_ms: 3_600_000,
            two_phase_commit: false,
            transaction_version: 2,
            write_timeout_ms: i64::MAX,
            marker_retry_ms: 50,
        }
    }
}
