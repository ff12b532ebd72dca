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

/// A failed operation. Its message names the object or file.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    kind: ErrorKind,
    message: Arc<str>,
    key: Option<Arc<str>>,
}

impl Error {
    /// Creates an error, for implementations of [`Store`](crate::Store). `message` is logged, so it must not
    /// contain a secret.
    pub fn new(kind: ErrorKind, message: impl fmt::Display) -> Error {
        Error { kind, message: message.to_string().into(), key: None }
    }

    /// Returns the cause.
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Returns the key of the object, if the error is about one.
    pub fn key(&self) -> Option<&str> {
        self.key.as_deref()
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

    /// Returns the full name of the key.
    pub fn key(&self) -> &str {
        &self.key
    }
}
