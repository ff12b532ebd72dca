//! Streams cluster changes: brokers, leaders, ISRs and lag.
//!
//! The cluster is polled while a watch is open, once for all watchers of the same session. Each watcher
//! receives the differences from its last snapshot.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_protocol::messages::MetadataResponse;
use tokio::sync::{Mutex, OwnedSemaphorePermit, mpsc, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;

use crate::api::ApiError;
use crate::auth::{AuthError, ConsoleUser};
use crate::messages::{Group, Lag, Node, Partition, Topic, WatchResponse};
use crate::observed::LocalNode;

/// The minimum poll interval.
const PERIOD: Duration = Duration::from_millis(250);
/// The interval is also at least this many times the duration of the last poll.
const REST: u32 = 10;
/// An empty keep-alive message is sent after this long without a change.
const KEEP_ALIVE: Duration = Duration::from_secs(30);
/// The maximum number of partitions per message.
const MAX_PARTITIONS: usize = 5_000;

/// A snapshot of the cluster.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct ClusterSnapshot {
    cluster_id: String,
    controller_id: i32,
    nodes: BTreeMap<i32, Node>,
    topics: BTreeMap<String, BTreeMap<i32, Partition>>,
    groups: BTreeMap<String, BTreeMap<String, i64>>,
}

impl ClusterSnapshot {
    fn of(
        metadata: MetadataResponse,
        controller: Option<i32>,
        groups: BTreeMap<String, BTreeMap<String, i64>>,
    ) -> ClusterSnapshot {
        let nodes = metadata.brokers.into_iter().map(|broker| {
            let (rack, id) = (broker.rack.unwrap_or_default(), broker.node_id);
            (id, Node { id, host: broker.host, port: broker.port, rack })
        });
        let topics = metadata.topics.into_iter().filter_map(|topic| {
            let partitions = topic.partitions.into_iter().map(|partition| {
                let state = Partition {
                    index: partition.partition_index,
                    leader_id: partition.leader_id,
                    leader_epoch: partition.leader_epoch,
                    replicas: partition.replica_nodes,
                    in_sync: partition.isr_nodes,
                };
                (state.index, state)
            });
            Some((topic.name?, partitions.collect()))
        });
        ClusterSnapshot {
            cluster_id: metadata.cluster_id.unwrap_or_default(),
            controller_id: controller.unwrap_or(-1),
            nodes: nodes.collect(),
            topics: topics.collect(),
            groups,
        }
    }

    /// Returns the changes since `before`, or the full state if it is `None`.
    pub(crate) fn since(&self, before: Option<&ClusterSnapshot>) -> Vec<WatchResponse> {
        let nothing = ClusterSnapshot::default();
        let is_first = before.is_none();
        let before = before.unwrap_or(&nothing);
        let mut first = WatchResponse {
            cluster_id: if is_first { self.cluster_id.clone() } else { String::new() },
            controller_id: (is_first || self.controller_id != before.controller_id)
                .then_some(self.controller_id),
            nodes: changed(&before.nodes, &self.nodes).map(|(_, node)| node.clone()).collect(),
            gone_nodes: gone(&before.nodes, &self.nodes),
            gone_topics: gone(&before.topics, &self.topics),
            gone_groups: gone(&before.groups, &self.groups),
            ..WatchResponse::default()
        };
        let groups = changed(&before.groups, &self.groups).map(|(id, lags)| {
            let lags = lags.iter().map(|(topic, records)| Lag { topic: topic.clone(), records: *records });
            Group { id: id.clone(), lags: lags.collect() }
        });
        first.groups = groups.collect();
        let mut all = vec![first];
        let (none, mut held) = (BTreeMap::new(), 0);
        for (name, partitions) in changed(&before.topics, &self.topics) {
            let known = before.topics.get(name).unwrap_or(&none);
            let updated: Vec<Partition> =
                changed(known, partitions).map(|(_, partition)| partition.clone()).collect();
            for part in updated.chunks(MAX_PARTITIONS) {
                if held + part.len() > MAX_PARTITIONS {
                    held = 0;
                    all.push(WatchResponse::default());
                }
                held += part.len();
                let message = all.last_mut().expect("OPS-2 there is a first message");
                message.topics.push(Topic { name: name.clone(), partitions: part.to_vec() });
            }
        }
        all.retain(|message| *message != WatchResponse::default());
        all
    }
}

