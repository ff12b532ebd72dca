//! Cluster-wide metrics for `/metrics`, with kafka_exporter's names: partition offsets and consumer lag.
//!
//! Collecting them takes a few requests to every broker, so one collection at a time runs in the background.
//! A scrape waits for it briefly, and gets the previous snapshot if a broker is slow. The console has its own
//! collection ([`LagSampler`]), which covers more groups and keeps their history.

mod collect;
mod history;
mod lag_history;
mod sampler;
mod snapshot;
#[cfg(test)]
pub(crate) mod tests;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, watch};
use tokio::time::timeout;

use crate::cluster_client::ClusterClient;
use collect::Purpose;
pub(crate) use lag_history::{LagGrowth, LagPoint};
pub(crate) use sampler::LagSampler;
use snapshot::STALE;
pub(crate) use snapshot::{GroupLag, OffsetSnapshot, Stall};

/// A snapshot younger than this is reused.
const FRESH: Duration = Duration::from_secs(2);
/// How long a scrape waits for a new snapshot.
const SCRAPE_WAIT: Duration = Duration::from_millis(500);
/// How long it waits if the previous snapshot is older than [`RECENT`], or there is none.
const FIRST_SCRAPE_WAIT: Duration = Duration::from_secs(2);
const RECENT: Duration = Duration::from_secs(2 * 60);

/// The latest snapshot, and a lock held during a refresh.
pub(crate) struct OffsetCache {
    last: watch::Sender<Option<Arc<OffsetSnapshot>>>,
    refresh_lock: Arc<Mutex<()>>,
}

impl OffsetCache {
    pub(crate) fn new() -> OffsetCache {
        OffsetCache { last: watch::Sender::new(None), refresh_lock: Arc::default() }
    }

    /// Returns the latest snapshot, waiting briefly for a refresh. Returns `None` if no recent one exists.
    pub(crate) async fn newest(&self, client_handle: &Arc<ClusterClient>) -> Option<Arc<OffsetSnapshot>> {
        let mut last = self.last.subscribe();
        if self.begin(client_handle) {
            let is_recent = self.known().is_some_and(|snapshot| snapshot.at.elapsed() < RECENT);
            let _ = timeout(if is_recent { SCRAPE_WAIT } else { FIRST_SCRAPE_WAIT }, last.changed()).await;
        }
        self.known()
    }

    /// Returns the latest snapshot without waiting, and starts a refresh if it is old.
    pub(crate) fn begun(&self, client_handle: &Arc<ClusterClient>) -> Option<Arc<OffsetSnapshot>> {
        self.begin(client_handle);
        self.known()
    }

    fn known(&self) -> Option<Arc<OffsetSnapshot>> {
        let known = self.last.borrow().clone();
        known.filter(|snapshot| snapshot.at.elapsed() < STALE)
    }

    /// Starts a refresh unless one is running or the snapshot is fresh. Returns whether there is a refresh to
    /// wait for.
    fn begin(&self, client_handle: &Arc<ClusterClient>) -> bool {
        if self.last.borrow().as_ref().is_some_and(|snapshot| snapshot.at.elapsed() < FRESH) {
            return false;
        }
        if let Ok(refresh_lock) = self.refresh_lock.clone().try_lock_owned() {
            let (client_handle, last) = (client_handle.clone(), self.last.clone());
            tokio::spawn(async move {
                let previous = last.borrow().clone();
                let made = collect::collect(&client_handle, previous, Purpose::Metrics).await;
                last.send_modify(|last| {
                    if let Ok(made) = made {
                        *last = Some(Arc::new(made));
                    }
                });
                drop(refresh_lock);
            });
        }
        true
    }
}
