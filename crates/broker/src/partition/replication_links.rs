//! This broker's replication connections, in both directions. The exit of a process closes all of its connections, so an open one
//! shows the controller that the other broker has not exited (see [`crate::controller::broker_liveness`]).
//! An open one without traffic shows that it is [silent](crate::controller::silent_brokers).

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

/// Twice the time for which a leader holds a follower's Fetch by default.
const SILENCE_MS: i64 = 1_000;

/// One connection on which this broker fetches from `peer`, or `peer` from it. It counts until it is closed or dropped.
#[derive(Debug)]
pub(crate) struct ReplicationLink {
    peer: i32,
    used_ms: AtomicI64,
    is_closed: AtomicBool,
    last_silence_ms: Arc<AtomicI64>,
}

impl ReplicationLink {
    /// Notes a Fetch request or response from the peer.
    pub(crate) fn touch(&self, now_ms: i64) {
        if now_ms - self.used_ms.swap(now_ms, Ordering::Relaxed) > SILENCE_MS {
            self.last_silence_ms.fetch_max(now_ms, Ordering::Relaxed);
        }
    }

    /// Notes that the connection has ended, although its owner may still be busy.
    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
    }
}

/// All links of this broker.
#[derive(Debug, Default)]
pub(crate) struct ReplicationLinks {
    links: Mutex<Vec<Weak<ReplicationLink>>>,
    /// The last time at which one was found silent, or 0.
    last_silence_ms: Arc<AtomicI64>,
}

impl ReplicationLinks {
    pub(crate) fn open(&self, peer: i32, now_ms: i64) -> Arc<ReplicationLink> {
        let link = Arc::new(ReplicationLink {
            peer,
            used_ms: now_ms.into(),
            is_closed: false.into(),
            last_silence_ms: self.last_silence_ms.clone(),
        });
        let mut links = self.links.lock();
        links.retain(|link| link.strong_count() > 0);
        links.push(Arc::downgrade(&link));
        link
    }

    /// Returns the brokers with an open link that was used at `since_ms` or later. An older one may be left over from a
    /// power loss or a network partition, which close nothing.
    pub(crate) fn peers(&self, since_ms: i64) -> BTreeSet<i32> {
        self.uses().into_iter().filter(|(_, used_ms)| *used_ms >= since_ms).map(|(peer, _)| peer).collect()
    }

    /// Returns the last time at which a link was silent.
    pub(crate) fn last_silence_ms(&self, now_ms: i64) -> Option<i64> {
        if self.uses().iter().any(|(_, used_ms)| now_ms - used_ms > SILENCE_MS) {
            self.last_silence_ms.fetch_max(now_ms, Ordering::Relaxed);
        }
        Some(self.last_silence_ms.load(Ordering::Relaxed)).filter(|at_ms| *at_ms > 0)
    }

    /// Returns the peer and the last use of each open link.
    fn uses(&self) -> Vec<(i32, i64)> {
        let links = self.links.lock();
        let open =
            links.iter().filter_map(Weak::upgrade).filter(|link| !link.is_closed.load(Ordering::Relaxed));
        open.map(|link| (link.peer, link.used_ms.load(Ordering::Relaxed))).collect()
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

    #[test]
    fn a_silence_is_remembered_after_it_ends() {
        let links = ReplicationLinks::default();
        let link = links.open(1, 0);
        link.touch(600);
        assert_eq!(links.last_silence_ms(1_200), None);
        assert_eq!(links.last_silence_ms(1_700), Some(1_700));
        link.touch(3_000);
        assert_eq!(links.last_silence_ms(3_500), Some(3_000));
    }
}
