//! The groups that are stuck or falling behind.

use std::cmp::Reverse;

use ottla_base::sort::StableSort;
use ottla_status::problem::ProblemDetails;

use crate::api::Call;
use crate::api::groups::confirm_stuck;
use crate::offset_metrics::{GroupLag, LagGrowth, LagPoint, OffsetSnapshot};

/// The most groups of each kind, and notices of one node, that are named.
pub(super) const MAX_NAMED: usize = 5;

pub(super) async fn problems(call: &Call, snapshot: &OffsetSnapshot) -> Vec<ProblemDetails> {
    let oldest =
        snapshot.stalled_groups().filter_map(|(id, stalls)| Some((id, stalls.max_by_key(|it| it.rank())?)));
    let stuck = confirm_stuck(call, oldest.collect(), MAX_NAMED).await;
    let others = snapshot
        .group_lags()
        .filter(|(id, lag)| lag.records > 0 && stuck.iter().all(|(stuck, _)| stuck != id));
    let growing = call.caller.lag_sampler.with_history(|history| {
        // The history may be newer than the snapshot, and the lag must match its growth.
        let growing = others.filter_map(|(id, lag)| {
            let LagPoint { records, seconds, .. } = history.latest(id)?;
            Some((id, GroupLag { records, seconds, ..lag }, history.growth(id)?))
        });
        growing.collect()
    });
    let stuck = stuck.into_iter().map(|(group, stall)| ProblemDetails::GroupStuck {
        group: group.to_owned(),
        topic: stall.at.topic.to_string(),
        partition: stall.at.partition,
        offset: stall.offset,
        seconds: stall.seconds,
        period_ms: stall.period_ms,
        is_committed: stall.is_committed,
    });
    stuck.chain(falling_behind(growing)).collect()
}

fn falling_behind(mut growing: Vec<(&str, GroupLag, LagGrowth)>) -> Vec<ProblemDetails> {
    growing.stable_sort_by_key(|(_, lag, _)| (lag.members == Some(0), Reverse(lag.seconds)));
    let more = growing.len().saturating_sub(MAX_NAMED);
    let named = growing.into_iter().take(MAX_NAMED).map(|(group, lag, growth)| ProblemDetails::LagGrowing {
        group: group.to_owned(),
        records: lag.records,
        seconds: lag.seconds,
        growth: growth.records,
        period_ms: growth.period_ms,
        has_members: lag.members != Some(0),
    });
    named.chain((more > 0).then_some(ProblemDetails::MoreLagGrowing { groups: more })).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn growing_lag_names_running_groups_first_and_counts_the_rest() {
        let group = |id, seconds, members| {
            (
                id,
                GroupLag { records: 1, seconds, members: Some(members) },
                LagGrowth { records: 1, period_ms: 1 },
            )
        };
        let all = falling_behind(
            [group("abandoned", 999, 0); 6].into_iter().chain([group("running", 60, 1)]).collect(),
        );
        assert!(
            matches!(&all[0], ProblemDetails::LagGrowing { group, has_members: true, .. } if group == "running")
        );
        assert_eq!(all[5], ProblemDetails::MoreLagGrowing { groups: 2 });
    }
}
