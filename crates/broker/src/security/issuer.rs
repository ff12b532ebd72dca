//! How a listener verifies OAUTHBEARER tokens: with the keys of their issuer, which `jwks.rs` caches. Without
//! keys, every token is rejected.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::HttpEndpoint;
use ottla_security::jaas::Entry;
use ottla_security::sasl::Identity;
use ottla_security::sasl::oauthbearer::{JwtValidator, TokenError, UnsecuredJwtValidator, key_id, strimzi};
use uuid::Uuid;

use super::ListenerConfig;
use super::jwks::{KeyCache, Schedule, Source};
use crate::start_error::StartError;

const URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
const HANDLER: &str = "sasl.server.callback.handler.class";
const UNSECURED_HANDLER: &str = "org.apache.kafka.common.security.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler";

/// The verifier of OAUTHBEARER tokens.
pub(crate) enum Bearer {
    /// Accepts unsigned tokens. For tests only.
    Unsigned(UnsecuredJwtValidator),
    /// Verifies signatures with the issuer's keys.
    Signed(Box<Issuer>),
}

/// The required claims of an issuer's tokens, and its keys.
pub(crate) struct Issuer {
    rules: Rules,
    cache: KeyCache,
}

enum Rules {
    Kafka(JwtValidator),
    Strimzi {
        validator: Arc<strimzi::Validator>,
        /// Whether the listener has Strimzi's principal builder, which forwards the token with the principal.
        forwards_token: bool,
    },
}

/// The JSON that Strimzi's principal builder adds to a forwarded principal. It has the client's token, so `Debug` hides it.
#[derive(Clone, PartialEq)]
pub(crate) struct ForwardedToken(pub(crate) Bytes);

impl std::fmt::Debug for ForwardedToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("[hidden]")
    }
}

/// The JAAS options that only Strimzi's validator reads.
const STRIMZI_RULES: [&str; 3] =
    ["oauth.jwks.endpoint.uri", "oauth.introspection.endpoint.uri", "oauth.valid.issuer.uri"];

/// Returns whether a setting, even a misspelled one, is of use only for validating signed tokens.
fn is_for_validation(key: &str, value: &str) -> bool {
    let key = key.to_lowercase();
    let is_rule = ["jwks", "expected.issuer", "expected.audience"].iter().any(|word| key.contains(word));
    let is_class =
        ["OAuthBearerValidatorCallbackHandler", "BrokerJwtValidator"].iter().any(|it| value.contains(it));
    (is_rule || is_class) && !key.starts_with("config.providers")
}

