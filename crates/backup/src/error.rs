//! The error of this crate. It never contains a secret.

use std::fmt::Display;

use ottla_remote_storage::{ErrorKind as StoreErrorKind, Fault};

/// The result of an operation.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The cause of an [`Error`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The store is down or too slow. A retry may succeed.
    Outage,
    /// An object does not exist.
    Missing,
    /// An object fails its checksum, or contradicts another one.
    Damaged,
    /// The options, the credentials or the state of the backup or the cluster do not permit the operation.
    Refused,
    /// A request to the cluster has failed.
    Cluster,
}

/// A failed operation.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    kind: ErrorKind,
    message: String,
    /// Whether the store has no space for an object.
    pub(crate) is_full: bool,
}

impl Error {
    /// Returns the cause.
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    pub(crate) fn new(kind: ErrorKind, message: impl Display) -> Error {
        Error { kind, message: message.to_string(), is_full: false }
    }

    pub(crate) fn refused(message: impl Display) -> Error {
        Error::new(ErrorKind::Refused, message)
    }

    pub(crate) fn damaged(name: &str, why: impl Display) -> Error {
        Error::new(ErrorKind::Damaged, format_args!("the object {name} is damaged: {why}"))
    }

    pub(crate) fn missing(name: &str) -> Error {
        Error::new(ErrorKind::Missing, format_args!("the object {name} is missing"))
    }

    /// Returns a function that adds the failed action to an error of the cluster.
    pub(crate) fn cluster<E: Display>(action: impl Display) -> impl FnOnce(E) -> Error {
        move |error| Error::new(ErrorKind::Cluster, format_args!("failed to {action}: {error}"))
    }

    pub(crate) fn is_damage(&self) -> bool {
        matches!(self.kind, ErrorKind::Missing | ErrorKind::Damaged)
    }

    /// Adds the next step to a report of damage.
    pub(crate) fn if_damage(self, next: &str) -> Error {
        if self.is_damage() { Error::new(self.kind, format_args!("{self}; {next}")) } else { self }
    }
}

impl From<ottla_remote_storage::Error> for Error {
    fn from(error: ottla_remote_storage::Error) -> Error {
        let kind = match (error.kind(), error.fault()) {
            (StoreErrorKind::NotFound, _) => ErrorKind::Missing,
            (_, Fault::Outage) => ErrorKind::Outage,
            _ => ErrorKind::Refused,
        };
        Error { is_full: error.is_full(), ..Error::new(kind, error) }
    }
}

/// Returns `None` for an object that does not exist.
pub(crate) fn if_found<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.kind == ErrorKind::Missing => Ok(None),
        other => other.map(Some),
    }
}
