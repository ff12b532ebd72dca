//! The replica's log: configuration, retention and replacement.

use ottla_config::TopicConfig;
use ottla_log::{Log, LogConfig};

use crate::{Host, Replica};

/// Builds the log configuration from a topic's configuration.
#[must_use]
pub fn log_config(config: &TopicConfig, producer_id_expiration_ms: i64) -> LogConfig {
    let size = |bytes: i32| u32::try_from(bytes).unwrap_or(0);
    LogConfig {
        segment_bytes: size(config.segment_bytes),
        segment_ms: config.max_segment_ms(),
        segment_jitter_ms: config.segment_jitter_ms,
        segment_index_bytes: size(config.segment_index_bytes),
        index_interval_bytes: size(config.index_interval_bytes),
        retention_ms: config.retention_ms,
        retention_bytes: config.retention_bytes,
        delete: config.cleanup.delete,
        compact: config.cleanup.compact,
        file_delete_delay_ms: config.file_delete_delay_ms,
        flush_messages: config.flush_messages,
        flush_ms: config.flush_ms,
        producer_id_expiration_ms,
    }
}

impl Replica {
    /// Runs `act`, which may delete old segments for retention or disk space, and propagates the new log
    /// start offset. Returns `None` if the replica is closed.
    pub fn maintain<R>(&mut self, host: &impl Host, act: impl FnOnce(&mut Log) -> R) -> Option<R> {
        self.apply_tiering(host);
        let done = act(self.log.as_mut()?);
        self.log_start_moved(host);
        if self.leader().is_some() {
            self.finish_truncation(host);
            self.repair_log_end(host);
            if self.is_own_flush_due {
                self.flush_own_appends(host);
            }
        }
        Some(done)
    }

    /// Replaces the log with a copy that has the same records, and returns the old log. The role and readers
    /// are unaffected.
    pub fn replace_log(&mut self, mut copy: Log) -> Option<Log> {
        let former = self.log.as_mut()?;
        copy.take_over_from(former);
        self.effects.wakes = true;
        self.log.replace(copy)
    }
}
