//! Console authentication and sessions.
//!
//! If the node requires Kafka clients to authenticate, console users must too. A password or token is
//! verified by authenticating to one of the node's SASL listeners. Each user then gets a Kafka client with
//! those credentials, so the brokers' ACLs decide what the user sees.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::header::{AUTHORIZATION, COOKIE, HeaderMap};
use hyper::http::request::Parts;
use ottla_client::ClusterError;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, sleep_until};
use uuid::Uuid;

use crate::api::Problem;
use crate::attempts::Attempts;
use crate::guard::is_near;
use crate::observed::{Door, Observed, State};
use crate::reach::{Entered, NO_LOGIN, Proof, Reach, Readers, connect, login};
use crate::survey::Surveys;
use crate::watch::Watches;

/// The maximum number of concurrent credential checks.
const TURNS: usize = 4;
/// The minimum duration of a failed login, so that timing does not reveal whether the user exists or how many
/// listeners were tried.
const SLOW: Duration = Duration::from_millis(500);
/// The maximum number of sessions.
const MOST: usize = 256;
/// The idle timeout of a session, and (next) its maximum lifetime.
const IDLE: Duration = Duration::from_secs(30 * 60);
const LONGEST: Duration = Duration::from_secs(12 * 60 * 60);
/// How long verified credentials are trusted before they are checked against a listener again.
const BELIEVED: Duration = Duration::from_secs(60);

/// The source of a request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Peer {
    pub(crate) address: IpAddr,
    /// Whether the connection uses TLS.
    pub(crate) is_encrypted: bool,
}

/// A user of the console or API.
pub(crate) struct Visitor {
    /// The user name, or `None` for the anonymous user.
    pub(crate) user: Option<String>,
    pub(crate) reach: Arc<Reach>,
    pub(crate) surveys: Surveys,
    pub(crate) watches: Watches,
    /// The time at which the credentials must be verified again.
    pub(crate) believed: Mutex<Instant>,
}

impl Visitor {
    fn new(user: Option<String>, reach: Reach) -> Arc<Visitor> {
        let (reach, believed) = (Arc::new(reach), Mutex::new(Instant::now() + BELIEVED));
        Arc::new(Visitor { user, reach, surveys: Surveys::new(), watches: Watches::default(), believed })
    }

    /// Verifies the credentials again. Kafka connections survive the deletion of their user, so without this
    /// a session would too.
    async fn show_again(&self) -> Result<(), Stranger> {
        self.reach.log_in_anew().await.map_err(|error| match is_denial(&error) {
            true => Stranger::Denied,
            false => Stranger::Trouble(error.to_string()),
        })
    }

    /// Verifies the credentials again if the last check is older than [`BELIEVED`].
    pub(crate) async fn still_counts(&self) -> Result<(), Stranger> {
        if *self.believed.lock().await <= Instant::now() {
            self.show_again().await?;
            *self.believed.lock().await = Instant::now() + BELIEVED;
        }
        Ok(())
    }

    /// Returns the topics that the user may describe, or `None` (no filtering) for the anonymous user.
    pub(crate) async fn seen(&self) -> Result<Option<HashSet<String>>, Problem> {
        if self.user.is_none() {
            return Ok(None);
        }
        let topics = self.reach.brokers().await?.metadata(None).await?.topics;
        Ok(Some(topics.into_iter().filter_map(|topic| Some(topic.name?.to_string())).collect()))
    }
}

/// The reason a request is not admitted.
#[derive(Debug)]
pub(crate) enum Stranger {
    /// The request has no credentials, or its session has expired.
    Unnamed,
    /// No listener accepts passwords; they require certificates or tokens.
    NoDoor,
    /// The node has not started its listeners yet.
    Early,
    /// The password or token is invalid.
    Denied,
    /// There were too many failed logins from this address. Retry after the delay.
    Wait(Duration),
    /// Credentials arrived from a remote host in clear text although the port supports TLS.
    Overheard,
    /// ACLs restrict the user by host, and brokers would see the node's address instead of the client's.
    RestrictedHost(IpAddr),
    /// The credentials could not be checked because the cluster is unavailable.
    Trouble(String),
}

