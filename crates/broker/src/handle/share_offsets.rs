//! DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets (keys 90 to 92): the start
//! offsets and lag of share groups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_base::sort::CollectBTree;
use ottla_groups::consumer::Partitions;
use ottla_groups::share::{ShareRequest, ShareResponse};
use ottla_metadata::Image;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use ottla_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use ottla_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use ottla_protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup, DescribeShareGroupOffsetsResponsePartition,
    DescribeShareGroupOffsetsResponseTopic,
};
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse, DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse,
    ListOffsetsRequest,
};
use ottla_share as state;
use uuid::Uuid;

use crate::handle::share_groups::{call_shard, create_state_topic, initialize};
use crate::reply::{CloseReason, Outcome};
use crate::request::Call;
use crate::services::Services;
use crate::share;

/// The memory that one partition uses until the response is sent.
const PARTITION_BYTES: usize = 300;
/// The ListOffsets timestamp for the latest offset.
const LATEST: i64 = -1;

pub(crate) fn describe(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let mut request: DescribeShareGroupOffsetsRequest = call.owned()?;
    let mut whole: BTreeSet<String> = BTreeSet::new();
    request.groups.retain(|group| group.topics.is_some() || whole.insert(group.group_id.clone()));
    let topics = request.groups.iter().flat_map(|group| group.topics.iter().flatten());
    call.check_response_size(
        request.groups.len() + topics.map(|it| 1 + it.partitions.len()).sum::<usize>(),
        PARTITION_BYTES,
    )?;
    let (services, to) = (call.services().clone(), call.reply_to());
    Ok(Outcome::Delayed(Box::pin(async move {
        let mut groups = Vec::with_capacity(request.groups.len());
        for group in request.groups {
            groups.push(describe_group(&services, group).await);
        }
        to.with(&DescribeShareGroupOffsetsResponse { groups, ..Default::default() })
    })))
}

async fn describe_group(
    services: &Arc<Services>,
    request: DescribeShareGroupOffsetsRequestGroup,
) -> DescribeShareGroupOffsetsResponseGroup {
    let group_id = request.group_id;
    let image = services.metadata.image();
    let with_error = |error: ErrorCode| DescribeShareGroupOffsetsResponseGroup {
        group_id: group_id.clone(),
        error_code: error.code(),
        ..Default::default()
    };
    if !share::is_served(&image) {
        return with_error(ErrorCode::UnsupportedVersion);
    }
    let known = match call_shard(services, &group_id, ShareRequest::Known(group_id.clone())).await {
        Some(ShareResponse::Known(Ok(known))) => known,
        // As in OffsetFetch, an unknown group simply has no offsets.
        Some(ShareResponse::Known(Err(ErrorCode::GroupIdNotFound))) => Partitions::new(),
        Some(ShareResponse::Known(Err(error))) => return with_error(error),
        _ => return with_error(ErrorCode::NotCoordinator),
    };
    let mut topics: Vec<(String, Uuid, Vec<i32>)> = Vec::new();
    match request.topics {
        Some(named) => topics.extend(named.into_iter().map(|topic| {
            let id = image.topics.id_of(&topic.topic_name).unwrap_or_default();
            (topic.topic_name, id, topic.partitions)
        })),
        None => topics.extend(known.iter().filter_map(|(id, partitions)| {
            let name = image.topics.by_id(*id)?.name.to_string();
            Some((name, *id, partitions.iter().copied().collect()))
        })),
    }
    let is_known = |(topic, partition): &(Uuid, i32)| {
        known.get(topic).is_some_and(|partitions: &BTreeSet<i32>| partitions.contains(partition))
    };
    let places = topics.iter().flat_map(|(_, id, all)| all.iter().map(|partition| (*id, *partition)));
    let places: BTreeSet<(Uuid, i32)> = places.filter(is_known).collect_btree();
    let requests = places.into_iter().map(|at| (at, state::Request::Summarize)).collect();
    let found = services.persister.send_all(&group_id, requests).await;
    let found: BTreeMap<(Uuid, i32), state::StoredState> =
        found.into_iter().filter_map(|(at, stored)| Some((at, stored.ok()?))).collect_btree();
    let high_watermarks = high_watermarks(
        services,
        &image,
        found.iter().filter(|(_, it)| it.start_offset >= 0).map(|(at, _)| *at),
    )
    .await;
    let partition = |topic: Uuid, partition_index: i32| {
        let stored = found.get(&(topic, partition_index)).cloned().unwrap_or_default();
        let done = i64::from(stored.delivery_complete_count);
        let end =
            high_watermarks.get(&(topic, partition_index)).filter(|_| stored.start_offset >= 0 && done >= 0);
        DescribeShareGroupOffsetsResponsePartition {
            partition_index,
            start_offset: stored.start_offset,
            leader_epoch: stored.leader_epoch,
            lag: end.map_or(-1, |end| (end - stored.start_offset - done).max(0)),
            ..Default::default()
        }
    };
    let topics =
        topics.into_iter().map(|(topic_name, topic_id, all)| DescribeShareGroupOffsetsResponseTopic {
            topic_name,
            topic_id,
            partitions: all.into_iter().map(|index| partition(topic_id, index)).collect(),
        });
    DescribeShareGroupOffsetsResponseGroup { topics: topics.collect(), ..with_error(ErrorCode::None) }
}

