//! The SASL session of a connection: expiry and re-authentication (KIP-368, `connections.max.reauth.ms`).

use std::cell::Cell;
use std::sync::{Arc, LazyLock};

use ottla_audit::{Caller, Event, Service};
use ottla_metadata::Image;
use ottla_metrics::line_budget::sanitize;
use ottla_protocol::ApiKey;
use ottla_security::kerberos::Acceptor;
use ottla_security::sasl::authenticator::{Authenticator, AuthenticatorStep, ListenerContext};
use ottla_security::sasl::oauthbearer::TokenError;
use ottla_security::sasl::scram::{Credential, Hash, Keys};
use ottla_security::sasl::{Identity, SaslMechanism, Token, Users};
use parking_lot::Mutex;
use tracing::info;
use uuid::Uuid;

use crate::reply::{CloseReason, Outcome, Reply};
use crate::request::{Call, RequestContext};
use crate::security::issuer::ForwardedToken;
use crate::security::tokens::DelegationTokens;
use crate::security::{ListenerSecurity, Sasl, kerberos};
use crate::services::Services;

/// The minimum interval between re-authentications. The first may follow the authentication immediately,
/// because a token may be about to expire.
const MIN_REAUTH_INTERVAL_MS: i64 = 1_000;
const UNEXPECTED: CloseReason = CloseReason::Other("unexpected request during SASL re-authentication");

/// The mechanism and session lifetime of an authentication. Without a lifetime, the session lasts as long as
/// the connection.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Login {
    pub(crate) mechanism: SaslMechanism,
    pub(crate) lifetime_ms: Option<i64>,
}

/// The SASL session of a connection.
pub(crate) struct Session {
    /// Re-authentication uses the listener's current users and keys.
    listener: Arc<ListenerSecurity>,
    state: Mutex<State>,
}

struct State {
    login: Login,
    /// The time of the last successful authentication.
    began_ms: i64,
    /// The earliest time at which the next re-authentication may start.
    next_ms: i64,
    /// The re-authentication in progress.
    again: Option<Authenticator>,
}

impl std::fmt::Debug for Session {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Session").finish_non_exhaustive()
    }
}

impl Session {
    pub(crate) fn new(listener: Arc<ListenerSecurity>, login: Login, now_ms: i64) -> Session {
        Session {
            listener,
            state: Mutex::new(State { login, began_ms: now_ms, next_ms: now_ms, again: None }),
        }
    }

    /// Handles a request that is part of a re-authentication. Returns `None` for any other request while the
    /// session is valid.
    ///
    /// # Errors
    /// Fails, closing the connection, if the session has expired or another request interrupts a
    /// re-authentication.
    pub(crate) fn intercept(&self, call: &Call<'_>) -> Result<Option<Outcome>, CloseReason> {
        let mut state = self.state.lock();
        let State { login, began_ms, next_ms, again } = &mut *state;
        let Login { mechanism, lifetime_ms: Some(lifetime_ms) } = *login else { return Ok(None) };
        let now_ms = call.now_ms();
        let age_ms = now_ms - *began_ms;
        if again.is_none() {
            if call.api() != ApiKey::SaslHandshake {
                let is_over = age_ms > lifetime_ms;
                return if is_over {
                    Err(CloseReason::Other("the SASL session expired and the client did not re-authenticate"))
                } else {
                    Ok(None)
                };
            }
            if now_ms < *next_ms {
                return Ok(None);
            }
            *next_ms = now_ms + MIN_REAUTH_INTERVAL_MS;
            *again = Some(Authenticator::reauthenticating(mechanism, &call.context.principal.name));
        }
        // Only the token waits for keys, not the acknowledgement of its rejection.
        let awaits_token = again.as_ref().is_some_and(|login| {
            login.sasl_mechanism() == Some(SaslMechanism::OAuthBearer) && login.pending_failure().is_none()
        });
        let awaits_ticket = again.as_ref().is_some_and(Authenticator::awaits_ticket);
        drop(state);
        if !awaits_token && !awaits_ticket {
            return self.reauthenticate(call).map(Some);
        }
        let (kept, rules) = (call.to_owned_call(), self.listener.current.load_full());
        Ok(Some(Outcome::Exclusive(Box::pin(async move {
            let call = kept.call();
            if let Some(bearer) = rules.bearer().filter(|_| awaits_token) {
                bearer.prepare(call.frame()).await;
            }
            if let Some(kerberos) = rules.kerberos().filter(|_| awaits_ticket) {
                kerberos.prepare().await;
            }
            match call.context.session.as_ref().ok_or(UNEXPECTED)?.reauthenticate(&call)? {
                Outcome::Reply(reply) => Ok(reply),
                Outcome::Exclusive(delayed) | Outcome::Delayed(delayed) => delayed.await,
                Outcome::NoResponse => Err(UNEXPECTED),
            }
        }))))
    }

