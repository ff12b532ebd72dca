//! Deprecated names of methods, kept for compatibility.

use crate::{Backlog, DecisionContext, QuorumController};

impl Backlog {
    /// Deprecated name of [`Self::on_capacity`].
    #[deprecated(note = "renamed to `on_capacity`")]
    pub fn on_room(&self, wake: impl Fn() + Send + Sync + 'static) {
        self.on_capacity(wake);
    }
}

impl<A> QuorumController<A> {
    /// Deprecated name of [`Self::begin_decision`].
    #[deprecated(note = "renamed to `begin_decision`")]
    pub fn turn(&mut self, now_ms: i64) -> Option<DecisionContext<'_>> {
        self.begin_decision(now_ms)
    }

    /// Deprecated name of [`Self::append_failed`].
    #[deprecated(note = "renamed to `append_failed`")]
    pub fn refused(&mut self, epoch: i32, reason: &dyn std::fmt::Display) {
        self.append_failed(epoch, reason);
    }
}
