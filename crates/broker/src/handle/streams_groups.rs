//! StreamsGroupHeartbeat and StreamsGroupDescribe (KIP-1071): routed to the group's coordinator shard.
//! Missing internal topics are created in the background, with the requesting member's permissions.
//! StreamsGroupTopologyDescriptionUpdate (KIP-1331) is rejected.

use std::sync::Arc;
use std::time::Duration;

use ottla_groups::Response;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::streams_group_describe_response::DescribedGroup;
use ottla_protocol::messages::{
    StreamsGroupDescribeRequest, StreamsGroupDescribeResponse, StreamsGroupHeartbeatRequest,
    StreamsGroupHeartbeatResponse, StreamsGroupTopologyDescriptionUpdateRequestView,
    StreamsGroupTopologyDescriptionUpdateResponse,
};
use ottla_security::authorizer::{Access, Operation, Resource};

use crate::controller::Client;
use crate::coordinator::GroupFuture;
use crate::handle::groups::{COORDINATOR_STOPPED, are_served, client, describe_each};
use crate::handle::operations;
use crate::metadata::topic_names;
use crate::reply::{CloseReason, Outcome, Reply, ReplyTo};
use crate::request::Call;
use crate::services::Services;

/// The feature that enables streams groups.
const STREAMS_VERSION: &str = "streams.version";
/// The status code for missing internal topics.
const MISSING_INTERNAL_TOPICS: i8 = 3;
/// Apache Kafka's name for the only supported task assignor.
const ASSIGNOR: &str = "sticky";
/// The status of a topology description that was requested but is not stored.
const NOT_STORED: i8 = 1;
/// The maximum number of topic creation failures listed in a status.
const MAX_LISTED_FAILURES: usize = 3;
/// The maximum number of topics in a topology, counting each use. Sizing a chain of repartition topics is quadratic.
const MAX_TOPOLOGY_TOPICS: usize = 10_000;

fn is_served(call: &Call<'_>) -> bool {
    are_served(call, STREAMS_VERSION, "streams")
}

/// The member on whose behalf internal topics are created.
struct Member {
    services: Arc<Services>,
    client: Client,
    caller: ottla_audit::Caller,
    /// `None` if no authorizer is configured.
    access: Option<Access>,
    to: ReplyTo,
}

pub(crate) fn heartbeat(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: StreamsGroupHeartbeatRequest = call.owned()?;
    check_size(call, &request)?;
    let with_error = |error: ErrorCode, error_message| {
        let error_code = error.code();
        call.reply(&StreamsGroupHeartbeatResponse { error_code, error_message, ..Default::default() })
    };
    if !is_served(call) {
        return with_error(ErrorCode::UnsupportedVersion, None);
    }
    if let Some(message) = invalid_topic_names(&request) {
        return with_error(ErrorCode::StreamsInvalidTopology, Some(message));
    }
    let host = call.context.host();
    let (services, sender) = (call.services(), client(call, &host));
    let pending = services.groups.schedule_operation(
        services.group_partition(&request.group_id),
        |shard, now, token| {
            let shard = shard.at(now).on_connection(call.context.members.number);
            shard.streams_group_heartbeat(now.running_ms, sender, token, &request);
        },
    );
    call.note_member_alive(&request.group_id, &request.member_id);
    let member = Member {
        services: services.clone(),
        client: call.context.client(),
        caller: call.caller(),
        access: call.access(),
        to: call.reply_to(),
    };
    let opa = call.opa().cloned();
    match pending {
        GroupFuture::Ready(response) if opa.is_none() => member.respond(response).map(Outcome::Reply),
        later => Ok(Outcome::Delayed(Box::pin(async move {
            let response = later.wait().await.ok_or(COORDINATOR_STOPPED)?;
            if let (Some(opa), Response::StreamsGroupHeartbeat(_, missing)) = (&opa, &response) {
                opa.settle(0, |access| not_creatable(access, missing)).await?;
            }
            member.respond(response)
        }))),
    }
}

fn check_size(call: &Call<'_>, request: &StreamsGroupHeartbeatRequest) -> Result<(), CloseReason> {
    call.check_stored_id(&request.member_id)?;
    call.check_stored_id(request.process_id.as_deref().unwrap_or_default())?;
    let mut topics = 0;
    for part in request.topology.iter().flat_map(|topology| &topology.subtopologies) {
        call.check_stored_id(&part.subtopology_id)?;
        topics += (part.source_topics.len() + part.repartition_source_topics.len()).max(1);
        topics += part.repartition_sink_topics.len() + part.state_changelog_topics.len();
        for group in &part.copartition_groups {
            topics += group.source_topics.len() + group.repartition_source_topics.len();
        }
    }
    call.check_limit(topics, MAX_TOPOLOGY_TOPICS, "topics in the topology")
}

