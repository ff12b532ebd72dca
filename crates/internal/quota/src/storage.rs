//! Decides from the free space of all volumes in the cluster whether producers may write, like Strimzi's quota plug-in.
//! The caller describes the volumes and passes in the current time.

use std::collections::BTreeMap;

use ottla_config::node::plugins::{StorageCheck, VolumeLimit};

/// The most low volumes that are remembered. One is enough to stop producers.
const MAX_LOW_VOLUMES: usize = 10_000;

/// A log directory of a broker, with the space of its file system.
#[derive(Debug, Clone)]
pub struct Volume {
    place: (i32, String),
    total_bytes: u64,
    available_bytes: u64,
}

impl Volume {
    /// Creates a volume from a DescribeLogDirs result. Returns `None` if its space is unknown, as for an offline directory.
    pub fn new(broker: i32, log_dir: String, total_bytes: i64, available_bytes: i64) -> Option<Volume> {
        let (total_bytes, available_bytes) = (total_bytes.try_into().ok()?, available_bytes.try_into().ok()?);
        Some(Volume { place: (broker, log_dir), total_bytes, available_bytes })
    }

    fn is_low(&self, limit: VolumeLimit) -> bool {
        match limit {
            VolumeLimit::Bytes(bytes) => self.available_bytes <= bytes,
            VolumeLimit::Ratio(ratio) => {
                self.available_bytes as f64 / self.total_bytes.max(1) as f64 <= ratio
            }
        }
    }
}

/// The factor for the produce quota, and its reason.
#[derive(Debug, Clone, PartialEq)]
pub struct ThrottleFactor {
    /// From 0, which stops producers, to 1.
    pub value: f64,
    /// Whether this is the fallback factor, because no check has succeeded recently.
    pub is_fallback: bool,
    /// Describes the restriction and its cause; `None` if the factor is 1.
    pub notice: Option<String>,
}

impl Default for ThrottleFactor {
    fn default() -> ThrottleFactor {
        ThrottleFactor { value: 1.0, is_fallback: false, notice: None }
    }
}

/// The results of the recent storage checks.
#[derive(Debug)]
pub struct StorageThrottle {
    limit: VolumeLimit,
    fallback_factor: f64,
    validity_ms: i64,
    /// The low volumes by broker and log directory, with the time when each was last seen.
    low: BTreeMap<(i32, String), i64>,
    /// The time of the last check with a definite result.
    decided_ms: i64,
}

impl StorageThrottle {
    /// Starts as if a check had just found no low volume.
    pub fn new(check: &StorageCheck, now_ms: i64) -> StorageThrottle {
        StorageThrottle {
            limit: check.limit,
            fallback_factor: check.fallback_factor,
            validity_ms: check.validity.as_millis().try_into().unwrap_or(i64::MAX),
            low: BTreeMap::new(),
            decided_ms: now_ms,
        }
    }

    /// Takes the result of a check. Unless every broker has responded (`is_complete`), it can stop producers but not
    /// resume them.
    pub fn observe(&mut self, volumes: Vec<Volume>, is_complete: bool, now_ms: i64) {
        if !is_complete && !volumes.iter().any(|volume| volume.is_low(self.limit)) {
            return;
        }
        // A broker that went down with a low volume is expected back, but must not stop producers for good.
        self.low.retain(|_, seen_ms| now_ms - *seen_ms < self.validity_ms);
        for volume in volumes {
            self.low.remove(&volume.place);
            if volume.is_low(self.limit) && self.low.len() < MAX_LOW_VOLUMES {
                self.low.insert(volume.place, now_ms);
            }
        }
        self.decided_ms = now_ms;
    }

