//! AddRaftVoter, RemoveRaftVoter and UpdateRaftVoter (KIP-853): one change at a time, each committed before
//! the next, none before the leader has committed something of its own epoch.

use ottla_base::ids::Offset;
use ottla_base::mutant;

use crate::message::{
    AddVoterRequest, ApiVersionsResponse, ChangeResponse, RemoveVoterRequest, UpdateVoterRequest,
    UpdateVoterResponse,
};
use crate::node::Node;
use crate::role::{Adding, Removing, Role};
use crate::{
    Body, Control, Destination, Fault, Millis, Request, RequestId, Response, Voter, VoterSet, invariants,
};

type Rejection = (Fault, Option<String>);

impl Node {
    pub(super) fn serve_add_voter(&mut self, now: Millis, request: RequestId, add: AddVoterRequest) {
        if let Err((error, message)) = self.start_adding(now, request, add) {
            self.reply(request, Response::AddVoter(ChangeResponse { error, message }));
        }
    }

    fn start_adding(
        &mut self,
        now: Millis,
        request: RequestId,
        add: AddVoterRequest,
    ) -> Result<(), Rejection> {
        self.check_change(&add.cluster_id)?;
        let listener = self.config.listener.clone();
        let invalid = |reason: String| Err((Fault::InvalidRequest, Some(reason)));
        if add.voter.id < 0 || add.voter.directory.is_none() {
            return invalid("Add voter request didn't include a valid voter".to_owned());
        }
        let Some(at) = add.endpoints.get(&listener).cloned() else {
            return invalid(format!("Add voter request has no endpoint for the default listener {listener}"));
        };
        let voters = self.committed_voters(now, "adding")?;
        if voters.get(add.voter.id).is_some() {
            let reason = format!("The voter id {} is already part of the set of voters", add.voter.id);
            return Err((Fault::DuplicateVoter, Some(reason)));
        }
        // Check that the new voter supports the finalized kraft.version.
        let to = Destination { id: add.voter.id, at };
        let (sent, until) = self.try_send(now, to, |_| Request::ApiVersions);
        if !sent {
            let reason = format!("New voter {} is not ready to receive requests", add.voter.id);
            return Err((Fault::RequestTimedOut, Some(reason)));
        }
        if let Role::Leader(role) = &mut self.role {
            role.adding = Some(Adding {
                request: Some(request),
                voter: add.voter,
                endpoints: add.endpoints,
                ack_when_committed: add.ack_when_committed,
                appended: None,
                until,
            });
        }
        Ok(())
    }

    /// Handles the new voter's ApiVersions response; `None` if the request failed.
    pub(crate) fn handle_api_versions_response(
        &mut self,
        now: Millis,
        peer: i32,
        response: Option<ApiVersionsResponse>,
    ) -> bool {
        let finalized = self.kraft_version();
        let Role::Leader(role) = &self.role else { return true };
        let Some(adding) = role.adding.clone().filter(|a| a.voter.id == peer && a.appended.is_none()) else {
            return true;
        };
        let supported = match response {
            Some(ApiVersionsResponse { error: Fault::None, kraft_versions }) => {
                kraft_versions.unwrap_or_default()
            }
            failed => {
                let code = failed.map_or(Fault::BrokerNotAvailable, |response| response.error).code();
                let reason = format!("Aborted add voter operation: API_VERSIONS returned error {code}");
                self.finish_adding(Fault::RequestTimedOut, Some(reason));
                return false;
            }
        };
        if !supported.contains(finalized) {
            let reason = format!(
                "Aborted add voter operation for {peer}: its kraft.version range (min: {}, max: {}) doesn't \
                 support the finalized version {finalized}",
                supported.min, supported.max
            );
            self.finish_adding(Fault::InvalidRequest, Some(reason));
            return true;
        }
        if !role.is_caught_up(&adding.voter, now) {
            let reason = format!("Aborted add voter operation for {peer} since it is lagging behind");
            self.finish_adding(Fault::RequestTimedOut, Some(reason));
            return true;
        }
        let voter =
            Voter { key: adding.voter, endpoints: adding.endpoints.clone(), kraft_versions: supported };
        let Some(next) = self.voters().with_added(voter) else {
            self.finish_adding(Fault::DuplicateVoter, None);
            return true;
        };
        let appended = self.append_voters(now, next);
        if let Role::Leader(role) = &mut self.role
            && let Some(current) = &mut role.adding
        {
            current.appended = Some(appended);
            if !current.ack_when_committed
                && let Some(request) = current.request.take()
            {
                let done = ChangeResponse { error: Fault::None, message: None };
                self.reply(request, Response::AddVoter(done));
            }
        }
        self.advance_watermark(now);
        true
    }

