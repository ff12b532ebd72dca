//! The sender of a heartbeat, and the error that rejects one.

use ottla_protocol::error_code::ErrorCode;

/// The epoch of a leaving member (Kafka's `LEAVE_GROUP_MEMBER_EPOCH`).
pub(crate) const LEAVE_GROUP_MEMBER_EPOCH: i32 = -1;

/// The client that sent a heartbeat, and the time it arrived.
#[derive(Debug, Clone, Copy)]
pub struct Sender<'a> {
    /// `client_id` of the request's header.
    pub client_id: &'a str,
    /// Its address as Java prints it: `/127.0.0.1`.
    pub client_host: &'a str,
    /// Milliseconds since 1970.
    pub wall_ms: i64,
}

/// An error code and message that reject a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestError {
    /// The response's error code.
    pub error: ErrorCode,
    /// The response's error message.
    pub message: String,
}

pub(crate) fn reject<T>(error: ErrorCode, message: impl Into<String>) -> Result<T, RequestError> {
    Err(RequestError { error, message: message.into() })
}

/// Returns whether an id is present but blank.
pub(crate) fn is_blank(text: Option<&String>) -> bool {
    text.is_some_and(|text| text.trim().is_empty())
}
