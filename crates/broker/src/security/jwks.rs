//! The cached keys of a token issuer, and the thread that refreshes them (Kafka's `RefreshingHttpsJwks`).
//!
//! Keys from a URL are fetched at startup, after every refresh interval, and when a token names an unknown key. A token with
//! a cached key never waits for the issuer, and a failed fetch keeps the cache, up to Strimzi's expiry. A file is read again for every authentication,
//! so a key that is removed from it is invalid immediately.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use ottla_client::HttpEndpoint;
use ottla_security::sasl::oauthbearer::{KeySet, KeySetError, read_file, strimzi};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::{Instant, timeout};
use tracing::{info, warn};

/// How long an authentication waits for a key that is not cached.
const UNKNOWN_KEY_WAIT: Duration = Duration::from_secs(10);
/// How long an authentication with a cached key waits for the file to be read again.
const FILE_WAIT: Duration = Duration::from_secs(1);
/// The shortest pause between scheduled fetches, whatever is configured.
const MIN_PAUSE: Duration = Duration::from_millis(100);

/// The location of a JWKS.
#[derive(Clone)]
pub(super) enum Source {
    File(String),
    Http(HttpEndpoint),
    /// A URL, with Strimzi's credentials and its choice of keys.
    Strimzi(HttpEndpoint, Arc<strimzi::Validator>),
}

/// The intervals of `sasl.oauthbearer.jwks.endpoint.*`, or of Strimzi's `oauth.jwks.*`.
#[derive(Clone, Copy)]
pub(super) struct Schedule {
    pub(super) refresh: Duration,
    pub(super) backoff: Duration,
    pub(super) max_backoff: Duration,
    /// Tokens with unknown keys cause at most one request to the issuer in this time.
    pub(super) demand: Duration,
    /// Keys that could not be refreshed for this long are invalid.
    pub(super) expiry: Option<Duration>,
}

impl Default for Schedule {
    fn default() -> Schedule {
        let [refresh, max_backoff, demand] = [3_600, 10, 5].map(Duration::from_secs);
        Schedule { refresh, backoff: MIN_PAUSE, max_backoff, demand, expiry: None }
    }
}

/// The keys of one issuer. They are refreshed from [`KeyCache::start`] until this value is dropped.
pub(super) struct KeyCache {
    url: String,
    shared: Arc<Shared>,
    /// Dropping the sender ends the thread.
    stop: Option<oneshot::Sender<()>>,
}

struct Shared {
    source: Source,
    schedule: Schedule,
    keys: ArcSwap<KeySet>,
    /// When the keys were last loaded.
    loaded: Mutex<Instant>,
    /// Fetches are numbered from 1.
    fetches: Mutex<Fetches>,
    /// The number of the last fetch that has ended.
    finished: watch::Sender<u64>,
    wake: Notify,
}

#[derive(Default)]
struct Fetches {
    started: u64,
    /// The last fetch that an authentication requested, and when.
    demanded: Option<(u64, Instant)>,
}

impl KeyCache {
    /// Fails for a file without keys, which is a configuration error. A URL may become reachable later.
    pub(super) fn new(url: String, source: Source, schedule: Schedule) -> Result<KeyCache, String> {
        let keys = match &source {
            Source::File(place) => from_file(place)?,
            Source::Http(_) | Source::Strimzi(..) => KeySet::default(),
        };
        let shared = Shared {
            source,
            schedule,
            keys: ArcSwap::from_pointee(keys),
            loaded: Mutex::new(Instant::now()),
            fetches: Mutex::default(),
            finished: watch::Sender::new(0),
            wake: Notify::new(),
        };
        Ok(KeyCache { url, shared: Arc::new(shared), stop: None })
    }

    /// Starts refreshing. The keys of `previous`, the cache that this one replaces, are kept if it has the same URL.
    pub(super) fn start(&mut self, previous: Option<&KeyCache>) -> io::Result<()> {
        if let Some(previous) = previous.filter(|previous| previous.url == self.url && self.keys().is_empty())
        {
            *self.shared.loaded.lock() = *previous.shared.loaded.lock();
            self.shared.keys.store(previous.keys());
        }
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().enable_time().build()?;
        let (stop, stopped) = oneshot::channel();
        let shared = self.shared.clone();
        std::thread::Builder::new().name("jwks-refresh".into()).spawn(move || {
            runtime.block_on(async {
                tokio::select! {
                    () = shared.refresh_forever() => {}
                    _ = stopped => {}
                }
            });
            // Does not wait for a DNS lookup.
            runtime.shutdown_background();
        })?;
        self.stop = Some(stop);
        Ok(())
    }

    /// The cached keys; empty while none could be fetched, and once they have expired.
    pub(super) fn keys(&self) -> Arc<KeySet> {
        let has_expired = |expiry| self.shared.loaded.lock().elapsed() >= expiry;
        if self.shared.schedule.expiry.is_some_and(has_expired) {
            Arc::default()
        } else {
            self.shared.keys.load_full()
        }
    }

