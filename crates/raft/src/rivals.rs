//! Keeps a node apart from leaders whose logs have [another history](crate::comparison).
//!
//! Such a leader is a *rival*. The node neither follows it nor takes epochs from it, and goes on with the other voters if it can. It
//! cannot know which history is the right one, so it changes no file. It compares the logs again from time to time, and forgets a
//! rival that no longer leads, or that has been given the right log.
//!
//! A follower finds a rival when it begins to follow. The same periodic *inquiry* finds the others: a leader of an earlier epoch,
//! which rejects this node's fetches, and a bootstrap server that leads a quorum of its own.

use std::collections::{BTreeMap, VecDeque};

use ottla_base::ids::Offset;

use crate::comparison::{Comparison, Verdict};
use crate::message::VoteRequest;
use crate::node::Node;
use crate::recovery::is_recovery_between;
use crate::{Fault, HostPort, Millis, NEVER, Notice, Request, Response};

/// A leader with this cluster id whose log has another history.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Rival {
    /// Its node id.
    pub id: i32,
    /// The address at which it has responded.
    pub at: HostPort,
    /// The logs differ from this offset on, or from an earlier one.
    pub offset: Offset,
}

#[derive(Debug, Default)]
pub(crate) struct Rivals {
    /// Each rival, and when it is forgotten.
    known: BTreeMap<i32, (Rival, Millis)>,
    /// The address of a leader whose epoch is below this node's.
    pub(crate) suspect: Option<HostPort>,
    /// The addresses that are left in this round of inquiries.
    round: VecDeque<HostPort>,
    next_round: Option<Millis>,
    inquiry: Option<Inquiry>,
}

#[derive(Debug)]
struct Inquiry {
    at: HostPort,
    comparison: Comparison,
    correlation: u64,
    until: Millis,
}

impl Node {
    /// Returns the leaders that this node refuses to follow, because their logs have another history.
    pub fn rivals(&self) -> impl Iterator<Item = &Rival> {
        self.rivals.known.values().map(|(rival, _)| rival)
    }

    pub(crate) fn is_rival(&self, id: i32) -> bool {
        id != self.config.node_id && self.rivals.known.contains_key(&id)
    }

    fn round_ms(&self) -> Millis {
        2 * self.config.fetch_timeout_ms
    }

    /// Records a rival, and stops following it.
    pub(crate) fn found_rival(&mut self, now: Millis, rival: Rival) {
        let id = rival.id;
        // Every address of a round may take a request timeout.
        let addresses = (self.config.bootstrap.len() + self.rivals.known.len() + 1) as Millis;
        let until = now + 2 * self.round_ms() + addresses * self.config.request_timeout_ms;
        if self.rivals.known.insert(id, (rival.clone(), until)).is_none() {
            self.notice(Notice::Rival(rival));
        }
        if self.leader().is_some_and(|leader| self.is_rival(leader)) {
            self.become_unattached(now, self.epoch, None);
        }
    }

    /// Starts the next inquiry if it is due. Returns when to call this again.
    pub(crate) fn drive_inquiries(&mut self, now: Millis) -> Millis {
        self.rivals.known.retain(|_, (_, until)| *until > now);
        self.rivals.inquiry.take_if(|inquiry| inquiry.until <= now);
        if self.is_stopping() {
            return NEVER;
        }
        if self.rivals.inquiry.is_none() {
            if self.rivals.round.is_empty() && self.rivals.next_round.is_none_or(|at| at <= now) {
                self.begin_round(now);
            }
            if let Some(at) = self.rivals.round.pop_front() {
                let comparison = Comparison::new(self, self.epoch);
                self.inquire(at, comparison, now + self.config.request_timeout_ms);
            }
        }
        self.rivals.inquiry.as_ref().map(|it| it.until).or(self.rivals.next_round).unwrap_or(NEVER)
    }

    fn begin_round(&mut self, now: Millis) {
        let mut round: VecDeque<HostPort> = self.rivals().map(|rival| rival.at.clone()).collect();
        let suspect = self.rivals.suspect.take();
        let outsiders = self.other_bootstrap_servers().filter(|_| self.is_leader()).cloned();
        for at in suspect.into_iter().chain(outsiders) {
            if !round.contains(&at) && self.config.endpoints.get(&self.config.listener) != Some(&at) {
                round.push_back(at);
            }
        }
        self.rivals.next_round = (!round.is_empty()).then_some(now + self.round_ms());
        self.rivals.round = round;
    }

    /// Makes the node at `at` give up its earlier epoch. A pre-vote has that effect, and elects nobody.
    fn share_epoch(&mut self, at: HostPort) {
        let request = VoteRequest {
            cluster_id: Some(self.config.cluster_id.clone()),
            voter: None,
            candidate: self.key(),
            epoch: self.epoch,
            last_epoch: 0,
            end_offset: 0,
            pre_vote: true,
        };
        self.send_aside(at, Request::Vote(request));
    }

    fn inquire(&mut self, at: HostPort, comparison: Comparison, until: Millis) {
        let correlation = self.send_aside(at.clone(), comparison.request(self));
        self.rivals.inquiry = Some(Inquiry { at, comparison, correlation, until });
    }

    /// Takes a response if it is that of the inquiry. Only a [recovery](crate::recovery) changes the epoch of this node.
    pub(crate) fn handle_inquiry_response(
        &mut self,
        now: Millis,
        correlation: u64,
        response: Option<&Response>,
    ) {
        let Some(inquiry) = self.rivals.inquiry.take_if(|it| it.correlation == correlation) else { return };
        let Some(Response::Fetch(fetch)) = response else { return };
        let Inquiry { at, mut comparison, until, .. } = inquiry;
        let (id, epoch) = (fetch.leader.id.unwrap_or(-1), fetch.leader.epoch);
        if epoch > self.epoch && is_recovery_between(self.log.last_epoch(), epoch) {
            self.become_unattached(now, epoch, None);
        }
        match fetch.error {
            Fault::UnknownLeaderEpoch if is_recovery_between(epoch, self.log.last_epoch()) => {
                self.share_epoch(at)
            }
            Fault::FencedLeaderEpoch | Fault::UnknownLeaderEpoch if epoch != comparison.epoch => {
                self.inquire(at, Comparison::new(self, epoch), until);
            }
            Fault::None => match comparison.step(self, fetch) {
                Verdict::Open => self.inquire(at, comparison, until),
                Verdict::Continues if id != self.config.node_id => {
                    self.rivals.known.remove(&id);
                    // An observer cannot follow in an earlier epoch than its own, which may be from a rival.
                    if epoch < self.epoch && !self.may_start_election() && self.trusted_leader().is_none() {
                        self.share_epoch(at);
                    }
                }
                Verdict::Continues | Verdict::Outdated => {}
                Verdict::Differs(offset) => self.found_rival(now, Rival { id, at, offset }),
            },
            Fault::NotLeaderOrFollower => self.rivals.known.retain(|_, (rival, _)| rival.at != at),
            _ => {}
        }
    }
}
