//! Read leases: voters promise their leader to elect no other for a time, during which it serves linearizable
//! reads locally.
//!
//! # Why no other leader commits during a lease
//!
//! Assume that every clock's rate is within 10% of real time, and let `d` be the promised duration.
//!
//! 1. A voter promises after it receives the request, and keeps the promise for `d` on its own clock: at
//!    least `d / 1.1 = 0.909 d`.
//! 2. The leader counts from when it sent the request and relies on `4/5 d` on its own clock: at most `0.8 d
//!    / 0.9 = 0.889 d`. Its lease ends before the first promise does.
//! 3. A new leader needs the votes of a majority, which shares a voter with the majority that promised.
//!    Either that voter does not vote yet, or it is this leader, which stops leading when it votes.
//!    Majorities before and after one voter change overlap too, and promises from before a change do not
//!    count after it.
//! 4. So only this leader commits, and its high watermark is the highest.
//!
//! A promise ends early in two cases. The leader resigns (EndQuorumEpoch), after which it serves no reads. Or
//! the voter's process ends, which is why it may restart only after its promises have expired. Leases are
//! unsafe on a machine whose clock can stop, such as one that is suspended.

use ottla_base::ids::{LeaderEpoch, Offset};

use crate::node::Node;
use crate::role::{Leader, Role};
use crate::{Millis, ReadId};

/// The longest lease that is accepted from a peer.
const LONGEST_MS: Millis = 3_600_000;
/// The margin for rounding: each side counts whole milliseconds and may lose almost one.
const ROUNDED_MS: Millis = 2;

/// The lease from one voter, on the leader's clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Promise {
    /// The time from which a read triggers a renewal.
    renew_at: Millis,
    until: Millis,
}

impl Promise {
    fn new(sent_at: Millis, for_ms: Millis) -> Promise {
        let relied_on = for_ms.clamp(0, LONGEST_MS) * 4 / 5 - ROUNDED_MS;
        Promise { renew_at: sent_at + relied_on / 2, until: sent_at + relied_on }
    }
}

impl Leader {
    /// Returns the lease of a majority, which expires with its earliest promise. The leader counts itself
    /// while it is a voter.
    fn lease(&self, local: i32) -> Option<Promise> {
        let mut promises: Vec<Promise> =
            self.voters.keys().filter_map(|id| self.reads.promises.get(id)).copied().collect();
        promises.sort_unstable_by_key(|promise| std::cmp::Reverse(promise.until));
        let needed = self.voters.len() / 2 + 1 - usize::from(self.voters.contains_key(&local));
        promises.get(needed.checked_sub(1)?).copied()
    }
}

impl Node {
    /// Grants the leader of `epoch` a read lease: for `for_ms`, this node votes for no one, including itself.
    /// Returns `false` unless it follows that leader.
    ///
    /// The promise is not persisted, so the caller must delay a restart until it has expired.
    pub fn promise(&mut self, now: Millis, leader: i32, epoch: LeaderEpoch, for_ms: Millis) -> bool {
        let follows = matches!(&self.role, Role::Follower(role) if role.leader == leader);
        if !follows || self.epoch != epoch {
            return false;
        }
        self.promised_until = self.promised_until.max(now.saturating_add(for_ms.clamp(0, LONGEST_MS)));
        true
    }

    /// Records the lease ([`Self::promise`]) that a voter granted in its response to the BeginQuorumEpoch
    /// request `correlation`. Call it before handling the response. With leases from a majority, the leader
    /// completes [`Self::read_index`] immediately.
    pub fn handle_promise(&mut self, correlation: u64, for_ms: Millis) {
        let Some((voter, sent_at)) = self.connections.in_flight_request(correlation) else { return };
        if let Role::Leader(role) = &mut self.role
            && correlation >= role.reads.promised_since
        {
            role.reads.promises.insert(voter, Promise::new(sent_at, for_ms));
        }
    }

    /// Returns the time before which this node votes for no one, including itself.
    pub(crate) fn free_to_vote_at(&self) -> Millis {
        self.promised_until
    }

    /// Ends the promise, because the leader has resigned.
    pub(crate) fn release_promise(&mut self) {
        self.promised_until = Millis::MIN;
    }

    /// Completes all reads if the lease is valid, and renews it once half of it has passed. Returns whether
    /// it was valid.
    pub(crate) fn read_by_lease(&mut self, now: Millis) -> bool {
        let local = self.config.node_id;
        let Role::Leader(role) = &mut self.role else { return false };
        // Until a record of this epoch is committed, other nodes may know a higher high watermark.
        let (Some(index), Some(lease)) = (role.high_watermark, role.lease(local)) else { return false };
        if now >= lease.until {
            return false;
        }
        let result = |read: ReadId| (read, Ok::<Offset, _>(index));
        self.completed_reads.extend(role.reads.take_all().map(result));
        if now >= lease.renew_at {
            let is_old = |id: &i32| role.reads.promises.get(id).is_none_or(|it| now >= it.renew_at);
            let voters = role.voters.values().map(|voter| voter.key);
            let old: Vec<_> = voters.filter(|key| key.id != local && is_old(&key.id)).collect();
            self.send_begin_quorum_epoch(now, old);
        }
        true
    }
}
