//! The error for a rejected configuration change.

/// A rejected configuration change. The variant selects the error code, and `Display` prints Kafka's message
/// for the client.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// The values are wrong: INVALID_CONFIG (40).
    #[error("{0}")]
    Config(String),
    /// The request is wrong: INVALID_REQUEST (42).
    #[error("{0}")]
    Request(String),
}

impl ConfigError {
    pub(crate) fn config(message: impl Into<String>) -> Self {
        Self::Config(message.into())
    }

    pub(crate) fn request(message: impl Into<String>) -> Self {
        Self::Request(message.into())
    }
}
