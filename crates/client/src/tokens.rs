//! OAUTHBEARER tokens: fetched from a token endpoint, read from a file, given in the configuration, or
//! generated unsigned for tests.

mod request;
mod strimzi;
#[cfg(test)]
mod tests;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use ottla_records::clock::now_ms;
use ottla_security::jaas::Entry;
use ottla_security::sasl::oauthbearer::{self, strimzi::LOGIN_CLASS};
use ottla_security::stores::Settings;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use tracing::warn;

use request::TokenRequest;

const ENDPOINT: &str = "sasl.oauthbearer.token.endpoint.url";
/// The JAAS option that holds a fixed token.
pub(crate) const GIVEN: &str = "accessToken";
/// A token is refreshed after this fraction of its lifetime.
const REFRESH_FRACTION: f64 = 0.8;
/// Up to this fraction of its lifetime, a token is still used if the issuer is slow or down.
const USABLE_FRACTION: f64 = 0.98;
/// How long an authentication waits for a new token while the previous one is usable. A voter connects within 2 s.
const REFRESH_WAIT: Duration = Duration::from_millis(500);

/// A token source and the SASL extensions that accompany its tokens.
pub(crate) struct Tokens {
    source: Source,
    extensions: Vec<(String, String)>,
}

enum Source {
    Unsigned(Entry),
    Given(String),
    File(String),
    Issuer(Arc<Issuer>),
}

/// A token endpoint and its last token.
struct Issuer {
    request: TokenRequest,
    cached: Mutex<Option<Cached>>,
    /// Held by the only request in flight.
    turn: Arc<tokio::sync::Mutex<()>>,
}

struct Cached {
    token: String,
    fetched: Instant,
    lifetime: Duration,
}

impl Tokens {
    /// Reads the token source from the client configuration and the JAAS options. It contacts no server.
    ///
    /// # Errors
    /// A message that names the missing or invalid setting and contains no secrets.
    pub(crate) fn load(entry: Entry, get: Settings<'_>) -> Result<Tokens, String> {
        if get("sasl.login.callback.handler.class").is_some_and(|class| class == LOGIN_CLASS) {
            let options = oauthbearer::strimzi::Options::read(Some(&entry), &mut std::env::vars_os());
            return strimzi::load(&options.map_err(|error| error.to_string())?);
        }
        let extensions = entry
            .options_with_prefix("extension_")
            .chain(entry.options_with_prefix("unsecuredLoginExtension_"));
        let extensions = extensions.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        let source = match get(ENDPOINT).filter(|url| !url.is_empty()) {
            None if let Some(token) = entry.option(GIVEN) => Source::Given(token.to_owned()),
            None if oauthbearer::unsecured(&entry, 0).is_some() => Source::Unsigned(entry),
            None => {
                return Err(format!(
                    "OAUTHBEARER needs a token: set {ENDPOINT}, with clientId and clientSecret in sasl.jaas.config"
                ));
            }
            Some(url) if url.starts_with("file:") => Source::File(url),
            Some(url) => Source::of(TokenRequest::load(&url, &entry, get)?),
        };
        Ok(Tokens { source, extensions })
    }

    /// Builds the initial client response, refreshing the token if needed.
    pub(crate) async fn message(&self) -> io::Result<Vec<u8>> {
        let token = match &self.source {
            Source::Unsigned(entry) => {
                oauthbearer::unsecured(entry, now_ms()).map(|(token, _)| token).ok_or_else(|| {
                    "failed to create an unsecured token from the options in sasl.jaas.config".into()
                })
            }
            Source::Given(token) => Ok(token.clone()),
            // Another process refreshes the file, so it is read for every authentication.
            Source::File(place) => read_secret(place),
            Source::Issuer(issuer) => issuer.token().await,
        };
        let extensions = self.extensions.iter().map(|(key, value)| (key.as_str(), value.as_str()));
        Ok(oauthbearer::message(&token.map_err(io::Error::other)?, extensions))
    }

    /// Discards the cached token after the server has rejected it.
    pub(crate) async fn forget(&self) {
        if let Source::Issuer(issuer) = &self.source {
            *issuer.cached.lock() = None;
        }
    }
}

impl Source {
    fn of(request: TokenRequest) -> Source {
        Source::Issuer(Arc::new(Issuer { request, cached: Mutex::default(), turn: Arc::default() }))
    }
}

impl Issuer {
    /// Returns the cached token if less than `fraction` of its lifetime has passed.
    fn younger_than(&self, fraction: f64) -> Option<String> {
        let cached = self.cached.lock();
        let cached = cached.as_ref().filter(|it| it.fetched.elapsed() < it.lifetime.mul_f64(fraction))?;
        Some(cached.token.clone())
    }

    async fn token(self: &Arc<Self>) -> Result<String, String> {
        if let Some(token) = self.younger_than(REFRESH_FRACTION) {
            return Ok(token);
        }
        let Some(usable) = self.younger_than(USABLE_FRACTION) else { return self.refresh().await };
        Ok(timeout(REFRESH_WAIT, self.refresh()).await.ok().and_then(Result::ok).unwrap_or(usable))
    }

    /// The request outlives a caller that gives up. Otherwise an issuer that is slower than the connect timeout could never
    /// deliver a token.
    async fn refresh(self: &Arc<Self>) -> Result<String, String> {
        let turn = self.turn.clone().lock_owned().await;
        if let Some(token) = self.younger_than(REFRESH_FRACTION) {
            return Ok(token);
        }
        let issuer = self.clone();
        let fetch = tokio::spawn(async move {
            let _turn = turn;
            let (token, lifetime) = issuer.request.send().await.inspect_err(|why| {
                if issuer.younger_than(USABLE_FRACTION).is_some() {
                    warn!(
                        "failed to refresh the OAuth token: {why}; using the previous one until it expires"
                    );
                }
            })?;
            *issuer.cached.lock() = Some(Cached { token: token.clone(), fetched: Instant::now(), lifetime });
            Ok(token)
        });
        fetch.await.unwrap_or_else(|_| Err("the token request was cancelled".to_owned()))
    }
}

/// Reads a token or an assertion from a file.
fn read_secret(place: &str) -> Result<String, String> {
    match oauthbearer::read_file(place).map_err(|error| format!("{place}: {error}"))?.trim() {
        "" => Err(format!("{place} is empty")),
        secret => Ok(secret.to_owned()),
    }
}
