//! Fetch responses: append, truncate or download a snapshot.

use ottla_base::ids::Offset;
use ottla_base::mutant;

use super::CommonOutcome;
use crate::comparison::Verdict;
use crate::doubt::Refill;
use crate::message::{FetchResponse, Leader};
use crate::node::Node;
use crate::role::{Download, Follower, Role};
use crate::{Effect, Endpoints, EpochEnd, HostPort, Millis, Notice, Rival, SnapshotId};

impl Node {
    pub(super) fn handle_fetch_response(&mut self, now: Millis, peer: i32, fetch: FetchResponse) -> bool {
        if let CommonOutcome::Done(succeeded) = self.check_fetch_response(now, peer, &fetch) {
            return succeeded;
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

    /// Returns [`CommonOutcome::Continue`] for a successful response of the leader that this node follows.
    fn check_fetch_response(&mut self, now: Millis, peer: i32, fetch: &FetchResponse) -> CommonOutcome {
        let outcome = self.handle_common_response(now, peer, fetch.error, &fetch.leader);
        self.correct_leader_address(peer, &fetch.leader);
        match outcome {
            CommonOutcome::Continue if !fetch.error.is_none() => {
                CommonOutcome::Done(self.unexpected(peer, fetch.error))
            }
            CommonOutcome::Continue if !matches!(self.role, Role::Follower(_)) => CommonOutcome::Done(true),
            // An epoch has two leaders only if there are two quorums.
            CommonOutcome::Continue if fetch.leader.id.is_some_and(|id| Some(id) != self.leader()) => {
                self.rivals.suspect.clone_from(&fetch.leader.at);
                CommonOutcome::Done(false)
            }
            outcome => outcome,
        }
    }

    /// Takes the response to a fetch that [compares the logs](crate::comparison).
    pub(super) fn handle_comparison_response(
        &mut self,
        now: Millis,
        peer: i32,
        at: &HostPort,
        fetch: &FetchResponse,
    ) -> bool {
        if let CommonOutcome::Done(succeeded) = self.check_fetch_response(now, peer, fetch) {
            return succeeded;
        }
        // There is no comparison if this response has only just named the leader.
        let Role::Follower(Follower { leader, comparison: Some(mut comparison), .. }) = self.role else {
            return true;
        };
        let (verdict, timeout) = (comparison.step(self, fetch), self.config.fetch_timeout_ms);
        // A leader that serves comparisons, but fails every fetch after them, must be replaced.
        let is_repeated = self.trusted == Some((leader, self.epoch));
        if let Role::Follower(role) = &mut self.role {
            role.comparison = Some(comparison);
            if !is_repeated {
                role.fetch_until = now + timeout;
            }
        }
        match verdict {
            Verdict::Open | Verdict::Outdated => {}
            Verdict::Continues => self.leader_verified(now, at.clone()),
            Verdict::Differs(offset) => self.found_rival(now, Rival { id: leader, at: at.clone(), offset }),
        }
        true
    }

    /// Records that the leader has responded at this address, and that its log continues this node's.
    pub(super) fn leader_verified(&mut self, now: Millis, at: HostPort) {
        let Role::Follower(role) = &mut self.role else { return };
        role.verified_at = Some((at, now + self.config.fetch_timeout_ms));
        role.comparison = None;
        self.trusted = Some((role.leader, self.epoch));
        self.leader_found();
        self.announce_leader();
    }

    /// Takes the leader's address from a bootstrap server, which is queried only when the known address fails.
    /// That address may be from an outdated voter set. A follower that kept it could not download a snapshot, and
    /// would pass it on to other nodes for the rest of the epoch.
    fn correct_leader_address(&mut self, peer: i32, leader: &Leader) {
        if let Role::Follower(role) = &mut self.role
            && peer != role.leader
            && (leader.id, leader.epoch) == (Some(role.leader), self.epoch)
            && let Some(at) = &leader.at
            && role.endpoints.get(&self.config.listener) != Some(at)
        {
            role.endpoints = Endpoints::single(&self.config.listener, at.clone());
        }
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
        // A leader has a high watermark only once it covers everything that was committed before.
        let is_behind = leader_watermark < 0 || reached < leader_watermark;
        self.is_abstaining &= is_behind;
        self.is_copy &= is_behind;
        if leader_watermark >= 0 {
            self.refill = if is_behind { self.refill.begun() } else { Refill::Done };
        }
        // The sooner the leader checks a new address, the sooner a wrong one shows in its description of the quorum.
        if reached == leader_watermark
            && reached >= 0
            && self.high_watermark.is_none()
            && self.kraft_version() >= 1
            && self.is_voter()
            && let Role::Follower(role) = &mut self.role
        {
            role.update_voter_at = Millis::MIN;
        }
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
        let high_watermark = self.committed();
        if to.min(theirs.end_offset) < high_watermark {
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

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use uuid::Uuid;

    use super::*;
    use crate::{Config, Election, Fault, LogView, Request, Response, Restored, VoterSet};

    const OLD_PORT: u16 = 9003;
    const NEW_PORT: u16 = 9103;
    const BOOTSTRAP_PORT: u16 = 8000;

    /// Node 1 with an empty log, restarted as a follower of node 3 in epoch 4. Its voter set has the old port.
    fn restarted() -> Node {
        restarted_with(&[(1, 9001), (2, 9002), (3, OLD_PORT)])
    }

    fn restarted_with(voters: &[(i32, u16)]) -> Node {
        let mut config = Config::new("c", 1, Uuid::from_u128(1));
        let voters = voters.iter().map(|(id, port)| (*id, HostPort::new("n", *port)));
        config.static_voters = VoterSet::from_static("CONTROLLER", voters);
        config.bootstrap = vec![HostPort::new("n", BOOTSTRAP_PORT)];
        let election =
            Election { epoch: 4, leader: Some(3), voted: None, voters: Vec::new(), kraft_version: 0 };
        let restored = Restored {
            election: Some(election),
            log: LogView::new(0, 0, Vec::new(), None),
            ..Restored::default()
        };
        Node::new(config, restored, 0, 1).unwrap()
    }

    /// Returns the port, the correlation id and the body of the next request.
    fn next_request(node: &mut Node) -> (u16, u64, Request) {
        loop {
            if let Effect::Send { to, correlation, request } = node.poll_effect().expect("a request") {
                return (to.at.port, correlation, request);
            }
        }
    }

    fn response(error: Fault, epoch: i32, port: u16) -> Response {
        Response::Fetch(FetchResponse {
            error,
            leader: Leader { id: Some(3), epoch, at: Some(HostPort::new("n", port)) },
            high_watermark: -1,
            log_start: 0,
            diverging: None,
            snapshot: error.is_none().then_some(SnapshotId { epoch: 1, end_offset: 7 }),
            records: Bytes::new(),
            batches: Vec::new(),
        })
    }

    #[test]
    fn a_bootstrap_server_corrects_the_address_of_the_current_leader() {
        for (error, epoch, expected) in [
            (Fault::None, 4, NEW_PORT),
            (Fault::NotLeaderOrFollower, 4, NEW_PORT),
            (Fault::UnknownLeaderEpoch, 3, OLD_PORT),
        ] {
            let mut node = restarted();
            let (port, correlation, _) = next_request(&mut node);
            assert_eq!(port, OLD_PORT);
            node.handle_response(0, correlation, None);
            let (_, correlation, _) = next_request(&mut node);
            node.handle_response(100, correlation, Some(response(error, epoch, NEW_PORT)));
            let (port, _, request) = next_request(&mut node);
            assert_eq!(port, expected, "{error:?}");
            assert_eq!(matches!(request, Request::FetchSnapshot(_)), error.is_none());
            assert_eq!(node.leader_info("CONTROLLER").at.unwrap().port, expected);
        }
    }

    #[test]
    fn a_node_that_knows_only_the_id_of_its_leader_follows_it_after_one_fetch() {
        for voters in [&[][..], &[(2, 9002)]] {
            for error in [Fault::None, Fault::NotLeaderOrFollower] {
                let mut node = restarted_with(voters);
                let (_, correlation, _) = next_request(&mut node);
                node.handle_response(0, correlation, Some(response(error, 4, NEW_PORT)));
                assert!(matches!(node.role, Role::Follower(_)), "{error:?}");
                assert_eq!(next_request(&mut node).0, NEW_PORT, "{error:?}");
            }
        }
    }

    /// Runs a voter whose voter set lacks its leader for a minute. `respond` gets the time, the port and the request.
    fn finds_its_leader(respond: impl Fn(Millis, u16, &Request) -> Option<Response>) -> bool {
        let mut node = restarted_with(&[(1, 9001), (2, 9002), (4, 9004)]);
        (0..60_000).step_by(10).any(|now| {
            node.handle_timeout(now);
            let effects: Vec<Effect> = std::iter::from_fn(|| node.poll_effect()).collect();
            for effect in effects {
                if let Effect::Send { to, correlation, request } = effect {
                    node.handle_response(now, correlation, respond(now, to.at.port, &request));
                }
            }
            matches!(node.role, Role::Follower(_))
        })
    }

    #[test]
    fn a_rejected_pre_vote_gives_the_address_of_the_leader() {
        assert!(finds_its_leader(|_, port, request| {
            let leader = Leader { id: Some(3), epoch: 4, at: Some(HostPort::new("n", NEW_PORT)) };
            let vote = crate::message::VoteResponse { error: Fault::None, leader, granted: false };
            (port == 9002 && matches!(request, Request::Vote(_))).then_some(Response::Vote(vote))
        }));
    }

    #[test]
    fn a_voter_that_reaches_no_other_keeps_asking_the_bootstrap_servers() {
        assert!(finds_its_leader(|now, port, _| {
            (now > 10_000 && port == BOOTSTRAP_PORT).then(|| response(Fault::None, 4, NEW_PORT))
        }));
    }

    #[test]
    fn an_address_at_which_the_leader_responds_is_kept() {
        let mut node = restarted();
        let (_, correlation, _) = next_request(&mut node);
        node.handle_response(0, correlation, Some(response(Fault::None, 4, NEW_PORT)));
        assert_eq!(next_request(&mut node).0, OLD_PORT);
    }
}
