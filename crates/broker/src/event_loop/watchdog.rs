//! The thread that notices a blocked event loop and hands it over to another thread.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::thread::Thread;
use std::time::Duration;

use parking_lot::Mutex;

use super::{MAX_BLOCKED_THREADS, Shared};

/// The interval between checks. A loop counts as blocked if two checks find it in the same poll.
const TICK: Duration = Duration::from_millis(2);
/// The number of checks after which a thread is replaced even though it is computing or waiting for a CPU.
const RUNNABLE_TICKS: u32 = 50;

/// The watchdog of a node's loops. It sleeps until a loop announces a call that may block, so an idle node pays nothing.
/// Dropping it ends its thread.
pub(crate) struct Watchdog {
    alarm: Arc<Alarm>,
}

/// The state that the watchdog shares with its loops.
#[derive(Default)]
pub(super) struct Alarm {
    is_awake: AtomicBool,
    is_over: AtomicBool,
    thread: OnceLock<Thread>,
    loops: Mutex<Vec<Watched>>,
}

struct Watched {
    shared: Weak<Shared>,
    /// The loop's turn at the last check, and the number of checks that have found it unchanged.
    turn: u64,
    ticks: u32,
}

impl Watchdog {
    /// Starts the thread. While `is_paused` returns true, the loops are blocked on purpose and are left alone.
    pub(crate) fn start(is_paused: impl Fn() -> bool + Send + 'static) -> io::Result<Watchdog> {
        let alarm = Arc::<Alarm>::default();
        let own = alarm.clone();
        let thread =
            std::thread::Builder::new().name("watchdog".into()).spawn(move || own.run(&is_paused))?;
        alarm.thread.get_or_init(|| thread.thread().clone());
        Ok(Watchdog { alarm })
    }

    pub(super) fn alarm(&self) -> Arc<Alarm> {
        self.alarm.clone()
    }

    pub(super) fn watch(&self, shared: &Arc<Shared>) {
        self.alarm.loops.lock().push(Watched { shared: Arc::downgrade(shared), turn: 0, ticks: 0 });
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        self.alarm.is_over.store(true, Ordering::SeqCst);
        self.alarm.unpark();
    }
}

impl Alarm {
    /// Wakes the watchdog. It stays awake for as long as any loop is active.
    #[inline]
    pub(super) fn raise(&self) {
        if !self.is_awake.load(Ordering::SeqCst) && !self.is_awake.swap(true, Ordering::SeqCst) {
            self.unpark();
        }
    }

    fn unpark(&self) {
        self.thread.get().inspect(|thread| thread.unpark());
    }

    fn run(&self, is_paused: &dyn Fn() -> bool) {
        while !self.is_over.load(Ordering::SeqCst) {
            if !self.is_awake.load(Ordering::SeqCst) {
                std::thread::park();
            } else if self.check(is_paused) {
                std::thread::sleep(TICK);
            } else {
                self.is_awake.store(false, Ordering::SeqCst);
                // A task may have raised the alarm just before that store.
                let is_polling = |it: &Watched| {
                    it.shared.upgrade().is_some_and(|shared| shared.turn.load(Ordering::SeqCst) % 2 == 1)
                };
                if self.loops.lock().iter().any(is_polling) {
                    self.is_awake.store(true, Ordering::SeqCst);
                }
            }
        }
    }

    /// Replaces the threads of blocked loops. Returns whether any loop was active since the last check.
    fn check(&self, is_paused: &dyn Fn() -> bool) -> bool {
        let mut is_active = false;
        self.loops.lock().retain_mut(|watched| {
            let Some(shared) = watched.shared.upgrade() else { return false };
            let turn = shared.turn.load(Ordering::SeqCst);
            // A thread that was left behind may hold a lock, on which the loop can block without announcing it.
            is_active |= turn != watched.turn || turn % 2 == 1 || shared.blocked.load(Ordering::SeqCst) > 0;
            let is_stuck = std::mem::replace(&mut watched.turn, turn) == turn && turn % 2 == 1;
            watched.ticks = if is_stuck { watched.ticks.saturating_add(1) } else { 0 };
            if is_stuck {
                shared.release_deferred();
            }
            // A replacement for a thread that only lacks a CPU would lack one too.
            let is_runnable = || ottla_platform::is_thread_runnable(shared.thread_id.load(Ordering::Relaxed));
            if is_stuck && !is_paused() && (watched.ticks >= RUNNABLE_TICKS || is_runnable() != Some(true)) {
                shared.replace_thread(turn, MAX_BLOCKED_THREADS);
            }
            true
        });
        is_active
    }
}
