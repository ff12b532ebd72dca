//! The server side of SASL authentication (Kafka's `SaslServerAuthenticator`), from a connection's first
//! request until the client is authenticated.
//!
//! The client sends ApiVersions (optional), SaslHandshake, and then SASL tokens. Tokens are wrapped in
//! SaslAuthenticate requests, or sent raw after a version 0 handshake.

use ottla_protocol::frame::{RequestHead, ResponseFrame};
use ottla_protocol::messages::{
    ApiVersionsResponse, SaslAuthenticateRequestView, SaslAuthenticateResponse, SaslHandshakeRequestView,
    SaslHandshakeResponse,
};
use ottla_protocol::wire::{Message, View};
use ottla_protocol::{ApiKey, ErrorCode};

use super::{AuthenticationError, Identity, Mechanism, Users, oauthbearer, plain, scram};

/// The listener's SASL configuration, credentials, randomness and time, supplied for each step.
#[derive(Clone, Copy)]
pub struct SaslServerContext<'a> {
    /// The enabled mechanisms, each with its `connections.max.reauth.ms`. 0 means no limit.
    pub mechanisms: &'a [(Mechanism, i64)],
    /// The credential store.
    pub users: &'a dyn Users,
    /// Returns a fresh, unpredictable alphanumeric nonce on each call.
    pub nonce: &'a dyn Fn() -> String,
    /// A per-process secret, from which fake SCRAM salts for unknown users are derived.
    pub decoy: &'a [u8],
    /// The current Unix time in milliseconds.
    pub now_ms: i64,
}

/// The action that the caller must take after [`Authenticator::receive`].
#[derive(Debug, PartialEq, Eq)]
pub enum SaslStep {
    /// The frame is an ApiVersions request. Respond as usual, then call [`Authenticator::api_versions_sent`].
    Versions,
    /// Send this frame and wait for the client's next one.
    Answer(Vec<u8>),
    /// Authentication succeeded.
    Welcome {
        /// The final frame to send.
        answer: Vec<u8>,
        /// The authenticated identity.
        who: Identity,
        /// The mechanism that was used.
        mechanism: Mechanism,
        /// The session lifetime in milliseconds, after which the client must re-authenticate. `None` means no
        /// limit.
        lifetime_ms: Option<i64>,
    },
    /// Authentication failed. Send the response, if any, and close the connection.
    Refused {
        /// The frame to send. May be empty.
        answer: Vec<u8>,
        /// The cause, for the server log only.
        why: String,
        /// Whether the credentials were rejected. If so, delay the response to slow down guessing
        /// (`connection.failed.authentication.delay.ms`).
        is_late: bool,
    },
}

/// The state machine of one authentication or re-authentication on one connection.
///
/// Pass each frame to [`Authenticator::receive`] until it returns [`SaslStep::Welcome`] or
/// [`SaslStep::Refused`]. It does no I/O.
#[derive(Debug)]
pub struct Authenticator {
    state: State,
    /// On re-authentication, the previous mechanism and user. Neither may change.
    previous: Option<(Mechanism, String)>,
}

#[derive(Debug)]
enum State {
    Begin { may_ask_versions: bool },
    Tokens { machine: MechanismState, is_bare: bool },
    Over,
}

/// The server-side state of the selected mechanism.
#[derive(Debug)]
enum MechanismState {
    Plain,
    Scram(scram::Hash, scram::Server),
    Bearer(oauthbearer::Server),
}

impl MechanismState {
    fn mechanism(&self) -> Mechanism {
        match self {
            MechanismState::Plain => Mechanism::Plain,
            MechanismState::Scram(hash, _) => Mechanism::Scram(*hash),
            MechanismState::Bearer(_) => Mechanism::OAuthBearer,
        }
    }
}

impl SaslServerContext<'_> {
    /// Returns the session lifetime: the listener's limit or the credential's remaining lifetime, whichever
    /// is shorter.
    fn lifetime_ms(&self, mechanism: Mechanism, identity: &Identity) -> Option<i64> {
        let max_lifetime = self.mechanisms.iter().find(|(known, _)| *known == mechanism).map(|(_, ms)| *ms);
        let left = identity.expires_ms.map(|end| (end - self.now_ms).max(0));
        max_lifetime.filter(|ms| *ms > 0).into_iter().chain(left).min()
    }
}

/// The request header fields that are needed to frame a response.
#[derive(Clone, Copy)]
struct ResponseTarget {
    api: ApiKey,
    version: i16,
    correlation_id: i32,
}

impl ResponseTarget {
    /// The ILLEGAL_SASL_STATE response to a request that belongs before the token exchange. Empty for other requests.
    fn illegal_state(self) -> Vec<u8> {
        let error_code = ErrorCode::IllegalSaslState.code();
        let is_served = self.api.info().serves(self.version, false);
        match self.api {
            ApiKey::ApiVersions => {
                let to = ResponseTarget { version: if is_served { self.version } else { 0 }, ..self };
                to.with(&ApiVersionsResponse { error_code, ..Default::default() })
            }
            ApiKey::SaslHandshake if is_served => {
                self.with(&SaslHandshakeResponse { error_code, mechanisms: Vec::new() })
            }
            _ => Vec::new(),
        }
    }

