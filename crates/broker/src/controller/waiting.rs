//! Waits at startup for the metadata quorum, without a time limit, and logs what is missing.

use std::time::{Duration, Instant};

use ottla_quorum::Status;
use ottla_raft::Rival;
use tracing::info;

use super::ControllerHost;
use super::reachability::VoterReachability;
use super::rivals::SUPERSEDED;
use super::transport::PeerStates;
use crate::partition::ReplicaManager;
use crate::start_error::StartError;

/// The polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The interval at which an unchanged state is logged again.
const LOG_INTERVAL: Duration = Duration::from_secs(30);
/// The delay before the first log line, so that peers that are just starting are not reported.
const FIRST_LOG_DELAY: Duration = Duration::from_secs(1);
/// How long a broker that its log names as a voter waits for a leader.
const REMOVAL_WAIT: Duration = Duration::from_secs(5);

impl ControllerHost {
    /// Blocks until there is a leader and the local image has caught up. A single voter must elect itself
    /// within the registration timeout; replaying its metadata log may then take any time.
    ///
    /// # Errors
    /// [`StartError::Interrupted`], or [`StartError::Quorum`] if a single voter times out or the controllers
    /// belong to another cluster.
    pub(crate) fn wait_for_quorum(&self) -> Result<(), StartError> {
        let replicas = &self.replicas;
        let config = replicas.static_config();
        let listener = config.listeners.controller_names.first().map_or("", String::as_str);
        let election_timeout = Duration::from_millis(config.broker.registration_timeout_ms.max(1) as u64);
        let begun = Instant::now();
        let mut last_logged: Option<(String, Instant)> = None;
        loop {
            let status = self.quorum.status();
            let alone = status.is_voter && status.voters.len() == 1;
            if self.is_caught_up(&status, alone) {
                self.check_role(&status)?;
                if last_logged.is_some() {
                    info!("Quorum formed: leader {}, epoch {}", status.leader.unwrap_or(-1), status.epoch);
                }
                break;
            }
            self.check_start()?;
            self.update_quorum_alarms(&status);
            // The log may lack the node's removal from the quorum, so it gets time to fetch that.
            if begun.elapsed() >= REMOVAL_WAIT && status.leader.is_none() {
                self.check_role(&status)?;
            }
            if let Some(error) = of_another_cluster(replicas, &status) {
                return Err(error);
            }
            if alone && status.role != "Leader" && begun.elapsed() >= election_timeout {
                return Err(StartError::Quorum(format!(
                    "no controller became active within {} ms (role {}, epoch {}, leader {})",
                    election_timeout.as_millis(),
                    status.role,
                    status.epoch,
                    status.leader.unwrap_or(-1)
                )));
            }
            if begun.elapsed() >= FIRST_LOG_DELAY {
                let text = |now| waits_for(&status, &self.peers, replicas.node_id(), listener, now);
                let still = text(None);
                let due = last_logged
                    .as_ref()
                    .is_none_or(|(before, at)| *before != still || at.elapsed() >= LOG_INTERVAL);
                if due {
                    info!("{}", text(Some(Instant::now())));
                    last_logged = Some((still, Instant::now()));
                }
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        if config.roles.controller {
            self.register_controller(&self.controllers, replicas.dynamic_config().offer());
        }
        Ok(())
    }

    /// Fails if the quorum counts on this node's vote, and the node is no controller.
    fn check_role(&self, status: &Status) -> Result<(), StartError> {
        if !status.is_listed || status.is_voter {
            return Ok(());
        }
        let id = self.replicas.node_id();
        Err(StartError::Quorum(format!(
            "node {id} is a voter of the metadata quorum, but its process.roles lacks controller, so the quorum would lose its \
             vote\n    next: restore process.roles; to make it only a broker, first run kafka-metadata-quorum.sh remove-controller"
        )))
    }

    /// Returns why the quorum keeps this node from being ready, if it does. Once the node `runs`, any leader
    /// is enough.
    pub(crate) fn quorum_obstacle(&self, status: &Status, runs: bool) -> Option<String> {
        let alone = status.is_voter && status.voters.len() == 1;
        let has_all = if runs { led_by(status).is_some() } else { self.is_caught_up(status, alone) };
        if has_all {
            return None;
        }
        let config = self.replicas.static_config();
        let listener = config.listeners.controller_names.first().map_or("", String::as_str);
        Some(waits_for(status, &self.peers, config.node_id, listener, Some(Instant::now())))
    }

    fn is_caught_up(&self, status: &Status, alone: bool) -> bool {
        if alone || status.leader.is_some() && status.role == "Leader" {
            // The controller's activation records must be committed too.
            return self.lead.wait(Duration::ZERO);
        }
        let known = status.leader.is_some() && status.high_watermark > 0;
        known && self.shown.wait(status.high_watermark - 1, Duration::ZERO)
    }
}

fn waits_for(status: &Status, peers: &PeerStates, own: i32, listener: &str, now: Option<Instant>) -> String {
    match led_by(status) {
        Some(leader) => format!("Waiting for the metadata of leader {leader}, epoch {}", status.epoch),
        None if !status.rivals.is_empty() => {
            let Rival { id, at, .. } = &status.rivals[0];
            format!(
                "Waiting for a leader whose metadata log continues this node's: node {id} at {at} leads another quorum"
            )
        }
        None if status.is_superseded => format!("Waiting for a leader: {SUPERSEDED}"),
        None if status.is_unknown_to_quorum => format!(
            "Waiting for a leader: the quorum that wrote this node's metadata log does not have node {own} as a voter, so \
             controller.quorum.voters differs between the nodes"
        ),
        None if !status.misaddressed_voters.is_empty() => format!(
            "Waiting for controller quorum: the nodes at the addresses of the voters {:?} have other node ids or directory ids. \
             If they were formatted with different lists of --initial-controllers, format them again with the same one",
            Vec::from_iter(&status.misaddressed_voters)
        ),
        None if !status.awaited_voters.is_empty() => format!(
            "Waiting for the controllers {:?}: this node's metadata log is empty or a copy, so it may have forgotten records, and votes \
             only when every voter runs. If one is gone for good, use ottla quorum recover",
            status.awaited_voters
        ),
        None => VoterReachability::of(status, peers, own, listener).waiting(now),
    }
}

/// Returns the current quorum leader. A voter in an election may still remember the previous one, which does
/// not count.
pub(crate) fn led_by(status: &Status) -> Option<i32> {
    status.leader.filter(|_| is_led(status.role))
}

fn is_led(role: &str) -> bool {
    matches!(role, "Leader" | "Follower")
}

/// Returns an error if so many controllers belong to another cluster that the rest are no majority.
fn of_another_cluster(replicas: &ReplicaManager, status: &Status) -> Option<StartError> {
    let quorum = &replicas.static_config().quorum;
    // Bootstrap servers have negative placeholder ids. Once the voters are known, count only those.
    let (known, foreign, majority) = match status.voters.len() {
        0 => (
            quorum.bootstrap_servers.len(),
            status.inconsistent_cluster_id.len(),
            quorum.bootstrap_servers.len(),
        ),
        voters => {
            let foreign =
                status.inconsistent_cluster_id.iter().filter(|id| status.voters.get(**id).is_some());
            (voters, foreign.count(), status.voters.majority())
        }
    };
    if !is_majority_impossible(known, foreign, majority) || status.leader.is_some() {
        return None;
    }
    let key = if quorum.voters.is_empty() {
        "controller.quorum.bootstrap.servers"
    } else {
        "controller.quorum.voters"
    };
    let names: Vec<String> = status
        .inconsistent_cluster_id
        .iter()
        .filter_map(|id| quorum.voters.iter().find(|voter| voter.id == *id))
        .map(|voter| format!("controller {}@{}", voter.id, voter.address))
        .collect();
    let peer = if names.is_empty() { format!("a controller of {key}") } else { names.join(", ") };
    Some(StartError::another_cluster(replicas.lifecycle().cluster_id(), &peer, key))
}

/// Returns whether the controllers that are not `foreign` (of another cluster) are too few for a majority.
fn is_majority_impossible(known: usize, foreign: usize, majority: usize) -> bool {
    foreign > 0 && known.saturating_sub(foreign) < majority
}

#[cfg(test)]
mod tests {
    use super::{is_led, is_majority_impossible};

    #[test]
    fn a_voter_that_looks_for_a_leader_has_none() {
        let led = ["Leader", "Follower"];
        let not = ["Unattached", "Prospective", "Candidate", "Resigned"];
        assert!(led.into_iter().all(is_led) && !not.into_iter().any(is_led));
    }

    #[test]
    fn one_foreign_controller_of_three_does_not_fail_startup() {
        assert!(!is_majority_impossible(3, 0, 2));
        assert!(!is_majority_impossible(3, 1, 2), "the other two are a quorum");
        assert!(is_majority_impossible(3, 2, 2), "this node belongs to another cluster");
        assert!(is_majority_impossible(1, 1, 1), "a broker at the wrong controller");
    }
}
