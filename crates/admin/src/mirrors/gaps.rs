//! Finds offsets without a record in the logs that a failback would keep.
//!
//! Only a log without them is known never to have been compacted: `cleanup.policy` can be changed back, the cleaner's
//! checkpoint can be lost, and two logs of the same size can lack different records.

use std::collections::VecDeque;
use std::ops::Range;

use ottla_import::PartitionId;
use ottla_import::command::{Command, Report, Request, gapless_end};

use super::logs::{self, Log, Preferred};
use crate::error::only;
use crate::import::Destination;
use crate::{Error, Result};

/// The partitions that are scanned at once. A broker must read a part of each within one request's timeout.
const PARTITIONS_PER_REQUEST: usize = 8;
const FETCH_BYTES: i32 = 8 << 20;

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

/// Returns a partition that has a gap in its range, on any replica or in tiered storage. It reads all of those records.
pub(super) async fn find(
    cluster: &Destination,
    ranges: &[(Log, Range<i64>)],
    is_tiered: bool,
) -> Result<Option<PartitionId>> {
    let id = |log: &Log| PartitionId::new(log.at.topic.clone(), log.at.partition);
    let mut queue = VecDeque::new();
    for (log, range) in ranges.iter().filter(|(_, range)| !range.is_empty()) {
        queue.push_back((log, range.start, Scan { rest: range.clone(), remote_end: range.start, is_tiered }));
    }
    while !queue.is_empty() {
        let scans: Vec<_> = queue.drain(..queue.len().min(PARTITIONS_PER_REQUEST)).collect();
        let mut requests = Vec::new();
        for (log, _, scan) in &scans {
            requests.push((id(log), Request::new(log.topic_id, "", Command::Scan { from: scan.rest.start })));
        }
        let reports = cluster.ask_replicas(requests).await?;
        for (log, start, mut scan) in scans {
            let Some(replicas) = reports.get(&id(log)).filter(|it| !it.is_empty()) else {
                return Err(Error::failed(format!("{} has not reported its log", log.at)));
            };
            if !scan.advance(replicas) {
                return Ok(Some(id(log)));
            } else if !scan.rest.is_empty() {
                queue.push_back((log, start, scan));
            } else if has_remote_gap(log, start..scan.remote_end).await? {
                return Ok(Some(id(log)));
            }
        }
    }
    Ok(None)
}

/// Fetches the range from the leader. A log may have been compacted before tiered storage was enabled for it.
async fn has_remote_gap(log: &Log, range: Range<i64>) -> Result<bool> {
    if range.is_empty() {
        return Ok(false);
    }
    let log_start: i64 = only(logs::starts(&log.cluster, [log.at.clone()]).await?.into_values().collect())?;
    let mut offset = range.start.max(log_start);
    while offset < range.end {
        let (batches, end) = log.fetch_from(Preferred::Uploaded, offset, FETCH_BYTES).await?;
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
