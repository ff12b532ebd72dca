//! Fetches from one leader over one connection and one fetch session (Kafka's `ReplicaFetcherThread`).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use foldhash::HashMap;
use ottla_client::Connection;
use ottla_metrics::line_budget::LineBudget;
use ottla_metrics::{Count, Window};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic, ReplicaState};
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::{FetchRequest, FetchResponse, ListOffsetsRequest};
use ottla_protocol::wire::Records;
use ottla_replica::Fetched;
use ottla_replication::EpochEnd;
use ottla_replication::follower::{LeaderOffset, OffsetQuery};
use parking_lot::Mutex;
use serde_json::json;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};
use tracing::{debug, info, warn};
use uuid::Uuid;

use super::fetch_session_handler::FetchSessionHandler;
use super::partition_states::{FollowerPartition, Key, PartitionStates};
use crate::config::connections;
use crate::config::loggers::SLOW_REQUEST_LOGGER;
use crate::lifecycle::clock::wall_ms;
use crate::partition::ReplicaManager;
use crate::partition::{FollowerRequest, Partition};

/// The first Fetch version that carries the follower's broker epoch (KIP-903).
const REPLICA_STATE_VERSION: i16 = 15;
/// The initial backoff after a failure. It doubles up to `replica.fetch.backoff.ms`.
const MIN_BACKOFF: Duration = Duration::from_millis(20);
/// How long to wait for a change when there is nothing to fetch.
const IDLE: Duration = Duration::from_secs(3600);
/// Up to this many partitions, a new one interrupts the fetch in flight: the fetcher reconnects and sends a
/// full fetch. With more, that costs more than it saves, so the new partition waits for up to
/// `replica.fetch.wait.max.ms`.
const MAX_PARTITIONS_TO_RECONNECT: usize = 2_000;

/// A change to a fetcher's set of partitions.
#[derive(Debug)]
pub(super) enum Change {
    /// Add or refresh a partition.
    Join(Key, Arc<Partition>),
    /// Remove a partition.
    Leave(Key),
}

/// The pending partition changes of one leader's fetcher task.
#[derive(Debug)]
pub(super) struct ReplicaFetcher {
    leader: i32,
    changes: Mutex<Vec<Change>>,
    changed: Notify,
    /// Whether a change should interrupt the fetch in flight.
    is_urgent: AtomicBool,
    fetches: Count,
    window: Mutex<Window<u64>>,
    slow_lines: LineBudget,
}

impl ReplicaFetcher {
    pub(super) fn new(leader: i32) -> ReplicaFetcher {
        ReplicaFetcher {
            leader,
            changes: Mutex::default(),
            changed: Notify::new(),
            is_urgent: AtomicBool::new(false),
            fetches: Count::default(),
            window: Mutex::new(Window::new(std::time::Instant::now())),
            slow_lines: LineBudget::new(10, 10),
        }
    }

    /// Returns the recent Fetch responses per second.
    pub(super) fn fetch_rate(&self, now: std::time::Instant) -> f64 {
        self.window.lock().rate(self.fetches.get(), now)
    }

    /// Queues a change. Call [`ReplicaFetcher::wake`] after the last one.
    pub(super) fn put(&self, change: Change, is_urgent: bool) {
        self.changes.lock().push(change);
        if is_urgent {
            self.is_urgent.store(true, Ordering::Release);
        }
    }

    /// Wakes the fetcher task to apply the queued changes.
    pub(super) fn wake(&self) {
        self.changed.notify_one();
    }

    fn apply_changes(&self, states: &mut PartitionStates<Arc<Partition>>) {
        self.is_urgent.store(false, Ordering::Release);
        for change in std::mem::take(&mut *self.changes.lock()) {
            match change {
                Change::Join(key, partition) => states.join(key, partition),
                Change::Leave(key) => states.leave(key),
            }
        }
    }
}

impl FollowerPartition for Arc<Partition> {
    fn next_request(&self, leader: i32) -> FollowerRequest {
        match self.following() {
            Some((followed, _)) if followed == leader => self.next_fetcher_request(),
            _ => FollowerRequest::Nothing,
        }
    }

    fn topic(&self) -> &str {
        Partition::topic(self)
    }
}