    /// Waits, for a limited time, until the cache is fresh enough to verify a token with the key id `id`.
    pub(super) async fn prepare(&self, id: Option<&str>) {
        let has_key = || {
            let keys = self.keys();
            id.map_or(!keys.is_empty(), |id| keys.has(id))
        };
        let is_file = matches!(self.shared.source, Source::File(_));
        let limit = match (has_key(), is_file) {
            (true, false) => return,
            (true, true) => FILE_WAIT,
            (false, _) => UNKNOWN_KEY_WAIT,
        };
        let fetch = self.shared.demand(if is_file { Duration::ZERO } else { self.shared.schedule.demand });
        let mut finished = self.shared.finished.subscribe();
        _ = timeout(limit, finished.wait_for(|last| *last >= fetch || (!is_file && has_key()))).await;
    }
}

impl Shared {
    /// Requests a fetch that starts after now, unless one was requested within `interval`. Returns its number.
    fn demand(&self, interval: Duration) -> u64 {
        let mut fetches = self.fetches.lock();
        if let Some((fetch, _)) = fetches.demanded.filter(|(_, at)| at.elapsed() < interval) {
            return fetch;
        }
        let fetch = fetches.started + 1;
        fetches.demanded = Some((fetch, Instant::now()));
        self.wake.notify_one();
        fetch
    }

    async fn refresh_forever(&self) {
        let Schedule { refresh, backoff, max_backoff, .. } = self.schedule;
        let (mut failures, mut last_error) = (0_u32, None);
        loop {
            let fetch = {
                let mut fetches = self.fetches.lock();
                fetches.started += 1;
                fetches.started
            };
            let error = self.refresh().await.err();
            self.finished.send_replace(fetch);
            match &error {
                Some(why) if error != last_error => warn!("failed to load the token issuer's keys: {why}"),
                None if fetch == 1 || last_error.is_some() => info!("loaded the token issuer's keys"),
                _ => {}
            }
            failures = if error.is_some() { failures.saturating_add(1) } else { 0 };
            last_error = error;
            let pause = match failures.checked_sub(1) {
                None => refresh,
                Some(retries) => backoff.saturating_mul(1 << retries.min(30)).min(max_backoff).min(refresh),
            };
            _ = timeout(pause.max(MIN_PAUSE), self.demanded_after(fetch)).await;
        }
    }

    async fn demanded_after(&self, fetch: u64) {
        while self.fetches.lock().demanded.is_none_or(|(demanded, _)| demanded <= fetch) {
            self.wake.notified().await;
        }
    }

    async fn refresh(&self) -> Result<(), String> {
        let revoke = |why: String| {
            self.keys.store(Arc::default());
            format!("{why}; all tokens are rejected until that is fixed")
        };
        let limit = if self.schedule.expiry.is_some() { " for oauth.jwks.expiry.seconds" } else { "" };
        let keep = |why: String| format!("{why}; retrying, and cached keys stay valid{limit}");
        let classify = |endpoint: &HttpEndpoint, error: KeySetError| match error {
            // The issuer has withdrawn its last key.
            KeySetError::Empty => revoke(format!("{endpoint:?}: {error}")),
            KeySetError::Unread(_) => keep(format!("{endpoint:?}: {error}")),
        };
        let keys = match &self.source {
            Source::File(place) => from_file(place).map_err(revoke)?,
            Source::Http(endpoint) => {
                let text = endpoint.fetch().await.map_err(|error| keep(error.to_string()))?;
                KeySet::parse(&text).map_err(|error| classify(endpoint, error))?
            }
            Source::Strimzi(endpoint, validator) => {
                let text = match validator.authorization().map_err(|error| keep(error.to_string()))? {
                    Some(authorization) => endpoint.fetch_authorized(&authorization).await,
                    None => endpoint.fetch().await,
                };
                validator.parse_keys(&text.map_err(|error| keep(error.to_string()))?).map_err(|error| {
                    match error {
                        KeySetError::Empty => {
                            let hint = "keys without \"use\": \"sig\" need oauth.jwks.ignore.key.use=true";
                            revoke(format!("{endpoint:?}: {error} ({hint})"))
                        }
                        KeySetError::Unread(_) => classify(endpoint, error),
                    }
                })?
            }
        };
        self.keys.store(Arc::new(keys));
        *self.loaded.lock() = Instant::now();
        Ok(())
    }
}

