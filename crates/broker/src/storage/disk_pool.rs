//! A thread pool for blocking disk work outside the hot path: fsync, loading, retention and deletion.

use std::io;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;

use parking_lot::Mutex;

use crate::lifecycle::Lifecycle;
use crate::lifecycle::pause::Pause;
use crate::lifecycle::supervise::{Supervised, panic_if_requested};

type Job = Box<dyn FnOnce() + Send>;

/// The pool. Jobs start in FIFO order and run concurrently.
pub(crate) struct DiskPool {
    jobs: Mutex<Option<mpsc::Sender<Job>>>,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

impl DiskPool {
    pub(crate) fn start(threads: usize, lifecycle: &Arc<Lifecycle>) -> io::Result<DiskPool> {
        let (jobs, queue) = mpsc::channel::<Job>();
        let queue = Arc::new(Mutex::new(queue));
        let start = |index| {
            let (queue, supervised) = (queue.clone(), Supervised::new(lifecycle, "disk thread"));
            std::thread::Builder::new().name(format!("disk-{index}")).spawn(move || {
                let _supervised = supervised;
                loop {
                    let Ok(job) = queue.lock().recv() else { return };
                    panic_if_requested("disk");
                    job();
                }
            })
        };
        let threads = (0..threads.max(1)).map(start).collect::<io::Result<Vec<_>>>()?;
        Ok(DiskPool { jobs: Mutex::new(Some(jobs)), threads: Mutex::new(threads) })
    }

    /// Runs `job` as soon as a thread is free; after [`DiskPool::stop`] it is dropped.
    pub(crate) fn run(&self, job: impl FnOnce() + Send + 'static) {
        if let Some(jobs) = &*self.jobs.lock() {
            let _ = jobs.send(Box::new(job));
        }
    }

    /// Blocks the pool's threads for as long as the node is paused.
    pub(crate) fn block_while_paused(&self, pause: &Arc<Pause>) {
        let threads = self.threads.lock().len();
        for thread in (0..threads).map(|_| pause.thread()) {
            self.run(move || thread.block_while_paused());
        }
    }

    /// Waits until all jobs are done and ends the threads.
    pub(crate) fn stop(&self) {
        drop(self.jobs.lock().take());
        for thread in self.threads.lock().drain(..) {
            let _ = thread.join();
        }
    }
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
    use super::*;

    #[test]
    fn jobs_are_all_run_before_the_stop() {
        let pool = DiskPool::start(2, &Arc::default()).unwrap();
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
    fn a_job_that_panics_fails_the_node() {
        let lifecycle = Arc::<Lifecycle>::default();
        let pool = DiskPool::start(1, &lifecycle).unwrap();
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
