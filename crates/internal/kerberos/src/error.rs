//! The crate's error.

use thiserror::Error;

/// A failed Kerberos operation. The message contains no key.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{message}")]
pub struct KerberosError {
    kind: ErrorKind,
    message: String,
}

/// The class of a [`KerberosError`], which decides whether to retry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// A setting, file or message is missing or malformed.
    Invalid,
    /// An encryption type is not supported or not permitted.
    EncryptionType,
    /// The clocks of two hosts differ by more than `clockskew`.
    ClockSkew,
    /// A key does not match. Repeated attempts can lock the account.
    WrongKey,
    /// A ticket has expired or was revoked. A new one may work.
    StaleTicket,
    /// The request was refused for another reason.
    Rejected,
    /// A later attempt may succeed.
    Temporary,
}

impl KerberosError {
    /// Creates an error.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> KerberosError {
        KerberosError { kind, message: message.into() }
    }

    /// Creates an error of the kind [`ErrorKind::Invalid`].
    pub fn invalid(message: impl Into<String>) -> KerberosError {
        KerberosError::new(ErrorKind::Invalid, message)
    }

    /// Returns the class of the error.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Puts `context` and a colon before the message.
    #[must_use]
    pub fn context(self, context: impl std::fmt::Display) -> KerberosError {
        KerberosError { message: format!("{context}: {}", self.message), ..self }
    }
}

pub(crate) type Result<T> = std::result::Result<T, KerberosError>;
