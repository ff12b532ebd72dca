//! Fetch: returns records, a diverging epoch or a snapshot id, or parks the request.

use bytes::Bytes;
use ottla_base::mutant;

use crate::message::{FetchRequest, FetchResponse};
use crate::node::Node;
use crate::role::{ParkedFetch, Role};
use crate::{Effect, EpochEnd, Fault, Millis, Read, RequestId, Response, SnapshotId, Validity};

impl Node {
    pub(super) fn serve_fetch(
        &mut self,
        now: Millis,
        request: RequestId,
        listener: &str,
        fetch: FetchRequest,
    ) {
        if self.is_other_cluster(&fetch.cluster_id) {
            return self.reply(request, Response::Refused(Fault::InconsistentClusterId));
        }
        let malformed = fetch.max_wait_ms < 0
            || fetch.offset < 0
            || fetch.last_epoch < 0
            || fetch.last_epoch > fetch.epoch;
        if malformed {
            let rejection = self.fetch_error_response(Fault::InvalidRequest, listener);
            return self.reply(request, rejection);
        }
        let leads_itself = self.is_leader() && fetch.replica.id == self.config.node_id;
        if leads_itself {
            // Two nodes share an id, or a wrong address makes this node fetch from itself.
            let rejection = self.fetch_error_response(Fault::InvalidRequest, listener);
            return self.reply(request, rejection);
        }
        let validity = self.validate_fetch(&fetch);
        if validity == Ok(Validity::Valid) {
            self.replica_fetched(now, &fetch);
        }
        let (response, read) = self.fetch_response(&fetch, listener);
        // A follower with a stale high watermark gets a response immediately (KIP-1166).
        let watermark = match &self.role {
            Role::Leader(role) => role.high_watermark.unwrap_or(-1),
            _ => -1,
        };
        let has_no_data = validity == Ok(Validity::Valid) && read.is_none();
        if has_no_data && fetch.max_wait_ms > 0 && fetch.high_watermark >= watermark {
            let until = now + Millis::from(fetch.max_wait_ms);
            let parked = ParkedFetch { request, listener: listener.to_owned(), fetch, until };
            if let Role::Leader(role) = &mut self.role {
                role.parked.push(parked);
            }
            return;
        }
        self.effects.push_back(Effect::Reply { request, response, read });
    }

    fn validate_fetch(&self, fetch: &FetchRequest) -> Result<Validity, Fault> {
        match self.check_leader_request(fetch.epoch) {
            Fault::None => {}
            fault => return Err(fault),
        }
        // An empty replica catches up faster from a snapshot than from the whole log.
        match self.log.latest_snapshot() {
            Some(latest) if fetch.offset == 0 && latest != SnapshotId::BOOTSTRAP => {
                Ok(Validity::Snapshot(latest))
            }
            _ if mutant::is("divergence-unchecked") && fetch.offset <= self.log.end() => Ok(Validity::Valid),
            _ => Ok(self.log.validate(fetch.offset, fetch.last_epoch)),
        }
    }

    /// Records a valid fetch: everything before its offset is durable on that replica.
    fn replica_fetched(&mut self, now: Millis, fetch: &FetchRequest) {
        if fetch.replica.id < 0 {
            return;
        }
        let (end, local, timeout) = (self.log.end(), self.config.node_id, self.check_quorum_timeout());
        let Role::Leader(role) = &mut self.role else { return };
        role.progress(fetch.replica).fetched(now, fetch.offset, end);
        role.record_voter_fetch(&fetch.replica, local, now, timeout);
        if role.is_voter(&fetch.replica) {
            let has_started = fetch.high_watermark < 0 && role.high_watermark.is_some();
            self.voter_fetched(now, fetch.replica.id, has_started);
            self.advance_watermark(now);
        }
    }

    /// Builds the response for the current state, and the log read that fills it.
    pub(crate) fn fetch_response(&self, fetch: &FetchRequest, listener: &str) -> (Response, Option<Read>) {
        let validity = match self.validate_fetch(fetch) {
            Ok(validity) => validity,
            Err(fault) => return (self.fetch_error_response(fault, listener), None),
        };
        let mut response = self.empty_fetch(Fault::None, listener);
        let mut read = None;
        match validity {
            Validity::Diverging(EpochEnd { epoch, end_offset }) => {
                response.diverging = Some(EpochEnd { epoch, end_offset });
            }
            Validity::Snapshot(id) => response.snapshot = Some(id),
            Validity::Valid if fetch.offset < self.log.end() => {
                read = Some(Read::Log { from: fetch.offset, max_bytes: fetch.max_bytes });
            }
            Validity::Valid => {}
        }
        (Response::Fetch(response), read)
    }

    pub(crate) fn fetch_error_response(&self, fault: Fault, listener: &str) -> Response {
        Response::Fetch(self.empty_fetch(fault, listener))
    }

    fn empty_fetch(&self, error: Fault, listener: &str) -> FetchResponse {
        let high_watermark = match &self.role {
            Role::Leader(role) if error.is_none() => role.high_watermark.unwrap_or(-1),
            _ => -1,
        };
        FetchResponse {
            error,
            leader: self.leader_info(listener),
            high_watermark,
            log_start: self.log.start(),
            diverging: None,
            snapshot: None,
            records: Bytes::new(),
            batches: Vec::new(),
        }
    }
}