    /// Returns the factor that applies now.
    pub fn factor(&self, now_ms: i64) -> ThrottleFactor {
        if now_ms - self.decided_ms > self.validity_ms {
            let value = self.fallback_factor;
            let effect = match value == 0.0 {
                true => "producers are stopped".to_owned(),
                false => format!("the produce quota is multiplied by {value}"),
            };
            let notice = format!(
                "{effect}, because the cluster's volumes cannot be checked; check the brokers and \
                 client.quota.callback.static.kafka.admin.*"
            );
            return ThrottleFactor { value, is_fallback: true, notice: (value < 1.0).then_some(notice) };
        }
        let Some((broker, log_dir)) = self.low.keys().next() else { return ThrottleFactor::default() };
        let notice = format!(
            "producers are stopped, because {log_dir} on broker {broker} has reached the storage limit of the quota \
             plug-in; delete topics, lower retention or enlarge the volume"
        );
        ThrottleFactor { value: 0.0, is_fallback: false, notice: Some(notice) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VALIDITY_MS: i64 = 1_000;

    fn throttle(fallback_factor: f64) -> StorageThrottle {
        let limit = VolumeLimit::Bytes(10);
        StorageThrottle {
            limit,
            fallback_factor,
            validity_ms: VALIDITY_MS,
            low: BTreeMap::new(),
            decided_ms: 0,
        }
    }

    /// One volume of 100 bytes for each of the brokers 1, 2 and so on.
    fn volumes(available: &[i64]) -> Vec<Volume> {
        (1..).zip(available).filter_map(|(id, bytes)| Volume::new(id, "/data".into(), 100, *bytes)).collect()
    }

    #[test]
    fn limits_include_their_bound() {
        let is_low = |available, limit| volumes(&[available])[0].is_low(limit);
        assert!(is_low(10, VolumeLimit::Bytes(10)) && !is_low(11, VolumeLimit::Bytes(10)));
        assert!(is_low(25, VolumeLimit::Ratio(0.25)) && !is_low(26, VolumeLimit::Ratio(0.25)));
        assert!(volumes(&[-1]).is_empty(), "unknown space is not low");
    }

    #[test]
    fn one_low_volume_stops_producers_until_it_has_space_again() {
        let mut throttle = throttle(1.0);
        assert_eq!(throttle.factor(0), ThrottleFactor::default());
        throttle.observe(volumes(&[90, 5]), true, 10);
        assert_eq!(throttle.factor(10).value, 0.0);
        assert!(throttle.factor(10).notice.unwrap().contains("/data on broker 2"));
        throttle.observe(volumes(&[90, 50]), true, 20);
        assert_eq!(throttle.factor(20), ThrottleFactor::default());
    }

    #[test]
    fn the_low_volume_of_a_broker_that_left_counts_for_the_validity() {
        let mut throttle = throttle(0.0);
        throttle.observe(volumes(&[90, 5]), true, 0);
        throttle.observe(volumes(&[90]), true, VALIDITY_MS - 1);
        assert_eq!(throttle.factor(VALIDITY_MS - 1).value, 0.0);
        throttle.observe(volumes(&[90]), true, VALIDITY_MS);
        assert_eq!(throttle.factor(VALIDITY_MS).value, 1.0);
    }

    #[test]
    fn an_incomplete_check_can_only_stop_producers() {
        let mut throttle = throttle(1.0);
        throttle.observe(volumes(&[5]), false, 10);
        assert_eq!(throttle.factor(10).value, 0.0);
        throttle.observe(volumes(&[90]), false, 20);
        assert_eq!(throttle.factor(20).value, 0.0);
        assert_eq!(
            throttle.factor(11 + VALIDITY_MS),
            ThrottleFactor { is_fallback: true, ..Default::default() }
        );
    }

    #[test]
    fn the_fallback_applies_from_the_expiry_to_the_next_result() {
        for fallback in [0.0, 0.25] {
            let mut throttle = throttle(fallback);
            throttle.observe(Vec::new(), false, VALIDITY_MS);
            assert_eq!(throttle.factor(VALIDITY_MS).value, 1.0);
            let expired = throttle.factor(VALIDITY_MS + 1);
            assert!(expired.value == fallback && expired.notice.unwrap().contains("cannot be checked"));
            throttle.observe(volumes(&[90]), true, 5 * VALIDITY_MS);
            assert_eq!(throttle.factor(5 * VALIDITY_MS), ThrottleFactor::default());
        }
    }
}
