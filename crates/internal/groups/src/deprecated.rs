//! Deprecated aliases that keep released names compiling.

pub(crate) mod driver;

use crate::consumer::{Assignor, ConsumerConfig};
use crate::modern::{Change, Kind, ModernGroup, PartitionEpochs, RequestError, Step, Topics};
use crate::share::PartitionsToInitialize;
use crate::streams::AssignedSubtopology;

/// Deprecated name of [`BackgroundTask`](crate::BackgroundTask).
#[deprecated(note = "renamed to `BackgroundTask`")]
pub use crate::BackgroundTask as Errand;

/// Deprecated name of [`RequestError`].
#[deprecated(note = "renamed to `RequestError`")]
pub type Refused = RequestError;

/// Deprecated name of [`PartitionEpochs`].
#[deprecated(note = "renamed to `PartitionEpochs`")]
pub type Held<P = uuid::Uuid> = PartitionEpochs<P>;

/// Deprecated name of [`PartitionsToInitialize`].
#[deprecated(note = "renamed to `PartitionsToInitialize`")]
pub type Begin = PartitionsToInitialize;

/// Deprecated name of [`AssignedSubtopology`].
#[deprecated(note = "renamed to `AssignedSubtopology`")]
pub type Place = AssignedSubtopology;

impl<K: Kind> ModernGroup<K> {
    /// Deprecated name of [`Self::roll_back`].
    #[deprecated(note = "renamed to `roll_back`")]
    pub fn take_back(&mut self, undo: Vec<Change<K>>) {
        self.roll_back(undo);
    }

    /// Deprecated name of [`Self::remove_member`].
    #[deprecated(note = "renamed to `remove_member`")]
    pub fn expel(&mut self, member: &str, topics: &dyn Topics) -> Option<Step<K>> {
        self.remove_member(member, topics)
    }
}

impl ConsumerConfig {
    /// Deprecated name of [`Self::default_assignor`].
    #[deprecated(note = "renamed to `default_assignor`")]
    pub fn usual_assignor(&self) -> Assignor {
        self.default_assignor()
    }
}
