//! A coordinator's shards: one for each partition of its topic that this node leads. Each has its own lock,
//! which is held for one request at a time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use ottla_coordinator::{CoordinatorShard, Moment, ShardDriver, Token};
use ottla_metrics::line_budget::LineBudget;
use parking_lot::{Mutex, MutexGuard, RwLock};
use tokio::sync::{Notify, mpsc, oneshot};

use super::clock::Clock;
use super::context::{CoordinatorContext, Inner};
use super::partition_writer::CoordinatorLog;

/// The rate limit on shards' log lines: the burst, and the milliseconds per further line.
const LINES: (u32, i64) = (1_000, 200);

/// The background tasks that shards emit, each with its shard's partition.
pub(crate) type BackgroundTasks<S> = mpsc::UnboundedReceiver<(i32, <S as CoordinatorShard>::Task)>;

/// The shards of this node.
pub(crate) struct CoordinatorRuntime<S: CoordinatorShard> {
    config: RwLock<S::Config>,
    pub(super) clock: Clock,
    pub(super) shards: RwLock<BTreeMap<i32, Arc<CoordinatorContext<S>>>>,
    /// An unloaded shard that responds for the partitions that this node does not lead.
    not_coordinator: Arc<CoordinatorContext<S>>,
    /// The earliest shard deadline, on [`Clock`].
    pub(super) next_tick_ms: AtomicI64,
    pub(super) earlier: Notify,
    /// The rate limit on shards' log lines.
    lines: Arc<LineBudget>,
    /// Sends shards with uncommitted appends to the task that watches their high watermarks.
    behind: mpsc::UnboundedSender<Arc<CoordinatorContext<S>>>,
    pub(super) to_follow: Mutex<Option<mpsc::UnboundedReceiver<Arc<CoordinatorContext<S>>>>>,
    background_tasks: mpsc::UnboundedSender<(i32, S::Task)>,
    to_run: Mutex<Option<BackgroundTasks<S>>>,
    /// The last logged reason why clients cannot be served.
    last_logged: Mutex<String>,
}

/// A shard that is waiting to be loaded.
pub(crate) struct Loading<S: CoordinatorShard> {
    pub(super) index: i32,
    pub(super) partition: Arc<dyn CoordinatorLog>,
    pub(super) context: Arc<CoordinatorContext<S>>,
}

impl<S: CoordinatorShard> CoordinatorRuntime<S> {
    pub(crate) fn new(config: S::Config) -> CoordinatorRuntime<S> {
        let clock = Clock::start();
        let mut unloaded = ShardDriver::new(config.clone(), -1);
        unloaded.unload(clock.now());
        let lines = Arc::new(LineBudget::new(LINES.0, LINES.1));
        let (behind, to_follow) = mpsc::unbounded_channel();
        let (background_tasks, to_run) = mpsc::unbounded_channel();
        let outputs = (lines.clone(), behind.clone(), background_tasks.clone());
        CoordinatorRuntime {
            config: RwLock::new(config),
            clock,
            shards: RwLock::default(),
            not_coordinator: CoordinatorContext::new(-1, None, unloaded, outputs),
            lines,
            next_tick_ms: AtomicI64::new(i64::MAX),
            earlier: Notify::new(),
            behind,
            to_follow: Mutex::new(Some(to_follow)),
            background_tasks,
            to_run: Mutex::new(Some(to_run)),
            last_logged: Mutex::default(),
        }
    }

    /// Creates the shard for a partition that this node now leads. Requests get
    /// `COORDINATOR_LOAD_IN_PROGRESS` until [`CoordinatorRuntime::load`] completes.
    ///
    /// Returns `None` if this node has remained the leader. As in Kafka, an epoch bump alone needs no reload.
    pub(crate) fn lead(
        &self,
        index: i32,
        partition: Arc<dyn CoordinatorLog>,
        leader_epoch: i32,
    ) -> Option<Loading<S>> {
        let current = self.shards.read().get(&index).cloned();
        if let Some(context) = current
            && context
                .partition
                .as_ref()
                .is_some_and(|led| std::ptr::addr_eq(Arc::as_ptr(led), Arc::as_ptr(&partition)))
        {
            let mut inner = context.inner.lock();
            if inner.driver.has_remained_leader(leader_epoch) {
                inner.driver.set_leader_epoch(leader_epoch);
                context.process_effects(&mut inner, self.clock.now());
                return None;
            }
        }
        self.resign(index);
        let mut shards = self.shards.write();
        let driver = ShardDriver::new(self.config.read().clone(), leader_epoch);
        let outputs = (self.lines.clone(), self.behind.clone(), self.background_tasks.clone());
        let context = CoordinatorContext::new(index, Some(partition.clone()), driver, outputs);
        shards.insert(index, context.clone());
        Some(Loading { index, partition, context })
    }

    /// Unloads a partition's shard. Its pending requests fail immediately with `NOT_COORDINATOR`.
    pub(crate) fn resign(&self, index: i32) {
        let gone = self.shards.write().remove(&index);
        if let Some(context) = gone {
            context.unload(self.clock.now());
        }
    }

    fn context(&self, partition: i32) -> Arc<CoordinatorContext<S>> {
        self.shards.read().get(&partition).unwrap_or(&self.not_coordinator).clone()
    }

