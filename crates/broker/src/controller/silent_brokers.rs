//! Early fencing of a broker that has lost power, is frozen or is cut off. It closes no connection, so the active controller acts only
//! when independent witnesses agree:
//!
//! 1. It has had no heartbeat for so long that the broker's leader lease has ended.
//! 2. The broker does not respond to ApiVersions on a new connection. A busy broker does, and so does one whose disk is stalled. This also
//!    protects the brokers from a controller that was itself paused.
//! 3. Another broker has replication connections with it that are all silent, and no broker has one with traffic. A controller that reaches none
//!    of the other brokers may be the one that is cut off, so its own node is then no witness.
//!
//! The broker then counts as [dead](super::broker_liveness), until its next heartbeat. It keeps the leaderships of the topics that it
//! has pinned (`partition/pins`).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ottla_metadata::Decision;
use tokio::time::sleep;
use tracing::warn;

use super::ControllerHost;
use super::broker_liveness::{TIMEOUT_MS, peer_feature, query_peers, replication_peers};
use crate::partition::ReplicaManager;

/// Three times as long as a leader holds a follower's Fetch by default.
const SILENCE_MS: i64 = 1_500;
/// The pause after a broker's heartbeats were late but it was not replaced.
const BACKOFF_MS: i64 = 250;
/// The longest pause. It is shorter than a lease, because a broker can join at any time.
const MAX_PAUSE_MS: i64 = 1_400;

/// Watches the heartbeats whenever this node is the active controller.
pub(crate) async fn run(controller: Arc<ControllerHost>) {
    let config = controller.replicas.static_config();
    if !config.roles.controller || !config.quorum.fences_silent_brokers {
        return;
    }
    let (own, mut leading) = (config.node_id, controller.channel.leading());
    while leading.wait_for(|it| it.active.is_some()).await.is_ok() {
        let ends =
            controller.committed(TIMEOUT_MS, |cx| Decision::read((cx.controller.lease_ends(), cx.now_ms)));
        let (mut ends, now_ms) = ends.await.map(|(ends, _)| ends).unwrap_or_else(|_| (Vec::new(), 0));
        ends.retain(|(id, ..)| *id != own);
        let late: Vec<(i32, i64)> = ends
            .iter()
            .filter(|(.., end_ms)| *end_ms <= now_ms)
            .map(|(id, epoch, _)| (*id, *epoch))
            .collect();
        if !late.is_empty() {
            fence_if_silent(&controller, late).await;
        }
        let pauses =
            ends.iter().map(|(.., end_ms)| if *end_ms <= now_ms { BACKOFF_MS } else { end_ms - now_ms });
        tokio::select! {
            () = sleep(Duration::from_millis(pauses.fold(MAX_PAUSE_MS, i64::min).unsigned_abs())) => {}
            _ = leading.changed() => {}
        }
    }
}

/// Fences those of these brokers, given with their epochs, whose silence the others confirm.
async fn fence_if_silent(controller: &ControllerHost, late: Vec<(i32, i64)>) {
    let (replicas, own) = (&controller.replicas, controller.replicas.node_id());
    let mut reports: Vec<_> = query_peers(replicas, None).join_all().await.into_iter().flatten().collect();
    let has_others =
        replicas.image().brokers.values().filter(|it| it.is_active() && it.id != own).count() > 1;
    if !reports.is_empty() || !has_others {
        reports.push((own, peer_features(replicas).collect()));
    }
    for (id, epoch) in late {
        let Some(witnesses) = witnesses(id, &reports) else { continue };
        let fenced = controller
            .committed(TIMEOUT_MS, move |cx| cx.controller.fence_silent_broker(id, epoch, cx.now_ms));
        if fenced.await.is_ok_and(|(fenced, _)| fenced) {
            warn!(
                "[QuorumController id={own}] early fencing of broker {id}: it sends no heartbeats, does not respond, and is silent \
                 towards the brokers {witnesses:?}; it has lost its leaderships, except those of topics written with acks=0 or acks=1"
            );
        }
    }
}

/// Returns the brokers that find broker `id` silent, if there are any and no report contradicts them.
fn witnesses(id: i32, reports: &[(i32, BTreeSet<String>)]) -> Option<Vec<i32>> {
    let (peer, silence, mut witnesses) = (peer_feature(id), silence_feature(id), Vec::new());
    for (reporter, features) in reports {
        if features.contains(&silence) {
            witnesses.push(*reporter);
        } else if *reporter == id || features.contains(&peer) {
            return None;
        }
    }
    Some(witnesses).filter(|witnesses| !witnesses.is_empty())
}

/// Returns the names of the features with which this broker reports its replication peers, and those of them that are silent.
pub(crate) fn peer_features(replicas: &ReplicaManager) -> impl Iterator<Item = String> {
    let (brokers, peers) = (replicas.brokers(), replication_peers(replicas));
    let silent = &peers - &brokers.links.peers(brokers.now_ms() - SILENCE_MS);
    peers.into_iter().map(peer_feature).chain(silent.into_iter().map(silence_feature))
}

fn silence_feature(id: i32) -> String {
    format!("ottla.replication.silent={id}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_witness_is_needed_and_none_may_contradict_it() {
        let silent = (1, BTreeSet::from([peer_feature(9), silence_feature(9)]));
        let (hears, unrelated, itself) =
            ((2, BTreeSet::from([peer_feature(9)])), (3, BTreeSet::new()), (9, BTreeSet::new()));
        assert_eq!(witnesses(9, &[silent.clone(), unrelated.clone()]), Some(vec![1]));
        assert_eq!(witnesses(9, &[unrelated]), None);
        assert_eq!(witnesses(9, &[silent.clone(), hears]), None);
        assert_eq!(witnesses(9, &[silent, itself]), None);
    }
}
