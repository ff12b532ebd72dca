//! Turns lag in records into lag in seconds, with the user's samples of when records were appended.

use std::sync::Arc;

use ottla_admin::{GroupOffsets, Offsets};
use ottla_client::TopicPartition;

use crate::api::Call;
use crate::offset_metrics::{OffsetSnapshot, Stall};

/// The latest samples, if there are any yet.
pub(super) struct RecordAges(Option<Arc<OffsetSnapshot>>);

impl RecordAges {
    pub(super) async fn of(call: &Call) -> RecordAges {
        RecordAges(call.caller.lag_sampler.recent().await)
    }

    /// Returns the partitions in which a group has made no progress lately.
    pub(super) fn stalls(&self, group: &str) -> Vec<Stall<'_>> {
        let groups = self.0.iter().flat_map(|snapshot| snapshot.stalled_groups());
        groups.filter(|(id, _)| *id == group).flat_map(|(_, stalls)| stalls).collect()
    }

    /// Returns the age in seconds of a partition's oldest unconsumed record.
    pub(super) fn of_partition(
        &self,
        at: &TopicPartition,
        progress: &GroupOffsets,
        ends: &Offsets,
    ) -> Option<i64> {
        match progress.lag(at, ends.get(at))? {
            0 => Some(0),
            // A share group's records are taken to be completed in order.
            lag => Some(self.0.as_ref()?.age_ms(at, ends.get(at)? - lag)? / 1_000),
        }
    }

    /// Returns the largest age. A group with lag whose age is not known yet does not get 0.
    pub(super) fn of_group(&self, progress: &GroupOffsets, ends: &Offsets) -> Option<i64> {
        let ages = progress.partitions().map(|at| self.of_partition(at, progress, ends));
        let (oldest, is_complete) =
            ages.fold((None, true), |(oldest, all), age| (age.max(oldest), all && age.is_some()));
        oldest.filter(|oldest| is_complete || *oldest > 0)
    }
}
