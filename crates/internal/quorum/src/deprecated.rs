//! Deprecated names of methods, kept for compatibility.

use crate::{Engine, Handle, Listener, PendingCommands, QuorumError, Replica, Time, Transport};

impl Handle {
    /// Deprecated name of [`Self::resume_delivery`].
    #[deprecated(note = "renamed to `resume_delivery`")]
    pub fn go_on(&self) {
        self.resume_delivery();
    }
}

impl<L: Listener, T: Transport> Engine<L, T> {
    /// Deprecated name of [`Self::poll`].
    #[deprecated(note = "renamed to `poll`")]
    pub fn turn(&mut self, now: Time, pending: PendingCommands) -> Result<(), QuorumError> {
        self.poll(now, pending)
    }

    /// Deprecated name of [`Self::is_stopped`].
    #[deprecated(note = "renamed to `is_stopped`")]
    pub fn is_over(&self) -> bool {
        self.is_stopped()
    }
}

impl<L: Listener, T: Transport> Replica<L, T> {
    /// Deprecated name of [`Self::process_effects`].
    #[deprecated(note = "renamed to `process_effects`")]
    pub fn settle(&mut self, now: Time) -> Result<(), QuorumError> {
        self.process_effects(now)
    }

    /// Deprecated name of [`Self::complete_proposals`].
    #[deprecated(note = "renamed to `complete_proposals`")]
    pub fn answer_proposals(&mut self) {
        self.complete_proposals();
    }
}
