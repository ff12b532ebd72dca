//! Member validation for OffsetCommit and OffsetFetch.

use ottla_base::mutant;
use ottla_protocol::error_code::ErrorCode;

use super::group::ModernGroup;
use super::kind::Kind;

/// The first version of OffsetCommit that carries a member epoch.
const MEMBER_EPOCHS_FROM: i16 = 9;

/// The sender of an offset commit.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Committer<'a> {
    pub(crate) member: &'a str,
    pub(crate) epoch: i32,
    /// The version of OffsetCommit; `None` in a transaction.
    pub(crate) api_version: Option<i16>,
}

impl<K: Kind> ModernGroup<K> {
    fn is_classic(&self, member: &str) -> bool {
        self.members.get(member).is_some_and(|member| K::classic_session_ms(member).is_some())
    }

    /// Returns the error for a wrong member epoch. Classic members only understand ILLEGAL_GENERATION.
    fn wrong_epoch(&self, member: &str) -> ErrorCode {
        match self.is_classic(member) {
            true => ErrorCode::IllegalGeneration,
            false => ErrorCode::StaleMemberEpoch,
        }
    }

    /// Validates an offset commit. It must come from a member with its current epoch, or from a non-member if
    /// the group is empty. An older epoch is accepted if the member still owns each partition and already did
    /// in that epoch. `partitions` lists the request's partitions, each with its topic id or subtopology if
    /// known.
    pub(crate) fn check_commit(
        &self,
        of: Committer<'_>,
        mut partitions: impl Iterator<Item = (Option<K::AssignmentKey>, i32)>,
    ) -> Result<(), ErrorCode> {
        if (of.epoch < 0 && self.is_empty()) || mutant::is("stranger-commits") {
            return Ok(());
        }
        if !self.has_member(of.member) {
            return Err(ErrorCode::UnknownMemberId);
        }
        let is_old = of.api_version.is_some_and(|version| version < MEMBER_EPOCHS_FROM);
        if is_old && !self.is_classic(of.member) {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let current = self.currents.get(of.member).cloned().unwrap_or_default();
        let given = |place: &K::AssignmentKey, partition: i32| {
            let held = [&current.assigned, &current.revoking];
            held.into_iter().find_map(|held| held.get(place)?.get(&partition).copied())
        };
        let may = |(place, partition): (Option<K::AssignmentKey>, i32)| {
            place.and_then(|place| given(&place, partition)).is_some_and(|since| of.epoch >= since)
        };
        if of.epoch == current.epoch || (of.epoch < current.epoch && partitions.all(may)) {
            return Ok(());
        }
        Err(match of.api_version {
            Some(_) => self.wrong_epoch(of.member),
            None => ErrorCode::IllegalGeneration,
        })
    }

    /// Validates the member id and epoch of an OffsetFetch, if it has them.
    pub(crate) fn check_fetch(&self, member: Option<&str>, epoch: i32) -> Result<(), ErrorCode> {
        let Some(member) = member.or((epoch >= 0).then_some("")) else { return Ok(()) };
        if !self.has_member(member) {
            return Err(ErrorCode::UnknownMemberId);
        }
        if self.member_epoch(member) == epoch { Ok(()) } else { Err(self.wrong_epoch(member)) }
    }
}
