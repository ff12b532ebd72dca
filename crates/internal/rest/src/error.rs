//! The error of a request, with the codes of Confluent's REST Proxy.

use std::fmt::Display;

use ottla_client::{ClusterError, ConsumerError, ProducerError, exception};
use ottla_http::BodyError;
use ottla_protocol::ErrorCode;
use serde::Serialize;

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

/// A message may quote a request, so its length is limited.
const MAX_MESSAGE_BYTES: usize = 2_000;

pub(crate) const BAD_REQUEST: u32 = 400;
pub(crate) const REJECTED: u32 = 40002;
pub(crate) const DENIED: u32 = 40301;
pub(crate) const NOT_FOUND: u32 = 404;
pub(crate) const NO_TOPIC: u32 = 40401;
pub(crate) const NO_PARTITION: u32 = 40402;
pub(crate) const NO_INSTANCE: u32 = 40403;
pub(crate) const WRONG_METHOD: u32 = 405;
pub(crate) const WRONG_FORMAT: u32 = 40601;
pub(crate) const UNDECODABLE: u32 = 40801;
pub(crate) const NAME_TAKEN: u32 = 40902;
pub(crate) const ILLEGAL_STATE: u32 = 40903;
pub(crate) const NOT_ACKNOWLEDGED: u32 = 40904;
pub(crate) const TOO_LARGE: u32 = 41301;
pub(crate) const WRONG_MEDIA_TYPE: u32 = 415;
pub(crate) const OUT_OF_RANGE: u32 = 41601;
/// Only between brokers: the receiver is not the owner.
pub(crate) const MISDIRECTED: u32 = 421;
pub(crate) const UNPROCESSABLE: u32 = 422;
pub(crate) const NO_KEY_SCHEMA: u32 = 42201;
pub(crate) const NO_VALUE_SCHEMA: u32 = 42202;
pub(crate) const INVALID_SETTING: u32 = 42204;
pub(crate) const INVALID_SCHEMA: u32 = 42205;
pub(crate) const SCHEMA_REJECTED: u32 = 42207;
pub(crate) const INVALID_RECORD: u32 = 42210;
pub(crate) const KEY_REUSED: u32 = 42211;
pub(crate) const OVER_LIMIT: u32 = 42901;
pub(crate) const FAILED: u32 = 50002;
pub(crate) const RETRIABLE: u32 = 50003;
pub(crate) const NO_REGISTRY: u32 = 50101;
pub(crate) const UNAVAILABLE: u32 = 50301;

/// The body of a response to a request that failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Error {
    #[serde(rename = "error_code")]
    pub(crate) code: u32,
    pub(crate) message: String,
}

impl Error {
    /// Creates an error. The first three digits of `code` are the HTTP status.
    pub fn new(code: u32, message: impl Display) -> Error {
        let mut message = message.to_string();
        message.truncate(message.floor_char_boundary(MAX_MESSAGE_BYTES));
        Error { code, message }
    }

    /// Creates an error after which the client should retry.
    pub fn unavailable(why: impl Display) -> Error {
        Error::new(UNAVAILABLE, format!("{why}; retry the request"))
    }

    pub(crate) fn status(&self) -> u16 {
        (if self.code < 1_000 { self.code } else { self.code / 100 }) as u16
    }

    /// Says where in the request the error is.
    pub(crate) fn at(self, place: impl Display) -> Error {
        Error::new(self.code, format!("{place}: {}", self.message))
    }

