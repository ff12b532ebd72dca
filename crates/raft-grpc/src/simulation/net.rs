//! The simulated network: calls are delayed, lost or refused.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::io::{Error, ErrorKind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ottla_base::random::Random;
use ottla_raft::HostPort;
use parking_lot::Mutex;
use tokio::time::sleep;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Service, StdError, http};

use crate::network::{Connection, Network};
use crate::server::Routes;

/// Members listen on this port and those after it, by their numbers.
pub(super) const PORT: u16 = 7000;
/// The time after which a silent connection fails.
const GIVEN_UP: Duration = Duration::from_millis(900);

/// A process that listens.
pub(super) struct Served {
    routes: Routes,
    is_up: AtomicBool,
}

/// All links.
pub(super) struct Net(Mutex<Links>);

struct Links {
    random: Random,
    served: BTreeMap<i32, Arc<Served>>,
    /// Directions in which nothing arrives.
    cut: BTreeSet<(i32, i32)>,
    /// Connections to them are refused, although they run.
    refused: BTreeSet<i32>,
    longest_ms: i64,
}

/// The maximum latency of a healthy network.
const QUIET_MS: i64 = 3;

impl Net {
    pub(super) fn new(seed: u64) -> Net {
        let (served, cut, refused) = Default::default();
        Net(Mutex::new(Links { random: Random::new(seed), served, cut, refused, longest_ms: QUIET_MS }))
    }

    pub(super) fn listen(&self, id: i32, routes: Routes) {
        let served = Served { routes, is_up: AtomicBool::new(true) };
        self.0.lock().served.insert(id, Arc::new(served));
    }

    pub(super) fn hang_up(&self, id: i32) {
        if let Some(served) = self.0.lock().served.remove(&id) {
            served.is_up.store(false, Ordering::Relaxed);
        }
    }

    /// Nothing arrives in this direction.
    pub(super) fn cut(&self, from: i32, to: i32) {
        self.0.lock().cut.insert((from, to));
    }

    /// Refuses all connections to this member and drops its outgoing messages.
    pub(super) fn refuse(&self, id: i32, others: impl Iterator<Item = i32>) {
        let mut links = self.0.lock();
        links.refused.insert(id);
        links.cut.extend(others.map(|other| (id, other)));
    }

    pub(super) fn slow_down(&self, longest_ms: i64) {
        self.0.lock().longest_ms = longest_ms;
    }

    pub(super) fn heal(&self) {
        let mut links = self.0.lock();
        links.cut.clear();
        links.refused.clear();
        links.longest_ms = QUIET_MS;
    }

    async fn travel(&self, from: i32, to: i32) -> Result<(), StdError> {
        let (delay, is_cut) = {
            let mut links = self.0.lock();
            let longest = links.longest_ms;
            (links.random.below(longest) as u64, links.cut.contains(&(from, to)))
        };
        sleep(Duration::from_millis(delay)).await;
        if is_cut {
            sleep(GIVEN_UP).await;
            return Err(Error::from(ErrorKind::TimedOut).into());
        }
        Ok(())
    }

    fn find(&self, id: i32) -> Result<Arc<Served>, StdError> {
        let links = self.0.lock();
        let served = links.served.get(&id).filter(|_| !links.refused.contains(&id));
        served.cloned().ok_or_else(|| Error::from(ErrorKind::ConnectionRefused).into())
    }

    async fn call(
        &self,
        from: i32,
        to: i32,
        request: http::Request<Body>,
    ) -> Result<http::Response<Body>, StdError> {
        self.travel(from, to).await?;
        let served = self.find(to)?;
        let response: Result<_, Infallible> = served.routes.clone().call(request).await;
        if !served.is_up.load(Ordering::Relaxed) {
            return Err(Error::from(ErrorKind::ConnectionReset).into());
        }
        self.travel(to, from).await?;
        Ok(response?)
    }
}

/// One member's view of the network.
pub(super) struct View {
    pub(super) net: Arc<Net>,
    pub(super) from: i32,
}

impl std::fmt::Debug for View {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("View").field("from", &self.from).finish_non_exhaustive()
    }
}

fn member(at: &HostPort) -> i32 {
    i32::from(at.port - PORT)
}

#[tonic::async_trait]
impl Network for View {
    fn connection(&self, at: &HostPort) -> Result<Connection, Status> {
        let (net, from, to) = (self.net.clone(), self.from, member(at));
        Ok(Connection::new(move |request| {
            let net = net.clone();
            async move { net.call(from, to, request).await }
        }))
    }

    async fn refuses(&self, at: &HostPort) -> bool {
        let to = member(at);
        self.net.travel(self.from, to).await.is_ok() && self.net.find(to).is_err()
    }
}
