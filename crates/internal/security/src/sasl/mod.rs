//! SASL authentication: a state machine for each mechanism, and the Kafka protocol exchange around them.

pub mod authenticator;
mod mechanism;
pub mod oauthbearer;
pub mod plain;
pub mod scram;

use std::fmt;

use thiserror::Error;

pub use mechanism::SaslMechanism;
use scram::Hash;

/// A SASL mechanism with passwords or tokens. Its successor [`SaslMechanism`] also has GSSAPI.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Mechanism {
    /// PLAIN (RFC 4616). It sends the password in clear text, so use it only over TLS.
    Plain,
    /// SCRAM (RFC 5802). It proves knowledge of the password without sending it.
    Scram(Hash),
    /// OAUTHBEARER (RFC 7628): a bearer token from an identity provider.
    OAuthBearer,
}

impl Mechanism {
    /// All mechanisms of this type.
    pub const ALL: [Mechanism; 4] = [
        Mechanism::Plain,
        Mechanism::Scram(Hash::Sha256),
        Mechanism::Scram(Hash::Sha512),
        Mechanism::OAuthBearer,
    ];

    /// Returns the mechanism's registered name.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Mechanism::Plain => "PLAIN",
            Mechanism::Scram(hash) => hash.mechanism(),
            Mechanism::OAuthBearer => "OAUTHBEARER",
        }
    }

    /// Returns the mechanism with this name, which is case-sensitive.
    #[must_use]
    pub fn of_name(name: &str) -> Option<Mechanism> {
        Mechanism::ALL.into_iter().find(|mechanism| mechanism.name() == name)
    }
}

impl fmt::Display for Mechanism {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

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

/// Deprecated alias of [`AuthenticationError`].
#[deprecated(note = "renamed to `AuthenticationError`")]
pub use self::AuthenticationError as Denied;
