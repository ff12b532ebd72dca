//! Reports the waits that protect the guarantee, where Apache Kafka would serve. Each is logged, and is a health notice while it lasts.
//! A loss of `acks=1` records is reported in the same way.

use std::collections::BTreeMap;
use std::ops::Range;

use parking_lot::Mutex;
use tracing::warn;
use uuid::Uuid;

use super::{Partition, ReplicaManager};

/// A wait is reported once it has recurred for this long. Shorter ones are part of every failover.
const REPORT_AFTER_MS: i64 = 5_000;
/// A wait has ended if it has not recurred for this long.
const FORGET_AFTER_MS: i64 = 35_000;
/// The longest pause within a series that is not reported yet.
const SERIES_PAUSE_MS: i64 = 5_000;
/// For how long a loss is a health notice.
const LOSS_NOTICE_MS: i64 = 3_600_000;

/// A reason why requests fail with a retriable error.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Wait {
    /// `acks=1` has timed out without the lease.
    Lease,
    /// The followers have not confirmed the leader epoch.
    Leadership,
    /// A producer's first batch has failed and was not retried.
    ProducerOrder,
    /// The controller has not recorded a deletion.
    Deletion,
}

impl Wait {
    fn notice(self, partition: &str) -> String {
        match self {
            Wait::Lease => format!(
                "acks=1 requests for {partition} fail: this broker may have been replaced as the leader, and the followers are \
                 not keeping up; check this broker's disks and its connection to the controller"
            ),
            Wait::Leadership => format!(
                "requests beyond the end of {partition} get NOT_LEADER_OR_FOLLOWER instead of a final error: an in-sync follower \
                 has not confirmed that this broker still leads; check that the followers are running and reachable"
            ),
            Wait::ProducerOrder => format!(
                "a producer's batches for {partition} get NOT_ENOUGH_REPLICAS until it retries its first batch, which has failed; \
                 they are accepted after 30 s if it does not"
            ),
            Wait::Deletion => format!(
                "DeleteRecords for {partition} fails: the ISR is below min.insync.replicas, and the controller has not recorded the \
                 deletion for the absent replicas; start them or the controllers, and allow the brokers AlterConfigs on the cluster"
            ),
        }
    }
}

/// The occurrences of one kind of wait.
#[derive(Debug)]
struct Series {
    first_ms: i64,
    last_ms: i64,
    /// Set once the series is long enough.
    notice: Option<String>,
}

impl Series {
    fn has_ended(&self, now_ms: i64) -> bool {
        now_ms - self.last_ms > if self.notice.is_some() { FORGET_AFTER_MS } else { SERIES_PAUSE_MS }
    }
}

/// The current waits of a broker.
#[derive(Debug, Default)]
pub(crate) struct Waits {
    series: Mutex<BTreeMap<Wait, Series>>,
    /// The partitions whose compaction has kept expired tombstones or markers, with their names.
    kept_tombstones: Mutex<BTreeMap<(Uuid, i32), String>>,
    /// The time and the notice of the last loss.
    loss: Mutex<Option<(i64, String)>>,
}

impl Waits {
    fn note(&self, wait: Wait, now_ms: i64, partition: &dyn std::fmt::Debug) {
        let mut all = self.series.lock();
        all.retain(|_, series| !series.has_ended(now_ms));
        let series = all.entry(wait).or_insert(Series { first_ms: now_ms, last_ms: now_ms, notice: None });
        series.last_ms = now_ms;
        // A deletion fails only after it has waited for longer than that.
        if now_ms - series.first_ms >= REPORT_AFTER_MS || wait == Wait::Deletion {
            let notice = wait.notice(&format!("{partition:?}"));
            if series.notice.is_none() {
                warn!("{notice}");
            }
            series.notice = Some(notice);
        }
    }

    /// Returns the health notices. `keeps_tombstones` tells whether a partition's compaction would still keep them.
    pub(super) fn notices(&self, now_ms: i64, keeps_tombstones: impl Fn(Uuid, i32) -> bool) -> Vec<String> {
        let mut notices: Vec<String> = {
            let series = self.series.lock();
            series.values().filter(|it| !it.has_ended(now_ms)).filter_map(|it| it.notice.clone()).collect()
        };
        let mut kept = self.kept_tombstones.lock();
        kept.retain(|(topic_id, index), _| keeps_tombstones(*topic_id, *index));
        notices.extend(kept.values().next().map(|first| tombstone_notice(first, kept.len() - 1)));
        let loss = self.loss.lock().clone();
        notices.extend(loss.filter(|(at_ms, _)| now_ms - at_ms < LOSS_NOTICE_MS).map(|(_, notice)| notice));
        notices
    }
}

fn tombstone_notice(partition: &str, others: usize) -> String {
    let others = if others == 0 { String::new() } else { format!(" and {others} more") };
    format!(
        "compaction keeps the expired tombstones and transaction markers of {partition}{others} until the controller shows every \
         replica in the ISR, so the log grows; start the missing broker or controller, or reassign the replicas"
    )
}

impl ReplicaManager {
    /// Returns a health notice for each wait that protects the guarantee.
    pub(crate) fn wait_notices(&self) -> Vec<String> {
        let keeps_tombstones = |topic_id, index| {
            self.partitions().by_id(topic_id, index).is_some_and(|it| !it.is_fully_replicated())
        };
        self.brokers().waits.notices(self.brokers().now_ms(), keeps_tombstones)
    }
}

impl Partition {
    /// Notes that a request for this partition fails because of `wait`.
    #[cold]
    pub(crate) fn note_wait(&self, wait: Wait) {
        self.brokers.waits.note(wait, self.brokers.now_ms(), self);
    }

    /// Notes that a truncation has removed records which this broker acknowledged as the leader.
    #[cold]
    pub(super) fn note_loss(&self, offsets: Range<i64>) {
        let notice = format!(
            "records that were acknowledged with acks=1 are lost: the new leader of {self:?} lacks this broker's offsets {} to {}; \
             send them again, and use acks=all for records that must survive a failover",
            offsets.start,
            offsets.end - 1
        );
        warn!("{notice}");
        *self.brokers.waits.loss.lock() = Some((self.brokers.now_ms(), notice));
    }

    /// Notes whether a compaction has kept expired tombstones or markers.
    pub(super) fn note_kept_tombstones(&self, has_kept: bool) {
        let (mut kept, id) = (self.brokers.waits.kept_tombstones.lock(), (self.topic_id, self.index));
        if !has_kept {
            kept.remove(&id);
        } else if kept.insert(id, format!("{self:?}")).is_none() {
            warn!("{}", tombstone_notice(&format!("{self:?}"), 0));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_wait_that_lasts_is_reported() {
        let waits = Waits::default();
        let notices = |now_ms| waits.notices(now_ms, |_, _| true);
        for now_ms in [0, 100, 20_000, 23_000] {
            waits.note(Wait::Lease, now_ms, &"t-0");
            assert_eq!(notices(now_ms), [""; 0], "two failovers");
        }
        waits.note(Wait::Lease, 26_000, &"t-0");
        assert!(notices(26_000 + FORGET_AFTER_MS)[0].starts_with("acks=1 requests for \"t-0\" fail"));
        assert_eq!(notices(26_001 + FORGET_AFTER_MS), [""; 0]);
    }
}
