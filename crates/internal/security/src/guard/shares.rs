//! Authorization of share group fetches, acknowledgements, offsets and share coordinator state (KIP-932).

use std::collections::HashMap;

use ottla_protocol::messages::*;

use super::{
    CLUSTER_DENIED, Decision, GROUP_DENIED, RequestContext, TOPIC_DENIED, default_message, filter_response,
    rewrite_and_filter, take_denied,
};
use crate::authorizer::{Access, Operation, Resource};

fn can_read_group(access: &Access, group: &str) -> bool {
    access.authorize(Operation::Read, Resource::Group(group))
}

/// Requires READ on the group. The handler authorizes the topics, because only it knows them all: a member
/// names a partition once, and the share session keeps it while ACLs change.
pub(super) fn fetch(
    request: &mut ShareFetchRequest,
    access: &Access,
    _: RequestContext<'_>,
) -> Decision<ShareFetchRequest> {
    if request.group_id.as_deref().is_some_and(|group| can_read_group(access, group)) {
        return Decision::Allow;
    }
    let error_message = default_message(GROUP_DENIED);
    Decision::Deny(ShareFetchResponse { error_code: GROUP_DENIED, error_message, ..Default::default() })
}

pub(super) fn acknowledge(
    request: &mut ShareAcknowledgeRequest,
    access: &Access,
    context: RequestContext<'_>,
) -> Decision<ShareAcknowledgeRequest> {
    use share_acknowledge_response::{PartitionData, ShareAcknowledgeTopicResponse};
    if !request.group_id.as_deref().is_some_and(|group| can_read_group(access, group)) {
        let error_message = default_message(GROUP_DENIED);
        return Decision::Deny(ShareAcknowledgeResponse {
            error_code: GROUP_DENIED,
            error_message,
            ..Default::default()
        });
    }
    let denied = take_denied(&mut request.topics, |topic| {
        context.topic_error(access, Operation::Read, "", Some(topic.topic_id))
    });
    let denied = denied.into_iter().map(|(topic, error_code)| ShareAcknowledgeTopicResponse {
        topic_id: topic.topic_id,
        partitions: topic
            .partitions
            .iter()
            .map(|partition| PartitionData {
                partition_index: partition.partition_index,
                error_code,
                ..Default::default()
            })
            .collect(),
    });
    let denied: Vec<ShareAcknowledgeTopicResponse> = denied.collect();
    if denied.is_empty() {
        return Decision::Allow;
    }
    rewrite_and_filter(move |response: &mut ShareAcknowledgeResponse| response.responses.extend(denied))
}

pub(super) fn describe_offsets(
    request: &mut DescribeShareGroupOffsetsRequest,
    access: &Access,
    _: RequestContext<'_>,
) -> Decision<DescribeShareGroupOffsetsRequest> {
    use describe_share_group_offsets_response::{
        DescribeShareGroupOffsetsResponseGroup as Group,
        DescribeShareGroupOffsetsResponsePartition as Partition,
        DescribeShareGroupOffsetsResponseTopic as Topic,
    };
    let can_describe = |topic: &str| access.authorize(Operation::Describe, Resource::Topic(topic));
    let mut denied: Vec<Group> = Vec::new();
    let mut denied_topics: HashMap<String, Vec<Topic>> = HashMap::new();
    request.groups.retain_mut(|group| {
        let group_id = group.group_id.clone();
        if !access.authorize(Operation::Describe, Resource::Group(&group_id)) {
            let error_message = default_message(GROUP_DENIED);
            denied.push(Group { group_id, error_code: GROUP_DENIED, error_message, ..Default::default() });
            return false;
        }
        let topics =
            group.topics.iter_mut().flat_map(|all| all.extract_if(.., |it| !can_describe(&it.topic_name)));
        let topics = topics.map(|topic| Topic {
            partitions: topic
                .partitions
                .iter()
                .map(|index| Partition {
                    partition_index: *index,
                    start_offset: -1,
                    error_code: TOPIC_DENIED,
                    error_message: default_message(TOPIC_DENIED),
                    ..Default::default()
                })
                .collect(),
            topic_name: topic.topic_name,
            ..Default::default()
        });
        let topics: Vec<Topic> = topics.collect();
        if !topics.is_empty() {
            denied_topics.entry(group_id).or_default().extend(topics);
        }
        true
    });
    let access = access.clone();
    let none_denied = denied.is_empty() && denied_topics.is_empty();
    let filter = move |response: &mut DescribeShareGroupOffsetsResponse| {
        for group in &mut response.groups {
            // A request for all topics gets only those that the client may describe.
            group.topics.retain(|topic| {
                access.authorize_silently(Operation::Describe, Resource::Topic(&topic.topic_name))
            });
            if let Some(topics) = denied_topics.get_mut(&group.group_id) {
                group.topics.append(topics);
            }
        }
        response.groups.extend(denied);
    };
    if none_denied { filter_response(filter) } else { rewrite_and_filter(filter) }
}

