//! The error of every operation, and the results of operations on several items.

use std::fmt;

use ottla_client::{ClusterError, exception};
use ottla_import::mirror::Refusal;
use ottla_protocol::ErrorCode;

/// The result of an operation.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The result for each item of an operation. The items succeed or fail independently.
pub type Results<K, T = ()> = Vec<(K, Result<T>)>;

/// Returns the values of all items, or the first error. The other items of a change may have taken effect.
pub fn all_ok<K, T>(results: Results<K, T>) -> Result<Vec<(K, T)>> {
    results.into_iter().map(|(key, result)| Ok((key, result?))).collect()
}

/// The category of an [`Error`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// A request got no usable response. A change may still take effect.
    Request,
    /// A broker responded with an error code, which [`Error::code`] returns.
    Rejected,
    /// The operation does not apply to the state of the cluster, or one of its steps failed. The message says what to do next.
    Failed,
}

/// The failure of an operation, or of one of its items.
#[derive(Debug, Clone)]
pub struct Error(Repr);

#[derive(Debug, Clone)]
enum Repr {
    Cluster(Box<ClusterError>),
    NoResult,
    /// The attempts have run out, and a later one may succeed.
    Transient(String),
    Rejected(ErrorCode, Option<String>),
    Failed(String),
}

impl Error {
    /// Returns the category.
    pub fn kind(&self) -> ErrorKind {
        match self.0 {
            Repr::Cluster(_) | Repr::NoResult | Repr::Transient(_) => ErrorKind::Request,
            Repr::Rejected(..) => ErrorKind::Rejected,
            Repr::Failed(_) => ErrorKind::Failed,
        }
    }

    /// Returns Kafka's error code: that of a rejection, or the one because of which a request was given up.
    pub fn code(&self) -> Option<ErrorCode> {
        self.cluster_error().map_or(self.rejection().map(|(code, _)| code), ClusterError::code)
    }

    /// Returns the error code and the broker's own message, if the kind is [`ErrorKind::Rejected`].
    pub fn rejection(&self) -> Option<(ErrorCode, Option<&str>)> {
        match &self.0 {
            Repr::Rejected(code, message) => Some((*code, message.as_deref())),
            _ => None,
        }
    }

    /// Returns the client's error, if a request failed.
    pub fn cluster_error(&self) -> Option<&ClusterError> {
        match &self.0 {
            Repr::Cluster(error) => Some(error),
            _ => None,
        }
    }

    pub(crate) fn rejected(code: ErrorCode, message: Option<String>) -> Error {
        Error(Repr::Rejected(code, message))
    }

    #[doc(hidden)]
    pub fn failed(message: String) -> Error {
        Error(Repr::Failed(message))
    }

    pub(crate) fn transient(message: String) -> Error {
        Error(Repr::Transient(message))
    }

    pub(crate) fn is(&self, code: ErrorCode) -> bool {
        self.code() == Some(code)
    }

    /// Returns the message without the broker's details.
    pub(crate) fn brief(&self) -> String {
        self.rejection().map_or_else(|| self.to_string(), |(code, _)| exception::message(code).to_owned())
    }
}

/// Converts the error code of a response.
pub(crate) fn check(code: i16, message: Option<String>) -> Result<()> {
    match ErrorCode::from_i16(code).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => Ok(()),
        code => Err(Error::rejected(code, message)),
    }
}

/// Returns the result for the only item of a request.
pub(crate) fn only<T>(results: Vec<T>) -> Result<T> {
    results.into_iter().next().ok_or(Error(Repr::NoResult))
}

/// Shows the broker's message, or else Kafka's default message for the error code.
impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Repr::Cluster(error) => error.fmt(f),
            Repr::NoResult => f.write_str("the broker's response has no result"),
            Repr::Transient(message) => f.write_str(message),
            Repr::Rejected(code, None) => f.write_str(exception::message(*code)),
            Repr::Rejected(_, Some(message)) | Repr::Failed(message) => f.write_str(message),
        }
    }
}

impl std::error::Error for Error {}

impl From<ClusterError> for Error {
    fn from(error: ClusterError) -> Error {
        Error(Repr::Cluster(Box::new(error)))
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Error {
        Error::failed(refusal.0)
    }
}

impl From<Error> for String {
    fn from(error: Error) -> String {
        error.to_string()
    }
}
