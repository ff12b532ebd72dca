//! Converts between records and [`Change`]s: five record types common to all group types, plus type-specific
//! ones.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::coordinator_records::consumer_group_target_assignment_metadata_value::ConsumerGroupTargetAssignmentMetadataValue;
use ottla_protocol::wire::Message;
use uuid::Uuid;

use super::kind::Kind;
use crate::api::Record;
use crate::record::{Parsed, ReplayError, of_group, parse, read_optional};

/// Partitions by topic id, or tasks by subtopology. No entry is empty.
pub type Partitions<P = Uuid> = BTreeMap<P, BTreeSet<i32>>;
/// A member's partitions, each with the member epoch in which it was assigned.
pub type PartitionEpochs<P = Uuid> = BTreeMap<P, BTreeMap<i32, i32>>;
/// The epoch and timestamp of the target assignment. All group types use the same format.
pub type TargetEpoch = ConsumerGroupTargetAssignmentMetadataValue;

/// A member's reconciliation state (Kafka's `MemberState`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum MemberState {
    /// The member has its target assignment.
    #[default]
    Stable,
    /// The member must revoke partitions and has not acknowledged that yet.
    UnrevokedPartitions,
    /// The member is waiting for partitions that other members have not revoked yet.
    UnreleasedPartitions,
    /// A state written by a newer release.
    Unknown,
}

impl MemberState {
    /// Decodes a state from a record in which the codes start at `first`.
    pub(crate) fn of(code: i8, first: i8) -> MemberState {
        match i16::from(code) - i16::from(first) {
            0 => MemberState::Stable,
            1 => MemberState::UnrevokedPartitions,
            2 => MemberState::UnreleasedPartitions,
            _ => MemberState::Unknown,
        }
    }

    pub(crate) fn code(self, first: i8) -> i8 {
        match self {
            MemberState::Stable => first,
            MemberState::UnrevokedPartitions => first + 1,
            MemberState::UnreleasedPartitions => first + 2,
            MemberState::Unknown => 127,
        }
    }
}

/// A member's current assignment and reconciliation state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Current<P: Ord = Uuid> {
    /// The member epoch: that of the target assignment it has reached, 0 when joining, or -2 for a static
    /// member that has left temporarily.
    pub epoch: i32,
    /// The previous member epoch, which the member may still send if a response was lost.
    pub previous_epoch: i32,
    /// The reconciliation state.
    pub state: MemberState,
    /// The assigned partitions.
    pub assigned: PartitionEpochs<P>,
    /// The partitions pending revocation.
    pub revoking: PartitionEpochs<P>,
}

impl<P: Ord> Default for Current<P> {
    fn default() -> Current<P> {
        Current {
            epoch: 0,
            previous_epoch: 0,
            state: MemberState::Stable,
            assigned: PartitionEpochs::new(),
            revoking: PartitionEpochs::new(),
        }
    }
}

/// The change that one record makes to a group; `None` is a tombstone. All persistent group state is built
/// from these.
#[derive(Debug, Clone, PartialEq)]
pub enum Change<K: Kind> {
    /// The group metadata: the group epoch and the hash of the subscribed topics.
    Group(Option<K::Metadata>),
    /// A member's metadata.
    Member(String, Option<K::Member>),
    /// The epoch and timestamp of the target assignment.
    TargetEpoch(Option<TargetEpoch>),
    /// A member's target assignment.
    Target(String, Option<Partitions<K::AssignmentKey>>),
    /// A member's current assignment.
    Current(String, Option<Current<K::AssignmentKey>>),
    /// A record specific to this group type.
    Own(K::Own),
}

impl<K: Kind> Change<K> {
    /// Parses a record into its group id and change. Returns `None` if it does not belong to this group type.
    ///
    /// # Errors
    /// Fails if the key or value is malformed.
    pub fn parse(bytes: &[u8], value: Option<&[u8]>) -> Result<Option<(String, Change<K>)>, ReplayError> {
        let Parsed::Other { record_type, group, part } = parse(bytes, value)? else { return Ok(None) };
        let part = part.unwrap_or_default();
        let change = if record_type == K::Metadata::KEY {
            Change::Group(read_optional(record_type, value)?)
        } else if record_type == K::Member::KEY {
            Change::Member(part, read_optional(record_type, value)?)
        } else if record_type == K::TARGET_EPOCH {
            Change::TargetEpoch(read_optional(record_type, value)?)
        } else if record_type == K::TargetValue::KEY {
            Change::Target(part, read_optional(record_type, value)?.map(K::target_of))
        } else if record_type == K::CurrentValue::KEY {
            Change::Current(part, read_optional(record_type, value)?.map(K::current_of))
        } else {
            match K::own_of(record_type, part, value)? {
                Some(own) => Change::Own(own),
                None => return Ok(None),
            }
        };
        Ok(Some((group, change)))
    }

    /// Encodes the change as a record of `group`.
    pub fn record(&self, group: &str) -> Record {
        match self {
            Change::Group(metadata) => of_group(K::Metadata::KEY, group, None, metadata.as_ref()),
            Change::Member(member, member_metadata) => {
                of_group(K::Member::KEY, group, Some(member), member_metadata.as_ref())
            }
            Change::TargetEpoch(targets) => of_group(K::TARGET_EPOCH, group, None, targets.as_ref()),
            Change::Target(member, target) => {
                let value = target.as_ref().map(K::target_value);
                of_group(K::TargetValue::KEY, group, Some(member), value.as_ref())
            }
            Change::Current(member, current) => {
                let value = current.as_ref().map(K::current_value);
                of_group(K::CurrentValue::KEY, group, Some(member), value.as_ref())
            }
            Change::Own(own) => K::own_record(own, group),
        }
    }
}

/// Collects partitions from a message, dropping empty entries.
pub(crate) fn collected<P: Ord>(listed: impl IntoIterator<Item = (P, Vec<i32>)>) -> Partitions<P> {
    let mut all = Partitions::new();
    for (place, partitions) in listed.into_iter().filter(|(_, partitions)| !partitions.is_empty()) {
        all.entry(place).or_default().extend(partitions);
    }
    all
}

/// Lists partitions for a message.
pub(crate) fn listed<P: Clone>(all: &Partitions<P>) -> impl Iterator<Item = (P, Vec<i32>)> {
    all.iter().map(|(place, partitions)| (place.clone(), partitions.iter().copied().collect()))
}

/// Returns the partitions without their assignment epochs.
pub(crate) fn plain<P: Ord + Clone>(held: &PartitionEpochs<P>) -> Partitions<P> {
    held.iter().map(|(place, partitions)| (place.clone(), partitions.keys().copied().collect())).collect()
}

/// Returns whether `partitions` is a subset of `held`.
pub(crate) fn is_part<P: Ord>(partitions: &Partitions<P>, held: &PartitionEpochs<P>) -> bool {
    partitions.iter().all(|(place, partitions)| {
        let has = held.get(place);
        partitions.iter().all(|partition| has.is_some_and(|has| has.contains_key(partition)))
    })
}
