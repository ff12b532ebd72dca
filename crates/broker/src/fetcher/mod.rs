//! Replica fetchers (Kafka's `ReplicaFetcherManager`). Each leader gets `num.replica.fetchers` connections per local log
//! directory, and directories share no thread. A slow leader or disk therefore holds up only its own partitions.
//!
//! The work is incremental, with no periodic scan of all partitions. A partition whose leader changes is pushed to the
//! [`FetchQueue`](crate::partition::fetch_queue::FetchQueue), and from there to its [`ReplicaFetcher`], which sends only
//! the changes.

mod fetch_session_handler;
mod partition_states;
mod replica_fetcher;

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};
use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::AbortHandle;
use tracing::{error, info, warn};

use crate::lifecycle::resources;
use crate::lifecycle::supervise::Supervised;
use crate::partition::Partition;
use crate::partition::ReplicaManager;
use partition_states::Key;
use replica_fetcher::{Change, ReplicaFetcher};

/// The delay that batches consecutive changes.
const BATCH_DELAY: Duration = Duration::from_millis(2);
/// The delay after a thread could not be started, as for lack of file descriptors.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// On a machine with fewer cores, this many leaders still get a thread each, because a fetcher may wait for fsyncs.
const MIN_THREADS_PER_DIR: usize = 4;

/// The owner of the replica fetcher threads. They start when they get their first partition.
#[derive(Default)]
pub(crate) struct ReplicaFetcherManager {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// `num.replica.fetchers`; zero before the start.
    per_leader: usize,
    is_stopped: bool,
    assigned: HashMap<Key, Followed>,
    fetching: HashMap<Route, Fetching>,
    /// The threads, by the [`Route::thread`] of their routes.
    threads: HashMap<Route, FetcherThread>,
}

/// The identity of one fetcher and its connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Route {
    leader: i32,
    dir: usize,
    /// Below `num.replica.fetchers`.
    number: usize,
}

impl Route {
    /// Returns the key of the route's thread. Leaders share threads only if there are more of them than cores.
    fn thread(self) -> Route {
        Route { leader: self.leader.rem_euclid(resources::cores().max(MIN_THREADS_PER_DIR) as i32), ..self }
    }
}

/// The fetcher that a partition is assigned to.
#[derive(Debug, PartialEq, Eq)]
struct Followed {
    route: Route,
    leader_epoch: i32,
    /// The partition's pointer identity, to detect that it was deleted and recreated.
    address: usize,
}

/// A task that fetches from one leader.
struct Fetching {
    fetcher: Arc<ReplicaFetcher>,
    task: AbortHandle,
    partitions: usize,
}

struct FetcherThread {
    runtime: Handle,
    stop: oneshot::Sender<()>,
    join: JoinHandle<()>,
}

impl ReplicaFetcherManager {
    /// Assigns partitions to fetchers until the node stops.
    pub(crate) async fn run(self: Arc<Self>, replicas: Arc<ReplicaManager>) {
        let queue = &replicas.brokers().fetch_queue;
        {
            let mut state = self.state.lock();
            queue.set_open(!state.is_stopped);
            state.distribute(&replicas);
        }
        loop {
            let changed = queue.take().await;
            let result = self.state.lock().assign(&replicas, changed);
            if let Err(error) = &result {
                warn!("failed to start the thread of a replica fetcher: {error}; trying again");
            }
            tokio::time::sleep(if result.is_ok() { BATCH_DELAY } else { RETRY_DELAY }).await;
        }
    }

    /// Returns the lowest fetch rate of any fetcher, or 0 if there is none.
    pub(crate) fn min_fetch_rate(&self, now: std::time::Instant) -> f64 {
        self.state
            .lock()
            .fetching
            .values()
            .map(|it| it.fetcher.fetch_rate(now))
            .reduce(f64::min)
            .unwrap_or(0.0)
    }

    /// Redistributes the partitions if `num.replica.fetchers` has changed.
    pub(crate) fn resize(&self, replicas: &ReplicaManager) {
        let mut state = self.state.lock();
        if ![0, configured(replicas)].contains(&state.per_leader) {
            state.distribute(replicas);
            info!(
                "[ReplicaFetcherManager id={}] {} replica fetchers per source",
                replicas.node_id(),
                state.per_leader
            );
        }
    }

    /// Stops the threads, abandoning the fetches in flight.
    pub(crate) fn stop(&self, replicas: &ReplicaManager) {
        let state =
            std::mem::replace(&mut *self.state.lock(), State { is_stopped: true, ..State::default() });
        replicas.brokers().fetch_queue.set_open(false);
        let joins: Vec<JoinHandle<()>> = state.threads.into_values().map(|thread| thread.stop()).collect();
        if joins.into_iter().filter_map(|join| join.join().err()).count() > 0 {
            error!("a replica fetcher had panicked");
        }
    }
}

