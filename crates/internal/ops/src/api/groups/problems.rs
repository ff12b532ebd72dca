//! Finds a group's problems and explains them. No I/O.

use ottla_admin::{GroupDescription, GroupType};
use serde::Serialize;

use super::EMPTY;
use super::detail::GroupPartition;

/// The number of partitions that a problem names.
const EXAMPLES: usize = 5;

/// The kinds of problem, worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
enum GroupProblemKind {
    BeforeLogStart,
    AfterLogEnd,
    NotReady,
    Stuck,
    NoMembers,
    Unassigned,
    Rebalancing,
    IdleMembers,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct GroupProblem {
    kind: GroupProblemKind,
    /// The cause and the fix, in English.
    message: String,
    /// The number of affected partitions, or of members for `idle_members`.
    count: usize,
    /// The number of affected records.
    records: i64,
    /// The first few affected partitions.
    partitions: Vec<String>,
}

impl GroupProblemKind {
    fn message(self) -> &'static str {
        match self {
            Self::BeforeLogStart => {
                "Records were deleted before the group read them. A consumer continues where auto.offset.reset says, which by default skips to the end. Reset the offsets to earliest to read the rest, and increase the topic's retention."
            }
            Self::AfterLogEnd => {
                "Offsets are beyond the end of the log, because it was truncated or a client committed wrong offsets. The lag is reported as 0 although records may be unread. Reset the offsets."
            }
            Self::NotReady => {
                "No tasks are assigned, because a source topic is missing or has the wrong partition count, or an internal topic is not created yet. The application's log names the topic."
            }
            Self::Stuck => {
                "The committed offset does not advance, although a member owns the partition. Look at the record there, and for errors in the consumer's log. To skip the record, stop the group and shift its offset."
            }
            Self::NoMembers => {
                "The group has lag and no members. Start its consumers, or delete the group if it is no longer used. Consumers that assign partitions themselves are not members."
            }
            Self::Unassigned => {
                "Partitions with lag are assigned to no member. If the group no longer reads their topic, delete its offsets there."
            }
            Self::Rebalancing => {
                "Partitions are moving between members, and are not read meanwhile. If this lasts or repeats, look for a member that restarts or exceeds max.poll.interval.ms."
            }
            Self::IdleMembers => {
                "Members have no partitions, because each partition has only one owner. Add partitions or run fewer consumers, unless they are standbys."
            }
        }
    }

    fn problem(self, count: usize) -> GroupProblem {
        GroupProblem {
            kind: self,
            message: self.message().to_owned(),
            count,
            records: 0,
            partitions: Vec::new(),
        }
    }

    /// Returns the problem if `records` is positive for any partition.
    fn of_partitions(
        self,
        partitions: &[GroupPartition],
        records: impl Fn(&GroupPartition) -> Option<i64>,
    ) -> Option<GroupProblem> {
        let mut problem = self.problem(0);
        for at in partitions {
            let Some(records) = records(at).filter(|records| *records > 0) else { continue };
            problem.count += 1;
            problem.records = problem.records.saturating_add(records);
            if problem.partitions.len() < EXAMPLES {
                problem.partitions.push(format!("{}-{}", at.topic, at.partition));
            }
        }
        (problem.count > 0).then_some(problem)
    }
}

/// Returns the group's problems, worst first.
pub(super) fn problems(group: &GroupDescription, partitions: &[GroupPartition]) -> Vec<GroupProblem> {
    use GroupProblemKind as Kind;
    let mut found = Vec::new();
    // The broker itself moves a share group's start offset up to the log start.
    if group.group_type != GroupType::Share {
        found.extend(
            Kind::BeforeLogStart.of_partitions(partitions, |at| Some(at.first_offset? - at.committed?)),
        );
    }
    found.extend(Kind::AfterLogEnd.of_partitions(partitions, |at| Some(at.committed? - at.next_offset?)));
    found.extend(Kind::Stuck.of_partitions(partitions, |at| at.lag.filter(|_| at.is_stuck)));
    match group.state.as_str() {
        "NotReady" => found.push(Kind::NotReady.problem(0)),
        EMPTY => found.extend(Kind::NoMembers.of_partitions(partitions, |at| at.lag)),
        "PreparingRebalance" | "CompletingRebalance" | "Assigning" | "Reconciling" => {
            found.push(Kind::Rebalancing.problem(0));
        }
        // Without any assignment, the group is still starting or uses another protocol, as Kafka Connect does.
        "Stable" if partitions.iter().any(|at| at.owners > 0) => {
            found.extend(Kind::Unassigned.of_partitions(partitions, |at| at.lag.filter(|_| at.owners == 0)));
            let idle = group.members.iter().filter(|member| member.assignment.is_empty()).count();
            if idle > 0 && group.protocol == "consumer" {
                found.push(Kind::IdleMembers.problem(idle));
            }
        }
        _ => {}
    }
    found
}

#[cfg(test)]
mod tests {

    use super::GroupProblemKind::*;
    use super::*;

    /// A partition whose log holds the offsets 10 to 19.
    fn partition(committed: i64, owners: usize) -> GroupPartition {
        let (first_offset, next_offset, lag) = (Some(10), Some(20), Some((20 - committed).max(0)));
        GroupPartition {
            committed: Some(committed),
            first_offset,
            next_offset,
            lag,
            owners,
            ..Default::default()
        }
    }

    fn found(state: &str, idle: usize, partitions: &[GroupPartition]) -> Vec<(GroupProblemKind, usize, i64)> {
        let mut group = GroupDescription::default();
        (group.state, group.protocol) = (state.into(), "consumer".into());
        group.members = vec![Default::default(); idle];
        problems(&group, partitions).into_iter().map(|it| (it.kind, it.count, it.records)).collect()
    }

    #[test]
    fn healthy_groups_have_no_problems() {
        assert_eq!(found("Stable", 0, &[partition(10, 1), partition(20, 0)]), []);
        assert_eq!(found(EMPTY, 0, &[partition(20, 0), GroupPartition::default()]), []);
        assert_eq!(found("Stable", 2, &[partition(15, 0)]), [], "nothing is assigned yet");
    }

    #[test]
    fn offsets_outside_the_log_come_first() {
        let partitions = [partition(4, 0), partition(9, 0), partition(i64::MAX, 0)];
        let expected = [(BeforeLogStart, 2, 7), (AfterLogEnd, 1, i64::MAX - 20), (NoMembers, 2, 27)];
        assert_eq!(found(EMPTY, 0, &partitions), expected);
    }

    #[test]
    fn missing_assignments_are_a_problem_only_after_the_rebalance() {
        let partitions = [partition(12, 1), partition(15, 0)];
        assert_eq!(found("Stable", 2, &partitions), [(Unassigned, 1, 5), (IdleMembers, 2, 0)]);
        assert_eq!(found("Reconciling", 2, &partitions), [(Rebalancing, 0, 0)]);
        assert_eq!(found("NotReady", 2, &partitions), [(NotReady, 0, 0)]);
    }
}