/// Fetches until it is aborted.
pub(super) async fn run(replicas: Arc<ReplicaManager>, fetcher: Arc<ReplicaFetcher>) {
    let mut states = PartitionStates::new(fetcher.leader);
    let mut pause = MIN_BACKOFF;
    let mut is_down = false;
    let mut failures = 0;
    // A leader cannot tell which process sent a fetch without a broker epoch. Delayed past a restart, it would count for the
    // next process, which may lack those records.
    while replicas.lifecycle().broker_epoch() < 0 {
        sleep(MIN_BACKOFF).await;
    }
    loop {
        let max_backoff = Duration::from_millis(replicas.brokers().fetch_backoff_ms().max(1) as u64);
        let connection = match connect(&replicas, fetcher.leader, failures).await {
            Ok(connection) => connection,
            Err(why) => {
                if !is_down {
                    warn!("[ReplicaFetcher leaderId={}] cannot fetch: {why}", fetcher.leader);
                }
                is_down = true;
                failures += 1;
                sleep(pause).await;
                pause = (pause * 2).min(max_backoff);
                continue;
            }
        };
        if is_down {
            info!("[ReplicaFetcher leaderId={}] fetching again", fetcher.leader);
        }
        (is_down, failures) = (false, 0);
        let began = Instant::now();
        match fetch_from(&replicas, &fetcher, &connection, &mut states).await {
            Ended::Changed => {}
            Ended::Failed(why) => {
                if pause == MIN_BACKOFF {
                    warn!("[ReplicaFetcher leaderId={}] fetch failed, reconnecting: {why}", fetcher.leader);
                }
                sleep(pause).await;
            }
        }
        connection.close();
        pause = if began.elapsed() > max_backoff { MIN_BACKOFF } else { (pause * 2).min(max_backoff) };
    }
}

async fn connect(replicas: &ReplicaManager, leader: i32, failures: u32) -> Result<Connection, String> {
    let config = replicas.config();
    let image = replicas.image();
    let broker = image.broker(leader).ok_or("the leader is not registered")?;
    let name = &config.listeners.inter_broker_name;
    let endpoint = broker.endpoint(name).ok_or_else(|| format!("the leader has no listener {name}"))?;
    let options = connections::leader(&config, failures);
    let security = &replicas.dynamic_config().outbound().to_brokers;
    let connected = Connection::secured(&endpoint.host, endpoint.port, &options, security).await;
    connected.map_err(|error| error.to_string())
}

/// The reason why a fetch loop ended.
enum Ended {
    /// The fetch in flight lacks new partitions.
    Changed,
    Failed(String),
}

async fn fetch_from(
    replicas: &ReplicaManager,
    fetcher: &ReplicaFetcher,
    connection: &Connection,
    states: &mut PartitionStates<Arc<Partition>>,
) -> Ended {
    let mut session = FetchSessionHandler::default();
    states.session_lost();
    let config = replicas.config();
    let socket_timeout = Duration::from_millis(config.replication.socket_timeout_ms.max(1) as u64);
    let max_backoff = Duration::from_millis(replicas.brokers().fetch_backoff_ms().max(1) as u64);
    let version = match connection.version_of::<FetchRequest>() {
        Ok(version) => version,
        Err(error) => return Ended::Failed(error.to_string()),
    };
    let link = replicas.brokers().links.open(fetcher.leader, replicas.brokers().now_ms());
    // Without a fetch in flight, the loop below does not notice the end of the connection.
    let (closed, watched) = (connection.closed(), link.clone());
    tokio::spawn(async move {
        closed.await;
        watched.close();
    });
    loop {
        fetcher.apply_changes(states);
        let offsets = states.evaluate(Instant::now(), replicas.brokers().now_ms());
        if !offsets.is_empty() {
            for (key, partition, query) in offsets {
                // Re-evaluate whatever the outcome, so that a broken connection does not lose the query.
                states.due(key);
                if let Err(why) = list_offset(replicas, connection, &partition, query).await {
                    return Ended::Failed(why);
                }
            }
            continue;
        }
        // Send removals even with nothing to fetch, or the leader keeps waiting for this follower.
        let has_removals = !session.is_full_fetch() && states.has_forgotten();
        if states.fetching() == 0 && !has_removals {
            let until = states.next_timer().unwrap_or_else(|| Instant::now() + IDLE);
            let _ = timeout_at(until, fetcher.changed.notified()).await;
            continue;
        }
        let request = request(replicas, &session, states, version);
        let reply = connection.call_within(version, &request, socket_timeout);
        let mut reply = std::pin::pin!(reply);
        let response = loop {
            tokio::select! {
                response = &mut reply => break response,
                () = fetcher.changed.notified() => {
                    // The leader handles requests in order, so a new partition would wait behind this fetch.
                    if fetcher.is_urgent.load(Ordering::Acquire) && states.fetching() <= MAX_PARTITIONS_TO_RECONNECT {
                        return Ended::Changed;
                    }
                }
            }
        };
        match response {
            Ok(response) => {
                fetcher.fetches.add(1);
                link.touch(replicas.brokers().now_ms());
                let received = Instant::now();
                if let Err(why) = handle_response(&mut session, states, response, max_backoff) {
                    debug!("[ReplicaFetcher leaderId={}] {why}", fetcher.leader);
                }
                log_if_slow(replicas, fetcher, received.elapsed());
            }
            Err(error) => return Ended::Failed(error.to_string()),
        }
    }
}

