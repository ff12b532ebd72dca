//! The fetch session cache (Kafka's `FetchSessionCache`): finds a request's session or creates one.
//!
//! Consumer sessions are cached by id for the whole node. A follower's session belongs to its connection, so
//! followers never compete for cache slots. A follower that reconnects starts a new session, as Kafka's
//! followers do.

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::params::{FetchPartition, TopicRef};
use super::session::FetchSession;

/// The session id that stands for "no session".
const NO_SESSION: i32 = 0;
/// The epoch that closes a session or marks a sessionless request.
const FINAL_EPOCH: i32 = -1;
/// The epoch of a request that wants a new session.
const INITIAL_EPOCH: i32 = 0;
/// A session that has been idle this long can be evicted by any new one. A session of this age can be evicted
/// by a larger one (Kafka's `MIN_INCREMENTAL_FETCH_SESSION_EVICTION_MS`).
const EVICT_AFTER_MS: i64 = 120_000;
/// Sessions with up to this many partitions are always allowed. Larger ones are checked against the caller's
/// limit.
const UNCHECKED_PARTITIONS: usize = 1_000;

/// The session fields of a Fetch request.
#[derive(Debug)]
pub(crate) struct SessionRequest {
    pub(crate) id: i32,
    pub(crate) epoch: i32,
    pub(crate) uses_ids: bool,
    pub(crate) requested: Vec<FetchPartition>,
    pub(crate) forgotten: Vec<(TopicRef, i32)>,
}

/// The session that serves a request. An uncached session serves only this request.
#[derive(Debug)]
pub(crate) struct FetchContext {
    pub(super) session: Arc<Mutex<FetchSession>>,
    /// The session's epoch until the next request arrives. A different value means that a newer request has
    /// taken over the session.
    pub(super) next_epoch: i32,
    /// How many partitions the session has.
    pub(super) partitions: usize,
    /// Whether this is a full fetch, whose response includes every partition and not only the changed ones.
    pub(super) is_full: bool,
}

/// The reason why a request cannot continue its session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SessionError {
    NotFound,
    InvalidEpoch,
    TopicIdMismatch,
}

/// A bounded cache of sessions by id.
#[derive(Debug)]
pub(crate) struct FetchSessionCache {
    slots: usize,
    evict_after_ms: i64,
    sessions: Mutex<Sessions>,
}

/// The cached sessions, indexed for eviction. A request does not update the indexes: an entry is corrected when it comes
/// up as a candidate, so that eviction takes logarithmic time on average.
#[derive(Debug, Default)]
struct Sessions {
    by_id: HashMap<i32, Indexed>,
    by_last_use: BTreeSet<(i64, i32)>,
    /// The sessions that are too young to be evicted by a larger one, by creation time.
    young: BTreeSet<(i64, i32)>,
    /// The other sessions, by size.
    old: BTreeSet<(usize, i32)>,
    evictions: u64,
}

/// A session with its keys in the indexes.
#[derive(Debug)]
struct Indexed {
    entry: Arc<CacheEntry>,
    last_used_ms: i64,
    created_ms: i64,
    size: usize,
}

#[derive(Debug)]
struct CacheEntry {
    id: i32,
    session: Arc<Mutex<FetchSession>>,
    last_used_ms: AtomicI64,
    size: AtomicUsize,
    is_removed: AtomicBool,
}

/// The session that a connection last used. Its next request then need not take the cache's lock.
#[derive(Debug, Default)]
pub(crate) struct LastSession(Mutex<Weak<CacheEntry>>);

impl Sessions {
    fn remove(&mut self, id: i32) {
        let Some(indexed) = self.by_id.remove(&id) else { return };
        indexed.entry.is_removed.store(true, Ordering::Release);
        self.by_last_use.remove(&(indexed.last_used_ms, id));
        self.young.remove(&(indexed.created_ms, id));
        self.old.remove(&(indexed.size, id));
    }

    /// Returns a session that was last used before `before_ms`.
    fn idle(&mut self, before_ms: i64) -> Option<i32> {
        while let Some(&(_, id)) = self.by_last_use.first().filter(|(at_ms, _)| *at_ms < before_ms) {
            let indexed = self.by_id.get_mut(&id)?;
            let last_used_ms = indexed.entry.last_used_ms.load(Ordering::Relaxed);
            if last_used_ms < before_ms {
                return Some(id);
            }
            self.by_last_use.pop_first();
            indexed.last_used_ms = last_used_ms;
            self.by_last_use.insert((last_used_ms, id));
        }
        None
    }

    /// Returns the size and id of the smallest session that was created before `before_ms`. A session that has shrunk
    /// since it was indexed may be overlooked.
    fn smallest_old(&mut self, before_ms: i64) -> Option<(usize, i32)> {
        while let Some(&(_, id)) = self.young.first().filter(|(at_ms, _)| *at_ms < before_ms) {
            self.young.pop_first();
            self.old.insert((self.by_id.get(&id)?.size, id));
        }
        loop {
            let (size, id) = *self.old.first()?;
            let indexed = self.by_id.get_mut(&id)?;
            indexed.size = indexed.entry.size.load(Ordering::Relaxed);
            if indexed.size == size {
                return Some((size, id));
            }
            self.old.pop_first();
            self.old.insert((indexed.size, id));
        }
    }
}

impl FetchSessionCache {
    /// Creates the node's cache for consumers, with `max.incremental.fetch.session.cache.slots` slots.
    pub(crate) fn for_consumers(slots: usize) -> FetchSessionCache {
        FetchSessionCache { slots, evict_after_ms: EVICT_AFTER_MS, sessions: Mutex::default() }
    }

