//! The quorum's current leadership, observable from threads and async tasks.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use tokio::sync::watch;

/// The quorum's leadership as this node knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Leadership {
    /// The leader of the quorum.
    pub(super) leader: Option<i32>,
    /// The leader epoch.
    pub(super) epoch: i32,
    /// The epoch in which this node is the active controller, once its first records are committed.
    pub(super) active: Option<i32>,
    /// A leader and its epoch that another voter has reported, until this node's Raft replica has caught up with that.
    pub(super) reported: Option<(i32, i32)>,
}

/// A shared handle to the quorum's leadership.
#[derive(Debug, Clone)]
pub(super) struct LeadershipWatch(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    state: Mutex<Leadership>,
    turned: Condvar,
    changes: watch::Sender<Leadership>,
}

impl Default for LeadershipWatch {
    fn default() -> LeadershipWatch {
        let state = Mutex::default();
        let changes = watch::Sender::new(Leadership::default());
        LeadershipWatch(Arc::new(Inner { state, turned: Condvar::new(), changes }))
    }
}

impl LeadershipWatch {
    /// Sets the epoch in which this node is the active controller, or `None` if it is not.
    pub(super) fn set(&self, active: Option<i32>) {
        self.change(|state| state.active = active);
    }

    /// Records a leader change.
    pub(super) fn cx(&self, leader: Option<i32>, epoch: i32) {
        self.change(|state| (state.leader, state.epoch) = (leader, epoch));
    }

    /// Records the leader that another voter knows. Returns whether it is newer than any that this node knew.
    pub(super) fn report(&self, leader: i32, epoch: i32) -> bool {
        self.change(|state| {
            if state.reported.is_none_or(|(_, known)| epoch > known) {
                state.reported = Some((leader, epoch));
            }
        })
    }

    pub(super) fn forget_report(&self) {
        self.change(|state| state.reported = None);
    }

    /// Returns whether the state has changed.
    fn change(&self, change: impl FnOnce(&mut Leadership)) -> bool {
        let mut state = self.0.state.lock();
        let before = *state;
        change(&mut state);
        let known = (state.epoch, state.leader.is_some());
        state.reported = state.reported.filter(|&(_, epoch)| (epoch, true) > known);
        let after = *state;
        self.0.turned.notify_all();
        // Notify under the lock, so that subscribers see changes in order.
        self.0.changes.send_if_modified(|published| {
            *published = after;
            before != after
        })
    }

    pub(super) fn get(&self) -> Leadership {
        *self.0.state.lock()
    }

    pub(super) fn is_active(&self) -> bool {
        self.0.state.lock().active.is_some()
    }

    /// Subscribes to leadership changes.
    pub(super) fn changes(&self) -> watch::Receiver<Leadership> {
        self.0.changes.subscribe()
    }

    /// Blocks until this node is the active controller. Returns false on timeout.
    pub(super) fn wait(&self, timeout: Duration) -> bool {
        let mut state = self.0.state.lock();
        let until = Instant::now() + timeout;
        while state.active.is_none() {
            if self.0.turned.wait_until(&mut state, until).timed_out() {
                return state.active.is_some();
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reported_leader_counts_only_while_it_is_the_newest() {
        let lead = LeadershipWatch::default();
        lead.cx(Some(2), 5);
        assert!(!lead.report(2, 5) && !lead.report(3, 4), "the replica knows as much");
        let changes = lead.changes();
        assert!(lead.report(1, 7));
        assert!(changes.has_changed().unwrap(), "requests in flight are sent again");
        assert!(!lead.report(1, 7) && !lead.report(3, 6));
        lead.cx(None, 7);
        assert_eq!(lead.get().reported, Some((1, 7)), "the replica has only voted");
        lead.cx(Some(1), 7);
        assert_eq!(lead.get().reported, None);
        assert!(lead.report(3, 8));
        lead.cx(None, 9);
        assert_eq!(lead.get().reported, None);
    }
}
