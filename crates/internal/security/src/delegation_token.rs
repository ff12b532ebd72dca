//! Delegation tokens (KIP-48). A token is an ID stored in the cluster metadata, plus an HMAC of that ID under
//! the cluster's secret key. Clients authenticate with SCRAM, using the ID as user name and the HMAC as
//! password.

use std::fmt;
use std::num::NonZeroU32;

use aws_lc_rs::hmac;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::sasl::scram::{Credential, DEFAULT_ITERATIONS, Hash};

/// The key from `delegation.token.secret.key`. It must be the same on all nodes.
pub struct TokenSecret(hmac::Key);

impl fmt::Debug for TokenSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

impl TokenSecret {
    /// Creates the key from the configured value.
    #[must_use]
    pub fn new(text: &str) -> TokenSecret {
        TokenSecret(hmac::Key::new(hmac::HMAC_SHA512, text.as_bytes()))
    }

    /// Returns the HMAC of a token ID, which is the token's password.
    #[must_use]
    pub fn hmac(&self, token_id: &str) -> Vec<u8> {
        hmac::sign(&self.0, token_id.as_bytes()).as_ref().to_vec()
    }

    /// Derives the SCRAM credential that authenticates the token.
    #[must_use]
    pub fn credential(&self, hash: Hash, token_id: &str, salt: Vec<u8>) -> Credential {
        const ROUNDS: NonZeroU32 = NonZeroU32::new(DEFAULT_ITERATIONS as u32).unwrap();
        let password = STANDARD.encode(self.hmac(token_id));
        let keys = hash.keys(&hash.salted_password(&password, &salt, ROUNDS));
        Credential { salt, keys, iterations: DEFAULT_ITERATIONS }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected value was captured from Apache Kafka 4.3.1.
    #[test]
    fn the_password_is_kafkas() {
        let secret = TokenSecret::new("masterkey");
        assert_eq!(
            STANDARD.encode(secret.hmac("8hdk1IpoRRS3Mx0Rr1AZ3Q")),
            "7IxRYcNpHAWd00RJWK7liEnRsj0PeYoLtPBWDWg0WK6G+3q9dyuI4Ohd8N1pfVqSiircoz9oauYA2rXvUju13w=="
        );
        assert_eq!(format!("{secret:?}"), "[hidden]");
    }
}
