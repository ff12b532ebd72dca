//! A task of an event loop, and its waker.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use parking_lot::Mutex;

use super::{Shared, neighbours};

pub(super) type Work = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The task is in the queue, or must be put there when its poll ends.
const WOKEN: u8 = 1;
/// The task is being polled, or has finished. A waker then does not queue it.
const RUNNING: u8 = 2;

/// A future with its place in the loop's queue. It is in the queue at most once, and never while it is polled.
pub(super) struct Task {
    pub(super) id: u64,
    pub(super) is_awaited: bool,
    state: AtomicU8,
    work: Mutex<Option<Work>>,
    /// The loop that it belongs to.
    pub(super) shared: Arc<Shared>,
}

/// The result of polling a task.
pub(super) enum Polled {
    Waiting,
    /// The task was woken during the poll. The caller must queue it.
    Yielded,
    Finished,
}

impl Task {
    /// Creates a task that the caller must queue.
    pub(super) fn new(id: u64, is_awaited: bool, work: Work, shared: Arc<Shared>) -> Arc<Task> {
        Arc::new(Task { id, is_awaited, state: AtomicU8::new(WOKEN), work: Mutex::new(Some(work)), shared })
    }

    /// Polls the task. A panic runs the process's panic hook and ends only this task, as in tokio.
    pub(super) fn poll(self: &Arc<Self>) -> Polled {
        self.state.swap(RUNNING, Ordering::AcqRel);
        let waker = Waker::from(self.clone());
        let mut slot = self.work.lock();
        let Some(work) = slot.as_mut() else { return Polled::Finished };
        let polled = catch_unwind(AssertUnwindSafe(|| work.as_mut().poll(&mut Context::from_waker(&waker))));
        if !matches!(polled, Ok(Poll::Pending)) {
            *slot = None;
            return Polled::Finished;
        }
        drop(slot);
        match self.state.fetch_and(!RUNNING, Ordering::AcqRel) & WOKEN {
            0 => Polled::Waiting,
            _ => Polled::Yielded,
        }
    }

    /// Drops the future.
    pub(super) fn cancel(&self) {
        *self.work.lock() = None;
    }
}

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.state.fetch_or(WOKEN, Ordering::AcqRel) == 0 {
            neighbours::wake(self.clone());
        }
    }
}
