//! Resolves `share.auto.offset.reset` for a partition in which the group has no start offset.

use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::ErrorCode;
use tokio::time::sleep;

use super::group_config::Reset;
use crate::lifecycle::clock::wall_ms;
use crate::partition::tier::TimestampQuery;
use crate::partition::{OffsetSpec, Partition, Requester};
use crate::storage::nonblocking::Retry;

/// The number of attempts and the pause between them. Right after a leader election the high watermark is not
/// known yet.
const TRIES: (u32, Duration) = (500, Duration::from_millis(10));

/// Returns the offset that `reset` currently refers to.
pub(super) async fn offset(partition: &Arc<Partition>, reset: Reset) -> Result<i64, ErrorCode> {
    let requester = Requester::Consumer { read_committed: false };
    let look_up =
        |spec| partition.offset_of(spec, requester, -1).map(|found| found.map(|found| found.offset));
    for _ in 0..TRIES.0 {
        let mut reset = reset;
        if let Reset::ByDuration(ms) = reset
            && partition.is_remote(partition.log_start())
        {
            let query = TimestampQuery {
                timestamp_ms: wall_ms().saturating_sub(ms),
                requester,
                current_leader_epoch: -1,
                timeout_ms: 0,
            };
            match partition.tiered_offset_at(query).await {
                Ok(Some(found)) => return Ok(found.offset),
                Ok(None) => reset = Reset::Latest,
                // No remote record is that recent, so the local segments decide.
                Err(ErrorCode::OffsetNotAvailable) => {}
                Err(error) => return Err(error),
            }
        }
        let found = Retry::until_unblocked(|retry| {
            let found = match reset {
                Reset::Earliest => look_up(OffsetSpec::Earliest),
                Reset::Latest => look_up(OffsetSpec::Latest),
                Reset::ByDuration(ms) => match look_up(OffsetSpec::At(wall_ms().saturating_sub(ms))) {
                    // No record is that recent.
                    Ok(None) => look_up(OffsetSpec::Latest),
                    found => found,
                },
            };
            found.map_err(|it| retry.record(it))
        })
        .await;
        match found {
            Err(ErrorCode::OffsetNotAvailable) => sleep(TRIES.1).await,
            found => return found?.ok_or(ErrorCode::UnknownServerError),
        }
    }
    Err(ErrorCode::OffsetNotAvailable)
}
