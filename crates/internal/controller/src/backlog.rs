//! Backpressure on metadata that is decoded but not yet applied. Without it, a node that starts with a long
//! log would hold all its records in memory.

use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

/// A byte budget shared by the listener, which decodes batches, and the components that apply them.
pub struct Backlog {
    limit: usize,
    state: Mutex<State>,
    wake: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

#[derive(Debug, Default)]
struct State {
    bytes: usize,
    /// Whether the listener is paused because the budget is used up.
    is_paused: bool,
}

/// One batch's share of the [`Backlog`], released on drop.
#[derive(Debug)]
pub(crate) struct BacklogPermit {
    backlog: Arc<Backlog>,
    bytes: usize,
}

impl Default for Backlog {
    /// 1 MiB of the log. A record takes three to four times as much in memory.
    fn default() -> Backlog {
        Backlog::new(1 << 20)
    }
}

impl std::fmt::Debug for Backlog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Backlog")
            .field("most", &self.limit)
            .field("state", &self.state)
            .finish_non_exhaustive()
    }
}

impl Backlog {
    /// Creates a backlog limited to `limit` bytes of log.
    pub fn new(limit: usize) -> Backlog {
        Backlog { limit, state: Mutex::default(), wake: OnceLock::new() }
    }

    /// Sets the callback that resumes a paused listener once the backlog has drained to half its limit. Only
    /// the first call has an effect.
    pub fn on_capacity(&self, wake: impl Fn() + Send + Sync + 'static) {
        let _ = self.wake.set(Box::new(wake));
    }

    /// Adds a batch, even if that exceeds the limit.
    pub(crate) fn take(self: &Arc<Self>, bytes: usize) -> BacklogPermit {
        self.state.lock().bytes += bytes;
        BacklogPermit { backlog: self.clone(), bytes }
    }

    /// Returns whether the listener may continue, and marks it as paused if not.
    pub(crate) fn has_room(&self) -> bool {
        let mut state = self.state.lock();
        state.is_paused = state.bytes >= self.limit;
        !state.is_paused
    }

    /// Returns whether the listener is paused, which means that more committed batches are about to follow.
    pub(crate) fn is_paused(&self) -> bool {
        self.state.lock().is_paused
    }
}

impl Drop for BacklogPermit {
    fn drop(&mut self) {
        let half = self.backlog.limit / 2;
        let wakes = {
            let mut state = self.backlog.state.lock();
            let before = state.bytes;
            state.bytes -= self.bytes;
            state.is_paused && before > half && state.bytes <= half
        };
        if wakes && let Some(wake) = self.backlog.wake.get() {
            wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[test]
    fn decoding_ahead_is_bounded() {
        const MOST: usize = 1 << 10;
        let backlog = Arc::new(Backlog::new(MOST));
        let woken = Arc::<AtomicUsize>::default();
        let count = woken.clone();
        backlog.on_capacity(move || _ = count.fetch_add(1, Ordering::Relaxed));
        let first = backlog.take(MOST - 1);
        assert!(backlog.has_room() && !backlog.is_paused());
        let second = backlog.take(MOST);
        assert!(!backlog.has_room() && backlog.is_paused());
        drop(first);
        assert!(!backlog.has_room(), "still full");
        assert_eq!(woken.load(Ordering::Relaxed), 0);
        drop(second);
        assert_eq!(woken.load(Ordering::Relaxed), 1, "called back once");
        assert!(backlog.is_paused(), "until the listener comes back");
        assert!(backlog.has_room() && !backlog.is_paused());
    }
}