pub(super) fn alter_offsets(
    request: &mut AlterShareGroupOffsetsRequest,
    access: &Access,
    _: RequestContext<'_>,
) -> Decision<AlterShareGroupOffsetsRequest> {
    use alter_share_group_offsets_response::{
        AlterShareGroupOffsetsResponsePartition as Partition, AlterShareGroupOffsetsResponseTopic as Topic,
    };
    if !can_read_group(access, &request.group_id) {
        let error_message = default_message(GROUP_DENIED);
        return Decision::Deny(AlterShareGroupOffsetsResponse {
            error_code: GROUP_DENIED,
            error_message,
            ..Default::default()
        });
    }
    let is_denied = |name: &str| !access.authorize(Operation::Read, Resource::Topic(name));
    let denied = request.topics.extract_if(.., |topic| is_denied(&topic.topic_name)).map(|topic| Topic {
        partitions: topic
            .partitions
            .iter()
            .map(|partition| Partition {
                partition_index: partition.partition_index,
                error_code: TOPIC_DENIED,
                error_message: default_message(TOPIC_DENIED),
            })
            .collect(),
        topic_name: topic.topic_name,
        ..Default::default()
    });
    let denied: Vec<Topic> = denied.collect();
    if denied.is_empty() {
        return Decision::Allow;
    }
    rewrite_and_filter(move |response: &mut AlterShareGroupOffsetsResponse| response.responses.extend(denied))
}

pub(super) fn delete_offsets(
    request: &mut DeleteShareGroupOffsetsRequest,
    access: &Access,
    _: RequestContext<'_>,
) -> Decision<DeleteShareGroupOffsetsRequest> {
    use delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic as Topic;
    if !access.authorize(Operation::Delete, Resource::Group(&request.group_id)) {
        let error_message = default_message(GROUP_DENIED);
        return Decision::Deny(DeleteShareGroupOffsetsResponse {
            error_code: GROUP_DENIED,
            error_message,
            ..Default::default()
        });
    }
    let is_denied = |name: &str| !access.authorize(Operation::Read, Resource::Topic(name));
    let denied = request.topics.extract_if(.., |topic| is_denied(&topic.topic_name)).map(|topic| Topic {
        topic_name: topic.topic_name,
        error_code: TOPIC_DENIED,
        error_message: default_message(TOPIC_DENIED),
        ..Default::default()
    });
    let denied: Vec<Topic> = denied.collect();
    if denied.is_empty() {
        return Decision::Allow;
    }
    rewrite_and_filter(move |response: &mut DeleteShareGroupOffsetsResponse| {
        response.responses.extend(denied)
    })
}

/// Defines the check of a broker-to-share-coordinator API. Without CLUSTER_ACTION, every partition gets an
/// error.
macro_rules! state {
    ($name:ident, $request:ident, $response:ident, $module:ident :: { $topic:ident, $partition:ident }) => {
        #[allow(
            clippy::needless_update,
            reason = "only some of the response types have further partition fields"
        )]
        pub(super) fn $name(
            request: &mut $request,
            access: &Access,
            _: RequestContext<'_>,
        ) -> Decision<$request> {
            if access.authorize(Operation::ClusterAction, Resource::Cluster) {
                return Decision::Allow;
            }
            let topics = request.topics.drain(..).map(|topic| $module::$topic {
                topic_id: topic.topic_id,
                partitions: topic
                    .partitions
                    .iter()
                    .map(|partition| $module::$partition {
                        partition: partition.partition,
                        error_code: CLUSTER_DENIED,
                        error_message: default_message(CLUSTER_DENIED),
                        ..Default::default()
                    })
                    .collect(),
            });
            Decision::Deny($response { results: topics.collect() })
        }
    };
}

state!(
    initialize_state,
    InitializeShareGroupStateRequest,
    InitializeShareGroupStateResponse,
    initialize_share_group_state_response::{InitializeStateResult, PartitionResult}
);
state!(
    read_state,
    ReadShareGroupStateRequest,
    ReadShareGroupStateResponse,
    read_share_group_state_response::{ReadStateResult, PartitionResult}
);
state!(
    write_state,
    WriteShareGroupStateRequest,
    WriteShareGroupStateResponse,
    write_share_group_state_response::{WriteStateResult, PartitionResult}
);
state!(
    delete_state,
    DeleteShareGroupStateRequest,
    DeleteShareGroupStateResponse,
    delete_share_group_state_response::{DeleteStateResult, PartitionResult}
);
state!(
    summarize_state,
    ReadShareGroupStateSummaryRequest,
    ReadShareGroupStateSummaryResponse,
    read_share_group_state_summary_response::{ReadStateSummaryResult, PartitionResult}
);
