//! Authorization of share group fetches, acknowledgements, offsets and share coordinator state (KIP-932).

use ottla_protocol::messages::*;

use super::{Asked, CLUSTER_DENIED, GROUP_DENIED, Left, TOPIC_DENIED, part, sentence, take_refused, watched};
use crate::authorizer::{Access, Operation, Resource};

fn reads(access: &Access, group: &str) -> bool {
    access.may(Operation::Read, Resource::Group(group))
}

/// Requires READ on the group. The handler authorizes the topics, because only it knows them all: a member
/// names a partition once, and the share session keeps it while ACLs change.
pub(super) fn fetch(
    request: &mut ShareFetchRequest,
    access: &Access,
    _: Asked<'_>,
) -> Left<ShareFetchRequest> {
    if request.group_id.as_deref().is_some_and(|group| reads(access, group)) {
        return Left::Whole;
    }
    let error_message = sentence(GROUP_DENIED);
    Left::Nothing(ShareFetchResponse { error_code: GROUP_DENIED, error_message, ..Default::default() })
}

pub(super) fn acknowledge(
    request: &mut ShareAcknowledgeRequest,
    access: &Access,
    asked: Asked<'_>,
) -> Left<ShareAcknowledgeRequest> {
    use share_acknowledge_response::{PartitionData, ShareAcknowledgeTopicResponse};
    if !request.group_id.as_deref().is_some_and(|group| reads(access, group)) {
        let error_message = sentence(GROUP_DENIED);
        return Left::Nothing(ShareAcknowledgeResponse {
            error_code: GROUP_DENIED,
            error_message,
            ..Default::default()
        });
    }
    let denied = take_refused(&mut request.topics, |topic| {
        asked.refusal(access, Operation::Read, "", Some(topic.topic_id))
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
        return Left::Whole;
    }
    part(move |answer: &mut ShareAcknowledgeResponse| answer.responses.extend(denied))
}

pub(super) fn describe_offsets(
    request: &mut DescribeShareGroupOffsetsRequest,
    access: &Access,
    _: Asked<'_>,
) -> Left<DescribeShareGroupOffsetsRequest> {
    use describe_share_group_offsets_response::{
        DescribeShareGroupOffsetsResponseGroup as Group,
        DescribeShareGroupOffsetsResponsePartition as Partition,
        DescribeShareGroupOffsetsResponseTopic as Topic,
    };
    let sees = |topic: &str| access.may(Operation::Describe, Resource::Topic(topic));
    let mut denied: Vec<Group> = Vec::new();
    let mut denied_topics: Vec<(String, Vec<Topic>)> = Vec::new();
    request.groups.retain_mut(|group| {
        let group_id = group.group_id.clone();
        if !access.may(Operation::Describe, Resource::Group(&group_id)) {
            let error_message = sentence(GROUP_DENIED);
            denied.push(Group { group_id, error_code: GROUP_DENIED, error_message, ..Default::default() });
            return false;
        }
        let topics = group.topics.iter_mut().flat_map(|all| all.extract_if(.., |it| !sees(&it.topic_name)));
        let topics = topics.map(|topic| Topic {
            partitions: topic
                .partitions
                .iter()
                .map(|index| Partition {
                    partition_index: *index,
                    start_offset: -1,
                    error_code: TOPIC_DENIED,
                    error_message: sentence(TOPIC_DENIED),
                    ..Default::default()
                })
                .collect(),
            topic_name: topic.topic_name,
            ..Default::default()
        });
        let topics: Vec<Topic> = topics.collect();
        if !topics.is_empty() {
            denied_topics.push((group_id, topics));
        }
        true
    });
    let access = access.clone();
    let is_whole = denied.is_empty() && denied_topics.is_empty();
    let complete = move |answer: &mut DescribeShareGroupOffsetsResponse| {
        for group in &mut answer.groups {
            // A request for all topics gets only those that the client may describe.
            group.topics.retain(|topic| access.sees(Operation::Describe, Resource::Topic(&topic.topic_name)));
            if let Some((_, topics)) = denied_topics.iter_mut().find(|(id, _)| *id == group.group_id) {
                group.topics.append(topics);
            }
        }
        answer.groups.extend(denied);
    };
    if is_whole { watched(complete) } else { part(complete) }
}

pub(super) fn alter_offsets(
    request: &mut AlterShareGroupOffsetsRequest,
    access: &Access,
    _: Asked<'_>,
) -> Left<AlterShareGroupOffsetsRequest> {
    use alter_share_group_offsets_response::{
        AlterShareGroupOffsetsResponsePartition as Partition, AlterShareGroupOffsetsResponseTopic as Topic,
    };
    if !reads(access, &request.group_id) {
        let error_message = sentence(GROUP_DENIED);
        return Left::Nothing(AlterShareGroupOffsetsResponse {
            error_code: GROUP_DENIED,
            error_message,
            ..Default::default()
        });
    }
    let is_denied = |name: &str| !access.may(Operation::Read, Resource::Topic(name));
    let denied = request.topics.extract_if(.., |topic| is_denied(&topic.topic_name)).map(|topic| Topic {
        partitions: topic
            .partitions
            .iter()
            .map(|partition| Partition {
                partition_index: partition.partition_index,
                error_code: TOPIC_DENIED,
                error_message: sentence(TOPIC_DENIED),
            })
            .collect(),
        topic_name: topic.topic_name,
        ..Default::default()
    });
    let denied: Vec<Topic> = denied.collect();
    if denied.is_empty() {
        return Left::Whole;
    }
    part(move |answer: &mut AlterShareGroupOffsetsResponse| answer.responses.extend(denied))
}

pub(super) fn delete_offsets(
    request: &mut DeleteShareGroupOffsetsRequest,
    access: &Access,
    _: Asked<'_>,
) -> Left<DeleteShareGroupOffsetsRequest> {
    use delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic as Topic;
    if !access.may(Operation::Delete, Resource::Group(&request.group_id)) {
        let error_message = sentence(GROUP_DENIED);
        return Left::Nothing(DeleteShareGroupOffsetsResponse {
            error_code: GROUP_DENIED,
            error_message,
            ..Default::default()
        });
    }
    let is_denied = |name: &str| !access.may(Operation::Read, Resource::Topic(name));
    let denied = request.topics.extract_if(.., |topic| is_denied(&topic.topic_name)).map(|topic| Topic {
        topic_name: topic.topic_name,
        error_code: TOPIC_DENIED,
        error_message: sentence(TOPIC_DENIED),
        ..Default::default()
    });
    let denied: Vec<Topic> = denied.collect();
    if denied.is_empty() {
        return Left::Whole;
    }
    part(move |answer: &mut DeleteShareGroupOffsetsResponse| answer.responses.extend(denied))
}

/// Defines the check of a broker-to-share-coordinator API. Without CLUSTER_ACTION, every partition gets an
/// error.
macro_rules! state {
    ($name:ident, $request:ident, $response:ident, $module:ident :: { $topic:ident, $partition:ident }) => {
        #[allow(
            clippy::needless_update,
            reason = "only some of the response types have further partition fields"
        )]
        pub(super) fn $name(request: &mut $request, access: &Access, _: Asked<'_>) -> Left<$request> {
            if access.may(Operation::ClusterAction, Resource::Cluster) {
                return Left::Whole;
            }
            let topics = request.topics.drain(..).map(|topic| $module::$topic {
                topic_id: topic.topic_id,
                partitions: topic
                    .partitions
                    .iter()
                    .map(|partition| $module::$partition {
                        partition: partition.partition,
                        error_code: CLUSTER_DENIED,
                        error_message: sentence(CLUSTER_DENIED),
                        ..Default::default()
                    })
                    .collect(),
            });
            Left::Nothing($response { results: topics.collect() })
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
