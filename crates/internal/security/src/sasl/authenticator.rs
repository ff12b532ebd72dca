//! The server side of SASL authentication (Kafka's `SaslServerAuthenticator`), from a connection's first
//! request until the client is authenticated.
//!
//! The client sends ApiVersions (optional), SaslHandshake, and then SASL tokens. Tokens are wrapped in
//! SaslAuthenticate requests, or sent raw after a version 0 handshake.

#[cfg(feature = "kerberos")]
use ottla_kerberos::{ErrorKind, SaslServer, ServerStep};
use ottla_protocol::frame::{RequestHead, ResponseFrame};
use ottla_protocol::messages::{
    ApiVersionsResponse, SaslAuthenticateRequestView, SaslAuthenticateResponse, SaslHandshakeRequestView,
    SaslHandshakeResponse,
};
use ottla_protocol::wire::{Message, View};
use ottla_protocol::{ApiKey, ErrorCode};

use super::{AuthenticationError, Identity, SaslMechanism, Users, oauthbearer, plain, scram};

/// The listener's SASL configuration, credentials, randomness and time, supplied for each step.
#[derive(Clone, Copy)]
pub struct ListenerContext<'a> {
    /// The enabled mechanisms, each with its `connections.max.reauth.ms`. 0 means no limit.
    pub mechanisms: &'a [(SaslMechanism, i64)],
    /// The credential store.
    pub users: &'a dyn Users,
    /// Returns a fresh, unpredictable alphanumeric nonce on each call.
    pub nonce: &'a dyn Fn() -> String,
    /// A per-process secret, from which fake SCRAM salts for unknown users are derived.
    pub decoy: &'a [u8],
    /// The current Unix time in milliseconds.
    pub now_ms: i64,
}

impl<'a> ListenerContext<'a> {
    /// Creates a context from its fields.
    #[must_use]
    pub fn new(
        mechanisms: &'a [(SaslMechanism, i64)],
        users: &'a dyn Users,
        nonce: &'a dyn Fn() -> String,
        decoy: &'a [u8],
        now_ms: i64,
    ) -> ListenerContext<'a> {
        ListenerContext { mechanisms, users, nonce, decoy, now_ms }
    }
}

