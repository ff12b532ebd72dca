//! The open connections of the operations port. A new connection is always accepted, because it may be a liveness probe: when
//! there are too many, the least important one is closed instead.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use tokio::task::AbortHandle;

/// The activity of one connection.
#[derive(Debug)]
pub(crate) struct Activity {
    requests: AtomicUsize,
    watches: AtomicUsize,
    /// The tick at which it was accepted, or last began or ended a request.
    last_used: AtomicU64,
    /// Counts such events on all connections.
    ticks: Arc<AtomicU64>,
}

impl Activity {
    /// Counts a request as in progress until the result is dropped.
    pub(crate) fn begin_request(self: &Arc<Self>) -> InProgress {
        self.requests.fetch_add(1, Relaxed);
        self.touch();
        InProgress { activity: self.clone(), is_watch: false }
    }

    /// Whether a watch is streaming on it.
    pub(crate) fn is_watching(&self) -> bool {
        self.watches.load(Relaxed) > 0
    }

    fn touch(&self) {
        self.last_used.store(self.ticks.fetch_add(1, Relaxed), Relaxed);
    }
}

/// A request whose response is not complete.
#[derive(Debug)]
pub(crate) struct InProgress {
    activity: Arc<Activity>,
    is_watch: bool,
}

impl InProgress {
    /// Marks the response as a stream that stays open.
    pub(crate) fn become_watch(&mut self) {
        if !std::mem::replace(&mut self.is_watch, true) {
            self.activity.watches.fetch_add(1, Relaxed);
        }
    }
}

impl Drop for InProgress {
    fn drop(&mut self) {
        self.activity.requests.fetch_sub(1, Relaxed);
        self.activity.watches.fetch_sub(usize::from(self.is_watch), Relaxed);
        self.activity.touch();
    }
}

struct Connection {
    peer: IpAddr,
    activity: Arc<Activity>,
    task: AbortHandle,
}

/// The tasks that serve connections, in the order in which they were accepted.
pub(crate) struct Connections {
    open: Vec<Connection>,
    capacity: usize,
    ticks: Arc<AtomicU64>,
}

impl Connections {
    pub(crate) fn new(capacity: usize) -> Connections {
        Connections { open: Vec::new(), capacity, ticks: Arc::default() }
    }

    /// Serves a new connection on a task of its own, and closes another one if the capacity requires it.
    pub(crate) fn spawn<F>(&mut self, peer: IpAddr, serve: impl FnOnce(Arc<Activity>) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.open.retain(|connection| !connection.task.is_finished());
        if self.open.len() >= self.capacity
            && let Some(index) = self.least_important()
        {
            self.open.remove(index).task.abort();
        }
        let activity = Arc::new(Activity {
            requests: AtomicUsize::new(0),
            watches: AtomicUsize::new(0),
            last_used: AtomicU64::new(0),
            ticks: self.ticks.clone(),
        });
        activity.touch();
        let task = tokio::spawn(serve(activity.clone())).abort_handle();
        self.open.push(Connection { peer, activity, task });
    }

    /// Chooses among the connections of the address that has the most: an idle one before one with a request in progress, a
    /// watch last, and then the least recently used. The newest quarter is exempt, because their requests may still be on the way.
    fn least_important(&self) -> Option<usize> {
        let mut per_peer: HashMap<IpAddr, usize> = HashMap::new();
        for connection in &self.open {
            *per_peer.entry(connection.peer).or_default() += 1;
        }
        (0..self.open.len() - self.open.len() / 4).min_by_key(|index| {
            let Connection { peer, activity, .. } = &self.open[*index];
            let is_busy = activity.requests.load(Relaxed) > 0;
            (Reverse(per_peer[peer]), activity.is_watching(), is_busy, activity.last_used.load(Relaxed))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn accept(connections: &mut Connections, host: u8) -> Arc<Activity> {
        connections.spawn(IpAddr::from([10, 0, 0, host]), |_| std::future::pending());
        connections.open.last().expect("it was just added").activity.clone()
    }

    #[tokio::test]
    async fn idle_connections_are_closed_first_and_watches_last() {
        let mut connections = Connections::new(4);
        let [watching, busy, idle, _newest] = [1; 4].map(|host| accept(&mut connections, host));
        let mut watch = watching.begin_request();
        watch.become_watch();
        let _request = busy.begin_request();
        assert_eq!(connections.least_important(), Some(2));
        let _another = idle.begin_request();
        assert_eq!(connections.least_important(), Some(1), "the newest is exempt although it is idle");
        drop(watch);
        assert_eq!(connections.least_important(), Some(0));
    }

    #[tokio::test]
    async fn a_flood_from_one_address_closes_only_its_own_connections() {
        let mut connections = Connections::new(4);
        let probe = accept(&mut connections, 1);
        let _stalled: Vec<InProgress> =
            (0..20).map(|_| accept(&mut connections, 2).begin_request()).collect();
        assert_eq!(connections.open.len(), 4);
        assert!(Arc::ptr_eq(&connections.open[0].activity, &probe));
    }
}
