//! Tasks that end with their handle.

use std::panic::resume_unwind;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::task::JoinHandle;

/// Work that goes on while its caller does something else. Dropping it cancels it, and its panic is the caller's.
pub(crate) struct Task<T>(JoinHandle<T>);

impl<T: Send + 'static> Task<T> {
    pub(crate) fn spawn(work: impl Future<Output = T> + Send + 'static) -> Task<T> {
        let work: Pin<Box<dyn Future<Output = T> + Send>> = Box::pin(work);
        Task(tokio::spawn(work))
    }

    /// Runs a computation on the blocking pool.
    pub(crate) fn blocking(work: impl FnOnce() -> T + Send + 'static) -> Task<T> {
        let work: Box<dyn FnOnce() -> T + Send> = Box::new(work);
        Task(tokio::task::spawn_blocking(work))
    }
}

impl<T> Future for Task<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        match std::task::ready!(Pin::new(&mut self.0).poll(context)) {
            Ok(value) => Poll::Ready(value),
            Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
            // The runtime is shutting down, and drops the caller too.
            Err(_) => Poll::Pending,
        }
    }
}

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Waits for the task and removes it, or for ever if there is none. It is cancel safe.
pub(crate) async fn finish<T>(task: &mut Option<Task<T>>) -> T {
    let Some(running) = task else { return std::future::pending().await };
    let value = running.await;
    *task = None;
    value
}
