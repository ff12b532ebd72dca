//! The fetch session cache (Kafka's `FetchSessionCache`): finds a request's session or creates one.
//!
//! Consumer sessions are cached by id for the whole node. A follower's session belongs to its connection, so
//! followers never compete for cache slots. A follower that reconnects starts a new session, as Kafka's
//! followers do.

use std::collections::HashMap;
use std::sync::Arc;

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
    by_id: Mutex<HashMap<i32, CacheEntry>>,
}

#[derive(Debug)]
struct CacheEntry {
    session: Arc<Mutex<FetchSession>>,
    last_used_ms: i64,
    created_ms: i64,
}

impl FetchSessionCache {
    /// Creates the node's cache for consumers, with `max.incremental.fetch.session.cache.slots` slots.
    pub(crate) fn for_consumers(slots: usize) -> FetchSessionCache {
        FetchSessionCache { slots, evict_after_ms: EVICT_AFTER_MS, by_id: Mutex::default() }
    }

    /// Creates the cache of one connection, which holds only the follower's newest session.
    pub(crate) fn for_follower() -> FetchSessionCache {
        FetchSessionCache { slots: 1, evict_after_ms: i64::MIN, by_id: Mutex::default() }
    }

    /// Finds the request's session or creates one. `max_partitions` returns the maximum number of partitions
    /// in a session, and `random` generates session ids.
    pub(crate) fn context(
        &self,
        request: SessionRequest,
        now_ms: i64,
        max_partitions: impl Fn() -> usize,
        random: impl FnMut() -> i32,
    ) -> Result<FetchContext, SessionError> {
        let SessionRequest { id, epoch, uses_ids, requested, forgotten } = request;
        let is_too_large =
            |partitions: usize| partitions > UNCHECKED_PARTITIONS && partitions > max_partitions();
        if epoch == INITIAL_EPOCH || epoch == FINAL_EPOCH {
            if id != NO_SESSION {
                self.by_id.lock().remove(&id);
            }
            let should_cache =
                epoch == INITIAL_EPOCH && !requested.is_empty() && !is_too_large(requested.len());
            let cached = should_cache
                .then(|| self.create_session(requested.len(), uses_ids, now_ms, random))
                .flatten();
            return Ok(FetchContext::full(cached, uses_ids, requested));
        }
        let session = {
            let mut by_id = self.by_id.lock();
            let cached = by_id.get_mut(&id).ok_or(SessionError::NotFound)?;
            cached.last_used_ms = now_ms;
            cached.session.clone()
        };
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
        if partitions == 0 || is_too_large(partitions) {
            self.by_id.lock().remove(&id);
            // A session without partitions is closed.
            let ended = || FetchContext::full(None, uses_ids, Vec::new());
            return if partitions == 0 { Ok(ended()) } else { Err(SessionError::NotFound) };
        }
        Ok(FetchContext { session, next_epoch, partitions, is_full: false })
    }

    /// Creates and caches a session. Returns `None` if the cache is full and no session can be evicted.
    fn create_session(
        &self,
        partitions: usize,
        uses_ids: bool,
        now_ms: i64,
        mut random: impl FnMut() -> i32,
    ) -> Option<Arc<Mutex<FetchSession>>> {
        let mut by_id = self.by_id.lock();
        if by_id.len() >= self.slots {
            let eviction_candidate = self.eviction_candidate(&by_id, partitions, now_ms)?;
            by_id.remove(&eviction_candidate);
        }
        let id = loop {
            let id = random() & i32::MAX;
            if id != NO_SESSION && !by_id.contains_key(&id) {
                break id;
            }
        };
        let session = Arc::new(Mutex::new(FetchSession::new(id, uses_ids)));
        by_id.insert(id, CacheEntry { session: session.clone(), last_used_ms: now_ms, created_ms: now_ms });
        Some(session)
    }

    /// Chooses the session to evict for a new one of `size` partitions: an idle session, or else the smallest
    /// old session if it is smaller.
    fn eviction_candidate(&self, by_id: &HashMap<i32, CacheEntry>, size: usize, now_ms: i64) -> Option<i32> {
        let (last_used_ms, least_recently_used) =
            by_id.iter().map(|(id, cached)| (cached.last_used_ms, *id)).min()?;
        if now_ms - last_used_ms > self.evict_after_ms {
            return Some(least_recently_used);
        }
        let old = by_id.iter().filter(|(_, cached)| now_ms - cached.created_ms > self.evict_after_ms);
        let (smallest, id) = old.map(|(id, cached)| (cached.session.lock().len(), *id)).min()?;
        (size > smallest).then_some(id)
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
