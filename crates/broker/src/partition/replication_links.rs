//! This broker's replication connections, in both directions. The exit of a process closes all of its connections, so an open one
//! shows the controller that the other broker has not exited (see [`crate::controller::broker_liveness`]).
//! An open one without traffic shows that it is [silent](crate::controller::silent_brokers).

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

/// One connection on which this broker fetches from `peer`, or `peer` from it. It counts until it is closed or dropped.
#[derive(Debug)]
pub(crate) struct ReplicationLink {
    peer: i32,
    used_ms: AtomicI64,
    is_closed: AtomicBool,
}

impl ReplicationLink {
    /// Notes a Fetch request or response from the peer.
    pub(crate) fn touch(&self, now_ms: i64) {
        self.used_ms.store(now_ms, Ordering::Relaxed);
    }

    /// Notes that the connection has ended, although its owner may still be busy.
    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
    }
}

/// All links of this broker.
#[derive(Debug, Default)]
pub(crate) struct ReplicationLinks(Mutex<Vec<Weak<ReplicationLink>>>);

impl ReplicationLinks {
    pub(crate) fn open(&self, peer: i32, now_ms: i64) -> Arc<ReplicationLink> {
        let link = Arc::new(ReplicationLink { peer, used_ms: now_ms.into(), is_closed: false.into() });
        let mut links = self.0.lock();
        links.retain(|link| link.strong_count() > 0);
        links.push(Arc::downgrade(&link));
        link
    }

    /// Returns the brokers with an open link that was used at `since_ms` or later. An older one may be left over from a
    /// power loss or a network partition, which close nothing.
    pub(crate) fn peers(&self, since_ms: i64) -> BTreeSet<i32> {
        let counts = |link: &Arc<ReplicationLink>| {
            !link.is_closed.load(Ordering::Relaxed) && link.used_ms.load(Ordering::Relaxed) >= since_ms
        };
        self.0.lock().iter().filter_map(Weak::upgrade).filter(counts).map(|link| link.peer).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_open_and_recently_used_links_count() {
        let links = ReplicationLinks::default();
        let [used, _silent, closed, dropped] = [1, 2, 3, 4].map(|peer| links.open(peer, 0));
        assert_eq!(links.peers(0), BTreeSet::from([1, 2, 3, 4]));
        closed.close();
        for link in [&used, &closed, &dropped] {
            link.touch(10);
        }
        drop(dropped);
        assert_eq!(links.peers(5), BTreeSet::from([1]));
    }
}
