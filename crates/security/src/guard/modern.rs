//! Authorization of groups with broker-side assignment: consumer groups (KIP-848), share groups (KIP-932) and
//! streams groups (KIP-1071).
//!
//! A heartbeat requires READ on the group and DESCRIBE on every topic it names. Describing a group requires
//! DESCRIBE on the group and on every topic in the description.

use ottla_protocol::messages::*;

use super::{Asked, GROUP_DENIED, Left, NOT_ASKED, TOPIC_DENIED, part, sentence, watched};
use crate::authorizer::{Access, Operation, Resource};

/// Returns the error code unless the principal has READ on the group and DESCRIBE on all of `topics`.
fn refusal<'a>(access: &Access, group: &str, mut topics: impl Iterator<Item = &'a String>) -> Option<i16> {
    if !access.may(Operation::Read, Resource::Group(group)) {
        Some(GROUP_DENIED)
    } else if !topics.all(|name| access.may(Operation::Describe, Resource::Topic(name))) {
        Some(TOPIC_DENIED)
    } else {
        None
    }
}

/// Requires READ on the group to update a streams application's topology description (KIP-1331).
pub(super) fn describe_topology(
    request: &mut StreamsGroupTopologyDescriptionUpdateRequest,
    access: &Access,
    _: Asked<'_>,
) -> Left<StreamsGroupTopologyDescriptionUpdateRequest> {
    match refusal(access, &request.group_id, std::iter::empty()) {
        None => Left::Whole,
        Some(error_code) => Left::Nothing(StreamsGroupTopologyDescriptionUpdateResponse {
            error_code,
            error_message: sentence(error_code),
            ..Default::default()
        }),
    }
}

/// Defines the heartbeat and describe checks of one group type. `names` lists the topics in a heartbeat,
/// `shows` the topics in a description, and `without` the fields to clear if one of those may not be
/// described.
macro_rules! group {
    (
        $heartbeat:ident($request:ident: $HeartbeatRequest:ident -> $HeartbeatResponse:ident) names $named:expr;
        $describe:ident($group:ident: $DescribeRequest:ident -> $DescribeResponse:ident in $module:ident) shows $shown:expr;
        without $($hidden:ident),+;
    ) => {
        pub(super) fn $heartbeat(
            $request: &mut $HeartbeatRequest,
            access: &Access,
            _: Asked<'_>,
        ) -> Left<$HeartbeatRequest> {
            match refusal(access, &$request.group_id, $named) {
                None => Left::Whole,
                Some(error_code) => Left::Nothing($HeartbeatResponse {
                    error_code,
                    error_message: sentence(error_code),
                    ..Default::default()
                }),
            }
        }

        pub(super) fn $describe(
            request: &mut $DescribeRequest,
            access: &Access,
            _: Asked<'_>,
        ) -> Left<$DescribeRequest> {
            use $module::DescribedGroup;
            let is_denied = |group: &mut String| !access.may(Operation::Describe, Resource::Group(group));
            let denied = request.group_ids.extract_if(.., is_denied).map(|group_id| DescribedGroup {
                error_code: GROUP_DENIED,
                error_message: sentence(GROUP_DENIED),
                group_id,
                ..Default::default()
            });
            let denied: Vec<DescribedGroup> = denied.collect();
            let (access, is_whole) = (access.clone(), denied.is_empty());
            let complete = move |answer: &mut $DescribeResponse| {
                for $group in &mut answer.groups {
                    if $group.authorized_operations != NOT_ASKED {
                        $group.authorized_operations = access.operations(Resource::Group(&$group.group_id));
                    }
                    let sees = |name: &String| access.sees(Operation::Describe, Resource::Topic(name));
                    if !$shown.all(sees) {
                        $group.error_code = TOPIC_DENIED;
                        $group.error_message = Some(HIDDEN.to_owned());
                        $($group.$hidden = Default::default();)+
                    }
                }
                answer.groups.extend(denied);
            };
            if is_whole { watched(complete) } else { part(complete) }
        }
    };
}

const HIDDEN: &str = "The group has described topic(s) that the client is not authorized to describe.";

group! {
    consumer_heartbeat(request: ConsumerGroupHeartbeatRequest -> ConsumerGroupHeartbeatResponse)
        names request.subscribed_topic_names.iter().flatten();
    describe_consumers(group: ConsumerGroupDescribeRequest -> ConsumerGroupDescribeResponse in consumer_group_describe_response)
        shows group.members.iter().flat_map(|member| {
            let topics = member.assignment.topic_partitions.iter().chain(&member.target_assignment.topic_partitions);
            topics.map(|topic| &topic.topic_name)
        });
    without members;
}

group! {
    share_heartbeat(request: ShareGroupHeartbeatRequest -> ShareGroupHeartbeatResponse)
        names request.subscribed_topic_names.iter().flatten();
    describe_shares(group: ShareGroupDescribeRequest -> ShareGroupDescribeResponse in share_group_describe_response)
        shows group.members.iter().flat_map(|member| &member.assignment.topic_partitions).map(|topic| &topic.topic_name);
    without members;
}

group! {
    streams_heartbeat(request: StreamsGroupHeartbeatRequest -> StreamsGroupHeartbeatResponse)
        names request.topology.iter().flat_map(|topology| &topology.subtopologies).flat_map(|part| {
            let internal = part.repartition_source_topics.iter().chain(&part.state_changelog_topics);
            let named = part.source_topics.iter().chain(&part.repartition_sink_topics);
            named.chain(internal.map(|topic| &topic.name))
        });
    describe_streams(group: StreamsGroupDescribeRequest -> StreamsGroupDescribeResponse in streams_group_describe_response)
        shows group.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten()).flat_map(|part| {
            let internal = part.repartition_source_topics.iter().chain(&part.state_changelog_topics);
            let named = part.source_topics.iter().chain(&part.repartition_sink_topics);
            named.chain(internal.map(|topic| &topic.name))
        });
    without members, topology, topology_description, topology_description_status;
}
