//! Checks that an observer's log belongs to the quorum that it fetches from.
//!
//! A quorum that was formatted again with the same cluster id reuses epochs and offsets. Fetch compares only those, so the
//! observer would append the new quorum's records to the old ones, and act on metadata that no controller has. Its first
//! fetches therefore read back the last batch that both logs seem to share. One epoch has one leader, so the bytes must match.

use std::io;

use bytes::Bytes;
use ottla_raft::LogView;
use ottla_raft::message::{FetchRequest, FetchResponse};
use ottla_records::ids::{LeaderEpoch, Offset};

use super::QuorumError;
use crate::batches;
use crate::metadata_log::MetadataLog;

/// The progress of the check. The default has nothing to check.
#[derive(Debug, Default)]
pub(super) struct OriginCheck {
    probe: Option<Probe>,
    /// The correlation id of the last fetch that was changed.
    last_sent: Option<u64>,
    /// The offset of a batch that differs from the leader's.
    mismatch: Option<Offset>,
}

/// The local batch to compare next.
#[derive(Debug)]
struct Probe {
    base_offset: Offset,
    epoch: LeaderEpoch,
    bytes: Bytes,
    /// The correlation id of the first fetch for it.
    first_sent: Option<u64>,
}

impl Probe {
    /// Returns the batch before `end`, unless the log no longer has it.
    fn before(log: &MetadataLog, end: Offset) -> Option<Probe> {
        let run = log.read(end - 1, 1).ok()?;
        let batch = batches::decode_first(&run).ok().filter(|batch| batch.base_offset < end)?;
        let bytes = run.slice(..batch.size);
        Some(Probe { base_offset: batch.base_offset, epoch: batch.epoch, bytes, first_sent: None })
    }
}

impl OriginCheck {
    pub(super) fn of(log: &MetadataLog) -> OriginCheck {
        OriginCheck { probe: Probe::before(log, log.end()), ..OriginCheck::default() }
    }

    /// Makes a fetch read the batch to compare, until the check has ended.
    pub(super) fn on_request(&mut self, correlation: u64, fetch: &mut FetchRequest) {
        let Some(probe) = &mut self.probe else { return };
        (fetch.offset, fetch.last_epoch, fetch.max_wait_ms) = (probe.base_offset, probe.epoch, 0);
        probe.first_sent.get_or_insert(correlation);
        self.last_sent = Some(correlation);
    }

    /// Compares the response to a changed fetch, and empties it: it says nothing about the end of the log.
    pub(super) fn on_response(
        &mut self,
        correlation: u64,
        fetch: &mut FetchResponse,
        (log, view): (&MetadataLog, &LogView),
    ) {
        if self.last_sent.is_none_or(|last| correlation > last) {
            return;
        }
        let is_due = |probe: &&Probe| probe.first_sent.is_some_and(|first| first <= correlation);
        if let Some(probe) = self.probe.as_ref().filter(is_due).filter(|_| fetch.error.is_none()) {
            let shared_end = match (fetch.diverging, fetch.batches.first()) {
                (Some(theirs), _) => Some(view.truncation_point(theirs)),
                // The leader no longer has the batch.
                _ if fetch.snapshot.is_some() => None,
                (None, Some(theirs)) if theirs.epoch == probe.epoch => {
                    if !fetch.records.starts_with(&probe.bytes) {
                        self.mismatch = Some(probe.base_offset);
                    }
                    None
                }
                (None, Some(theirs)) => Some(view.end_of_epoch(theirs.epoch).end_offset),
                (None, None) => Some(probe.base_offset),
            };
            self.probe = shared_end.and_then(|end| Probe::before(log, end.min(probe.base_offset)));
        }
        (fetch.diverging, fetch.snapshot, fetch.high_watermark) = (None, None, -1);
        (fetch.records, fetch.batches) = (Bytes::new(), Vec::new());
    }

    /// Fails if the log in `directory` belongs to another quorum.
    pub(super) fn result(&self, directory: &std::path::Path) -> Result<(), QuorumError> {
        let Some(offset) = self.mismatch else { return Ok(()) };
        let source = io::Error::other(format!(
            "it belongs to another quorum with the same cluster id, because the leader has another batch at offset {offset} \
             in the same epoch; the log is unchanged\n    next: restore the controllers' metadata log; or move this directory \
             away to join the new quorum, which keeps this node's partitions as strays"
        ));
        Err(ottla_log::Error::Io { action: "use", path: directory.to_owned(), source }.into())
    }
}