/// Writes a slow append to the slow-request log. On the leader it shows only as the remote time of Produce requests.
fn log_if_slow(replicas: &ReplicaManager, fetcher: &ReplicaFetcher, time: Duration) {
    if replicas.dynamic_config().is_slow_request(time)
        && let Some(suppressed) = fetcher.slow_lines.spend(wall_ms())
    {
        let summary = json!({ "leaderId": fetcher.leader, "localTimeMs": time.as_micros() as f64 / 1000.0 });
        warn!(target: SLOW_REQUEST_LOGGER, "Slow replica append:{summary}{suppressed}");
    }
}

fn request(
    replicas: &ReplicaManager,
    session: &FetchSessionHandler,
    states: &mut PartitionStates<Arc<Partition>>,
    version: i16,
) -> FetchRequest {
    let config = replicas.config();
    let replication = &config.replication;
    let (session_id, session_epoch) = session.next();
    let (named, forgotten) = states.build_request(session.is_full_fetch());
    let mut topics: HashMap<Uuid, FetchTopic> = HashMap::default();
    for ((topic_id, index), partition, fetch) in named {
        let topic = topics.entry(topic_id).or_insert_with(|| FetchTopic {
            topic: partition.topic().to_owned(),
            topic_id,
            partitions: Vec::new(),
        });
        topic.partitions.push(FetchPartition {
            partition: index,
            current_leader_epoch: fetch.leader_epoch,
            fetch_offset: fetch.offset,
            last_fetched_epoch: fetch.last_epoch.unwrap_or(-1),
            log_start_offset: fetch.log_start,
            partition_max_bytes: replication.fetch_max_bytes,
            replica_directory_id: replicas.dirs()[partition.dir()].id(),
            high_watermark: fetch.high_watermark,
        });
    }
    let mut forgotten_topics: HashMap<Uuid, ForgottenTopic> = HashMap::default();
    for ((topic_id, index), topic) in forgotten {
        let empty = || ForgottenTopic { topic, topic_id, partitions: Vec::new() };
        forgotten_topics.entry(topic_id).or_insert_with(empty).partitions.push(index);
    }
    let state =
        ReplicaState { replica_id: replicas.node_id(), replica_epoch: replicas.lifecycle().broker_epoch() };
    assert!(state.replica_epoch >= 0, "a follower fetches only after its broker has registered");
    FetchRequest {
        max_wait_ms: replication.fetch_wait_max_ms,
        min_bytes: replication.fetch_min_bytes,
        max_bytes: replication.fetch_response_max_bytes,
        session_id,
        session_epoch,
        topics: topics.into_values().collect(),
        forgotten_topics_data: forgotten_topics.into_values().collect(),
        ..from_replica(state, version)
    }
}

/// Returns an empty request that identifies the follower in the field that `version` has.
fn from_replica(state: ReplicaState, version: i16) -> FetchRequest {
    match version >= REPLICA_STATE_VERSION {
        true => FetchRequest { replica_state: state, ..Default::default() },
        false => FetchRequest { replica_id: state.replica_id, ..Default::default() },
    }
}

fn handle_response(
    session: &mut FetchSessionHandler,
    states: &mut PartitionStates<Arc<Partition>>,
    response: FetchResponse,
    max_backoff: Duration,
) -> Result<(), String> {
    if response.error_code != 0 {
        session.reset();
        states.session_lost();
        let error = ErrorCode::from_i16(response.error_code).unwrap_or(ErrorCode::UnknownServerError);
        return Err(format!("lost the fetch session: {}", error.name()));
    }
    session.on_response(response.session_id);
    // Responses before version 13 identify topics by name.
    let by_name = response.responses.iter().any(|topic| topic.topic_id.is_nil());
    let ids: HashMap<String, Uuid> = match by_name {
        true => states.topic_ids().into_iter().map(|(name, id)| (name.to_owned(), id)).collect(),
        false => HashMap::default(),
    };
    for topic in &response.responses {
        let id = match topic.topic_id.is_nil() {
            true => ids.get(&topic.topic).copied().unwrap_or_default(),
            false => topic.topic_id,
        };
        for data in &topic.partitions {
            handle_partition_response(states, (id, data.partition_index), data, max_backoff);
        }
    }
    if session.is_full_fetch() {
        // The leader created no session, so the next request is a full fetch again.
        states.session_lost();
    }
    Ok(())
}

