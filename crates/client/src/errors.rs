//! Connection and request errors.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use ottla_protocol::ApiKey;
use ottla_protocol::wire::{DecodeError, EncodeError};
use thiserror::Error;

/// The failure of a connection attempt.
#[derive(Debug, Clone, Error)]
pub enum ConnectError {
    /// The connection was refused: the host is up, but no server is listening.
    #[error("connection to {at} refused")]
    Refused {
        /// The address that refused the connection.
        at: SocketAddr,
    },
    /// DNS resolution failed.
    #[error("{host} does not resolve{}", .why.as_deref().map(|why| format!(": {why}")).unwrap_or_default())]
    Unresolved {
        /// The host name.
        host: String,
        /// The resolver's error, or `None` if it returned no addresses.
        why: Option<String>,
    },
    /// The connection setup timed out: the host is unreachable, or the server accepts but does not respond.
    #[error("connecting to {host}:{port} timed out after {} ms", .after.as_millis())]
    Timeout {
        /// The host.
        host: String,
        /// The port.
        port: u16,
        /// The timeout.
        after: Duration,
    },
    /// Any other I/O, TLS or SASL error. The kind `PermissionDenied` means that authentication failed.
    #[error("{host}:{port}: {kind}: {message}")]
    Io {
        /// The host.
        host: String,
        /// The port.
        port: u16,
        /// The kind of the error.
        kind: io::ErrorKind,
        /// The error message.
        message: String,
    },
    /// The connection was established, but the first request (ApiVersions) failed.
    #[error("ApiVersions request to {host}:{port} failed: {why}")]
    Handshake {
        /// The host.
        host: String,
        /// The port.
        port: u16,
        /// The cause.
        why: CallError,
    },
    /// The server is running but not ready, for example because it is waiting for the controller quorum.
    #[error("{host}:{port} is not ready yet: {why}")]
    NotYet {
        /// The host.
        host: String,
        /// The port.
        port: u16,
        /// The reason that the server gave.
        why: String,
    },
}

impl ConnectError {
    /// Returns the server's message if authentication failed. Retrying with the same credentials will not
    /// help.
    pub fn authentication_error(&self) -> Option<&str> {
        match self {
            ConnectError::Io { kind: io::ErrorKind::PermissionDenied, message, .. } => Some(message),
            _ => None,
        }
    }

    /// Returns whether the connection was refused, or closed before the first response. A timeout does not
    /// count: it does not prove that the server is down.
    pub fn is_refused(&self) -> bool {
        match self {
            ConnectError::Refused { .. } => true,
            ConnectError::Handshake { why: CallError::Closed(reason), .. } => reason.is_reset(),
            _ => false,
        }
    }
}

/// The reason why a connection was closed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum CloseReason {
    /// The peer closed it.
    #[error("closed by the peer")]
    Ended,
    /// The peer reset it.
    #[error("reset by the peer")]
    Reset,
    /// This side closed it.
    #[error("closed locally")]
    Local,
    /// The peer sent a frame length that is too large or too small.
    #[error("closed because the peer sent an invalid frame length of {0}")]
    FrameLength(i64),
    /// Any other I/O error.
    #[error("closed after an I/O error: {0}")]
    Io(io::ErrorKind),
}

impl CloseReason {
    /// Returns whether the peer closed or reset the connection, which also happens when its process dies.
    pub fn is_reset(&self) -> bool {
        matches!(self, CloseReason::Ended | CloseReason::Reset)
    }

    pub(crate) fn of(error: &io::Error) -> CloseReason {
        match error.kind() {
            io::ErrorKind::UnexpectedEof => CloseReason::Ended,
            io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionAborted => {
                CloseReason::Reset
            }
            kind => CloseReason::Io(kind),
        }
    }
}

/// The failure of a request on a [`Connection`](crate::Connection).
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum CallError {
    /// The connection closed before the response arrived. The request may have been executed.
    #[error("connection {0}")]
    Closed(CloseReason),
    /// The request timed out. It may have been executed.
    #[error("no response within {} ms", .0.as_millis())]
    Timeout(Duration),
    /// The server supports none of the acceptable versions of this API.
    #[error("{}", unsupported_version(*.api, *.wanted, *.theirs))]
    Unsupported {
        /// The API.
        api: ApiKey,
        /// The lowest and highest version acceptable to the client.
        wanted: (i16, i16),
        /// The server's version range, or `None` if it does not support the API.
        theirs: Option<(i16, i16)>,
    },
    /// The response is malformed.
    #[error("failed to decode the response: {0}")]
    Decode(#[from] DecodeError),
    /// The request cannot be encoded in the chosen version.
    #[error("failed to encode the request: {0}")]
    Encode(#[from] EncodeError),
    /// The request exceeds [`Options::max_frame_bytes`](crate::Options::max_frame_bytes).
    #[error("the request of {bytes} bytes exceeds the limit of {max} bytes")]
    TooLarge {
        /// The request size in bytes.
        bytes: usize,
        /// The limit.
        max: usize,
    },
}

fn unsupported_version(api: ApiKey, wanted: (i16, i16), supported: Option<(i16, i16)>) -> String {
    let range = |(min, max): (i16, i16)| if min == max { min.to_string() } else { format!("{min} to {max}") };
    let api = api.name();
    match supported {
        Some(supported) => format!(
            "unsupported version of {api}: this client needs {}, the server supports {}",
            range(wanted),
            range(supported)
        ),
        None => format!("the server does not support {api}"),
    }
}
