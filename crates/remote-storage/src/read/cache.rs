//! A cache that loads in the background and reserves memory before it loads.
//!
//! 1. A load that a reader waits for queues for memory, first come, first served. Read-ahead never queues.
//! 2. A loaded value is leased: it is not evicted until its reader is done with it or the lease expires.
//!    Otherwise many readers of a small cache would evict each other's values before any is used.
//! 3. A value that was read ahead gives way to a load that a reader waits for, but not to other read-ahead.
//! 4. A failure is kept briefly, so that retries do not reach the store.

use std::hash::Hash;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hashlink::LinkedHashMap;
use parking_lot::Mutex;
use tokio::runtime::Handle;

use super::budget::{Budget, Charge};
use crate::{Error, ErrorKind};

/// The lease of a value that has not been read yet.
const LEASE: Duration = Duration::from_secs(5);
/// The rest of the lease after the first read. Reads do not renew it, so a slow reader cannot block others.
const LEASE_AFTER_READ: Duration = Duration::from_secs(1);
const FAILURE_TTL: Duration = Duration::from_secs(1);
/// The interval at which the first queued load looks for expired leases.
const LEASE_CHECK_INTERVAL: Duration = Duration::from_millis(100);
const MAX_LOADS: usize = 8192;
const MAX_WAKERS: usize = 1024;
/// An estimate for an entry, its key and an error message.
pub(super) const ENTRY_BYTES: usize = 1024;

/// Loads a value, and resizes the reservation to the value's size.
pub(super) type Loader<V> = Box<dyn for<'a> FnOnce(&'a mut Charge) -> BoxFuture<'a, Result<V, Error>> + Send>;

pub(super) struct Load<V> {
    /// The bytes to reserve.
    pub cost: usize,
    pub run: Loader<V>,
}

/// A value or a failure, whose memory is counted while any clone exists.
#[derive(Clone)]
pub(super) struct Cached<V> {
    pub result: Result<V, Error>,
    pub charge: Arc<Charge>,
}

enum Entry<V> {
    Loading { wakers: Vec<Waker>, last_poll: Option<Instant>, cost: usize },
    Ready(Ready<V>),
}

struct Ready<V> {
    cached: Cached<V>,
    /// Whether a reader has asked for it.
    demanded: bool,
    leased_until: Instant,
    expires: Option<Instant>,
}

impl<V> Ready<V> {
    fn expire_by(&mut self, time: Instant) {
        self.expires = Some(self.expires.map_or(time, |earlier| earlier.min(time)));
    }

    /// Whether evicting it would free its memory.
    fn is_unshared(&self) -> bool {
        Arc::strong_count(&self.cached.charge) == 1
    }
}

struct State<K, V> {
    /// The least recently used entry is first.
    entries: LinkedHashMap<K, Entry<V>>,
    loads: usize,
    /// The loads that have no memory yet.
    queued: usize,
    /// The reservations of the other loads.
    loading_bytes: usize,
}

pub(super) struct Cache<K, V> {
    pub budget: Arc<Budget>,
    /// Keeps loads that need much more memory than their values from flushing the cache.
    max_loading_bytes: usize,
    state: Mutex<State<K, V>>,
    /// A fair lock, held by the first queued load.
    queue: tokio::sync::Mutex<()>,
    runtime: Handle,
}

impl<K: Copy + Eq + Hash + Send + Sync + 'static, V: Clone + Send + Sync + 'static> Cache<K, V> {
    pub(super) fn new(limit: usize, max_loading_bytes: usize, runtime: Handle) -> Arc<Self> {
        let state =
            Mutex::new(State { entries: LinkedHashMap::new(), loads: 0, queued: 0, loading_bytes: 0 });
        Arc::new(Cache {
            budget: Budget::new(limit),
            max_loading_bytes,
            state,
            queue: Default::default(),
            runtime,
        })
    }

    pub(super) fn loads(&self) -> usize {
        self.state.lock().loads
    }

