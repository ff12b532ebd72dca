//! Handler results and encoded responses.

mod by_topic;
pub(crate) mod outbox;
mod throttle_time;

use std::future::Future;
use std::pin::Pin;

use ottla_log::Slice;
use ottla_protocol::frame::{LENGTH_BYTES, RequestHead, ResponseFrame};
use ottla_protocol::wire::{EncodeError, ErrorCounts, Message, Records};
use ottla_protocol::{ApiKey, wire};
use ottla_security::guard::GuardError;

use crate::controller::Unavailable;
use crate::security::opa::Undecided;

pub(crate) use by_topic::ByTopic;

/// An encoded response: the framed bytes and the record data to insert between them.
#[derive(Debug, Default)]
pub(crate) struct Reply {
    pub(crate) bytes: Vec<u8>,
    pub(crate) inserts: Vec<Insert>,
    /// Whether to close the connection after this response.
    pub(crate) last: bool,
    /// The response's error codes, unless it was framed from bytes that were already encoded.
    pub(crate) errors: Option<ErrorCounts>,
}

impl Reply {
    /// Returns the size on the wire, including file slices.
    pub(crate) fn size(&self) -> usize {
        let length = self.bytes.first_chunk().map_or(0, |length| i32::from_be_bytes(*length));
        LENGTH_BYTES + usize::try_from(length).unwrap_or(0)
    }
}

/// Record data to send before byte `at` of a response.
#[derive(Debug)]
pub(crate) struct Insert {
    pub(crate) at: usize,
    pub(crate) data: InsertData,
}

#[derive(Debug)]
pub(crate) enum InsertData {
    Bytes(bytes::Bytes),
    File(Slice),
}

/// The request fields needed to encode its response.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReplyTo {
    pub(crate) api: ApiKey,
    pub(crate) version: i16,
    pub(crate) correlation_id: i32,
}

impl From<&RequestHead<'_>> for ReplyTo {
    fn from(head: &RequestHead<'_>) -> ReplyTo {
        ReplyTo { api: head.api, version: head.version, correlation_id: head.correlation_id }
    }
}

impl ReplyTo {
    /// Returns the size of the length prefix and the response header: the correlation id and, in flexible
    /// versions, the tagged fields.
    pub(crate) fn head_bytes(self) -> usize {
        LENGTH_BYTES + 4 + usize::from(self.api.response_header_version(self.version) > 0)
    }

    /// Frames a body that is already encoded.
    pub(crate) fn with_body(self, body: &[u8]) -> Result<Reply, CloseReason> {
        let mut bytes = vec![0; self.head_bytes()];
        bytes[LENGTH_BYTES..LENGTH_BYTES + 4].copy_from_slice(&self.correlation_id.to_be_bytes());
        bytes.extend_from_slice(body);
        let length = i32::try_from(bytes.len() - LENGTH_BYTES);
        let length = length.map_err(|_| CloseReason::Other("the response is larger than 2 GiB"))?;
        bytes[..LENGTH_BYTES].copy_from_slice(&length.to_be_bytes());
        Ok(Reply { bytes, ..Reply::default() })
    }

    /// Encodes and frames `body`.
    pub(crate) fn with<M: Message>(self, body: &M) -> Result<Reply, CloseReason> {
        self.with_slices(body, Vec::new())
    }

    /// Frames `body`, whose `Records::Elsewhere` tokens are indexes into `slices`.
    pub(crate) fn with_slices<M: Message>(self, body: &M, slices: Vec<Slice>) -> Result<Reply, CloseReason> {
        let (frame, errors) = ResponseFrame::with_error_counts(
            Vec::with_capacity(256),
            self.api,
            self.version,
            self.correlation_id,
            body,
        )
        .map_err(|error| CloseReason::Encode { api: self.api, version: self.version, error })?;
        Ok(ReplyTo::reply(frame, errors, slices))
    }

    /// Not generic, so that it is compiled once instead of for every API.
    fn reply(frame: ResponseFrame, errors: ErrorCounts, slices: Vec<Slice>) -> Reply {
        assert!(slices.iter().all(Slice::is_verified), "REPLY-1 records are verified before they are sent");
        let mut slices: Vec<Option<Slice>> = slices.into_iter().map(Some).collect();
        let inserts = frame
            .gathered
            .into_iter()
            .map(|part| Insert {
                at: part.at,
                data: match part.records {
                    Records::Bytes(bytes) => InsertData::Bytes(bytes),
                    Records::Elsewhere { token, .. } => {
                        InsertData::File(slices[token].take().expect("every token is used once"))
                    }
                },
            })
            .collect();
        Reply { bytes: frame.bytes, inserts, last: false, errors: Some(errors) }
    }
}

/// A delayed response. The future runs on the connection's network thread.
pub(crate) type Pending = Pin<Box<dyn Future<Output = Result<Reply, CloseReason>> + Send>>;

/// The result of handling a request.
pub(crate) enum Outcome {
    /// The response is ready.
    Reply(Reply),
    /// The request has no response (acks=0).
    NoResponse,
    /// The response is delayed. Later requests on the connection wait for it, except that a Produce may
    /// follow a Produce.
    Delayed(Pending),
    /// The response is delayed, and all later requests on the connection wait for it.
    Exclusive(Pending),
}

impl From<Reply> for Outcome {
    fn from(reply: Reply) -> Outcome {
        Outcome::Reply(reply)
    }
}

/// The reason for closing a connection instead of responding.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CloseReason {
    #[error(
        "invalid receive (size = {0}): the first four bytes of a request are its length, at most socket.request.max.bytes"
    )]
    FrameSize(i32),
    #[error("{0}")]
    Head(#[from] ottla_protocol::frame::HeadError),
    #[error("error getting request for apiKey: {api:?}, apiVersion: {version}: {error}")]
    Body { api: ApiKey, version: i16, error: wire::DecodeError },
    #[error("received request api key {api:?} with version {version} which is not supported")]
    Version { api: ApiKey, version: i16 },
    #[error("received request api key {api:?} which is not enabled on this listener")]
    NotServed { api: ApiKey },
    #[error("failed to encode the {api:?} response in version {version}: {error}")]
    Encode { api: ApiKey, version: i16, error: EncodeError },
    #[error("failed to authorize the {api:?} request: {error}")]
    AuthorizationCheck { api: ApiKey, error: GuardError },
    #[error("failed to authorize a request with Open Policy Agent: {0}")]
    Undecided(#[from] Undecided),
    #[error("{0}")]
    Other(&'static str),
    #[error(
        "received request api key {api:?} of {received} bytes with {count} entries: the response would be too large"
    )]
    ResponseTooLarge { api: ApiKey, received: usize, count: usize },
    #[error("received request api key {api:?} with more than {limit} {what}; the client must send fewer")]
    OverLimit { api: ApiKey, limit: usize, what: &'static str },
    #[error("the broker is still starting")]
    Starting,
    /// The local controller is not active. A request that can be forwarded is tried on another one, and its
    /// connection stays open.
    #[error("{0}")]
    ControllerUnavailable(Unavailable),
    #[error("failed to read a log segment: {0}")]
    File(#[from] std::io::Error),
}
