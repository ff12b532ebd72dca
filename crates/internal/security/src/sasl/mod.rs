//! SASL authentication: a state machine for each mechanism, and the Kafka protocol exchange around them.

pub mod authenticator;
mod mechanism;
pub mod oauthbearer;
pub mod plain;
pub mod scram;

use thiserror::Error;

pub use mechanism::SaslMechanism;
use scram::Hash;

/// The identity that a client has authenticated as.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// The user's name.
    pub user: String,
    /// When the credential expires, in Unix milliseconds. `None` for a password.
    pub expires_ms: Option<i64>,
    /// Whether the credential is a delegation token.
    pub by_token: bool,
}

impl Identity {
    /// Creates the identity of a user who authenticated with a password.
    #[must_use]
    pub fn of(user: impl Into<String>) -> Identity {
        Identity { user: user.into(), expires_ms: None, by_token: false }
    }
}

/// The server's credential store.
pub trait Users {
    /// Returns a user's PLAIN password.
    fn password(&self, user: &str) -> Option<&str>;

    /// Returns a user's SCRAM credential.
    fn credential(&self, hash: Hash, user: &str) -> Option<scram::Credential>;

    /// Returns the valid delegation token with this ID. Clients send the ID in place of a SCRAM user name.
    fn token(&self, _: Hash, _token_id: &str) -> Option<Token> {
        None
    }

    /// Validates an OAUTHBEARER token at Unix time `now_ms`, and returns its identity.
    ///
    /// # Errors
    /// Returns the reason if the token is invalid. The default implementation rejects every token.
    fn bearer(&self, _token: &str, _now_ms: i64) -> Result<Identity, oauthbearer::TokenError> {
        let why = "OAUTHBEARER token validation is not configured".to_owned();
        Err(oauthbearer::TokenError { why, scope: None, unknown_key: false })
    }

    /// Returns the acceptor of Kerberos tickets, and a source of random keys. Without them, GSSAPI always fails.
    #[cfg(feature = "kerberos")]
    fn kerberos(&self) -> Option<(&crate::kerberos::Acceptor, ottla_kerberos::Random<'_>)> {
        None
    }
}

/// A valid delegation token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Token {
    /// The SCRAM credential that authenticates the token's holder.
    pub credential: scram::Credential,
    /// The user that the holder authenticates as.
    pub owner: String,
    /// The remaining lifetime in milliseconds.
    pub lifetime_ms: i64,
}

/// An authentication failure. The variant determines how much of the cause the client may see.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum AuthenticationError {
    /// A message that is safe to send to the client.
    #[error("{0}")]
    Told(String),
    /// A message for the server log only. The client gets a generic "invalid credentials" error.
    #[error("{0}")]
    Kept(&'static str),
    /// Separate messages for the client and the server log.
    #[error("{kept}")]
    Both {
        /// The message for the client.
        told: String,
        /// The message for the server log only.
        kept: String,
    },
}
