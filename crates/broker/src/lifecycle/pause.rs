//! A node that stands still while others in its process go on: to everybody else it is what a process is between `SIGSTOP`
//! and `SIGCONT`. Its sockets stay open, the system takes what is sent to them, and nobody reads it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use tokio::sync::watch;

/// How long [`Pause::settle`] waits for a thread that is in the middle of something.
const SETTLE: Duration = Duration::from_secs(1);

/// Holds the threads of a node, each between two of its tasks: none of them keeps a lock meanwhile.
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
    /// Threads stand still from now on, each as soon as it gets to it; false when they do already.
    pub(crate) fn begin(&self) -> bool {
        let was_paused = std::mem::replace(&mut self.threads.lock().is_paused, true);
        self.is_paused.send_replace(true);
        !was_paused
    }

    /// Waits until all threads stand still.
    pub(crate) fn settle(&self) {
        let until = Instant::now() + SETTLE;
        let mut threads = self.threads.lock();
        while threads.is_paused && threads.still < threads.all {
            if self.changed.wait_until(&mut threads, until).timed_out() {
                return;
            }
        }
    }

    /// All go on.
    pub(crate) fn end(&self) {
        self.is_paused.send_replace(false);
        let mut threads = self.threads.lock();
        threads.is_paused = false;
        self.changed.notify_all();
        while !threads.is_paused && threads.still > 0 {
            self.changed.wait(&mut threads);
        }
    }

    /// Whether the node stands still.
    pub(crate) fn is_paused(&self) -> bool {
        self.threads.lock().is_paused
    }

    /// Holds a thread that works in the background, where it can wait: nobody waits for it.
    pub(crate) fn wait(&self) {
        let mut threads = self.threads.lock();
        while threads.is_paused {
            self.changed.wait(&mut threads);
        }
    }

    /// One of the node's threads, for as long as this is kept.
    pub(crate) fn thread(self: &Arc<Pause>) -> Thread {
        self.threads.lock().all += 1;
        Thread(self.clone())
    }

    /// A task that stops its whole event loop whenever the node stands still.
    pub(crate) fn hold(self: &Arc<Pause>) -> impl Future<Output = ()> + Send + 'static {
        let (thread, mut is_paused) = (self.thread(), self.is_paused.subscribe());
        async move {
            // The thread keeps the sender.
            while is_paused.wait_for(|now| *now).await.is_ok() {
                thread.stand_still();
            }
        }
    }
}

/// A thread that is waited for when the node is to stand still.
pub(crate) struct Thread(Arc<Pause>);

impl Thread {
    /// Blocks the calling thread until the node goes on.
    pub(crate) fn stand_still(&self) {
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

    /// An event loop that counts as fast as it can, and the end of which is the receiver's.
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
        pause.thread().stand_still();
    }
}
