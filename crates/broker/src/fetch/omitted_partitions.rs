//! Detects partitions that a follower has dropped from its fetch session.

use std::sync::Arc;
use std::time::Duration;

use super::params::TopicRef;
use crate::partition::ReplicaManager;

/// How long a follower may omit a partition. After an error it backs off for `replica.fetch.backoff.ms`.
const GRACE_PERIOD: Duration = Duration::from_secs(5);
const MAX_LOCK_WAIT: Duration = Duration::from_millis(100);

/// Checks after a grace period whether the follower has resumed fetching these partitions. If it has not, the
/// cause may be permanent, so the leader stops waiting for it.
pub(crate) fn watch_omitted_partitions(
    replicas: &Arc<ReplicaManager>,
    replica: i32,
    omitted: Vec<(TopicRef, i32)>,
) {
    let (replicas, since_ms) = (replicas.clone(), replicas.brokers().now_ms());
    crate::event_loop::spawn(async move {
        tokio::time::sleep(GRACE_PERIOD).await;
        for (topic, index) in omitted {
            let partition = match topic {
                TopicRef::Id(id) => replicas.partitions().by_id(id, index),
                TopicRef::Name(name) => replicas.partitions().by_name(&name, index),
            };
            if let Some(partition) = partition {
                // The next check is a whole lag time away, so a briefly held lock is worth waiting for.
                let _ = tokio::time::timeout(MAX_LOCK_WAIT, partition.until_unlocked()).await;
                partition.follower_left(replica, since_ms);
            }
        }
    });
}