    fn finish_adding(&mut self, error: Fault, message: Option<String>) {
        let Role::Leader(role) = &mut self.role else { return };
        if let Some(request) = role.adding.take().and_then(|adding| adding.request) {
            self.reply(request, Response::AddVoter(ChangeResponse { error, message }));
        }
    }

    pub(super) fn serve_remove_voter(&mut self, now: Millis, request: RequestId, remove: RemoveVoterRequest) {
        if let Err((error, message)) = self.start_removing(now, request, remove) {
            self.reply(request, Response::RemoveVoter(ChangeResponse { error, message }));
        }
    }

    fn start_removing(
        &mut self,
        now: Millis,
        request: RequestId,
        remove: RemoveVoterRequest,
    ) -> Result<(), Rejection> {
        self.check_change(&remove.cluster_id)?;
        if remove.voter.id < 0 || remove.voter.directory.is_none() {
            let reason = "Remove voter request didn't include a valid voter".to_owned();
            return Err((Fault::InvalidRequest, Some(reason)));
        }
        let voters = self.committed_voters(now, "removing")?;
        let Some(next) = voters.with_removed(&remove.voter) else {
            let reason = format!("Cannot remove voter {} from the set of voters", remove.voter.id);
            return Err((Fault::VoterNotFound, Some(reason)));
        };
        // The new voters must commit the change, so without most of them the quorum would stop.
        if let Role::Leader(role) = &self.role {
            let has_fetched = |id: i32| {
                let mut voters = role.voters.values().filter(|voter| voter.key.id == id);
                voters.any(|voter| voter.last_fetch.is_some_and(|at| now - at < self.config.fetch_timeout_ms))
            };
            let silent: Vec<i32> =
                next.ids().filter(|id| *id != self.config.node_id && !has_fetched(*id)).collect();
            if next.len() - silent.len() < next.majority() {
                let reason = format!(
                    "Cannot remove voter {}, because the quorum would stop: the voters {silent:?} do not fetch. Start or remove them first",
                    remove.voter.id
                );
                return Err((Fault::RequestTimedOut, Some(reason)));
            }
        }
        let appended = self.append_voters(now, next);
        let until = now + self.config.request_timeout_ms;
        if let Role::Leader(role) = &mut self.role {
            role.removing = Some(Removing { request, appended, until });
        }
        self.advance_watermark(now);
        Ok(())
    }

    pub(super) fn serve_update_voter(
        &mut self,
        now: Millis,
        request: RequestId,
        listener: &str,
        update: UpdateVoterRequest,
    ) {
        let error = match self.update_voter(now, update) {
            Ok(()) => Fault::None,
            Err(fault) => fault,
        };
        let leader = self.leader_info(listener);
        self.reply(request, Response::UpdateVoter(UpdateVoterResponse { error, leader }));
    }

    fn update_voter(&mut self, now: Millis, update: UpdateVoterRequest) -> Result<(), Fault> {
        if self.is_other_cluster(&update.cluster_id) {
            return Err(Fault::InconsistentClusterId);
        }
        match self.check_leader_request(update.epoch) {
            Fault::None => {}
            fault => return Err(fault),
        }
        let UpdateVoterRequest { voter, .. } = update;
        let has_invalid_key = voter.key.id < 0 || voter.key.directory.is_none();
        let lacks_endpoint = voter.endpoints.get(&self.config.listener).is_none();
        if has_invalid_key || lacks_endpoint || !voter.kraft_versions.is_valid() {
            return Err(Fault::InvalidRequest);
        }
        let (local, timeout, version) =
            (self.config.node_id, self.check_quorum_timeout(), self.kraft_version());
        if !voter.kraft_versions.contains(version) {
            return Err(Fault::InvalidRequest);
        }
        let key = voter.key;
        match self.new_address_of(&voter).filter(|_| self.voters().contains(&key)) {
            _ if version == 0 => {
                let Role::Leader(role) = &mut self.role else { return Err(Fault::NotLeaderOrFollower) };
                let idle = role.high_watermark.is_some() && role.adding.is_none() && role.removing.is_none();
                let known = role.volatile_voters.as_ref().filter(|_| idle).ok_or(Fault::RequestTimedOut)?;
                role.volatile_voters = Some(known.with_updated_by_id(voter).ok_or(Fault::VoterNotFound)?);
            }
            // The voter repeats its request until the log has its address.
            Some(at) => self.check_address(now, voter, at),
            None => self.store_voter(now, voter)?,
        }
        if let Role::Leader(role) = &mut self.role {
            role.record_voter_fetch(&key, local, now, timeout);
        }
        self.advance_watermark(now);
        Ok(())
    }

