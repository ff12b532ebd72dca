#![doc = include_str!("../README.md")]

mod ledger;
mod progress;
mod tenure;

pub use ledger::{Gap, Kind, Ledger, Stored, TableState};
pub use progress::{Batch, Outcome, PartitionCut, Progress, Step};
pub use tenure::{Appended, Deposed, Tenure};
