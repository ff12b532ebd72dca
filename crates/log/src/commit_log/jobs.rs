//! Worker threads for blocking calls, and runtime-independent futures for their results.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::task::{Context, Poll, Waker};
use std::thread::Builder;

use ottla_base::ids::Offset;
use parking_lot::Mutex;

use super::{CommitLog, CommitLogError};

type Job = Box<dyn FnOnce() + Send>;
type Outcome<T> = Result<T, CommitLogError>;
/// A flush request: the log and the reply channel.
type Flush = (CommitLog, Reply<Offset>);

#[derive(Debug)]
enum State<T> {
    Open(Option<Waker>),
    Done(Outcome<T>),
    /// The result was taken, or the sender was dropped.
    Over,
}

/// The sending half of a one-shot result.
#[derive(Debug)]
pub(super) struct Reply<T>(Arc<Mutex<State<T>>>);

/// The receiving half of a one-shot result.
#[derive(Debug)]
pub(super) struct JobFuture<T>(Arc<Mutex<State<T>>>);

fn promise<T>() -> (Reply<T>, JobFuture<T>) {
    let state = Arc::new(Mutex::new(State::Open(None)));
    (Reply(state.clone()), JobFuture(state))
}

impl<T> Reply<T> {
    fn put(&self, next: State<T>) {
        let mut state = self.0.lock();
        if let State::Open(waker) = &mut *state {
            let waker = waker.take();
            *state = next;
            drop(state);
            waker.into_iter().for_each(Waker::wake);
        }
    }

    fn send(self, outcome: Outcome<T>) {
        self.put(State::Done(outcome));
    }
}

impl<T> Drop for Reply<T> {
    fn drop(&mut self) {
        self.put(State::Over);
    }
}

impl<T> Future for JobFuture<T> {
    type Output = Outcome<T>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Outcome<T>> {
        let mut state = self.0.lock();
        if let State::Open(waker) = &mut *state {
            *waker = Some(context.waker().clone());
            return Poll::Pending;
        }
        match std::mem::replace(&mut *state, State::Over) {
            State::Done(outcome) => Poll::Ready(outcome),
            _ => Poll::Ready(Err(CommitLogError::Closed)),
        }
    }
}

/// One thread for reads and writes and one for flushes, so that neither waits for an fsync. Both exit on
/// drop.
#[derive(Debug)]
pub(super) struct Threads {
    jobs: Sender<Job>,
    flushes: Sender<Flush>,
}

impl Threads {
    pub(super) fn start() -> std::io::Result<Threads> {
        let (jobs, inbox) = channel::<Job>();
        Builder::new()
            .name("commit-log".to_owned())
            .spawn(move || inbox.into_iter().for_each(|job| job()))?;
        let (flushes, inbox) = channel();
        Builder::new().name("commit-log-flush".to_owned()).spawn(move || flush(&inbox))?;
        Ok(Threads { jobs, flushes })
    }

    /// Queues a job for the worker thread. Jobs run in order.
    pub(super) fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> Outcome<T> + Send + 'static,
    ) -> JobFuture<T> {
        let (reply, future) = promise();
        // If the thread has exited, the reply is dropped and the future returns `Closed`.
        let _ = self.jobs.send(Box::new(move || reply.send(job())));
        future
    }

    pub(super) fn flush(&self, log: CommitLog) -> JobFuture<Offset> {
        let (reply, future) = promise();
        let _ = self.flushes.send((log, reply));
        future
    }
}

/// Serves flush requests. Those that arrive during an fsync share the next one (group commit).
fn flush(inbox: &Receiver<Flush>) {
    while let Ok((log, reply)) = inbox.recv() {
        let others: Vec<Flush> = inbox.try_iter().collect();
        let end = log.flush();
        drop(log);
        for (log, reply) in others {
            // The error cannot be cloned, so after a failure each request flushes again to get its own.
            let end = end.as_ref().map_or_else(|_| log.flush(), |end| Ok(*end));
            drop(log);
            reply.send(end);
        }
        reply.send(end);
    }
}
