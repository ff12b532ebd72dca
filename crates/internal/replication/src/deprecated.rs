//! Deprecated names of methods, kept for compatibility.

use ottla_base::ids::Offset;

use crate::follower::{OffsetQuery, OffsetsError, Step};
use crate::leader::{AlterPartitionResult, Progress, Proposal};
use crate::{Brokers, Follower, Leader};

impl Leader {
    /// Deprecated name of [`Self::handle_alter_partition_response`].
    #[deprecated(note = "renamed to `handle_alter_partition_response`")]
    pub fn answered(
        &mut self,
        proposal: &Proposal,
        response: AlterPartitionResult,
        brokers: &impl Brokers,
        now_ms: i64,
    ) -> Progress {
        self.handle_alter_partition_response(proposal, response, brokers, now_ms)
    }
}

impl Follower {
    /// Deprecated name of [`Self::handle_list_offsets_response`].
    #[deprecated(note = "renamed to `handle_list_offsets_response`")]
    pub fn offset_answered(
        &mut self,
        request: &OffsetQuery,
        response: Result<Offset, OffsetsError>,
        now_ms: i64,
    ) -> Step {
        self.handle_list_offsets_response(request, response, now_ms)
    }

    /// Deprecated name of [`Self::retry_append_later`].
    #[deprecated(note = "renamed to `retry_append_later`")]
    pub fn had_no_room(&mut self, now_ms: i64) {
        self.retry_append_later(now_ms);
    }
}
