//! Delegation tokens (KIP-48) on a node that has the secret key: looks tokens up by HMAC and derives their
//! SCRAM credentials. Both are computed on first use, not at startup.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use ottla_base::uuid_text;
use ottla_config::NodeConfig;
use ottla_metadata::Image;
use ottla_metadata::decide::{TokenTimes, is_expired};
use ottla_security::delegation_token::TokenSecret;
use ottla_security::sasl::Token;
use ottla_security::sasl::scram::{Credential, Hash, salt};
use parking_lot::Mutex;
use uuid::Uuid;

/// The prefix of a user principal in a token's owner.
const USER: &str = "User:";

/// The delegation token secret, settings and caches of a node.
#[derive(Debug)]
pub(crate) struct DelegationTokens {
    secret: TokenSecret,
    max_lifetime_ms: i64,
    renewal_ms: i64,
    pub(crate) sweep_ms: u64,
    cache: Mutex<TokenCache>,
}

#[derive(Debug, Default)]
struct TokenCache {
    ids: HashMap<Vec<u8>, String>,
    credentials: HashMap<(Hash, String), Credential>,
}

impl DelegationTokens {
    /// Reads the settings. Returns `None` if `delegation.token.secret.key` is not set.
    pub(crate) fn of(config: &NodeConfig) -> Option<Arc<DelegationTokens>> {
        let settings = config.settings();
        let secret = settings.text("delegation.token.secret.key").filter(|secret| !secret.is_empty())?;
        Some(Arc::new(DelegationTokens {
            secret: TokenSecret::new(&secret),
            max_lifetime_ms: settings.long("delegation.token.max.lifetime.ms"),
            renewal_ms: settings.long("delegation.token.expiry.time.ms"),
            sweep_ms: settings.long("delegation.token.expiry.check.interval.ms").max(1) as u64,
            cache: Mutex::default(),
        }))
    }

    /// Generates a token id and its HMAC.
    pub(crate) fn fresh(&self) -> (String, Bytes) {
        let id = uuid_text::encode(&uuid_text::random());
        let hmac = self.hmac(&id);
        (id, hmac)
    }

    pub(crate) fn hmac(&self, token_id: &str) -> Bytes {
        self.secret.hmac(token_id).into()
    }

    pub(crate) fn times(&self, now_ms: i64) -> TokenTimes {
        TokenTimes { max_lifetime_ms: self.max_lifetime_ms, renewal_ms: self.renewal_ms, now_ms }
    }

    /// Returns the id of the token with this HMAC.
    pub(crate) fn id_of(&self, image: &Image, hmac: &[u8]) -> Option<String> {
        let mut cache = self.cache.lock();
        if !cache.ids.contains_key(hmac) {
            cache.ids.retain(|_, id| image.tokens.contains_key(id));
            let cached: HashSet<&String> = cache.ids.values().collect();
            let new = image.tokens.keys().filter(|id| !cached.contains(id));
            let new: Vec<_> = new.map(|id| (self.secret.hmac(id), id.clone())).collect();
            cache.ids.extend(new);
        }
        cache.ids.get(hmac).filter(|id| image.tokens.contains_key(*id)).cloned()
    }

    /// Returns the SCRAM credential, owner and remaining lifetime of a token, or `None` if it is unknown or
    /// expired.
    pub(crate) fn login(&self, image: &Image, hash: Hash, token_id: &str, now_ms: i64) -> Option<Token> {
        let token = image.tokens.get(token_id).filter(|token| !is_expired(token, now_ms))?;
        let owner = token.owner.strip_prefix(USER)?.to_owned();
        let lifetime_ms = token.expiration_timestamp.saturating_sub(now_ms).max(1);
        let key = (hash, token_id.to_owned());
        let cached = self.cache.lock().credentials.get(&key).cloned();
        let credential = cached.unwrap_or_else(|| {
            let random = [Uuid::new_v4().into_bytes(), Uuid::new_v4().into_bytes()].concat();
            let credential = self.secret.credential(hash, token_id, salt(&random));
            let mut cache = self.cache.lock();
            if cache.credentials.len() == cache.credentials.capacity() {
                cache.credentials.retain(|(_, id), _| image.tokens.contains_key(id));
            }
            cache.credentials.entry(key).or_insert(credential).clone()
        });
        Some(Token { credential, owner, lifetime_ms })
    }
}

#[cfg(test)]
mod tests {
    use ottla_metadata::image;

    use super::*;

    fn tokens() -> DelegationTokens {
        DelegationTokens {
            secret: TokenSecret::new("secret"),
            max_lifetime_ms: 10,
            renewal_ms: 5,
            sweep_ms: 1,
            cache: Mutex::default(),
        }
    }

    fn put(image: &mut Image, token_id: &str, expiration_timestamp: i64) {
        let token = image::Token {
            owner: "User:bob".to_owned(),
            max_timestamp: i64::MAX,
            expiration_timestamp,
            token_id: token_id.to_owned(),
            ..Default::default()
        };
        image.tokens.insert(token_id.to_owned(), Arc::new(token));
    }

    #[test]
    fn a_token_is_found_by_its_hmac_as_long_as_it_is_there() {
        let (tokens, mut image) = (tokens(), Image::default());
        let (id, hmac) = tokens.fresh();
        assert_eq!((id.len(), tokens.id_of(&image, &hmac)), (22, None));
        put(&mut image, &id, 1);
        assert_eq!(tokens.id_of(&image, &hmac), Some(id.clone()));
        image.tokens.remove(&id);
        assert_eq!(tokens.id_of(&image, &hmac), None);
        put(&mut image, "other", 1);
        assert_eq!(tokens.id_of(&image, &hmac), None);
        assert_eq!(tokens.cache.lock().ids.len(), 1, "deleted tokens are evicted");
    }

    #[test]
    fn token_authenticates_as_its_owner_until_it_expires() {
        let (tokens, mut image) = (tokens(), Image::default());
        put(&mut image, "t", 1_000);
        let login = |now_ms| tokens.login(&image, Hash::Sha256, "t", now_ms);
        let first = login(400).expect("the token is valid");
        assert_eq!((first.owner.as_str(), first.lifetime_ms), ("bob", 600));
        assert_eq!(login(400), Some(first), "its credential stays");
        assert_eq!(login(1_001), None);
    }
}
