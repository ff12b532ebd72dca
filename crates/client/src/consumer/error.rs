//! Consumer errors, with the messages of the Java consumer.

use ottla_protocol::ErrorCode;
use ottla_records::{BatchError, DecompressError, RecordError};
use thiserror::Error;

use crate::exception;
use crate::properties::PropertiesError;
use crate::{ClusterError, TopicPartition};

fn refused(partition: &TopicPartition, code: ErrorCode) -> String {
    match code {
        ErrorCode::TopicAuthorizationFailed => exception::topic_denied(&partition.topic),
        code => format!("{partition}: {}", exception::message(code)),
    }
}

/// An error of a [`Consumer`](super::Consumer) or a [`ShareConsumer`](crate::ShareConsumer).
#[derive(Debug, Clone, Error)]
#[non_exhaustive]
pub enum ConsumerError {
    /// The configuration is invalid.
    #[error(transparent)]
    Properties(#[from] PropertiesError),
    /// A request to the cluster failed.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// The operation needs a `group.id`.
    #[error(
        "To use the group management or offset commit APIs, you must provide a valid group.id in the consumer \
         configuration."
    )]
    NoGroup,
    /// `poll` was called before `subscribe` or `assign`.
    #[error("Consumer is not subscribed to any topics or assigned any partitions")]
    NothingToRead,
    /// The partition is not assigned to this consumer.
    #[error("No current assignment for partition {0}")]
    NotAssigned(TopicPartition),
    /// These topic names are invalid.
    #[error("Invalid topics: [{}]", .0.join(", "))]
    InvalidTopics(Vec<String>),
    /// The group coordinator rejected the member or its request.
    #[error("{}", .message.as_deref().unwrap_or_else(|| exception::message(*.code)))]
    Group {
        /// The error code.
        code: ErrorCode,
        /// A message that replaces the code's default message.
        message: Option<String>,
    },
    /// The commit was rejected because the consumer is no longer a member of the group.
    #[error(
        "Offset commit cannot be completed since the consumer is not part of an active group for auto partition \
         assignment; it is likely that the consumer was kicked out of the group."
    )]
    CommitFailed,
    /// The broker returned an error for a partition.
    #[error("{}", refused(.partition, *.code))]
    Partition {
        /// The partition.
        partition: TopicPartition,
        /// The error code.
        code: ErrorCode,
    },
    /// There is no committed offset, and `auto.offset.reset` is `none`.
    #[error("Undefined offset with no reset policy for partitions: [{0}]")]
    NoOffset(TopicPartition),
    /// The fetch position is out of range, and the consumer does not reset it.
    #[error(
        "Fetch position {offset} is out of range for partition {partition}, and no reset policy is configured"
    )]
    OutOfRange {
        /// The partition.
        partition: TopicPartition,
        /// The offset.
        offset: i64,
    },
    /// A record batch is corrupt.
    #[error("corrupt batch in {partition} at or after offset {offset}: {why}")]
    Batch {
        /// The partition.
        partition: TopicPartition,
        /// The offset at which reading began.
        offset: i64,
        /// The cause.
        why: BatchError,
    },
    /// A batch that cannot be decompressed.
    #[error("failed to decompress the batch at offset {offset} of {partition}: {why}")]
    Compressed {
        /// The partition.
        partition: TopicPartition,
        /// The batch's base offset.
        offset: i64,
        /// The cause.
        why: DecompressError,
    },
    /// A record is corrupt.
    #[error("corrupt record in the batch at offset {offset} of {partition}: {why}")]
    Record {
        /// The partition.
        partition: TopicPartition,
        /// The batch's base offset.
        offset: i64,
        /// The cause.
        why: RecordError,
    },
    /// The operation is not supported.
    #[error("{0}")]
    NotServed(String),
}

impl ConsumerError {
    /// Returns the class and message of the corresponding Java exception.
    pub fn exception(&self) -> (&'static str, String) {
        let class = match self {
            ConsumerError::Properties(_) => exception::CONFIG_EXCEPTION,
            ConsumerError::Cluster(error) => return error.exception(),
            ConsumerError::NoGroup => exception::class(ErrorCode::InvalidGroupId),
            ConsumerError::NothingToRead | ConsumerError::NotAssigned(_) => "java.lang.IllegalStateException",
            ConsumerError::InvalidTopics(_) => exception::class(ErrorCode::InvalidTopicException),
            ConsumerError::Group { code, .. } | ConsumerError::Partition { code, .. } => {
                exception::class(*code)
            }
            ConsumerError::CommitFailed => "org.apache.kafka.clients.consumer.CommitFailedException",
            ConsumerError::NoOffset(_) => "org.apache.kafka.clients.consumer.NoOffsetForPartitionException",
            ConsumerError::OutOfRange { .. } => "org.apache.kafka.clients.consumer.OffsetOutOfRangeException",
            ConsumerError::Batch { .. } | ConsumerError::Compressed { .. } | ConsumerError::Record { .. } => {
                "org.apache.kafka.common.KafkaException"
            }
            ConsumerError::NotServed(_) => exception::class(ErrorCode::UnsupportedVersion),
        };
        (class, self.to_string())
    }

    /// Returns the underlying Kafka error code, if any.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            ConsumerError::Group { code, .. } | ConsumerError::Partition { code, .. } => Some(*code),
            ConsumerError::Cluster(error) => error.code(),
            _ => None,
        }
    }
}