    /// Returns the value, or starts to load it. `waker` is never woken from inside this call.
    pub(super) fn poll(
        self: &Arc<Self>,
        key: K,
        waker: &Waker,
        load: impl FnOnce() -> Load<V>,
    ) -> Poll<Cached<V>> {
        let now = Instant::now();
        let mut state = self.state.lock();
        match state.entries.to_back(&key) {
            Some(Entry::Ready(ready)) if ready.expires.is_none_or(|time| now < time) => {
                if ready.cached.result.is_err() {
                    ready.expire_by(now + FAILURE_TTL);
                    ready.leased_until = ready.leased_until.min(now + FAILURE_TTL);
                }
                ready.demanded = true;
                return Poll::Ready(ready.cached.clone());
            }
            Some(Entry::Loading { wakers, last_poll, .. }) => {
                *last_poll = Some(now);
                if !wakers.iter().any(|known| known.will_wake(waker)) {
                    wakers.push(waker.clone());
                }
                // Most of these belong to fetches that have ended. The others register again.
                if let Some(stale) = (wakers.len() > MAX_WAKERS).then(|| std::mem::take(wakers)) {
                    drop(state);
                    self.runtime.spawn(async move {
                        tokio::time::sleep(LEASE_CHECK_INTERVAL).await;
                        stale.into_iter().for_each(Waker::wake);
                    });
                }
                return Poll::Pending;
            }
            _ => {}
        }
        if state.loads >= MAX_LOADS {
            let error =
                Error::new(ErrorKind::Unavailable, format!("{MAX_LOADS} remote reads are already waiting"));
            return Poll::Ready(Cached { result: Err(error), charge: Arc::new(self.budget.charge(0)) });
        }
        let Load { cost, run } = load();
        state.entries.insert(key, Entry::Loading { wakers: vec![waker.clone()], last_poll: Some(now), cost });
        state.loads += 1;
        let reserved = if state.queued == 0 { self.reserve(&mut state, cost, true) } else { None };
        state.queued += usize::from(reserved.is_none());
        drop(state);
        let cache = self.clone();
        self.runtime.spawn(async move {
            match if reserved.is_some() { reserved } else { cache.wait_for_memory(key, cost).await } {
                Some(charge) => cache.run(key, run, charge).await,
                None => cache.finish(key, None),
            }
        });
        Poll::Pending
    }

    /// Starts to load values that will probably be needed. They may share a request, so either all loads start or none does.
    /// Returns false if there is no memory for them.
    pub(super) fn prefetch(self: &Arc<Self>, loads: Vec<(K, Load<V>)>) -> bool {
        let mut state = self.state.lock();
        if loads.is_empty() || loads.iter().any(|(key, _)| state.entries.contains_key(key)) {
            return true;
        }
        if state.queued > 0 || state.loads >= MAX_LOADS / 2 {
            return false;
        }
        // `reserve` adds the size of one entry.
        let total = loads.iter().map(|(_, load)| load.cost + ENTRY_BYTES).sum::<usize>() - ENTRY_BYTES;
        let Some(mut reserved) = self.reserve(&mut state, total, false) else { return false };
        for (key, load) in &loads {
            state
                .entries
                .insert(*key, Entry::Loading { wakers: Vec::new(), last_poll: None, cost: load.cost });
        }
        state.loads += loads.len();
        drop(state);
        for (key, Load { cost, run }) in loads {
            let (cache, charge) = (self.clone(), reserved.split(cost + ENTRY_BYTES));
            self.runtime.spawn(async move { cache.run(key, run, charge).await });
        }
        true
    }

    /// Returns the bytes that read-ahead may still take: it leaves half of the cache to other reads.
    ///
    /// Also evicts values without a lease beyond `keep` bytes. A scan then reuses the memory that it has just
    /// left, which is much cheaper than faulting in the whole cache.
    pub(super) fn prepare_scan(&self, keep: usize) -> usize {
        let (now, mut state) = (Instant::now(), self.state.lock());
        let (mut ahead, mut idle) = (0, 0);
        for entry in state.entries.values() {
            match entry {
                Entry::Loading { cost, .. } => ahead += cost,
                Entry::Ready(ready) if ready.leased_until <= now => idle += ready.cached.charge.bytes(),
                Entry::Ready(ready) if !ready.demanded => ahead += ready.cached.charge.bytes(),
                Entry::Ready(_) => {}
            }
        }
        evict(&mut state, idle.saturating_sub(keep), |ready| ready.demanded && ready.leased_until <= now);
        (self.budget.limit / 2).saturating_sub(ahead)
    }

    pub(super) fn contains(&self, key: K) -> bool {
        self.state.lock().entries.contains_key(&key)
    }

    /// Returns the value if it is loaded and not suspected to be corrupt.
    pub(super) fn peek(&self, key: K) -> Option<V> {
        match self.state.lock().entries.get(&key) {
            Some(Entry::Ready(ready)) if ready.expires.is_none() => ready.cached.result.clone().ok(),
            _ => None,
        }
    }

    /// Returns the value, or inserts one without a lease.
    pub(super) fn get_or_insert(&self, key: K, value: V, charge: Charge) -> Cached<V> {
        let mut state = self.state.lock();
        if let Some(Entry::Ready(ready)) = state.entries.to_back(&key) {
            return ready.cached.clone();
        }
        let cached = Cached { result: Ok(value), charge: Arc::new(charge) };
        let ready =
            Ready { cached: cached.clone(), demanded: true, leased_until: Instant::now(), expires: None };
        state.entries.insert(key, Entry::Ready(ready));
        cached
    }

    /// Renews the lease of a value whose reader has to wait for another one.
    pub(super) fn renew(&self, key: K) {
        if let Some(Entry::Ready(ready)) = self.state.lock().entries.get_mut(&key) {
            ready.leased_until = Instant::now() + LEASE;
        }
    }

    /// Shortens the lease after a read, or ends it if the reader is `done` with the value.
    pub(super) fn mark_read(&self, key: K, done: bool) {
        let mut state = self.state.lock();
        if let Some(Entry::Ready(ready)) = state.entries.get_mut(&key) {
            let rest = if done { Duration::ZERO } else { LEASE_AFTER_READ };
            ready.leased_until = ready.leased_until.min(Instant::now() + rest);
        }
        if done && state.queued > 0 {
            self.budget.released.notify_one();
        }
    }