fn from_file(place: &str) -> Result<KeySet, String> {
    let text = read_file(place).map_err(|error| format!("{place}: {error}"))?;
    KeySet::parse(&text).map_err(|error| format!("{place}: {error}"))
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    const HOUR: Duration = Duration::from_secs(3_600);

    fn jwks(ids: &[&str]) -> String {
        let keys = ids.iter().map(|id| format!(r#"{{"kty":"OKP","crv":"Ed25519","x":"AA","kid":"{id}"}}"#));
        format!(r#"{{"keys":[{}]}}"#, keys.collect::<Vec<_>>().join(","))
    }

    fn started(url: &str, refresh: Duration, previous: Option<&KeyCache>) -> KeyCache {
        let source =
            HttpEndpoint::new(url, &|_| None).map_or_else(|_| Source::File(url.to_owned()), Source::Http);
        let schedule = Schedule { refresh, max_backoff: MIN_PAUSE, demand: HOUR, ..Schedule::default() };
        let mut cache = KeyCache::new(url.to_owned(), source, schedule).unwrap();
        cache.start(previous).unwrap();
        cache
    }

    async fn issuer() -> (TcpListener, String) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/keys", listener.local_addr().unwrap());
        (listener, url)
    }

    async fn request(issuer: &TcpListener) -> TcpStream {
        let (mut stream, mut head) = (issuer.accept().await.unwrap().0, Vec::new());
        while !head.ends_with(b"\r\n\r\n") {
            head.push(stream.read_u8().await.unwrap());
        }
        stream
    }

    /// Responds to the next request, and waits until the cache has processed the response.
    async fn respond(issuer: &TcpListener, cache: &KeyCache, body: &str) {
        let mut stream = request(issuer).await;
        let mut finished = cache.shared.finished.subscribe();
        let response = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        stream.write_all(response.as_bytes()).await.unwrap();
        finished.changed().await.unwrap();
    }

    fn is_ready(cache: &KeyCache, id: &str) -> bool {
        pin!(cache.prepare(Some(id))).poll(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    #[tokio::test]
    async fn keys_are_refreshed_without_authentications() {
        let (issuer, url) = issuer().await;
        let cache = started(&url, MIN_PAUSE, None);
        respond(&issuer, &cache, &jwks(&["a"])).await;
        respond(&issuer, &cache, &jwks(&["b"])).await;
        assert!(cache.keys().has("b") && !cache.keys().has("a"));
        respond(&issuer, &cache, "<html>maintenance</html>").await;
        assert!(cache.keys().has("b"), "a failed fetch keeps the cache");
        respond(&issuer, &cache, &jwks(&[])).await;
        assert!(cache.keys().is_empty(), "the last key can be withdrawn");
    }

    #[tokio::test]
    async fn cached_keys_survive_a_reload_and_do_not_wait_for_the_issuer() {
        let (issuer, url) = issuer().await;
        let first = started(&url, HOUR, None);
        respond(&issuer, &first, &jwks(&["a"])).await;
        let second = started(&url, HOUR, Some(&first));
        let _hanging = request(&issuer).await;
        assert!(!is_ready(&second, "unknown"));
        assert!(is_ready(&second, "a") && second.keys().has("a"));
        assert!(started(&format!("{url}/other"), HOUR, Some(&first)).keys().is_empty());
    }

    #[test]
    fn keys_expire_if_they_cannot_be_refreshed() {
        let place = format!("{}/../internal/security/tests/stores/issuer.jwks", env!("CARGO_MANIFEST_DIR"));
        let is_empty = |expiry| {
            let schedule = Schedule { expiry, ..Schedule::default() };
            KeyCache::new(place.clone(), Source::File(place.clone()), schedule).unwrap().keys().is_empty()
        };
        assert_eq!([None, Some(HOUR), Some(Duration::ZERO)].map(is_empty), [false, false, true]);
    }

    #[tokio::test]
    async fn unknown_keys_share_one_fetch() {
        let (issuer, url) = issuer().await;
        let cache = started(&url, HOUR, None);
        respond(&issuer, &cache, &jwks(&["a"])).await;
        let both = jwks(&["a", "b"]);
        tokio::join!(cache.prepare(Some("b")), cache.prepare(Some("c")), respond(&issuer, &cache, &both));
        assert!(cache.keys().has("b"));
        assert_eq!(cache.shared.demand(HOUR), 2, "no third fetch within the interval");
    }

    #[tokio::test]
    async fn a_key_removed_from_a_file_is_invalid() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("keys.json");
        std::fs::write(&file, jwks(&["a", "b"])).unwrap();
        let cache = started(&format!("file://{}", file.display()), HOUR, None);
        for (text, valid) in [(jwks(&["a"]), "a"), (jwks(&[]), ""), (jwks(&["b"]), "b"), (String::new(), "")]
        {
            let staged = dir.path().join("staged");
            std::fs::write(&staged, text).unwrap();
            std::fs::rename(staged, &file).unwrap();
            cache.prepare(Some("a")).await;
            // On a busy machine `prepare` may stop waiting before the file is read.
            let (fetch, _) = cache.shared.fetches.lock().demanded.unwrap();
            cache.shared.finished.subscribe().wait_for(|last| *last >= fetch).await.unwrap();
            assert_eq!(["a", "b"].map(|id| cache.keys().has(id)), ["a", "b"].map(|id| id == valid));
        }
    }
}
