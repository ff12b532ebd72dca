//! Fetch responses: append, truncate or download a snapshot.

use ottla_base::ids::Offset;
use ottla_base::mutant;

use super::CommonOutcome;
use crate::message::FetchResponse;
use crate::node::Node;
use crate::role::{Download, Role};
use crate::{Effect, EpochEnd, Millis, Notice, SnapshotId};

impl Node {
    pub(super) fn handle_fetch_response(&mut self, now: Millis, peer: i32, fetch: FetchResponse) -> bool {
        match self.handle_common_response(now, peer, fetch.error, &fetch.leader) {
            CommonOutcome::Done(succeeded) => return succeeded,
            CommonOutcome::Continue if !fetch.error.is_none() => return self.unexpected(peer, fetch.error),
            CommonOutcome::Continue => {}
        }
        if !matches!(self.role, Role::Follower(_)) {
            return true;
        }
        let succeeded = if let Some(theirs) = fetch.diverging {
            self.truncate_diverging(theirs)
        } else if let Some(id) = fetch.snapshot {
            self.start_download(id)
        } else {
            let succeeded = self.append_fetched(&fetch);
            self.follow_watermark(fetch.high_watermark);
            succeeded
        };
        if succeeded {
            self.fetch_succeeded(now);
        }
        succeeded
    }

    /// Resets the fetch timeout after a successful response from the leader.
    pub(crate) fn fetch_succeeded(&mut self, now: Millis) {
        let timeout = self.config.fetch_timeout_ms;
        if let Role::Follower(role) = &mut self.role {
            role.fetch_until = now + timeout;
            role.has_fetched = true;
        }
    }

    /// Advances the high watermark to the leader's, capped at the log end offset. It never decreases, even if
    /// a new leader does not know its own yet.
    pub(crate) fn follow_watermark(&mut self, leader_watermark: Offset) {
        let reached = leader_watermark.min(self.log.end());
        if reached >= 0 && self.high_watermark.is_none_or(|known| reached > known) {
            self.set_high_watermark(reached);
        }
    }

    fn truncate_diverging(&mut self, theirs: EpochEnd) -> bool {
        if theirs.epoch < 0 || theirs.end_offset < 0 {
            return false;
        }
        let mut to = self.log.truncation_point(theirs);
        if mutant::is("truncate-too-little") {
            to = (to + 1).min(self.log.end());
        }
        if let Some(high_watermark) = self.high_watermark
            && (to < high_watermark || theirs.end_offset < high_watermark)
        {
            // The leader lacks committed records. Do not discard them here too.
            let to = to.min(theirs.end_offset);
            self.notice(Notice::TruncationBelowWatermark { to, high_watermark });
            return false;
        }
        if to < self.log.end() {
            self.truncate(to);
        }
        true
    }

    fn start_download(&mut self, id: SnapshotId) -> bool {
        if id.epoch < 0 || id.end_offset < 0 {
            return false;
        }
        // Only a snapshot that goes beyond this log can replace it.
        let beyond = (id.epoch, id.end_offset) > (self.log.last_epoch(), self.log.end());
        if !beyond || self.log.snapshot_size(id).is_some() {
            return false;
        }
        if let Role::Follower(role) = &mut self.role {
            role.download = Some(Download { id, position: 0, installing: false });
            self.effects.push_back(Effect::BeginSnapshot { id });
        }
        true
    }

    /// Appends the batches that continue the log and are not from a later epoch, and drops the rest.
    fn append_fetched(&mut self, fetch: &FetchResponse) -> bool {
        let base_offset = self.log.end();
        let (mut taken, mut succeeded) = (0, true);
        for batch in &fetch.batches {
            if batch.epoch > self.epoch {
                break;
            }
            let end = self.log.end();
            let runs_on = batch.base_offset == end && batch.last_offset >= end;
            if !runs_on || batch.epoch < self.log.last_epoch() || taken + batch.len > fetch.records.len() {
                let (base_offset, epoch) = (batch.base_offset, batch.epoch);
                self.notice(Notice::BatchOutOfOrder { base_offset, epoch, end });
                succeeded = false;
                break;
            }
            taken += batch.len;
            self.apply_control(batch.control.iter().map(|(offset, record)| (*offset, record)));
            self.log.append(batch.last_offset, batch.epoch);
        }
        if self.log.end() > base_offset {
            let records = fetch.records.slice(..taken);
            let last_offset = self.log.end() - 1;
            self.effects.push_back(Effect::AppendFetched { records, base_offset, last_offset });
        }
        succeeded
    }
}
