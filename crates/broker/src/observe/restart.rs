//! The two checks that make a rolling restart safe: whether a node has rejoined its ISRs, and whether it may stop.
//!
//! The messages count partitions and never name topics, because they are served without authentication.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_metadata::image::Partition;
use ottla_status::RestartCheck;
use tokio::time::Instant;

use crate::controller::{ControllerHost, VoterProgress, led_by};
use crate::lifecycle::Phase;
use crate::security;
use crate::services::Services;

/// The longest time that the leader holds a voter's fetch. A fetch that completes later than this after the start of
/// a check was sent after it, which proves that the voter is alive.
const FETCH_MAX_WAIT_MS: i64 = 500;
/// How long the other voters get to prove that they are caught up.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(4);
const QUORUM_POLL: Duration = Duration::from_millis(200);

impl Services {
    /// Checks that the node is ready and has caught up since it started. Contacts no other node.
    pub(crate) fn in_sync(&self) -> RestartCheck {
        let mut obstacles = self.status().obstacles;
        if let Some(host) = self.controller.get().filter(|_| obstacles.is_empty()) {
            let (image, own, status) = (self.metadata.image(), self.config.node_id(), host.quorum().status());
            if !host.is_initial_load_complete(&image) {
                obstacles.push("this node has not caught up with the metadata log".to_owned());
            } else if self.config.file().roles.controller
                && !status.is_voter
                && status.voters.get(own).is_some()
            {
                obstacles.push(format!(
                    "voter {own} has the directory id of a replaced disk; remove that voter and add this controller \
                     with kafka-metadata-quorum.sh, or set controller.quorum.auto.join.enable=true"
                ));
            } else if let count @ 1.. = self.catching_up.count(&image, own) {
                obstacles.push(format!(
                    "replicas that have not joined the ISR since this broker started: {count}"
                ));
            }
        }
        // The next node to restart may lack the same file.
        if !security::refusals(&self.replicas.brokers().alarms).is_empty() {
            obstacles.push("a listener refuses all connections, because its stored security settings cannot be loaded; see the log".to_owned());
        }
        RestartCheck::new(obstacles, Vec::new())
    }

    /// Checks that every partition keeps `min.insync.replicas`, and the quorum its majority, if this node stops now.
    pub(crate) async fn ok_to_stop(&self) -> RestartCheck {
        let mut check = RestartCheck::default();
        let (config, own) = (self.config.current(), self.config.node_id());
        if let Some(host) = self.controller.get() {
            check_quorum(host, own, self.lifecycle.phase(), &mut check).await;
        }
        // After the wait for the quorum, so that the ISRs are as recent as possible.
        if config.roles.broker && self.lifecycle.phase() >= Phase::Running {
            let (image, default) = (self.metadata.image(), config.topic_defaults.min_insync_replicas);
            let partitions = image.topics.iter().flat_map(|topic| {
                let image = &image;
                topic
                    .partitions
                    .values()
                    .map(move |it| (it, image.effective_min_isr(topic, it, own, default)))
            });
            check_partitions(partitions, own, &mut check);
        }
        check
    }
}

/// Checks partitions, each with its `min.insync.replicas`.
fn check_partitions<'a>(
    partitions: impl Iterator<Item = (&'a Partition, usize)>,
    own: i32,
    check: &mut RestartCheck,
) {
    let (mut at_risk, mut without_spare, mut missing) = (0_usize, 0_usize, BTreeSet::<i32>::new());
    for (partition, min_isr) in partitions {
        let min_isr = min_isr.max(1);
        if !partition.isr.contains(&own) || partition.isr.len() > min_isr {
            continue;
        }
        // Even a partition without a spare replica should not lose a second one.
        if partition.isr.len() < partition.replicas.len() {
            at_risk += 1;
            missing.extend(partition.replicas.iter().filter(|id| !partition.isr.contains(id)));
        } else {
            without_spare += 1;
        }
    }
    if at_risk > 0 {
        check.obstacles.push(format!(
            "partitions that would be below min.insync.replicas: {at_risk}; wait until these brokers are back in the ISR: {}",
            list(missing)
        ));
    }
    if without_spare > 0 {
        check.notices.push(format!(
            "partitions that reject acks=all during any restart, because they have no more replicas than \
             min.insync.replicas: {without_spare}"
        ));
    }
}

