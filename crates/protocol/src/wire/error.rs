//! Decoding and encoding errors.

use thiserror::Error;

/// A failure to decode a message.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("byte {position}: {kind}")]
pub struct DecodeError {
    /// The byte offset of the error, from the start of the message.
    pub position: usize,
    /// The cause.
    pub kind: DecodeErrorKind,
}

/// The kinds of [`DecodeError`].
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum DecodeErrorKind {
    /// The input ends in the middle of a field.
    #[error("the message is truncated: {missing} more bytes are needed")]
    Short {
        /// The number of additional bytes that the field needs.
        missing: usize,
    },
    /// A length below -1, or above what its type allows.
    #[error("invalid length {0}")]
    Length(i64),
    /// An array declares more elements than the remaining bytes can hold.
    #[error("an array of {count} elements does not fit into the {left} bytes that are left")]
    Count {
        /// The declared number of elements.
        count: u64,
        /// The number of remaining bytes.
        left: usize,
    },
    /// A field that may not be null in this version is null.
    #[error("non-nullable field {0} was serialized as null")]
    Null(&'static str),
    /// Text that is not UTF-8.
    #[error("text is not UTF-8")]
    Utf8,
    /// A varint does not fit in its type.
    #[error("a variable-length integer is too long")]
    Varint,
    /// A known tagged field is shorter or longer than its declared size.
    #[error("tagged field {tag} does not fill its declared size")]
    Tag {
        /// The tag.
        tag: u32,
    },
    /// Bytes are left over after the last field.
    #[error("{0} bytes are left over after the last field")]
    Trailing(usize),
    /// The version is outside of the message's range.
    #[error("version {version} of {name} is not supported")]
    Version {
        /// The message's name in the schema.
        name: &'static str,
        /// The requested version.
        version: i16,
    },
    /// Decoding would exceed the allocation budget, which is at least four times the input size plus
    /// [`BUDGET_FLOOR_BYTES`](super::BUDGET_FLOOR_BYTES).
    #[error("decoding would allocate more than four times the bytes received")]
    Budget,
    /// A metadata record has a frame version, type or version that Kafka 4.4.0 does not define.
    #[error("unknown {what} {value}")]
    Unknown {
        /// The name of the unknown item.
        what: &'static str,
        /// Its value.
        value: i64,
    },
}

/// A failure to encode a message in the requested version.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum EncodeError {
    /// A field that is absent in this version, and is not ignorable, has a non-default value.
    #[error("attempted to write a non-default {field} at version {version}")]
    Field {
        /// `Struct.field`.
        field: &'static str,
        /// The requested version.
        version: i16,
    },
    /// A field is null in a version in which it may not be.
    #[error("{field} may not be null at version {version}")]
    Null {
        /// `Struct.field`.
        field: &'static str,
        /// The requested version.
        version: i16,
    },
    /// A string, array or message is too long for its length field.
    #[error("{0} bytes or elements exceed the maximum of the length field")]
    Long(usize),
    /// The version is outside of the message's range.
    #[error("version {version} of {name} is not supported")]
    Version {
        /// The message's name in the schema.
        name: &'static str,
        /// The requested version.
        version: i16,
    },
}