    /// Lets a value expire like a failure, so that a repaired object is read again.
    pub(super) fn suspect(&self, key: K) {
        if let Some(Entry::Ready(ready)) = self.state.lock().entries.get_mut(&key) {
            ready.expire_by(Instant::now() + FAILURE_TTL);
        }
    }

    pub(super) fn remove(&self, matches: impl Fn(&K) -> bool) {
        self.state
            .lock()
            .entries
            .retain(|key, entry| matches!(entry, Entry::Loading { .. }) || !matches(key));
    }

    fn reserve(&self, state: &mut State<K, V>, cost: usize, demanded: bool) -> Option<Charge> {
        let (now, cost) = (Instant::now(), cost + ENTRY_BYTES);
        if state.loading_bytes > 0 && state.loading_bytes + cost > self.max_loading_bytes {
            return None;
        }
        // Responses can hold half of the cache for ever, so a larger value must not wait for more than the rest.
        let needed = if demanded { cost.min(self.budget.limit / 2) } else { cost };
        let lacking = |bytes: usize| (self.budget.used() + bytes).saturating_sub(self.budget.limit);
        evict(state, lacking(needed), |ready| ready.leased_until <= now);
        if demanded {
            evict(state, lacking(needed), |ready| !ready.demanded);
        }
        if lacking(needed) > 0 {
            return None;
        }
        state.loading_bytes += cost;
        Some(self.budget.charge(cost))
    }

    /// Returns `None` if the readers have left in the meantime.
    async fn wait_for_memory(&self, key: K, cost: usize) -> Option<Charge> {
        let _first = self.queue.lock().await;
        loop {
            {
                let mut state = self.state.lock();
                let wanted = matches!(
                    state.entries.get(&key),
                    Some(Entry::Loading { last_poll: Some(time), .. }) if time.elapsed() < LEASE
                );
                let charge = if wanted { self.reserve(&mut state, cost, true) } else { None };
                if charge.is_some() || !wanted {
                    state.queued -= 1;
                    return charge;
                }
            }
            let _ = tokio::time::timeout(LEASE_CHECK_INTERVAL, self.budget.released.notified()).await;
        }
    }

    async fn run(&self, key: K, run: Loader<V>, mut charge: Charge) {
        let reserved = charge.bytes();
        let result = AssertUnwindSafe(run(&mut charge)).catch_unwind().await;
        let result =
            result.unwrap_or_else(|_| Err(Error::new(ErrorKind::Unavailable, "a remote read panicked")));
        if result.is_err() {
            charge.resize(ENTRY_BYTES);
        }
        self.state.lock().loading_bytes -= reserved;
        self.finish(key, Some(Cached { result, charge: Arc::new(charge) }));
        self.budget.released.notify_one();
    }

    fn finish(&self, key: K, cached: Option<Cached<V>>) {
        let (now, mut state) = (Instant::now(), self.state.lock());
        state.loads -= 1;
        let Some(Entry::Loading { wakers, last_poll, .. }) = state.entries.remove(&key) else { return };
        if let Some(cached) = cached {
            let demanded = last_poll.is_some();
            // A failure waits for its reader like a value. The first read shortens its life.
            let expires = cached.result.is_err().then(|| if demanded { now + LEASE } else { now });
            state
                .entries
                .insert(key, Entry::Ready(Ready { cached, demanded, leased_until: now + LEASE, expires }));
        }
        drop(state);
        wakers.into_iter().for_each(Waker::wake);
    }
}

/// Frees up to about `bytes`, starting with the least recently used value.
fn evict<K: Copy + Eq + Hash, V>(
    state: &mut State<K, V>,
    mut bytes: usize,
    may_evict: impl Fn(&Ready<V>) -> bool,
) {
    let mut keys = Vec::new();
    for (key, entry) in &state.entries {
        match entry {
            _ if bytes == 0 => break,
            Entry::Ready(ready) if may_evict(ready) => {
                // A shared value is dropped too, so that its last reader frees it and wakes the queue.
                bytes =
                    bytes.saturating_sub(if ready.is_unshared() { ready.cached.charge.bytes() } else { 0 });
                keys.push(*key);
            }
            _ => {}
        }
    }
    keys.iter().for_each(|key| drop(state.entries.remove(key)));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn loads_that_share_a_request_start_together_or_not_at_all() {
        let cache = Cache::<u8, ()>::new(10 * ENTRY_BYTES, usize::MAX / 2, Handle::current());
        let load =
            |key| (key, Load { cost: 2 * ENTRY_BYTES, run: Box::new(|_| Box::pin(std::future::pending())) });
        assert!(!cache.prefetch((0..4).map(load).collect()));
        assert_eq!((cache.loads(), cache.budget.used()), (0, 0));
        assert!(cache.prefetch((0..3).map(load).collect()));
        assert_eq!((cache.loads(), cache.budget.used()), (3, 9 * ENTRY_BYTES));
    }
}
