//! The offline state of a log directory. It is set once and never cleared.

use std::sync::OnceLock;

/// The first failure, if there was one.
#[derive(Debug, Default)]
pub(super) struct OfflineState {
    reason: OnceLock<String>,
}

impl OfflineState {
    pub(super) fn set(&self, reason: impl FnOnce() -> String) {
        self.reason.get_or_init(reason);
    }

    #[inline]
    pub(super) fn reason(&self) -> Option<&str> {
        self.reason.get().map(String::as_str)
    }
}
