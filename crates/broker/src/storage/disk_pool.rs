//! A queue of blocking disk work. Its threads start when there is work, and exit when there is none for a while.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::sync::oneshot;

use crate::lifecycle::Lifecycle;
use crate::lifecycle::supervise::{Supervised, panic_if_requested};

/// How long a thread waits for work before it exits.
const IDLE_TIME: Duration = Duration::from_secs(10);

type Job = Box<dyn FnOnce() + Send>;

/// The queue and its threads. Jobs start in FIFO order. The callers bound its length.
pub(crate) struct DiskPool {
    shared: Arc<Shared>,
}

struct Shared {
    name: &'static str,
    state: Mutex<State>,
    has_work: Condvar,
    thread_ended: Condvar,
}

#[derive(Default)]
struct State {
    jobs: VecDeque<Job>,
    max_threads: usize,
    threads: usize,
    /// The threads that are in a job.
    busy: usize,
    is_stopped: bool,
    ignores_pause: bool,
    lifecycle: Weak<Lifecycle>,
}

impl DiskPool {
    pub(crate) fn new(name: &'static str, max_threads: usize) -> DiskPool {
        let state = Mutex::new(State { max_threads, ..State::default() });
        DiskPool {
            shared: Arc::new(Shared { name, state, has_work: Condvar::new(), thread_ended: Condvar::new() }),
        }
    }

    /// Lets jobs start while the node is paused, because a thread waits for them that pauses itself.
    pub(crate) fn ignoring_pause(self) -> DiskPool {
        self.shared.state.lock().ignores_pause = true;
        self
    }

    /// Makes a panic in a job fail this node, and jobs wait while it is paused.
    pub(crate) fn attach(&self, lifecycle: &Arc<Lifecycle>) {
        self.shared.state.lock().lifecycle = Arc::downgrade(lifecycle);
    }

    /// Changes the limit. Surplus threads exit after their job.
    pub(crate) fn set_max_threads(&self, max_threads: usize) {
        self.shared.state.lock().max_threads = max_threads.max(1);
    }

    /// Returns the number of jobs that are queued or running.
    pub(crate) fn pending(&self) -> usize {
        let state = self.shared.state.lock();
        state.jobs.len() + state.busy
    }

    /// Runs `job` as soon as a thread is free; after [`DiskPool::stop`] it is dropped.
    pub(crate) fn run(&self, job: impl FnOnce() + Send + 'static) {
        self.run_boxed(Box::new(job));
    }

    fn run_boxed(&self, job: Box<dyn FnOnce() + Send>) {
        let mut state = self.shared.state.lock();
        if state.is_stopped {
            return drop((state, job));
        }
        state.jobs.push_back(job);
        if state.jobs.len() + state.busy <= state.threads || state.threads >= state.max_threads {
            drop(state);
            self.shared.has_work.notify_one();
            return;
        }
        state.threads += 1;
        drop(state);
        let shared = self.shared.clone();
        if let Err(error) =
            std::thread::Builder::new().name(self.shared.name.into()).spawn(move || shared.serve(IDLE_TIME))
        {
            tracing::warn!(
                "failed to start a {} thread: {error}; its work runs on the calling thread",
                self.shared.name
            );
            self.shared.serve(Duration::ZERO);
        }
    }

    /// Runs `job` and returns a receiver of its result. The receiver fails if the node stops first.
    pub(crate) fn call<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (done, result) = oneshot::channel();
        self.run(move || drop(done.send(job())));
        result
    }

    /// Waits until all jobs are done and ends the threads.
    pub(crate) fn stop(&self) {
        let mut state = self.shared.state.lock();
        state.is_stopped = true;
        self.shared.has_work.notify_all();
        while state.threads > 0 {
            self.shared.thread_ended.wait(&mut state);
        }
    }
}

impl Drop for DiskPool {
    fn drop(&mut self) {
        self.shared.state.lock().is_stopped = true;
        self.shared.has_work.notify_all();
    }
}

impl Shared {
    fn serve(&self, idle_time: Duration) {
        let mut state = self.state.lock();
        let mut has_timed_out = false;
        while state.threads <= state.max_threads {
            if let Some(job) = state.jobs.pop_front() {
                let (lifecycle, ignores_pause) = (state.lifecycle.upgrade(), state.ignores_pause);
                state.busy += 1;
                MutexGuard::unlocked(&mut state, || run_job(job, lifecycle, ignores_pause));
                state.busy -= 1;
                has_timed_out = false;
            } else if state.is_stopped || has_timed_out {
                break;
            } else {
                has_timed_out = self.has_work.wait_for(&mut state, idle_time).timed_out();
            }
        }
        state.threads -= 1;
        // This thread may have taken the wake-up for a job that it leaves to the others.
        self.has_work.notify_one();
        self.thread_ended.notify_all();
    }
}

