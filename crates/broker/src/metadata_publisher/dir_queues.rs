//! Applies metadata changes to partitions in the queues of their log directories.
//!
//! The metadata thread waits for that work, so that a client which sees a partition in the image also finds it. It does not
//! wait for an unresponsive directory: the other directories and the clients need the changes that follow, above all the
//! new leaders of that directory's partitions.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use uuid::Uuid;

use crate::partition::ReplicaManager;

/// The interval at which the metadata thread checks a directory that it is waiting for.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// How long the metadata thread waits for a responsive directory while another one is unresponsive.
const MAX_WAIT: Duration = Duration::from_secs(2);
/// With this many changes queued, the metadata thread waits even for an unresponsive directory.
const MAX_BACKLOG: usize = 10_000;

/// A topic id and a partition index.
pub(super) type Key = (Uuid, i32);

/// The dispatcher of the metadata thread.
pub(crate) struct DirQueues {
    replicas: Arc<ReplicaManager>,
    /// The partitions with work that was not waited for, and its queue. Their later work must follow it there, even if the
    /// partition is not open yet or has moved.
    backlog: Mutex<HashMap<Key, usize>>,
}

impl DirQueues {
    pub(crate) fn new(replicas: Arc<ReplicaManager>) -> DirQueues {
        DirQueues { replicas, backlog: Mutex::default() }
    }

    /// Forgets the backlog of directories that have caught up. Call it before each metadata change.
    pub(super) fn refresh(&self) {
        let mut backlog = self.backlog.lock();
        if !backlog.is_empty() {
            let is_behind: Vec<bool> =
                self.replicas.dirs().iter().map(|dir| dir.io().changes.pending() > 0).collect();
            backlog.retain(|_, dir| is_behind[*dir]);
        }
    }

    /// Returns the directory in whose queue a partition's work belongs, or `None` if this node does not have it.
    pub(super) fn dir_of(&self, key: Key) -> Option<usize> {
        let queued = self.backlog.lock().get(&key).copied();
        queued.or_else(|| Some(self.replicas.partitions().by_id(key.0, key.1)?.dir()))
    }

    /// Returns the partitions that have a backlog.
    pub(super) fn behind(&self) -> Vec<Key> {
        self.backlog.lock().keys().copied().collect()
    }

    /// Runs `work` for those of `items` whose partition this node has. See [`DirQueues::run_in`].
    pub(super) fn run<T: Send + 'static>(
        &self,
        items: impl IntoIterator<Item = (Key, T)>,
        work: impl Fn(usize, Vec<T>) + Send + Sync + 'static,
    ) {
        self.run_in(items.into_iter().filter_map(|(key, item)| Some((self.dir_of(key)?, key, item))), work);
    }

    /// Runs `work` once for each directory, with its index and its items, and waits for the responsive ones.
    pub(super) fn run_in<T: Send + 'static>(
        &self,
        items: impl IntoIterator<Item = (usize, Key, T)>,
        work: impl Fn(usize, Vec<T>) + Send + Sync + 'static,
    ) {
        let (dirs, work) = (self.replicas.dirs(), Arc::new(work));
        let mut by_dir: Vec<(Vec<Key>, Vec<T>)> = dirs.iter().map(|_| Default::default()).collect();
        for (dir, key, item) in items {
            by_dir[dir].0.push(key);
            by_dir[dir].1.push(item);
        }
        let (mut running, started) = (Vec::new(), Instant::now());
        for (at, (keys, items)) in by_dir.into_iter().enumerate().filter(|(_, (keys, _))| !keys.is_empty()) {
            let (work, (is_running, ended)) = (work.clone(), mpsc::channel::<()>());
            dirs[at].io().changes.run(move || {
                work(at, items);
                drop(is_running);
            });
            running.push((at, keys, ended));
        }
        for (at, keys, ended) in running {
            while ended.recv_timeout(CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                // A starting broker must have opened all its logs before it is unfenced.
                let may_leave =
                    self.replicas.lifecycle().is_serving() && dirs[at].io().changes.pending() < MAX_BACKLOG;
                // A partition that is moving can be locked during I/O on its destination's disk.
                let is_behind_another =
                    started.elapsed() >= MAX_WAIT && dirs.iter().any(|dir| dir.is_unresponsive());
                if may_leave && (dirs[at].is_unresponsive() || is_behind_another) {
                    self.backlog.lock().extend(keys.into_iter().map(|key| (key, at)));
                    break;
                }
            }
        }
    }
}
