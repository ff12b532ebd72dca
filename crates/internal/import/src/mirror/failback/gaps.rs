//! Finds offsets without a record in the logs that a failback would keep.
//!
//! Only a log without them is known never to have been compacted: `cleanup.policy` can be changed back, the cleaner's
//! checkpoint can be lost, and two logs of the same size can lack different records.

use std::collections::VecDeque;
use std::ops::Range;

use uuid::Uuid;

use super::{Clusters, OffsetQuery, Side};
use crate::PartitionId;
use crate::command::{Command, Report, Request, gapless_end};
use crate::mirror::Refusal;

/// The partitions that are scanned at once. A broker must read a part of each within one request's timeout.
const PARTITIONS_PER_REQUEST: usize = 8;

/// The progress in one partition.
struct Scan {
    /// The offsets that the replicas have yet to read.
    rest: Range<i64>,
    /// The end of the offsets that may be in tiered storage.
    remote_end: i64,
    /// If so, a former replica may have uploaded any committed offset, also one that every current replica has locally.
    is_tiered: bool,
}

impl Scan {
    /// Takes the replicas' reports of a scan from the start of the rest. Returns false if one has a gap there.
    fn advance(&mut self, replicas: &[Report]) -> bool {
        let mut next = self.rest.end;
        for report in replicas {
            let Some((from, to)) = report.gapless else { return false };
            if from > self.rest.start.max(report.log_start) {
                self.remote_end = self.remote_end.max(from.min(self.rest.end));
            }
            if self.is_tiered {
                self.remote_end = self.remote_end.max(report.high_watermark.min(self.rest.end));
            }
            // A follower that is behind will fetch the rest from its leader.
            if to < report.end_offset {
                next = next.min(to);
            }
        }
        std::mem::replace(&mut self.rest.start, next) < next
    }
}

/// Returns a partition of the old source that has a gap in its range, on any replica or in tiered storage. It reads all of those
/// records.
pub(super) async fn find<C: Clusters>(
    clusters: &mut C,
    topic_id: Uuid,
    ranges: Vec<(PartitionId, Range<i64>)>,
    is_tiered: bool,
) -> Result<Option<PartitionId>, C::Error> {
    let mut queue = VecDeque::new();
    for (id, range) in ranges.into_iter().filter(|(_, range)| !range.is_empty()) {
        queue.push_back((id, range.start, Scan { remote_end: range.start, rest: range, is_tiered }));
    }
    while let Some((first, ..)) = queue.front() {
        let left = queue.iter().map(|(.., scan)| scan.rest.end - scan.rest.start).sum();
        clusters.report_rest(&format!("reading {} to compare it", first.topic), left);
        let scans: Vec<_> = queue.drain(..queue.len().min(PARTITIONS_PER_REQUEST)).collect();
        let mut requests = Vec::new();
        for (id, _, scan) in &scans {
            requests.push((id.clone(), Request::new(topic_id, "", Command::Scan { from: scan.rest.start })));
        }
        let reports = clusters.ask_replicas(requests).await?;
        for (id, start, mut scan) in scans {
            let replicas =
                reports.get(&id).filter(|it| !it.is_empty()).ok_or_else(|| Refusal::unreported(&id))?;
            if !scan.advance(replicas) {
                return Ok(Some(id));
            } else if !scan.rest.is_empty() {
                queue.push_back((id, start, scan));
            } else if has_remote_gap(clusters, &id, topic_id, start..scan.remote_end).await? {
                return Ok(Some(id));
            }
        }
    }
    Ok(None)
}

/// Fetches the range from the leader. A log may have been compacted before tiered storage was enabled for it.
async fn has_remote_gap<C: Clusters>(
    clusters: &mut C,
    id: &PartitionId,
    topic_id: Uuid,
    range: Range<i64>,
) -> Result<bool, C::Error> {
    if range.is_empty() {
        return Ok(false);
    }
    let starts = clusters.list_offsets(Side::Old, vec![(id.clone(), OffsetQuery::Start)]).await?;
    let mut offset = range.start.max(*starts.get(id).ok_or_else(|| Refusal::unreported(id))?);
    while offset < range.end {
        clusters.report_rest(&format!("reading {id} from tiered storage to compare it"), range.end - offset);
        let (batches, end) = clusters.fetch_uploaded(id, topic_id, offset).await?;
        if gapless_end(&batches, offset) < end.min(range.end) {
            return Ok(true);
        }
        offset = end;
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Scans 2..8 on a complete replica and on this one. Returns the next offset and the remote end, unless there is a gap.
    fn advance(log_start: i64, end_offset: i64, gapless: Option<(i64, i64)>) -> Option<(i64, i64)> {
        let [mut complete, mut other] = [Report::default(); 2];
        (complete.end_offset, complete.gapless) = (9, Some((2, 9)));
        (other.log_start, other.end_offset, other.gapless) = (log_start, end_offset, gapless);
        let mut scan = Scan { rest: 2..8, remote_end: 2, is_tiered: false };
        scan.advance(&[complete, other]).then_some((scan.rest.start, scan.remote_end))
    }

    #[test]
    fn every_replica_must_show_the_records_that_it_keeps() {
        assert_eq!([advance(0, 9, Some((2, 2))), advance(0, 9, None)], [None; 2]);
        assert_eq!(advance(0, 9, Some((2, 5))), Some((5, 2)));
        assert_eq!(advance(0, 1, Some((1, 1))), Some((8, 2)), "a follower that is behind has no gap");
    }

    #[test]
    fn local_offsets_of_a_tiered_log_are_checked_in_the_store_too() {
        let mut local = Report::default();
        (local.end_offset, local.high_watermark, local.gapless) = (9, 7, Some((2, 9)));
        let mut scan = Scan { rest: 2..8, remote_end: 2, is_tiered: true };
        assert_eq!((scan.advance(&[local]), scan.remote_end), (true, 7));
    }

    #[test]
    fn skipped_offsets_are_remote_unless_they_were_deleted() {
        assert_eq!([0, 4].map(|start| advance(start, 9, Some((4, 9)))), [Some((8, 4)), Some((8, 2))]);
    }
}
