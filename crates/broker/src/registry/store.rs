//! This node's copy of the schema registry. [`ottla_registry::consistency`] makes the decisions that keep it current.
//!
//! The thread `schema-store` runs that protocol and its requests to the brokers. `schema-apply` applies records, and
//! `schema-decide` parses and compares schemas. A caller's thread only looks up IDs, and never waits for a lock.

pub(super) mod auditing;
mod brokers;
mod checkpoint;
mod copy;
mod driver;
mod metrics;
mod repair;
#[cfg(test)]
mod tests;
mod topic;

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::Instant;

use ottla_audit::Caller;
use ottla_registry::consistency::{DEADLINE_MS, Failure, LEASE_MS};
use ottla_registry::{Access, Authorizer, Decision, Registry, Request, Response};
use ottla_schemas::Compatibility;
use parking_lot::{Mutex, RwLock};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

use crate::audit::AuditLog;
use crate::controller::ControllerHost;
use crate::lifecycle::clock::wall_ms;
use crate::lifecycle::{resources, supervise};
use crate::partition::ReplicaManager;
use crate::storage::disk_pool::DiskPool;
use copy::{LocalCopy, Prepared};
use driver::{Command, Freshness};

/// The most requests that wait for the copy or for a worker.
const MAX_REQUESTS: usize = 10_000;
/// The threads that decide requests: one per core within these bounds, so that one costly schema delays no other request.
const DECIDING_THREADS: (usize, usize) = (2, 4);

/// The node's settings that the store uses.
struct Settings {
    topic: String,
    start_offset: i64,
    group_id: String,
    default_level: Compatibility,
}

impl Settings {
    fn empty_copy(&self, replicas: &ReplicaManager) -> LocalCopy {
        LocalCopy::new(
            Registry::new(self.default_level).with_ids(replicas.lifecycle().cluster_id(), &self.group_id),
        )
    }
}

/// A request that counts against [`MAX_REQUESTS`] for as long as any queue has it.
struct Admitted {
    request: Request,
    authorizer: Arc<dyn Authorizer + Send + Sync>,
    /// Set if the request may write.
    caller: Option<Caller>,
    _permit: OwnedSemaphorePermit,
}

/// This node's copy of the registry. Every broker has one as `Services::schemas`. It starts nothing before its first use.
pub(crate) struct SchemaStore {
    replicas: Arc<ReplicaManager>,
    pub(super) audit_log: Arc<AuditLog>,
    settings: Settings,
    /// Set when the broker has joined the cluster. Its metadata is not a part of the past from then on.
    controller: OnceLock<Arc<ControllerHost>>,
    has_joined: Notify,
    /// The queue of the thread `schema-store`, or why there is none. [`MAX_REQUESTS`] bounds it.
    commands: OnceLock<Result<mpsc::UnboundedSender<Command>, String>>,
    thread: Mutex<Option<JoinHandle<()>>>,
    admission: Arc<Semaphore>,
    deciding: DiskPool,
    applying: DiskPool,
    copy: RwLock<LocalCopy>,
    generation: AtomicU64,
    /// Wakes the task that writes repairs.
    has_changed: Notify,
    /// Why the copy is invalid.
    halt: OnceLock<String>,
    /// The origin of [`SchemaStore::now_ms`].
    created: Instant,
    lease_end_ms: AtomicI64,
    is_refreshing: AtomicBool,
    metrics: metrics::Metrics,
}

fn stopping() -> Failure {
    Failure::new(Failure::STORE, "this node is shutting down; use another node")
}

impl SchemaStore {
    pub(crate) fn new(replicas: &Arc<ReplicaManager>, audit_log: Arc<AuditLog>) -> SchemaStore {
        let node = replicas.static_config();
        let config = node.schema_registry().map_err(|problems| problems.to_string()).and_then(|config| {
            let level = config.compatibility_level.parse::<Compatibility>().map_err(|it| it.to_string())?;
            match node.roles.broker {
                true => Ok(Settings {
                    topic: config.topic,
                    start_offset: config.start_offset,
                    group_id: config.group_id,
                    default_level: level,
                }),
                false => Err("only a broker has the schema registry".to_owned()),
            }
        });
        let (settings, commands) = match config {
            Ok(settings) => (settings, OnceLock::new()),
            Err(why) => {
                let (topic, start_offset, group_id, default_level) = Default::default();
                (Settings { topic, start_offset, group_id, default_level }, OnceLock::from(Err(why)))
            }
        };
        let pool = |name, threads| {
            let pool = DiskPool::new(name, threads);
            pool.attach(replicas.lifecycle());
            pool
        };
        SchemaStore {
            replicas: replicas.clone(),
            copy: RwLock::new(settings.empty_copy(replicas)),
            settings,
            controller: OnceLock::new(),
            has_joined: Notify::new(),
            audit_log,
            commands,
            thread: Mutex::default(),
            admission: Arc::new(Semaphore::new(MAX_REQUESTS)),
            deciding: pool("schema-decide", DECIDING_THREADS.0),
            applying: pool("schema-apply", 1),
            generation: AtomicU64::new(0),
            has_changed: Notify::new(),
            halt: OnceLock::new(),
            created: Instant::now(),
            lease_end_ms: AtomicI64::new(i64::MIN),
            is_refreshing: AtomicBool::new(false),
            metrics: Default::default(),
        }
    }