    fn with<M: Message>(self, body: &M) -> Vec<u8> {
        let frame = ResponseFrame::new(Vec::new(), self.api, self.version, self.correlation_id, body);
        frame.expect("SECURITY-1 SASL responses can be encoded in every version").bytes
    }
}

fn fail(answer: Vec<u8>, why: impl Into<String>) -> SaslStep {
    SaslStep::Refused { answer, why: why.into(), is_late: false }
}

impl Default for Authenticator {
    fn default() -> Authenticator {
        Authenticator { state: State::Begin { may_ask_versions: true }, previous: None }
    }
}

impl Authenticator {
    /// Starts re-authentication of an authenticated connection (KIP-368). The first frame must be
    /// SaslHandshake.
    #[must_use]
    pub fn for_reauthentication(mechanism: Mechanism, user: &str) -> Authenticator {
        let previous = Some((mechanism, user.to_owned()));
        Authenticator { state: State::Begin { may_ask_versions: false }, previous }
    }

    /// Returns the mechanism, once the client has chosen it.
    #[must_use]
    pub fn mechanism(&self) -> Option<Mechanism> {
        match &self.state {
            State::Tokens { machine, .. } => Some(machine.mechanism()),
            State::Begin { .. } | State::Over => None,
        }
    }

    /// Returns the cause of a failure that has not been reported yet, for logging. After an OAUTHBEARER token
    /// is rejected, the client should send one more message, but it may disconnect instead.
    #[must_use]
    pub fn pending_failure(&self) -> Option<&str> {
        match &self.state {
            State::Tokens { machine: MechanismState::Bearer(machine), .. } => machine.pending_failure(),
            _ => None,
        }
    }

    /// Records that the response to [`SaslStep::Versions`] was sent. The client may repeat ApiVersions only
    /// after an error.
    pub fn api_versions_sent(&mut self, is_error: bool) {
        self.state = State::Begin { may_ask_versions: is_error };
    }

    /// Processes the next frame, given without its length prefix.
    pub fn receive(&mut self, frame: &[u8], at: SaslServerContext<'_>) -> SaslStep {
        match std::mem::replace(&mut self.state, State::Over) {
            State::Begin { may_ask_versions } => self.begin(frame, may_ask_versions, at),
            State::Tokens { machine, is_bare: true } => {
                let mechanism = machine.mechanism();
                let framed = |token: Vec<u8>| {
                    let length = i32::try_from(token.len()).expect("SECURITY-2 a token is short");
                    [&length.to_be_bytes()[..], &token].concat()
                };
                match self.token(machine, true, frame, at) {
                    Ok((answer, None)) => SaslStep::Answer(framed(answer)),
                    Ok((answer, Some(who))) => {
                        let lifetime_ms = at.lifetime_ms(mechanism, &who);
                        SaslStep::Welcome { answer: framed(answer), who, mechanism, lifetime_ms }
                    }
                    // Raw tokens cannot carry an error message.
                    Err(denied) => {
                        SaslStep::Refused { answer: Vec::new(), why: denied.to_string(), is_late: true }
                    }
                }
            }
            State::Tokens { machine, is_bare: false } => self.authenticate(frame, machine, at),
            State::Over => fail(Vec::new(), "received a message after authentication ended"),
        }
    }

    fn begin(&mut self, frame: &[u8], may_ask_versions: bool, at: SaslServerContext<'_>) -> SaslStep {
        let Ok((head, body)) = RequestHead::read(frame) else {
            return fail(
                Vec::new(),
                "Invalid request, potential reasons: kafka client configured with the wrong security protocol, it does \
                 not support KIP-43 or it is not a kafka client.",
            );
        };
        let to = ResponseTarget { api: head.api, version: head.version, correlation_id: head.correlation_id };
        match head.api {
            ApiKey::ApiVersions if may_ask_versions => return SaslStep::Versions,
            ApiKey::SaslHandshake if head.api.info().serves(head.version, false) => {}
            other => {
                let why = format!("Unexpected Kafka request of type {} during SASL handshake.", other.name());
                return fail(Vec::new(), why);
            }
        }
        let Ok(request) = SaslHandshakeRequestView::view_front(body, head.version) else {
            return fail(Vec::new(), "malformed SaslHandshake request");
        };
        let mechanisms = at.mechanisms.iter().map(|(mechanism, _)| mechanism.name().to_owned()).collect();
        let known =
            at.mechanisms.iter().map(|(known, _)| *known).find(|known| known.name() == request.mechanism);
        let Some(mechanism) = known else {
            let error_code = ErrorCode::UnsupportedSaslMechanism.code();
            let names: Vec<&str> = at.mechanisms.iter().map(|(mechanism, _)| mechanism.name()).collect();
            let why = format!(
                "Unsupported SASL mechanism: the client requested {:?}, but the enabled mechanisms are {}",
                request.mechanism.chars().take(32).collect::<String>(),
                names.join(", ")
            );
            return fail(to.with(&SaslHandshakeResponse { error_code, mechanisms }), why);
        };
        let machine = match mechanism {
            Mechanism::Plain => MechanismState::Plain,
            Mechanism::Scram(hash) => MechanismState::Scram(hash, scram::Server::new(hash, (at.nonce)())),
            Mechanism::OAuthBearer => MechanismState::Bearer(oauthbearer::Server::default()),
        };
        self.state = State::Tokens { machine, is_bare: head.version == 0 };
        SaslStep::Answer(to.with(&SaslHandshakeResponse { error_code: 0, mechanisms }))
    }

