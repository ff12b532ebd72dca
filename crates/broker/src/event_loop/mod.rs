//! An event loop that outlives a blocked thread. It runs the network threads and timers of a node, and knows nothing about Kafka.
//!
//! One thread at a time runs the loop's tasks. Handlers write to the page cache on that thread, and no system call tells whether
//! such a write will block. So when a task blocks, the loop is handed over to another thread, and only that task stays behind. The
//! [`Watchdog`] does this within milliseconds, and a task that expects to block calls [`hand_over`] first.
//!
//! Loops of one [`Pool`] wake each other at the end of their turns, and poll the tasks of a neighbour that is asleep.
//!
//! Tokio supplies the sockets and timers. Tasks are polled outside of `Runtime::block_on`, because a thread that blocked inside
//! would keep tokio's I/O driver from the next thread. The loop never limits the number of tasks: its caller does.

mod neighbours;
mod task;
#[cfg(test)]
mod tests;
mod watchdog;

use std::cell::{Cell, OnceCell};
use std::collections::{HashMap, VecDeque};
use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use tokio::runtime::{Handle, Runtime};

pub(crate) use neighbours::Pool;
use task::{Polled, Task};
pub(crate) use watchdog::Watchdog;

/// The most threads that a loop leaves behind in blocked tasks. Beyond that, the loop waits with its task.
const MAX_BLOCKED_THREADS: usize = 64;
/// The limit for [`hand_over`]. The rest is reserved for the watchdog.
const MAX_VOLUNTARY_THREADS: usize = 32;
/// How long a thread whose task has unblocked stays available for the next handover.
const STANDBY_TIME: Duration = Duration::from_secs(10);
/// The most tasks that are polled before the sockets and timers are checked again.
const POLLS_PER_CHECK: usize = 61;

thread_local! {
    /// The loop that this thread belongs to.
    static CURRENT: OnceCell<Arc<Shared>> = const { OnceCell::new() };
    /// The value of [`Shared::turn`] during this thread's current poll.
    static OWN_TURN: Cell<u64> = const { Cell::new(0) };
    static WOKE_AT: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Returns when the calling thread's loop last checked its sockets, or `None` on other threads.
#[inline]
pub(crate) fn woke_at() -> Option<Instant> {
    WOKE_AT.get()
}

/// A handle to a running loop. Dropping it stops the loop without waiting.
pub(crate) struct EventLoop {
    shared: Arc<Shared>,
}

struct Shared {
    name: String,
    pool: Pool,
    /// The runtime that holds the sockets and timers of the loop's tasks, whichever loop polls them.
    handle: Handle,
    watchdog: Arc<watchdog::Alarm>,
    queue: Mutex<Queue>,
    /// Odd while a task is being polled. The thread that makes it even again decides which one runs the loop next.
    turn: AtomicU64,
    /// The kernel's id of the thread that runs the loop.
    thread_id: AtomicU32,
    /// The threads that were left behind and are still in their task.
    blocked: AtomicUsize,
    /// The time spent running tasks.
    busy_ns: AtomicU64,
    threads: Mutex<Threads>,
    changed: Condvar,
}

#[derive(Default)]
struct Queue {
    ready: VecDeque<Arc<Task>>,
    /// The tasks of neighbours that were woken in this turn.
    deferred: VecDeque<Arc<Task>>,
    /// Every task that has not finished, so that stopping can drop them.
    all: HashMap<u64, Arc<Task>>,
    last_id: u64,
    /// The number of unfinished tasks that [`EventLoop::stop_when_done`] waits for.
    awaited: usize,
    /// Set while the loop waits for sockets and timers.
    sleeper: Option<Waker>,
    stop: Stop,
}

#[derive(Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stop {
    #[default]
    Never,
    WhenDone,
    Now,
}

struct Threads {
    /// `None` once the loop has stopped.
    runtime: Option<Arc<Runtime>>,
    /// Whether the loop is waiting for a thread.
    is_vacant: bool,
    is_stopping: bool,
    running: usize,
    standing_by: usize,
}

