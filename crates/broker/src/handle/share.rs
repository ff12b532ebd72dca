//! ShareFetch (key 78) and ShareAcknowledge (key 79): request validation. [`crate::share`] does the work.

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::share_acknowledge_response::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeTopicResponse,
};
use ottla_protocol::messages::{
    ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
    share_fetch_response,
};
use ottla_security::authorizer::{Access, Operation, Resource};
use ottla_share::{Acknowledged, AcquireLimits, AcquireMode, SessionError, SessionOwner, SessionPartition};
use uuid::Uuid;

use crate::reply::{ByTopic, CloseReason, Outcome};
use crate::request::Call;
use crate::share::{self, DelayedShareFetch, PartitionAcks, ShareFetchParams, leader_of};

/// The epoch of a session's first request, and of its last.
const INITIAL_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;
/// The `ShareAcquireMode` that never returns more records than requested.
const RECORD_LIMIT: i8 = 1;
/// The first version that can renew acquisition locks.
const RENEW_FROM: i16 = 2;
const RENEW: i8 = 4;
/// The maximum length of a member id, in UTF-16 code units.
const MAX_MEMBER_ID_LEN: usize = 36;
/// The memory that one partition uses until the response is sent.
const PARTITION_BYTES: usize = 200 + size_of::<share_fetch_response::PartitionData>();
/// A session with more partitions that do not exist is closed, which bounds its memory. A few are normal: the
/// metadata of the client or of this node may be stale.
const MAX_UNKNOWN_PARTITIONS: usize = 1000;

/// Acknowledgement batches as received: first offset, last offset and acknowledge types.
type Ranges = Vec<(i64, i64, Vec<i8>)>;

