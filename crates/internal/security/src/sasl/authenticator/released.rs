//! The interface of [`Authenticator`] with [`Mechanism`], which cannot name GSSAPI. It converts and forwards.

use super::{Authenticator, AuthenticatorStep, ListenerContext};
use crate::sasl::{Identity, Mechanism, SaslMechanism, Users};

/// The listener's SASL configuration, credentials, randomness and time, supplied for each step. Its successor
/// is [`ListenerContext`].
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

/// The action that the caller must take after [`Authenticator::receive`]. Its successor is
/// [`AuthenticatorStep`].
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

impl Authenticator {
    /// As [`Authenticator::reauthenticating`], for a [`Mechanism`].
    #[must_use]
    pub fn for_reauthentication(mechanism: Mechanism, user: &str) -> Authenticator {
        Authenticator::reauthenticating(mechanism.into(), user)
    }

    /// As [`Authenticator::sasl_mechanism`], with `None` for GSSAPI.
    #[must_use]
    pub fn mechanism(&self) -> Option<Mechanism> {
        Mechanism::of_name(self.sasl_mechanism()?.name())
    }

    /// As [`Authenticator::step`], for a listener without GSSAPI.
    pub fn receive(&mut self, frame: &[u8], at: SaslServerContext<'_>) -> SaslStep {
        let mechanisms: Vec<(SaslMechanism, i64)> = at
            .mechanisms
            .iter()
            .map(|(mechanism, lifetime_ms)| ((*mechanism).into(), *lifetime_ms))
            .collect();
        match self.step(frame, ListenerContext::new(&mechanisms, at.users, at.nonce, at.decoy, at.now_ms)) {
            AuthenticatorStep::Versions => SaslStep::Versions,
            AuthenticatorStep::Answer(answer) => SaslStep::Answer(answer),
            AuthenticatorStep::Refused { answer, why, is_late } => SaslStep::Refused { answer, why, is_late },
            AuthenticatorStep::Welcome { answer, who, mechanism, lifetime_ms } => {
                match Mechanism::of_name(mechanism.name()) {
                    Some(mechanism) => SaslStep::Welcome { answer, who, mechanism, lifetime_ms },
                    None => {
                        let why =
                            format!("an exchange with {mechanism} must be finished with Authenticator::step");
                        SaslStep::Refused { answer: Vec::new(), why, is_late: false }
                    }
                }
            }
        }
    }
}
