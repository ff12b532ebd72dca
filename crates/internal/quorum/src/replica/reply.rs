//! Completes responses to inbound requests with bytes from the log or a snapshot.

use ottla_raft::message::{DescribeResponse, ReplicaInfo};
use ottla_raft::{Fault, Read, RequestId, Response};

use super::{Replica, Time};
use crate::listener::{Listener, Transport};
use crate::refetch::is_damage;

impl<L: Listener, T: Transport> Replica<L, T> {
    /// Reads the bytes that `read` specifies into the response and sends it.
    pub(super) fn reply(
        &mut self,
        now: Time,
        request: RequestId,
        mut response: Response,
        read: Option<Read>,
    ) {
        let Some(reply) = self.replies.remove(&request) else { return };
        match (&mut response, read) {
            (Response::Fetch(fetch), Some(Read::Log { from, max_bytes })) => {
                match self.log.read(from, max_bytes.max(0) as usize) {
                    Ok(records) => fetch.records = records,
                    Err(error) if is_damage(&error) && self.node.voters().len() >= 3 => {
                        tracing::error!(
                            "the metadata log is damaged: {error}; this controller resigns, so that another one serves those \
                             records; restart it to fetch the log again"
                        );
                        fetch.error = Fault::UnknownServerError;
                        self.node.resign(now.monotonic, self.node.epoch());
                    }
                    Err(error) => {
                        tracing::warn!(%error, "failed to read the metadata log for a Fetch response");
                        fetch.error = Fault::UnknownServerError;
                    }
                }
            }
            (Response::FetchSnapshot(fetch), Some(Read::Snapshot { id, position, max_bytes })) => {
                match self.snapshots.read(id, position, max_bytes.max(0) as usize) {
                    Ok(bytes) => fetch.bytes = bytes,
                    Err(error) => {
                        tracing::warn!(%error, "failed to read a snapshot for a FetchSnapshot response");
                        fetch.error = Fault::UnknownServerError;
                    }
                }
            }
            (Response::DescribeQuorum(report), _) => to_wall_clock(report, now),
            _ => {}
        }
        reply(response);
    }
}

/// Converts the response's monotonic times to wall-clock times.
fn to_wall_clock(report: &mut DescribeResponse, now: Time) {
    let shift = |at: &mut Option<i64>| {
        if let Some(at) = at {
            *at += now.wall - now.monotonic;
        }
    };
    report.now = now.wall;
    for ReplicaInfo { last_fetch, last_caught_up, .. } in
        report.voters.iter_mut().chain(&mut report.observers)
    {
        shift(last_fetch);
        shift(last_caught_up);
    }
}
