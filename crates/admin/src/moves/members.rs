//! The cluster's registered brokers and quorum members, and the rules for removing voters.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use ottla_base::sort::{CollectBTree, StableSort};
use ottla_client::Cluster;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::DescribeQuorumRequest;
use ottla_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use ottla_protocol::messages::describe_quorum_response::ReplicaState;
use uuid::Uuid;

use super::{default_error_message, layout, named, words};

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// How long to wait for an election, or for a broker that has just died to be fenced.
pub(super) const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);
/// A running node fetches the metadata log at least twice a second. After this many ms without, it counts as stopped.
const SILENCE_MS: i64 = 5_000;

#[derive(Debug, Clone, Copy)]
pub(super) struct Voter {
    /// Nil in a static quorum.
    pub(super) directory: Uuid,
    pub(super) is_caught_up: bool,
}

#[derive(Debug, Default)]
pub(super) struct Members {
    /// Whether each registered broker is unfenced.
    pub(super) brokers: BTreeMap<i32, bool>,
    pub(super) voters: BTreeMap<i32, Voter>,
    /// The nodes that fetch the metadata log.
    fetching: BTreeSet<i32>,
}

impl Members {
    /// Fetches the members, waiting for an active controller if there is none.
    pub(super) async fn fetch(cluster: &Cluster) -> Result<Members, String> {
        let partitions = vec![PartitionData { partition_index: 0 }];
        let request = DescribeQuorumRequest {
            topics: vec![TopicData { topic_name: "__cluster_metadata".into(), partitions }],
        };
        let start = Instant::now();
        let quorum = loop {
            let response = cluster.any(&request).await.map_err(|error| error.to_string())?;
            let quorum = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
            let code = quorum
                .as_ref()
                .filter(|_| response.error_code == 0)
                .map_or(response.error_code, |q| q.error_code);
            match quorum {
                Some(quorum) if code == 0 => break quorum,
                _ if code == ErrorCode::ClusterAuthorizationFailed.code()
                    || start.elapsed() > SETTLE_TIMEOUT =>
                {
                    return Err(format!("DescribeQuorum failed: {}", default_error_message(code)));
                }
                _ => tokio::time::sleep(POLL_INTERVAL).await,
            }
        };
        let all = || quorum.current_voters.iter().chain(&quorum.observers);
        // The leader reports its own clock as its last fetch.
        let now = all().map(|replica| replica.last_fetch_timestamp).max().unwrap_or(0);
        let is_recent = |at: i64| at >= 0 && now - at < SILENCE_MS;
        let voter = |voter: &ReplicaState| {
            let is_caught_up = is_recent(voter.last_caught_up_timestamp);
            (voter.replica_id, Voter { directory: voter.replica_directory_id, is_caught_up })
        };
        let brokers = layout::registered_brokers(cluster).await?;
        Ok(Members {
            brokers: brokers.iter().map(|broker| (broker.id, !broker.is_fenced)).collect(),
            voters: quorum.current_voters.iter().map(voter).collect(),
            fetching: all()
                .filter(|one| is_recent(one.last_fetch_timestamp))
                .map(|one| one.replica_id)
                .collect(),
        })
    }

