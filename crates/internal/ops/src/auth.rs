//! Console authentication and sessions.
//!
//! If the node requires Kafka clients to authenticate, console users must too. A password or token is
//! verified by authenticating to one of the node's SASL listeners. Each user then gets a Kafka client with
//! those credentials, so the brokers' ACLs decide what the user sees.

use std::collections::HashMap;
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper::header::{AUTHORIZATION, COOKIE, HOST, HeaderMap, ORIGIN};
use hyper::http::request::Parts;
use ottla_client::ClusterError;
use ottla_http::Credentials;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, sleep_until};
use uuid::Uuid;

use crate::cluster_client::{
    AuthenticatedClient, ClusterClient, NO_PASSWORD_LISTENER, ReaderPermits, connect, login,
};
use crate::guard::is_local;
use crate::login_throttle::LoginThrottle;
use crate::observed::{LocalNode, SaslListener, State};
use crate::offset_metrics::{LagSampler, OffsetCache};
use crate::visibility::WarningsPermission;
use crate::watch::Watches;

/// The maximum number of concurrent credential checks.
const MAX_CONCURRENT_LOGINS: usize = 4;
/// The minimum duration of a failed login, so that timing does not reveal whether the user exists or how many
/// listeners were tried.
const FAILURE_DELAY: Duration = Duration::from_millis(500);
/// The maximum number of sessions.
const MAX_SESSIONS: usize = 256;
/// The idle timeout of a session.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30 * 60);
/// The same, of a script that sends its credentials with each request.
const SCRIPT_IDLE_TIMEOUT: Duration = Duration::from_secs(3 * 60);
/// The maximum lifetime of a session.
const MAX_SESSION_AGE: Duration = Duration::from_secs(12 * 60 * 60);
/// How long verified credentials are trusted before they are checked against a listener again.
const REVERIFY_INTERVAL: Duration = Duration::from_secs(60);

/// The source of a request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Peer {
    pub(crate) address: IpAddr,
    /// Whether the connection uses TLS.
    pub(crate) is_encrypted: bool,
}

/// A user of the console or API.
pub(crate) struct ConsoleUser {
    /// The user name, or `None` for the anonymous user.
    pub(crate) user: Option<String>,
    pub(crate) client_handle: Arc<ClusterClient>,
    pub(crate) offset_cache: OffsetCache,
    pub(crate) lag_sampler: LagSampler,
    pub(crate) overview_cache: crate::api::OverviewCache,
    pub(crate) watches: Watches,
    pub(crate) warnings_permission: WarningsPermission,
    /// The time at which the credentials must be verified again.
    pub(crate) verified_until: Mutex<Instant>,
}

impl ConsoleUser {
    fn new(user: Option<String>, client_handle: ClusterClient) -> Arc<ConsoleUser> {
        let (client_handle, verified_until) =
            (Arc::new(client_handle), Mutex::new(Instant::now() + REVERIFY_INTERVAL));
        Arc::new(ConsoleUser {
            user,
            lag_sampler: LagSampler::new(client_handle.clone()),
            overview_cache: Default::default(),
            client_handle,
            offset_cache: OffsetCache::new(),
            watches: Watches::default(),
            warnings_permission: WarningsPermission::default(),
            verified_until,
        })
    }

    /// Verifies the credentials again. Kafka connections survive the deletion of their user, so without this
    /// a session would too.
    async fn reverify(&self) -> Result<(), AuthError> {
        self.client_handle.reauthenticate().await.map_err(|error| match is_denial(&error) {
            true => AuthError::InvalidCredentials,
            false => AuthError::ClusterUnavailable(error.to_string()),
        })
    }

    /// Verifies the credentials again if the last check is older than [`REVERIFY_INTERVAL`].
    pub(crate) async fn reverify_if_due(&self) -> Result<(), AuthError> {
        if *self.verified_until.lock().await <= Instant::now() {
            self.reverify().await?;
            *self.verified_until.lock().await = Instant::now() + REVERIFY_INTERVAL;
        }
        Ok(())
    }
}

/// The reason a request is not admitted.
#[derive(Debug)]
pub(crate) enum AuthError {
    /// The request has no credentials, or its session has expired.
    MissingCredentials,
    /// No listener accepts passwords; they require certificates or tokens.
    NoSaslListener,
    /// The node has not started its listeners yet.
    NotStarted,
    /// The password or token is invalid.
    InvalidCredentials,
    /// There were too many failed logins from this address. Retry after the delay.
    RateLimited(Duration),
    /// Credentials would arrive from a remote host in clear text.
    TlsRequired,
    /// ACLs restrict the user by host, and brokers would see the node's address instead of the client's.
    RestrictedHost(IpAddr),
    /// The node requires no authentication, and serves only its own machine (`ottla.ops.anonymous`).
    LocalOnly,
    /// The credentials could not be checked because the cluster is unavailable.
    ClusterUnavailable(String),
}

