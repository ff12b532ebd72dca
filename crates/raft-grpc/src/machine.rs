//! The trait that an application implements.

use std::io::{self, Read, Write};

/// The replicated state. Every member has a copy and applies the same commands in the same order.
///
/// `apply` must be deterministic: it must not read a clock, random numbers or any other outside input. The
/// proposer puts such values into the command.
///
/// `apply`, `snapshot` and `restore` are called one at a time on a dedicated thread and may block. Reads wait
/// while `apply` or `restore` runs. At each start, the member restores its latest snapshot, if it has one,
/// and applies the committed commands after it, so the state needs no storage of its own.
pub trait StateMachine: Send + Sync + 'static {
    /// Applies a committed command. The return value goes to the proposer.
    ///
    /// If it panics, the proposer gets [`crate::Error::Panicked`] and the next command is applied. Changes
    /// made before the panic remain, identically on every member.
    fn apply(&mut self, command: &[u8]) -> Vec<u8>;

    /// Writes the whole state. Commands are not applied in the meantime, but reads and replication continue.
    ///
    /// # Errors
    /// Any error from `into`. The log is then kept until a later snapshot succeeds.
    fn snapshot(&self, into: &mut dyn Write) -> io::Result<()>;

    /// Replaces the whole state with one that [`Self::snapshot`] wrote, on this or another member.
    ///
    /// # Errors
    /// Any error from `from`, or invalid data. The member then stops, because its state is unknown.
    fn restore(&mut self, from: &mut dyn Read) -> io::Result<()>;

    /// Handles a query from [`crate::Client::query`] or another gRPC client. `None`, the default, gives
    /// [`crate::Error::NoQueries`]. It runs on a network thread and should not block. Code in the same
    /// process can use [`crate::Node::read`] instead.
    fn query(&self, query: &[u8]) -> Option<Vec<u8>> {
        let _ = query;
        None
    }
}
