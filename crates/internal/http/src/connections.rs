//! The open connections of a server. A new connection is always accepted, because it may be a liveness probe: when
//! there are too many, the least important one is closed instead.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep};

const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// Waits for the next connection. Errors, such as a lack of file descriptors, are reported and retried.
pub async fn accept(listener: &TcpListener, report: impl Fn(io::Error)) -> (TcpStream, SocketAddr) {
    // In a flood, open connections are served and closed ones release their sockets before the next is accepted.
    tokio::task::yield_now().await;
    loop {
        match listener.accept().await {
            Ok(accepted) => return accepted,
            Err(error) => report(error),
        }
        sleep(ACCEPT_BACKOFF).await;
    }
}

/// The activity of one connection.
#[derive(Debug)]
pub struct Activity(Mutex<Usage>);

/// Ordered from the least important connection to the most.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Usage {
    /// The responses that are streams which stay open.
    pub(crate) watches: usize,
    /// The requests whose responses are not complete.
    pub(crate) requests: usize,
    /// When it was accepted, or last began or ended a request.
    pub(crate) last_used: Instant,
    pub(crate) has_served: bool,
    /// Since when the server has not asked a stream for its next part, which it does only while the client reads.
    pub(crate) stalled_since: Option<Instant>,
}

impl Activity {
    pub(crate) fn new() -> Arc<Activity> {
        Arc::new(Activity(Mutex::new(Usage {
            watches: 0,
            requests: 0,
            last_used: Instant::now(),
            has_served: false,
            stalled_since: None,
        })))
    }

    /// Counts a request as in progress until the result is dropped.
    pub(crate) fn begin_request(self: &Arc<Self>) -> InProgress {
        let mut usage = self.0.lock();
        usage.requests += 1;
        usage.has_served = true;
        usage.last_used = Instant::now();
        InProgress { activity: self.clone(), is_watch: false }
    }

    pub(crate) fn usage(&self) -> Usage {
        *self.0.lock()
    }
}

/// A request whose response is not complete.
#[derive(Debug)]
pub(crate) struct InProgress {
    activity: Arc<Activity>,
    is_watch: bool,
}

impl InProgress {
    /// Notes whether a stream has just given a part to the server.
    pub(crate) fn note_sending(&self, is_sending: bool) {
        if self.is_watch {
            self.activity.0.lock().stalled_since = is_sending.then(Instant::now);
        }
    }
    /// Marks the response as a stream that stays open.
    pub(crate) fn become_watch(&mut self) {
        if !std::mem::replace(&mut self.is_watch, true) {
            self.activity.0.lock().watches += 1;
        }
    }
}

impl Drop for InProgress {
    fn drop(&mut self) {
        let mut usage = self.activity.0.lock();
        usage.requests -= 1;
        usage.stalled_since = None;
        usage.watches -= usize::from(self.is_watch);
        usage.last_used = Instant::now();
    }
}

#[derive(Debug)]
struct Connection {
    peer: IpAddr,
    activity: Arc<Activity>,
    task: AbortHandle,
}

/// The tasks that serve connections, in the order in which they were accepted. Dropping it closes them.
#[derive(Debug)]
pub struct Connections {
    open: Vec<Connection>,
    capacity: usize,
}

impl Drop for Connections {
    fn drop(&mut self) {
        self.close_all();
    }
}

impl Connections {
    /// Creates a set of at most `capacity` connections.
    pub fn new(capacity: usize) -> Connections {
        Connections { open: Vec::new(), capacity }
    }

    /// Serves a new connection on a task of its own. If the capacity requires it, closes another one and returns its peer.
    pub fn spawn<F>(&mut self, peer: IpAddr, serve: impl FnOnce(Arc<Activity>) -> F) -> Option<IpAddr>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.open.retain(|connection| !connection.task.is_finished());
        let least_important = if self.open.len() < self.capacity { None } else { self.least_important() };
        let closed =
            least_important.map(|index| self.open.remove(index)).inspect(|closed| closed.task.abort());
        let activity = Activity::new();
        let task = tokio::spawn(serve(activity.clone())).abort_handle();
        self.open.push(Connection { peer: peer.to_canonical(), activity, task });
        closed.map(|closed| closed.peer)
    }

    /// Returns whether no connection has been accepted since all were closed.
    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Closes every connection.
    pub fn close_all(&mut self) {
        self.open.drain(..).for_each(|connection| connection.task.abort());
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
            (Reverse(per_peer[peer]), activity.usage())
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