    /// Creates the cache of one connection, which holds only the follower's newest session.
    pub(crate) fn for_follower() -> FetchSessionCache {
        FetchSessionCache { slots: 1, evict_after_ms: i64::MIN, sessions: Mutex::default() }
    }

    /// Finds the request's session or creates one. `max_partitions` returns the maximum number of partitions
    /// in a session, and `random` generates session ids.
    pub(crate) fn context(
        &self,
        request: SessionRequest,
        last: &LastSession,
        now_ms: i64,
        max_partitions: impl Fn() -> usize,
        random: impl FnMut() -> i32,
    ) -> Result<FetchContext, SessionError> {
        let SessionRequest { id, epoch, uses_ids, requested, forgotten } = request;
        let is_too_large =
            |partitions: usize| partitions > UNCHECKED_PARTITIONS && partitions > max_partitions();
        if epoch == INITIAL_EPOCH || epoch == FINAL_EPOCH {
            if id != NO_SESSION {
                self.sessions.lock().remove(id);
            }
            let should_cache =
                epoch == INITIAL_EPOCH && !requested.is_empty() && !is_too_large(requested.len());
            let cached = should_cache
                .then(|| self.create_session(requested.len(), uses_ids, now_ms, random))
                .flatten();
            return Ok(FetchContext::full(cached, uses_ids, requested));
        }
        let entry = self.find(id, last).ok_or(SessionError::NotFound)?;
        entry.last_used_ms.store(now_ms, Ordering::Relaxed);
        let session = entry.session.clone();
        let (next_epoch, partitions) = {
            let mut session = session.lock();
            if session.next_epoch() != epoch {
                return Err(SessionError::InvalidEpoch);
            }
            if session.uses_ids() != uses_ids {
                return Err(SessionError::TopicIdMismatch);
            }
            session.advance();
            session.update(requested, &forgotten);
            (session.next_epoch(), session.len())
        };
        entry.size.store(partitions, Ordering::Relaxed);
        if partitions == 0 || is_too_large(partitions) {
            self.sessions.lock().remove(id);
            // A session without partitions is closed.
            let ended = || FetchContext::full(None, uses_ids, Vec::new());
            return if partitions == 0 { Ok(ended()) } else { Err(SessionError::NotFound) };
        }
        Ok(FetchContext { session, next_epoch, partitions, is_full: false })
    }

    /// Returns the number of cached sessions, and the number that were evicted.
    pub(crate) fn usage(&self) -> (usize, u64) {
        let sessions = self.sessions.lock();
        (sessions.by_id.len(), sessions.evictions)
    }

    fn find(&self, id: i32, last: &LastSession) -> Option<Arc<CacheEntry>> {
        let mut last = last.0.lock();
        last.upgrade().filter(|entry| entry.id == id && !entry.is_removed.load(Ordering::Acquire)).or_else(
            || {
                let entry = self.sessions.lock().by_id.get(&id)?.entry.clone();
                *last = Arc::downgrade(&entry);
                Some(entry)
            },
        )
    }

    /// Creates and caches a session. Returns `None` if the cache is full and no session can be evicted.
    fn create_session(
        &self,
        partitions: usize,
        uses_ids: bool,
        now_ms: i64,
        mut random: impl FnMut() -> i32,
    ) -> Option<Arc<Mutex<FetchSession>>> {
        let mut sessions = self.sessions.lock();
        if sessions.by_id.len() >= self.slots {
            // Evict an idle session, or else the smallest old session if it is smaller than the new one.
            let before_ms = now_ms.saturating_sub(self.evict_after_ms);
            let is_smaller = |(size, _): &(usize, i32)| *size < partitions;
            let evicted = sessions
                .idle(before_ms)
                .or_else(|| Some(sessions.smallest_old(before_ms).filter(is_smaller)?.1))?;
            sessions.remove(evicted);
            sessions.evictions += 1;
        }
        let id = loop {
            let id = random() & i32::MAX;
            if id != NO_SESSION && !sessions.by_id.contains_key(&id) {
                break id;
            }
        };
        let session = Arc::new(Mutex::new(FetchSession::new(id, uses_ids)));
        let entry = Arc::new(CacheEntry {
            id,
            session: session.clone(),
            last_used_ms: AtomicI64::new(now_ms),
            size: AtomicUsize::new(partitions),
            is_removed: AtomicBool::new(false),
        });
        sessions
            .by_id
            .insert(id, Indexed { entry, last_used_ms: now_ms, created_ms: now_ms, size: partitions });
        sessions.by_last_use.insert((now_ms, id));
        sessions.young.insert((now_ms, id));
        Some(session)
    }
}

impl FetchContext {
    /// Creates the context of a full fetch: the first request of a session, or a sessionless one.
    fn full(
        cached: Option<Arc<Mutex<FetchSession>>>,
        uses_ids: bool,
        requested: Vec<FetchPartition>,
    ) -> FetchContext {
        let session = cached.unwrap_or_else(|| Arc::new(Mutex::new(FetchSession::new(NO_SESSION, uses_ids))));
        let (next_epoch, partitions) = {
            let mut session = session.lock();
            session.update(requested, &[]);
            (session.next_epoch(), session.len())
        };
        FetchContext { session, next_epoch, partitions, is_full: true }
    }
}

#[cfg(test)]
mod tests;
