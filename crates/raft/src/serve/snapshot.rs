//! FetchSnapshot: serves a byte range of a snapshot file (KIP-630).

use bytes::Bytes;

use crate::message::{FetchSnapshotRequest, FetchSnapshotResponse};
use crate::node::Node;
use crate::role::Role;
use crate::{Effect, Fault, Millis, Read, RequestId, Response, SnapshotId};

impl Node {
    pub(super) fn serve_fetch_snapshot(
        &mut self,
        now: Millis,
        request: RequestId,
        listener: &str,
        fetch: FetchSnapshotRequest,
    ) {
        if self.is_other_cluster(&fetch.cluster_id) {
            return self.reply(request, Response::Refused(Fault::InconsistentClusterId));
        }
        let mut body = FetchSnapshotResponse {
            error: self.check_leader_request(fetch.epoch),
            leader: self.leader_info(listener),
            snapshot: None,
            size: 0,
            position: 0,
            bytes: Bytes::new(),
        };
        let mut read = None;
        if body.error.is_none() {
            let size = match self.log.snapshot_size(fetch.snapshot) {
                // The bootstrap checkpoint is local to each node and is never served.
                Some(size) if fetch.snapshot != SnapshotId::BOOTSTRAP => Some(size),
                _ => None,
            };
            match (size, u64::try_from(fetch.position)) {
                (None, _) => body.error = Fault::SnapshotNotFound,
                (Some(size), Ok(position)) if position < size => {
                    body.snapshot = Some(fetch.snapshot);
                    body.size = size as i64;
                    body.position = fetch.position;
                    let max_bytes = fetch.max_bytes.max(0);
                    read = Some(Read::Snapshot { id: fetch.snapshot, position, max_bytes });
                    self.snapshot_fetched(now, &fetch);
                }
                (Some(_), _) => body.error = Fault::PositionOutOfRange,
            }
        }
        self.effects.push_back(Effect::Reply { request, response: Response::FetchSnapshot(body), read });
    }

    fn snapshot_fetched(&mut self, now: Millis, fetch: &FetchSnapshotRequest) {
        let (local, timeout) = (self.config.node_id, self.check_quorum_timeout());
        if let Role::Leader(role) = &mut self.role {
            role.record_voter_fetch(&fetch.replica, local, now, timeout);
        }
    }
}