impl fmt::Display for AuthError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AuthError::MissingCredentials => {
                f.write_str("authentication required: provide a Kafka user name and password, or a token")
            }
            AuthError::NoSaslListener => f.write_str(NO_PASSWORD_LISTENER),
            AuthError::NotStarted => {
                f.write_str("authentication is required, but unavailable until this node has started")
            }
            AuthError::InvalidCredentials => f.write_str("invalid user name, password or token"),
            AuthError::RateLimited(wait) => {
                write!(f, "too many failed logins: try again in {} s", wait.as_secs() + 1)
            }
            AuthError::TlsRequired => {
                f.write_str("credentials are not accepted over an unencrypted connection: use https, also between a proxy and this node. That needs a listener with a certificate; on a trusted network, set ottla.ops.cleartext.credentials.enable=true")
            }
            AuthError::RestrictedHost(address) => write!(
                f,
                "access from {address} is denied: ACLs restrict this user by host, or a policy of Open Policy Agent may, and this port cannot apply that per request. Use a host that all of the user's ACLs allow, the node's own machine, or a Kafka client"
            ),
            AuthError::LocalOnly => f.write_str(
                "this node has no authentication, so the console and the API are served only to its own machine: enable SASL, or set ottla.ops.anonymous=all",
            ),
            AuthError::ClusterUnavailable(why) => f.write_str(why),
        }
    }
}

#[derive(PartialEq, Eq, Hash)]
enum Key {
    /// The session ID in a browser's cookie.
    Session(String),
    /// The value of a script's Authorization header.
    Password(String),
}

struct SessionEntry {
    caller: Arc<ConsoleUser>,
    began: Instant,
    used: Instant,
}

/// The authenticator and session store.
pub(crate) struct Sessions {
    node: Arc<dyn LocalNode>,
    allows_cleartext: bool,
    readers: ReaderPermits,
    anonymous: Arc<ConsoleUser>,
    entries: Mutex<HashMap<Key, SessionEntry>>,
    throttle: Mutex<LoginThrottle>,
    login_permits: Semaphore,
    start: Instant,
}

impl Sessions {
    pub(crate) fn new(node: Arc<dyn LocalNode>) -> Sessions {
        let readers = ReaderPermits::default();
        let anonymous = ConsoleUser::new(None, ClusterClient::new(node.clone(), readers.clone()));
        Sessions {
            allows_cleartext: node.console().allows_cleartext_credentials,
            node,
            readers,
            anonymous,
            entries: Mutex::default(),
            throttle: Mutex::default(),
            login_permits: Semaphore::new(MAX_CONCURRENT_LOGINS),
            start: Instant::now(),
        }
    }

    /// Returns the anonymous user. On a node that requires authentication, it has no access to the cluster.
    pub(crate) fn anonymous(&self) -> &Arc<ConsoleUser> {
        &self.anonymous
    }

    /// The user who sent a request, if that user may use this port from the request's address.
    pub(crate) async fn of(&self, head: &Parts, from: Peer) -> Result<Arc<ConsoleUser>, AuthError> {
        let caller = self.authenticate(head, from).await?;
        // A client on the node's own machine has the address that brokers see.
        if !is_local(head, from) && self.node.restricts_host(caller.user.as_deref(), from.address) {
            return Err(AuthError::RestrictedHost(from.address));
        }
        if caller.user.is_none() && !self.node.allows_remote_anonymous() && !is_local(head, from) {
            return Err(AuthError::LocalOnly);
        }
        Ok(caller)
    }

