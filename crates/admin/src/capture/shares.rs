//! Reads the start offsets of the share groups, for the points.
//!
//! A point gets offsets that were read before its survey began, so that no group is ahead of what its application had written.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use ottla_import::{GroupOffset, GroupOffsets, Point};
use ottla_protocol::ErrorCode;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::{Admin, Error, GroupType, Result, all_ok};

const STATE_TOPIC: &str = "__share_group_state";
const INTERVAL: Duration = Duration::from_secs(1);
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// For this long, the last offsets stand in for a failed read without a remark.
const GRACE: Duration = Duration::from_secs(30);
/// Further surveys get older offsets until their points are taken.
const MAX_WAITING: usize = 8;

#[derive(Default, PartialEq)]
pub(super) struct Reading {
    offsets: GroupOffsets,
    problem: Option<String>,
}

#[derive(Default)]
struct State {
    latest: Option<Arc<Reading>>,
    /// The readings of the surveys, each with the end of the first survey that had it.
    surveyed: VecDeque<(i64, Arc<Reading>)>,
}

#[derive(Clone, Default)]
pub(super) struct Shares(watch::Sender<State>);

impl Shares {
    /// Keeps the latest reading current.
    pub(super) async fn poll(self, admin: Admin) {
        let (began, mut read_at) = (Instant::now(), None::<Instant>);
        loop {
            let timed_out = |_| Err(Error::transient("the source does not respond".to_owned()));
            let reading = match timeout(READ_TIMEOUT, read(&admin)).await.unwrap_or_else(timed_out) {
                Ok(offsets) => {
                    read_at = Some(Instant::now());
                    Some(Reading { offsets, problem: None })
                }
                Err(_) if read_at.map_or(began.elapsed() < READ_TIMEOUT, |at| at.elapsed() < GRACE) => None,
                Err(why) => Some(Reading {
                    offsets: self.0.borrow().latest.as_ref().map(|it| it.offsets.clone()).unwrap_or_default(),
                    problem: Some(format!(
                        "share groups may be missing, because their offsets cannot be read: {why}"
                    )),
                }),
            };
            if reading.is_some() && self.0.borrow().latest.as_deref() != reading.as_ref() {
                self.0.send_modify(|state| state.latest = reading.map(Arc::new));
            }
            sleep(INTERVAL).await;
        }
    }

    /// Returns the latest reading, once there is one.
    pub(super) async fn latest(&self) -> Arc<Reading> {
        let mut state = self.0.subscribe();
        let state = state.wait_for(|state| state.latest.is_some()).await;
        state.ok().and_then(|state| state.latest.clone()).unwrap_or_default()
    }

    /// Notes that `reading` preceded the survey that has ended at `time_ms`.
    pub(super) fn note_survey(&self, time_ms: i64, reading: Arc<Reading>) {
        self.0.send_modify(|State { surveyed, .. }| {
            if surveyed.len() < MAX_WAITING
                && surveyed.back().is_none_or(|(_, last)| !Arc::ptr_eq(last, &reading))
            {
                surveyed.push_back((time_ms, reading));
            }
        });
    }

    pub(super) fn add_to(&self, point: &mut Point) {
        self.0.send_modify(|State { surveyed, .. }| {
            while surveyed.get(1).is_some_and(|(time_ms, _)| *time_ms <= point.time_ms) {
                surveyed.pop_front();
            }
            if let Some((_, reading)) = surveyed.front() {
                (point.shares, point.shares_problem) =
                    (point.clamp(&reading.offsets), reading.problem.clone());
            }
        });
    }
}

async fn read(admin: &Admin) -> Result<GroupOffsets> {
    let mut groups = GroupOffsets::new();
    let state = admin.cluster.metadata(Some(&[STATE_TOPIC])).await?.topics;
    if state.iter().all(|topic| topic.error_code == ErrorCode::UnknownTopicOrPartition.code()) {
        return Ok(groups);
    }
    for listing in admin.list_groups(&[GroupType::Share.name().to_owned()], &[]).await {
        match listing.error {
            // It has no group types.
            Some(error) if error.is(ErrorCode::UnsupportedVersion) => continue,
            error => error.map_or(Ok(()), Err)?,
        }
        let ids: Vec<String> = listing.groups.into_iter().map(|group| group.group_id).collect();
        if ids.is_empty() {
            continue;
        }
        let found = admin.group_offsets_on(listing.node, GroupType::Share, ids, &Default::default()).await?;
        for (id, found) in all_ok(found)? {
            // A deleted or hidden topic is in no point.
            let is_absent = |why: &Error| {
                why.is(ErrorCode::UnknownTopicOrPartition) || why.is(ErrorCode::TopicAuthorizationFailed)
            };
            found.errors.into_iter().find(|(_, why)| !is_absent(why)).map_or(Ok(()), |(_, why)| Err(why))?;
            for (at, offset) in found.offsets {
                let partitions =
                    groups.entry(id.clone()).or_default().entry(at.topic.to_string()).or_default();
                partitions.insert(at.partition, GroupOffset::new(offset, -1, String::new()));
            }
        }
    }
    Ok(groups)
}

#[cfg(test)]
mod tests {
    use ottla_import::{PartitionPoint, TopicPoint};

    use super::*;

    #[test]
    fn a_point_gets_the_offsets_from_before_its_survey_within_its_partitions() {
        let shares = Shares::default();
        for (time_ms, offset) in [(10, 1), (20, 5), (30, 99)] {
            let partitions = [(0, GroupOffset::new(offset, -1, String::new()))];
            let topics = ["t", "other"].map(|name| (name.to_owned(), partitions.clone().into()));
            shares.note_survey(
                time_ms,
                Arc::new(Reading { offsets: [("g".to_owned(), topics.into())].into(), problem: None }),
            );
        }
        for (time_ms, expected) in [(10, 1), (29, 5), (30, 9)] {
            let mut point = Point::default();
            point.time_ms = time_ms;
            point
                .topics
                .insert("t".to_owned(), TopicPoint::new(String::new(), vec![PartitionPoint::new(0, 9)]));
            shares.add_to(&mut point);
            assert_eq!((point.shares["g"].len(), point.shares["g"]["t"][&0].offset), (1, expected));
        }
    }
}
