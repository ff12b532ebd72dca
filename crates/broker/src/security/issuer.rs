//! How a listener verifies OAUTHBEARER tokens: with the keys of their issuer, which `jwks.rs` caches. Without
//! keys, every token is rejected.

use std::io;
use std::time::Duration;

use ottla_client::HttpEndpoint;
use ottla_security::jaas::Entry;
use ottla_security::sasl::Identity;
use ottla_security::sasl::oauthbearer::{JwtValidator, TokenError, UnsecuredJwtValidator, key_id};

use super::ListenerConfig;
use super::jwks::{KeyCache, Schedule, Source};
use crate::start_error::StartError;

const URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
const HANDLER: &str = "sasl.server.callback.handler.class";

/// The verifier of OAUTHBEARER tokens.
pub(crate) enum Bearer {
    /// Accepts unsigned tokens. For tests only.
    Unsigned(UnsecuredJwtValidator),
    /// Verifies signatures with the issuer's keys.
    Signed(Box<Issuer>),
}

/// The required claims of an issuer's tokens, and its keys.
pub(crate) struct Issuer {
    rules: JwtValidator,
    cache: KeyCache,
}

impl ListenerConfig<'_> {
    /// Builds the token verifier from the listener's settings. `entry` is its JAAS login module entry.
    pub(super) fn bearer(&self, entry: Option<&Entry>) -> Result<Bearer, StartError> {
        let text = |key: &str| self.oauthbearer_value(key).filter(|value| !value.is_empty());
        let Some(url) = text(URL) else {
            let handler = self.listener_value(&format!("oauthbearer.{HANDLER}")).unwrap_or_default().trim();
            if !handler.is_empty() && !handler.contains("Unsecured") {
                let why = format!(
                    "{handler} verifies signatures and needs the issuer's keys: set this key to the URL of its JWKS"
                );
                return Err(self.invalid(URL, why));
            }
            let rules = UnsecuredJwtValidator::from_jaas(entry)
                .map_err(|error| self.invalid("sasl.jaas.config", error.to_string()))?;
            return Ok(Bearer::Unsigned(rules));
        };
        let number = |key: &str| text(key).and_then(|value| value.parse::<i64>().ok()).unwrap_or(0).max(0);
        let list =
            |key: &str| text(key).map(|value| ottla_config::value::split_list(&value)).unwrap_or_default();
        let name = |key: &str, otherwise: &str| text(key).unwrap_or_else(|| otherwise.to_owned());
        let rules = JwtValidator {
            issuer: text("sasl.oauthbearer.expected.issuer"),
            audiences: list("sasl.oauthbearer.expected.audience"),
            subject_claim: name("sasl.oauthbearer.sub.claim.name", "sub"),
            scope_claim: name("sasl.oauthbearer.scope.claim.name", "scope"),
            skew_ms: number("sasl.oauthbearer.clock.skew.seconds").saturating_mul(1_000),
        };
        let interval = |name: &str| {
            Duration::from_millis(number(&format!("sasl.oauthbearer.jwks.endpoint.{name}.ms")).unsigned_abs())
        };
        let schedule = Schedule {
            refresh: interval("refresh"),
            backoff: interval("retry.backoff"),
            max_backoff: interval("retry.backoff.max"),
        };
        let source = if url.starts_with("file:") {
            Source::File(url.clone())
        } else {
            let option = |key: &str| entry.and_then(|entry| entry.option(key)).map(str::to_owned);
            Source::Http(
                HttpEndpoint::new(&url, &option).map_err(|error| self.invalid(URL, error.to_string()))?,
            )
        };
        let cache = KeyCache::new(url, source, schedule).map_err(|why| self.invalid(URL, why))?;
        Ok(Bearer::Signed(Box::new(Issuer { rules, cache })))
    }
}

impl Bearer {
    /// Starts refreshing the issuer's keys, beginning with those of `previous`, which this value replaces.
    pub(super) fn start(&mut self, previous: Option<&Bearer>) -> io::Result<()> {
        let Bearer::Signed(issuer) = self else { return Ok(()) };
        issuer.cache.start(match previous {
            Some(Bearer::Signed(previous)) => Some(&previous.cache),
            _ => None,
        })
    }

    /// Refreshes the keys if the token in `message` requires it. Call this before [`Bearer::verify`].
    pub(crate) async fn prepare(&self, message: &[u8]) {
        if let Bearer::Signed(issuer) = self {
            issuer.cache.prepare(key_id(message).as_deref()).await;
        }
    }

    /// Verifies a token and returns the identity that it asserts.
    pub(crate) fn verify(&self, token: &str, now_ms: i64) -> Result<Identity, TokenError> {
        let issuer = match self {
            Bearer::Unsigned(rules) => return rules.verify(token, now_ms),
            Bearer::Signed(issuer) => issuer,
        };
        let keys = issuer.cache.keys();
        if keys.is_empty() {
            let why = "cannot verify the token: the issuer's JWKS could not be loaded".to_owned();
            return Err(TokenError { why, scope: None, unknown_key: true });
        }
        issuer.rules.verify(token, &keys, now_ms)
    }
}
