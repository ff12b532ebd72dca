//! The client side of SCRAM.

use std::num::NonZeroU32;

use subtle::ConstantTimeEq;

use super::message::{self, MALFORMED, NO_BINDING, ServerFirst};
use super::{DEFAULT_ITERATIONS, Hash, xor};
use crate::sasl::AuthenticationError;

/// The iteration limit. It exceeds any real server's count, and stops a malicious server from exhausting the
/// client's CPU.
const MAX_ITERATIONS: i32 = 1 << 20;

/// The client state of one SCRAM exchange.
pub struct Client {
    hash: Hash,
    password: String,
    nonce: String,
    bare: String,
}

/// A SCRAM exchange that is waiting for the server's signature.
pub struct Proven {
    signature: Vec<u8>,
}

impl Client {
    /// Starts an exchange. `nonce` must be alphanumeric, unpredictable and never reused.
    #[must_use]
    pub fn new(hash: Hash, user: &str, password: &str, nonce: &str) -> Client {
        let bare = format!("n={},r={nonce}", message::escaped(user));
        Client { hash, password: password.to_owned(), nonce: nonce.to_owned(), bare }
    }

    /// Uses a delegation token: the user name is the token ID, and the password is its base64 HMAC.
    #[must_use]
    pub fn by_token(mut self) -> Client {
        self.bare.push_str(",tokenauth=true");
        self
    }

    /// Returns the client-first message.
    #[must_use]
    pub fn first(&self) -> Vec<u8> {
        format!("n,,{}", self.bare).into_bytes()
    }

    /// Processes the server-first message and returns the client-final message.
    ///
    /// # Errors
    /// Returns [`AuthenticationError`] if the challenge is malformed, or has an invalid nonce or iteration
    /// count.
    pub fn respond(self, challenge: &[u8]) -> Result<(Vec<u8>, Proven), AuthenticationError> {
        let first = ServerFirst::parse(challenge).ok_or(MALFORMED)?;
        if !first.nonce.starts_with(&self.nonce) || first.nonce.len() == self.nonce.len() {
            return Err(AuthenticationError::Kept("Invalid server nonce: does not start with client nonce"));
        }
        if !(DEFAULT_ITERATIONS..=MAX_ITERATIONS).contains(&first.iterations) {
            return Err(AuthenticationError::Told(format!(
                "Requested iterations {} is less than the minimum {DEFAULT_ITERATIONS}, or more than {MAX_ITERATIONS}",
                first.iterations
            )));
        }
        let rounds = first.iterations.try_into().ok().and_then(NonZeroU32::new).ok_or(MALFORMED)?;
        let salted = self.hash.salted_password(&self.password, &first.salt, rounds);
        let without_proof = format!("c={NO_BINDING},r={}", first.nonce);
        let challenge = String::from_utf8_lossy(challenge);
        let signed = format!("{},{challenge},{without_proof}", self.bare);
        let client_key = self.hash.hmac(&salted, b"Client Key");
        let stored_key = self.hash.digest(&client_key);
        let proof = xor(&client_key, &self.hash.hmac(&stored_key, signed.as_bytes()));
        let signature = self.hash.hmac(&self.hash.keys(&salted).server, signed.as_bytes());
        Ok((message::client_final(&without_proof, &proof), Proven { signature }))
    }
}

impl Proven {
    /// Verifies the server-final message, which only a server that has the user's keys can produce.
    ///
    /// # Errors
    /// Returns [`AuthenticationError`] if the server reports an error or its signature is invalid. Do not
    /// trust the connection then.
    pub fn verify(&self, last: &[u8]) -> Result<(), AuthenticationError> {
        let signature = message::signature(last)?;
        if bool::from(signature.ct_eq(&self.signature)) {
            Ok(())
        } else {
            Err(AuthenticationError::Kept("Invalid server signature in server final message"))
        }
    }
}
