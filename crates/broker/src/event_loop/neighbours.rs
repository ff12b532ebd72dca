//! Wake-ups between the loops of a [`Pool`].
//!
//! A task that is woken by a task of a neighbouring loop waits for the end of that loop's turn, so that it runs once for all
//! of the turn's changes. If its own loop is asleep then and the turn was short, the neighbour polls it, because waking a
//! thread costs more than most polls. A busy loop has long turns, so under load every task runs on its own loop.

use std::cell::{OnceCell, RefCell};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::task::{Polled, Task};
use super::{CURRENT, OWN_TURN, Shared, Stop};

/// A loop holds back its neighbours' tasks, and polls them, only until its turn has taken this long.
pub(super) const MAX_TURN_TIME: Duration = Duration::from_micros(500);
/// If more tasks were woken, the others run in parallel on their own loops.
const MAX_BORROWED_TASKS: usize = 8;

thread_local! {
    static OWNER: RefCell<Option<Arc<Shared>>> = const { RefCell::new(None) };
}

/// A group of loops that may poll each other's tasks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Pool(u64);

impl Default for Pool {
    /// Creates a new pool.
    fn default() -> Pool {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        Pool(COUNT.fetch_add(1, Ordering::Relaxed))
    }
}

/// Polls a neighbour's task as its own loop would: its timers, and the tasks that it spawns, belong to that loop.
pub(super) fn poll_borrowed(task: &Arc<Task>) -> Polled {
    let _context = task.shared.handle.enter();
    OWNER.set(Some(task.shared.clone()));
    let polled = task.poll();
    OWNER.set(None);
    polled
}

/// Returns the loop of the borrowed task that the calling thread is polling.
pub(super) fn owner() -> Option<Arc<Shared>> {
    OWNER.with_borrow(Clone::clone)
}

/// Queues a task that was woken: on the calling thread's loop if that is a neighbour in the middle of a turn.
pub(super) fn wake(task: Arc<Task>) {
    let is_neighbour = |here: &&Arc<Shared>| {
        here.pool == task.shared.pool && !Arc::ptr_eq(here, &task.shared) && task.is_awaited
    };
    let defer = |current: &OnceCell<Arc<Shared>>| {
        current.get().filter(is_neighbour).is_some_and(|here| here.defer(&task))
    };
    if CURRENT.try_with(defer) != Ok(true) {
        task.shared.schedule(task.clone());
    }
}

impl Shared {
    /// Keeps a neighbour's task until the end of the turn. Returns false if the calling thread is not in a turn of this loop.
    fn defer(&self, task: &Arc<Task>) -> bool {
        // Under this lock, a thread that takes the loop over either finds the task or has already ended the caller's turn.
        let mut queue = self.queue.lock();
        let turn = OWN_TURN.get();
        let is_polling = turn % 2 == 1 && self.turn.load(Ordering::SeqCst) == turn;
        if is_polling {
            queue.deferred.push_back(task.clone());
            // The watchdog passes the task on if this poll takes long.
            self.watchdog.raise();
        }
        is_polling
    }

    /// Returns the next deferred task whose loop is asleep. The tasks before it go to their own loops.
    pub(super) fn borrow_deferred(&self) -> Option<Arc<Task>> {
        loop {
            let mut queue = self.queue.lock();
            let task = queue.deferred.pop_front()?;
            let has_room = queue.deferred.len() < MAX_BORROWED_TASKS;
            drop(queue);
            if has_room && task.shared.is_asleep() {
                return Some(task);
            }
            task.shared.schedule(task.clone());
        }
    }

    /// Passes all deferred tasks to their own loops.
    pub(super) fn release_deferred(&self) {
        let deferred = std::mem::take(&mut self.queue.lock().deferred);
        deferred.into_iter().for_each(|task| task.shared.schedule(task.clone()));
    }

    fn is_asleep(&self) -> bool {
        let queue = self.queue.lock();
        queue.sleeper.is_some() && queue.stop == Stop::Never
    }
}
