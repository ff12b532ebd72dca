//! Supervision of essential threads and tasks (Kafka's `FaultHandler`). If one panics, the node fails instead
//! of running on without heartbeats, fetches or ISR changes.
//!
//! Panics are not caught: a panic means a broken invariant, so the state in memory cannot be trusted. The `ottla`
//! program aborts in its panic hook. A program that embeds a node keeps its own hook, and sees the node fail. The one
//! exception is work that only reads, such as comparing a client's schemas: see [`is_panic_caught`].

use std::cell::Cell;
use std::sync::{Arc, LazyLock, Weak};

use crate::lifecycle::Lifecycle;

/// A guard that fails the node if it is dropped during a panic.
pub(crate) struct Supervised {
    lifecycle: Weak<Lifecycle>,
    name: &'static str,
}

impl Supervised {
    /// Creates the guard for the thread or task with this name. Keep it for as long as that runs.
    pub(crate) fn new(lifecycle: &Arc<Lifecycle>, name: &'static str) -> Supervised {
        Supervised { lifecycle: Arc::downgrade(lifecycle), name }
    }
}

impl Drop for Supervised {
    fn drop(&mut self) {
        if std::thread::panicking()
            && let Some(lifecycle) = self.lifecycle.upgrade()
        {
            lifecycle.fail(&format!("the {} panicked", self.name));
        }
    }
}

thread_local! {
    static IS_CATCHING: Cell<bool> = const { Cell::new(false) };
}

/// Returns whether a panic on this thread would now fail only one request, and leave the node's state intact. A panic hook
/// that ends the process should return instead.
pub fn is_panic_caught() -> bool {
    IS_CATCHING.get()
}

/// Runs work that changes no shared state. Returns `None` if it panics.
#[cfg(feature = "schema-registry")]
pub(crate) fn catch<T>(work: impl FnOnce() -> T) -> Option<T> {
    let was_catching = IS_CATCHING.replace(true);
    let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(work));
    IS_CATCHING.set(was_catching);
    result.ok()
}

/// Panics if the process was started with `OTTLA_TEST_PANIC=<name>`, so that the panic policy can be tested in the shipped
/// program. Neither a request nor a configuration key can trigger it.
pub(crate) fn panic_if_requested(name: &str) {
    static REQUESTED: LazyLock<Option<String>> = LazyLock::new(|| std::env::var("OTTLA_TEST_PANIC").ok());
    assert!(REQUESTED.as_deref() != Some(name), "OTTLA_TEST_PANIC={name} is set");
}

/// Spawns a task whose panic fails the node.
pub(crate) fn spawn(
    lifecycle: &Arc<Lifecycle>,
    name: &'static str,
    work: impl Future<Output = ()> + Send + 'static,
) {
    let supervised = Supervised::new(lifecycle, name);
    crate::event_loop::spawn(async move {
        let _supervised = supervised;
        work.await;
    });
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::sync::Notify;
    use tokio::time::timeout;

    use super::*;

    async fn has_failed(lifecycle: &Lifecycle, within: Duration) -> bool {
        timeout(within, lifecycle.failed()).await.is_ok()
    }

    #[tokio::test(flavor = "current_thread")]
    async fn a_task_that_panics_stops_the_node() {
        let lifecycle = Arc::new(Lifecycle::default());
        spawn(&lifecycle, "heartbeat task", async {
            tokio::task::yield_now().await;
            panic!("on purpose");
        });
        assert!(has_failed(&lifecycle, Duration::from_secs(60)).await);
    }

    #[tokio::test(flavor = "current_thread")]
    async fn a_task_that_ends_stops_nothing() {
        let (lifecycle, ended) = (Arc::new(Lifecycle::default()), Arc::new(Notify::new()));
        let signal = ended.clone();
        spawn(&lifecycle, "ISR task", async move { signal.notify_one() });
        timeout(Duration::from_secs(60), ended.notified()).await.expect("it ends");
        tokio::task::yield_now().await;
        assert!(!has_failed(&lifecycle, Duration::ZERO).await);
        assert_eq!(Arc::weak_count(&lifecycle), 0, "the task is no longer supervised");
    }

    #[tokio::test(flavor = "current_thread")]
    async fn a_thread_that_panics_stops_the_node_and_one_that_ends_does_not() {
        let lifecycle = Arc::new(Lifecycle::default());
        let run = |work: fn()| {
            let supervised = Supervised::new(&lifecycle, "replica fetcher");
            std::thread::spawn(move || {
                let _supervised = supervised;
                work();
            })
            .join()
        };
        run(|| {}).expect("it ends");
        assert!(!has_failed(&lifecycle, Duration::ZERO).await);
        assert!(run(|| panic!("on purpose")).is_err());
        assert!(has_failed(&lifecycle, Duration::ZERO).await);
    }

    #[test]
    fn a_panic_after_the_node_is_dropped_is_ignored() {
        let lifecycle = Arc::new(Lifecycle::default());
        let supervised = Supervised::new(&lifecycle, "replica fetcher");
        drop(lifecycle);
        let ended = std::thread::spawn(move || {
            let _supervised = supervised;
            panic!("on purpose");
        })
        .join();
        assert!(
            ended.is_err(),
            "the panic of the thread is not lost, and being dropped by it is no second one"
        );
    }
}
