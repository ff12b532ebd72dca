//! The leader stores a voter's new address only once it has reached that voter there.
//!
//! Followers connect to the leader, so a wrong address does no harm until the next election. A rolling restart could therefore
//! replace every good address before anything failed. The check is a BeginQuorumEpoch request, which only the voter that it names
//! accepts. It is repeated for the stored addresses, at which a voter may have stopped listening.

use ottla_base::mutant;

use crate::node::Node;
use crate::role::Role;
use crate::{HostPort, Millis, NEVER, Notice, Request, Response, Voter};

/// The last check of one voter's advertised address.
#[derive(Clone, Debug)]
pub(crate) struct AddressCheck {
    voter: Voter,
    step: Step,
    /// When the step has timed out, or the result is outdated.
    until: Millis,
    /// Whether the last completed check has failed.
    has_failed: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    /// The request with this correlation id is on its way to the new address.
    New(u64),
    /// The leader has reached itself at its new address, which others may not be able to do. So it keeps the stored one, unless
    /// this request to it fails.
    Stored(u64),
    /// The address is stored as soon as no other voter change is in progress.
    Passed,
    Ended,
}

impl Node {
    /// Returns the voters that this leader cannot reach at the addresses which they advertise.
    pub(crate) fn unreachable_voters(&self) -> impl Iterator<Item = i32> {
        let checks = if let Role::Leader(role) = &self.role { Some(&role.address_checks) } else { None };
        checks.into_iter().flatten().filter(|(_, check)| check.has_failed).map(|(id, _)| *id)
    }

    /// Returns the voter's address if it is not the stored one.
    pub(crate) fn new_address_of(&self, voter: &Voter) -> Option<HostPort> {
        let (stored, listener) = (self.voters().endpoints(voter.key.id), &self.config.listener);
        let is_new = |at: &&HostPort| stored.get(listener) != Some(at) && !mutant::is("address-unchecked");
        voter.endpoints.get(listener).filter(is_new).cloned()
    }

    /// Starts to check that `voter` can be reached at its new address `at`, unless that is in progress.
    pub(crate) fn check_address(&mut self, now: Millis, voter: Voter, at: HostPort) {
        let Role::Leader(role) = &self.role else { return };
        let last = role.address_checks.get(&voter.key.id).filter(|check| check.voter == voter);
        if last.is_none_or(|check| check.step == Step::Ended) {
            let has_failed = last.is_some_and(|check| check.has_failed);
            let step =
                Step::New(self.send_aside(at, Request::BeginQuorumEpoch(self.begin_request(voter.key))));
            self.keep_check(AddressCheck {
                voter,
                step,
                until: now + self.config.request_timeout_ms,
                has_failed,
            });
        }
    }

    /// Starts to check the stored address of another voter that fetches, unless a check is in progress. Returns whether it is one.
    fn check_stored_address(&mut self, now: Millis, id: i32) -> bool {
        let Role::Leader(role) = &self.role else { return false };
        let last_fetch = role.voters.get(&id).and_then(|it| it.last_fetch);
        let fetches =
            id != self.config.node_id && last_fetch.is_some_and(|at| now - at < self.config.fetch_timeout_ms);
        let Some(voter) = self.voters().get(id).filter(|_| fetches).cloned() else { return false };
        let Some(at) = voter.endpoints.get(&self.config.listener).cloned() else { return false };
        self.check_address(now, voter, at);
        true
    }

    /// Checks the address of a voter that has fetched, if it has no check yet, or has just started.
    pub(crate) fn voter_fetched(&mut self, now: Millis, id: i32, has_started: bool) {
        let Role::Leader(role) = &self.role else { return };
        let is_outdated = |check: &AddressCheck| has_started && check.step == Step::Ended;
        if role.address_checks.get(&id).is_none_or(is_outdated) {
            self.check_stored_address(now, id);
        }
    }

    fn keep_check(&mut self, check: AddressCheck) {
        if let Role::Leader(role) = &mut self.role {
            role.address_checks.insert(check.voter.key.id, check);
        }
    }

    /// Takes a response if it is that of a check.
    pub(crate) fn handle_address_response(
        &mut self,
        now: Millis,
        correlation: u64,
        response: Option<&Response>,
    ) {
        let Role::Leader(role) = &self.role else { return };
        let is_due =
            |it: &&AddressCheck| [Step::New(correlation), Step::Stored(correlation)].contains(&it.step);
        let Some(check) = role.address_checks.values().find(is_due).cloned() else { return };
        let is_reached = matches!(response, Some(Response::BeginQuorumEpoch(it)) if it.error.is_none());
        self.end_step(now, check, is_reached);
    }

    fn end_step(&mut self, now: Millis, mut check: AddressCheck, is_reached: bool) {
        let (key, listener) = (check.voter.key, self.config.listener.clone());
        let stored = self.voters().endpoints(key.id).get(&listener).cloned();
        check.has_failed = matches!(check.step, Step::New(_)) && !is_reached;
        // A voter repeats its request after one fetch timeout.
        check.until = now + 2 * self.config.fetch_timeout_ms;
        check.step = match (check.step, is_reached, stored) {
            (Step::New(_), true, stored) if stored.as_ref() == check.voter.endpoints.get(&listener) => {
                Step::Ended
            }
            (Step::New(_), true, Some(stored)) if key.id == self.config.node_id => {
                check.until = now + self.config.request_timeout_ms;
                Step::Stored(self.send_aside(stored, Request::BeginQuorumEpoch(self.begin_request(key))))
            }
            (Step::New(_), true, _) | (Step::Stored(_), false, _) => Step::Passed,
            _ => Step::Ended,
        };
        if let Some(at) = check.voter.endpoints.get(&listener).filter(|_| check.has_failed) {
            self.notice(Notice::AddressUnreachable { voter: key.id, at: at.clone() });
        }
        self.keep_check(check);
    }

    /// Checks the leader's own address, ends the checks that have timed out, and stores what has passed. Returns when to call
    /// this again.
    pub(crate) fn drive_address_checks(&mut self, now: Millis) -> Millis {
        let Role::Leader(role) = &self.role else { return NEVER };
        let is_due = |check: &&AddressCheck| check.until <= now || check.step == Step::Passed;
        for check in role.address_checks.values().filter(is_due).cloned().collect::<Vec<_>>() {
            let id = check.voter.key.id;
            let is_done = match check.step {
                Step::New(_) | Step::Stored(_) => {
                    self.end_step(now, check, false);
                    false
                }
                Step::Passed => {
                    self.store_voter(now, check.voter) != Err(crate::Fault::RequestTimedOut)
                        || check.until <= now
                }
                Step::Ended => !self.check_stored_address(now, id),
            };
            if is_done && let Role::Leader(role) = &mut self.role {
                role.address_checks.remove(&id);
            }
        }
        let Role::Leader(role) = &self.role else { return NEVER };
        let (stored, listener) = (self.voters().get(self.config.node_id), &self.config.listener);
        if let Some(at) = self.config.endpoints.get(listener)
            && stored.is_some_and(|it| it.key == self.key() && it.endpoints.get(listener) != Some(at))
            && !role.address_checks.contains_key(&self.config.node_id)
        {
            self.check_address(now, self.config.voter(), at.clone());
        }
        let Role::Leader(role) = &self.role else { return NEVER };
        role.address_checks.values().map(|check| check.until).min().unwrap_or(NEVER)
    }
}
