//! Authorization of groups with broker-side assignment: consumer groups (KIP-848), share groups (KIP-932) and
//! streams groups (KIP-1071).
//!
//! A heartbeat requires READ on the group and DESCRIBE on every topic it names. Describing a group requires
//! DESCRIBE on the group and on every topic in the description.

use ottla_protocol::messages::*;

use super::{
    Decision, GROUP_DENIED, OPERATIONS_OMITTED, RequestContext, TOPIC_DENIED, default_message,
    filter_response, rewrite_and_filter,
};
use crate::authorizer::{Access, Operation, Resource};

/// Returns the error code unless the principal has READ on the group and DESCRIBE on all of `topics`.
fn member_error<'a>(
    access: &Access,
    group: &str,
    mut topics: impl Iterator<Item = &'a String>,
) -> Option<i16> {
    if !access.authorize(Operation::Read, Resource::Group(group)) {
        Some(GROUP_DENIED)
    } else if !topics.all(|name| access.authorize(Operation::Describe, Resource::Topic(name))) {
        Some(TOPIC_DENIED)
    } else {
        None
    }
}

/// Requires READ on the group to update a streams application's topology description (KIP-1331).
pub(super) fn describe_topology(
    request: &mut StreamsGroupTopologyDescriptionUpdateRequest,
    access: &Access,
    _: RequestContext<'_>,
) -> Decision<StreamsGroupTopologyDescriptionUpdateRequest> {
    match member_error(access, &request.group_id, std::iter::empty()) {
        None => Decision::Allow,
        Some(error_code) => Decision::Deny(StreamsGroupTopologyDescriptionUpdateResponse {
            error_code,
            error_message: default_message(error_code),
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
            _: RequestContext<'_>,
        ) -> Decision<$HeartbeatRequest> {
            match member_error(access, &$request.group_id, $named) {
                None => Decision::Allow,
                Some(error_code) => Decision::Deny($HeartbeatResponse {
                    error_code,
                    error_message: default_message(error_code),
                    ..Default::default()
                }),
            }
        }

        pub(super) fn $describe(
            request: &mut $DescribeRequest,
            access: &Access,
            _: RequestContext<'_>,
        ) -> Decision<$DescribeRequest> {
            use $module::DescribedGroup;
            let is_denied = |group: &mut String| !access.authorize(Operation::Describe, Resource::Group(group));
            let denied = request.group_ids.extract_if(.., is_denied).map(|group_id| DescribedGroup {
                error_code: GROUP_DENIED,
                error_message: default_message(GROUP_DENIED),
                group_id,
                ..Default::default()
            });
            let denied: Vec<DescribedGroup> = denied.collect();
            let (access, none_denied) = (access.clone(), denied.is_empty());
            let filter = move |response: &mut $DescribeResponse| {
                for $group in &mut response.groups {
                    if $group.authorized_operations != OPERATIONS_OMITTED {
                        $group.authorized_operations = access.operations(Resource::Group(&$group.group_id));
                    }
                    let can_describe = |name: &String| access.authorize_silently(Operation::Describe, Resource::Topic(name));
                    if !$shown.all(can_describe) {
                        $group.error_code = TOPIC_DENIED;
                        $group.error_message = Some(HIDDEN_TOPICS_MESSAGE.to_owned());
                        $($group.$hidden = Default::default();)+
                    }
                }
                response.groups.extend(denied);
            };
            if none_denied { filter_response(filter) } else { rewrite_and_filter(filter) }
        }
    };
}

const HIDDEN_TOPICS_MESSAGE: &str =
    "The group has described topic(s) that the client is not authorized to describe.";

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
        names request.topology.iter().flat_map(|topology| &topology.subtopologies).flat_map(|subtopology| {
            let internal = subtopology.repartition_source_topics.iter().chain(&subtopology.state_changelog_topics);
            let named = subtopology.source_topics.iter().chain(&subtopology.repartition_sink_topics);
            named.chain(internal.map(|topic| &topic.name))
        });
    describe_streams(group: StreamsGroupDescribeRequest -> StreamsGroupDescribeResponse in streams_group_describe_response)
        shows group.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten()).flat_map(|subtopology| {
            let internal = subtopology.repartition_source_topics.iter().chain(&subtopology.state_changelog_topics);
            let named = subtopology.source_topics.iter().chain(&subtopology.repartition_sink_topics);
            named.chain(internal.map(|topic| &topic.name))
        });
    without members, topology, topology_description, topology_description_status;
}
