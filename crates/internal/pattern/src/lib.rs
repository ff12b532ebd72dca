#![doc = include_str!("../README.md")]

mod class;
mod cursor;
mod java;
mod re2;

pub use java::JavaPattern;
pub use re2::Re2Pattern;
use thiserror::Error;

/// The longest pattern, in bytes.
const MAX_PATTERN_BYTES: usize = 64 << 10;
/// The longest translation of a pattern, in bytes. Character classes are written out as ranges there.
const MAX_TRANSLATION_BYTES: usize = 1 << 20;
/// The memory that one compiled automaton may use.
const MAX_AUTOMATON_BYTES: usize = 4 << 20;

/// Why a pattern cannot be compiled or applied.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum PatternError {
    /// The pattern is malformed, or uses a construct that is not supported.
    #[error("{reason} near index {index}")]
    Syntax {
        /// The problem.
        reason: String,
        /// The number of characters that were read before it.
        index: usize,
    },
    /// The pattern exceeds a size limit.
    #[error("the pattern is too large: use fewer or smaller repetitions and Unicode classes")]
    TooLarge,
    /// The matching engine rejected the translated pattern.
    #[error("the pattern is not supported: {0}")]
    Unsupported(String),
    /// Matching this text would take too long.
    #[error("matching exceeded its cost limit: simplify the pattern")]
    TooCostly,
    /// The replacement is malformed, or refers to a group that does not exist.
    #[error("invalid replacement: {0}")]
    Replacement(String),
}
