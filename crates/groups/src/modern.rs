//! What groups have in common whose coordinator says who does what: consumer groups (KIP-848), share groups (KIP-932) and streams
//! groups (KIP-1071).
//!
//! A [`ModernGroup`] is a value that changes by [`Change`]s alone, one for each of its records: what is read from the log, what is
//! decided, and what takes a refused decision back go the same way. Topics, time and the log are the caller's. What only one kind of
//! group has, its [`Kind`] says.
//!
//! ```text
//! apply          a record of the log
//! expel          a member was silent, or kept what it had to give up
//! take_back      the log refused a step
//! ```

mod assignment;
mod change;
mod commit;
mod group;
mod instance;
mod kind;
mod reconcile;
mod request;
mod step;
mod topics;

pub use assignment::OFFLOAD_FROM;
pub(crate) use assignment::{Assignment, Targets, Ticket};
pub use change::{Change, Current, Held, MemberState, Partitions, TargetEpoch};
pub(crate) use change::{collected, is_part, listed, plain};
pub(crate) use commit::Committer;
pub use group::ModernGroup;
pub(crate) use instance::PAUSED;
pub use kind::{GroupMetadata, Kind};
pub(crate) use reconcile::{Aim, Lost};
pub(crate) use request::{LEAVING, is_blank, refuse};
pub use request::{Refused, Sender};
pub use step::{RebalanceTimer, Step};
pub(crate) use step::{Taken, is_within};
pub use topics::{Topic, Topics, topic_hash};
