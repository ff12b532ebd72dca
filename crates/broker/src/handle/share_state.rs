//! InitializeShareGroupState, ReadShareGroupState, WriteShareGroupState, DeleteShareGroupState and
//! ReadShareGroupStateSummary (keys 83 to 87): each share partition is routed to its share coordinator shard.

use ottla_metadata::Image;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::*;
use ottla_share::{Request, Response, SharePartitionKey, StoredState};
use uuid::Uuid;

use crate::coordinator::ResponseFuture;
use crate::reply::{CloseReason, Outcome};
use crate::request::Call;

/// The memory that one share partition uses until the response is sent.
const PARTITION_BYTES: usize = 200;

/// A share partition and its pending response.
type PendingPartition = (Uuid, i32, ResponseFuture<Response>);

/// Submits a request for one partition to its shard.
fn submit(call: &Call<'_>, image: &Image, key: SharePartitionKey, request: Request) -> PendingPartition {
    let (topic_id, partition) = (key.topic_id, key.partition);
    let is_there = image.topics.by_id(topic_id).is_some_and(|topic| topic.partition(partition).is_some());
    // The state of a deleted topic must still be deletable.
    let response = if partition < 0 {
        ResponseFuture::Ready(Err(ErrorCode::InvalidRequest))
    } else if !is_there && request != Request::Delete {
        ResponseFuture::Ready(Err(ErrorCode::UnknownTopicOrPartition))
    } else {
        let index = call.services().persister.partition_of(&key);
        call.services().share_coordinator.submit(index, &key, request)
    };
    (topic_id, partition, response)
}

/// Decodes the request, submits each partition and assembles the response.
macro_rules! handle_partitions {
    ($call:ident, $request:ty, $response:ident, $module:ident :: { $topic:ident, $result:ident }, |$partition:ident| $build:expr, |$stored:ident, $into:ident| $fill:expr) => {{
        let request: $request = $call.owned()?;
        let count = request.topics.iter().map(|topic| 1 + topic.partitions.len()).sum();
        $call.check_response_size(count, PARTITION_BYTES)?;
        $call.check_stored_id(&request.group_id)?;
        let image = $call.services().metadata.image();
        let mut pending: Vec<PendingPartition> = Vec::with_capacity(count);
        for topic in request.topics {
            for $partition in topic.partitions {
                let (topic_id, partition) = (topic.topic_id, $partition.partition);
                let key = SharePartitionKey { group_id: request.group_id.clone(), topic_id, partition };
                pending.push(submit($call, &image, key, $build));
            }
        }
        let to = $call.reply_to();
        Ok(Outcome::Delayed(Box::pin(async move {
            let mut results: Vec<$module::$topic> = Vec::new();
            for (topic_id, partition, response) in pending {
                let response = response.wait().await.unwrap_or(Err(ErrorCode::NotCoordinator));
                let mut $into = $module::$result { partition, ..Default::default() };
                match response {
                    Ok($stored) => $fill,
                    Err(error) => $into.error_code = error.code(),
                }
                match results.last_mut().filter(|last| last.topic_id == topic_id) {
                    Some(last) => last.partitions.push($into),
                    None => results.push($module::$topic { topic_id, partitions: vec![$into] }),
                }
            }
            to.with(&$response { results })
        })))
    }};
}

pub(crate) fn initialize(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    handle_partitions!(
        call,
        InitializeShareGroupStateRequest,
        InitializeShareGroupStateResponse,
        initialize_share_group_state_response::{InitializeStateResult, PartitionResult},
        |partition| Request::Initialize {
            state_epoch: partition.state_epoch,
            start_offset: partition.start_offset,
        },
        |_stored, result| result.error_code = 0
    )
}

pub(crate) fn read(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    handle_partitions!(
        call,
        ReadShareGroupStateRequest,
        ReadShareGroupStateResponse,
        read_share_group_state_response::{ReadStateResult, PartitionResult},
        |partition| Request::Read { leader_epoch: partition.leader_epoch },
        |stored, result| {
            let StoredState { state_epoch, start_offset, batches, .. } = stored;
            (result.state_epoch, result.start_offset) = (state_epoch, start_offset);
            result.state_batches = batches.iter().map(Into::into).collect();
        }
    )
}

pub(crate) fn write(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    handle_partitions!(
        call,
        WriteShareGroupStateRequest,
        WriteShareGroupStateResponse,
        write_share_group_state_response::{WriteStateResult, PartitionResult},
        |partition| Request::Write {
            leader_epoch: partition.leader_epoch,
            state_epoch: partition.state_epoch,
            start_offset: partition.start_offset,
            delivery_complete_count: partition.delivery_complete_count,
            batches: partition.state_batches.iter().map(Into::into).collect(),
        },
        |_stored, result| result.error_code = 0
    )
}

pub(crate) fn delete(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    handle_partitions!(
        call,
        DeleteShareGroupStateRequest,
        DeleteShareGroupStateResponse,
        delete_share_group_state_response::{DeleteStateResult, PartitionResult},
        |partition| Request::Delete,
        |_stored, result| result.error_code = 0
    )
}

pub(crate) fn summarize(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    handle_partitions!(
        call,
        ReadShareGroupStateSummaryRequest,
        ReadShareGroupStateSummaryResponse,
        read_share_group_state_summary_response::{ReadStateSummaryResult, PartitionResult},
        |partition| Request::Summarize,
        |stored, result| {
            result.state_epoch = stored.state_epoch;
            result.leader_epoch = stored.leader_epoch;
            result.start_offset = stored.start_offset;
            result.delivery_complete_count = stored.delivery_complete_count;
        }
    )
}
