//! Pauses one node in a process that runs several, for fault injection. To its peers it looks like a process
//! between `SIGSTOP` and `SIGCONT`: its sockets stay open and the kernel buffers incoming data, but nothing
//! is read.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use tokio::sync::watch;

/// How long [`Pause::settle`] waits for a busy thread. In unit tests it is only a hang guard.
const SETTLE: Duration = Duration::from_secs(if cfg!(test) { 60 } else { 1 });

/// Blocks a node's threads between tasks, so that none holds a lock while paused.
#[derive(Debug, Default)]
pub(crate) struct Pause {
    threads: Mutex<Threads>,
    changed: Condvar,
    /// Wakes event loops that sleep.
    is_paused: watch::Sender<bool>,
}

#[derive(Debug, Default)]
struct Threads {
    is_paused: bool,
    all: usize,
    still: usize,
}

impl Pause {
    /// Asks the threads to pause. Returns false if the node was already paused.
    pub(crate) fn begin(&self) -> bool {
        let was_paused = std::mem::replace(&mut self.threads.lock().is_paused, true);
        self.is_paused.send_replace(true);
        !was_paused
    }

    /// Waits until all registered threads have paused, for at most [`SETTLE`].
    pub(crate) fn settle(&self) {
        let until = Instant::now() + SETTLE;
        let mut threads = self.threads.lock();
        while threads.is_paused && threads.still < threads.all {
            if self.changed.wait_until(&mut threads, until).timed_out() {
                return;
            }
        }
    }

    /// Resumes all threads.
    pub(crate) fn end(&self) {
        self.is_paused.send_replace(false);
        let mut threads = self.threads.lock();
        threads.is_paused = false;
        self.changed.notify_all();
        while !threads.is_paused && threads.still > 0 {
            self.changed.wait(&mut threads);
        }
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.threads.lock().is_paused
    }

    /// Blocks a background thread while the node is paused. [`Pause::settle`] does not wait for such threads.
    pub(crate) fn wait(&self) {
        let mut threads = self.threads.lock();
        while threads.is_paused {
            self.changed.wait(&mut threads);
        }
    }

    /// Registers a thread until the returned guard is dropped.
    pub(crate) fn thread(self: &Arc<Pause>) -> Thread {
        self.threads.lock().all += 1;
        Thread(self.clone())
    }

    /// Returns a task that blocks its whole event loop while the node is paused.
    pub(crate) fn hold(self: &Arc<Pause>) -> impl Future<Output = ()> + Send + 'static {
        let (thread, mut is_paused) = (self.thread(), self.is_paused.subscribe());
        async move {
            // The thread keeps the sender.
            while is_paused.wait_for(|now| *now).await.is_ok() {
                thread.block_while_paused();
            }
        }
    }
}

/// The registration of a thread that [`Pause::settle`] waits for.
pub(crate) struct Thread(Arc<Pause>);

impl Thread {
    /// Blocks the calling thread until the node resumes.
    pub(crate) fn block_while_paused(&self) {
        let Pause { threads, changed, .. } = &*self.0;
        let mut threads = threads.lock();
        threads.still += 1;
        changed.notify_all();
        while threads.is_paused {
            changed.wait(&mut threads);
        }
        threads.still -= 1;
        changed.notify_all();
    }
}

impl Drop for Thread {
    fn drop(&mut self) {
        self.0.threads.lock().all -= 1;
        self.0.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::mpsc;

    use super::*;

    /// Starts an event loop that increments a counter. The receiver signals its exit.
    fn counter(pause: &Arc<Pause>) -> (Arc<AtomicUsize>, mpsc::Receiver<()>) {
        let (count, (over, end)) = (Arc::<AtomicUsize>::default(), mpsc::channel());
        let (counted, hold) = (count.clone(), pause.hold());
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
            runtime.spawn(hold);
            runtime.block_on(async {
                while over.send(()).is_ok() {
                    counted.fetch_add(1, Ordering::SeqCst);
                    tokio::time::sleep(Duration::from_micros(100)).await;
                }
            });
        });
        (count, end)
    }

    #[test]
    fn nothing_happens_between_the_pause_and_its_end() {
        let pause = Arc::<Pause>::default();
        let (count, _end) = counter(&pause);
        for _ in 0..20 {
            assert!(pause.begin() && !pause.begin());
            pause.settle();
            let before = count.load(Ordering::SeqCst);
            std::thread::sleep(Duration::from_millis(2));
            assert_eq!(count.load(Ordering::SeqCst), before);
            pause.end();
            assert!(!pause.is_paused());
            while count.load(Ordering::SeqCst) == before {
                std::thread::yield_now();
            }
        }
    }

    #[test]
    fn a_thread_that_has_ended_is_not_waited_for() {
        let pause = Arc::<Pause>::default();
        let (_, end) = counter(&pause);
        drop(end);
        while pause.threads.lock().all > 0 {
            std::thread::yield_now();
        }
        let begun = Instant::now();
        pause.begin();
        pause.settle();
        assert!(begun.elapsed() < SETTLE);
        pause.end();
        pause.thread().block_while_paused();
    }
}
