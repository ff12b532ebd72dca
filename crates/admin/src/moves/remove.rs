//! Drains nodes, removes their voters and unregisters them.
//!
//! A running broker would register again, so the last step waits until it has stopped. A voter is removed before that,
//! because the quorum might not survive its stop otherwise.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use ottla_base::sort::CollectBTree;
use ottla_client::Cluster;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{
    RemoveRaftVoterRequest, UnregisterBrokerRequest, UnregisterControllerRequest,
};

use super::drain::{self, Drain};
use super::members::{Members, POLL_INTERVAL, SETTLE_TIMEOUT};
use super::{Goal, Observer, Plan, default_error_message, named, words};
use crate::{Admin, Error};

/// How long to watch whether a removed voter joins again (`controller.quorum.auto.join.enable`).
const AUTO_JOIN_DELAY: Duration = Duration::from_secs(6);
/// How long the nodes must appear stopped. A new quorum leader does not know its followers at first.
const STOPPED_FOR: Duration = Duration::from_secs(3);

/// The steps that [`Admin::remove_nodes`] will take.
#[non_exhaustive]
pub struct Removal {
    /// The moves that empty the nodes.
    pub drain: Plan,
    /// The voters among the nodes, in the order of their removal.
    pub voters: Vec<i32>,
    /// Whether the quorum survives the loss of a running voter now, but not afterwards.
    pub ends_fault_tolerance: bool,
    /// The nodes that are in the cluster or still have replicas.
    pub known: BTreeSet<i32>,
    /// All brokers and quorum members of the cluster.
    pub members: BTreeSet<i32>,
}

impl Admin {
    /// Plans the removal of nodes. It fails if a replica has nowhere to go, or if the quorum would not survive.
    pub async fn plan_removal(
        &self,
        ids: &BTreeSet<i32>,
        allow_fewer_racks: bool,
        observer: &mut dyn Observer,
    ) -> crate::Result<Removal> {
        let (cluster, leaving) = (&self.cluster, Drain { ids: ids.clone(), allow_fewer_racks });
        let members = Members::fetch_settled(cluster).await.map_err(Error::failed)?;
        let work = drain::Plan::fetch(cluster, &members, &leaving, observer).await.map_err(Error::failed)?;
        let (quorum, voters) = removable_voters(cluster, ids).await.map_err(Error::failed)?;
        let ends_fault_tolerance =
            quorum.tolerates_failure(&BTreeSet::new()) && !quorum.tolerates_failure(ids);
        let known = &work.known_ids(&members) & ids;
        let drain = Plan {
            goal: Goal::Drain { ids: leaving.ids, allow_fewer_racks },
            work,
            awaited: BTreeSet::new(),
        };
        Ok(Removal { drain, voters, ends_fault_tolerance, known, members: members.ids() })
    }

    /// Drains nodes, removes them from the quorum, waits until an operator has stopped them, and unregisters them. It resumes an
    /// interrupted run. Without `wait`, it returns false as soon as the nodes may be stopped; call it again afterwards.
    pub async fn remove_nodes(
        &self,
        ids: &BTreeSet<i32>,
        allow_fewer_racks: bool,
        throttle: Option<i64>,
        wait: bool,
        observer: &mut dyn Observer,
    ) -> crate::Result<bool> {
        // Nothing is moved for a removal that the quorum would not survive.
        removable_voters(&self.cluster, ids).await.map_err(Error::failed)?;
        self.drain(ids, allow_fewer_racks, throttle, observer).await?;
        let removed = remove_voters(&self.cluster, ids, observer).await.map_err(Error::failed)?;
        if !await_stop(&self.cluster, ids, &removed, !wait, observer).await.map_err(Error::failed)? {
            return Ok(false);
        }
        // A topic may have been created on them since, or a voter may have joined again.
        self.drain(ids, allow_fewer_racks, throttle, observer).await?;
        remove_voters(&self.cluster, ids, observer).await.map_err(Error::failed)?;
        self.unregister_nodes(ids, observer).await.map(|()| true)
    }

    /// Unregisters stopped brokers and controllers, without moving their replicas.
    pub async fn unregister_nodes(
        &self,
        ids: &BTreeSet<i32>,
        observer: &mut dyn Observer,
    ) -> crate::Result<()> {
        unregister(&self.cluster, ids, observer).await.map_err(Error::failed)
    }
}