    /// Like [`Members::fetch`], but first waits until every unfenced broker accepts connections or is fenced.
    pub(super) async fn fetch_settled(cluster: &Cluster) -> Result<Members, String> {
        let start = Instant::now();
        'again: loop {
            let members = Members::fetch(cluster).await?;
            for id in members.live_brokers() {
                let Err(error) = cluster.connection(id).await else { continue };
                if start.elapsed() > SETTLE_TIMEOUT {
                    return Err(format!(
                        "broker {id} is running but unreachable: {error}\n    next: run this command where every broker's \
                         advertised listener can be reached"
                    ));
                }
                tokio::time::sleep(POLL_INTERVAL).await;
                continue 'again;
            }
            return Ok(members);
        }
    }

    pub(super) fn live_brokers(&self) -> BTreeSet<i32> {
        self.brokers.iter().filter(|(_, is_live)| **is_live).map(|(id, _)| *id).collect_btree()
    }

    pub(super) fn is_running(&self, id: i32) -> bool {
        self.fetching.contains(&id) || self.brokers.get(&id) == Some(&true)
    }

    pub(super) fn ids(&self) -> BTreeSet<i32> {
        self.brokers.keys().chain(self.voters.keys()).chain(&self.fetching).copied().collect_btree()
    }

    /// Returns the voters among `leaving` in the order in which to remove them, or why the quorum would not survive that.
    pub(super) fn removal_order(&self, leaving: &BTreeSet<i32>) -> Result<Vec<i32>, String> {
        let mut order: Vec<i32> = self.voters.keys().copied().filter(|id| leaving.contains(id)).collect();
        order.stable_sort_by_key(|id| self.voters[id].is_caught_up);
        let refuse =
            |why: &str, next: &str| Err(format!("cannot remove {}: {why}\n    next: {next}", named(&order)));
        if order.len() == self.voters.len() {
            return refuse(
                "the quorum would have no voter left",
                "add a controller first (kafka-metadata-quorum add-controller)",
            );
        }
        if order.iter().any(|id| self.voters[id].directory.is_nil()) {
            let next = format!(
                "switch to a dynamic quorum (kafka-features upgrade --feature kraft.version=1), or only move the replicas away \
                 with ottla node drain {}",
                words(leaving)
            );
            return refuse("the voters of a static quorum (controller.quorum.voters) cannot change", &next);
        }
        // Lagging voters go first, so every earlier step has a majority if the last one has.
        let staying = self.voters.iter().filter(|(id, _)| !leaving.contains(id));
        let lagging: Vec<i32> = staying.filter(|(_, voter)| !voter.is_caught_up).map(|(id, _)| *id).collect();
        if !order.is_empty() && 2 * lagging.len() >= self.voters.len() - order.len() {
            let next = format!("start {}, or remove that first", named(&lagging));
            return refuse("the remaining voters would have no caught-up majority", &next);
        }
        Ok(order)
    }

    /// Returns whether the quorum, without the voters `removed`, keeps a caught-up majority if any one voter fails.
    pub(super) fn tolerates_failure(&self, removed: &BTreeSet<i32>) -> bool {
        let voters = || self.voters.iter().filter(|(id, _)| !removed.contains(id));
        2 * voters().filter(|(_, voter)| voter.is_caught_up).count().saturating_sub(1) > voters().count()
    }

    /// Returns whether the current voters keep a caught-up majority if the nodes `ids` stop.
    pub(super) fn survives_stop(&self, ids: &BTreeSet<i32>) -> bool {
        2 * self.voters.iter().filter(|(id, voter)| voter.is_caught_up && !ids.contains(id)).count()
            > self.voters.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quorum(caught_up: &[bool], directory: u128) -> Members {
        let voter = |is_caught_up: &bool| Voter {
            directory: Uuid::from_u128(directory),
            is_caught_up: *is_caught_up,
        };
        Members { voters: (1..).zip(caught_up.iter().map(voter)).collect(), ..Members::default() }
    }

    #[test]
    fn only_the_removal_of_a_running_voter_ends_the_fault_tolerance() {
        let tolerates = |caught_up: &[bool], id: i32| {
            [BTreeSet::new(), BTreeSet::from([id])]
                .map(|removed| quorum(caught_up, 1).tolerates_failure(&removed))
        };
        assert_eq!(tolerates(&[true; 3], 1), [true, false]);
        assert_eq!(tolerates(&[true; 4], 1), [true, true]);
        assert_eq!(tolerates(&[false, true, true], 1), [false, false]);
        assert_eq!(tolerates(&[false, true, true, true], 1), [false, true]);
    }

    #[test]
    fn voters_are_removed_only_if_a_majority_remains() {
        let order = |members: Members, ids: &[i32]| members.removal_order(&ids.iter().copied().collect());
        assert_eq!(order(quorum(&[true, true, true, true, false], 7), &[4, 5, 9]), Ok(vec![5, 4]));
        assert_eq!(order(quorum(&[true, true, false], 7), &[2, 3]), Ok(vec![3, 2]));
        assert_eq!(order(quorum(&[true, true, false], 0), &[9]), Ok(vec![]));
        assert!(order(quorum(&[true, true, false], 7), &[2]).unwrap_err().contains("next: start node 3"));
        assert!(order(quorum(&[true], 7), &[1]).unwrap_err().contains("no voter left"));
        assert!(order(quorum(&[true; 3], 0), &[1]).unwrap_err().contains("static quorum"));
    }

    #[test]
    fn stopping_voters_needs_a_majority_of_all() {
        assert!(quorum(&[true; 5], 7).survives_stop(&BTreeSet::from([4, 5])));
        assert!(!quorum(&[true; 2], 7).survives_stop(&BTreeSet::from([2])));
        assert!(!quorum(&[false, true, true], 7).survives_stop(&BTreeSet::from([3])));
    }
}
