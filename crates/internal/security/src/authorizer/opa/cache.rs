//! The node's cache of OPA's decisions.

use std::collections::{HashMap, VecDeque};
use std::fmt;
use std::sync::{PoisonError, RwLock};

use super::{Key, Query};

/// Recent decisions, both permissions and denials. They expire a fixed time after OPA made them, and the oldest is
/// evicted first. Times are in milliseconds on any monotonic clock.
pub struct DecisionCache {
    capacity: usize,
    lifetime_ms: i64,
    entries: RwLock<Entries>,
}

#[derive(Default)]
struct Entries {
    /// Each decision with the time at which it expires.
    by_key: HashMap<Key, (bool, i64)>,
    /// The keys of `by_key`, oldest first.
    order: VecDeque<Key>,
}

impl fmt::Debug for DecisionCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DecisionCache").field("size", &self.size()).finish_non_exhaustive()
    }
}

impl DecisionCache {
    /// Creates a cache for `capacity` decisions. If either argument is 0, nothing is cached.
    #[must_use]
    pub fn new(capacity: usize, lifetime_ms: i64) -> DecisionCache {
        DecisionCache { capacity, lifetime_ms, entries: RwLock::default() }
    }

    /// Returns the cached decision of a query.
    #[must_use]
    pub fn get(&self, query: &Query, now_ms: i64) -> Option<bool> {
        self.find(&query.key, now_ms)
    }

    pub(super) fn find(&self, key: &Key, now_ms: i64) -> Option<bool> {
        let entries = self.entries.read().unwrap_or_else(PoisonError::into_inner);
        let (is_allowed, expires_ms) = *entries.by_key.get(key)?;
        (now_ms < expires_ms).then_some(is_allowed)
    }

    /// Stores a decision that OPA has made.
    pub fn insert(&self, query: &Query, is_allowed: bool, now_ms: i64) {
        if self.lifetime_ms <= 0 {
            return;
        }
        let mut entries = self.entries.write().unwrap_or_else(PoisonError::into_inner);
        let Entries { by_key, order } = &mut *entries;
        while let Some(oldest) = order.front().copied()
            && by_key.get(&oldest).is_none_or(|(_, expires_ms)| *expires_ms <= now_ms)
        {
            by_key.remove(&oldest);
            order.pop_front();
        }
        if by_key.insert(query.key, (is_allowed, now_ms.saturating_add(self.lifetime_ms))).is_none() {
            order.push_back(query.key);
        }
        if order.len() > self.capacity
            && let Some(oldest) = order.pop_front()
        {
            by_key.remove(&oldest);
        }
    }

    /// Returns the number of stored decisions, of which some may have expired.
    #[must_use]
    pub fn size(&self) -> usize {
        self.entries.read().unwrap_or_else(PoisonError::into_inner).order.len()
    }
}
