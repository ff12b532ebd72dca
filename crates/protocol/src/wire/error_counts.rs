//! Counts the error codes of a response while it is encoded (Kafka's `AbstractResponse.errorCounts`).

use crate::ErrorCode;

/// How often each error code occurs in a message.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ErrorCounts {
    /// Counted apart, so that a response without errors allocates nothing.
    none: u64,
    others: Vec<(ErrorCode, u64)>,
}

impl ErrorCounts {
    /// Counts one code. An unknown one counts as `UNKNOWN_SERVER_ERROR`.
    #[inline]
    pub fn record(&mut self, code: i16) {
        match code {
            0 => self.none += 1,
            _ => self.add(ErrorCode::from_i16(code).unwrap_or(ErrorCode::UnknownServerError), 1),
        }
    }

    #[cold]
    fn add(&mut self, error: ErrorCode, count: u64) {
        match self.others.iter_mut().find(|(known, _)| *known == error) {
            Some((_, total)) => *total += count,
            None => self.others.push((error, count)),
        }
    }

    /// Adds the counts of `other`.
    pub fn merge(&mut self, other: &ErrorCounts) {
        self.none += other.none;
        other.others.iter().for_each(|(error, count)| self.add(*error, *count));
    }

    /// Returns each code that occurred, including `NONE`, with its count.
    pub fn iter(&self) -> impl Iterator<Item = (ErrorCode, u64)> + '_ {
        (self.none > 0).then_some((ErrorCode::None, self.none)).into_iter().chain(self.others.iter().copied())
    }
}
