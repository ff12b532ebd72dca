//! Requests to a remote share coordinator, each for one share partition.

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::*;
use ottla_share::{Request, Response, SharePartitionKey, StoredState};

use crate::coordinator::InterBrokerChannel;

/// The value of a field that is not known.
const UNKNOWN: i32 = -1;

/// Extracts the single partition's result from a response.
macro_rules! outcome {
    ($response:expr) => {{
        let partition = $response.results.into_iter().flat_map(|topic| topic.partitions).next();
        let partition = partition.ok_or(ErrorCode::UnknownServerError)?;
        match ErrorCode::from_i16(partition.error_code) {
            Some(ErrorCode::None) => partition,
            error => return Err(error.unwrap_or(ErrorCode::UnknownServerError)),
        }
    }};
}

/// Sends a request to the share coordinator on `broker`.
pub(super) async fn send(
    channel: &InterBrokerChannel,
    broker: i32,
    key: &SharePartitionKey,
    request: Request,
) -> Response {
    let SharePartitionKey { group_id, topic_id, partition } = key.clone();
    match request {
        Request::Initialize { state_epoch, start_offset } => {
            use initialize_share_group_state_request::{InitializeStateData, PartitionData};
            let partitions = vec![PartitionData { partition, state_epoch, start_offset }];
            let topics = vec![InitializeStateData { topic_id, partitions }];
            let _ =
                outcome!(channel.call(broker, InitializeShareGroupStateRequest { group_id, topics }).await?);
            Ok(StoredState::default())
        }
        Request::Read { leader_epoch } => {
            use read_share_group_state_request::{PartitionData, ReadStateData};
            let partitions = vec![PartitionData { partition, leader_epoch }];
            let topics = vec![ReadStateData { topic_id, partitions }];
            let found =
                outcome!(channel.call(broker, ReadShareGroupStateRequest { group_id, topics }).await?);
            Ok(StoredState {
                state_epoch: found.state_epoch,
                leader_epoch,
                start_offset: found.start_offset,
                delivery_complete_count: UNKNOWN,
                batches: found.state_batches.iter().map(Into::into).collect(),
            })
        }
        Request::Write { leader_epoch, state_epoch, start_offset, delivery_complete_count, batches } => {
            use write_share_group_state_request::{PartitionData, WriteStateData};
            let partitions = vec![PartitionData {
                partition,
                state_epoch,
                leader_epoch,
                start_offset,
                delivery_complete_count,
                state_batches: batches.iter().map(Into::into).collect(),
            }];
            let topics = vec![WriteStateData { topic_id, partitions }];
            let _ = outcome!(channel.call(broker, WriteShareGroupStateRequest { group_id, topics }).await?);
            Ok(StoredState::default())
        }
        Request::Summarize => {
            use read_share_group_state_summary_request::{PartitionData, ReadStateSummaryData};
            let partitions = vec![PartitionData { partition, leader_epoch: UNKNOWN }];
            let topics = vec![ReadStateSummaryData { topic_id, partitions }];
            let request = ReadShareGroupStateSummaryRequest { group_id, topics };
            let found = outcome!(channel.call(broker, request).await?);
            Ok(StoredState {
                state_epoch: found.state_epoch,
                leader_epoch: found.leader_epoch,
                start_offset: found.start_offset,
                delivery_complete_count: found.delivery_complete_count,
                batches: Vec::new(),
            })
        }
        Request::Delete => {
            use delete_share_group_state_request::{DeleteStateData, PartitionData};
            let partitions = vec![PartitionData { partition }];
            let topics = vec![DeleteStateData { topic_id, partitions }];
            let _ = outcome!(channel.call(broker, DeleteShareGroupStateRequest { group_id, topics }).await?);
            Ok(StoredState::default())
        }
    }
}