/// Returns the members and the voters to remove. Retries briefly, because all followers lag just after an election.
async fn removable_voters(cluster: &Cluster, ids: &BTreeSet<i32>) -> Result<(Members, Vec<i32>), String> {
    let start = Instant::now();
    loop {
        let members = Members::fetch(cluster).await?;
        match members.removal_order(ids) {
            Err(_)
                if start.elapsed() < STOPPED_FOR
                    && !members.voters.values().all(|voter| voter.is_caught_up) =>
            {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            order => return Ok((members, order?)),
        }
    }
}

/// Removes each voter among `ids` once, and returns their ids.
async fn remove_voters(
    cluster: &Cluster,
    ids: &BTreeSet<i32>,
    observer: &mut dyn Observer,
) -> Result<BTreeSet<i32>, String> {
    let (mut removed, start) = (BTreeSet::new(), Instant::now());
    loop {
        let (members, order) = removable_voters(cluster, &(ids - &removed)).await?;
        let Some(&id) = order.first() else { return Ok(removed) };
        let request = RemoveRaftVoterRequest {
            cluster_id: None,
            voter_id: id,
            voter_directory_id: members.voters[&id].directory,
        };
        let failed = |why: &str| {
            format!("failed to remove node {id} from the quorum: {why}\n    next: run this command again")
        };
        let response = cluster.controller(&request).await.map_err(|error| failed(&error.to_string()))?;
        match ErrorCode::from_i16(response.error_code) {
            Some(ErrorCode::None | ErrorCode::VoterNotFound) => {
                observer.info(&format!("removed node {id} from the quorum"));
                removed.insert(id);
            }
            // An election, or another change of the voters, is in progress.
            Some(ErrorCode::RequestTimedOut | ErrorCode::NotLeaderOrFollower)
                if start.elapsed() < SETTLE_TIMEOUT =>
            {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            _ => {
                return Err(failed(
                    response.error_message.as_deref().unwrap_or(default_error_message(response.error_code)),
                ));
            }
        }
    }
}

/// Waits until the nodes have stopped. With `no_wait`, returns false instead as soon as it is safe to stop them.
async fn await_stop(
    cluster: &Cluster,
    ids: &BTreeSet<i32>,
    removed: &BTreeSet<i32>,
    no_wait: bool,
    observer: &mut dyn Observer,
) -> Result<bool, String> {
    let (start, mut seen_at, mut has_asked) = (Instant::now(), Instant::now(), false);
    loop {
        let members = Members::fetch(cluster).await?;
        let running: BTreeSet<i32> = ids.iter().copied().filter(|id| members.is_running(*id)).collect_btree();
        if !running.is_empty() {
            seen_at = Instant::now();
        } else if seen_at.elapsed() >= STOPPED_FOR {
            return Ok(true);
        }
        if !has_asked
            && !running.is_empty()
            && (running.is_disjoint(removed) || start.elapsed() >= AUTO_JOIN_DELAY)
        {
            let rejoined: Vec<&i32> = running.iter().filter(|id| members.voters.contains_key(id)).collect();
            if !rejoined.is_empty() && !members.survives_stop(&running) {
                return Err(format!(
                    "do not stop {}: it joined the quorum again, which would lose its majority\n    next: restart it with \
                     controller.quorum.auto.join.enable=false, and run this command again",
                    named(rejoined)
                ));
            }
            if no_wait {
                observer.info(&format!(
                    "{} can be stopped now\n    next: stop it, then run ottla node remove {}",
                    named(&running),
                    words(ids)
                ));
                return Ok(false);
            }
            observer.info(&format!(
                "stop {} now; waiting, because a running node would register again",
                named(&running)
            ));
            has_asked = true;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn unregister(
    cluster: &Cluster,
    ids: &BTreeSet<i32>,
    observer: &mut dyn Observer,
) -> Result<(), String> {
    for &id in ids {
        let failed =
            |why: &str| format!("failed to unregister broker {id}: {why}\n    next: run this command again");
        let response = cluster.controller(&UnregisterBrokerRequest { broker_id: id }).await;
        let response = response.map_err(|error| failed(&error.to_string()))?;
        match ErrorCode::from_i16(response.error_code) {
            Some(ErrorCode::None) => observer.info(&format!("unregistered broker {id}")),
            Some(ErrorCode::BrokerIdNotRegistered) => {}
            _ => {
                return Err(failed(
                    response.error_message.as_deref().unwrap_or(default_error_message(response.error_code)),
                ));
            }
        }
        // Most metadata versions cannot unregister a controller, and the node may never have been one.
        let response = cluster.controller(&UnregisterControllerRequest { controller_id: id }).await;
        if response.is_ok_and(|response| response.error_code == 0) {
            observer.info(&format!("unregistered controller {id}"));
        }
    }
    Ok(())
}
