//! The lock around the [`State`], and waiting for its changes.

use ottla_client::Cluster;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::state::State;

pub(super) struct Shared {
    pub(super) cluster: Cluster,
    state: Mutex<State>,
    changed: Notify,
}

impl Shared {
    pub(super) fn new(cluster: &Cluster, state: State) -> Shared {
        Shared { cluster: cluster.clone(), state: Mutex::new(state), changed: Notify::new() }
    }

    pub(super) fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        read(&self.state.lock())
    }

    pub(super) fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let result = change(&mut self.state.lock());
        self.wake();
        result
    }

    /// Makes the waiting tasks check their conditions again.
    pub(super) fn wake(&self) {
        self.changed.notify_waiters();
    }

    /// Waits until `take` returns a value. It runs after every change, so it must be cheap. It wakes no other task.
    pub(super) async fn take<T>(&self, mut take: impl FnMut(&mut State) -> Option<T>) -> T {
        loop {
            let changed = self.changed.notified();
            let taken = take(&mut self.state.lock());
            if let Some(taken) = taken {
                return taken;
            }
            changed.await;
        }
    }

    /// Waits until `holds` returns true.
    pub(super) async fn until(&self, holds: impl Fn(&State) -> bool) {
        self.take(|state| holds(state).then_some(())).await;
    }
}