/// Returns the group and member that sent the request.
///
/// # Errors
/// Fails if share groups are disabled or an id is missing or invalid.
fn owner(
    call: &Call<'_>,
    group_id: Option<String>,
    member_id: Option<String>,
) -> Result<SessionOwner, ErrorCode> {
    if !share::is_served(&call.services().metadata.image()) {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let group_id = group_id.ok_or(ErrorCode::InvalidRequest)?;
    let is_id = |id: &String| !id.is_empty() && id.encode_utf16().count() <= MAX_MEMBER_ID_LEN;
    let member_id = member_id.filter(is_id).ok_or(ErrorCode::InvalidRequest)?;
    Ok(SessionOwner { group_id, member_id })
}

/// Validates and converts one partition's acknowledgement batches.
fn parse_acks(
    ranges: Ranges,
    version: i16,
    renews: bool,
    may_renew: bool,
) -> Result<Vec<Acknowledged>, ErrorCode> {
    let highest = if version >= RENEW_FROM { RENEW } else { RENEW - 1 };
    let mut next = 0;
    let mut acks = Vec::with_capacity(ranges.len());
    for (first, last, types) in ranges {
        let count = last.checked_sub(first).and_then(|count| usize::try_from(count).ok());
        let is_whole =
            count.is_some_and(|count| types.len() == 1 || types.len().checked_sub(1) == Some(count));
        if first < next || !is_whole || types.iter().any(|kind| !(0..=highest).contains(kind)) {
            return Err(ErrorCode::InvalidRequest);
        }
        if types.contains(&RENEW) {
            if !renews {
                return Err(ErrorCode::InvalidRequest);
            }
            if !may_renew {
                return Err(ErrorCode::InvalidRecordState);
            }
        }
        next = last.saturating_add(1);
        acks.push(Acknowledged { first, last, types });
    }
    Ok(acks)
}

pub(crate) fn fetch(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: ShareFetchRequest = call.owned()?;
    call.check_stored_id(request.group_id.as_deref().unwrap_or_default())?;
    let count = request.topics.iter().map(|topic| 1 + topic.partitions.len()).sum();
    call.check_response_size(count, PARTITION_BYTES)?;
    let fail =
        |error: ErrorCode| call.reply(&ShareFetchResponse { error_code: error.code(), ..Default::default() });
    let epoch = request.share_session_epoch;
    let owner = match owner(call, request.group_id, request.member_id) {
        Ok(owner) => owner,
        Err(error) => return fail(error),
    };
    let has_zero_limits =
        (request.max_wait_ms, request.min_bytes, request.max_bytes, request.max_records) == (0, 0, 0, 0);
    let acknowledges = request
        .topics
        .iter()
        .any(|topic| topic.partitions.iter().any(|partition| !partition.acknowledgement_batches.is_empty()));
    if (request.is_renew_ack && !has_zero_limits) || (epoch == INITIAL_EPOCH && acknowledges) {
        return fail(ErrorCode::InvalidRequest);
    }
    let manager = call.services().share.clone();
    let config = manager.config(&owner.group_id);
    let (mut added, mut acknowledged): (Vec<(Uuid, i32)>, Vec<PartitionAcks>) = (Vec::new(), Vec::new());
    for topic in request.topics {
        for partition in topic.partitions {
            let at = (topic.topic_id, partition.partition_index);
            added.push(at);
            if !partition.acknowledgement_batches.is_empty() {
                let ranges = partition.acknowledgement_batches.into_iter();
                let ranges =
                    ranges.map(|it| (it.first_offset, it.last_offset, it.acknowledge_types)).collect();
                let acks = parse_acks(ranges, call.version(), request.is_renew_ack, config.may_renew);
                acknowledged.push((at, acks));
            }
        }
    }
    let forgotten = request.forgotten_topics_data.iter();
    let forgotten: Vec<(Uuid, i32)> =
        forgotten.flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_id, *index))).collect();
    let max_wait_ms = request.max_wait_ms.max(0) as u64;
    let mut partitions = match manager.fetch(&owner, epoch, &call.context.share, &added, &forgotten) {
        Ok(partitions) => partitions,
        Err(error @ SessionError::LimitReached) => {
            // Delay the error, or the client would retry in a tight loop.
            let (to, wait) = (call.reply_to(), std::time::Duration::from_millis(max_wait_ms));
            return Ok(Outcome::Delayed(Box::pin(async move {
                tokio::time::sleep(wait).await;
                to.with(&ShareFetchResponse { error_code: error.code().code(), ..Default::default() })
            })));
        }
        Err(error) => return fail(error.code()),
    };
    let mut forbidden = take_excess_unknown(call, &mut partitions);
    // The errors make the client refresh its metadata, and its next request opens a new session.
    let is_last = epoch == FINAL_EPOCH || !forbidden.is_empty();
    if let Some(access) = call.access().filter(|access| !access.is_super()) {
        let image = call.services().metadata.image();
        // Reject unknown topics now: one could appear while the fetch waits and would escape authorization.
        let access_error = |topic_id| match image.topics.by_id(topic_id) {
            None => Some(ErrorCode::UnknownTopicId),
            Some(topic) if access.authorize(Operation::Read, Resource::Topic(&topic.name)) => None,
            Some(_) => Some(ErrorCode::TopicAuthorizationFailed),
        };
        partitions.retain(|it| {
            let error = access_error(it.topic_id);
            forbidden.extend(error.map(|error| ((it.topic_id, it.partition), error)));
            error.is_none()
        });
        for (at, acks) in &mut acknowledged {
            if let Some(error) = access_error(at.0) {
                *acks = Err(error);
            }
        }
    }
    let fetch_max_bytes = call.services().config.current().requests.fetch_max_bytes;
    let mode = match request.share_acquire_mode {
        RECORD_LIMIT => AcquireMode::RecordLimit,
        _ => AcquireMode::BatchOptimized,
    };
    let max_bytes = request.max_bytes.clamp(0, fetch_max_bytes) as usize;
    let params = ShareFetchParams {
        meter: call.context.meter.clone(),
        to: call.reply_to(),
        listener_name: call.context.listener_name.clone(),
        owner,
        max_wait_ms,
        min_bytes: (request.min_bytes.max(0) as usize).min(max_bytes),
        max_bytes,
        wanted: AcquireLimits {
            // The first batch is returned regardless of its size, unless `max_bytes` is 0.
            max_records: if max_bytes == 0 { 0 } else { request.max_records.max(0).into() },
            batch_size: request.batch_size.max(1).into(),
            mode,
        },
        skips_acquire: request.is_renew_ack || is_last,
        // A request of the HTTP API that has failed may have left an aborted transaction.
        reads_committed: call.head.client_id == Some(ottla_base::HTTP_CLIENT_ID),
        is_last,
    };
    let fetch = DelayedShareFetch { manager, params, partitions, forbidden, acknowledged };
    Ok(Outcome::Delayed(Box::pin(fetch.run())))
}

/// Makes the checks that [`fetch`] will make, for the topics of the request and of its session, without changing the session.
pub(crate) fn check_topics(call: &Call<'_>, access: &Access) {
    let Ok(request) = call.owned::<ShareFetchRequest>() else { return };
    let Ok(owner) = owner(call, request.group_id, request.member_id) else { return };
    let mut ids = call.services().share.session_topics(&owner);
    ids.extend(request.topics.iter().map(|topic| topic.topic_id));
    let image = call.services().metadata.image();
    for topic in ids.into_iter().filter_map(|id| image.topics.by_id(id)) {
        _ = access.authorize(Operation::Read, Resource::Topic(&topic.name));
    }
}

/// Removes the partitions that do not exist and returns them with their errors, if there are too many.
fn take_excess_unknown(
    call: &Call<'_>,
    partitions: &mut Vec<SessionPartition>,
) -> Vec<((Uuid, i32), ErrorCode)> {
    if partitions.len() <= MAX_UNKNOWN_PARTITIONS {
        return Vec::new();
    }
    let image = call.services().metadata.image();
    let error = |it: &SessionPartition| match image.topics.by_id(it.topic_id) {
        None => Some(ErrorCode::UnknownTopicId),
        Some(topic) if topic.partition(it.partition).is_some() => None,
        // A client that may not read a topic does not learn how many partitions it has.
        Some(topic)
            if call
                .access()
                .is_some_and(|it| !it.authorize(Operation::Read, Resource::Topic(&topic.name))) =>
        {
            Some(ErrorCode::TopicAuthorizationFailed)
        }
        Some(_) => Some(ErrorCode::UnknownTopicOrPartition),
    };
    let unknown: Vec<_> =
        partitions.iter().filter_map(|it| Some(((it.topic_id, it.partition), error(it)?))).collect();
    if unknown.len() <= MAX_UNKNOWN_PARTITIONS {
        return Vec::new();
    }
    partitions.retain(|it| error(it).is_none());
    unknown
}

