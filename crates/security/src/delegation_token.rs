//! Delegation tokens (KIP-48): an id that the cluster knows, and a password that only its secret key can make of it. Clients
//! log in by SCRAM with both.

use std::fmt;
use std::num::NonZeroU32;

use aws_lc_rs::hmac;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::sasl::scram::{Credential, DEFAULT_ITERATIONS, Hash};

/// `delegation.token.secret.key`: the same on all nodes.
pub struct TokenSecret(hmac::Key);

impl fmt::Debug for TokenSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

impl TokenSecret {
    /// The secret of that text.
    #[must_use]
    pub fn new(text: &str) -> TokenSecret {
        TokenSecret(hmac::Key::new(hmac::HMAC_SHA512, text.as_bytes()))
    }

    /// What belongs to a token's id, and proves that somebody holds the token.
    #[must_use]
    pub fn hmac(&self, token_id: &str) -> Vec<u8> {
        hmac::sign(&self.0, token_id.as_bytes()).as_ref().to_vec()
    }

    /// What verifies a login by the token.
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

    /// Seen with Apache Kafka 4.3.1.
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
