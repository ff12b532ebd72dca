//! The errors of this crate. None of them contains a secret.

use std::fmt;
use std::sync::Arc;

/// The cause of an [`Error`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The store is down, overloaded or too slow. A retry may succeed.
    Unavailable,
    /// Credentials or an encryption key are missing or were rejected.
    Denied,
    /// The object does not exist.
    NotFound,
    /// The bucket, container or root folder does not exist.
    NoBucket,
    /// The object is truncated, fails a checksum or does not have the expected format.
    Corrupt,
    /// The prefix or the object belongs to another cluster.
    ForeignCluster,
    /// The local segment or the journal cannot be used.
    Local,
}

/// What has to happen before a failed operation can succeed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Fault {
    /// The store, a credential service or the network has to recover. Unclear responses count as this too.
    Outage,
    /// The store or its certificate was reached and does not fit, for example because of a missing bucket or permission.
    /// Either the store or the node's settings have to change.
    Refusal,
    /// The node's settings have to change.
    Setting,
}

/// A failed operation. Its message names the object or file.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    kind: ErrorKind,
    fault: Fault,
    is_retryable: bool,
    is_full: bool,
    is_response: bool,
    message: Arc<str>,
    key: Option<Arc<str>>,
}

impl Error {
    /// Creates an error, for implementations of [`Store`](crate::Store). `message` is logged, so it must not
    /// contain a secret.
    pub fn new(kind: ErrorKind, message: impl fmt::Display) -> Error {
        let is_retryable = kind == ErrorKind::Unavailable;
        let fault = if is_retryable { Fault::Outage } else { Fault::Refusal };
        Error {
            kind,
            fault,
            is_retryable,
            is_full: false,
            is_response: false,
            message: message.to_string().into(),
            key: None,
        }
    }

    /// Creates the error of a write to a store that has no free space, or has reached its quota.
    pub fn full(message: impl fmt::Display) -> Error {
        Error { is_full: true, ..Error::new(ErrorKind::Unavailable, message).lasting(Fault::Outage) }
    }

    /// Returns whether the store has no space for the object. Deleting other objects may help.
    pub fn is_full(&self) -> bool {
        self.is_full
    }

    /// Returns what has to happen before the operation can succeed.
    pub fn fault(&self) -> Fault {
        self.fault
    }

    /// Returns the cause.
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Returns the key of the object, if the error is about one.
    pub fn key(&self) -> Option<&str> {
        self.key.as_deref()
    }

    /// Returns whether the same request may succeed within seconds.
    pub(crate) fn is_retryable(&self) -> bool {
        self.is_retryable
    }

    /// Returns whether the store has responded with an HTTP status.
    pub(crate) fn is_response(&self) -> bool {
        self.is_response
    }

    pub(crate) fn with_status(self, status: Option<u16>) -> Error {
        Error { is_response: status.is_some(), ..self }
    }

    /// Marks the error as one that an immediate retry does not resolve.
    pub(crate) fn lasting(self, fault: Fault) -> Error {
        Error { fault, is_retryable: false, ..self }
    }

    pub(crate) fn setting(message: impl fmt::Display) -> Error {
        Error::new(ErrorKind::Denied, message).lasting(Fault::Setting)
    }

    pub(crate) fn with_message(&self, message: impl fmt::Display) -> Error {
        Error { message: message.to_string().into(), ..self.clone() }
    }

    pub(crate) fn with_key(self, key: &str) -> Error {
        Error { key: Some(key.into()), ..self }
    }

    pub(crate) fn corrupt(why: impl fmt::Display) -> Error {
        Error::new(ErrorKind::Corrupt, format_args!("the object is corrupt: {why}"))
    }
}

/// Returns `None` for an object that does not exist.
pub(crate) fn if_found<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if error.kind == ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

/// A configuration key that is missing, invalid or not supported.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{key}: {reason}")]
pub struct ConfigError {
    key: String,
    reason: String,
}

impl ConfigError {
    pub(crate) fn new(key: impl Into<String>, reason: impl fmt::Display) -> ConfigError {
        ConfigError { key: key.into(), reason: reason.to_string() }
    }

    /// Returns the error with another name for a key.
    pub(crate) fn renamed(self, key: &str, name: &str) -> ConfigError {
        ConfigError { key: self.key.replace(key, name), reason: self.reason.replace(key, name) }
    }

    /// Returns the full name of the key.
    pub fn key(&self) -> &str {
        &self.key
    }
}
