//! Authorization of OffsetCommit, OffsetFetch and OffsetDelete.

use ottla_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use ottla_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use ottla_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use ottla_protocol::messages::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse, OffsetFetchRequest,
    OffsetFetchResponse,
};

use super::{Asked, GROUP_DENIED, Left, TOPIC_DENIED, part, take_refused, watched};
use crate::authorizer::{Access, Operation, Resource};

/// The first version of OffsetCommit and OffsetFetch that names topics by id.
const BY_ID_FROM: i16 = 10;

fn reads(access: &Access, group: &str) -> bool {
    access.may(Operation::Read, Resource::Group(group))
}

pub(super) fn commit(
    request: &mut OffsetCommitRequest,
    access: &Access,
    asked: Asked<'_>,
) -> Left<OffsetCommitRequest> {
    let is_member = reads(access, &request.group_id);
    let denied = take_refused(&mut request.topics, |topic| match is_member {
        true => asked.refusal(access, Operation::Read, &topic.name, asked.id(BY_ID_FROM, topic.topic_id)),
        false => Some(GROUP_DENIED),
    });
    if is_member && denied.is_empty() {
        return Left::Whole;
    }
    let denied = denied.into_iter().map(|(topic, error_code)| OffsetCommitResponseTopic {
        name: topic.name,
        topic_id: topic.topic_id,
        partitions: topic
            .partitions
            .iter()
            .map(|partition| OffsetCommitResponsePartition {
                partition_index: partition.partition_index,
                error_code,
            })
            .collect(),
    });
    if request.topics.is_empty() {
        return Left::Nothing(OffsetCommitResponse { topics: denied.collect(), ..Default::default() });
    }
    part(move |answer: &mut OffsetCommitResponse| answer.topics.extend(denied))
}

/// The first OffsetFetch version that batches groups, and (next) the first with a top-level error code.
const GROUPS_FROM: i16 = 8;
const ERROR_FROM: i16 = 2;

pub(super) fn fetch_offsets(
    request: &mut OffsetFetchRequest,
    access: &Access,
    asked: Asked<'_>,
) -> Left<OffsetFetchRequest> {
    let knows = |group: &str| access.may(Operation::Describe, Resource::Group(group));
    if asked.version < GROUPS_FROM {
        return fetch_one_groups_offsets(request, access, asked, knows(&request.group_id));
    }
    let mut denied = Vec::new();
    let mut denied_topics: Vec<(String, Vec<OffsetFetchResponseTopics>)> = Vec::new();
    request.groups.retain_mut(|group| {
        if !knows(&group.group_id) {
            let group_id = std::mem::take(&mut group.group_id);
            denied.push(OffsetFetchResponseGroup {
                group_id,
                error_code: GROUP_DENIED,
                ..Default::default()
            });
            return false;
        }
        let topics = group.topics.iter_mut().flat_map(|topics| {
            take_refused(topics, |topic| {
                asked.refusal(access, Operation::Describe, &topic.name, asked.id(BY_ID_FROM, topic.topic_id))
            })
        });
        let topics: Vec<_> = topics
            .map(|(topic, error_code)| OffsetFetchResponseTopics {
                name: topic.name,
                topic_id: topic.topic_id,
                partitions: topic
                    .partition_indexes
                    .iter()
                    .map(|index| OffsetFetchResponsePartitions {
                        partition_index: *index,
                        committed_offset: -1,
                        metadata: Some(String::new()),
                        error_code,
                        ..Default::default()
                    })
                    .collect(),
            })
            .collect();
        if !topics.is_empty() {
            denied_topics.push((group.group_id.clone(), topics));
        }
        true
    });
    // A request for all topics gets only those that the client may describe.
    let asks_all: Vec<String> = request
        .groups
        .iter()
        .filter(|group| group.topics.is_none())
        .map(|group| group.group_id.clone())
        .collect();
    if denied.is_empty() && denied_topics.is_empty() && asks_all.is_empty() {
        return Left::Whole;
    }
    if request.groups.is_empty() {
        return Left::Nothing(OffsetFetchResponse { groups: denied, ..Default::default() });
    }
    let (access, topics, by_id) = (access.clone(), asked.topics.clone(), asked.version >= BY_ID_FROM);
    part(move |answer: &mut OffsetFetchResponse| {
        for group in &mut answer.groups {
            if asks_all.contains(&group.group_id) {
                group.topics.retain(|topic| {
                    let name = if by_id { topics.name(topic.topic_id) } else { Some(topic.name.clone()) };
                    name.is_some_and(|name| access.sees(Operation::Describe, Resource::Topic(&name)))
                });
            }
            if let Some((_, topics)) = denied_topics.iter_mut().find(|(id, _)| *id == group.group_id) {
                group.topics.append(topics);
            }
        }
        answer.groups.extend(denied);
    })
}

fn fetch_one_groups_offsets(
    request: &mut OffsetFetchRequest,
    access: &Access,
    asked: Asked<'_>,
    knows_group: bool,
) -> Left<OffsetFetchRequest> {
    let refused = |topic: ottla_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic,
                   error_code| {
        let partition = |index: &i32| OffsetFetchResponsePartition {
            partition_index: *index,
            committed_offset: -1,
            metadata: Some(String::new()),
            error_code,
            ..Default::default()
        };
        let partitions = topic.partition_indexes.iter().map(partition).collect();
        OffsetFetchResponseTopic { name: topic.name, partitions }
    };
    if !knows_group {
        let has_error = asked.version >= ERROR_FROM;
        let topics = request.topics.take().filter(|_| !has_error).unwrap_or_default();
        return Left::Nothing(OffsetFetchResponse {
            topics: topics.into_iter().map(|topic| refused(topic, GROUP_DENIED)).collect(),
            error_code: if has_error { GROUP_DENIED } else { 0 },
            ..Default::default()
        });
    }
    let Some(topics) = &mut request.topics else {
        let access = access.clone();
        return watched(move |answer: &mut OffsetFetchResponse| {
            answer.topics.retain(|topic| access.sees(Operation::Describe, Resource::Topic(&topic.name)));
        });
    };
    let is_denied = |name: &str| !access.may(Operation::Describe, Resource::Topic(name));
    let denied =
        topics.extract_if(.., |topic| is_denied(&topic.name)).map(|topic| refused(topic, TOPIC_DENIED));
    let denied: Vec<_> = denied.collect();
    if denied.is_empty() {
        return Left::Whole;
    }
    part(move |answer: &mut OffsetFetchResponse| answer.topics.extend(denied))
}

pub(super) fn delete_offsets(
    request: &mut OffsetDeleteRequest,
    access: &Access,
    _: Asked<'_>,
) -> Left<OffsetDeleteRequest> {
    if !access.may(Operation::Delete, Resource::Group(&request.group_id)) {
        return Left::Nothing(OffsetDeleteResponse { error_code: GROUP_DENIED, ..Default::default() });
    }
    let is_denied = |name: &str| !access.may(Operation::Read, Resource::Topic(name));
    let denied: Vec<_> = request.topics.extract_if(.., |topic| is_denied(&topic.name)).collect();
    if denied.is_empty() {
        return Left::Whole;
    }
    part(move |answer: &mut OffsetDeleteResponse| {
        answer.topics.extend(denied.into_iter().map(|topic| {
            OffsetDeleteResponseTopic {
                name: topic.name,
                partitions: topic
                    .partitions
                    .iter()
                    .map(|partition| OffsetDeleteResponsePartition {
                        partition_index: partition.partition_index,
                        error_code: TOPIC_DENIED,
                    })
                    .collect(),
            }
        }));
    })
}
