//! Broker sessions: the active controller's in-memory state about heartbeats and controlled shutdown (Kafka's
//! `BrokerHeartbeatManager` and `BrokerHeartbeatTracker`).
//!
//! Heartbeats are not written to the metadata log, so a new active controller gives every unfenced broker a
//! full session. Such a session is *suspect* until a heartbeat arrives: a new incarnation on the same log
//! directories need not wait for it to expire (see `register`).
//!
//! A session can also be *dead*: the broker is known to be down, but stays in Metadata responses for as long
//! as it would with Kafka, because some clients drop their pending requests to a broker that disappears. The
//! image then shows it as unfenced and in controlled shutdown, so that it leads no partition. This module
//! treats it as fenced.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::messages::broker_heartbeat_request::BrokerHeartbeatRequest;
use uuid::Uuid;

use super::log_ends::Report;
use crate::image::{Broker, Image};

/// The state of a broker (Kafka's `BrokerControlState`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BrokerState {
    /// Fenced: not serving clients.
    Fenced,
    /// Active.
    Unfenced,
    /// Still serving while its partition leaderships are moved.
    ControlledShutdown,
    /// Allowed to shut down now.
    ShutdownNow,
}

impl BrokerState {
    /// Returns the `IsFenced` flag of the heartbeat response.
    pub fn is_fenced(self) -> bool {
        matches!(self, BrokerState::Fenced | BrokerState::ShutdownNow)
    }
}

/// One broker's volatile state.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Session {
    fenced: bool,
    /// Metadata offset of its last heartbeat; -1 if none came.
    metadata_offset: i64,
    /// During a controlled shutdown, the metadata offset that all active brokers must reach before this one
    /// may stop.
    shutdown_offset: Option<i64>,
    /// When this controller received its last heartbeat.
    heard_ms: Option<i64>,
}

/// The volatile state of all brokers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sessions {
    timeout_ms: i64,
    /// A time by which the earlier controllers had written their last committed record.
    pub(crate) inherited_ms: i64,
    brokers: BTreeMap<i32, Session>,
    /// The last heartbeat time by broker id and epoch, so that a previous incarnation cannot keep the current
    /// one alive.
    contacts: BTreeMap<(i32, i64), i64>,
    /// Suspect sessions: created on controller activation, or the broker's connection broke after its last
    /// heartbeat. A heartbeat clears the mark.
    suspect: BTreeSet<(i32, i64)>,
    /// Dead sessions, which are only waiting to expire. A heartbeat revives them.
    dead: BTreeSet<(i32, i64)>,
    /// The log directories that the last heartbeats reported as cordoned.
    full: BTreeSet<(i32, Uuid)>,
    /// Each broker's last report of its log ends.
    pub(super) log_ends: BTreeMap<i32, Report>,
}

impl Sessions {
    /// Creates the sessions of a newly active controller. Every unfenced broker gets a full, suspect session.
    pub fn begin(image: &Image, timeout_ms: i64, now_ms: i64) -> Sessions {
        let mut sessions = Sessions {
            timeout_ms,
            inherited_ms: now_ms,
            brokers: BTreeMap::new(),
            contacts: BTreeMap::new(),
            suspect: BTreeSet::new(),
            dead: BTreeSet::new(),
            full: BTreeSet::new(),
            log_ends: BTreeMap::new(),
        };
        for broker in image.brokers.values() {
            sessions.follow(broker);
            if !broker.fenced {
                sessions.contacts.insert((broker.id, broker.epoch), now_ms);
                sessions.mark_suspect(broker.id, broker.epoch);
            }
        }
        sessions
    }

    /// Records a heartbeat.
    pub fn contact(&mut self, id: i32, epoch: i64, now_ms: i64) {
        self.contacts.insert((id, epoch), now_ms);
        self.suspect.remove(&(id, epoch));
        self.dead.remove(&(id, epoch));
        if let Some(session) = self.brokers.get_mut(&id) {
            session.heard_ms = Some(now_ms);
        }
    }

    /// Returns the time from which a broker's silence counts.
    pub(super) fn heard_ms(&self, id: i32) -> i64 {
        self.brokers.get(&id).and_then(|session| session.heard_ms).unwrap_or(self.inherited_ms)
    }