/// The action that the caller must take after [`Authenticator::step`].
#[derive(Debug, PartialEq, Eq)]
pub enum AuthenticatorStep {
    /// The frame is an ApiVersions request. Respond as usual, then call [`Authenticator::api_versions_sent`].
    Versions,
    /// Send this frame and wait for the client's next one.
    Answer(Vec<u8>),
    /// Authentication succeeded.
    Welcome {
        /// The final frame to send. May be empty.
        answer: Vec<u8>,
        /// The authenticated identity.
        who: Identity,
        /// The mechanism that was used.
        mechanism: SaslMechanism,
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
/// Pass each frame to [`Authenticator::step`] until it returns [`AuthenticatorStep::Welcome`] or
/// [`AuthenticatorStep::Refused`]. It does no I/O.
#[derive(Debug)]
pub struct Authenticator {
    state: State,
    /// On re-authentication, the previous mechanism and user. Neither may change.
    previous: Option<(SaslMechanism, String)>,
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
    #[cfg(feature = "kerberos")]
    Gssapi(Box<SaslServer>),
}

impl MechanismState {
    fn mechanism(&self) -> SaslMechanism {
        match self {
            MechanismState::Plain => SaslMechanism::Plain,
            MechanismState::Scram(hash, _) => SaslMechanism::Scram(*hash),
            MechanismState::Bearer(_) => SaslMechanism::OAuthBearer,
            #[cfg(feature = "kerberos")]
            MechanismState::Gssapi(_) => SaslMechanism::Gssapi,
        }
    }
}

impl ListenerContext<'_> {
    /// Returns the session lifetime: the listener's limit or the credential's remaining lifetime, whichever
    /// is shorter.
    fn lifetime_ms(&self, mechanism: SaslMechanism, identity: &Identity) -> Option<i64> {
        let max_lifetime = self.mechanisms.iter().find(|(known, _)| *known == mechanism).map(|(_, ms)| *ms);
        let left = identity.expires_ms.map(|end| (end - self.now_ms).max(0));
        max_lifetime.filter(|ms| *ms > 0).into_iter().chain(left).min()
    }
}

/// A mechanism's failure, and whether a new attempt with the same credentials may succeed.
struct Failure {
    error: AuthenticationError,
    is_temporary: bool,
}

impl From<AuthenticationError> for Failure {
    fn from(error: AuthenticationError) -> Failure {
        Failure { error, is_temporary: false }
    }
}

#[cfg(feature = "kerberos")]
impl From<ottla_kerberos::KerberosError> for Failure {
    /// The client sees only the causes that reveal nothing about the service's keys or rules.
    fn from(error: ottla_kerberos::KerberosError) -> Failure {
        let (kind, kept) = (error.kind(), error.to_string());
        let told = match kind {
            ErrorKind::EncryptionType | ErrorKind::ClockSkew | ErrorKind::StaleTicket => {
                format!("Authentication failed with SASL mechanism GSSAPI: {kept}")
            }
            _ => "Authentication failed during authentication due to invalid credentials with SASL mechanism GSSAPI"
                .to_owned(),
        };
        Failure {
            error: AuthenticationError::Both { told, kept },
            is_temporary: kind == ErrorKind::Temporary,
        }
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

fn fail(answer: Vec<u8>, why: impl Into<String>) -> AuthenticatorStep {
    AuthenticatorStep::Refused { answer, why: why.into(), is_late: false }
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
    pub fn reauthenticating(mechanism: SaslMechanism, user: &str) -> Authenticator {
        let previous = Some((mechanism, user.to_owned()));
        Authenticator { state: State::Begin { may_ask_versions: false }, previous }
    }

    /// Returns the mechanism, once the client has chosen it.
    #[must_use]
    pub fn sasl_mechanism(&self) -> Option<SaslMechanism> {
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

    /// Returns whether the next frame should have a Kerberos ticket. The caller may reload the keytab first.
    #[cfg(feature = "kerberos")]
    #[must_use]
    pub fn awaits_ticket(&self) -> bool {
        matches!(&self.state, State::Tokens { machine: MechanismState::Gssapi(server), .. } if server.awaits_ticket())
    }

    /// Records that the response to [`AuthenticatorStep::Versions`] was sent. The client may repeat ApiVersions only
    /// after an error.
    pub fn api_versions_sent(&mut self, is_error: bool) {
        self.state = State::Begin { may_ask_versions: is_error };
    }

    /// Processes the next frame, given without its length prefix.
    pub fn step(&mut self, frame: &[u8], at: ListenerContext<'_>) -> AuthenticatorStep {
        match std::mem::replace(&mut self.state, State::Over) {
            State::Begin { may_ask_versions } => self.begin(frame, may_ask_versions, at),
            State::Tokens { machine, is_bare: true } => {
                let mechanism = machine.mechanism();
                let framed = |token: Vec<u8>| {
                    let length = i32::try_from(token.len()).expect("SECURITY-2 a token is short");
                    [&length.to_be_bytes()[..], &token].concat()
                };
                match self.token(machine, true, frame, at) {
                    Ok((answer, None)) => AuthenticatorStep::Answer(framed(answer)),
                    Ok((answer, Some(who))) => {
                        let lifetime_ms = at.lifetime_ms(mechanism, &who);
                        // GSSAPI ends with the client's token, and the other mechanisms with the server's.
                        let answer = if mechanism.ends_with_client() { Vec::new() } else { framed(answer) };
                        AuthenticatorStep::Welcome { answer, who, mechanism, lifetime_ms }
                    }
                    // Raw tokens cannot carry an error message.
                    Err(Failure { error, .. }) => AuthenticatorStep::Refused {
                        answer: Vec::new(),
                        why: error.to_string(),
                        is_late: true,
                    },
                }
            }
            State::Tokens { machine, is_bare: false } => self.authenticate(frame, machine, at),
            State::Over => fail(Vec::new(), "received a message after authentication ended"),
        }
    }

    fn begin(&mut self, frame: &[u8], may_ask_versions: bool, at: ListenerContext<'_>) -> AuthenticatorStep {
        let Ok((head, body)) = RequestHead::read(frame) else {
            return fail(
                Vec::new(),
                "Invalid request, potential reasons: kafka client configured with the wrong security protocol, it does \
                 not support KIP-43 or it is not a kafka client.",
            );
        };
        let to = ResponseTarget { api: head.api, version: head.version, correlation_id: head.correlation_id };
        match head.api {
            ApiKey::ApiVersions if may_ask_versions => return AuthenticatorStep::Versions,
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
            SaslMechanism::Plain => MechanismState::Plain,
            SaslMechanism::Scram(hash) => MechanismState::Scram(hash, scram::Server::new(hash, (at.nonce)())),
            SaslMechanism::OAuthBearer => MechanismState::Bearer(oauthbearer::Server::default()),
            #[cfg(feature = "kerberos")]
            SaslMechanism::Gssapi => MechanismState::Gssapi(Box::default()),
        };
        self.state = State::Tokens { machine, is_bare: head.version == 0 };
        AuthenticatorStep::Answer(to.with(&SaslHandshakeResponse { error_code: 0, mechanisms }))
    }

    fn authenticate(
        &mut self,
        frame: &[u8],
        machine: MechanismState,
        at: ListenerContext<'_>,
    ) -> AuthenticatorStep {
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
                    Some(who) => AuthenticatorStep::Welcome { answer, who, mechanism, lifetime_ms },
                    None => AuthenticatorStep::Answer(answer),
                }
            }
            // Clients retry after a closed connection, but not after an error response.
            Err(Failure { error, is_temporary: true }) => {
                AuthenticatorStep::Refused { answer: Vec::new(), why: error.to_string(), is_late: true }
            }
            Err(Failure { error: denied, .. }) => {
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
                AuthenticatorStep::Refused { answer, why: denied.to_string(), is_late: true }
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
        at: ListenerContext<'_>,
    ) -> Result<(Vec<u8>, Option<Identity>), Failure> {
        if self.previous.as_ref().is_some_and(|(previous, _)| *previous != machine.mechanism()) {
            return Err(AuthenticationError::Kept(
                "the client changed its SASL mechanism during re-authentication",
            )
            .into());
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
            #[cfg(feature = "kerberos")]
            MechanismState::Gssapi(mut server) => {
                let (acceptor, random) =
                    at.users.kerberos().ok_or(AuthenticationError::Kept("Kerberos is not configured"))?;
                match acceptor.receive(&mut server, token, at.now_ms, random)? {
                    ServerStep::Challenge(token) => {
                        self.state = State::Tokens { machine: MechanismState::Gssapi(server), is_bare };
                        return Ok((token, None));
                    }
                    ServerStep::Complete(client) => {
                        (Vec::new(), Identity::of(acceptor.rules().user(&client)?))
                    }
                }
            }
        };
        match &self.previous {
            Some((_, previous)) if *previous != identity.user => Err(AuthenticationError::Told(format!(
                "Cannot change principals during re-authentication from User.{previous}: User.{}",
                identity.user
            ))
            .into()),
            _ => Ok((token, Some(identity))),
        }
    }
}

#[cfg(test)]
mod tests;
