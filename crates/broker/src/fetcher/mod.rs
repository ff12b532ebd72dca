//! Replica fetchers (Kafka's `ReplicaFetcherManager`). Each of the `num.replica.fetchers` threads owns a
//! subset of the follower partitions and has one connection per leader.
//!
//! The work is incremental, with no periodic scan of all partitions. A partition whose leader changes is
//! pushed to its thread's
//! [`FetchQueue`]. The thread passes it to that leader's [`ReplicaFetcher`], which sends only the changes.

mod fetch_session_handler;
mod partition_states;
mod replica_fetcher;

use std::collections::{HashMap, HashSet};
use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tracing::{error, info};

use crate::lifecycle::supervise::Supervised;
use crate::partition::Partition;
use crate::partition::ReplicaManager;
use crate::partition::fetch_queue::FetchQueue;
use partition_states::Key;
use replica_fetcher::{Change, ReplicaFetcher};

/// The delay that batches consecutive changes.
const BATCH_DELAY: Duration = Duration::from_millis(2);

/// The owner of the replica fetcher threads.
#[derive(Debug, Default)]
pub(crate) struct ReplicaFetcherManager {
    running: Mutex<Option<Running>>,
}

#[derive(Debug)]
struct Running {
    threads: Vec<JoinHandle<()>>,
    stop: watch::Sender<bool>,
}

impl Running {
    fn end(self) {
        self.stop.send_replace(true);
        for thread in self.threads {
            if thread.join().is_err() {
                error!("a replica fetcher had panicked");
            }
        }
    }
}

impl ReplicaFetcherManager {
    /// Starts the threads.
    pub(crate) fn start(&self, replicas: &Arc<ReplicaManager>) -> io::Result<()> {
        let count = replicas.config().replication.fetchers.max(1) as usize;
        *self.running.lock() = Some(run(replicas, count)?);
        Ok(())
    }

    /// Restarts the threads and redistributes the partitions if `num.replica.fetchers` has changed.
    pub(crate) fn resize(&self, replicas: &Arc<ReplicaManager>) {
        let count = replicas.config().replication.fetchers.max(1) as usize;
        let mut running = self.running.lock();
        if running.as_ref().is_none_or(|now| now.threads.len() == count) {
            return;
        }
        if let Some(before) = running.take() {
            before.end();
        }
        match run(replicas, count) {
            Ok(now) => *running = Some(now),
            Err(error) => return replicas.fail(&format!("the replica fetchers cannot start: {error}")),
        }
        info!("[ReplicaFetcherManager id={}] {count} replica fetchers per source", replicas.node_id());
    }

    /// Stops the threads, abandoning the fetches in flight.
    pub(crate) fn stop(&self) {
        if let Some(running) = self.running.lock().take() {
            running.end();
        }
    }
}

/// Starts `count` threads and distributes the partitions among them.
fn run(replicas: &Arc<ReplicaManager>, count: usize) -> io::Result<Running> {
    let queues: Vec<Arc<FetchQueue>> = (0..count).map(|_| Arc::default()).collect();
    // Install the queues before scanning the partitions, so that no concurrent change is missed.
    replicas.brokers().set_queues(queues.clone());
    for partition in replicas.partitions().all() {
        replicas.brokers().notify_fetcher(&partition);
    }
    let mut running = Running { threads: Vec::new(), stop: watch::Sender::new(false) };
    for (number, queue) in queues.into_iter().enumerate() {
        let (replicas, mut stop) = (replicas.clone(), running.stop.subscribe());
        let thread = move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_io().enable_time().build();
            let runtime = match runtime {
                Ok(runtime) => runtime,
                Err(error) => return replicas.fail(&format!("a replica fetcher cannot start: {error}")),
            };
            let _supervised = Supervised::new(replicas.lifecycle(), "replica fetcher");
            runtime.spawn(replicas.lifecycle().pause().hold());
            runtime.block_on(async {
                tokio::select! {
                    _ = stop.wait_for(|stop| *stop) => {}
                    () = follow(&replicas, &queue) => {}
                }
            });
        };
        let started = std::thread::Builder::new().name(format!("fetcher-{number}")).spawn(thread);
        match started {
            Ok(thread) => running.threads.push(thread),
            Err(error) => {
                running.end();
                return Err(error);
            }
        }
    }
    Ok(running)
}

/// The leader that a partition is fetched from.
#[derive(Debug, PartialEq, Eq)]
struct Followed {
    leader: i32,
    leader_epoch: i32,
    /// Distinguishes a partition from one that was deleted and recreated.
    of: *const Partition,
}

/// A task that fetches from one leader.
struct Fetching {
    fetcher: Arc<ReplicaFetcher>,
    task: AbortHandle,
    partitions: usize,
}

/// Runs one fetcher task per leader for this thread's partitions.
async fn follow(replicas: &Arc<ReplicaManager>, queue: &FetchQueue) {
    let mut assigned: HashMap<Key, Followed> = HashMap::new();
    let mut fetching: HashMap<i32, Fetching> = HashMap::new();
    loop {
        let mut touched = HashSet::new();
        for partition in queue.take().await {
            let key = (partition.topic_id(), partition.index());
            let of = Arc::as_ptr(&partition);
            let followed =
                partition.following().map(|(leader, leader_epoch)| Followed { leader, leader_epoch, of });
            let before = assigned.get(&key);
            if followed.is_none() && before.is_some_and(|before| before.of != of) {
                // A late notification from a deleted partition.
                continue;
            }
            let is_new = before != followed.as_ref();
            if let Some(leader) = before.map(|before| before.leader)
                && followed.as_ref().is_none_or(|followed| followed.leader != leader)
                && let Some(known) = fetching.get_mut(&leader)
            {
                known.fetcher.put(Change::Leave(key), false);
                known.partitions -= 1;
                touched.insert(leader);
                assigned.remove(&key);
            }
            let Some(followed) = followed else { continue };
            let known = fetching.entry(followed.leader).or_insert_with(|| {
                let fetcher = Arc::new(ReplicaFetcher::new(followed.leader));
                let task = tokio::spawn(watched(replicas.clone(), fetcher.clone())).abort_handle();
                Fetching { fetcher, task, partitions: 0 }
            });
            known.fetcher.put(Change::Join(key, partition), is_new);
            touched.insert(followed.leader);
            if assigned.insert(key, followed).is_none() {
                known.partitions += 1;
            }
        }
        for leader in touched {
            let Some(known) = fetching.get(&leader) else { continue };
            if known.partitions == 0 {
                known.task.abort();
                fetching.remove(&leader);
            } else {
                known.fetcher.wake();
            }
        }
        tokio::time::sleep(BATCH_DELAY).await;
    }
}

async fn watched(replicas: Arc<ReplicaManager>, fetcher: Arc<ReplicaFetcher>) {
    let _supervised = Supervised::new(replicas.lifecycle(), "replica fetcher");
    replica_fetcher::run(replicas, fetcher).await;
}
