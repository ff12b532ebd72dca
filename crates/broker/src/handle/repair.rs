//! The requests that concern damaged replicas: another broker's Fetch, and Ottla's extensions of DescribeConfigs and
//! IncrementalAlterConfigs for `ottla check` and `ottla repair`.

use ottla_config::Resource as ConfigResource;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResult;
use ottla_protocol::messages::fetch_response::{EpochEndOffset, FetchableTopicResponse, PartitionData};
use ottla_protocol::messages::{
    DescribeConfigsRequest, DescribeConfigsResponse, FetchRequestView, FetchResponse,
};
use ottla_protocol::wire::Records;
use ottla_replication::follower::Fetch;
use ottla_security::authorizer::{Operation, Resource};
use ottla_status::report::{CheckRequest, ReplicaCheck, Report as _};

use super::configs::report_entries;
use crate::repair::{REPAIR_REPLICA_ID, check_replica};
use crate::reply::Outcome;
use crate::request::Call;

/// The most bytes of a response, apart from a first batch that is larger.
const MAX_BYTES: i32 = 8 << 20;

/// Serves the Fetch of a repair. Returns `None` for any other.
#[inline]
pub(super) fn fetch(call: &Call<'_>, request: &FetchRequestView<'_>) -> Option<Outcome> {
    if request.replica_state.replica_id != REPAIR_REPLICA_ID || request.topics.len() != 1 {
        return None;
    }
    let topic = request.topics.iter().next()?;
    let requested = topic.partitions.iter().next().filter(|_| topic.partitions.len() == 1)?;
    let fetch = Fetch {
        leader_epoch: requested.current_leader_epoch,
        offset: requested.fetch_offset,
        last_epoch: None,
        log_start: requested.log_start_offset,
        high_watermark: -1,
    };
    // Only brokers may read beyond the high watermark.
    let is_broker =
        || call.access().is_none_or(|it| it.authorize_silently(Operation::ClusterAction, Resource::Cluster));
    if !fetch.is_comparison() || !is_broker() {
        return None;
    }
    let (to, topic_id, index) = (call.reply_to(), topic.topic_id, requested.partition);
    let partition = call.services().replicas.by_id(topic_id, index);
    let max_bytes = requested.partition_max_bytes.clamp(0, MAX_BYTES) as usize;
    Some(Outcome::Delayed(Box::pin(async move {
        let read = match partition {
            Ok(partition) => {
                let read = partition.io().reads.call(move || partition.read_for_repair(&fetch, max_bytes));
                read.await.unwrap_or(Err(ErrorCode::NotLeaderOrFollower))
            }
            Err(error) => Err(error),
        };
        let mut data = PartitionData { partition_index: index, high_watermark: -1, ..Default::default() };
        match read {
            Ok((read, bytes)) => {
                let diverging =
                    read.diverging.map(|at| EpochEndOffset { epoch: at.epoch, end_offset: at.end_offset });
                data.diverging_epoch = diverging.unwrap_or_default();
                data.high_watermark = read.high_watermark;
                data.log_start_offset = read.log_start_offset;
                data.records = Some(Records::Bytes(bytes.into()));
            }
            Err(error) => data.error_code = error.code(),
        }
        let responses =
            vec![FetchableTopicResponse { topic: String::new(), topic_id, partitions: vec![data] }];
        to.with(&FetchResponse { responses, ..Default::default() })
    })))
}

/// Serves a DescribeConfigs request that has only a [`CheckRequest`]. Returns `None` for any other.
pub(super) fn check(call: &Call<'_>, request: &DescribeConfigsRequest) -> Option<Outcome> {
    let [resource] = &request.resources[..] else { return None };
    let [key] = resource.configuration_keys.as_deref()? else { return None };
    let is_own = resource.resource_type == ConfigResource::Broker.wire()
        && resource.resource_name == call.services().config.node_id().to_string();
    let check: CheckRequest =
        serde_json::from_str(key.strip_prefix(ReplicaCheck::KEY).filter(|_| is_own)?).ok()?;
    let is_visible =
        call.access().is_none_or(|it| it.authorize(Operation::Describe, Resource::Topic(&check.topic)));
    let partition = match is_visible {
        true => call.services().replicas.by_name(&check.topic, check.partition),
        false => Err(ErrorCode::TopicAuthorizationFailed),
    };
    let mut result = DescribeConfigsResult {
        resource_type: resource.resource_type,
        resource_name: resource.resource_name.clone(),
        error_message: None,
        ..Default::default()
    };
    let to = call.reply_to();
    Some(Outcome::Delayed(Box::pin(async move {
        let checked = match partition {
            Ok(partition) => {
                check_replica(partition, check).await.map_err(|why| (ErrorCode::KafkaStorageError, why))
            }
            Err(error @ ErrorCode::KafkaStorageError) => {
                Err((error, "the replica is offline; ottla status gives the cause".to_owned()))
            }
            Err(error) => Err((error, error.name().to_owned())),
        };
        match checked {
            Ok(report) => result.configs = report_entries(&report),
            Err((error, why)) => (result.error_code, result.error_message) = (error.code(), Some(why)),
        }
        to.with(&DescribeConfigsResponse { results: vec![result], ..Default::default() })
    })))
}