/// Gets the partitions' high watermarks from their leaders. Partitions that fail are omitted.
async fn high_watermarks(
    services: &Arc<Services>,
    image: &Image,
    places: impl Iterator<Item = (Uuid, i32)>,
) -> BTreeMap<(Uuid, i32), i64> {
    let mut high_watermarks = BTreeMap::new();
    let mut elsewhere: BTreeMap<i32, Partitions> = BTreeMap::new();
    for (topic, partition) in places {
        let leader = image.topics.by_id(topic).and_then(|it| it.partition(partition)).map(|it| it.leader);
        match leader {
            Some(leader) if leader == services.config.node_id() => {
                if let Ok(led) = services.replicas.by_id(topic, partition) {
                    high_watermarks.insert((topic, partition), led.high_watermark());
                }
            }
            Some(leader) if leader >= 0 => {
                elsewhere.entry(leader).or_default().entry(topic).or_default().insert(partition);
            }
            _ => {}
        }
    }
    for (leader, partitions) in elsewhere {
        let at_end = |partition_index: &i32| ListOffsetsPartition {
            partition_index: *partition_index,
            current_leader_epoch: -1,
            timestamp: LATEST,
        };
        let topics = partitions.iter().filter_map(|(id, all)| {
            let name = image.topics.by_id(*id)?.name.to_string();
            Some(ListOffsetsTopic { name, partitions: all.iter().map(at_end).collect() })
        });
        let request = ListOffsetsRequest { replica_id: -1, topics: topics.collect(), ..Default::default() };
        let Ok(response) = services.inter_broker.call(leader, request).await else { continue };
        for topic in response.topics {
            let Some(id) = image.topics.id_of(&topic.name) else { continue };
            let found = topic.partitions.iter().filter(|it| it.error_code == 0);
            high_watermarks.extend(found.map(|it| ((id, it.partition_index), it.offset)));
        }
    }
    high_watermarks
}

/// Returns ShareGroupDescribe's message for GROUP_ID_NOT_FOUND, which distinguishes a missing group from one
/// of another type.
async fn not_found_message(services: &Arc<Services>, group: &str, error: ErrorCode) -> Option<String> {
    if error != ErrorCode::GroupIdNotFound {
        return None;
    }
    match call_shard(services, group, ShareRequest::Describe(vec![group.to_owned()])).await {
        Some(ShareResponse::Describe(mut groups)) => groups.pop()?.error_message,
        _ => None,
    }
}