    async fn authenticate(&self, head: &Parts, from: Peer) -> Result<Arc<ConsoleUser>, AuthError> {
        if !self.node.requires_authentication() {
            return Ok(self.anonymous.clone());
        }
        if let Some(authorization) = text(&head.headers, AUTHORIZATION.as_str()) {
            self.check_encryption(from)?;
            // Also for known credentials: otherwise the status would tell at once whether a guess is right.
            if let Some(wait) = self.throttle.lock().await.wait(from.address, self.start.elapsed()) {
                return Err(AuthError::RateLimited(wait));
            }
            let key = Key::Password(authorization.to_owned());
            // The user is kept across the checks of the credentials, because the history of the lag belongs to it.
            if let Some(caller) = self.known(&key).await {
                if caller.reverify_if_due().await.is_ok() {
                    return Ok(caller);
                }
                self.entries.lock().await.remove(&key);
            }
            let caller = self.verify_credentials(authorization, from).await?;
            self.insert_session(key, caller.clone()).await;
            return Ok(caller);
        }
        if let Some(session) = self.session(head)
            && let Some(caller) = self.known(&Key::Session(session)).await
        {
            self.end_if_denied(&caller, caller.reverify_if_due().await).await?;
            return Ok(caller);
        }
        // Do not prompt for credentials if no listener could verify them.
        if self.node.token_listeners().is_empty() {
            self.sasl_listeners("")?;
        }
        // Nor if they would be refused, after they have crossed the network.
        self.check_encryption(from)?;
        Err(AuthError::MissingCredentials)
    }

    fn check_encryption(&self, from: Peer) -> Result<(), AuthError> {
        let is_safe = from.is_encrypted || from.address.to_canonical().is_loopback();
        if is_safe || self.allows_cleartext { Ok(()) } else { Err(AuthError::TlsRequired) }
    }

    /// Verifies the user's credentials immediately. Call this before any change to the cluster.
    pub(crate) async fn confirm(&self, caller: &Arc<ConsoleUser>) -> Result<(), AuthError> {
        self.end_if_denied(caller, caller.reverify().await).await
    }

    async fn end_if_denied(
        &self,
        caller: &Arc<ConsoleUser>,
        result: Result<(), AuthError>,
    ) -> Result<(), AuthError> {
        if matches!(result, Err(AuthError::InvalidCredentials)) {
            self.entries.lock().await.retain(|_, entry| !Arc::ptr_eq(&entry.caller, caller));
        }
        result
    }