pub(crate) fn acknowledge(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: ShareAcknowledgeRequest = call.owned()?;
    call.check_stored_id(request.group_id.as_deref().unwrap_or_default())?;
    let count = request.topics.iter().map(|topic| 1 + topic.partitions.len()).sum();
    call.check_response_size(count, PARTITION_BYTES)?;
    let fail = |error: ErrorCode| {
        call.reply(&ShareAcknowledgeResponse { error_code: error.code(), ..Default::default() })
    };
    let owner = match owner(call, request.group_id, request.member_id) {
        Ok(owner) => owner,
        Err(error) => return fail(error),
    };
    let manager = call.services().share.clone();
    if let Err(error) = manager.step(&owner, request.share_session_epoch) {
        return fail(error.code());
    }
    let config = manager.config(&owner.group_id);
    let mut acknowledged: Vec<PartitionAcks> = Vec::new();
    for topic in request.topics {
        for partition in topic.partitions {
            let ranges = partition.acknowledgement_batches.into_iter();
            let ranges = ranges.map(|it| (it.first_offset, it.last_offset, it.acknowledge_types)).collect();
            let acks = parse_acks(ranges, call.version(), request.is_renew_ack, config.may_renew);
            acknowledged.push(((topic.topic_id, partition.partition_index), acks));
        }
    }
    let is_last = request.share_session_epoch == FINAL_EPOCH;
    let (to, listener, services) =
        (call.reply_to(), call.context.listener_name.clone(), call.services().clone());
    Ok(Outcome::Delayed(Box::pin(async move {
        let outcomes = manager.acknowledge_all(&owner, &acknowledged).await;
        if is_last {
            manager.close(&owner);
        }
        let image = services.metadata.image();
        let mut node_endpoints: Vec<NodeEndpoint> = Vec::new();
        let mut topics = ByTopic::default();
        for (at, outcome) in outcomes {
            let error = outcome.err().unwrap_or(ErrorCode::None);
            let mut data =
                PartitionData { partition_index: at.1, error_code: error.code(), ..Default::default() };
            if error == ErrorCode::NotLeaderOrFollower
                && let Some((leader_id, leader_epoch, endpoint)) = leader_of(&image, &listener, at)
            {
                data.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch };
                if let Some((host, port, rack)) = endpoint
                    && !node_endpoints.iter().any(|known| known.node_id == leader_id)
                {
                    node_endpoints.push(NodeEndpoint { node_id: leader_id, host, port: port.into(), rack });
                }
            }
            let new = |topic_id: &Uuid| ShareAcknowledgeTopicResponse {
                topic_id: *topic_id,
                partitions: Vec::new(),
            };
            topics.topic(at.0, new).partitions.push(data);
        }
        let lock_ms = i32::try_from(config.settings.lock_ms).unwrap_or(i32::MAX);
        to.with(&ShareAcknowledgeResponse {
            acquisition_lock_timeout_ms: lock_ms,
            responses: topics.into_topics(),
            node_endpoints,
            ..Default::default()
        })
    })))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_ascend_and_have_one_type_or_one_for_each_record() {
        let count = |ranges: &[(i64, i64, &[i8])]| {
            let ranges = ranges.iter().map(|(first, last, types)| (*first, *last, types.to_vec())).collect();
            parse_acks(ranges, 2, false, true).map(|acks| acks.len())
        };
        assert_eq!(count(&[(0, 4, &[1]), (5, 6, &[1, 2])]), Ok(2));
        let wrong = Err(ErrorCode::InvalidRequest);
        assert_eq!(count(&[(0, 4, &[1]), (4, 6, &[1])]), wrong, "twice");
        assert_eq!(count(&[(0, 4, &[1, 1])]), wrong, "too few");
        assert_eq!(count(&[(0, 4, &[])]), wrong);
        assert_eq!(count(&[(4, 0, &[1])]), wrong);
        assert_eq!(count(&[(-1, 0, &[1])]), wrong);
        assert_eq!(count(&[(i64::MIN, i64::MAX, &[1])]), wrong);
        assert_eq!(count(&[(0, 0, &[5])]), wrong);
        assert_eq!(count(&[(0, 0, &[4])]), wrong, "the request does not say that it renews");
    }

    #[test]
    fn locks_are_renewed_only_where_allowed() {
        let renew =
            |version, may_renew| parse_acks(vec![(0, 0, vec![RENEW])], version, true, may_renew).map(drop);
        assert_eq!(renew(2, true), Ok(()));
        assert_eq!(renew(2, false), Err(ErrorCode::InvalidRecordState));
        assert_eq!(renew(1, true), Err(ErrorCode::InvalidRequest));
    }
}
