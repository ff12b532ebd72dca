//! This node's recent plans, and its one rebalance or drain. Both are kept only in memory: after a restart, a new
//! plan finds the remaining work in the cluster.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use hyper::StatusCode;
use ottla_admin::moves::{self, Goal, Observer, Plan, Progress};
use ottla_client::{Cluster, TopicPartition};
use ottla_records::clock::now_ms;
use serde::Serialize;
use tokio::sync::Semaphore;
use uuid::Uuid;

use super::worker::{self, Connector, NO_THREAD, one_line};
use crate::api::ApiError;

/// The number of plans kept. Each holds the assignment of the whole cluster.
const MAX_PLANS: usize = 8;
/// The number kept for one logged-in user, who must not be able to evict the plans of others.
const MAX_PLANS_PER_USER: usize = 2;
const PLAN_LIFETIME: Duration = Duration::from_secs(15 * 60);
/// The number of concurrent previews, and of concurrent changes, each of which has a thread.
const MAX_THREADS: usize = 2;
const MAX_MESSAGES: usize = 50;

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

struct SavedPlan {
    id: String,
    user: Option<String>,
    plan: Arc<Plan>,
}

/// The plans and the run of this node.
pub(crate) struct Runs {
    plans: Arc<Mutex<VecDeque<SavedPlan>>>,
    last: Mutex<Option<Arc<Run>>>,
    pub(super) preview_permits: Arc<Semaphore>,
    /// Separate, so that viewers cannot delay a cancellation.
    pub(super) change_permits: Arc<Semaphore>,
}

impl Default for Runs {
    fn default() -> Runs {
        let permits = || Arc::new(Semaphore::new(MAX_THREADS));
        Runs {
            plans: Arc::default(),
            last: Mutex::default(),
            preview_permits: permits(),
            change_permits: permits(),
        }
    }
}

impl Runs {
    /// Keeps a user's plan for a while, and returns its id.
    pub(super) fn save(&self, user: Option<String>, plan: Plan) -> String {
        let id = Uuid::new_v4().to_string();
        let mut plans = lock(&self.plans);
        let own = plans.iter().enumerate().filter(|(_, saved)| user.is_some() && saved.user == user);
        let surplus = own.map(|(index, _)| index).nth(MAX_PLANS_PER_USER - 1);
        if let Some(index) = surplus {
            plans.remove(index);
        }
        plans.truncate(MAX_PLANS - 1);
        plans.push_front(SavedPlan { id: id.clone(), user, plan: Arc::new(plan) });
        let (all, expired) = (self.plans.clone(), id.clone());
        tokio::spawn(async move {
            tokio::time::sleep(PLAN_LIFETIME).await;
            lock(&all).retain(|saved| saved.id != expired);
        });
        id
    }

    pub(super) fn plan(&self, id: &str, user: Option<&str>) -> Result<Arc<Plan>, ApiError> {
        let plans = lock(&self.plans);
        let saved = plans.iter().find(|saved| saved.id == id && saved.user.as_deref() == user);
        let why = "this plan has expired, so nothing was changed; preview again";
        saved.map(|saved| saved.plan.clone()).ok_or_else(|| ApiError::new(StatusCode::CONFLICT, why))
    }

    pub(super) fn last(&self) -> Option<Arc<Run>> {
        lock(&self.last).clone()
    }

    /// Fails if a run is in progress.
    pub(super) fn check_idle(&self) -> Result<(), ApiError> {
        check_finished(self.last().as_deref())
    }

    /// Executes a plan in the background, unless a run is in progress.
    pub(super) fn start(
        &self,
        run: Run,
        plan: Plan,
        throttle: Option<i64>,
        connector: Connector,
    ) -> Result<(), ApiError> {
        let run = Arc::new(run);
        {
            let mut last = lock(&self.last);
            check_finished(last.as_deref())?;
            *last = Some(run.clone());
        }
        let mut reporter = Reporter(run);
        worker::spawn(move || async move {
            let result =
                async { plan.execute(&connector.connect().await?, throttle, &mut reporter).await }.await;
            let Some((undo, connector)) = reporter.0.finish_unless_cancelled(result) else { return };
            let result = async { undo.apply(&connector.connect().await?, &mut reporter).await }.await;
            lock(&reporter.0.state).finish(RunPhase::Cancelled, result);
        });
        Ok(())
    }
}

fn check_finished(run: Option<&Run>) -> Result<(), ApiError> {
    let why = "a rebalance or drain is already running on this node; wait for it, or cancel it";
    if run.is_some_and(Run::is_active) { Err(ApiError::new(StatusCode::CONFLICT, why)) } else { Ok(()) }
}

/// The cleanup of a cancellation.
pub(super) enum Undo {
    Undrain(BTreeSet<i32>),
    Cancel(BTreeSet<TopicPartition>),
}