impl fmt::Display for Stranger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Stranger::Unnamed => {
                f.write_str("authentication required: provide a Kafka user name and password, or a token")
            }
            Stranger::NoDoor => f.write_str(NO_LOGIN),
            Stranger::Early => {
                f.write_str("authentication is required, but unavailable until this node has started")
            }
            Stranger::Denied => f.write_str("invalid user name, password or token"),
            Stranger::Wait(wait) => {
                write!(f, "too many failed logins: try again in {} s", wait.as_secs() + 1)
            }
            Stranger::Overheard => {
                f.write_str("credentials are not accepted over an unencrypted connection: use https")
            }
            Stranger::RestrictedHost(address) => write!(
                f,
                "access from {address} is denied: ACLs restrict this user by host, and this port cannot apply them per request. Use a host that all of the user's ACLs allow, or a Kafka client"
            ),
            Stranger::Trouble(why) => f.write_str(why),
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

struct Visit {
    visitor: Arc<Visitor>,
    began: Instant,
    used: Instant,
}

/// The authenticator and session store.
pub(crate) struct Visitors {
    node: Arc<dyn Observed>,
    readers: Readers,
    everybody: Arc<Visitor>,
    visits: Mutex<HashMap<Key, Visit>>,
    attempts: Mutex<Attempts>,
    turns: Semaphore,
    start: Instant,
}

impl Visitors {
    pub(crate) fn new(node: Arc<dyn Observed>) -> Visitors {
        let readers = Readers::default();
        let everybody = Visitor::new(None, Reach::new(node.clone(), readers.clone()));
        Visitors {
            node,
            readers,
            everybody,
            visits: Mutex::default(),
            attempts: Mutex::default(),
            turns: Semaphore::new(TURNS),
            start: Instant::now(),
        }
    }

    /// Returns the anonymous user. On a node that requires authentication, it has no access to the cluster.
    pub(crate) fn everybody(&self) -> &Arc<Visitor> {
        &self.everybody
    }

    /// The user who sent a request, if that user may use this port from the request's address.
    pub(crate) async fn of(&self, head: &Parts, from: Peer) -> Result<Arc<Visitor>, Stranger> {
        let visitor = self.authenticate(head, from).await?;
        // A client on the node's own machine has the address that brokers see.
        if !is_near(head, from) && self.node.restricts_host(visitor.user.as_deref(), from.address) {
            return Err(Stranger::RestrictedHost(from.address));
        }
        Ok(visitor)
    }

    async fn authenticate(&self, head: &Parts, from: Peer) -> Result<Arc<Visitor>, Stranger> {
        if !self.node.asks() {
            return Ok(self.everybody.clone());
        }
        if let Some(authorization) = text(&head.headers, AUTHORIZATION.as_str()) {
            let key = Key::Password(authorization.to_owned());
            if let Some(visitor) = self.known(&key).await {
                return Ok(visitor);
            }
            let visitor = self.prove(authorization, from).await?;
            self.keep(key, visitor.clone()).await;
            return Ok(visitor);
        }
        if let Some(session) = self.session(&head.headers)
            && let Some(visitor) = self.known(&Key::Session(session)).await
        {
            self.end_if_denied(&visitor, visitor.still_counts().await).await?;
            return Ok(visitor);
        }
        // Do not prompt for credentials if no listener could verify them.
        if self.node.doors_for_tokens().is_empty() {
            self.doors("")?;
        }
        Err(Stranger::Unnamed)
    }

    /// Verifies the user's credentials immediately. Call this before any change to the cluster.
    pub(crate) async fn confirm(&self, visitor: &Arc<Visitor>) -> Result<(), Stranger> {
        self.end_if_denied(visitor, visitor.show_again().await).await
    }

    async fn end_if_denied(
        &self,
        visitor: &Arc<Visitor>,
        shown: Result<(), Stranger>,
    ) -> Result<(), Stranger> {
        if matches!(shown, Err(Stranger::Denied)) {
            self.visits.lock().await.retain(|_, visit| !Arc::ptr_eq(&visit.visitor, visitor));
        }
        shown
    }