    /// Marks an existing session as suspect.
    pub(crate) fn mark_suspect(&mut self, id: i32, epoch: i64) {
        if self.contacts.contains_key(&(id, epoch)) {
            self.suspect.insert((id, epoch));
        }
    }

    /// Returns whether a session is suspect.
    pub(super) fn is_suspect(&self, id: i32, epoch: i64) -> bool {
        self.suspect.contains(&(id, epoch))
    }

    /// Ends a session, so that the broker's next incarnation need not wait for it to expire.
    pub(super) fn end(&mut self, id: i32, epoch: i64) {
        self.contacts.remove(&(id, epoch));
        self.suspect.remove(&(id, epoch));
        self.dead.remove(&(id, epoch));
    }

    /// Drops the sessions of a broker's other incarnations once this one is serving.
    pub(super) fn drop_other_incarnations(&mut self, id: i32, epoch: i64) {
        let stays = |key: &(i32, i64)| key.0 != id || key.1 == epoch;
        self.contacts.retain(|key, _| stays(key));
        self.suspect.retain(stays);
        self.dead.retain(stays);
    }

    /// Marks a session as dead without ending it. Returns false if it already was.
    pub(super) fn mark_dead(&mut self, id: i32, epoch: i64) -> bool {
        self.dead.insert((id, epoch))
    }

    /// Returns the time of the last heartbeat, in milliseconds.
    pub(crate) fn last_contact_ms(&self, id: i32, epoch: i64) -> Option<i64> {
        self.contacts.get(&(id, epoch)).copied()
    }

    /// Returns whether a session has neither expired nor been marked as dead.
    pub fn is_live(&self, id: i32, epoch: i64, now_ms: i64) -> bool {
        self.is_unexpired(id, epoch, now_ms) && !self.dead.contains(&(id, epoch))
    }

    /// Returns whether a session has not expired, even if it is dead.
    pub(super) fn is_unexpired(&self, id: i32, epoch: i64, now_ms: i64) -> bool {
        self.last_contact_ms(id, epoch).is_some_and(|at| !self.is_expired(at, now_ms))
    }

    fn is_expired(&self, at_ms: i64, now_ms: i64) -> bool {
        now_ms > at_ms.saturating_add(self.timeout_ms)
    }

    /// Returns the time in milliseconds at which the next session expires without a heartbeat.
    pub fn next_expiry_ms(&self) -> Option<i64> {
        self.contacts.values().min().map(|at| at.saturating_add(self.timeout_ms).saturating_add(1))
    }

    /// Removes one expired session and returns its broker id and epoch.
    pub(super) fn take_expired(&mut self, now_ms: i64) -> Option<(i32, i64)> {
        let expired = self.contacts.iter().find(|&(_, &at)| self.is_expired(at, now_ms));
        let key = expired.map(|(&key, _)| key)?;
        self.end(key.0, key.1);
        Some(key)
    }

    /// Updates the state from a broker's registration. A controlled shutdown that this controller did not
    /// start counts as fenced.
    pub(crate) fn follow(&mut self, broker: &Broker) {
        let is_in_controlled_shutdown = self.shutdown_offset(broker.id).is_some();
        self.register(
            broker.id,
            broker.fenced || (broker.in_controlled_shutdown && !is_in_controlled_shutdown),
        );
    }

    /// Records a registration or a change of fencing.
    pub(super) fn register(&mut self, id: i32, fenced: bool) {
        let offset = match self.brokers.get(&id) {
            Some(session) if session.fenced != fenced => session.metadata_offset,
            _ => -1,
        };
        self.brokers.entry(id).or_insert(Session {
            fenced,
            metadata_offset: -1,
            shutdown_offset: None,
            heard_ms: None,
        });
        self.touch(id, fenced, offset);
    }

    /// Removes a broker's state. Its sessions expire on their own.
    pub(crate) fn remove(&mut self, id: i32) {
        self.brokers.remove(&id);
        self.log_ends.remove(&id);
        self.full.retain(|(broker, _)| *broker != id);
    }

