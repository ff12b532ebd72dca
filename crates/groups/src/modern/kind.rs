//! What differs from one kind of group to another.

use std::collections::BTreeMap;
use std::fmt::Debug;

use ottla_protocol::wire::Message;

use super::change::{Current, Partitions};
use crate::api::Record;
use crate::record::ReplayError;

/// The value of a group's own record.
pub trait GroupMetadata: Message + Debug + Clone + PartialEq + Send + Sync + 'static {
    /// Its epoch.
    fn epoch(&self) -> i32;

    /// The hash of the topics that it reads.
    fn metadata_hash(&self) -> i64;

    /// The same group in another epoch, or with other topics.
    #[must_use]
    fn in_epoch(&self, epoch: i32, metadata_hash: i64) -> Self;
}

/// A kind of group. Its values have what only groups of that kind know.
pub trait Kind: Debug + Clone + PartialEq + Default + Send + Sync + 'static {
    /// Kafka's name of the type.
    const NAME: &'static str;
    /// The type of the record that has the epoch of the targets; those of the others are their messages' own.
    const TARGET_EPOCH: i16;
    /// Whether the topics that a group reads hang on its members.
    const IS_READ_FOR_MEMBERS: bool = true;
    /// Whether a group that everybody has left counts as assigned.
    const IS_ASSIGNED_WHEN_EMPTY: bool = false;

    /// The group's own record.
    type Metadata: GroupMetadata;
    /// What a member says of itself.
    type Member: Message + Debug + Clone + PartialEq + Send + Sync + 'static;
    /// What the partitions that members have belong to.
    type AssignmentKey: Ord + Debug + Clone + Send + Sync + 'static;
    /// The record of what a member is to have.
    type TargetValue: Message;
    /// The record of what it has.
    type CurrentValue: Message;
    /// What a record says that only groups of this kind have.
    type Own: Debug + Clone + PartialEq + Send + Sync + 'static;
    /// The answer to a heartbeat.
    type Response: Debug + Clone + PartialEq + Default + Send + 'static;
    /// What a step wants done outside of the group.
    type Errand: Debug + Clone + PartialEq + Default + Send + 'static;

    /// What a member is to have, as its record says.
    fn target_of(value: Self::TargetValue) -> Partitions<Self::AssignmentKey>;

    /// The record that says so.
    fn target_value(target: &Partitions<Self::AssignmentKey>) -> Self::TargetValue;

    /// What a member has, as its record says.
    fn current_of(value: Self::CurrentValue) -> Current<Self::AssignmentKey>;

    /// The record that says so.
    fn current_value(current: &Current<Self::AssignmentKey>) -> Self::CurrentValue;

    /// What a record of another type says; `None` if it is of no such group.
    ///
    /// # Errors
    /// Bytes that are no such record.
    fn own_of(record_type: i16, part: String, value: Option<&[u8]>)
    -> Result<Option<Self::Own>, ReplayError>;

    /// The record that says so.
    fn own_record(own: &Self::Own, group: &str) -> Record;

    /// Makes it true. Gives what takes it back.
    fn apply(&mut self, own: Self::Own) -> Self::Own;

    /// Tombstones of its own: those that stand in front of the group's, and those behind it.
    fn tombstones(&self) -> [Vec<Self::Own>; 2];

    /// The topics whose number of partitions matters to the group, existing or not; some may come twice.
    fn topic_names<'a>(
        &'a self,
        members: &'a BTreeMap<String, Self::Member>,
    ) -> impl Iterator<Item = &'a str>;

    /// Whether members read a topic: its offsets are kept then.
    fn reads(&self, members: &BTreeMap<String, Self::Member>, topic: &str) -> bool {
        self.topic_names(members).any(|name| name == topic)
    }

    /// Kafka's name of the state of a group with members, where it does not go by epochs.
    fn state(&self, _metadata: &Self::Metadata) -> Option<&'static str> {
        None
    }

    /// A member says something else of itself than before, is new, or is gone.
    fn member_changed(&mut self, _id: &str, _old: Option<&Self::Member>, _new: Option<&Self::Member>) {}

    /// A member has something else than before.
    fn current_changed(
        &mut self,
        _id: &str,
        _old: Option<&Current<Self::AssignmentKey>>,
        _new: Option<&Current<Self::AssignmentKey>>,
    ) {
    }

    /// What the next record of the group's epoch makes superfluous.
    fn outdated(&self) -> Option<Self::Own> {
        None
    }

    /// What nobody needs any more, now that members have changed.
    fn unused(&self, _members: &BTreeMap<String, Self::Member>) -> Vec<Self::Own> {
        Vec::new()
    }

    /// Forgets what no record says.
    fn forget_unlogged(&mut self) {}

    /// Forgets as much of that as may have come of a step that was taken back.
    fn step_taken_back(&mut self) {
        self.forget_unlogged();
    }

    /// What is noted with a partition that is given in this epoch, as far as records have room for it.
    fn given_in(_place: &Self::AssignmentKey, epoch: i32) -> i32 {
        epoch
    }

    /// How long a member may take to give partitions up.
    fn rebalance_timeout_ms(_member: &Self::Member) -> i32 {
        0
    }

    /// Whether a member keeps its place over restarts (KIP-345).
    fn is_static(_member: &Self::Member) -> bool {
        false
    }

    /// The time until the next heartbeat, as an answer tells it.
    fn heartbeat_interval_ms(response: &mut Self::Response) -> &mut i32;

    /// Whether topics are being made ready for the group, so that members have more to do soon. `None`: something is wrong with them,
    /// and nobody is at work on that.
    fn prepares(&self) -> Option<bool> {
        Some(false)
    }

    /// How long a member that speaks the classic protocol may be silent; `None` for others.
    fn classic_session_ms(_member: &Self::Member) -> Option<i32> {
        None
    }
}