fn configured(replicas: &ReplicaManager) -> usize {
    replicas.config().replication.fetchers.max(1) as usize
}

impl State {
    /// Applies `num.replica.fetchers` and queues every partition for assignment.
    fn distribute(&mut self, replicas: &ReplicaManager) {
        self.per_leader = configured(replicas);
        replicas.partitions().all().iter().for_each(|partition| replicas.brokers().notify_fetcher(partition));
    }

    /// Gives each partition to its fetcher. One whose fetcher cannot be started is queued again, and the others go on.
    fn assign(&mut self, replicas: &Arc<ReplicaManager>, changed: Vec<Arc<Partition>>) -> io::Result<()> {
        if self.is_stopped {
            return Ok(());
        }
        let (mut touched, mut failed, mut result) = (HashSet::new(), HashSet::new(), Ok(()));
        for partition in changed {
            let key = (partition.topic_id(), partition.index());
            let (address, dir) = (Arc::as_ptr(&partition).addr(), partition.dir());
            let number = (key.0.as_u128() as usize ^ key.1 as usize) % self.per_leader;
            let followed = partition.following();
            let followed = followed.map(|(leader, leader_epoch)| Followed {
                route: Route { leader, dir, number },
                leader_epoch,
                address,
            });
            let before = self.assigned.get(&key);
            if followed.is_none() && before.is_some_and(|before| before.address != address) {
                // A late notification from a deleted partition.
                continue;
            }
            let is_new = before != followed.as_ref();
            if let Some(route) = before.map(|before| before.route)
                && followed.as_ref().is_none_or(|followed| followed.route != route)
                && let Some(known) = self.fetching.get_mut(&route)
            {
                known.fetcher.put(Change::Leave(key), false);
                known.partitions -= 1;
                touched.insert(route);
                self.assigned.remove(&key);
            }
            let Some(followed) = followed else { continue };
            let route = followed.route;
            let is_added = !self.assigned.contains_key(&key);
            let known = match self.fetcher(replicas, route) {
                Ok(known) => known,
                Err(error) => {
                    if failed.insert(address) {
                        replicas.brokers().notify_fetcher(&partition);
                    }
                    result = Err(error);
                    continue;
                }
            };
            known.fetcher.put(Change::Join(key, partition), is_new);
            known.partitions += usize::from(is_added);
            self.assigned.insert(key, followed);
            touched.insert(route);
        }
        for route in touched {
            match self.fetching.entry(route) {
                Entry::Occupied(known) if known.get().partitions == 0 => known.remove().task.abort(),
                Entry::Occupied(known) => known.get().fetcher.wake(),
                Entry::Vacant(_) => {}
            }
        }
        result
    }

    /// Returns the fetcher of a route, and starts it and its thread if necessary.
    fn fetcher(&mut self, replicas: &Arc<ReplicaManager>, route: Route) -> io::Result<&mut Fetching> {
        let vacant = match self.fetching.entry(route) {
            Entry::Occupied(known) => return Ok(known.into_mut()),
            Entry::Vacant(vacant) => vacant,
        };
        let count = self.threads.len();
        let thread = match self.threads.entry(route.thread()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(vacant) => vacant.insert(FetcherThread::start(replicas, count)?),
        };
        let fetcher = Arc::new(ReplicaFetcher::new(route.leader));
        let task = thread.runtime.spawn(watched(replicas.clone(), fetcher.clone())).abort_handle();
        Ok(vacant.insert(Fetching { fetcher, task, partitions: 0 }))
    }
}

impl FetcherThread {
    fn start(replicas: &ReplicaManager, number: usize) -> io::Result<FetcherThread> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().enable_time().build()?;
        let (handle, (stop, stopped)) = (runtime.handle().clone(), oneshot::channel());
        runtime.spawn(replicas.lifecycle().pause().hold());
        let builder = std::thread::Builder::new().name(format!("fetcher-{number}"));
        let join = builder.spawn(move || drop(runtime.block_on(stopped)))?;
        Ok(FetcherThread { runtime: handle, stop, join })
    }

    fn stop(self) -> JoinHandle<()> {
        drop(self.stop);
        self.join
    }
}

async fn watched(replicas: Arc<ReplicaManager>, fetcher: Arc<ReplicaFetcher>) {
    let _supervised = Supervised::new(replicas.lifecycle(), "replica fetcher");
    replica_fetcher::run(replicas, fetcher).await;
}
