//! Tracks failed log directories that the controller does not know of yet (part of Kafka's
//! `BrokerLifecycleManager`). Until it knows, it considers this broker the leader of their partitions, so a
//! broker that cannot report one within `log.dir.failure.timeout.ms` stops.

use std::collections::BTreeMap;

use uuid::Uuid;

/// The failure time of each directory, and whether it has been reported.
#[derive(Debug, Default)]
pub(super) struct UnreportedDirFailures(BTreeMap<Uuid, (i64, bool)>);

impl UnreportedDirFailures {
    /// Records offline directories.
    pub(super) fn offline(&mut self, dirs: &[Uuid], now_ms: i64) {
        for dir in dirs {
            self.0.entry(*dir).or_insert((now_ms, false));
        }
    }

    /// Marks the directories of an accepted heartbeat as reported.
    pub(super) fn reported(&mut self, dirs: &[Uuid]) {
        for dir in dirs {
            if let Some((_, reported)) = self.0.get_mut(dir) {
                *reported = true;
            }
        }
    }

    /// Returns a directory that has been unreported for at least `timeout_ms`.
    pub(super) fn overdue(&self, now_ms: i64, timeout_ms: i64) -> Option<Uuid> {
        let late = |since_ms: i64| now_ms - since_ms >= timeout_ms;
        self.0.iter().find(|(_, (since, reported))| !reported && late(*since)).map(|(dir, _)| *dir)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unreported_failures_become_overdue() {
        let timeout = 300;
        let [one, other] = [Uuid::from_u128(1), Uuid::from_u128(2)];
        let mut unreported = UnreportedDirFailures::default();
        assert_eq!(unreported.overdue(10_000, timeout), None, "nothing has failed");
        unreported.offline(&[one], 0);
        unreported.offline(&[one, other], 200);
        assert_eq!(unreported.overdue(299, timeout), None);
        assert_eq!(unreported.overdue(300, timeout), Some(one), "counted from when it was first seen");
        unreported.reported(&[one]);
        assert_eq!(unreported.overdue(499, timeout), None);
        assert_eq!(unreported.overdue(500, timeout), Some(other));
        unreported.offline(&[one, other], 600);
        unreported.reported(&[one, other]);
        assert_eq!(unreported.overdue(10_000, timeout), None);
    }
}