    /// Submits a request to the shard of `partition`. The response may be ready immediately.
    pub(crate) fn schedule_operation(
        &self,
        partition: i32,
        request: impl FnOnce(&mut S, Moment, Token),
    ) -> ResponseFuture<S::Response> {
        let (sender, mut receiver) = oneshot::channel();
        let context = self.context(partition);
        let (context, inner) = self.lock_for_request(&context);
        self.run(context, inner, |inner, now| {
            inner.last_token += 1;
            let token = inner.last_token;
            inner.waiting.insert(token, sender);
            request(inner.driver.shard_mut(), now, token);
        });
        match receiver.try_recv() {
            Ok(response) => ResponseFuture::Ready(response),
            Err(_) => ResponseFuture::Pending(receiver),
        }
    }

    /// Locks a shard for a request, or else the one that responds NOT_COORDINATOR.
    fn lock_for_request<'a>(
        &'a self,
        context: &'a Arc<CoordinatorContext<S>>,
    ) -> (&'a Arc<CoordinatorContext<S>>, MutexGuard<'a, Inner<S>>) {
        match context.lock_for_request() {
            Some(inner) => (context, inner),
            None => (&self.not_coordinator, self.not_coordinator.inner.lock()),
        }
    }

    /// Sends the shard of `partition` an event that has no response. Waits for the shard however long its disk takes.
    pub(crate) fn send_event(&self, partition: i32, event: impl FnOnce(&mut S, Moment)) {
        let context = self.context(partition);
        self.run(&context, context.inner.lock(), |inner, now| event(inner.driver.shard_mut(), now));
    }

    /// Like [`CoordinatorRuntime::send_event`], but holds no thread while the shard is busy.
    pub(crate) async fn deliver_event(&self, partition: i32, event: impl FnOnce(&mut S, Moment)) {
        self.context(partition).inner.until_free().await;
        self.send_event(partition, event);
    }

    /// Like [`CoordinatorRuntime::send_event`], but drops the event where a request would get NOT_COORDINATOR.
    pub(crate) fn offer_event(&self, partition: i32, event: impl FnOnce(&mut S, Moment)) {
        let context = self.context(partition);
        if let Some(inner) = context.lock_for_request() {
            self.run(&context, inner, |inner, now| event(inner.driver.shard_mut(), now));
        }
    }

    fn run(
        &self,
        context: &Arc<CoordinatorContext<S>>,
        mut inner: MutexGuard<'_, Inner<S>>,
        act: impl FnOnce(&mut Inner<S>, Moment),
    ) {
        let now = self.clock.now();
        act(&mut inner, now);
        context.process_effects(&mut inner, now);
        let deadline = inner.driver.next_deadline();
        drop(inner);
        self.schedule(deadline);
    }

    /// Returns the monotonic time on the shards' clock.
    pub(crate) fn running_ms(&self) -> i64 {
        self.clock.now().running_ms
    }

    /// Reads from the shard of `partition` under its lock.
    pub(crate) fn read_shard<T>(&self, partition: i32, read: impl FnOnce(&S) -> T) -> T {
        read(self.lock_for_request(&self.context(partition)).1.driver.shard())
    }

    /// Reads from the shard of `partition`, unless it is busy.
    pub(crate) fn try_read_shard<T>(&self, partition: i32, read: impl FnOnce(&S) -> T) -> Option<T> {
        Some(read(self.context(partition).inner.try_lock()?.driver.shard()))
    }

    /// Returns the configuration for new shards.
    pub(crate) fn config(&self) -> S::Config {
        self.config.read().clone()
    }

    /// Sets the configuration for new shards. Existing shards keep theirs.
    pub(crate) fn set_config(&self, config: S::Config) {
        *self.config.write() = config;
    }

    /// Advances the shards' clock by `ms` and fires the timers that expire. For tests.
    pub(crate) fn advance_time(&self, ms: i64) {
        self.clock.advance(ms);
        self.earlier.notify_one();
    }

    /// Returns whether `line` differs from the previous one, so that a client's retries are logged only once.
    pub(crate) fn is_new_message(&self, line: &str) -> bool {
        let mut last_logged = self.last_logged.lock();
        let is_new_message = *last_logged != line;
        if is_new_message {
            line.clone_into(&mut last_logged);
        }
        is_new_message
    }

    /// Returns the partitions that have a shard on this node.
    pub(crate) fn led(&self) -> Vec<i32> {
        self.shards.read().keys().copied().collect()
    }

    /// Takes the receiver of the shards' background tasks. Returns `None` after the first call.
    pub(crate) fn background_tasks(&self) -> Option<BackgroundTasks<S>> {
        self.to_run.lock().take()
    }

    pub(super) fn schedule(&self, deadline_ms: Option<i64>) {
        if let Some(deadline_ms) = deadline_ms
            && deadline_ms < self.next_tick_ms.fetch_min(deadline_ms, Ordering::SeqCst)
        {
            self.earlier.notify_one();
        }
    }
}

/// A shard's response, which may still be pending.
pub(crate) enum ResponseFuture<R> {
    Ready(R),
    Pending(oneshot::Receiver<R>),
}

impl<R> ResponseFuture<R> {
    /// Waits for the response. Returns `None` if the shard was dropped without responding.
    pub(crate) async fn wait(self) -> Option<R> {
        match self {
            ResponseFuture::Ready(response) => Some(response),
            ResponseFuture::Pending(receiver) => receiver.await.ok(),
        }
    }
}
