//! Iteration over consecutive batches, as in a segment file or a fetch response.

use super::{Batch, BatchError};

/// The position and cause of an error from [`BatchIter`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("at position {position}: {error}")]
pub struct BatchIterError {
    /// The position of the invalid batch in the input.
    pub position: usize,
    /// The cause.
    #[source]
    pub error: BatchError,
}

/// An iterator over consecutive magic 2 batches. It ends with the input or after the first error.
///
/// A fetch response may end in a partial batch: check [`BatchError::is_torn`] to distinguish that from
/// corruption.
#[derive(Debug, Clone)]
pub struct BatchIter<'a> {
    bytes: &'a [u8],
    position: usize,
    verify: bool,
    failed: bool,
}

impl<'a> BatchIter<'a> {
    /// Creates an iterator that checks only lengths and magic.
    pub fn new(bytes: &'a [u8]) -> BatchIter<'a> {
        BatchIter { bytes, position: 0, verify: false, failed: false }
    }

    /// Creates an iterator that also checks each batch with [`Batch::verify`].
    pub fn verified(bytes: &'a [u8]) -> BatchIter<'a> {
        BatchIter { verify: true, ..BatchIter::new(bytes) }
    }

    /// Returns the end position of the last valid batch.
    #[inline]
    pub fn position(&self) -> usize {
        self.position
    }
}

impl<'a> Iterator for BatchIter<'a> {
    type Item = Result<Batch<'a>, BatchIterError>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let rest = &self.bytes[self.position..];
        if rest.is_empty() || self.failed {
            return None;
        }
        let batch = Batch::parse(rest).and_then(|batch| {
            if self.verify {
                batch.verify()?;
            }
            Ok(batch)
        });
        match batch {
            Ok(batch) => {
                self.position += batch.size_in_bytes();
                Some(Ok(batch))
            }
            Err(error) => {
                self.failed = true;
                Some(Err(BatchIterError { position: self.position, error }))
            }
        }
    }
}
