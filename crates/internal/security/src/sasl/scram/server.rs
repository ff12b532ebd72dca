//! The server side of SCRAM (Kafka's `ScramSaslServer`).

use subtle::ConstantTimeEq;

use super::message::{ClientFinal, ClientFirst, MALFORMED, ServerFirst};
use super::{Credential, DEFAULT_ITERATIONS, Hash, Keys, salt, xor};
use crate::sasl::{AuthenticationError, Users};

const INVALID: AuthenticationError =
    AuthenticationError::Kept("Authentication failed: Invalid user credentials");

/// The result of processing a client message.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// Send this server-first message; the client replies with one more message.
    Challenge(Vec<u8>),
    /// The client is authenticated as `user`.
    Done {
        /// The server-final message to send.
        answer: Vec<u8>,
        /// The authenticated user.
        user: String,
        /// The remaining lifetime in milliseconds, if the client used a delegation token.
        token_ms: Option<i64>,
    },
}

/// The server state of one SCRAM exchange.
#[derive(Debug)]
pub struct Server {
    hash: Hash,
    state: State,
}

#[derive(Debug)]
enum State {
    /// Waiting for the client-first message. Holds the server's part of the nonce.
    First(String),
    Final(Challenged),
    Over,
}

#[derive(Debug)]
struct Challenged {
    /// The user that the client is authenticated as if its proof is valid.
    user: String,
    token_ms: Option<i64>,
    /// For an unknown user, a fake credential that no proof satisfies.
    credential: Credential,
    is_known: bool,
    /// The client and server nonces, concatenated.
    nonce: String,
    /// The first two messages, which start the signed AuthMessage.
    signed: String,
}

impl Server {
    /// Starts an exchange. `nonce` must be alphanumeric, unpredictable and never reused.
    #[must_use]
    pub fn new(hash: Hash, nonce: String) -> Server {
        Server { hash, state: State::First(nonce) }
    }

    /// Processes the next client message.
    ///
    /// To prevent user enumeration, an unknown user is challenged like any other and fails only at the proof.
    /// Its salt is derived from `decoy`, a per-process secret.
    ///
    /// # Errors
    /// Returns [`AuthenticationError`] if authentication fails, which ends the exchange.
    pub fn receive(
        &mut self,
        message: &[u8],
        users: &dyn Users,
        decoy: &[u8],
    ) -> Result<Step, AuthenticationError> {
        match std::mem::replace(&mut self.state, State::Over) {
            State::First(own) => {
                let first = ClientFirst::parse(message).ok_or(MALFORMED)?;
                let (challenged, answer) = self.challenge(&first, &own, users, decoy)?;
                self.state = State::Final(challenged);
                Ok(Step::Challenge(answer.into_bytes()))
            }
            State::Final(challenged) => {
                let last = ClientFinal::parse(message).ok_or(MALFORMED)?;
                let answer = self.verify(&challenged, &last)?;
                Ok(Step::Done { answer, user: challenged.user, token_ms: challenged.token_ms })
            }
            State::Over => Err(MALFORMED),
        }
    }

    fn challenge(
        &self,
        first: &ClientFirst<'_>,
        own: &str,
        users: &dyn Users,
        decoy: &[u8],
    ) -> Result<(Challenged, String), AuthenticationError> {
        if !first.authorization_id.is_empty() && first.authorization_id != first.user {
            let text =
                "Authentication failed: Client requested an authorization id that is different from username";
            return Err(AuthenticationError::Told(text.to_owned()));
        }
        let (mut user, mut token_ms) = (first.user.clone(), None);
        let known = if first.by_token {
            users.token(self.hash, &first.user).map(|token| {
                (user, token_ms) = (token.owner, Some(token.lifetime_ms));
                token.credential
            })
        } else {
            users.credential(self.hash, &first.user)
        };
        let is_known = known.is_some();
        let credential = known.unwrap_or_else(|| self.fake_credential(&first.user, decoy));
        let nonce = format!("{}{own}", first.nonce);
        let answer =
            ServerFirst { nonce: &nonce, salt: credential.salt.clone(), iterations: credential.iterations }
                .text();
        let signed = format!("{},{answer}", first.bare);
        Ok((Challenged { user, token_ms, credential, is_known, nonce, signed }, answer))
    }

    /// Returns a fake credential for an unknown user. It is stable for the life of the process, so repeated
    /// attempts see the same salt.
    fn fake_credential(&self, user: &str, decoy: &[u8]) -> Credential {
        let secret = self.hash.hmac(decoy, user.as_bytes());
        let keys = Keys { stored: secret.clone(), server: secret.clone() };
        Credential { salt: salt(&secret), keys, iterations: DEFAULT_ITERATIONS }
    }

    fn verify(
        &self,
        challenged: &Challenged,
        last: &ClientFinal<'_>,
    ) -> Result<Vec<u8>, AuthenticationError> {
        if last.nonce != challenged.nonce {
            return Err(AuthenticationError::Kept("Invalid client nonce in the final client message."));
        }
        let signed = format!("{},{}", challenged.signed, last.without_proof);
        let keys = &challenged.credential.keys;
        let signature = self.hash.hmac(&keys.stored, signed.as_bytes());
        let is_whole = last.proof.len() == signature.len();
        let client_key = xor(&signature, &last.proof);
        let is_equal = bool::from(self.hash.digest(&client_key).ct_eq(&keys.stored));
        if !(is_whole && is_equal && challenged.is_known) {
            return Err(INVALID);
        }
        let signature = self.hash.hmac(&keys.server, signed.as_bytes());
        Ok(super::message::server_final(&signature))
    }
}