impl ListenerConfig<'_> {
    /// Names a setting which shows that this listener, which has no JWKS URL, was meant to validate tokens.
    ///
    /// Every setting counts that does not belong to another OAUTHBEARER listener, since its prefix may be mistyped. If the
    /// listener names the handler for unsigned tokens, only its own settings count, and it may clear those of the node.
    fn sign_of_validation<'a>(&'a self, entry: Option<&Entry>) -> Option<&'a str> {
        let settings = self.config.settings();
        let prefix = |listener: &str| format!("listener.name.{}.", listener.to_lowercase());
        let others = self.config.listeners.bound.iter().filter(|other| {
            let mechanisms = ListenerConfig::of(self.config, other).text("sasl.enabled.mechanisms");
            other.name != self.listener
                && other.protocol.uses_sasl()
                && mechanisms.is_some_and(|names| names.contains("OAUTHBEARER"))
        });
        let others: Vec<String> = others.map(|other| prefix(&other.name)).collect();
        let handler = self.listener_value(&format!("oauthbearer.{HANDLER}"));
        let is_deliberate = handler.is_some_and(|class| class.trim() == UNSECURED_HANDLER);
        let own = prefix(self.listener);
        let counts = |key: &str, value: &str| match is_deliberate {
            true => key.starts_with(&own) && (!value.trim().is_empty() || settings.is_provided(key)),
            false => !others.iter().any(|other| key.starts_with(other)),
        };
        let found =
            settings.iter().find(|(key, it)| is_for_validation(key, &it.value) && counts(key, &it.value));
        let mut options = entry.into_iter().flat_map(|entry| entry.options_with_prefix(""));
        let has_option = options.any(|(name, _)| is_for_validation(name, ""));
        found.map(|(key, _)| key).or(has_option.then_some("an option in its JAAS entry"))
    }

    /// Builds the token verifier from the listener's settings. `entry` is its JAAS login module entry.
    pub(super) fn bearer(&self, entry: Option<&Entry>) -> Result<Bearer, StartError> {
        let text = |key: &str| self.oauthbearer_value(key).filter(|value| !value.is_empty());
        if text(HANDLER).is_some_and(|class| class == strimzi::VALIDATOR_CLASS) {
            return self.strimzi_bearer(entry);
        }
        // A mistyped key for Strimzi's handler must not leave the listener accepting unsigned tokens.
        let has_strimzi_rules =
            STRIMZI_RULES.iter().any(|name| entry.is_some_and(|entry| entry.option(name).is_some()));
        let names_strimzi =
            self.config.settings().iter().any(|(_, it)| it.value.trim() == strimzi::VALIDATOR_CLASS);
        let handler = text(HANDLER).unwrap_or_default();
        if (has_strimzi_rules || names_strimzi) && text(URL).is_none() && !handler.contains("Unsecured") {
            let (listener, class) = (self.listener.to_lowercase(), strimzi::VALIDATOR_CLASS);
            return Err(self.invalid(
                HANDLER,
                format!(
                    "Strimzi's handler is configured, but not for this listener, which would accept unsigned tokens: write \
                     listener.name.{listener}.oauthbearer.{HANDLER}={class}"
                ),
            ));
        }
        let Some(url) = text(URL) else {
            let handler = self.listener_value(&format!("oauthbearer.{HANDLER}")).unwrap_or_default().trim();
            if !handler.is_empty() && !handler.contains("Unsecured") {
                let why = format!(
                    "{handler} verifies signatures and needs the issuer's keys: set this key to the URL of its JWKS"
                );
                return Err(self.invalid(URL, why));
            }
            if let Some(sign) = self.sign_of_validation(entry) {
                let prefix = format!("listener.name.{}.oauthbearer", self.listener.to_lowercase());
                let why = format!(
                    "it is missing or empty, so the listener would accept unsigned tokens, although {sign} is for validating \
                     signed ones: set {prefix}.{URL}, with the listener's name in lower case. To accept unsigned tokens in a \
                     test, remove that setting, or write {prefix}.{HANDLER}={UNSECURED_HANDLER}"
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
            ..Schedule::default()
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
        Ok(Bearer::Signed(Box::new(Issuer { rules: Rules::Kafka(rules), cache })))
    }

    /// Builds the verifier of Strimzi's handler from its `oauth.*` options.
    fn strimzi_bearer(&self, entry: Option<&Entry>) -> Result<Bearer, StartError> {
        const JWKS: &str = "oauth.jwks.endpoint.uri";
        let invalid = |error| self.invalid("oauthbearer.sasl.jaas.config", error);
        let options = strimzi::Options::read(entry, &mut std::env::vars_os()).map_err(invalid)?;
        let validator = Arc::new(strimzi::Validator::new(&options).map_err(invalid)?);
        let url = validator.jwks_uri.clone();
        let endpoint = HttpEndpoint::of_strimzi(&url, &options).map_err(|error| self.invalid(JWKS, error))?;
        let schedule = Schedule {
            refresh: validator.refresh,
            backoff: validator.min_pause.max(Schedule::default().backoff),
            max_backoff: validator.min_pause.max(Schedule::default().max_backoff),
            demand: validator.min_pause,
            expiry: Some(validator.expiry),
        };
        let cache = KeyCache::new(url, Source::Strimzi(endpoint, validator.clone()), schedule);
        let cache = cache.map_err(|why| self.invalid(JWKS, why))?;
        let builder = self.text("principal.builder.class");
        let forwards_token = builder.is_some_and(|class| class == strimzi::PRINCIPAL_BUILDER_CLASS);
        Ok(Bearer::Signed(Box::new(Issuer { rules: Rules::Strimzi { validator, forwards_token }, cache })))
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
        self.authenticate(token, now_ms).map(|(identity, _)| identity)
    }

    /// Like [`Bearer::verify`], and also returns what must be forwarded with the principal.
    pub(crate) fn authenticate(
        &self,
        token: &str,
        now_ms: i64,
    ) -> Result<(Identity, Option<ForwardedToken>), TokenError> {
        let issuer = match self {
            Bearer::Unsigned(rules) => return Ok((rules.verify(token, now_ms)?, None)),
            Bearer::Signed(issuer) => issuer,
        };
        let keys = issuer.cache.keys();
        if keys.is_empty() {
            let why = "cannot verify the token: the issuer's JWKS could not be loaded".to_owned();
            return Err(TokenError { why, scope: None, unknown_key: true });
        }
        match &issuer.rules {
            Rules::Kafka(rules) => Ok((rules.verify(token, &keys, now_ms)?, None)),
            Rules::Strimzi { validator, forwards_token } => {
                let token = validator.verify(token, &keys, now_ms)?;
                let session_id = || (Uuid::new_v4().as_fields().0 >> 1).cast_signed();
                let forwarded =
                    forwards_token.then(|| ForwardedToken(token.principal_data(session_id()).into()));
                Ok((token.identity, forwarded))
            }
        }
    }
}