    fn authenticate(&mut self, frame: &[u8], machine: MechanismState, at: SaslServerContext<'_>) -> SaslStep {
        let mechanism = machine.mechanism();
        let Ok((head, body)) = RequestHead::read(frame) else {
            return fail(Vec::new(), "malformed request during SASL authentication");
        };
        let to = ResponseTarget { api: head.api, version: head.version, correlation_id: head.correlation_id };
        let is_served = head.api == ApiKey::SaslAuthenticate && head.api.info().serves(head.version, false);
        if !is_served {
            let why =
                format!("Unexpected Kafka request of type {} during SASL authentication.", head.api.name());
            return fail(to.illegal_state(), why);
        }
        let Ok(request) = SaslAuthenticateRequestView::view_front(body, head.version) else {
            return fail(Vec::new(), "malformed SaslAuthenticate request");
        };
        match self.token(machine, false, request.auth_bytes, at) {
            Ok((token, who)) => {
                let lifetime_ms = who.as_ref().and_then(|who| at.lifetime_ms(mechanism, who));
                let answer = to.with(&SaslAuthenticateResponse {
                    error_message: Some(String::new()),
                    auth_bytes: token.into(),
                    session_lifetime_ms: lifetime_ms.unwrap_or(0),
                    ..Default::default()
                });
                match who {
                    Some(who) => SaslStep::Welcome { answer, who, mechanism, lifetime_ms },
                    None => SaslStep::Answer(answer),
                }
            }
            Err(denied) => {
                let again = if self.previous.is_some() { "re-" } else { "" };
                let client_message = match &denied {
                    AuthenticationError::Told(text) | AuthenticationError::Both { told: text, .. } => {
                        text.clone()
                    }
                    AuthenticationError::Kept(_) => format!(
                        "Authentication failed during {again}authentication due to invalid credentials with SASL mechanism {mechanism}"
                    ),
                };
                let answer = to.with(&SaslAuthenticateResponse {
                    error_code: ErrorCode::SaslAuthenticationFailed.code(),
                    error_message: Some(client_message),
                    ..Default::default()
                });
                SaslStep::Refused { answer, why: denied.to_string(), is_late: true }
            }
        }
    }

    /// Passes a token to the mechanism. Returns the server's token, and the identity if authentication is
    /// complete.
    fn token(
        &mut self,
        machine: MechanismState,
        is_bare: bool,
        token: &[u8],
        at: SaslServerContext<'_>,
    ) -> Result<(Vec<u8>, Option<Identity>), AuthenticationError> {
        if self.previous.as_ref().is_some_and(|(previous, _)| *previous != machine.mechanism()) {
            return Err(AuthenticationError::Kept(
                "the client changed its SASL mechanism during re-authentication",
            ));
        }
        let (token, identity) = match machine {
            MechanismState::Plain => (Vec::new(), Identity::of(plain::verify(token, at.users)?)),
            MechanismState::Scram(hash, mut machine) => match machine.receive(token, at.users, at.decoy)? {
                scram::Step::Challenge(token) => {
                    self.state = State::Tokens { machine: MechanismState::Scram(hash, machine), is_bare };
                    return Ok((token, None));
                }
                scram::Step::Done { answer: token, user, token_ms } => {
                    let expires_ms = token_ms.map(|left| at.now_ms.saturating_add(left));
                    (token, Identity { user, expires_ms, by_token: token_ms.is_some() })
                }
            },
            MechanismState::Bearer(mut machine) => match machine.receive(token, at.users, at.now_ms)? {
                oauthbearer::Step::Challenge(token) => {
                    self.state = State::Tokens { machine: MechanismState::Bearer(machine), is_bare };
                    return Ok((token, None));
                }
                oauthbearer::Step::Done(identity) => (Vec::new(), identity),
            },
        };
        match &self.previous {
            Some((_, previous)) if *previous != identity.user => Err(AuthenticationError::Told(format!(
                "Cannot change principals during re-authentication from User.{previous}: User.{}",
                identity.user
            ))),
            _ => Ok((token, Some(identity))),
        }
    }
}

/// Deprecated alias of [`SaslStep`].
#[deprecated(note = "renamed to `SaslStep`")]
pub use self::SaslStep as Reaction;

/// Deprecated alias of [`SaslServerContext`].
#[deprecated(note = "renamed to `SaslServerContext`")]
pub type Surroundings<'a> = SaslServerContext<'a>;

#[cfg(test)]
mod tests;
