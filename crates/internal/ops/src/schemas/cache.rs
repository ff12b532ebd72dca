//! A bounded cache of compiled schemas and other responses. It also remembers failures, and outages of the registry.

use std::collections::HashMap;
use std::hash::Hash;
use std::time::Duration;

use ottla_admin::registry::Loaded;
use tokio::time::Instant;

const MAX_ENTRIES: usize = 512;
/// The total size of the cached schemas' text.
const MAX_BYTES: usize = 2 << 20;
/// How long a missing or broken schema, or an outage, is reported without a new request.
const FAILURE_LIFETIME: Duration = Duration::from_secs(10);

pub(super) struct Cache<K, T> {
    entries: HashMap<K, Entry<T>>,
    lifetime: Duration,
    /// The end and the description of the current outage.
    outage: Option<(Instant, String)>,
}

struct Entry<T> {
    loaded: Loaded<T>,
    bytes: usize,
    expires: Instant,
    used: Instant,
}

impl<K: Clone + Eq + Hash, T> Cache<K, T> {
    pub(super) fn new(lifetime: Duration) -> Cache<K, T> {
        Cache { entries: HashMap::new(), lifetime, outage: None }
    }

    /// Returns the result for an ID, or `None` if it must be fetched. Expired schemas serve during an outage.
    pub(super) fn get(&mut self, id: &K, now: Instant) -> Option<Loaded<T>> {
        let outage = self.outage.as_ref().filter(|(until, _)| now < *until);
        match self.entries.get_mut(id) {
            Some(entry) if now < entry.expires || (outage.is_some() && entry.loaded.is_ok()) => {
                entry.used = now;
                Some(entry.loaded.clone())
            }
            _ => outage.map(|(_, why)| Err(why.clone())),
        }
    }

    /// Starts an outage, and returns the result for the ID whose request failed.
    pub(super) fn set_down(&mut self, id: &K, why: String, now: Instant) -> Loaded<T> {
        self.outage = Some((now + FAILURE_LIFETIME, why.clone()));
        self.get(id, now).unwrap_or(Err(why))
    }

    /// Adds an entry. Failures are evicted first, so that records with arbitrary IDs do not displace schemas.
    pub(super) fn insert(&mut self, id: K, loaded: Loaded<T>, bytes: usize, now: Instant) {
        let expires = now + if loaded.is_ok() { self.lifetime } else { FAILURE_LIFETIME };
        self.entries.insert(id.clone(), Entry { loaded, bytes, expires, used: now });
        loop {
            let is_too_large = self.entries.values().map(|entry| entry.bytes).sum::<usize>() > MAX_BYTES;
            if !is_too_large && self.entries.len() <= MAX_ENTRIES {
                return;
            }
            let others = self.entries.iter().filter(|(other, _)| **other != id);
            let oldest = others.min_by_key(|(_, entry)| (entry.loaded.is_ok(), entry.used));
            let Some(oldest) = oldest.map(|(key, _)| key.clone()) else { return };
            self.entries.remove(&oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::schemas::SCHEMA_LIFETIME;

    fn schema() -> Loaded<()> {
        Ok(Arc::new(()))
    }

    fn is_ok(cache: &mut Cache<i32, ()>, id: i32, now: Instant) -> Option<bool> {
        cache.get(&id, now).map(|loaded| loaded.is_ok())
    }

    #[test]
    fn failures_expire_before_schemas() {
        let (mut cache, start) = (Cache::new(SCHEMA_LIFETIME), Instant::now());
        cache.insert(1, schema(), 5, start);
        cache.insert(2, Err("missing".into()), 0, start);
        assert_eq!(is_ok(&mut cache, 2, start), Some(false));
        assert_eq!(is_ok(&mut cache, 2, start + FAILURE_LIFETIME), None);
        assert_eq!(is_ok(&mut cache, 1, start + FAILURE_LIFETIME), Some(true));
        assert_eq!(is_ok(&mut cache, 1, start + SCHEMA_LIFETIME), None);
    }

    #[test]
    fn an_outage_fails_new_ids_without_a_request_and_keeps_expired_schemas() {
        let (mut cache, start) = (Cache::new(SCHEMA_LIFETIME), Instant::now());
        cache.insert(1, schema(), 5, start);
        let later = start + SCHEMA_LIFETIME;
        assert!(cache.set_down(&1, "down".into(), later).is_ok());
        assert_eq!(cache.get(&2, later).and_then(Result::err).as_deref(), Some("down"));
        assert_eq!(is_ok(&mut cache, 2, later + FAILURE_LIFETIME), None);
    }

    #[test]
    fn size_is_bounded_and_failures_do_not_displace_schemas() {
        let (mut cache, start) = (Cache::new(SCHEMA_LIFETIME), Instant::now());
        cache.insert(1, schema(), MAX_BYTES / 2, start);
        for id in 10..2_000 {
            cache.insert(id, Err("missing".into()), 0, start + Duration::from_millis(1));
        }
        assert_eq!(cache.entries.len(), MAX_ENTRIES);
        assert_eq!(is_ok(&mut cache, 1, start), Some(true));
        cache.insert(2, schema(), MAX_BYTES / 2, start + Duration::from_millis(2));
        cache.insert(3, schema(), MAX_BYTES / 2, start + Duration::from_millis(3));
        assert_eq!([1, 2, 3].map(|id| is_ok(&mut cache, id, start)), [None, Some(true), Some(true)]);
    }
}
