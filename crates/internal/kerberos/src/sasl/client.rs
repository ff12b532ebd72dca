//! The client's side of the handshake. It always authenticates the server too.

use super::tokens::{self, Context};
use super::{LAYER_MESSAGE, NO_SECURITY_LAYER};
use crate::Random;
use crate::credential::{Credential, random_number};
use crate::crypto::{Key, usage};
use crate::error::{ErrorKind, KerberosError, Result};
use crate::kdc;
use crate::messages::{ApRep, Authenticator, EncApRepPart, Flags, KrbError, Octets, Typed, decode, tag};

const MUTUAL_REQUIRED: Flags = Flags::bit(2);

/// The client's side of one GSSAPI handshake.
///
/// Send the token from [`SaslClient::start`], then pass each of the server's tokens to [`SaslClient::receive`] and
/// send the result, until [`SaslClient::is_complete`].
#[derive(Debug)]
pub struct SaslClient(State);

#[derive(Debug)]
enum State {
    /// `time` has the authenticator's seconds and microseconds, which the server's proof must repeat.
    AwaitingProof {
        session_key: Key,
        time: (i64, i32),
        context: Context,
    },
    AwaitingOffer(Context),
    Complete,
    Failed,
}

impl SaslClient {
    /// Returns the handshake and its first token.
    ///
    /// # Errors
    /// The ticket is malformed.
    pub fn start(ticket: &Credential, now_ms: i64, random: Random<'_>) -> Result<(SaslClient, Vec<u8>)> {
        let (subkey, sequence) = (Key::random(ticket.key.etype, random), random_number(random));
        let flags = tokens::flags_checksum(tokens::MUTUAL | tokens::SEQUENCE | tokens::INTEGRITY);
        let authenticator = Authenticator {
            cksum: Some(Typed { kind: tokens::FLAGS_CHECKSUM, value: Octets(&flags) }),
            subkey: Some(Typed::of_key(&subkey)),
            seq_number: Some(sequence),
            ..ticket.authenticator(now_ms, random)
        };
        let time = (now_ms / 1_000, authenticator.cusec);
        let request = ticket.request(MUTUAL_REQUIRED, (usage::AUTHENTICATOR, authenticator), random)?;
        let context = Context {
            key: subkey,
            is_acceptor: false,
            has_acceptor_subkey: false,
            sequence: sequence as u32,
        };
        let client = SaslClient(State::AwaitingProof { session_key: ticket.key.clone(), time, context });
        Ok((client, tokens::frame(tokens::AP_REQ, &request)?))
    }

    /// Processes a token of the server, and returns the client's next one, which may be empty.
    ///
    /// # Errors
    /// The server refused, or failed to prove that it has the service's key.
    pub fn receive(&mut self, token: &[u8]) -> Result<Vec<u8>> {
        match std::mem::replace(&mut self.0, State::Failed) {
            State::AwaitingProof { session_key, time, mut context } => {
                if let Some(key) = verify_proof(token, &session_key, time)? {
                    context = Context { key, has_acceptor_subkey: true, ..context };
                }
                self.0 = State::AwaitingOffer(context);
                Ok(Vec::new())
            }
            State::AwaitingOffer(context) => {
                if !matches!(context.unwrap(token)?[..], [layers, _, _, _] if layers & NO_SECURITY_LAYER != 0)
                {
                    return Err(KerberosError::invalid(
                        "the server requires a SASL security layer, which is not supported; use SASL_SSL instead",
                    ));
                }
                self.0 = State::Complete;
                Ok(context.wrap(&LAYER_MESSAGE))
            }
            State::Complete | State::Failed => {
                Err(KerberosError::invalid("received a token after the handshake ended"))
            }
        }
    }

    /// Returns whether the server is authenticated, and the last token has been returned.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        matches!(self.0, State::Complete)
    }
}

/// Verifies an AP-REP, and returns the server's subkey if it chose one.
fn verify_proof(token: &[u8], session_key: &Key, time: (i64, i32)) -> Result<Option<Key>> {
    const REPLY: &str = "the server's reply";
    let forged = || KerberosError::new(ErrorKind::Rejected, "the server failed to prove its identity");
    let reply = match tokens::unframe(token)? {
        (tokens::AP_REP, message) => decode::<{ tag::AP_REP }, ApRep<'_>>(message, REPLY)?,
        (tokens::ERROR, message) => {
            return Err(kdc::describe(&decode::<{ tag::ERROR }, KrbError<'_>>(message, REPLY)?));
        }
        _ => return Err(forged()),
    };
    let plain = session_key.decrypt(usage::AP_REPLY, reply.enc_part.cipher.0).ok_or_else(forged)?;
    let part = decode::<{ tag::ENC_AP_REP_PART }, EncApRepPart<'_>>(&plain, REPLY)?;
    if (part.ctime.0 / 1_000, part.cusec) != time {
        return Err(forged());
    }
    part.subkey.map(|key| key.to_key("the server's subkey")).transpose()
}
