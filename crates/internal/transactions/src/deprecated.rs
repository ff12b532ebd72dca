//! Deprecated aliases that keep released names compiling.

pub(crate) mod driver;

use ottla_protocol::error_code::ErrorCode;
use ottla_records::ids::ProducerId;

use crate::{Producer, Request, Shard, Support, TopicPartition, marker_error};

/// Deprecated name of [`PartitionLeader`](crate::PartitionLeader).
#[deprecated(note = "renamed to `PartitionLeader`")]
pub use crate::PartitionLeader as LedBy;

/// Deprecated name of [`marker_error`].
#[deprecated(note = "renamed to `marker_error`")]
pub fn told_of_marker(error: ErrorCode) -> ErrorCode {
    marker_error(error)
}

impl Shard {
    /// Deprecated name of [`Self::set_coordinator_epoch`].
    #[deprecated(note = "renamed to `set_coordinator_epoch`")]
    pub fn lead_on(&mut self, coordinator_epoch: i32) {
        self.set_coordinator_epoch(coordinator_epoch);
    }

    /// Deprecated name of [`Self::add_producer_id`].
    #[deprecated(note = "renamed to `add_producer_id`")]
    pub fn stock(&mut self, producer_id: ProducerId) {
        self.add_producer_id(producer_id);
    }
}

impl Support {
    /// Deprecated name of [`Self::verification_request`].
    #[deprecated(note = "renamed to `verification_request`")]
    pub fn question(self, producer: Producer, partitions: Vec<TopicPartition>) -> Request {
        self.verification_request(producer, partitions)
    }

    /// Deprecated name of [`Self::client_error`].
    #[deprecated(note = "renamed to `client_error`")]
    pub fn told(self, error: ErrorCode) -> ErrorCode {
        self.client_error(error)
    }

    /// Deprecated name of [`Self::produce_error`].
    #[deprecated(note = "renamed to `produce_error`")]
    pub fn told_to_producer(self, error: ErrorCode) -> ErrorCode {
        self.produce_error(error)
    }

    /// Deprecated name of [`Self::txn_offset_commit_error`].
    #[deprecated(note = "renamed to `txn_offset_commit_error`")]
    pub fn told_to_committer(self, error: ErrorCode) -> ErrorCode {
        self.txn_offset_commit_error(error)
    }
}
