//! What a reader knows about the transaction of a record.

use serde::Serialize;

/// The outcome of the transaction that wrote a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum TransactionOutcome {
    /// The transaction was committed.
    Committed,
    /// The transaction was aborted.
    Aborted,
    /// Neither committed nor aborted yet.
    Open,
    /// The record is after the last stable offset, and no marker follows it closely. It may be open or aborted.
    Unstable,
}