impl EventLoop {
    /// Starts a loop whose threads have this name.
    pub(crate) fn start(name: String, watchdog: &Watchdog) -> io::Result<EventLoop> {
        EventLoop::start_in(Pool::default(), name, watchdog)
    }

    /// Like [`EventLoop::start`], for a loop that may poll the tasks of the pool's other loops, and have its own polled by them.
    pub(crate) fn start_in(pool: Pool, name: String, watchdog: &Watchdog) -> io::Result<EventLoop> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().enable_time().build()?;
        let (handle, runtime) = (runtime.handle().clone(), Some(Arc::new(runtime)));
        let threads = Threads { runtime, is_vacant: false, is_stopping: false, running: 0, standing_by: 0 };
        let shared = Arc::new(Shared {
            name,
            pool,
            handle,
            watchdog: watchdog.alarm(),
            queue: Mutex::default(),
            turn: AtomicU64::new(0),
            thread_id: AtomicU32::new(0),
            blocked: AtomicUsize::new(0),
            busy_ns: AtomicU64::new(0),
            threads: Mutex::new(threads),
            changed: Condvar::new(),
        });
        shared.fill_vacancy()?;
        watchdog.watch(&shared);
        Ok(EventLoop { shared })
    }

    /// Runs a task on the loop.
    pub(crate) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.shared.spawn(Box::pin(work), true);
    }

    /// Runs a task that never ends, and that [`EventLoop::stop_when_done`] therefore does not wait for. Only this loop polls it.
    pub(crate) fn spawn_endless(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.shared.spawn(Box::pin(work), false);
    }

    /// Returns the total time that the loop has spent running tasks.
    pub(crate) fn busy_time(&self) -> Duration {
        Duration::from_nanos(self.shared.busy_ns.load(Ordering::Relaxed))
    }

    /// Returns a function that reads the loop's busy time and the number of its ready tasks, while the loop exists.
    pub(crate) fn load_probe(&self) -> impl Fn() -> Option<(Duration, usize)> + Send + use<> {
        let shared = Arc::downgrade(&self.shared);
        move || {
            let shared = shared.upgrade()?;
            let queue = shared.queue.lock();
            let busy = Duration::from_nanos(shared.busy_ns.load(Ordering::Relaxed));
            (queue.stop != Stop::Now).then(|| (busy, queue.ready.len()))
        }
    }

    /// Lets the loop stop by itself once its tasks have finished.
    pub(crate) fn stop_when_done(&self) {
        self.shared.request_stop(Stop::WhenDone);
    }

    /// Returns whether the loop has stopped and dropped its tasks.
    pub(crate) fn is_stopped(&self) -> bool {
        self.shared.threads.lock().runtime.is_none()
    }

    /// Makes the loop stop after its current task, without waiting.
    pub(crate) fn begin_stop(&self) {
        self.shared.request_stop(Stop::Now);
    }

    /// Drops the tasks and waits for the threads, including those in blocked tasks.
    pub(crate) fn stop(self) {
        self.begin_stop();
        let mut threads = self.shared.threads.lock();
        while threads.runtime.is_some() {
            self.shared.changed.wait(&mut threads);
        }
    }
}

impl Drop for EventLoop {
    fn drop(&mut self) {
        self.begin_stop();
    }
}

/// Runs a task on the calling thread's loop. On any other thread, runs it on the current tokio runtime.
pub(crate) fn spawn(work: impl Future<Output = ()> + Send + 'static) {
    spawn_boxed(Box::pin(work));
}

/// Not generic, so that tokio's task code is compiled once instead of for every caller.
fn spawn_boxed(work: task::Work) {
    CURRENT.with(|current| match neighbours::owner().as_ref().or(current.get()) {
        Some(shared) => shared.spawn(work, true),
        None => drop(tokio::spawn(work)),
    });
}