    /// Returns the `WWW-Authenticate` challenges for the supported schemes.
    pub(crate) fn challenges(&self) -> impl Iterator<Item = &'static str> + use<> {
        let basic = self.node.sasl_listeners("").first().map(|_| "Basic realm=\"Ottla\", charset=\"UTF-8\"");
        basic.into_iter().chain(self.node.token_listeners().first().map(|_| "Bearer realm=\"Ottla\""))
    }

    /// Returns the listeners that can verify `user`'s password. The list is never empty.
    fn sasl_listeners(&self, user: &str) -> Result<Vec<SaslListener>, AuthError> {
        let listeners = self.node.sasl_listeners(user);
        if !listeners.is_empty() {
            return Ok(listeners);
        }
        Err(if self.node.status().state == State::NotRunning {
            AuthError::NotStarted
        } else {
            AuthError::NoSaslListener
        })
    }

    /// Starts a browser session and returns its `Set-Cookie` value.
    pub(crate) async fn log_in(&self, head: &Parts, from: Peer) -> Result<String, AuthError> {
        let authorization =
            text(&head.headers, AUTHORIZATION.as_str()).ok_or(AuthError::MissingCredentials)?;
        let caller = self.verify_credentials(authorization, from).await?;
        let session = format!("{}{}", Uuid::new_v4().simple(), Uuid::new_v4().simple());
        let cookie = self.cookie(&session, head, from, MAX_SESSION_AGE);
        self.insert_session(Key::Session(session), caller).await;
        Ok(cookie)
    }

    /// Ends the session and returns a `Set-Cookie` value that clears the cookie.
    pub(crate) async fn log_out(&self, head: &Parts, from: Peer) -> String {
        if let Some(session) = self.session(head) {
            self.entries.lock().await.remove(&Key::Session(session));
        }
        self.cookie("", head, from, Duration::ZERO)
    }

    /// Returns the cookie name. Browsers send cookies to every port of a host, so the name depends on the node, its cluster and
    /// the address. Clusters that follow one tutorial have the same ID, and a proxy may drop the port.
    fn name(&self, head: &Parts) -> String {
        let (status, mut hasher) = (self.node.status(), DefaultHasher::new());
        let address = head.uri.authority().map(|it| it.as_str()).or(text(&head.headers, HOST.as_str()));
        (status.cluster_id, address).hash(&mut hasher);
        format!("ottla-{}-{:08x}", status.node_id, hasher.finish() as u32)
    }

    /// Returns a `Set-Cookie` value. It has no `Path`, so the browser limits it to the directory of `login`, which
    /// is a proxy's path prefix if there is one.
    fn cookie(&self, session: &str, head: &Parts, from: Peer, max_age: Duration) -> String {
        // A proxy may have ended TLS.
        let is_https =
            text(&head.headers, ORIGIN.as_str()).is_some_and(|origin| origin.starts_with("https://"));
        let secure = if from.is_encrypted || is_https { "; Secure" } else { "" };
        let (name, max_age) = (self.name(head), max_age.as_secs());
        format!("{name}={session}; Max-Age={max_age}; HttpOnly; SameSite=Strict{secure}")
    }

    fn session(&self, head: &Parts) -> Option<String> {
        let name = self.name(head);
        let cookies = head.headers.get_all(COOKIE).iter().filter_map(|value| value.to_str().ok());
        let mut pairs =
            cookies.flat_map(|value| value.split(';')).filter_map(|pair| pair.trim().split_once('='));
        pairs.find(|(known, _)| *known == name).map(|(_, value)| value.to_owned())
    }

    async fn known(&self, key: &Key) -> Option<Arc<ConsoleUser>> {
        let mut entries = self.entries.lock().await;
        entries.retain(|key, entry| {
            let idle = match key {
                Key::Session(_) => IDLE_TIMEOUT,
                Key::Password(_) => SCRIPT_IDLE_TIMEOUT,
            };
            entry.used.elapsed() < idle && entry.began.elapsed() < MAX_SESSION_AGE
        });
        let entry = entries.get_mut(key)?;
        entry.used = Instant::now();
        Some(entry.caller.clone())
    }

    async fn insert_session(&self, key: Key, caller: Arc<ConsoleUser>) {
        let (began, used) = (Instant::now(), Instant::now());
        let mut entries = self.entries.lock().await;
        if entries.len() >= MAX_SESSIONS
            && let Some(oldest) = entries.values().map(|entry| entry.used).min()
        {
            entries.retain(|_, entry| entry.used > oldest);
        }
        entries.insert(key, SessionEntry { caller, began, used });
    }

    /// Verifies the credentials against each candidate listener, subject to the TLS requirement and the rate
    /// limit.
    async fn verify_credentials(
        &self,
        authorization: &str,
        from: Peer,
    ) -> Result<Arc<ConsoleUser>, AuthError> {
        let credentials = Credentials::parse(authorization).ok_or(AuthError::InvalidCredentials)?;
        let (user, listeners) = match &credentials {
            Credentials::Password { user, .. } => (user.as_str(), self.sasl_listeners(user)?),
            Credentials::Token(_) => ("", self.node.token_listeners()),
        };
        if listeners.is_empty() {
            return Err(self.sasl_listeners("").err().unwrap_or(AuthError::InvalidCredentials));
        }
        self.check_encryption(from)?;
        let _permit = self.login_permits.acquire().await;
        if let Some(wait) = self.throttle.lock().await.wait(from.address, self.start.elapsed()) {
            return Err(AuthError::RateLimited(wait));
        }
        let fail_at = Instant::now() + FAILURE_DELAY;
        let mut cluster_error = None;
        for listener in listeners {
            match connect_as(&listener, &credentials).await {
                Ok(entered) => {
                    self.throttle.lock().await.succeeded(from.address, user);
                    let name = match &credentials {
                        Credentials::Password { user, .. } => user.clone(),
                        Credentials::Token(token) => self.node.verify_token(token).unwrap_or_default(),
                    };
                    let client_handle = ClusterClient::of(self.node.clone(), self.readers.clone(), entered);
                    return Ok(ConsoleUser::new(Some(name), client_handle));
                }
                Err(error) if is_denial(&error) => {}
                Err(error) => cluster_error = Some(error.to_string()),
            }
        }
        sleep_until(fail_at).await;
        if let Some(cluster_error) = cluster_error {
            return Err(AuthError::ClusterUnavailable(cluster_error));
        }
        self.throttle.lock().await.failed(from.address, user, self.start.elapsed());
        // The listener's event has the user's name if there is such a user, but only this one has the address.
        let caller = ottla_audit::Caller::new(ottla_audit::Service::Console, "", Some(from.address), "");
        self.node.record_audit_event(ottla_audit::Event::failed_logon(
            caller,
            &AuthError::InvalidCredentials.to_string(),
        ));
        Err(AuthError::InvalidCredentials)
    }
}

async fn connect_as(
    listener: &SaslListener,
    credentials: &Credentials,
) -> Result<AuthenticatedClient, ClusterError> {
    let properties = login(listener, credentials);
    let cluster = connect(&listener.address, listener.is_controller, &properties).await?;
    Ok(AuthenticatedClient {
        cluster,
        address: listener.address.clone(),
        is_controller: listener.is_controller,
        properties,
    })
}

fn is_denial(error: &ClusterError) -> bool {
    error.attempts().iter().any(|(_, why)| why.authentication_error().is_some())
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}