    /// Takes the cordoned directories from a heartbeat.
    pub(super) fn cordoned(&mut self, id: i32, cordoned: &[Uuid]) {
        self.full.retain(|(broker, _)| *broker != id);
        self.full.extend(cordoned.iter().map(|directory| (id, *directory)));
    }

    /// Returns whether the broker reports this log directory as full, stalled or cordoned.
    pub fn is_full(&self, id: i32, directory: Uuid) -> bool {
        self.full.contains(&(id, directory))
    }

    /// Marks a broker as fenced, which includes brokers with a dead session.
    pub(super) fn fence(&mut self, id: i32) {
        if let Some(session) = self.brokers.get_mut(&id) {
            session.fenced = true;
            session.shutdown_offset = None;
        }
    }

    /// Returns whether a broker is fenced or treated as fenced.
    pub(super) fn is_fenced(&self, id: i32) -> bool {
        self.brokers.get(&id).is_some_and(|session| session.fenced)
    }

    /// Stores the result of a heartbeat.
    pub(super) fn touch(&mut self, id: i32, fenced: bool, metadata_offset: i64) {
        if let Some(session) = self.brokers.get_mut(&id) {
            session.fenced = fenced;
            session.metadata_offset = metadata_offset;
            if fenced {
                session.shutdown_offset = None;
            }
        }
    }

    /// Sets the offset that other brokers must reach before this controlled shutdown completes. Only the
    /// first call has an effect.
    pub(super) fn begin_shutdown(&mut self, id: i32, offset: i64) {
        if let Some(session) = self.brokers.get_mut(&id) {
            session.shutdown_offset.get_or_insert(offset);
        }
    }

    /// Returns the offset that a controlled shutdown is waiting for.
    pub fn shutdown_offset(&self, id: i32) -> Option<i64> {
        self.brokers.get(&id)?.shutdown_offset
    }

    /// Returns the lowest metadata offset among brokers that are neither fenced nor in controlled shutdown.
    fn lowest_active_offset(&self) -> i64 {
        let active = self.brokers.values().filter(|s| !s.fenced && s.shutdown_offset.is_none());
        active.map(|session| session.metadata_offset).min().unwrap_or(i64::MAX)
    }

    /// Returns a broker's state, or `None` if it is not registered.
    pub fn state(&self, id: i32) -> Option<BrokerState> {
        let session = self.brokers.get(&id)?;
        Some(if session.shutdown_offset.is_some() {
            BrokerState::ControlledShutdown
        } else if session.fenced {
            BrokerState::Fenced
        } else {
            BrokerState::Unfenced
        })
    }

    /// Returns a broker's current state and its state after this heartbeat.
    pub(super) fn next_state(
        &self,
        request: &BrokerHeartbeatRequest,
        registration_offset: i64,
        leads: impl FnOnce() -> bool,
    ) -> Option<(BrokerState, BrokerState)> {
        use BrokerState::{ControlledShutdown, Fenced, ShutdownNow, Unfenced};
        let current = self.state(request.broker_id)?;
        let next = match current {
            Fenced if request.want_shut_down => ShutdownNow,
            Fenced if request.want_fence => Fenced,
            Fenced if request.current_metadata_offset >= registration_offset => Unfenced,
            Fenced => Fenced,
            Unfenced => match (request.want_fence, request.want_shut_down) {
                (true, true) => ShutdownNow,
                (true, false) => Fenced,
                (false, true) if leads() => ControlledShutdown,
                (false, true) => ShutdownNow,
                (false, false) => Unfenced,
            },
            ControlledShutdown if leads() => ControlledShutdown,
            // The broker has stopped waiting for the others and is about to exit: it must not stay listed.
            ControlledShutdown if request.want_fence && request.want_shut_down => ShutdownNow,
            ControlledShutdown => {
                let needed = self.shutdown_offset(request.broker_id).unwrap_or(i64::MIN);
                if needed <= self.lowest_active_offset() { ShutdownNow } else { ControlledShutdown }
            }
            ShutdownNow => ShutdownNow,
        };
        Some((current, next))
    }
}
