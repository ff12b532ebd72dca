//! The decisions about commits. Nothing here does I/O or reads a clock.
//!
//! A table's *state* is one record of the state topic. It names the table's metadata file, and has its *cut*: the topic's records
//! that the table includes. Appending that record is the commit, so the files and the offsets change together, and the store
//! needs no conditional write.
//!
//! * [`Progress`] decides which batches go into the next commit, so that each is written once and transactions stay whole.
//! * [`Ledger`] is the content of one partition of the state topic.
//! * [`Tenure`] lets one writer at a time commit, and decides which files that writer may delete.

mod ledger;
mod progress;
mod tenure;

pub use ledger::{Gap, Kind, Ledger, Stored, TableState};
pub use progress::{Batch, Outcome, PartitionCut, Progress, Step};
pub use tenure::{Appended, Deposed, Tenure};