/// Hands the calling thread's loop over to another thread, before a call that is likely to block. Returns whether the
/// thread can now block without delaying other tasks, which is always so outside of a loop.
pub(crate) fn hand_over() -> bool {
    CURRENT.with(|current| {
        let Some(shared) = current.get() else { return true };
        let turn = OWN_TURN.get();
        shared.replace_thread(turn, MAX_VOLUNTARY_THREADS) || shared.turn.load(Ordering::SeqCst) != turn
    })
}

/// Wakes the watchdog before a call that usually returns at once, but may block.
#[inline]
pub(crate) fn may_block() {
    CURRENT.with(|current| current.get().inspect(|shared| shared.watchdog.raise()).map(drop));
}

/// Returns whether the calling thread belongs to a loop.
#[inline]
pub(crate) fn is_loop_thread() -> bool {
    CURRENT.with(|current| current.get().is_some())
}

/// Returns whether the calling thread's loop has left a thread behind that is still blocked.
#[inline]
pub(crate) fn has_blocked_thread() -> bool {
    CURRENT.with(|current| current.get().is_some_and(|shared| shared.blocked.load(Ordering::Relaxed) > 0))
}

impl Shared {
    fn spawn(self: &Arc<Self>, work: task::Work, is_awaited: bool) {
        let mut queue = self.queue.lock();
        if queue.stop == Stop::Now {
            // The task's destructors may wake other tasks, so it is dropped without the lock.
            return drop((queue, work));
        }
        queue.last_id += 1;
        queue.awaited += usize::from(is_awaited);
        let task = Task::new(queue.last_id, is_awaited, work, self.clone());
        queue.all.insert(task.id, task.clone());
        drop(queue);
        self.schedule(task);
    }

    fn schedule(&self, task: Arc<Task>) {
        self.change_queue(|queue| {
            if queue.stop != Stop::Now {
                queue.ready.push_back(task);
            }
        });
    }

    fn request_stop(&self, stop: Stop) {
        self.change_queue(|queue| queue.stop = queue.stop.max(stop));
    }

    /// Changes the queue, and wakes the loop if it sleeps.
    fn change_queue(&self, change: impl FnOnce(&mut Queue)) {
        let mut queue = self.queue.lock();
        change(&mut queue);
        if queue.stop == Stop::WhenDone && queue.awaited == 0 {
            queue.stop = Stop::Now;
        }
        let sleeper = queue.sleeper.take();
        drop(queue);
        if let Some(sleeper) = sleeper {
            sleeper.wake();
        }
    }

    /// Takes the loop from the thread that is polling a task in `turn`. Returns false if that poll has ended, or if
    /// `max_blocked` threads were left behind already.
    fn replace_thread(self: &Arc<Self>, turn: u64, max_blocked: usize) -> bool {
        if turn.is_multiple_of(2) || self.blocked.load(Ordering::SeqCst) >= max_blocked {
            return false;
        }
        self.blocked.fetch_add(1, Ordering::SeqCst);
        if !self.end_turn(turn) {
            self.blocked.fetch_sub(1, Ordering::SeqCst);
            return false;
        }
        self.release_deferred();
        if let Err(error) = self.fill_vacancy() {
            tracing::warn!(
                "failed to start a thread for {}: {error}; the event loop is stalled until its blocked task returns",
                self.name
            );
        }
        true
    }

    fn end_turn(&self, turn: u64) -> bool {
        self.turn.compare_exchange(turn, turn + 1, Ordering::SeqCst, Ordering::SeqCst).is_ok()
    }

    /// Offers the loop to a thread that stands by, or else to a new one.
    fn fill_vacancy(self: &Arc<Self>) -> io::Result<()> {
        let mut threads = self.threads.lock();
        threads.is_vacant = true;
        if threads.standing_by > 0 {
            self.changed.notify_all();
        } else if let Some(runtime) = threads.runtime.clone() {
            let shared = self.clone();
            std::thread::Builder::new().name(self.name.clone()).spawn(move || shared.serve(runtime))?;
            threads.running += 1;
        }
        Ok(())
    }

