//! The health of a cluster, for `ottla status`, `health`, `doctor` and the console.
//!
//! [`Survey::fetch`] queries the cluster once. Its [problems](Survey::problems) and its [verdict](Survey::health) need no I/O.

mod disk;
mod fetch;
mod min_isr;
mod problems;
pub mod reports;
mod survey;
mod tables;
#[cfg(test)]
mod tests;
mod tier;
mod tolerance;
mod view;

pub use disk::Disk;
pub use min_isr::{MinIsrCache, fetch_min_isr};
pub use ottla_status::problem::{ClusterProblem, ProblemDetails, ProblemSeverity, Unchecked};
pub use problems::Health;
pub use survey::{PartitionHealth, Survey, Voters};
pub use tables::Tables;
pub use view::{Broker, Member, Quorum, View};