    /// Converts an error that has no code if no broker responded.
    pub(crate) fn of_kafka(code: Option<ErrorCode>, message: impl Display) -> Error {
        use ErrorCode::*;
        let Some(code) = code else { return Error::unavailable(message) };
        let code = match code {
            TopicAuthorizationFailed
            | GroupAuthorizationFailed
            | ClusterAuthorizationFailed
            | TransactionalIdAuthorizationFailed => DENIED,
            UnknownTopicOrPartition | UnknownTopicId => NO_TOPIC,
            GroupIdNotFound => NOT_FOUND,
            MessageTooLarge | RecordListTooLarge => TOO_LARGE,
            InvalidRecord | InvalidTimestamp => INVALID_RECORD,
            OffsetOutOfRange => OUT_OF_RANGE,
            InconsistentGroupProtocol => ILLEGAL_STATE,
            ThrottlingQuotaExceeded | GroupMaxSizeReached => OVER_LIMIT,
            TopicAlreadyExists
            | InvalidTopicException
            | InvalidConfig
            | InvalidPartitions
            | InvalidReplicationFactor
            | InvalidReplicaAssignment
            | InvalidRequest
            | InvalidGroupId
            | OffsetMetadataTooLarge
            | PolicyViolation
            | SecurityDisabled
            | TopicDeletionDisabled => REJECTED,
            RebalanceInProgress | FencedInstanceId | ProducerFenced | InvalidProducerEpoch => {
                return Error::unavailable(message);
            }
            code if exception::retriable(code) => return Error::unavailable(message),
            _ => FAILED,
        };
        Error::new(code, message)
    }

    /// Converts the error code of a response.
    pub(crate) fn check(code: i16, subject: impl Display) -> Result<()> {
        match ErrorCode::from_i16(code).unwrap_or(ErrorCode::UnknownServerError) {
            ErrorCode::None => Ok(()),
            code => Err(Error::of_code(code, subject)),
        }
    }

    pub(crate) fn of_code(code: ErrorCode, subject: impl Display) -> Error {
        Error::of_kafka(Some(code), format!("{subject}: {}", exception::message(code).trim_end_matches('.')))
    }
}

impl From<ClusterError> for Error {
    fn from(error: ClusterError) -> Error {
        Error::of_kafka(error.code(), error)
    }
}

impl From<ProducerError> for Error {
    fn from(error: ProducerError) -> Error {
        match error {
            ProducerError::TooLarge { .. } | ProducerError::LargerThanMemory(_) => {
                Error::new(TOO_LARGE, error)
            }
            // An idempotent producer gets its ID only if it may write some topic.
            _ if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
                Error::new(DENIED, "the principal has no Write permission on the topic")
            }
            ProducerError::InvalidTopic(_) => Error::new(REJECTED, error),
            ProducerError::NotServed(_) => Error::new(FAILED, error),
            ProducerError::Expired { partition, why, .. } => Error::unavailable(format!(
                "{partition} did not acknowledge the record in time ({})",
                why.as_deref().unwrap_or("no response")
            )),
            _ => Error::of_kafka(error.code(), error),
        }
    }
}

impl From<ConsumerError> for Error {
    fn from(error: ConsumerError) -> Error {
        match error {
            ConsumerError::NotAssigned(_) | ConsumerError::NoOffset(_) => Error::new(ILLEGAL_STATE, error),
            ConsumerError::InvalidTopics(_) => Error::new(REJECTED, error),
            ConsumerError::OutOfRange { .. } => Error::new(OUT_OF_RANGE, error),
            ConsumerError::Batch { .. } | ConsumerError::Compressed { .. } | ConsumerError::Record { .. } => {
                Error::new(FAILED, error)
            }
            _ => Error::of_kafka(error.code(), error),
        }
    }
}

impl From<ottla_admin::Error> for Error {
    fn from(error: ottla_admin::Error) -> Error {
        Error::of_kafka(error.code(), error)
    }
}

impl From<BodyError> for Error {
    fn from(error: BodyError) -> Error {
        match error {
            BodyError::TooLarge(_) => Error::new(TOO_LARGE, format!("{error} (ottla.http.max.body.bytes)")),
            BodyError::Malformed => Error::new(BAD_REQUEST, error),
            BodyError::TimedOut(_) => Error::new(408, error),
            BodyError::RequestsFull | BodyError::ResponsesFull => Error::unavailable(error),
        }
    }
}

impl From<serde_json::Error> for Error {
    fn from(error: serde_json::Error) -> Error {
        match error.is_data() {
            true => Error::new(UNPROCESSABLE, format!("the body is invalid: {error}")),
            false => Error::new(BAD_REQUEST, format!("the body is not JSON: {error}")),
        }
    }
}
