//! Everything that a failback needs from outside: requests to its two clusters, files, the clock and the operator's terminal.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;

use bytes::Bytes;
use uuid::Uuid;

use super::{Cleanup, Tail};
use crate::command::{Report, Request};
use crate::mirror::{Group, Offsets, Refusal, Reports, Topics};
use crate::{PartitionId, TopicChange};

/// One of the two clusters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// The mirror's former source, which the failback changes.
    Old,
    /// The cluster that has taken over, which it only reads.
    Primary,
}

/// What a ListOffsets request looks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetQuery {
    /// The log start offset.
    Start,
    /// The last stable offset.
    Stable,
    /// The first record with at least this timestamp, or -1 if there is none.
    Since(i64),
}

/// The effects of a failback. A method without a [`Side`] concerns the old source, unless it says otherwise. A request is repeated
/// for a while if it fails, and may have taken effect although it returns an error.
#[expect(
    async_fn_in_trait,
    reason = "the simulator's futures are not Send, and those of ottla-admin are known to be"
)]
pub trait Clusters {
    type Error: From<Refusal>;

    /// Returns a time that only rises, for deadlines.
    fn now_ms(&self) -> i64;
    /// Returns the milliseconds since the Unix epoch.
    fn wall_ms(&self) -> i64;
    /// Waits for a moment before a request is repeated.
    async fn pause(&mut self);
    /// Shows a sentence to the operator.
    fn report(&mut self, step: &str);
    /// Shows from time to time that a long step has this many offsets to go.
    fn report_rest(&mut self, step: &str, offsets: i64);

    async fn topics(&mut self, side: Side) -> Result<Topics, Self::Error>;
    /// Reads the effective settings of every one of the topics, or fails.
    async fn cleanups(
        &mut self,
        side: Side,
        names: Vec<String>,
    ) -> Result<BTreeMap<String, Cleanup>, Self::Error>;
    async fn change_topic(&mut self, name: &str, change: &TopicChange) -> Result<(), Self::Error>;
    /// Succeeds if the topic is gone already.
    async fn delete_topic(&mut self, topic_id: Uuid) -> Result<(), Self::Error>;

    async fn ask_leaders(
        &mut self,
        side: Side,
        requests: Vec<(PartitionId, Request)>,
    ) -> Result<Reports, Self::Error>;
    /// Fails unless every replica responds.
    async fn ask_replicas(
        &mut self,
        requests: Vec<(PartitionId, Request)>,
    ) -> Result<BTreeMap<PartitionId, Vec<Report>>, Self::Error>;
    async fn list_offsets(
        &mut self,
        side: Side,
        queries: Vec<(PartitionId, OffsetQuery)>,
    ) -> Result<Offsets, Self::Error>;
    /// Returns the highest leader epoch up to the given one that each log has, and its end. Omits the logs that cannot tell.
    async fn epoch_ends(
        &mut self,
        side: Side,
        epochs: &BTreeMap<PartitionId, i32>,
    ) -> Result<BTreeMap<PartitionId, (i32, i64)>, Self::Error>;
    /// Returns the new primary's aborted transactions that began before `offset` and ended at or after it: the first offset, by
    /// producer ID.
    async fn aborted_across(
        &mut self,
        id: &PartitionId,
        topic_id: Uuid,
        offset: i64,
    ) -> Result<BTreeMap<i64, i64>, Self::Error>;
    /// Returns at least one whole batch from `offset` on, from tiered storage if that has it, and their end.
    async fn fetch_uploaded(
        &mut self,
        id: &PartitionId,
        topic_id: Uuid,
        offset: i64,
    ) -> Result<(Bytes, i64), Self::Error>;
    /// Returns false if the offsets have a record, or cannot be read.
    async fn has_only_markers(&mut self, id: &PartitionId, topic_id: Uuid, offsets: Range<i64>) -> bool;

    /// Returns all groups, or fails.
    async fn groups(&mut self) -> Result<Vec<Group>, Self::Error>;
    async fn commit(&mut self, groups: &[Group]) -> Result<(), Self::Error>;

    /// Writes the batches that the tail [has](Tail::has) to durable files, and returns those.
    async fn save(
        &mut self,
        id: &PartitionId,
        topic_id: Uuid,
        tail: &Tail,
    ) -> Result<Vec<PathBuf>, Self::Error>;
    /// Creates the reverse mirror paused. If it exists already, pauses it if topics remain to be cut.
    async fn hold_mirror(&mut self, has_topics: bool) -> Result<(), Self::Error>;
    /// Records durably that these topics are about to be deleted, and the groups' offsets in them.
    async fn record_deletions(&mut self, names: Vec<&str>, groups: &[Group]) -> Result<(), Self::Error>;
    /// Resumes the reverse mirror, and commits the recorded offsets once it has created their topics.
    async fn start_mirror(&mut self) -> Result<(), Self::Error>;
}