    /// Returns the `WWW-Authenticate` challenges for the supported schemes.
    pub(crate) fn challenges(&self) -> impl Iterator<Item = &'static str> + use<> {
        let basic = self.node.doors("").first().map(|_| "Basic realm=\"Ottla\", charset=\"UTF-8\"");
        basic.into_iter().chain(self.node.doors_for_tokens().first().map(|_| "Bearer realm=\"Ottla\""))
    }

    /// Returns the listeners that can verify `user`'s password. The list is never empty.
    fn doors(&self, user: &str) -> Result<Vec<Door>, Stranger> {
        let doors = self.node.doors(user);
        if !doors.is_empty() {
            return Ok(doors);
        }
        Err(if self.node.standing().state == State::NotRunning { Stranger::Early } else { Stranger::NoDoor })
    }

    /// Starts a browser session and returns its `Set-Cookie` value.
    pub(crate) async fn log_in(&self, head: &Parts, from: Peer) -> Result<String, Stranger> {
        let authorization = text(&head.headers, AUTHORIZATION.as_str()).ok_or(Stranger::Unnamed)?;
        let visitor = self.prove(authorization, from).await?;
        let session = format!("{}{}", Uuid::new_v4().simple(), Uuid::new_v4().simple());
        let cookie = self.cookie(&session, from, LONGEST);
        self.keep(Key::Session(session), visitor).await;
        Ok(cookie)
    }

    /// Ends the session and returns a `Set-Cookie` value that clears the cookie.
    pub(crate) async fn log_out(&self, head: &Parts, from: Peer) -> String {
        if let Some(session) = self.session(&head.headers) {
            self.visits.lock().await.remove(&Key::Session(session));
        }
        self.cookie("", from, Duration::ZERO)
    }

    /// Returns the cookie name. Browsers send cookies to every port of a host, so the name includes the node
    /// ID.
    fn name(&self) -> String {
        format!("ottla-{}", self.node.standing().node_id)
    }

    fn cookie(&self, session: &str, from: Peer, life: Duration) -> String {
        let secure = if from.is_encrypted { "; Secure" } else { "" };
        let (name, life) = (self.name(), life.as_secs());
        format!("{name}={session}; Path=/; Max-Age={life}; HttpOnly; SameSite=Strict{secure}")
    }

    fn session(&self, headers: &HeaderMap) -> Option<String> {
        let name = self.name();
        let cookies = headers.get_all(COOKIE).iter().filter_map(|value| value.to_str().ok());
        let mut pairs =
            cookies.flat_map(|value| value.split(';')).filter_map(|pair| pair.trim().split_once('='));
        pairs.find(|(known, _)| *known == name).map(|(_, value)| value.to_owned())
    }

    async fn known(&self, key: &Key) -> Option<Arc<Visitor>> {
        let mut visits = self.visits.lock().await;
        visits.retain(|key, visit| {
            let (idle, longest) = match key {
                Key::Session(_) => (IDLE, LONGEST),
                Key::Password(_) => (BELIEVED, BELIEVED),
            };
            visit.used.elapsed() < idle && visit.began.elapsed() < longest
        });
        let visit = visits.get_mut(key)?;
        visit.used = Instant::now();
        Some(visit.visitor.clone())
    }

    async fn keep(&self, key: Key, visitor: Arc<Visitor>) {
        let (began, used) = (Instant::now(), Instant::now());
        let mut visits = self.visits.lock().await;
        if visits.len() >= MOST
            && let Some(oldest) = visits.values().map(|visit| visit.used).min()
        {
            visits.retain(|_, visit| visit.used > oldest);
        }
        visits.insert(key, Visit { visitor, began, used });
    }

    /// Verifies the credentials against each candidate listener, subject to the TLS requirement and the rate
    /// limit.
    async fn prove(&self, authorization: &str, from: Peer) -> Result<Arc<Visitor>, Stranger> {
        let proof = proof(authorization).ok_or(Stranger::Denied)?;
        let (user, doors) = match &proof {
            Proof::Password { user, .. } => (user.as_str(), self.doors(user)?),
            Proof::Token(_) => ("", self.node.doors_for_tokens()),
        };
        if doors.is_empty() {
            return Err(self.doors("").err().unwrap_or(Stranger::Denied));
        }
        if !from.is_encrypted && !from.address.to_canonical().is_loopback() && self.node.tls().is_some() {
            return Err(Stranger::Overheard);
        }
        let _turn = self.turns.acquire().await;
        if let Some(wait) = self.attempts.lock().await.wait(from.address, self.start.elapsed()) {
            return Err(Stranger::Wait(wait));
        }
        let answered = Instant::now() + SLOW;
        let mut trouble = None;
        for door in doors {
            match enter(&door, &proof).await {
                Ok(entered) => {
                    self.attempts.lock().await.succeeded(from.address, user);
                    let name = match &proof {
                        Proof::Password { user, .. } => user.clone(),
                        Proof::Token(token) => self.node.holder_of(token).unwrap_or_default(),
                    };
                    let reach = Reach::of(self.node.clone(), self.readers.clone(), entered);
                    return Ok(Visitor::new(Some(name), reach));
                }
                Err(error) if is_denial(&error) => {}
                Err(error) => trouble = Some(error.to_string()),
            }
        }
        sleep_until(answered).await;
        if let Some(trouble) = trouble {
            return Err(Stranger::Trouble(trouble));
        }
        self.attempts.lock().await.failed(from.address, user, self.start.elapsed());
        Err(Stranger::Denied)
    }
}