    /// Replaces a voter's entry in the voter set.
    pub(crate) fn store_voter(&mut self, now: Millis, voter: Voter) -> Result<(), Fault> {
        let known = self.committed_voters(now, "updating").map_err(|_| Fault::RequestTimedOut)?;
        let next = known.with_updated(voter).ok_or(Fault::VoterNotFound)?;
        if next != known {
            self.append_voters(now, next);
        }
        Ok(())
    }

    fn check_change(&self, cluster_id: &Option<String>) -> Result<(), Rejection> {
        if self.is_other_cluster(cluster_id) {
            let given = cluster_id.as_deref().unwrap_or_default();
            let reason = format!(
                "The given id \"{given}\" doesn't match the cluster id \"{}\"",
                self.config.cluster_id
            );
            return Err((Fault::InconsistentClusterId, Some(reason)));
        }
        match self.check_leader_request(self.epoch) {
            Fault::None => Ok(()),
            fault => Err((fault, None)),
        }
    }

    /// Returns the voter set if a change is allowed now.
    fn committed_voters(&mut self, now: Millis, operation: &str) -> Result<VoterSet, Rejection> {
        self.expire_changes(now);
        let Role::Leader(role) = &self.role else { return Err((Fault::NotLeaderOrFollower, None)) };
        let wait = |condition: &str| {
            Err((
                Fault::RequestTimedOut,
                Some(format!("Request timed out waiting for leader to {condition}")),
            ))
        };
        if mutant::is("two-changes") {
            return Ok(self.voters().clone());
        }
        if role.adding.is_some() || role.removing.is_some() {
            return wait("handle previous voter change request");
        }
        let Some(high_watermark) = role.high_watermark else {
            return wait("establish HWM and fence previous voter changes");
        };
        let version = self.kraft_version();
        if version < 1 {
            let reason = format!(
                "Cluster doesn't support {operation} voter because the kraft.version feature is {version}"
            );
            return Err((Fault::UnsupportedVersion, Some(reason)));
        }
        match self.voters_offset() {
            Some(changed) if changed < high_watermark => Ok(self.voters().clone()),
            changed => {
                let reason = format!(
                    "Request timed out waiting for voters to commit the latest voter change at {changed:?} \
                     with HWM {high_watermark}"
                );
                Err((Fault::RequestTimedOut, Some(reason)))
            }
        }
    }

    fn append_voters(&mut self, now: Millis, next: VoterSet) -> Offset {
        let Role::Leader(role) = &self.role else { return self.log.end() };
        let removing = role.removing.is_some();
        let adding = role.adding.as_ref().is_some_and(|adding| adding.appended.is_some());
        if mutant::is("two-changes") {
            return self.append(now, Body::Control(vec![Control::Voters(next)]));
        }
        invariants::change_is_alone(self.voters_offset(), role.high_watermark, removing || adding);
        self.append(now, Body::Control(vec![Control::Voters(next)]))
    }

    /// Fails the voter changes that have timed out. Their records stay in the log and may still commit.
    pub(crate) fn expire_changes(&mut self, now: Millis) {
        let Role::Leader(role) = &mut self.role else { return };
        let late_removal = role.removing.take_if(|removing| removing.until <= now);
        if role.adding.as_ref().is_some_and(|adding| adding.until <= now) {
            self.finish_adding(Fault::RequestTimedOut, None);
        }
        if let Some(late) = late_removal {
            let response = ChangeResponse { error: Fault::RequestTimedOut, message: None };
            self.reply(late.request, Response::RemoveVoter(response));
        }
    }

    /// Completes the voter changes below the new high watermark. A leader that is no longer a voter resigns.
    pub(crate) fn changes_committed(&mut self, _now: Millis) {
        let local = self.key();
        let still_voter = self.voters().contains(&local);
        let voters_offset = self.voters_offset();
        let Role::Leader(role) = &mut self.role else { return };
        let Some(committed) = role.high_watermark else { return };
        if !still_voter && voters_offset.is_some_and(|changed| changed < committed) {
            role.resign_requested = true;
        }
        let removed = role.removing.take_if(|removing| removing.appended < committed);
        if role.adding.as_ref().is_some_and(|a| a.appended.is_some_and(|appended| appended < committed)) {
            self.finish_adding(Fault::None, None);
        }
        if let Some(removed) = removed {
            let done = ChangeResponse { error: Fault::None, message: None };
            self.reply(removed.request, Response::RemoveVoter(done));
        }
    }
}