/// Returns the entries of `now` that are new or changed.
fn changed<'a, K: Ord, V: PartialEq>(
    before: &BTreeMap<K, V>,
    now: &'a BTreeMap<K, V>,
) -> impl Iterator<Item = (&'a K, &'a V)> {
    now.iter().filter(|(key, value)| before.get(*key) != Some(*value))
}

fn gone<K: Ord + Clone, V>(before: &BTreeMap<K, V>, now: &BTreeMap<K, V>) -> Vec<K> {
    before.keys().filter(|key| !now.contains_key(*key)).cloned().collect()
}

/// The snapshot channel shared by one user's watchers. It exists only while a watch is open.
#[derive(Default)]
pub(crate) struct Watches(Mutex<Weak<watch::Sender<Arc<ClusterSnapshot>>>>);

impl Watches {
    /// Subscribes to the user's snapshots, and starts polling if necessary.
    pub(crate) async fn join(
        node: &Arc<dyn LocalNode>,
        caller: &Arc<ConsoleUser>,
    ) -> Result<watch::Receiver<Arc<ClusterSnapshot>>, ApiError> {
        let mut held = caller.watches.0.lock().await;
        if let Some(snapshot) = held.upgrade() {
            return Ok(snapshot.subscribe());
        }
        let (snapshot, watching) = watch::channel(Arc::new(fetch_snapshot(node, caller).await?));
        let snapshot = Arc::new(snapshot);
        *held = Arc::downgrade(&snapshot);
        tokio::spawn(poll_cluster(node.clone(), caller.clone(), snapshot));
        Ok(watching)
    }
}

async fn fetch_snapshot(
    node: &Arc<dyn LocalNode>,
    caller: &ConsoleUser,
) -> Result<ClusterSnapshot, ApiError> {
    let metadata = caller.client_handle.brokers().await?.metadata(None).await?;
    let survey = caller.offset_cache.begun(&caller.client_handle);
    let lags = survey.map(|survey| survey.lags()).unwrap_or_default();
    Ok(ClusterSnapshot::of(metadata, node.status().leader, lags))
}

/// Polls until the last watcher leaves or the user's credentials are rejected. A failed poll leaves the
/// snapshot unchanged.
async fn poll_cluster(
    node: Arc<dyn LocalNode>,
    caller: Arc<ConsoleUser>,
    snapshot: Arc<watch::Sender<Arc<ClusterSnapshot>>>,
) {
    let mut pause = PERIOD;
    while timeout(pause, snapshot.closed()).await.is_err() {
        let started = Instant::now();
        let counts = caller.reverify_if_due().await;
        if matches!(counts, Err(AuthError::InvalidCredentials)) {
            return;
        }
        if counts.is_ok()
            && let Ok(now) = fetch_snapshot(&node, &caller).await
        {
            snapshot.send_if_modified(|before| {
                let has_changed = **before != now;
                if has_changed {
                    *before = Arc::new(now);
                }
                has_changed
            });
        }
        pause = PERIOD.max(REST * started.elapsed());
    }
}

/// Streams changes to one watcher, encoded by `write`, until it disconnects. Holds `permit` until then.
pub(crate) fn stream_changes<T: Send + 'static>(
    mut snapshot: watch::Receiver<Arc<ClusterSnapshot>>,
    permit: OwnedSemaphorePermit,
    write: fn(WatchResponse) -> T,
) -> ReceiverStream<T> {
    let (sender, receiver) = mpsc::channel(1);
    tokio::spawn(async move {
        let mut before: Option<Arc<ClusterSnapshot>> = None;
        loop {
            let now = snapshot.borrow_and_update().clone();
            for change in now.since(before.as_deref()) {
                if sender.send(write(change)).await.is_err() {
                    return;
                }
            }
            before = Some(now);
            tokio::select! {
                changed = snapshot.changed() => if changed.is_err() { break },
                () = sender.closed() => break,
                () = sleep(KEEP_ALIVE) => if sender.send(write(WatchResponse::default())).await.is_err() { break },
            }
        }
        drop(permit);
    });
    ReceiverStream::new(receiver)
}

#[cfg(test)]
mod tests;