async fn enter(door: &Door, proof: &Proof) -> Result<Entered, ClusterError> {
    let properties = login(door, proof);
    let cluster = connect(&door.address, door.is_controller, &properties).await?;
    Ok(Entered { cluster, address: door.address.clone(), is_controller: door.is_controller, properties })
}

fn is_denial(error: &ClusterError) -> bool {
    error.attempts().iter().any(|(_, why)| why.denial().is_some())
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// Parses an Authorization header.
fn proof(authorization: &str) -> Option<Proof> {
    let password = basic(authorization).map(|(user, password)| Proof::Password { user, password });
    password.or_else(|| bearer(authorization).map(|token| Proof::Token(token.to_owned())))
}

/// Parses `Bearer ...`, accepting only the characters that RFC 6750 allows.
fn bearer(authorization: &str) -> Option<&str> {
    let (scheme, token) = authorization.split_once(' ')?;
    let token = token.trim();
    let is_sign = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~+/=".contains(&byte);
    (scheme.eq_ignore_ascii_case("bearer") && !token.is_empty() && token.bytes().all(is_sign))
        .then_some(token)
}

/// Parses `Basic ...` into a user name and password.
fn basic(authorization: &str) -> Option<(String, String)> {
    let (scheme, encoded) = authorization.split_once(' ')?;
    let decoded = STANDARD.decode(encoded.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    let text = String::from_utf8(decoded).ok()?;
    let (user, password) = text.split_once(':')?;
    (!user.is_empty() && !text.contains('\0')).then(|| (user.to_owned(), password.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_as_http_has_them() {
        assert_eq!(proof("bearer  a-1.b_2.c="), Some(Proof::Token("a-1.b_2.c=".to_owned())));
        for wrong in ["Bearer", "Bearer ", "Bearer a b", "Bearer a\"b", "Bearer a\x01k=v", "Token a"] {
            assert_eq!(proof(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn names_and_passwords_as_http_has_them() {
        let pair = |user: &str, password: &str| Some((user.to_owned(), password.to_owned()));
        assert_eq!(basic("Basic YWxpY2U6YTpi"), pair("alice", "a:b"));
        assert_eq!(basic("basic w6Q6w7Y="), pair("ä", "ö"));
        for wrong in
            ["", "Basic", "Basic !", "Basic YWxpY2U=", "Basic OmE=", "Bearer YWxpY2U6YTpi", "Basic YQBiOmM="]
        {
            assert_eq!(basic(wrong), None, "{wrong}");
        }
    }
}
