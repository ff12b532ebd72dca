#![doc = include_str!("../README.md")]

mod backup;
mod coverage;
mod error;
mod format;
mod history;
mod prune;
mod restore;
mod run;
mod task;
#[cfg(test)]
mod tests;
mod verify;
mod walk;

pub use backup::{Backup, Listing, RestorePoint};
pub use error::{Error, ErrorKind, Result};
pub use format::frame::Key;
#[doc(hidden)]
pub use format::fuzz::fuzz;
pub use format::manifest::Gap;
pub use history::{Ending, LeftOut, OldHistory, describe_histories};
pub use prune::{PruneOptions, Pruned};
pub use restore::{Plan, PlannedTopic, Progress, Restore, RestoreOptions, Restored};
pub use run::monitor::Monitor;
pub use run::{RunOptions, run};
pub use verify::Verified;

/// Formats milliseconds since the Unix epoch as RFC 3339 does, in UTC.
pub fn format_time(ms: i64) -> String {
    match time::OffsetDateTime::from_unix_timestamp(ms.div_euclid(1000)) {
        Ok(at) => {
            let (hour, minute, second) = at.to_hms();
            format!("{}T{hour:02}:{minute:02}:{second:02}.{:03}Z", at.date(), ms.rem_euclid(1000))
        }
        Err(_) => format!("{ms} ms"),
    }
}