pub(crate) fn alter(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: AlterShareGroupOffsetsRequest = call.owned()?;
    call.check_stored_id(&request.group_id)?;
    call.check_response_size(request.topics.iter().map(|it| 1 + it.partitions.len()).sum(), PARTITION_BYTES)?;
    let (services, to) = (call.services().clone(), call.reply_to());
    let image = services.metadata.image();
    if !share::is_served(&image) {
        let error_code = ErrorCode::UnsupportedVersion.code();
        return call.reply(&AlterShareGroupOffsetsResponse { error_code, ..Default::default() });
    }
    Ok(Outcome::Delayed(Box::pin(async move {
        let mut offsets: BTreeMap<(Uuid, i32), (String, i64)> = BTreeMap::new();
        for topic in &request.topics {
            let Some(known) = image.topics.by_name(&topic.topic_name) else { continue };
            for partition in
                topic.partitions.iter().filter(|it| known.partition(it.partition_index).is_some())
            {
                let begin = (topic.topic_name.clone(), partition.start_offset);
                offsets.insert((known.id, partition.partition_index), begin);
            }
        }
        let group = request.group_id;
        let mut outcomes: BTreeMap<(Uuid, i32), Result<(), ErrorCode>> = BTreeMap::new();
        if !offsets.is_empty() {
            create_state_topic(&services).await;
            let begin = ShareRequest::BeginAt { group: group.clone(), offsets };
            let error = match call_shard(&services, &group, begin).await {
                Some(ShareResponse::Begin(Ok(begin))) => {
                    outcomes.extend(initialize(&services, &group, begin).await);
                    None
                }
                Some(ShareResponse::Begin(Err(error))) => Some(error),
                _ => Some(ErrorCode::NotCoordinator),
            };
            if let Some(error) = error {
                let (error_code, error_message) =
                    (error.code(), not_found_message(&services, &group, error).await);
                return to.with(&AlterShareGroupOffsetsResponse {
                    error_code,
                    error_message,
                    ..Default::default()
                });
            }
        }
        let responses = request.topics.into_iter().map(|topic| {
            let topic_id = image.topics.id_of(&topic.topic_name).unwrap_or_default();
            let partition = |partition_index: i32| {
                let outcome = outcomes.get(&(topic_id, partition_index)).copied();
                let error = outcome.unwrap_or(Err(ErrorCode::UnknownTopicOrPartition)).err();
                AlterShareGroupOffsetsResponsePartition {
                    partition_index,
                    error_code: error.unwrap_or(ErrorCode::None).code(),
                    ..Default::default()
                }
            };
            AlterShareGroupOffsetsResponseTopic {
                topic_name: topic.topic_name,
                topic_id,
                partitions: topic.partitions.iter().map(|it| partition(it.partition_index)).collect(),
            }
        });
        to.with(&AlterShareGroupOffsetsResponse { responses: responses.collect(), ..Default::default() })
    })))
}

pub(crate) fn delete(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: DeleteShareGroupOffsetsRequest = call.owned()?;
    call.check_response_size(request.topics.len(), PARTITION_BYTES)?;
    let (services, to) = (call.services().clone(), call.reply_to());
    let image = services.metadata.image();
    if !share::is_served(&image) {
        let error_code = ErrorCode::UnsupportedVersion.code();
        return call.reply(&DeleteShareGroupOffsetsResponse { error_code, ..Default::default() });
    }
    Ok(Outcome::Delayed(Box::pin(async move {
        let group = request.group_id;
        let topics: BTreeSet<Uuid> =
            request.topics.iter().filter_map(|topic| image.topics.id_of(&topic.topic_name)).collect_btree();
        let begin = ShareRequest::BeginDelete { group: group.clone(), topics: Some(topics) };
        let error = match call_shard(&services, &group, begin).await {
            Some(ShareResponse::Gone(Ok(gone))) => Ok(gone),
            Some(ShareResponse::Gone(Err(error))) => Err(error),
            _ => Err(ErrorCode::NotCoordinator),
        };
        let gone = match error {
            Ok(gone) => gone,
            Err(error) => {
                let (error_code, error_message) =
                    (error.code(), not_found_message(&services, &group, error).await);
                return to.with(&DeleteShareGroupOffsetsResponse {
                    error_code,
                    error_message,
                    ..Default::default()
                });
            }
        };
        let requests = gone.into_iter().map(|at| (at, state::Request::Delete)).collect();
        let forgotten = services.persister.send_all(&group, requests).await;
        let mut outcomes: BTreeMap<Uuid, Result<(), ErrorCode>> = BTreeMap::new();
        for ((topic, _), outcome) in forgotten {
            let of_topic = outcomes.entry(topic).or_insert(Ok(()));
            *of_topic = of_topic.and(outcome.map(drop));
        }
        let done: BTreeSet<Uuid> =
            outcomes.iter().filter(|(_, outcome)| outcome.is_ok()).map(|(topic, _)| *topic).collect_btree();
        call_shard(&services, &group, ShareRequest::Deleted { group: group.clone(), topics: done }).await;
        let responses = request.topics.into_iter().map(|topic| {
            let topic_id = image.topics.id_of(&topic.topic_name).unwrap_or_default();
            let outcome = outcomes.get(&topic_id).copied().unwrap_or(Err(ErrorCode::UnknownTopicOrPartition));
            DeleteShareGroupOffsetsResponseTopic {
                topic_name: topic.topic_name,
                topic_id,
                error_code: outcome.err().unwrap_or(ErrorCode::None).code(),
                ..Default::default()
            }
        });
        to.with(&DeleteShareGroupOffsetsResponse { responses: responses.collect(), ..Default::default() })
    })))
}