fn handle_partition_response(
    states: &mut PartitionStates<Arc<Partition>>,
    key: Key,
    data: &PartitionData,
    max_backoff: Duration,
) {
    let Some((partition, sent_request)) = states.on_response(key) else { return };
    let error = match data.error_code {
        0 => None,
        code => Some(ErrorCode::from_i16(code).unwrap_or(ErrorCode::UnknownServerError)),
    };
    // These errors are transient while the leader's metadata lags behind ours.
    let is_leader_stale = matches!(
        error,
        Some(
            ErrorCode::UnknownTopicId
                | ErrorCode::UnknownTopicOrPartition
                | ErrorCode::NotLeaderOrFollower
                | ErrorCode::UnknownLeaderEpoch
        )
    );
    if is_leader_stale && states.back_off(key, Instant::now(), max_backoff) {
        return;
    }
    if !is_leader_stale {
        states.clear_backoff(key);
    }
    let reply = match error {
        Some(error) => Err(error),
        None => Ok(Fetched {
            diverging: (data.diverging_epoch.end_offset >= 0).then_some(EpochEnd {
                epoch: data.diverging_epoch.epoch,
                end_offset: data.diverging_epoch.end_offset,
            }),
            records: match &data.records {
                Some(Records::Bytes(bytes)) => &bytes[..],
                _ => &[],
            },
            high_watermark: data.high_watermark,
            log_start: data.log_start_offset,
            has_gaps: data.has_gaps,
        }),
    };
    partition.fetched(&sent_request, reply);
}

/// Queries the leader's log start or end offset with ListOffsets.
async fn list_offset(
    replicas: &ReplicaManager,
    connection: &Connection,
    partition: &Arc<Partition>,
    query: OffsetQuery,
) -> Result<(), String> {
    let sent_request = ListOffsetsPartition {
        partition_index: partition.index(),
        current_leader_epoch: query.leader_epoch,
        timestamp: match query.which {
            LeaderOffset::Latest => -1,
            LeaderOffset::Earliest => -2,
        },
    };
    let topic = ListOffsetsTopic { name: partition.topic().to_owned(), partitions: vec![sent_request] };
    let request =
        ListOffsetsRequest { replica_id: replicas.node_id(), topics: vec![topic], ..Default::default() };
    let response = connection.call(&request).await.map_err(|error| error.to_string())?;
    let found = response.topics.first().and_then(|topic| topic.partitions.first());
    let reply = match found {
        Some(found) if found.error_code == 0 => Ok(found.offset),
        Some(found) => Err(ErrorCode::from_i16(found.error_code).unwrap_or(ErrorCode::UnknownServerError)),
        None => Err(ErrorCode::UnknownServerError),
    };
    partition.on_list_offsets_response(&query, reply);
    Ok(())
}

#[cfg(test)]
mod tests {
    use ottla_protocol::wire::Message;

    use super::*;

    /// Version 13 is the highest of Kafka 3.3.
    #[test]
    fn a_fetch_identifies_the_follower_in_every_version() {
        for version in 13..=FetchRequest::MAX_VERSION {
            let partition = FetchPartition {
                last_fetched_epoch: 4,
                replica_directory_id: Uuid::from_u128(101),
                high_watermark: 9,
                ..Default::default()
            };
            let topic = FetchTopic {
                topic: "t".to_owned(),
                topic_id: Uuid::from_u128(7),
                partitions: vec![partition],
            };
            let state = ReplicaState { replica_id: 3, replica_epoch: 40 };
            let request = FetchRequest { topics: vec![topic], ..from_replica(state, version) };
            let read = FetchRequest::decode(&request.to_vec(version).unwrap(), version).unwrap();
            let ids = (read.replica_id, read.replica_state.replica_id);
            assert_eq!(ids, if version < 15 { (3, -1) } else { (-1, 3) });
        }
    }
}
