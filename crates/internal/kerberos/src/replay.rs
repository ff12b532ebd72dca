//! The replay cache, which makes a captured token useless.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Mutex, PoisonError};

use sha2::{Digest, Sha256};

use crate::error::{ErrorKind, KerberosError, Result};
use crate::name::PrincipalName;

/// The most entries that one call removes, so that no handshake pays for a past burst.
const MAX_EVICTIONS: usize = 64;

/// A truncated SHA-256 hash.
type Hash = [u8; 16];

/// Remembers each accepted authenticator until its time is outside the allowed clock skew.
///
/// A full cache rejects new authenticators instead of forgetting old ones. One client can fill at most half of the
/// space that the others leave, so it cannot lock them out. Services that share a key must share a cache.
#[derive(Debug)]
pub struct ReplayCache {
    capacity: usize,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The time and hash of each authenticator, with the hash of its client.
    seen: BTreeMap<(i64, Hash), Hash>,
    per_client: HashMap<Hash, usize>,
    /// The latest time that was removed. It stays rejected even if the clock goes back or the skew grows.
    forgotten_ms: i64,
}

fn hash(bytes: &[u8]) -> Hash {
    let mut hash = Hash::default();
    hash.copy_from_slice(&Sha256::digest(bytes)[..size_of::<Hash>()]);
    hash
}

impl ReplayCache {
    /// Creates a cache of at most `capacity` authenticators. Each takes about 80 bytes.
    #[must_use]
    pub fn new(capacity: usize) -> ReplayCache {
        ReplayCache { capacity, state: Mutex::default() }
    }

    /// Records a verified authenticator by its ciphertext, which cannot be changed without the session key. Those with
    /// a time before `oldest_ms` are no longer needed.
    pub(crate) fn insert(
        &self,
        client: &PrincipalName,
        cipher: &[u8],
        time_ms: i64,
        oldest_ms: i64,
    ) -> Result<()> {
        let (key, owner) = ((time_ms, hash(cipher)), hash(client.to_string().as_bytes()));
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.evict(oldest_ms);
        let held = state.per_client.get(&owner).copied().unwrap_or(0);
        if state.seen.contains_key(&key) {
            return Err(KerberosError::new(
                ErrorKind::Rejected,
                format!("{client}: Request is a replay (34)"),
            ));
        }
        let why = if time_ms <= state.forgotten_ms {
            "the replay cache no longer covers the authenticator's time; check whether the clock went back"
        } else if held >= self.capacity - state.seen.len() {
            "the replay cache has no more space for this client; it must open fewer connections"
        } else {
            state.seen.insert(key, owner);
            state.per_client.insert(owner, held + 1);
            return Ok(());
        };
        Err(KerberosError::new(ErrorKind::Temporary, format!("{client}: {why}")))
    }
}

impl State {
    fn evict(&mut self, oldest_ms: i64) {
        for _ in 0..MAX_EVICTIONS {
            let Some(entry) = self.seen.first_entry().filter(|entry| entry.key().0 < oldest_ms) else {
                break;
            };
            let ((time_ms, _), owner) = entry.remove_entry();
            self.forgotten_ms = time_ms;
            if let Some(held) = self.per_client.remove(&owner).filter(|held| *held > 1) {
                self.per_client.insert(owner, held - 1);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(user: &str) -> PrincipalName {
        PrincipalName::parse(user, Some("R")).unwrap()
    }

    #[test]
    fn a_full_cache_rejects_instead_of_forgetting_and_one_client_cannot_fill_it() {
        let cache = ReplayCache::new(8);
        let accepted = |user: &str, oldest_ms| {
            let insert = |n: &i32| {
                cache.insert(&name(user), format!("{user}{n}").as_bytes(), oldest_ms + 1, oldest_ms).is_ok()
            };
            (0..20).filter(insert).count()
        };
        assert_eq!(["a", "b", "c", "d", "e", "a"].map(|user| accepted(user, 0)), [4, 2, 1, 1, 0, 0]);
        assert_eq!(accepted("a", 10), 4, "expired entries free their space");
        assert_eq!(cache.state.lock().unwrap().per_client.len(), 1);
    }

    #[test]
    fn a_forgotten_authenticator_is_rejected_after_the_clock_goes_back() {
        let (cache, alice) = (ReplayCache::new(8), name("alice"));
        cache.insert(&alice, b"first", 100, 0).unwrap();
        assert!(cache.insert(&alice, b"first", 100, 100).unwrap_err().to_string().contains("replay (34)"));
        cache.insert(&alice, b"second", 500, 101).unwrap();
        assert!(cache.insert(&alice, b"first", 100, 0).unwrap_err().to_string().contains("clock went back"));
    }
}
