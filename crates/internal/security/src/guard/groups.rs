//! Authorization of OffsetCommit, OffsetFetch and OffsetDelete.

use std::collections::{HashMap, HashSet};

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

use super::{
    Decision, GROUP_DENIED, RequestContext, TOPIC_DENIED, filter_response, rewrite_and_filter, take_denied,
};
use crate::authorizer::{Access, Operation, Resource};

/// The first version of OffsetCommit and OffsetFetch that names topics by id.
const BY_ID_FROM: i16 = 10;

fn can_read_group(access: &Access, group: &str) -> bool {
    access.authorize(Operation::Read, Resource::Group(group))
}

pub(super) fn commit(
    request: &mut OffsetCommitRequest,
    access: &Access,
    context: RequestContext<'_>,
) -> Decision<OffsetCommitRequest> {
    let is_member = can_read_group(access, &request.group_id);
    let denied = take_denied(&mut request.topics, |topic| match is_member {
        true => {
            context.topic_error(access, Operation::Read, &topic.name, context.id(BY_ID_FROM, topic.topic_id))
        }
        false => Some(GROUP_DENIED),
    });
    if is_member && denied.is_empty() {
        return Decision::Allow;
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
        return Decision::Deny(OffsetCommitResponse { topics: denied.collect(), ..Default::default() });
    }
    rewrite_and_filter(move |response: &mut OffsetCommitResponse| response.topics.extend(denied))
}

/// The first OffsetFetch version that batches groups.
const GROUPS_FROM: i16 = 8;
/// The first OffsetFetch version with a top-level error code.
const ERROR_FROM: i16 = 2;

pub(super) fn fetch_offsets(
    request: &mut OffsetFetchRequest,
    access: &Access,
    context: RequestContext<'_>,
) -> Decision<OffsetFetchRequest> {
    let can_describe_group = |group: &str| access.authorize(Operation::Describe, Resource::Group(group));
    if context.version < GROUPS_FROM {
        return fetch_one_groups_offsets(request, access, context, can_describe_group(&request.group_id));
    }
    let mut denied = Vec::new();
    let mut denied_topics: HashMap<String, Vec<OffsetFetchResponseTopics>> = HashMap::new();
    request.groups.retain_mut(|group| {
        if !can_describe_group(&group.group_id) {
            let group_id = std::mem::take(&mut group.group_id);
            denied.push(OffsetFetchResponseGroup {
                group_id,
                error_code: GROUP_DENIED,
                ..Default::default()
            });
            return false;
        }
        let topics = group.topics.iter_mut().flat_map(|topics| {
            take_denied(topics, |topic| {
                context.topic_error(
                    access,
                    Operation::Describe,
                    &topic.name,
                    context.id(BY_ID_FROM, topic.topic_id),
                )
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
            denied_topics.entry(group.group_id.clone()).or_default().extend(topics);
        }
        true
    });
    // A request for all topics gets only those that the client may describe.
    let wants_all_topics: HashSet<String> = request
        .groups
        .iter()
        .filter(|group| group.topics.is_none())
        .map(|group| group.group_id.clone())
        .collect();
    if denied.is_empty() && denied_topics.is_empty() && wants_all_topics.is_empty() {
        return Decision::Allow;
    }
    if request.groups.is_empty() {
        return Decision::Deny(OffsetFetchResponse { groups: denied, ..Default::default() });
    }
    let (access, by_id) = (access.clone(), context.version >= BY_ID_FROM);
    Decision::RewriteAndFilter(Box::new(
        move |response: &mut OffsetFetchResponse, topics: &dyn super::Topics| {
            for group in &mut response.groups {
                if wants_all_topics.contains(&group.group_id) {
                    group.topics.retain(|topic| {
                        let name = if by_id { topics.name(topic.topic_id) } else { Some(topic.name.clone()) };
                        name.is_some_and(|name| {
                            access.authorize_silently(Operation::Describe, Resource::Topic(&name))
                        })
                    });
                }
                if let Some(topics) = denied_topics.get_mut(&group.group_id) {
                    group.topics.append(topics);
                }
            }
            response.groups.extend(denied);
        },
    ))
}

fn fetch_one_groups_offsets(
    request: &mut OffsetFetchRequest,
    access: &Access,
    context: RequestContext<'_>,
    can_describe_group: bool,
) -> Decision<OffsetFetchRequest> {
    let error_result = |topic: ottla_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic,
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
    if !can_describe_group {
        let has_error = context.version >= ERROR_FROM;
        let topics = request.topics.take().filter(|_| !has_error).unwrap_or_default();
        return Decision::Deny(OffsetFetchResponse {
            topics: topics.into_iter().map(|topic| error_result(topic, GROUP_DENIED)).collect(),
            error_code: if has_error { GROUP_DENIED } else { 0 },
            ..Default::default()
        });
    }
    let Some(topics) = &mut request.topics else {
        let access = access.clone();
        return filter_response(move |response: &mut OffsetFetchResponse| {
            response
                .topics
                .retain(|topic| access.authorize_silently(Operation::Describe, Resource::Topic(&topic.name)));
        });
    };
    let is_denied = |name: &str| !access.authorize(Operation::Describe, Resource::Topic(name));
    let denied =
        topics.extract_if(.., |topic| is_denied(&topic.name)).map(|topic| error_result(topic, TOPIC_DENIED));
    let denied: Vec<_> = denied.collect();
    if denied.is_empty() {
        return Decision::Allow;
    }
    rewrite_and_filter(move |response: &mut OffsetFetchResponse| response.topics.extend(denied))
}

pub(super) fn delete_offsets(
    request: &mut OffsetDeleteRequest,
    access: &Access,
    _: RequestContext<'_>,
) -> Decision<OffsetDeleteRequest> {
    if !access.authorize(Operation::Delete, Resource::Group(&request.group_id)) {
        return Decision::Deny(OffsetDeleteResponse { error_code: GROUP_DENIED, ..Default::default() });
    }
    let is_denied = |name: &str| !access.authorize(Operation::Read, Resource::Topic(name));
    let denied: Vec<_> = request.topics.extract_if(.., |topic| is_denied(&topic.name)).collect();
    if denied.is_empty() {
        return Decision::Allow;
    }
    rewrite_and_filter(move |response: &mut OffsetDeleteResponse| {
        response.topics.extend(denied.into_iter().map(|topic| {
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