/// Returns an error message if the topology uses an invalid topic name or one of the cluster's internal
/// topics.
fn invalid_topic_names(request: &StreamsGroupHeartbeatRequest) -> Option<String> {
    let parts = request.topology.iter().flat_map(|topology| &topology.subtopologies);
    let mut names = parts.flat_map(|part| {
        let internal = part.repartition_source_topics.iter().chain(&part.state_changelog_topics);
        let named = part.source_topics.iter().chain(&part.repartition_sink_topics);
        named.chain(internal.map(|topic| &topic.name))
    });
    names.find_map(|name| match topic_names::is_internal(name) {
        true => Some(format!(
            "Topic {name} is an internal topic of the cluster and cannot be used in a topology."
        )),
        false => topic_names::check(name).err(),
    })
}

/// Returns the names of the topics that the member may not create.
fn not_creatable<'a>(access: &Access, topics: &'a [CreatableTopic]) -> Vec<&'a str> {
    if topics.is_empty() || access.authorize_silently(Operation::Create, Resource::Cluster) {
        return Vec::new();
    }
    let names = topics.iter().map(|topic| topic.name.as_str());
    names.filter(|name| !access.authorize(Operation::Create, Resource::Topic(name))).collect()
}

impl Member {
    fn respond(&self, response: Response) -> Result<Reply, CloseReason> {
        let Response::StreamsGroupHeartbeat(mut body, missing) = response else {
            return Err(COORDINATOR_STOPPED);
        };
        if !missing.is_empty() {
            // Use the configured interval: the response gives waiting members a shorter one.
            let interval_ms =
                self.services.config.current().settings().int("group.streams.heartbeat.interval.ms");
            let pause = Duration::from_millis(2 * u64::try_from(interval_ms).unwrap_or(0));
            let detail = self.make(missing, pause);
            let mut statuses = body.status.iter_mut().flatten();
            if let Some(status) = statuses.find(|status| status.status_code == MISSING_INTERNAL_TOPICS) {
                status.status_detail.push_str(&detail);
            }
        }
        self.to.with(&body)
    }

    /// Starts creating the topics. Returns a suffix for the status that lists denials or earlier failures.
    fn make(&self, missing: Vec<CreatableTopic>, pause: Duration) -> String {
        let denied = self.access.as_ref().map(|access| not_creatable(access, &missing)).unwrap_or_default();
        if !denied.is_empty() {
            return format!("; Unauthorized to CREATE on topics {}.", denied.join(", "));
        }
        let topics = &self.services.internal_topics;
        let failures = topics.failures(&missing);
        let controller = self.services.controller().clone();
        let created = topics.clone().make(controller, self.client.clone(), missing, pause);
        let (services, caller) = (self.services.clone(), self.caller.clone());
        crate::event_loop::spawn(async move {
            for name in created.await {
                let change = ottla_audit::changes::created_topic(&services.metadata.image(), &name);
                services.audit.record(ottla_audit::Event::new(caller.clone(), "AutoCreateTopics", change));
            }
        });
        let more = failures.len().saturating_sub(MAX_LISTED_FAILURES);
        let listed = failures.iter().take(MAX_LISTED_FAILURES).cloned().collect::<Vec<_>>().join(", ");
        match (failures.len(), more) {
            (0, _) => String::new(),
            (_, 0) => format!("; Creation failed: {listed}."),
            _ => format!("; Creation failed: {listed} and {more} more."),
        }
    }
}

pub(crate) fn describe(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: StreamsGroupDescribeRequest = call.owned()?;
    if !is_served(call) {
        let with_error = |group_id| DescribedGroup {
            group_id,
            error_code: ErrorCode::UnsupportedVersion.code(),
            ..Default::default()
        };
        let groups = request.group_ids.into_iter().map(with_error).collect();
        return call.reply(&StreamsGroupDescribeResponse { groups, ..Default::default() });
    }
    let operations = request.include_authorized_operations;
    let with_topology = request.include_topology_description;
    describe_each(
        call,
        request.group_ids,
        |shard, _, token, groups| shard.streams_group_describe(token, groups),
        |response| {
            if let Response::StreamsGroupDescribe(groups) = response { Some(groups) } else { None }
        },
        move |mut groups: Vec<DescribedGroup>| {
            for group in groups.iter_mut().filter(|group| group.error_code == 0) {
                group.assignor_name = Some(ASSIGNOR.to_owned());
                group.topology_description_status = if with_topology { NOT_STORED } else { 0 };
                if operations {
                    group.authorized_operations = operations::GROUP;
                }
            }
            StreamsGroupDescribeResponse { groups, ..Default::default() }
        },
    )
}

/// Rejects a topology description. Ottla does not store them, so heartbeats never request one. Apache Kafka
/// responds the same way when it has no plug-in for them.
pub(crate) fn update_description(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let _: StreamsGroupTopologyDescriptionUpdateRequestView<'_> = call.view()?;
    let keeps_none = "The broker has no streams group topology description plugin configured.";
    call.reply(&StreamsGroupTopologyDescriptionUpdateResponse {
        error_code: ErrorCode::UnsupportedVersion.code(),
        error_message: is_served(call).then(|| keeps_none.to_owned()),
        ..Default::default()
    })
}