async fn check_quorum(host: &ControllerHost, own: i32, phase: Phase, check: &mut RestartCheck) {
    let status = host.quorum().status();
    let (voters, majority) = (status.voters.len(), status.voters.majority());
    // In a cold start there is no quorum to lose.
    if !status.is_voter || (led_by(&status).is_none() && phase < Phase::Running) {
        return;
    }
    if voters - 1 < majority {
        let notice =
            "the metadata quorum has fewer than three voters, so it is unavailable during any restart";
        return check.notices.push(notice.to_owned());
    }
    let (until, mut since_ms) = (Instant::now() + QUORUM_TIMEOUT, None);
    let mut obstacle = None;
    while Instant::now() < until {
        match host.voter_progress(until.saturating_duration_since(Instant::now())).await {
            Ok(progress) => {
                let since_ms = *since_ms.get_or_insert(progress.now_ms + FETCH_MAX_WAIT_MS);
                obstacle = quorum_obstacle(&progress, own, since_ms);
                if obstacle.is_none() {
                    return;
                }
            }
            Err(error) => {
                obstacle.get_or_insert_with(|| format!("failed to describe the metadata quorum: {error}"));
            }
        }
        tokio::time::sleep(QUORUM_POLL).await;
    }
    check.obstacles.extend(obstacle);
}

/// Returns an obstacle unless the other voters that were caught up after `since_ms` are a majority.
fn quorum_obstacle(progress: &VoterProgress, own: i32, since_ms: i64) -> Option<String> {
    let others = || progress.caught_up_ms.iter().filter(|(id, _)| *id != own);
    let lagging: Vec<i32> = others().filter(|(_, at_ms)| *at_ms <= since_ms).map(|(id, _)| *id).collect();
    (others().count() - lagging.len() <= progress.caught_up_ms.len() / 2).then(|| {
        format!(
            "the metadata quorum would lose its majority; wait until these voters have caught up: {}",
            list(lagging)
        )
    })
}

fn list(ids: impl IntoIterator<Item = i32>) -> String {
    ids.into_iter().map(|id| id.to_string()).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    fn check(replicas: &[i32], isr: &[i32], min_isr: usize) -> RestartCheck {
        let partition = Partition::created(replicas, isr, vec![Uuid::nil(); replicas.len()]);
        let mut check = RestartCheck::default();
        check_partitions([(&partition, min_isr)].into_iter(), 1, &mut check);
        check
    }

    #[test]
    fn a_broker_may_stop_if_the_isr_stays_at_its_minimum() {
        assert_eq!(check(&[1, 2, 3], &[1, 2, 3], 2), RestartCheck::default());
        assert_eq!(check(&[1, 2, 3], &[1, 2], 1), RestartCheck::default());
        assert_eq!(check(&[1, 2, 3], &[2], 2), RestartCheck::default(), "it is not in the ISR");
    }

    #[test]
    fn a_broker_that_the_isr_needs_may_not_stop() {
        assert!(check(&[1, 2, 3], &[1, 2], 2).obstacles[0].ends_with("back in the ISR: 3"));
        assert!(check(&[1, 2, 3], &[1], 1).obstacles[0].ends_with("back in the ISR: 2, 3"));
        assert_eq!(check(&[1, 2, 3], &[1, 2], 3).obstacles.len(), 1, "a second replica would be down");
    }

    #[test]
    fn a_partition_without_a_spare_replica_is_only_a_notice() {
        for result in [check(&[1], &[1], 1), check(&[1, 2], &[1, 2], 2)] {
            assert_eq!((result.obstacles.len(), result.notices.len()), (0, 1));
        }
    }

    #[test]
    fn a_voter_may_stop_if_a_majority_of_the_others_is_caught_up() {
        let obstacle = |times: &[i64]| {
            let caught_up_ms = (1..).zip(times.iter().copied()).collect();
            quorum_obstacle(&VoterProgress { now_ms: 200, caught_up_ms }, 1, 100)
        };
        assert_eq!(obstacle(&[-1, 101, 200]), None);
        assert!(obstacle(&[200, 100, 200]).unwrap().ends_with("caught up: 2"));
        assert_eq!(obstacle(&[200, 200, 200, 200, -1]), None);
        assert!(obstacle(&[200, 200, 200, 50, -1]).unwrap().ends_with("caught up: 4, 5"));
        assert!(obstacle(&[200, 200, 200, -1]).is_some(), "two of four are no majority");
    }
}
