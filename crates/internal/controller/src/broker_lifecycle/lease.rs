//! The leader lease: the time for which a broker knows that it has not been replaced through its own failure or request.
//!
//! Without it, records that only this broker has may be truncated, so `acks=1` waits for the ISR. That wait must not turn an outage
//! of the controllers into one of the brokers. The lease is therefore waived once the heartbeats get no response, and the broker
//! then acknowledges as Apache Kafka does. A broker with a short lease that has also lost contact with another broker may have been
//! replaced already, so it waits for as long as Apache Kafka would have left it the leader.

use ottla_base::mutant;
use uuid::Uuid;

/// A broker's lease. It counts from when a heartbeat was sent, because the session counts from a later time.
#[derive(Debug, Default)]
pub(super) struct Lease {
    until_ms: Option<i64>,
    /// The directories whose leaderships the controller may move, because a heartbeat has reported them.
    withheld: Vec<Uuid>,
    /// Those of them whose leaderships the broker has offered.
    offered: Vec<Uuid>,
    /// The send time and the reported directories of the heartbeat in flight, unless the lease was revoked since.
    requested: Option<(i64, Vec<Uuid>)>,
    /// The send time of the first heartbeat since the last response of an active controller.
    unanswered_since_ms: Option<i64>,
    is_waived: bool,
}

impl Lease {
    /// Returns the end of the lease for the leaders in a directory.
    pub(super) fn until_ms(&self, dir: Uuid) -> i64 {
        let is_withheld = self.withheld.contains(&dir) && !mutant::is("lease-outlives-offer");
        self.until_ms.filter(|_| !is_withheld).unwrap_or(i64::MIN)
    }

    /// Returns whether the leaders in a directory need no lease.
    pub(super) fn is_waived(&self, dir: Uuid) -> bool {
        self.is_waived && !self.offered.contains(&dir)
    }

    /// Notes an offer of the leaderships in these directories.
    pub(super) fn offer(&mut self, dirs: &[Uuid]) {
        self.offered.retain(|dir| !dirs.contains(dir));
        self.offered.extend(dirs);
    }

    /// Returns whether the lease holds for the directories that are not withheld.
    pub(super) fn is_held(&self, now_ms: i64) -> bool {
        self.until_ms.is_some_and(|until_ms| now_ms < until_ms)
    }

    /// Notes a heartbeat that reports `dirs` as unwritable or offline.
    pub(super) fn request(&mut self, now_ms: i64, dirs: Vec<Uuid>) {
        self.withheld.retain(|dir| !dirs.contains(dir));
        self.withheld.extend(&dirs);
        self.requested = Some((now_ms, dirs));
        self.unanswered_since_ms.get_or_insert(now_ms);
    }

    /// Returns whether the heartbeats that have no response began before `at_ms`.
    pub(super) fn was_unanswered_at(&self, at_ms: i64) -> bool {
        self.unanswered_since_ms.is_some_and(|since_ms| since_ms <= at_ms)
    }

    /// Notes that no active controller has responded to that heartbeat, and waives the lease if none has for `patience_ms`.
    pub(super) fn unanswered(&mut self, now_ms: i64, patience_ms: i64) {
        self.is_waived = self.unanswered_since_ms.is_some_and(|since_ms| now_ms - since_ms >= patience_ms);
    }

    /// Notes that an active controller has accepted or rejected that heartbeat.
    pub(super) fn answered(&mut self) {
        self.unanswered_since_ms = None;
        self.is_waived = false;
    }

    /// Notes that the controller has accepted that heartbeat, and that the broker knows of every leadership it has lost.
    pub(super) fn renew(&mut self, duration_ms: i64) {
        if let Some((sent_ms, dirs)) = self.requested.take() {
            self.offered.retain(|dir| dirs.contains(dir));
            (self.until_ms, self.withheld) = (Some(sent_ms + duration_ms), dirs);
        }
    }

    pub(super) fn revoke(&mut self) {
        (self.until_ms, self.requested) = (None, None);
    }
}
