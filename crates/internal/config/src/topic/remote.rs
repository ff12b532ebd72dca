//! The tiered storage settings of a topic, with the values that refer to other keys resolved.

use super::{Reader, TopicConfig};
use crate::error::ConfigError;

/// The tiered storage settings of a topic. In every limit, -1 means unlimited.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RemoteRules {
    /// `remote.storage.enable`
    pub enabled: bool,
    /// `remote.log.copy.disable`
    pub copy_disabled: bool,
    /// `remote.log.delete.on.disable`
    pub delete_on_disable: bool,
    /// `local.retention.ms`, or `retention.ms` if that is -2.
    pub local_retention_ms: i64,
    /// `local.retention.bytes`, or `retention.bytes` if that is -2.
    pub local_retention_bytes: i64,
    /// `remote.copy.lag.ms`, at most the local retention time.
    pub copy_lag_ms: i64,
    /// `remote.copy.lag.bytes`, at most the local retention size.
    pub copy_lag_bytes: i64,
}

impl TopicConfig {
    /// Returns the tiered storage settings, with the limits that follow others resolved.
    #[inline]
    #[must_use]
    pub fn remote(&self) -> RemoteRules {
        let local = |local: i64, total: i64| if local == -2 { total.max(-1) } else { local };
        let local_retention_ms = local(self.local_retention_ms, self.retention_ms);
        let local_retention_bytes = local(self.local_retention_bytes, self.retention_bytes);
        // A broker default can change after the topic was validated, so the bound is applied here too.
        let lag = |lag: i64, retention: i64| match lag {
            -1 => retention,
            lag if retention >= 0 => lag.min(retention),
            lag => lag,
        };
        RemoteRules {
            enabled: self.remote_storage,
            copy_disabled: self.remote_copy_disabled,
            delete_on_disable: self.remote_delete_on_disable,
            local_retention_ms,
            local_retention_bytes,
            copy_lag_ms: lag(self.remote_copy_lag_ms, local_retention_ms),
            copy_lag_bytes: lag(self.remote_copy_lag_bytes, local_retention_bytes),
        }
    }
}

impl RemoteRules {
    /// Returns whether `remote.copy.lag.*` allows the upload of a rolled segment whose newest record is `age_ms` old
    /// and which `following_bytes` of log follow. Either limit suffices. Nothing is delayed if there is no limit or
    /// the timestamp is in the future.
    #[must_use]
    pub fn is_copy_due(&self, age_ms: i64, following_bytes: u64) -> bool {
        let by_age = self.copy_lag_ms >= 0 && !(0..self.copy_lag_ms).contains(&age_ms);
        let by_size = u64::try_from(self.copy_lag_bytes).is_ok_and(|lag| following_bytes >= lag);
        by_age || by_size || (self.copy_lag_ms < 0 && self.copy_lag_bytes < 0)
    }

    /// Rejects a copy lag above the local retention.
    pub(super) fn check_copy_lag(&self, read: &Reader<'_>) -> Result<(), ConfigError> {
        for (unit, retention) in [("bytes", self.local_retention_bytes), ("ms", self.local_retention_ms)] {
            let key = format!("remote.copy.lag.{unit}");
            let lag = read.long(&key);
            if retention >= 0 && lag > retention {
                return Err(ConfigError::config(format!(
                    "Invalid value {lag} for configuration {key}: Value must not exceed local.retention.{unit} \
                     (effective value: {retention})"
                )));
            }
        }
        Ok(())
    }
}
