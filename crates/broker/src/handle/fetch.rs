//! Fetch (key 1): parses the request and finds its session. [`crate::fetch`] does the work.

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::messages::{FetchRequestView, FetchResponse};
use ottla_quota::channel::FetchQuotas;
use ottla_replication::follower;
use uuid::Uuid;

use crate::fetch::{
    DelayedFetch, FetchParams, FetchPartition, FetchSession, LastSession, SessionError, SessionRequest,
    TopicRef, watch_omitted_partitions,
};
use crate::partition::Reader;
use crate::reply::{CloseReason, Outcome};
use crate::request::Call;
use crate::services::Services;

/// The first version that names topics by id (KIP-516).
const IDS_FROM: i16 = 13;
/// The first version that carries the follower's broker epoch (KIP-903).
const REPLICA_STATE_FROM: i16 = 15;
/// The first version whose clients may read from followers (KIP-392).
const FOLLOWERS_FROM: i16 = 11;
/// The `replica.selector.class` that enables rack-aware fetching from followers.
const BY_RACK: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
/// The memory that one partition uses during a fetch: in the request, the session and the response.
const PARTITION_BYTES: usize =
    size_of::<FetchPartition>() + FetchSession::PARTITION_BYTES + size_of::<PartitionData>();

pub(crate) fn handle(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: FetchRequestView<'_> = call.view()?;
    if let Some(outcome) = super::repair::fetch(call, &request) {
        return Ok(outcome);
    }
    let (version, services) = (call.version(), call.services());
    let count = request.topics.iter().map(|topic| 1 + topic.partitions.len()).sum();
    call.check_response_size(count, PARTITION_BYTES)?;
    let count = request.forgotten_topics_data.iter().map(|topic| 1 + topic.partitions.len()).sum();
    call.check_response_size(count, 2 * size_of::<(TopicRef, i32)>())?;
    if version < IDS_FROM {
        call.check_name_copies(request.topics.iter().map(|it| (it.topic, it.partitions.len())))?;
        call.check_name_copies(
            request.forgotten_topics_data.iter().map(|it| (it.topic, it.partitions.len())),
        )?;
    }
    let forgotten: Vec<(TopicRef, i32)> = request
        .forgotten_topics_data
        .iter()
        .flat_map(|t| {
            let topic = topic_ref(version, t.topic, t.topic_id, services);
            t.partitions.iter().map(move |p| (topic.clone(), p))
        })
        .collect();
    let mut params = params(call, &request);
    call.context.channel.set_is_follower(params.replica().is_some());
    let quotas = quotas(call);
    if let Some(quotas) = &quotas {
        params.max_bytes = params.max_bytes.min(quotas.max_bytes());
        params.min_bytes = params.min_bytes.min(params.max_bytes);
    }
    if let Reader::Replica { id, .. } = params.reader {
        let brokers = services.replicas.brokers();
        let now_ms = brokers.now_ms();
        match call.context.follower_link.get() {
            Some(link) => link.touch(now_ms),
            // Authorization removes all topics if the principal may not fetch as a follower.
            None if request.topics.is_empty() => {}
            None => _ = call.context.follower_link.set(brokers.links.open(id, now_ms)),
        }
    }
    // A follower's cache is its connection's own, so it needs no shortcut.
    let unused = LastSession::default();
    call.context.set_follower(params.replica().is_some());
    let (sessions, last) = match params.replica() {
        Some(replica) => {
            if !forgotten.is_empty() {
                watch_omitted_partitions(&services.replicas, replica, forgotten.clone());
            }
            (&call.context.replica_session, &unused)
        }
        None => (&services.fetch_sessions, &call.context.last_session),
    };
    let session = SessionRequest {
        id: request.session_id,
        epoch: request.session_epoch,
        uses_ids: version >= IDS_FROM,
        requested: requested(&request, version, services),
        forgotten,
    };
    // Allow for partitions that have been deleted, but not for far more than exist.
    let most = || 2 * services.replicas.partitions().count();
    let context =
        match sessions.context(session, last, call.now_ms(), most, || Uuid::new_v4().as_u128() as i32) {
            Ok(context) => context,
            Err(error) => return refuse(call, error),
        };
    DelayedFetch {
        thread: call.thread.fetch.clone(),
        params,
        context,
        quotas,
        beyond_end: Default::default(),
    }
    .start()
}

/// Returns the client's quotas, if it has any.
fn quotas(call: &Call<'_>) -> Option<FetchQuotas> {
    let (all, user) = (&call.services().quotas, &call.context.principal.name);
    let client_quotas = call.context.channel.quotas(all, user, call.head.client_id.unwrap_or_default())?;
    Some(FetchQuotas::new(all.clone(), client_quotas))
}

fn refuse(call: &Call<'_>, error: SessionError) -> Result<Outcome, CloseReason> {
    let error = match error {
        SessionError::NotFound => ErrorCode::FetchSessionIdNotFound,
        SessionError::InvalidEpoch => ErrorCode::InvalidFetchSessionEpoch,
        SessionError::TopicIdMismatch => ErrorCode::FetchSessionTopicIdError,
    };
    call.reply(&FetchResponse { error_code: error.code(), ..Default::default() })
}

fn params(call: &Call<'_>, request: &FetchRequestView<'_>) -> FetchParams {
    let (version, config) = (call.version(), call.services().config.peek());
    let max_bytes = request.max_bytes.clamp(0, config.requests.fetch_max_bytes) as usize;
    let id =
        if version >= REPLICA_STATE_FROM { request.replica_state.replica_id } else { request.replica_id };
    let reader = match id {
        0.. => Reader::Replica { id, broker_epoch: request.replica_state.replica_epoch, counts: true },
        _ => Reader::Client {
            committed: request.isolation_level == 1,
            from_followers: version >= FOLLOWERS_FROM,
        },
    };
    let by_rack = || config.settings().text("replica.selector.class").as_deref() == Some(BY_RACK);
    let has_rack = matches!(reader, Reader::Client { from_followers: true, .. })
        && !request.rack_id.is_empty()
        && by_rack();
    FetchParams {
        to: call.reply_to(),
        listener_name: call.context.listener_name.clone(),
        meter: matches!(reader, Reader::Client { .. }).then(|| call.context.meter.clone()),
        reader,
        max_wait_ms: request.max_wait_ms.max(0) as u64,
        min_bytes: (request.min_bytes.max(0) as usize).min(max_bytes),
        max_bytes,
        rack: if has_rack { request.rack_id.to_owned() } else { String::new() },
    }
}

fn topic_ref(version: i16, name: &str, id: Uuid, services: &Services) -> TopicRef {
    if version >= IDS_FROM {
        return TopicRef::Id(id);
    }
    TopicRef::Name(services.replicas.partitions().name(name).unwrap_or_else(|| name.into()))
}

fn requested(request: &FetchRequestView<'_>, version: i16, services: &Services) -> Vec<FetchPartition> {
    let mut requested = Vec::new();
    for topic in request.topics {
        let topic_ref = topic_ref(version, topic.topic, topic.topic_id, services);
        requested.reserve(topic.partitions.len());
        requested.extend(topic.partitions.iter().map(|p| FetchPartition {
            topic: topic_ref.clone(),
            partition: p.partition,
            fetch: follower::Fetch {
                leader_epoch: p.current_leader_epoch,
                offset: p.fetch_offset,
                last_epoch: (p.last_fetched_epoch >= 0).then_some(p.last_fetched_epoch),
                log_start: p.log_start_offset,
                high_watermark: p.high_watermark,
            },
            max_bytes: p.partition_max_bytes,
        }));
    }
    requested
}
