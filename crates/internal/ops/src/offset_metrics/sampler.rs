//! Samples consumer lag for one console user, with that user's ACLs.
//!
//! The first request that needs lag starts a task. It ends, and frees the history, some time after the last such request
//! or when the session ends. Without that task nothing runs.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use ottla_records::clock::now_ms;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout};

use super::OffsetSnapshot;
use super::collect::{Purpose, collect};
use super::lag_history::{LagHistory, STEP_MS};
use super::snapshot::STALE;
use crate::cluster_client::ClusterClient;

/// How long sampling continues after the last request.
const LINGER: Duration = Duration::from_secs(15 * 60);
/// Only this many users' samplers continue for that long. The others end after [`SHORT_LINGER`].
static LINGERING: Semaphore = Semaphore::const_new(8);
const SHORT_LINGER: Duration = Duration::from_secs(90);
/// In a cluster with at most [`FEW_GROUPS`], a request starts a sample early if the last one is this old.
const FRESH: Duration = Duration::from_secs(3);
const FEW_GROUPS: usize = 1_000;
/// How long a request waits for the first sample.
const FIRST_WAIT: Duration = Duration::from_secs(2);

type Snapshot = Option<Arc<OffsetSnapshot>>;

/// One user's lag sampling.
pub(crate) struct LagSampler {
    client: Arc<ClusterClient>,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    /// Notifies after every attempt, also a failed one.
    snapshot: watch::Sender<Snapshot>,
    early: Notify,
}

#[derive(Default)]
struct State {
    task: Option<AbortHandle>,
    used: Option<Instant>,
    /// The end of the last attempt.
    sampled: Option<Instant>,
    groups: usize,
    history: LagHistory,
}

impl LagSampler {
    pub(crate) fn new(client: Arc<ClusterClient>) -> LagSampler {
        LagSampler { client, shared: Arc::default() }
    }

    /// Returns the latest snapshot without waiting, and starts or prolongs the sampling.
    pub(crate) fn latest(&self) -> Snapshot {
        let mut state = self.shared.lock();
        state.used = Some(Instant::now());
        if state.task.is_none() {
            let (client, shared) = (self.client.clone(), self.shared.clone());
            let sample = move |previous| {
                let client = client.clone();
                async move { collect(&client, previous, Purpose::Console).await.ok() }
            };
            let task = tokio::spawn(async move {
                let permit = LINGERING.try_acquire();
                shared.run(if permit.is_ok() { LINGER } else { SHORT_LINGER }, sample).await;
            });
            state.task = Some(task.abort_handle());
        } else if state.groups <= FEW_GROUPS && state.sampled.is_some_and(|at| at.elapsed() >= FRESH) {
            self.shared.early.notify_waiters();
        }
        self.shared.snapshot.borrow().clone().filter(|snapshot| snapshot.at.elapsed() < STALE)
    }

    /// Like [`LagSampler::latest`], but waits briefly if the first sample is still being taken.
    pub(crate) async fn recent(&self) -> Snapshot {
        let mut attempts = self.shared.snapshot.subscribe();
        let latest = self.latest();
        if self.shared.lock().sampled.is_some() {
            return latest;
        }
        let _ = timeout(FIRST_WAIT, attempts.changed()).await;
        self.latest()
    }

    pub(crate) fn with_history<T>(&self, read: impl FnOnce(&mut LagHistory) -> T) -> T {
        read(&mut self.shared.lock().history)
    }
}

impl Drop for LagSampler {
    fn drop(&mut self) {
        if let Some(task) = self.shared.lock().task.take() {
            task.abort();
        }
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes a sample in every step of the history, until there has been no request for `linger`.
    async fn run<F: Future<Output = Option<OffsetSnapshot>>>(
        &self,
        linger: Duration,
        sample: impl Fn(Snapshot) -> F,
    ) {
        loop {
            let previous = self.snapshot.borrow().clone();
            let snapshot = sample(previous).await;
            if !self.store(snapshot, linger) {
                return;
            }
            let until_next_ms = STEP_MS - now_ms().rem_euclid(STEP_MS);
            // At least a second, so that rates are not computed from two readings at almost the same time.
            let _ = timeout(
                Duration::from_millis(until_next_ms.max(1_000).unsigned_abs()),
                self.early.notified(),
            )
            .await;
        }
    }

    /// Stores the result of an attempt. Returns whether sampling continues.
    fn store(&self, snapshot: Option<OffsetSnapshot>, linger: Duration) -> bool {
        let mut state = self.lock();
        if state.used.is_none_or(|used| used.elapsed() >= linger) {
            *state = State::default();
            self.snapshot.send_replace(None);
            return false;
        }
        state.sampled = Some(Instant::now());
        if let Some(snapshot) = &snapshot {
            let lags: Vec<_> = snapshot.group_lags().collect();
            state.groups = lags.len();
            state.history.record(snapshot.at_ms, lags);
        }
        self.snapshot.send_modify(|last| *last = snapshot.map(Arc::new).or(last.take()));
        true
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::offset_metrics::tests::snapshot;

    #[tokio::test]
    async fn sampling_ends_and_frees_its_memory_when_the_console_is_unused() {
        let (shared, samples) = (Shared::default(), Cell::new(0));
        shared.lock().used = Some(Instant::now());
        let sample = |previous: Snapshot| {
            samples.set(samples.get() + 1);
            assert_eq!(previous.is_some(), samples.get() > 1);
            if samples.get() == 3 {
                assert_eq!(shared.lock().history.view("g").len(), 1);
                shared.lock().used = None;
            }
            shared.early.notify_one();
            async { Some(snapshot()) }
        };
        shared.run(LINGER, sample).await;
        assert_eq!(samples.get(), 3);
        assert!(shared.snapshot.borrow().is_none() && shared.lock().history.of_cluster().is_empty());

        shared.lock().used = Some(Instant::now());
        assert!(shared.store(None, LINGER) && !shared.store(None, Duration::ZERO));
    }
}