    /// Call this when the broker has joined the cluster. Requests wait until then.
    pub(crate) fn attach(&self, controller: &Arc<ControllerHost>) {
        self.controller.get_or_init(|| controller.clone());
        self.has_joined.notify_one();
    }

    /// Starts loading the topic, if that has not happened.
    pub(crate) fn start(self: &Arc<Self>) {
        self.commands.get_or_init(|| {
            self.deciding.set_max_threads(resources::cores().clamp(DECIDING_THREADS.0, DECIDING_THREADS.1));
            let (commands, thread) = driver::spawn(self.clone())
                .map_err(|error| format!("failed to start the thread of the schema registry: {error}"))?;
            *self.thread.lock() = Some(thread);
            Ok(commands)
        });
    }

    /// Fails all requests, and waits for the threads.
    pub(crate) fn stop(&self) {
        if let Ok(commands) = self.commands.get_or_init(|| Err(stopping().message)) {
            let _ = commands.send(Command::Stop);
        }
        let thread = self.thread.lock().take();
        // A panic has failed the node already.
        let _ = thread.map(JoinHandle::join);
        self.invalidate(stopping().message);
        self.deciding.stop();
        self.applying.stop();
    }

    /// Serves a request within a deadline, linearizably. It may be called on any tokio runtime, and does its CPU work elsewhere.
    pub(crate) async fn execute(
        self: &Arc<Self>,
        request: Request,
        authorizer: Arc<dyn Authorizer + Send + Sync>,
        caller: Option<Caller>,
    ) -> Response {
        let access = request.access();
        // Before the lookup, which must see all that the lease's barrier has waited for.
        let lease_left_ms = self.lease_end_ms.load(Ordering::Acquire).saturating_sub(self.now_ms());
        let found = self.look_up(&request, &*authorizer).filter(|decision| !decision.needs_barrier);
        let known = match found.map(|decision| decision.response) {
            Some(response) if access == Access::None => return response,
            Some(response) if response.status == 200 && lease_left_ms > 0 => {
                if lease_left_ms < LEASE_MS / 2 && !self.is_refreshing.swap(true, Ordering::Relaxed) {
                    let _ = self.send(Command::Refresh);
                }
                return response;
            }
            found => found.filter(|response| response.status == 200),
        };
        let served = Box::pin(self.serve(request, authorizer, caller, known)).await;
        served.unwrap_or_else(|failure| Response::error(failure.code, &failure.message))
    }