fn run_job(job: Job, lifecycle: Option<Arc<Lifecycle>>, ignores_pause: bool) {
    let pause = lifecycle.as_ref().filter(|_| !ignores_pause).map(|lifecycle| lifecycle.pause().thread());
    pause.as_ref().inspect(|thread| thread.block_while_paused());
    // A panic has failed the node by the time it is caught. The thread goes on, so that the node can stop.
    let _ = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
        let _supervised = lifecycle.as_ref().map(|lifecycle| Supervised::new(lifecycle, "disk thread"));
        if !ignores_pause {
            panic_if_requested("disk");
        }
        job();
    }));
}

/// Runs `work` on every item and waits for the results, which are ordered by group but not within one.
///
/// Each group (a log directory) gets up to `threads` threads, so that a slow disk delays only its own items
/// (`num.recovery.threads.per.data.dir`).
pub(crate) fn in_parallel<T: Send, R: Send>(
    groups: Vec<Vec<T>>,
    threads: usize,
    work: impl Fn(T) -> R + Sync,
) -> Vec<R> {
    if groups.iter().map(Vec::len).sum::<usize>() < 2 {
        return groups.into_iter().flatten().map(work).collect();
    }
    let work = &work;
    std::thread::scope(|scope| {
        let mut running = Vec::new();
        for group in groups {
            let count = threads.clamp(1, group.len().max(1));
            let queue = Arc::new(Mutex::new(group.into_iter()));
            for _ in 0..count {
                let queue = queue.clone();
                running.push(scope.spawn(move || {
                    let next = || queue.lock().next();
                    std::iter::from_fn(next).map(work).collect::<Vec<R>>()
                }));
            }
        }
        let done = running.into_iter().map(|thread| match thread.join() {
            Ok(done) => done,
            Err(panic) => std::panic::resume_unwind(panic),
        });
        done.flatten().collect()
    })
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn jobs_are_all_run_before_the_stop() {
        let pool = DiskPool::new("test", 2);
        let (sender, receiver) = mpsc::channel();
        for n in 0..100 {
            let sender = sender.clone();
            pool.run(move || sender.send(n).unwrap());
        }
        pool.stop();
        assert_eq!(receiver.try_iter().count(), 100);
        pool.run(|| panic!("stopped"));
    }

    #[test]
    fn threads_start_up_to_the_limit() {
        let pool = DiskPool::new("test", 1);
        pool.set_max_threads(3);
        // This ends only if three jobs run at once.
        let barrier = Arc::new(std::sync::Barrier::new(4));
        for barrier in std::iter::repeat_n(barrier.clone(), 6) {
            pool.run(move || _ = barrier.wait());
        }
        assert_eq!(pool.shared.state.lock().threads, 3);
        assert_eq!(pool.pending(), 6);
        (0..2).for_each(|_| _ = barrier.wait());
        pool.stop();
    }

    #[test]
    fn a_job_that_panics_fails_the_node() {
        let lifecycle = Arc::<Lifecycle>::default();
        let pool = DiskPool::new("test", 1);
        pool.attach(&lifecycle);
        pool.run(|| panic!("as expected"));
        pool.stop();
        assert_eq!(lifecycle.failure(), Some("the disk thread panicked"));
    }

    #[test]
    fn each_group_has_threads_of_its_own() {
        let groups = |sizes: &[usize]| sizes.iter().enumerate().map(|(g, n)| vec![g; *n]).collect::<Vec<_>>();
        // This ends only if all of them run concurrently.
        let barrier = std::sync::Barrier::new(6);
        let mut done = in_parallel(groups(&[2, 2, 2]), 2, |group| {
            barrier.wait();
            group * 10
        });
        assert_eq!(done, [0, 0, 10, 10, 20, 20]);
        done = in_parallel(groups(&[500, 0, 1]), 3, |group| group);
        assert_eq!(done.iter().filter(|group| **group == 0).count(), 500);
        assert_eq!(done.last(), Some(&2));
        assert_eq!(in_parallel(groups(&[0, 1]), 1, |group| group), [1]);
    }
}
