//! FetchSnapshot responses and the completion of a download.

use super::CommonOutcome;
use crate::message::FetchSnapshotResponse;
use crate::node::Node;
use crate::outcome::SnapshotContent;
use crate::role::{Download, Role};
use crate::{Effect, Fault, Millis, Notice, SnapshotId};

impl Node {
    pub(super) fn handle_fetch_snapshot_response(
        &mut self,
        now: Millis,
        peer: i32,
        response: FetchSnapshotResponse,
    ) -> bool {
        match self.handle_common_response(now, peer, response.error, &response.leader) {
            CommonOutcome::Done(succeeded) => return succeeded,
            CommonOutcome::Continue => {}
        }
        let Role::Follower(role) = &mut self.role else { return true };
        let Some(download) = &mut role.download else { return true };
        let Download { id, position, .. } = *download;
        if response.error == Fault::SnapshotNotFound {
            // A newer snapshot replaced it. The next Fetch response will name that one.
            role.download = None;
            self.effects.push_back(Effect::AbandonSnapshot { id });
            self.fetch_succeeded(now);
            return true;
        }
        if !response.error.is_none() {
            return self.unexpected(peer, response.error);
        }
        let end = position + response.bytes.len() as u64;
        let fits = response.snapshot == Some(id)
            && u64::try_from(response.position) == Ok(position)
            && u64::try_from(response.size).is_ok_and(|size| end <= size)
            && !response.bytes.is_empty();
        if !fits {
            role.download = None;
            self.effects.push_back(Effect::AbandonSnapshot { id });
            self.notice(Notice::SnapshotOutOfOrder { wanted: id, position });
            return false;
        }
        download.position = end;
        let whole = end == response.size as u64;
        download.installing = whole;
        self.effects.push_back(Effect::WriteSnapshot { id, position, bytes: response.bytes });
        if whole {
            self.effects.push_back(Effect::InstallSnapshot { id, size: end });
        }
        self.fetch_succeeded(now);
        true
    }

    /// Reports that [`Effect::InstallSnapshot`] succeeded and the log now starts at the snapshot's end.
    /// `content` is what the snapshot's writer stored in it.
    ///
    /// # Panics
    /// If this node is the leader, which it can be only if it got other inputs after that effect.
    pub fn handle_snapshot_installed(
        &mut self,
        now: Millis,
        id: SnapshotId,
        size: u64,
        content: SnapshotContent,
    ) {
        self.restart_from(id, size, content);
        if let Role::Follower(role) = &mut self.role {
            role.download = None;
        }
        // The leader may have committed records after its snapshot, so the node has not caught up yet.
        let doubts = (self.is_abstaining, self.is_copy, self.refill);
        self.follow_watermark(id.end_offset);
        (self.is_abstaining, self.is_copy, self.refill) = doubts;
        self.refill = self.refill.begun();
        self.drive(now);
    }

    /// Reports that the downloaded snapshot was invalid and nothing changed. It will be fetched again.
    pub fn handle_snapshot_rejected(&mut self, now: Millis) {
        if let Role::Follower(role) = &mut self.role {
            role.download = None;
        }
        self.drive(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_ids_order_by_epoch_first() {
        let old = SnapshotId { epoch: 1, end_offset: 900 };
        let new = SnapshotId { epoch: 2, end_offset: 100 };
        assert!(old < new);
    }
}
