//! Who looks, on a node that asks its clients who they are: whoever can show a password or a token to one of its listeners, and
//! then that person's own client of the cluster, so that the brokers themselves decide what is shown.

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

/// Passwords that are tried at a time.
const TURNS: usize = 4;
/// A wrong password is answered after this, whoever the user is and however many listeners were asked.
const SLOW: Duration = Duration::from_millis(500);
/// Visitors that are known at a time.
const MOST: usize = 256;
/// A visit without a question for this long is over; and every one after a day's work.
const IDLE: Duration = Duration::from_secs(30 * 60);
const LONGEST: Duration = Duration::from_secs(12 * 60 * 60);
/// That a password or a token is right is believed for this long; then it is shown to a listener again.
const BELIEVED: Duration = Duration::from_secs(60);

/// Where a request comes from.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Peer {
    pub(crate) address: IpAddr,
    /// Whether nobody on the way can read it.
    pub(crate) is_encrypted: bool,
}

/// Somebody who looks.
pub(crate) struct Visitor {
    /// Nobody in particular, where nobody is asked.
    pub(crate) user: Option<String>,
    pub(crate) reach: Arc<Reach>,
    pub(crate) surveys: Surveys,
    pub(crate) watches: Watches,
    /// Until when it is believed who it is.
    pub(crate) believed: Mutex<Instant>,
}

impl Visitor {
    fn new(user: Option<String>, reach: Reach) -> Arc<Visitor> {
        let (reach, believed) = (Arc::new(reach), Mutex::new(Instant::now() + BELIEVED));
        Arc::new(Visitor { user, reach, surveys: Surveys::new(), watches: Watches::default(), believed })
    }

    /// Shows the password or the token once more: connections outlive their user, and so would a visit.
    async fn show_again(&self) -> Result<(), Stranger> {
        self.reach.log_in_anew().await.map_err(|error| match is_denial(&error) {
            true => Stranger::Denied,
            false => Stranger::Trouble(error.to_string()),
        })
    }

    /// Whether it is still who it was, as far as [`BELIEVED`] ago.
    pub(crate) async fn still_counts(&self) -> Result<(), Stranger> {
        if *self.believed.lock().await <= Instant::now() {
            self.show_again().await?;
            *self.believed.lock().await = Instant::now() + BELIEVED;
        }
        Ok(())
    }

    /// The topics that the brokers show somebody in particular; nothing where everybody sees all.
    pub(crate) async fn seen(&self) -> Result<Option<HashSet<String>>, Problem> {
        if self.user.is_none() {
            return Ok(None);
        }
        let topics = self.reach.brokers().await?.metadata(None).await?.topics;
        Ok(Some(topics.into_iter().filter_map(|topic| Some(topic.name?.to_string())).collect()))
    }
}

/// Why somebody is not let in.
#[derive(Debug)]
pub(crate) enum Stranger {
    /// Nobody said who it is, or not any more.
    Unnamed,
    /// No listener takes a password: they ask for certificates, or for tokens.
    NoDoor,
    /// The node does not know its listeners yet.
    Early,
    /// No user with that password or token.
    Denied,
    /// Too many of those.
    Wait(Duration),
    /// A password came over a connection that others can read.
    Overheard,
    /// ACLs restrict the user by host, and brokers would see the node's address instead of the client's.
    RestrictedHost(IpAddr),
    /// The cluster cannot be asked.
    Trouble(String),
}

impl fmt::Display for Stranger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Stranger::Unnamed => {
                f.write_str("this node asks who you are: a user and a password of the cluster, or a token")
            }
            Stranger::NoDoor => f.write_str(NO_LOGIN),
            Stranger::Early => {
                f.write_str("this node asks who you are, and cannot check it before it has started")
            }
            Stranger::Denied => f.write_str("no user has this name and this password, or this token"),
            Stranger::Wait(wait) => {
                write!(f, "too many wrong passwords: the next one in {} s", wait.as_secs() + 1)
            }
            Stranger::Overheard => {
                f.write_str("others can read a password or a token on this connection: ask by https")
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
    /// What stands in a browser's cookie.
    Session(String),
    /// What stands in the Authorization header of a script.
    Password(String),
}

struct Visit {
    visitor: Arc<Visitor>,
    began: Instant,
    used: Instant,
}

/// Everybody who is known.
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

    /// What those are shown who do not say who they are; on a node that asks, that is nothing of the cluster.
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
        // Nobody is asked for what no listener would take.
        if self.node.doors_for_tokens().is_empty() {
            self.doors("")?;
        }
        Err(Stranger::Unnamed)
    }

    /// Makes sure now of who a visitor is, before something is changed.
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

    /// How somebody may say who he is, as HTTP tells it.
    pub(crate) fn challenges(&self) -> impl Iterator<Item = &'static str> + use<> {
        let basic = self.node.doors("").first().map(|_| "Basic realm=\"Ottla\", charset=\"UTF-8\"");
        basic.into_iter().chain(self.node.doors_for_tokens().first().map(|_| "Bearer realm=\"Ottla\""))
    }

    /// Where `user` may prove a password: at one listener at least.
    fn doors(&self, user: &str) -> Result<Vec<Door>, Stranger> {
        let doors = self.node.doors(user);
        if !doors.is_empty() {
            return Ok(doors);
        }
        Err(if self.node.standing().state == State::NotRunning { Stranger::Early } else { Stranger::NoDoor })
    }

    /// Begins a visit of a browser's; what comes back is its cookie.
    pub(crate) async fn log_in(&self, head: &Parts, from: Peer) -> Result<String, Stranger> {
        let authorization = text(&head.headers, AUTHORIZATION.as_str()).ok_or(Stranger::Unnamed)?;
        let visitor = self.prove(authorization, from).await?;
        let session = format!("{}{}", Uuid::new_v4().simple(), Uuid::new_v4().simple());
        let cookie = self.cookie(&session, from, LONGEST);
        self.keep(Key::Session(session), visitor).await;
        Ok(cookie)
    }

    /// Ends it; what comes back takes the cookie away.
    pub(crate) async fn log_out(&self, head: &Parts, from: Peer) -> String {
        if let Some(session) = self.session(&head.headers) {
            self.visits.lock().await.remove(&Key::Session(session));
        }
        self.cookie("", from, Duration::ZERO)
    }

    /// Browsers give a cookie to every port of a host: nodes of one machine have cookies of their own.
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

    /// Shows the password or the token to the listeners where the user may be known.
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

/// What stands in an Authorization header.
fn proof(authorization: &str) -> Option<Proof> {
    let password = basic(authorization).map(|(user, password)| Proof::Password { user, password });
    password.or_else(|| bearer(authorization).map(|token| Proof::Token(token.to_owned())))
}

/// The token in `Bearer ...`, of the signs that RFC 6750 allows.
fn bearer(authorization: &str) -> Option<&str> {
    let (scheme, token) = authorization.split_once(' ')?;
    let token = token.trim();
    let is_sign = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~+/=".contains(&byte);
    (scheme.eq_ignore_ascii_case("bearer") && !token.is_empty() && token.bytes().all(is_sign))
        .then_some(token)
}

/// The name and the password in `Basic ...`.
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
