//! Tells a consumer that is stuck at a record from one that has only transaction markers or aborted records ahead of it.

use std::cmp::Reverse;
use std::time::Duration;

use ottla_base::sort::StableSort;
use tokio::time::{Instant, timeout_at};

use crate::api::Call;
use crate::api::messages::has_record_from;
use crate::offset_metrics::Stall;

/// The time for all reads of one request.
const READ_TIME: Duration = Duration::from_secs(2);

/// Returns the first `limit` of the stalls that have a record to consume, the worst first.
pub(in crate::api) async fn confirm_stuck<'a, K>(
    call: &Call,
    mut stalls: Vec<(K, Stall<'a>)>,
    limit: usize,
) -> Vec<(K, Stall<'a>)> {
    stalls.stable_sort_by_key(|(_, stall)| Reverse(stall.rank()));
    let (deadline, mut stuck) = (Instant::now() + READ_TIME, Vec::new());
    for (key, stall) in stalls {
        if stuck.len() == limit {
            break;
        }
        let mut has_record = None;
        if Instant::now() < deadline {
            has_record =
                timeout_at(deadline, has_record_from(call, stall.at, stall.offset)).await.ok().flatten();
        }
        // Some clients never commit the offset of a partition's last transaction marker.
        if has_record.unwrap_or(stall.lag > 1) {
            stuck.push((key, stall));
        }
    }
    stuck
}
