//! Static membership (KIP-345): a member keeps its assignment while it is away and rejoins with a new member
//! id.

use ottla_protocol::error_code::ErrorCode;

use super::change::{Change, Current, PartitionEpochs};
use super::group::ModernGroup;
use super::kind::Kind;
use super::request::{RequestError, reject};
use super::step::StepBuilder;

/// The epoch of a static member that has left temporarily (Kafka's `LEAVE_GROUP_STATIC_MEMBER_EPOCH`).
pub(crate) const LEAVE_GROUP_STATIC_MEMBER_EPOCH: i32 = -2;

impl<K: Kind> ModernGroup<K> {
    /// Checks that `member` may join with an instance id owned by `holder`: either they are the same, or
    /// `holder` has left temporarily. In the second case, returns `holder` as the member to replace.
    pub(crate) fn check_released(
        &self,
        holder: &str,
        member: &str,
        instance: &str,
    ) -> Result<Option<String>, RequestError> {
        if self.currents.get(holder).is_some_and(|current| current.epoch == LEAVE_GROUP_STATIC_MEMBER_EPOCH) {
            return Ok(Some(holder.to_owned()));
        }
        if holder == member {
            return Ok(None);
        }
        reject(
            ErrorCode::UnreleasedInstanceId,
            format!(
                "Static member {member} with instance id {instance} cannot join the group because the instance id is owned by {holder} member."
            ),
        )
    }

    /// Checks that `member` still owns the instance id.
    pub(crate) fn check_holder(
        &self,
        holder: Option<&str>,
        member: &str,
        instance: &str,
    ) -> Result<(), RequestError> {
        match holder {
            None => reject(ErrorCode::UnknownMemberId, format!("Instance id {instance} is unknown.")),
            Some(holder) if holder != member => reject(
                ErrorCode::FencedInstanceId,
                format!("Static member {member} with instance id {instance} was fenced by member {holder}."),
            ),
            Some(_) => Ok(()),
        }
    }
}

impl<K: Kind> StepBuilder<'_, K> {
    /// Moves a static member's state and assignment to its new member id.
    pub(crate) fn replace(&mut self, old: &str, new: &str) {
        let member = self.group.members.get(old).cloned();
        let target = self.group.targets.get(old).cloned().unwrap_or_default();
        let current = self.group.currents.get(old).cloned().unwrap_or_default();
        self.remove(old);
        self.write(Change::Member(new.to_owned(), member));
        self.write(Change::Target(new.to_owned(), Some(target)));
        let current = Current { epoch: 0, previous_epoch: 0, ..current };
        self.write(Change::Current(new.to_owned(), Some(current)));
    }

    /// Marks a static member as having left temporarily.
    pub(crate) fn pause(&mut self, member: &str) {
        let mut paused = self.group.currents.get(member).cloned().unwrap_or_default();
        (paused.epoch, paused.revoking) = (LEAVE_GROUP_STATIC_MEMBER_EPOCH, PartitionEpochs::new());
        let assigned = paused.assigned.values_mut().flat_map(|partitions| partitions.values_mut());
        assigned.for_each(|epoch| *epoch = 0);
        self.write(Change::Current(member.to_owned(), Some(paused)));
    }
}
