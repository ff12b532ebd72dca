//! Invariant 46: a controller's decisions are in its log, and its responses reflect committed state.

use ottla_metadata::Image;
use ottla_protocol::ErrorCode;

use super::hold;
use crate::cluster::rpc::NodeResponse;

/// Checks that an active controller's next offset is its log end offset.
pub fn decided(node: usize, next_offset: i64, log_end: i64) {
    hold!(
        46,
        next_offset == log_end,
        "controller {} has decided up to {next_offset}, its log ends at {log_end}",
        node + 1
    );
}

/// Checks a controller's response against the committed image `newest`. The controller computed the response from
/// its state at `applied_offset`.
pub fn answered(answer: &NodeResponse, applied_offset: i64, newest: &Image) {
    let committed = newest.provenance.offset;
    hold!(
        46,
        applied_offset <= committed,
        "a response reflects offset {applied_offset}, but the committed offset is {committed}"
    );
    match answer {
        NodeResponse::Registered(it) if it.error_code == 0 => {
            let epoch = it.broker_epoch;
            hold!(
                46,
                epoch <= committed,
                "a broker received epoch {epoch}, but the committed offset is {committed}"
            );
        }
        NodeResponse::Altered(it) => {
            for topic in &it.topics {
                for data in topic.partitions.iter().filter(|it| it.error_code == ErrorCode::None.code()) {
                    let (index, told) = (data.partition_index, data.partition_epoch);
                    let known = newest.topics.by_id(topic.topic_id).and_then(|it| it.partition(index));
                    let is_there = known.is_none_or(|it| told <= it.partition_epoch);
                    hold!(
                        46,
                        is_there,
                        "a leader received uncommitted partition epoch {told} of -{index}: {known:?}"
                    );
                }
            }
        }
        _ => {}
    }
}
