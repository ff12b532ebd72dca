//! Finds members of consumer groups (KIP-848) that do not reach their target assignment although their coordinator is
//! available.

use std::collections::HashMap;
use std::time::Duration;

use anyhow::{Result, bail};

use super::{Findings, History, time, utc};

/// The members' rebalance timeout is 5 s and their session timeout 4 s. A coordinator on a frozen disk responds to
/// ConsumerGroupDescribe for up to 14 s without being able to change the group. The rest is for a slow machine.
const STALL: Duration = Duration::from_secs(35);
/// A coordinator that has not responded for this long was unavailable, and may have restarted its timers.
const MAX_GAP: Duration = Duration::from_secs(5);

#[derive(Debug)]
struct Member {
    id: String,
    epoch: i32,
    /// It includes the partitions whose revocation is pending.
    assignment: String,
    target: String,
}

/// A group in a ConsumerGroupDescribe response.
#[derive(Debug)]
pub(super) struct Description {
    group: String,
    coordinator: i32,
    time: Duration,
    state: String,
    epoch: i32,
    target_epoch: i32,
    members: Vec<Member>,
}

impl Description {
    pub(super) fn parse(words: &[&str]) -> Result<Description> {
        let [group, coordinator, at, state, epoch, target_epoch, members @ ..] = words else {
            bail!("wrong number of fields")
        };
        let member = |words: &[&str]| match *words {
            [id, epoch, assignment, target] => Ok(Member {
                id: id.into(),
                epoch: epoch.parse()?,
                assignment: assignment.into(),
                target: target.into(),
            }),
            _ => bail!("wrong number of fields"),
        };
        Ok(Description {
            group: (*group).to_owned(),
            coordinator: coordinator.parse()?,
            time: time(at)?,
            state: (*state).to_owned(),
            epoch: epoch.parse()?,
            target_epoch: target_epoch.parse()?,
            members: members.chunks(4).map(member).collect::<Result<_>>()?,
        })
    }

    fn stall(&self, member: &Member, since: Duration) -> String {
        let Description { group, coordinator, state, epoch, target_epoch, .. } = self;
        let shown = |Member { id, epoch, assignment, target }: &Member| {
            format!("{id} has epoch {epoch}, assignment {assignment} and target {target}")
        };
        format!(
            "group-stalled: {} of group {group} made no progress from {} to {}. On coordinator {coordinator} the group \
             is {state}, with epoch {epoch} and target assignment epoch {target_epoch}; {}",
            member.id,
            utc(since),
            utc(self.time),
            self.members.iter().map(shown).collect::<Vec<_>>().join("; ")
        )
    }
}

impl History {
    pub(super) fn check_groups(&self, found: &mut Findings) {
        // For each member that is behind, with its state: when it was first and last seen so.
        let mut behind: HashMap<_, (Duration, Duration)> = HashMap::new();
        for description in &self.groups {
            let now = description.time;
            for member in &description.members {
                let key = (&member.id, description.coordinator, member.epoch, &member.assignment);
                if member.epoch >= description.epoch && member.assignment == member.target {
                    behind.remove(&key);
                    continue;
                }
                let (since, last) = behind.entry(key).or_insert((now, now));
                if now > *last + MAX_GAP {
                    (*since, *last) = (now, now);
                }
                if *last <= *since + STALL && now > *since + STALL {
                    found.fail(description.stall(member, *since));
                }
                *last = now.max(*last);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::Incidents;
    use super::*;

    /// The findings for a description in each of these seconds. `line` returns the coordinator and the member's state.
    fn findings(seconds: impl IntoIterator<Item = u64>, line: impl Fn(u64) -> (u64, String)) -> Vec<String> {
        let line = |second| {
            let (coordinator, member) = line(second);
            format!("group g {coordinator} {second}000000 Reconciling 90 90 m {member} other 90 [] [t-1]\n")
        };
        let history = History::parse(&seconds.into_iter().map(line).collect::<String>()).unwrap();
        let mut failures = history.check(&Incidents::default()).1.failures;
        failures.retain(|failure| failure.starts_with("group-stalled: m "));
        failures
    }

    const REVOKING: &str = "7 [t-0,t-1] [t-0]";

    #[test]
    fn stall_is_reported_once_with_the_state_of_the_coordinator() {
        assert_eq!(
            findings(1..90, |_| (2, REVOKING.into())),
            [
                "group-stalled: m of group g made no progress from 00:00:01.000 to 00:00:37.000. On coordinator 2 the \
              group is Reconciling, with epoch 90 and target assignment epoch 90; m has epoch 7, assignment [t-0,t-1] \
              and target [t-0]; other has epoch 90, assignment [] and target [t-1]"
            ]
        );
        assert_eq!(findings(1..90, |_| (2, "7 [t-0] [t-0]".into())).len(), 1, "its epoch is behind");
        assert_eq!(findings(1..90, |_| (2, "90 [] [t-0]".into())).len(), 1, "it waits for a partition");
    }

    #[test]
    fn progress_or_an_unavailable_coordinator_is_no_stall() {
        assert_eq!(findings(1..90, |_| (2, "90 [t-0] [t-0]".into())), [""; 0]);
        assert_eq!(findings(1..90, |second| (2, format!("{} [t-0] [t-0]", second / 20))), [""; 0]);
        assert_eq!(findings(1..90, |second| (second / 30, REVOKING.into())), [""; 0]);
        assert_eq!(findings((1..30).chain(40..70), |_| (2, REVOKING.into())), [""; 0]);
    }
}
