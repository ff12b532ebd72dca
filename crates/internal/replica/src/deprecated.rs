//! Deprecated names of methods, kept for compatibility.

use std::sync::Arc;

use ottla_log::{CheckpointKind, CompactionThrottle, Compactor, Error};
use ottla_protocol::ErrorCode;
use ottla_replication::follower::OffsetQuery;
use ottla_replication::leader::{AlterPartitionResult, Proposal};

use crate::{
    CheckpointFiles, Cleaning, CleaningStep, FollowerRequest, Host, Replica, ReplicaOwner, Unopened,
};

impl Replica {
    /// Deprecated name of [`Self::next_request`].
    #[deprecated(note = "renamed to `next_request`")]
    pub fn question(&mut self, host: &impl Host) -> FollowerRequest {
        self.next_request(host)
    }

    /// Deprecated name of [`Self::handle_list_offsets_response`].
    #[deprecated(note = "renamed to `handle_list_offsets_response`")]
    pub fn offset_answered(
        &mut self,
        request: &OffsetQuery,
        response: Result<i64, ErrorCode>,
        host: &impl Host,
    ) {
        self.handle_list_offsets_response(request, response, host);
    }

    /// Deprecated name of [`Self::handle_alter_partition_response`].
    #[deprecated(note = "renamed to `handle_alter_partition_response`")]
    pub fn answered(&mut self, proposal: &Proposal, response: AlterPartitionResult, host: &impl Host) {
        self.handle_alter_partition_response(proposal, response, host);
    }
}

impl Cleaning {
    /// Deprecated name of [`Self::step`].
    #[deprecated(note = "renamed to `step`")]
    pub fn turn(
        &mut self,
        owner: &mut impl ReplicaOwner,
        compactor: &mut Compactor,
        pace: CompactionThrottle<'_>,
    ) -> Result<CleaningStep, Error> {
        self.step(owner, compactor, pace)
    }
}

impl CheckpointFiles {
    /// Deprecated name of [`Self::offset`].
    #[deprecated(note = "renamed to `offset`")]
    #[must_use]
    pub fn says(&self, kind: CheckpointKind, topic: &str, index: i32) -> Option<i64> {
        self.offset(kind, topic, index)
    }

    /// Deprecated name of [`Self::truncations`].
    #[deprecated(note = "renamed to `truncations`")]
    #[must_use]
    pub fn cuts(&self) -> u64 {
        self.truncations()
    }
}

impl Unopened {
    /// Deprecated name of [`Self::mark_renamed`].
    #[deprecated(note = "renamed to `mark_renamed`")]
    pub fn put_aside(&mut self, topic: &Arc<str>, index: i32) {
        self.mark_renamed(topic, index);
    }
}
