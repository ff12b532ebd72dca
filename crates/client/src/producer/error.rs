//! Producer errors, with the messages of the Java producer.

use std::time::Duration;

use ottla_protocol::ErrorCode;
use thiserror::Error;

use crate::exception;
use crate::properties::PropertiesError;
use crate::{ClusterError, TopicPartition};

/// The reason why a record was not accepted or not delivered, or a transactional call failed.
#[derive(Debug, Clone, Error)]
#[non_exhaustive]
pub enum ProducerError {
    /// The configuration is invalid.
    #[error(transparent)]
    Properties(#[from] PropertiesError),
    /// A request to the cluster failed.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// The topic name is invalid.
    #[error("Invalid topics: [{0}]")]
    InvalidTopic(String),
    /// The topic did not appear in the metadata within `max.block.ms`.
    #[error("Topic {topic} not present in metadata after {} ms.", .after.as_millis())]
    NoTopic {
        /// The topic.
        topic: String,
        /// The time waited.
        after: Duration,
    },
    /// The partition did not appear in the metadata within `max.block.ms`.
    #[error(
        "Partition {partition} of topic {topic} with partition count {count} is not present in metadata after {} ms.",
        .after.as_millis()
    )]
    NoPartition {
        /// The topic.
        topic: String,
        /// The requested partition.
        partition: i32,
        /// The topic's partition count.
        count: i32,
        /// The time waited.
        after: Duration,
    },
    /// The record exceeds `max.request.size`.
    #[error(
        "The message is {size} bytes when serialized which is larger than {max}, which is the value of the \
         max.request.size configuration."
    )]
    TooLarge {
        /// Its size in bytes.
        size: usize,
        /// The limit.
        max: usize,
    },
    /// The record exceeds `buffer.memory`.
    #[error(
        "The message is {0} bytes when serialized which is larger than the total memory buffer you have configured \
         with the buffer.memory configuration."
    )]
    LargerThanMemory(usize),
    /// No buffer memory became available within `max.block.ms`.
    #[error(
        "Failed to allocate {wanted} bytes within the configured max blocking time {} ms. Total memory: {total} \
         bytes. Available memory: {free} bytes. Poolable size: {wanted} bytes",
        .after.as_millis()
    )]
    NoMemory {
        /// The requested bytes.
        wanted: usize,
        /// `buffer.memory`.
        total: usize,
        /// The available bytes.
        free: usize,
        /// `max.block.ms`.
        after: Duration,
    },
    /// `delivery.timeout.ms` has passed or `retries` is exhausted. The record may have been written.
    #[error(
        "Expiring {records} record(s) for {partition}:{} ms has passed since batch creation. The request has not \
         been sent, or no server response has been received yet.{}",
        .after.as_millis(), .why.as_deref().map(|why| format!(" Last: {why}")).unwrap_or_default()
    )]
    Expired {
        /// The destination partition.
        partition: TopicPartition,
        /// Records in the batch.
        records: i32,
        /// The batch's age.
        after: Duration,
        /// The error of the last attempt.
        why: Option<String>,
    },
    /// The broker rejected the batch with a non-retriable error.
    #[error("{}", .message.as_deref().unwrap_or_else(|| exception::message(*.code)))]
    Rejected {
        /// The destination partition.
        partition: TopicPartition,
        /// The error code.
        code: ErrorCode,
        /// The broker's error message.
        message: Option<String>,
    },
    /// The producer was closed before the record was delivered.
    #[error("Producer is closed forcefully.")]
    Closed,
    /// The call is invalid in the current transaction state, for example `send` before `begin_transaction`.
    #[error("{0}")]
    NoTransaction(&'static str),
    /// The operation is not supported by this client or by the cluster.
    #[error("{0}")]
    NotServed(String),
}

impl ProducerError {
    /// Returns the class and message of the corresponding Java exception.
    pub fn exception(&self) -> (&'static str, String) {
        let class = match self {
            ProducerError::Properties(_) => exception::CONFIG_EXCEPTION,
            ProducerError::Cluster(error) => return error.exception(),
            ProducerError::InvalidTopic(_) => exception::class(ErrorCode::InvalidTopicException),
            ProducerError::TooLarge { .. } | ProducerError::LargerThanMemory(_) => {
                exception::class(ErrorCode::MessageTooLarge)
            }
            ProducerError::NoTopic { .. }
            | ProducerError::NoPartition { .. }
            | ProducerError::Expired { .. } => "org.apache.kafka.common.errors.TimeoutException",
            ProducerError::NoMemory { .. } => "org.apache.kafka.clients.producer.BufferExhaustedException",
            ProducerError::Rejected { code, .. } => exception::class(*code),
            ProducerError::NoTransaction(_) => "java.lang.IllegalStateException",
            ProducerError::Closed => "org.apache.kafka.common.KafkaException",
            ProducerError::NotServed(_) => exception::class(ErrorCode::UnsupportedVersion),
        };
        (class, self.to_string())
    }

    /// Returns the underlying Kafka error code, if any.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            ProducerError::Rejected { code, .. } => Some(*code),
            ProducerError::Cluster(error) => error.code(),
            _ => None,
        }
    }
}