    /// The body of a thread.
    fn serve(self: Arc<Self>, runtime: Arc<Runtime>) {
        CURRENT.with(|current| drop(current.set(self.clone())));
        while self.wait_for_vacancy() {
            let _context = runtime.enter();
            self.thread_id.store(ottla_platform::current_thread_id(), Ordering::Relaxed);
            self.run(&runtime);
        }
        drop(runtime);
        let mut threads = self.threads.lock();
        threads.running -= 1;
        if threads.running > 0 {
            return;
        }
        drop(threads);
        let tasks = {
            let mut queue = self.queue.lock();
            (std::mem::take(&mut queue.all), std::mem::take(&mut queue.ready))
        };
        tasks.0.values().for_each(|task| task.cancel());
        // The runtime's own tasks are dropped with it. That happens under the lock, so that `stop` waits for it.
        self.threads.lock().runtime = None;
        self.changed.notify_all();
    }

    /// Returns true once this thread is to run the loop, and false if it is to exit.
    fn wait_for_vacancy(&self) -> bool {
        let until = Instant::now() + STANDBY_TIME;
        let mut threads = self.threads.lock();
        threads.standing_by += 1;
        while !threads.is_vacant
            && !threads.is_stopping
            && !self.changed.wait_until(&mut threads, until).timed_out()
        {}
        threads.standing_by -= 1;
        std::mem::take(&mut threads.is_vacant)
    }

    /// Runs tasks until the loop stops or another thread has taken it over.
    fn run(&self, runtime: &Runtime) {
        let mut has_tasks = false;
        loop {
            match has_tasks {
                true => runtime.block_on(tokio::task::yield_now()),
                false => runtime.block_on(poll_fn(|cx| self.poll_queue(cx.waker()))),
            }
            let woke = Instant::now();
            WOKE_AT.set(Some(woke));
            let mut polls_left = POLLS_PER_CHECK;
            has_tasks = loop {
                let mut queue = self.queue.lock();
                if queue.stop == Stop::Now {
                    drop(queue);
                    self.release_deferred();
                    self.threads.lock().is_stopping = true;
                    self.changed.notify_all();
                    return;
                }
                let own = if polls_left > 0 { queue.ready.pop_front() } else { None };
                let (others, has_deferred) = (queue.ready.len(), !queue.deferred.is_empty());
                drop(queue);
                if has_deferred && (polls_left == 0 || woke.elapsed() >= neighbours::MAX_TURN_TIME) {
                    self.release_deferred();
                }
                let is_borrowed = own.is_none();
                let borrow = || (has_deferred && polls_left > 0).then(|| self.borrow_deferred()).flatten();
                let Some(task) = own.or_else(borrow) else { break others > 0 };
                let turn = self.turn.fetch_add(1, Ordering::SeqCst) + 1;
                OWN_TURN.set(turn);
                polls_left -= 1;
                match if is_borrowed { neighbours::poll_borrowed(&task) } else { task.poll() } {
                    Polled::Waiting => {}
                    // A task that yields runs again only after the sockets have been checked.
                    Polled::Yielded => {
                        polls_left = polls_left.min(others);
                        task.shared.schedule(task.clone());
                    }
                    Polled::Finished => task.shared.change_queue(|queue| {
                        queue.all.remove(&task.id);
                        queue.awaited -= usize::from(task.is_awaited);
                    }),
                }
                if !self.end_turn(turn) {
                    self.blocked.fetch_sub(1, Ordering::SeqCst);
                    return;
                }
            };
            self.busy_ns.fetch_add(woke.elapsed().as_nanos() as u64, Ordering::Relaxed);
        }
    }

    fn poll_queue(&self, waker: &Waker) -> Poll<()> {
        let mut queue = self.queue.lock();
        if queue.stop == Stop::Now || !queue.ready.is_empty() {
            return Poll::Ready(());
        }
        queue.sleeper = Some(waker.clone());
        Poll::Pending
    }
}
