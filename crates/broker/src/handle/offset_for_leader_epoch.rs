//! OffsetForLeaderEpoch (key 23): returns the end offset of a leader epoch, so that a follower or consumer
//! can detect log divergence (KIP-101, KIP-279).

use ottla_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use ottla_protocol::messages::{OffsetForLeaderEpochRequestView, OffsetForLeaderEpochResponse};

use crate::reply::{CloseReason, Outcome};
use crate::request::Call;
use crate::storage::nonblocking::Retry;

pub(crate) fn handle(call: &Call<'_>, retry: &mut Retry) -> Result<Outcome, CloseReason> {
    let request: OffsetForLeaderEpochRequestView<'_> = call.view()?;
    let count = request.topics.iter().map(|topic| 1 + topic.partitions.len()).sum();
    call.check_response_size(count, size_of::<EpochEndOffset>() + size_of::<OffsetForLeaderTopicResult>())?;
    let topics = request
        .topics
        .iter()
        .map(|topic| OffsetForLeaderTopicResult {
            topic: topic.topic.to_owned(),
            partitions: topic
                .partitions
                .iter()
                .map(|requested| {
                    let found =
                        call.services().replicas.by_name(topic.topic, requested.partition).and_then(|p| {
                            p.epoch_end(requested.leader_epoch, requested.current_leader_epoch)
                                .map_err(|it| retry.record(it))
                        });
                    let partition = requested.partition;
                    match found {
                        Ok((leader_epoch, end_offset)) => {
                            EpochEndOffset { partition, leader_epoch, end_offset, ..Default::default() }
                        }
                        Err(error) => {
                            EpochEndOffset { partition, error_code: error.code(), ..Default::default() }
                        }
                    }
                })
                .collect(),
        })
        .collect();
    call.reply(&OffsetForLeaderEpochResponse { topics, ..Default::default() })
}
