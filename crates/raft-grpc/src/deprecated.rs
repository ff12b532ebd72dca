//! Deprecated names of methods, kept for compatibility.

use std::time::Duration;

use crate::Client;

impl Client {
    /// Deprecated name of [`Self::retry_timeout`].
    #[deprecated(note = "renamed to `retry_timeout`")]
    #[must_use]
    pub fn patience(self, retry_timeout: Duration) -> Client {
        self.retry_timeout(retry_timeout)
    }
}