    /// Passes a request to the re-authentication that is in progress.
    fn reauthenticate(&self, call: &Call<'_>) -> Result<Outcome, CloseReason> {
        let (mut state, rules, now_ms) =
            (self.state.lock(), self.listener.current.load_full(), call.now_ms());
        let (Some(login), Some(sasl)) = (&mut state.again, &rules.sasl) else { return Err(UNEXPECTED) };
        let reply = |bytes| Reply { bytes, ..Reply::default() };
        match sasl_step(login, call.frame(), (call.services(), now_ms), sasl, call.context) {
            AuthenticatorStep::Answer(response) => Ok(Outcome::Reply(reply(response))),
            AuthenticatorStep::Welcome { answer: response, mechanism, lifetime_ms, .. } => {
                (state.again, state.login, state.began_ms) = (None, Login { mechanism, lifetime_ms }, now_ms);
                Ok(Outcome::Reply(reply(response)))
            }
            AuthenticatorStep::Refused { answer: response, is_late: true, .. } if !response.is_empty() => {
                let delay = sasl.failure_delay;
                Ok(Outcome::Exclusive(Box::pin(async move {
                    tokio::time::sleep(delay).await;
                    Ok(Reply { last: true, ..reply(response) })
                })))
            }
            AuthenticatorStep::Refused { .. } | AuthenticatorStep::Versions => Err(UNEXPECTED),
        }
    }
}

/// Counts a failed authentication, records it and logs the reason.
pub(crate) fn log_auth_failure((services, now_ms): (&Services, i64), peer: &RequestContext, why: &str) {
    let name = &peer.listener_name;
    services.quotas.listener_metrics.authenticated(name, false);
    let principal = peer.claimed_user.lock().take().map(|user| format!("User:{user}")).unwrap_or_default();
    let caller =
        Caller::new(Service::Kafka, &principal, Some(peer.address.ip()), &peer.telemetry.software().0);
    services.audit.record(Event::failed_logon(caller, &format!("listener {name}: {why}")));
    if let Some(suppressed) = services.lines.spend(now_ms) {
        let again = if peer.session.is_some() { "re-" } else { "" };
        let (host, port, why) = (peer.address.ip().to_canonical(), peer.address.port(), sanitize(why));
        info!(
            "[SocketServer listenerName={name}] Failed {again}authentication with /{host} (port {port}) ({why}){suppressed}"
        );
    }
}

/// A snapshot of the credentials that a listener accepts.
struct Credentials<'a> {
    sasl: &'a Sasl,
    image: Arc<Image>,
    tokens: Option<&'a DelegationTokens>,
    now_ms: i64,
    /// Set if an OAUTHBEARER token was verified that is forwarded with the principal.
    forwarded: Cell<Option<ForwardedToken>>,
    /// Gets the name of a user that exists. Any other name could be a password in the wrong field.
    claimed_user: &'a Mutex<Option<String>>,
}

impl Users for Credentials<'_> {
    fn password(&self, user: &str) -> Option<&str> {
        let password = self.sasl.passwords.get(user)?;
        *self.claimed_user.lock() = Some(user.to_owned());
        Some(password)
    }

    fn credential(&self, hash: Hash, user: &str) -> Option<Credential> {
        let known = self.image.scram.get(&(hash.code(), user.to_owned()))?;
        *self.claimed_user.lock() = Some(user.to_owned());
        let keys = Keys { stored: known.stored_key.to_vec(), server: known.server_key.to_vec() };
        Some(Credential { salt: known.salt.to_vec(), keys, iterations: known.iterations })
    }

    fn token(&self, hash: Hash, token_id: &str) -> Option<Token> {
        self.tokens?.login(&self.image, hash, token_id, self.now_ms)
    }

    fn bearer(&self, token: &str, now_ms: i64) -> Result<Identity, TokenError> {
        let none = || TokenError {
            why: "OAUTHBEARER is not enabled on this listener".to_owned(),
            scope: None,
            unknown_key: false,
        };
        let (identity, forwarded) =
            self.sasl.bearer.as_ref().ok_or_else(none)?.authenticate(token, now_ms)?;
        self.forwarded.set(forwarded);
        Ok(identity)
    }

    fn kerberos(&self) -> Option<(&Acceptor, ottla_kerberos::Random<'_>)> {
        Some((&*self.sasl.kerberos.as_ref()?.acceptor, &kerberos::random))
    }
}

fn nonce() -> String {
    format!("{}{}", Uuid::new_v4().simple(), Uuid::new_v4().simple())
}

/// Passes a SASL message to the authenticator. A failure is logged once and immediately, because a client
/// that guesses passwords may disconnect before the exchange ends.
pub(crate) fn sasl_step(
    login: &mut Authenticator,
    frame: &[u8],
    (services, now_ms): (&Services, i64),
    sasl: &Sasl,
    peer: &RequestContext,
) -> AuthenticatorStep {
    static DECOY: LazyLock<[u8; 16]> = LazyLock::new(|| Uuid::new_v4().into_bytes());
    let (image, tokens) = (services.metadata.credentials(), services.tokens.as_deref());
    let users = Credentials {
        sasl,
        image,
        tokens,
        now_ms,
        forwarded: Cell::default(),
        claimed_user: &peer.claimed_user,
    };
    let at = ListenerContext::new(&sasl.mechanisms, &users, &nonce, &*DECOY, now_ms);
    let is_logged = login.pending_failure().is_some();
    let reaction = login.step(frame, at);
    if matches!(reaction, AuthenticatorStep::Welcome { .. }) {
        *peer.forwarded_token.lock() = users.forwarded.take();
    }
    let why = match &reaction {
        AuthenticatorStep::Refused { why, .. } => Some(why.as_str()),
        _ => login.pending_failure(),
    };
    if let Some(why) = why.filter(|_| !is_logged) {
        log_auth_failure((services, now_ms), peer, why);
    }
    reaction
}
