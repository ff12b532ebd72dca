//! The leader lease: the time for which a broker knows that it has not been replaced through its own failure or request.
//!
//! Without it, records that only this broker has may be truncated, so `acks=1` waits for the ISR. That wait must not turn an outage
//! of the controllers into one of the brokers. The lease is therefore waived once the heartbeats get no response, and the broker
//! then acknowledges as Apache Kafka does.
//!
//! The leaders of topics that are not [pinned](ottla_metadata::features::pin) may be replaced sooner. Their lease is shorter, and is
//! waived only when Apache Kafka would have replaced them too.

use ottla_base::mutant;
use uuid::Uuid;

/// A broker's lease. It counts from when a heartbeat was sent, because the session counts from a later time.
#[derive(Debug, Default)]
pub(super) struct Lease {
    /// The send time of the last heartbeat that was accepted, unless the lease was revoked since.
    since_ms: Option<i64>,
    /// The directories whose leaderships the controller may move, because a heartbeat has reported them.
    withheld: Vec<Uuid>,
    /// Those of them whose leaderships the broker has offered.
    offered: Vec<Uuid>,
    /// The send time and the reported directories of the heartbeat in flight, unless the lease was revoked since.
    requested: Option<(i64, Vec<Uuid>)>,
    /// The send time of the first heartbeat since the last response of an active controller.
    unanswered_since_ms: Option<i64>,
    /// For how long that had lasted when a request last failed, if the lease is waived.
    waived_after_ms: Option<i64>,
}

impl Lease {
    /// Returns the end of a lease of this length for the leaders in a directory.
    pub(super) fn until_ms(&self, dir: Uuid, length_ms: i64) -> i64 {
        let is_withheld = self.withheld.contains(&dir) && !mutant::is("lease-outlives-offer");
        self.since_ms.filter(|_| !is_withheld).map_or(i64::MIN, |since_ms| since_ms + length_ms)
    }

    /// Returns whether the leaders in a directory need no lease, after at least `patience_ms` without a response.
    pub(super) fn is_waived(&self, dir: Uuid, patience_ms: i64) -> bool {
        self.waived_after_ms.is_some_and(|after_ms| after_ms >= patience_ms) && !self.offered.contains(&dir)
    }

    /// Notes an offer of the leaderships in these directories.
    pub(super) fn offer(&mut self, dirs: &[Uuid]) {
        self.offered.retain(|dir| !dirs.contains(dir));
        self.offered.extend(dirs);
    }

    /// Returns whether the lease holds for the directories that are not withheld.
    pub(super) fn is_held(&self, now_ms: i64, length_ms: i64) -> bool {
        self.since_ms.is_some_and(|since_ms| now_ms < since_ms + length_ms)
    }

    /// Notes a heartbeat that reports `dirs` as unwritable or offline.
    pub(super) fn request(&mut self, now_ms: i64, dirs: Vec<Uuid>) {
        self.withheld.retain(|dir| !dirs.contains(dir));
        self.withheld.extend(&dirs);
        self.requested = Some((now_ms, dirs));
        self.unanswered_since_ms.get_or_insert(now_ms);
    }

    /// Notes that no active controller has responded to that heartbeat, and waives the lease if none has for `patience_ms`.
    pub(super) fn unanswered(&mut self, now_ms: i64, patience_ms: i64) {
        let waited_ms = self.unanswered_since_ms.map(|since_ms| now_ms - since_ms);
        self.waived_after_ms = waited_ms.filter(|waited_ms| *waited_ms >= patience_ms);
    }

    /// Notes that an active controller has accepted or rejected that heartbeat.
    pub(super) fn answered(&mut self) {
        self.unanswered_since_ms = None;
        self.waived_after_ms = None;
    }

    /// Notes that the controller has accepted that heartbeat, and that the broker knows of every leadership it has lost.
    pub(super) fn renew(&mut self) {
        if let Some((sent_ms, dirs)) = self.requested.take() {
            self.offered.retain(|dir| dirs.contains(dir));
            (self.since_ms, self.withheld) = (Some(sent_ms), dirs);
        }
    }

    pub(super) fn revoke(&mut self) {
        (self.since_ms, self.requested) = (None, None);
    }
}