impl Undo {
    pub(super) async fn apply(&self, cluster: &Cluster, observer: &mut dyn Observer) -> Result<(), String> {
        match self {
            Undo::Undrain(ids) => moves::undrain(cluster, ids, observer).await,
            Undo::Cancel(partitions) => moves::cancel(cluster, partitions, observer).await,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
enum RunPhase {
    Running,
    Cancelling,
    Done,
    Cancelled,
    Failed,
}

/// A rebalance or a drain that this node has started.
#[derive(Debug, Clone, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct RunStatus {
    id: String,
    /// The brokers that it drains. Empty for a rebalance.
    drain: Vec<i32>,
    /// The user who started it. Null if authentication is disabled.
    user: Option<String>,
    phase: RunPhase,
    /// The limit in bytes per second, if there is one.
    throttle: Option<i64>,
    started_ms: u64,
    ended_ms: Option<u64>,
    partitions: usize,
    partitions_left: usize,
    bytes: u64,
    bytes_copied: u64,
    /// Its last 50 steps and warnings, the oldest first.
    messages: VecDeque<RunMessage>,
    /// The cause, if it has failed.
    error: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct RunMessage {
    text: String,
    is_warning: bool,
}

struct RunState {
    status: RunStatus,
    /// A requested cancellation, with the credentials of the user who requested it.
    cancellation: Option<(Undo, Connector)>,
}

impl RunState {
    fn finish(&mut self, success: RunPhase, result: Result<(), String>) {
        let status = &mut self.status;
        status.phase = if result.is_ok() { success } else { RunPhase::Failed };
        status.error = result.err().map(|why| one_line(&why));
        status.ended_ms = Some(now_ms() as u64);
        if status.phase == RunPhase::Done {
            (status.partitions_left, status.bytes_copied) = (0, status.bytes);
        }
        match &status.error {
            Some(why) => tracing::warn!("the console's reassignment {} failed: {why}", status.id),
            None => tracing::info!("the console's reassignment {} ended: {:?}", status.id, status.phase),
        }
    }
}

/// A run, shared between its thread and the handlers.
pub(super) struct Run {
    pub(super) id: String,
    /// The brokers that it drains.
    pub(super) drain: BTreeSet<i32>,
    /// The partitions that it moves or waits for.
    pub(super) partitions: BTreeSet<TopicPartition>,
    /// Its moves as input for kafka-reassign-partitions, unless it has none of its own.
    pub(super) json: Option<String>,
    state: Mutex<RunState>,
}

impl Run {
    pub(super) fn new(plan: &Plan, user: Option<String>, throttle: Option<i64>) -> Run {
        let (id, moves) = (Uuid::new_v4().to_string(), plan.moves());
        let drain = match plan.goal() {
            Goal::Drain { ids, .. } => ids.clone(),
            _ => BTreeSet::new(),
        };
        let status = RunStatus {
            id: id.clone(),
            drain: drain.iter().copied().collect(),
            user,
            phase: RunPhase::Running,
            throttle,
            started_ms: now_ms() as u64,
            ended_ms: None,
            partitions: moves.len(),
            partitions_left: moves.len(),
            bytes: moves.iter().map(|one| one.bytes).sum(),
            bytes_copied: 0,
            messages: VecDeque::new(),
            error: None,
        };
        Run {
            id,
            drain,
            json: (!moves.is_empty()).then(|| plan.reassignment_json()),
            partitions: moves
                .into_iter()
                .map(|one| one.partition)
                .chain(plan.awaited().iter().cloned())
                .collect(),
            state: Mutex::new(RunState { status, cancellation: None }),
        }
    }

    pub(super) fn status(&self) -> RunStatus {
        lock(&self.state).status.clone()
    }

    pub(super) fn is_active(&self) -> bool {
        lock(&self.state).status.ended_ms.is_none()
    }

    /// Makes the run's thread stop and then apply `undo`, so that no move can start after its cancellation. Returns
    /// false if the run has ended or is being cancelled.
    pub(super) fn cancel(&self, undo: Undo, connector: Connector) -> bool {
        let mut state = lock(&self.state);
        let is_running = state.status.phase == RunPhase::Running;
        if is_running {
            state.status.phase = RunPhase::Cancelling;
            state.cancellation = Some((undo, connector));
        }
        is_running
    }

    fn finish_unless_cancelled(&self, result: Result<(), String>) -> Option<(Undo, Connector)> {
        let mut state = lock(&self.state);
        if state.cancellation.is_none() {
            state.finish(RunPhase::Done, result);
        }
        state.cancellation.take()
    }

    fn log(&self, text: &str, is_warning: bool) {
        let message = RunMessage { text: text.to_owned(), is_warning };
        let messages = &mut lock(&self.state).status.messages;
        if messages.back() != Some(&message) {
            messages.push_back(message);
        }
        if messages.len() > MAX_MESSAGES {
            messages.pop_front();
        }
    }
}

/// The thread's handle to its run.
struct Reporter(Arc<Run>);

impl Observer for Reporter {
    fn info(&mut self, message: &str) {
        self.0.log(message, false);
    }

    fn warning(&mut self, message: &str) {
        self.0.log(message, true);
    }

    fn progress(&mut self, progress: Progress) {
        let status = &mut lock(&self.0.state).status;
        (status.partitions_left, status.bytes_copied) = (progress.partitions_left, progress.bytes_copied);
    }

    fn should_stop(&self) -> bool {
        lock(&self.0.state).cancellation.is_some()
    }
}

/// Ends a run whose thread never started, which would otherwise block every later one.
impl Drop for Reporter {
    fn drop(&mut self) {
        if self.0.is_active() {
            lock(&self.0.state).finish(RunPhase::Failed, Err(NO_THREAD.to_owned()));
        }
    }
}

/// Collects the warnings of work that a request waits for.
#[derive(Default)]
pub(super) struct Warnings(pub(super) Vec<String>);

impl Observer for Warnings {
    fn info(&mut self, _: &str) {}

    fn warning(&mut self, message: &str) {
        self.0.push(message.to_owned());
    }

    fn progress(&mut self, _: Progress) {}
}