    /// Waits until this copy has every write that was acknowledged before the call, and then runs `read` on a worker thread.
    /// Returns the result with the generation that it saw, or why the registry is unavailable. It may be called on a network thread.
    pub(crate) async fn read<T: Send + 'static>(
        self: &Arc<Self>,
        read: impl FnOnce(&Registry) -> T + Send + 'static,
    ) -> Result<(T, u64), String> {
        let permit = self.admit().map_err(|failure| failure.message)?;
        self.barrier(false).await.map_err(|failure| failure.message)?;
        let work = move |copy: &LocalCopy| {
            let _permit = permit;
            read(&copy.registry)
        };
        self.on_worker(work).await.map_err(|failure| failure.message)
    }

    /// A number that grows whenever this copy changes or becomes invalid. It is one atomic load.
    pub(crate) fn generation(&self) -> u64 {
        self.generation.load(Ordering::SeqCst)
    }

    /// `known` is the copy's response to a lookup by ID, if it succeeded.
    async fn serve(
        self: &Arc<Self>,
        request: Request,
        authorizer: Arc<dyn Authorizer + Send + Sync>,
        caller: Option<Caller>,
        known: Option<Response>,
    ) -> Result<Response, Failure> {
        let admitted = Arc::new(Admitted { request, authorizer, caller, _permit: self.admit()? });
        if admitted.request.access() != Access::None
            && self.barrier(known.is_some()).await? == Freshness::Stale
        {
            return known.ok_or_else(stopping);
        }
        if let Some(decision) = self.look_up(&admitted.request, &*admitted.authorizer) {
            return Ok(decision.response);
        }
        self.decide_and_write(Some(admitted)).await
    }

    /// Without a request, it writes only repairs.
    async fn decide_and_write(
        self: &Arc<Self>,
        admitted: Option<Arc<Admitted>>,
    ) -> Result<Response, Failure> {
        let prepared = self.decide(admitted.clone()).await?;
        let Some(proposal) = prepared.proposal else {
            self.audit(admitted.as_deref(), &prepared, true);
            return Ok(prepared.response);
        };
        let (done, response) = oneshot::channel();
        self.send(Command::Write(proposal, driver::Write { admitted, prepared, done }))?;
        response.await.map_err(|_| stopping())?
    }

    /// Decides a cheap request on the calling thread, unless records are being applied.
    fn look_up(&self, request: &Request, authorizer: &dyn Authorizer) -> Option<Decision> {
        if !matches!(request.access(), Access::None | Access::ReadById) {
            return None;
        }
        // This overtakes records that wait for a costly decision.
        let copy = self.copy.try_read_recursive()?;
        supervise::catch(|| copy.registry.decide(request, authorizer, wall_ms()))
    }

    async fn decide(self: &Arc<Self>, admitted: Option<Arc<Admitted>>) -> Result<Prepared, Failure> {
        let work = move |copy: &LocalCopy| match admitted {
            Some(admitted) => copy.prepare(&admitted.request, &*admitted.authorizer),
            None => copy.prepare_repair(),
        };
        self.on_worker(work).await.map(|(prepared, _)| prepared)
    }

    /// Runs `work` on a worker thread, and returns its result with the generation of the copy.
    async fn on_worker<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&LocalCopy) -> T + Send + 'static,
    ) -> Result<(T, u64), Failure> {
        let (store, deadline_ms, (done, result)) =
            (self.clone(), self.now_ms() + DEADLINE_MS, oneshot::channel());
        self.deciding.run(move || {
            if done.is_closed() {
                return;
            }
            let copy = store.copy.read();
            // In this order, so that the generation of a copy that has become invalid is never returned.
            let (generation, halt) = (store.generation(), store.halt.get());
            let result = if let Some(why) = halt {
                Err(Failure::new(Failure::STORE, why))
            } else if store.now_ms() > deadline_ms {
                Err(Failure::new(Failure::TIMEOUT, "the schema registry of this node is overloaded; retry later"))
            } else {
                supervise::catch(|| (work(&copy), generation)).ok_or_else(|| {
                    let why = "the request has hit a bug in the schema registry; report the panic in this node's log";
                    Failure::new(Failure::STORE, why)
                })
            };
            drop(done.send(result));
        });
        result.await.map_err(|_| stopping())?
    }

    async fn barrier(self: &Arc<Self>, is_known_id: bool) -> Result<Freshness, Failure> {
        let (done, freshness) = oneshot::channel();
        self.send(Command::Read { is_known_id, done })?;
        freshness.await.map_err(|_| stopping())?
    }

    fn admit(&self) -> Result<OwnedSemaphorePermit, Failure> {
        self.admission.clone().try_acquire_owned().map_err(|_| {
            let why =
                format!("the schema registry of this node has {MAX_REQUESTS} pending requests; retry later");
            Failure::new(Failure::STORE, why)
        })
    }

    fn send(self: &Arc<Self>, command: Command) -> Result<(), Failure> {
        self.start();
        match self.commands.get() {
            Some(Ok(commands)) => commands.send(command).map_err(|_| stopping()),
            Some(Err(why)) => Err(Failure::new(Failure::STORE, why)),
            None => Err(stopping()),
        }
    }

    fn invalidate(&self, why: String) {
        self.lease_end_ms.store(i64::MIN, Ordering::Release);
        self.halt.get_or_init(|| why);
        self.generation.fetch_add(1, Ordering::SeqCst);
    }

    fn now_ms(&self) -> i64 {
        self.created.elapsed().as_millis() as i64
    }
}
