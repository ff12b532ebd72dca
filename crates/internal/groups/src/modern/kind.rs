//! The [`Kind`] trait, which defines the differences between group types.

use std::collections::BTreeMap;
use std::fmt::Debug;

use ottla_protocol::wire::Message;

use super::change::{Current, Partitions};
use crate::api::Record;
use crate::record::ReplayError;

/// The value of a group's metadata record.
pub trait GroupMetadata: Message + Debug + Clone + PartialEq + Send + Sync + 'static {
    /// Returns the group epoch.
    fn epoch(&self) -> i32;

    /// Returns the metadata hash of the subscribed topics.
    fn metadata_hash(&self) -> i64;

    /// Returns a copy with the given epoch and metadata hash.
    #[must_use]
    fn in_epoch(&self, epoch: i32, metadata_hash: i64) -> Self;
}

/// A group type. A value of the implementing type holds a group's type-specific state.
pub trait Kind: Debug + Clone + PartialEq + Default + Send + Sync + 'static {
    /// Kafka's name of the type.
    const NAME: &'static str;
    /// The record type of the target assignment metadata. The other record types come from their messages.
    const TARGET_EPOCH: i16;
    /// Whether the group's topics depend on its members' subscriptions.
    const IS_READ_FOR_MEMBERS: bool = true;
    /// Whether the assignment epoch advances to the group epoch when the last member leaves.
    const IS_ASSIGNED_WHEN_EMPTY: bool = false;

    /// The group metadata record.
    type Metadata: GroupMetadata;
    /// The member metadata record.
    type Member: Message + Debug + Clone + PartialEq + Send + Sync + 'static;
    /// The key that partitions are grouped by: a topic id or a subtopology.
    type AssignmentKey: Ord + Debug + Clone + Send + Sync + 'static;
    /// The record of a member's target assignment.
    type TargetValue: Message;
    /// The record of a member's current assignment.
    type CurrentValue: Message;
    /// The change made by a type-specific record.
    type Own: Debug + Clone + PartialEq + Send + Sync + 'static;
    /// The heartbeat response.
    type Response: Debug + Clone + PartialEq + Default + Send + 'static;
    /// Follow-up work that a step requires outside the group.
    type Task: Debug + Clone + PartialEq + Default + Send + 'static;

    /// Converts a record to a target assignment.
    fn target_of(value: Self::TargetValue) -> Partitions<Self::AssignmentKey>;

    /// Converts a target assignment to a record.
    fn target_value(target: &Partitions<Self::AssignmentKey>) -> Self::TargetValue;

    /// Converts a record to a current assignment.
    fn current_of(value: Self::CurrentValue) -> Current<Self::AssignmentKey>;

    /// Converts a current assignment to a record.
    fn current_value(current: &Current<Self::AssignmentKey>) -> Self::CurrentValue;

    /// Parses a type-specific record. Returns `None` if it does not belong to this group type.
    ///
    /// # Errors
    /// Fails if the value is malformed.
    fn own_of(record_type: i16, part: String, value: Option<&[u8]>)
    -> Result<Option<Self::Own>, ReplayError>;

    /// Encodes a type-specific change as a record.
    fn own_record(own: &Self::Own, group: &str) -> Record;

    /// Applies a type-specific change and returns the change that undoes it.
    fn apply(&mut self, own: Self::Own) -> Self::Own;

    /// Returns the type-specific tombstones to write before and after the group's tombstone.
    fn tombstones(&self) -> [Vec<Self::Own>; 2];

    /// Returns the topics whose partition counts affect the group. They may not exist, and may repeat.
    fn topic_names<'a>(
        &'a self,
        members: &'a BTreeMap<String, Self::Member>,
    ) -> impl Iterator<Item = &'a str>;

    /// Returns whether the group consumes `topic`, which protects its offsets from expiry and deletion.
    fn reads(&self, members: &BTreeMap<String, Self::Member>, topic: &str) -> bool {
        self.topic_names(members).any(|name| name == topic)
    }

    /// Returns Kafka's name for the state of a non-empty group, if it does not follow from the epochs.
    fn state(&self, _metadata: &Self::Metadata) -> Option<&'static str> {
        None
    }

    /// Called when a member is added, updated or removed.
    fn member_changed(&mut self, _id: &str, _old: Option<&Self::Member>, _new: Option<&Self::Member>) {}

    /// Called when a member's current assignment changes.
    fn current_changed(
        &mut self,
        _id: &str,
        _old: Option<&Current<Self::AssignmentKey>>,
        _new: Option<&Current<Self::AssignmentKey>>,
    ) {
    }

    /// Returns the tombstone of an obsolete record, to write with the next group epoch.
    fn outdated(&self) -> Option<Self::Own> {
        None
    }

    /// Returns tombstones for the state that no member needs any more.
    fn unused(&self, _members: &BTreeMap<String, Self::Member>) -> Vec<Self::Own> {
        Vec::new()
    }

    /// Clears the state that is not persisted.
    fn forget_unlogged(&mut self) {}

    /// Clears the non-persistent state that a rolled-back step may have changed.
    fn step_taken_back(&mut self) {
        self.forget_unlogged();
    }

    /// Returns the assignment epoch to keep for a partition assigned in `epoch`, as far as the record can
    /// store one.
    fn given_in(_place: &Self::AssignmentKey, epoch: i32) -> i32 {
        epoch
    }

    /// Returns how long a member may take to revoke partitions.
    fn rebalance_timeout_ms(_member: &Self::Member) -> i32 {
        0
    }

    /// Returns whether a member is static (KIP-345).
    fn is_static(_member: &Self::Member) -> bool {
        false
    }

    /// Returns the heartbeat interval field of a response.
    fn heartbeat_interval_ms(response: &mut Self::Response) -> &mut i32;

    /// Returns whether topics are being prepared for the group, so that an assignment will follow soon.
    /// `None` means that the topics have a problem that is not being fixed.
    fn prepares(&self) -> Option<bool> {
        Some(false)
    }

    /// Returns the session timeout of a classic-protocol member, or `None` for other members.
    fn classic_session_ms(_member: &Self::Member) -> Option<i32> {
        None
    }
}
