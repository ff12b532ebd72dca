//! The balancer's requests to the active controller.
//!
//! It throttles with the cluster-wide default of Kafka's replication rates, and adds its replicas to the topics' lists.
//! Rates and list entries that an operator has set stay as they are.

use std::collections::{BTreeMap, BTreeSet};

use ottla_metadata::balance::continuous::{Move, STATE_KEY, State};
use ottla_metadata::balance::throttled_replicas::{self, Owner};
use ottla_metadata::image::ConfigResource;
use ottla_metadata::{Decision, Image};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use ottla_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use ottla_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use ottla_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
};

use super::REQUEST_TIMEOUT;
use crate::controller::{ControllerContext, ControllerRequest, Origin, Unavailable};

const RATES: [&str; 2] = ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
const SET: i8 = 0;
const DELETE: i8 = 1;

/// Returns whether the cluster already has a default replication throttle.
pub(super) fn has_rates(image: &Image) -> bool {
    RATES.iter().any(|key| image.configs.get(&ConfigResource::cluster(), key).is_some())
}

/// Stores `state` and throttles its moves.
pub(super) fn begin(image: &Image, state: &State) -> IncrementalAlterConfigsRequest {
    let rates = state.throttle.into_iter().flat_map(|rate| RATES.map(|key| (key, Some(rate.to_string()))));
    request(image, state, true, rates.chain([(STATE_KEY, Some(state.to_string()))]))
}

/// Reverts [`begin`].
pub(super) fn end(image: &Image, state: &State) -> IncrementalAlterConfigsRequest {
    let own = state.throttle.map(|rate| rate.to_string());
    let is_own =
        |key: &&str| own.is_some() && image.configs.get(&ConfigResource::cluster(), key) == own.as_deref();
    request(image, state, false, RATES.into_iter().filter(is_own).chain([STATE_KEY]).map(|key| (key, None)))
}

fn request(
    image: &Image,
    state: &State,
    add: bool,
    cluster_wide: impl Iterator<Item = (&'static str, Option<String>)>,
) -> IncrementalAlterConfigsRequest {
    let mut topics: BTreeMap<&str, [BTreeSet<String>; 2]> = BTreeMap::new();
    for one in state.moves.iter().filter(|one| image.topics.by_name(&one.topic).is_some()) {
        let [leaders, followers] = topics.entry(&one.topic).or_default();
        leaders.extend(one.from.iter().map(|id| format!("{}:{id}", one.partition)));
        followers.extend(one.adding().map(|id| format!("{}:{id}", one.partition)));
    }
    let cluster_wide =
        cluster_wide.map(|(key, value)| (key, if value.is_some() { SET } else { DELETE }, value));
    let mut resources = vec![resource(&ConfigResource::cluster(), cluster_wide)];
    for (topic, entries) in topics {
        let topic = ConfigResource::topic(topic);
        let lists = throttled_replicas::KEYS.into_iter().zip(&entries).filter_map(|(key, own)| {
            let own = own.iter().map(String::as_str).filter(|_| add);
            let edit = Owner::Balancer.edit(image.configs.get(&topic, key).unwrap_or_default(), own)?;
            Some((key, edit.operation, edit.value))
        });
        resources.push(resource(&topic, lists));
    }
    IncrementalAlterConfigsRequest { resources, validate_only: false }
}

fn resource(
    of: &ConfigResource,
    values: impl Iterator<Item = (&'static str, i8, Option<String>)>,
) -> AlterConfigsResource {
    let config = |(name, config_operation, value): (&str, i8, Option<String>)| AlterableConfig {
        name: name.to_owned(),
        config_operation,
        value,
    };
    AlterConfigsResource {
        resource_type: of.kind,
        resource_name: of.name.to_string(),
        configs: values.map(config).collect(),
    }
}

/// Starts or cancels `moves`.
pub(super) fn reassign(moves: &[Move], cancel: bool) -> AlterPartitionReassignmentsRequest {
    let mut topics: BTreeMap<&str, Vec<ReassignablePartition>> = BTreeMap::new();
    for one in moves {
        let replicas = (!cancel).then(|| one.to.clone());
        topics
            .entry(&one.topic)
            .or_default()
            .push(ReassignablePartition { partition_index: one.partition, replicas });
    }
    let topics =
        topics.into_iter().map(|(name, partitions)| ReassignableTopic { name: name.to_owned(), partitions });
    AlterPartitionReassignmentsRequest {
        timeout_ms: REQUEST_TIMEOUT.as_millis() as i32,
        allow_replication_factor_change: true,
        topics: topics.collect(),
    }
}

/// Returns an error's name, and the remedy if ACLs are missing.
pub(super) fn explain(code: i16) -> String {
    match ErrorCode::from_i16(code) {
        Some(code @ (ErrorCode::ClusterAuthorizationFailed | ErrorCode::TopicAuthorizationFailed)) => {
            format!(
                "{} (make the brokers' principal a super user, or allow it Describe, Alter and AlterConfigs on the cluster and \
             AlterConfigs on all topics)",
                code.name()
            )
        }
        code => code.map_or("an unknown error", ErrorCode::name).to_owned(),
    }
}

impl ControllerRequest for AlterPartitionReassignmentsRequest {
    const VERSION: i16 = 1;

    fn decide(
        &self,
        cx: &mut ControllerContext<'_>,
        _: Origin,
    ) -> Decision<AlterPartitionReassignmentsResponse> {
        cx.controller.view().alter_partition_reassignments(self)
    }

    fn failed(why: Unavailable) -> AlterPartitionReassignmentsResponse {
        AlterPartitionReassignmentsResponse { error_code: why.code().code(), ..Default::default() }
    }

    fn code(response: &AlterPartitionReassignmentsResponse) -> i16 {
        response.error_code
    }
}

impl ControllerRequest for IncrementalAlterConfigsRequest {
    const VERSION: i16 = 1;

    fn decide(&self, cx: &mut ControllerContext<'_>, _: Origin) -> Decision<IncrementalAlterConfigsResponse> {
        cx.controller.view().incremental_alter_configs(self, false)
    }

    fn failed(why: Unavailable) -> IncrementalAlterConfigsResponse {
        let error = AlterConfigsResourceResponse { error_code: why.code().code(), ..Default::default() };
        IncrementalAlterConfigsResponse { throttle_time_ms: 0, responses: vec![error] }
    }

    /// There is no top-level code. A controller that is not active returns its error for every resource.
    fn code(response: &IncrementalAlterConfigsResponse) -> i16 {
        response.responses.first().map_or(0, |resource| resource.error_code)
    }
}
