//! `ottla node remove`: drains nodes, removes their voters and unregisters them.
//!
//! A running broker would register again, so the last step waits until it has stopped. A voter is removed before that,
//! because the quorum might not survive its stop otherwise.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use ottla_client::Cluster;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{
    RemoveRaftVoterRequest, UnregisterBrokerRequest, UnregisterControllerRequest,
};

use super::drain::{self, Plan};
use super::members::{Members, POLL_INTERVAL, SETTLE_TIMEOUT};
use super::{Leaving, named, words};
use crate::native::join;
use crate::native::outcomes::default_error_message;
use crate::native::rebalance::progress::Terminal;

/// How long to watch whether a removed voter joins again (`controller.quorum.auto.join.enable`).
const AUTO_JOIN_DELAY: Duration = Duration::from_secs(6);
/// How long the nodes must appear stopped. A new quorum leader does not know its followers at first.
const STOPPED_FOR: Duration = Duration::from_secs(3);

pub(super) async fn run(arguments: &Leaving, no_wait: bool) -> Result<(), String> {
    let cluster = join(&arguments.nodes.bootstrap).await?;
    let (ids, leaving) = (arguments.nodes.ids(), arguments.drain());
    let members = Members::fetch_settled(&cluster).await?;
    let plan = Plan::fetch(&cluster, &members, &leaving, &mut Terminal::default()).await?;
    let voters = removable_voters(&cluster, &ids).await?.1;
    let known = &plan.known_ids(&members) & &ids;
    for id in ids.difference(&known) {
        println!("node {id} is not in the cluster, which has {}", named(&members.ids()));
    }
    if known.is_empty() {
        // A stopped controller that is no voter is visible only to controllers.
        return if arguments.yes { unregister(&cluster, &ids).await } else { Ok(()) };
    }
    plan.print(arguments);
    if !voters.is_empty() {
        println!("plan: remove {} from the quorum", named(&voters));
    }
    println!("plan: unregister {} once stopped", named(&known));
    if !arguments.is_confirmed()? {
        return Ok(());
    }
    drain::empty(&cluster, &leaving, Some(arguments.throttle), None, &mut Terminal::default()).await?;
    let removed = remove_voters(&cluster, &ids).await?;
    if !await_stop(&cluster, &ids, &removed, no_wait).await? {
        return Ok(());
    }
    // A topic may have been created on them since, or a voter may have joined again.
    drain::empty(&cluster, &leaving, Some(arguments.throttle), None, &mut Terminal::default()).await?;
    remove_voters(&cluster, &ids).await?;
    unregister(&cluster, &ids).await?;
    println!("removed {}", named(&known));
    Ok(())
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
async fn remove_voters(cluster: &Cluster, ids: &BTreeSet<i32>) -> Result<BTreeSet<i32>, String> {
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
                println!("removed node {id} from the quorum");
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
) -> Result<bool, String> {
    let (start, mut seen_at, mut has_asked) = (Instant::now(), Instant::now(), false);
    loop {
        let members = Members::fetch(cluster).await?;
        let running: BTreeSet<i32> = ids.iter().copied().filter(|id| members.is_running(*id)).collect();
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
                println!(
                    "{} can be stopped now\n    next: stop it, then run ottla node remove {}",
                    named(&running),
                    words(ids)
                );
                return Ok(false);
            }
            println!("stop {} now; waiting, because a running node would register again", named(&running));
            has_asked = true;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn unregister(cluster: &Cluster, ids: &BTreeSet<i32>) -> Result<(), String> {
    for &id in ids {
        let failed =
            |why: &str| format!("failed to unregister broker {id}: {why}\n    next: run this command again");
        let response = cluster.controller(&UnregisterBrokerRequest { broker_id: id }).await;
        let response = response.map_err(|error| failed(&error.to_string()))?;
        match ErrorCode::from_i16(response.error_code) {
            Some(ErrorCode::None) => println!("unregistered broker {id}"),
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
            println!("unregistered controller {id}");
        }
    }
    Ok(())
}
