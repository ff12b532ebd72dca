//! The controller state machine of one node (the core of Kafka's `QuorumController`).
//!
//! A standby controller replays committed records. The active controller replays its own records immediately,
//! before they are committed, so that the next request sees them. If it loses leadership, the image reverts
//! to the last committed batch. The caller must hold back each response until its records are committed.

use ottla_base::mutant;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use ottla_protocol::messages::broker_heartbeat_request::BrokerHeartbeatRequest;
use ottla_protocol::messages::broker_heartbeat_response::BrokerHeartbeatResponse;
use ottla_protocol::messages::broker_registration_request::BrokerRegistrationRequest;
use ottla_protocol::messages::broker_registration_response::BrokerRegistrationResponse;
use ottla_protocol::messages::elect_leaders_request::ElectLeadersRequest;
use ottla_protocol::messages::elect_leaders_response::ElectLeadersResponse;
use ottla_protocol::messages::{
    AlterPartitionRequest, AlterPartitionResponse, CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest,
    DeleteAclsResponse,
};
use ottla_protocol::metadata_records::MetadataRecord;

use crate::decide::{
    AclIndex, Bootstrap, ConfigRules, Decision, MAX_RECORDS_PER_BATCH, Record, RegistrationContext, Sessions,
    Settings, View, activation, is_log_end_report,
};
use crate::delta::{Changes, LoadError, replay};
use crate::error::MetadataError;
use crate::image::partition::LEADER_UNCHANGED;
use crate::image::{Acl, Image};
use crate::random::Random;

/// The state derived from records, which is restored on loss of leadership.
#[derive(Debug, Clone, Default)]
struct State {
    image: Image,
    /// The ACLs of `image`.
    acls: AclIndex,
    /// The offset of each broker's registration record. A broker stays fenced until it has caught up to it.
    registrations: BTreeMap<i32, i64>,
    /// The offset of the last record that took a leadership from each broker.
    depositions: BTreeMap<i32, i64>,
    /// The image from before the open metadata transaction, if there is one.
    transaction: Option<Image>,
}

/// Returns the ACL of the image that a record replaces, adds or removes.
fn acl_of(image: &Image, record: &MetadataRecord) -> Option<Arc<Acl>> {
    match record {
        MetadataRecord::AccessControlEntryRecord(record) => image.acls.get(&record.id).cloned(),
        MetadataRecord::RemoveAccessControlEntryRecord(record) => image.acls.get(&record.id).cloned(),
        _ => None,
    }
}

/// Returns the broker from which a record takes a leadership.
fn deposed_by(image: &Image, record: &MetadataRecord) -> Option<i32> {
    let MetadataRecord::PartitionChangeRecord(change) = record else { return None };
    let partition = image.topics.by_id(change.topic_id)?.partition(change.partition_id)?;
    let is_replaced = change.leader != LEADER_UNCHANGED && change.leader != partition.leader;
    (is_replaced && partition.has_leader()).then_some(partition.leader)
}

/// The controller state machine of one node. It does no I/O and never blocks.
///
/// 1. While standby, feed it [`Controller::load_snapshot`] and [`Controller::replay_committed`].
/// 2. On becoming the Raft leader, call [`Controller::activate`].
/// 3. Pass the records of every [`Decision`] to [`Controller::append`], write them to the metadata log, and
///    call [`Controller::commit`] as the high watermark advances.
/// 4. On losing leadership, call [`Controller::deactivate`].
///
/// # Panics
/// Methods for the active controller that use broker sessions panic on a standby.
pub struct Controller {
    settings: Settings,
    rules: Box<dyn ConfigRules + Send + Sync>,
    state: State,
    /// State at the last committed batch.
    committed: State,
    /// States at the ends of batches that are not committed yet.
    pending: VecDeque<(i64, State)>,
    sessions: Option<Sessions>,
}

impl Controller {
    /// A standby controller that has read nothing.
    pub fn new(settings: Settings, rules: Box<dyn ConfigRules + Send + Sync>) -> Controller {
        Controller {
            settings,
            rules,
            state: State::default(),
            committed: State::default(),
            pending: VecDeque::new(),
            sessions: None,
        }
    }

    /// Returns the view that handles requests that need no broker session. Pass the resulting records to
    /// [`Controller::append`].
    pub fn view(&self) -> View<'_> {
        View { image: &self.state.image, settings: &self.settings, rules: &*self.rules }
    }

    /// The newest image, uncommitted records included. Its provenance only keeps the offset.
    pub fn image(&self) -> &Image {
        &self.state.image
    }

    /// Returns the image at the last committed batch, including the committed part of an open metadata
    /// transaction.
    pub fn committed_image(&self) -> &Image {
        &self.committed.image
    }

    /// The node's settings.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Changes the node's settings, when its own configuration changes.
    pub fn settings_mut(&mut self) -> &mut Settings {
        &mut self.settings
    }

    /// Returns whether this is the active controller.
    pub fn is_active(&self) -> bool {
        self.sessions.is_some()
    }

    /// Returns the broker sessions; `None` on a standby.
    pub fn sessions(&self) -> Option<&Sessions> {
        self.sessions.as_ref()
    }

    /// Standby: replays a committed batch. For records that were already passed to [`Controller::append`],
    /// call [`Controller::commit`] instead.
    pub fn replay_committed(
        &mut self,
        base_offset: i64,
        records: &[MetadataRecord],
    ) -> Result<(), LoadError> {
        for (offset, record) in (base_offset..).zip(records) {
            self.replay(offset, record).map_err(|source| LoadError { offset, source })?;
        }
        self.committed = self.state.clone();
        Ok(())
    }

    /// Standby: replaces the state with a snapshot's image. Its offset is used as every broker's registration
    /// offset.
    pub fn load_snapshot(&mut self, image: Image) {
        let registrations = image.brokers.keys().map(|&id| (id, image.provenance.offset)).collect();
        self.state = State { acls: AclIndex::of(&image), image, registrations, ..State::default() };
        self.committed = self.state.clone();
        self.pending.clear();
    }

    /// Makes this the active controller. Call it once everything before this node's leader epoch has been
    /// replayed, and append the returned records like those of any other decision.
    pub fn activate(&mut self, bootstrap: &Bootstrap, now_ms: i64) -> Decision<()> {
        assert!(!self.is_active(), "an active controller cannot become active");
        self.sessions = Some(Sessions::begin(&self.state.image, self.settings.session_timeout_ms, now_ms));
        activation(
            &self.state.image,
            bootstrap,
            self.state.transaction.is_some(),
            self.settings.static_min_insync_replicas,
        )
    }

    /// Becomes standby and reverts to the committed state.
    pub fn deactivate(&mut self) {
        self.sessions = None;
        self.pending.clear();
        if !mutant::is("uncommitted-kept") {
            self.state = self.committed.clone();
        }
    }

    /// Active: replays a decision's records, which are written from `base_offset` on in the batches that
    /// [`batches`] produces.
    ///
    /// # Panics
    /// If a record cannot be replayed. That is a controller bug, and every other node would fail on the same
    /// record.
    pub fn append(&mut self, base_offset: i64, records: &[Record], atomic: bool) {
        let mut offset = base_offset;
        for batch in batches(records, atomic) {
            for (record, _) in batch {
                if let Err(error) = self.replay(offset, record) {
                    panic!("a decided record cannot be replayed at offset {offset}: {error} ({record:?})");
                }
                offset += 1;
            }
            self.pending.push_back((offset - 1, self.state.clone()));
        }
    }

    /// Active: everything up to and including this offset is committed.
    pub fn commit(&mut self, offset: i64) {
        while let Some((end, _)) = self.pending.front() {
            if *end > offset {
                break;
            }
            if let Some((_, state)) = self.pending.pop_front() {
                self.committed = state;
            }
        }
    }

    fn replay(&mut self, offset: i64, record: &MetadataRecord) -> Result<(), MetadataError> {
        let open = self.state.transaction.is_some();
        let unexpected = |record| Err(MetadataError::Transaction { record, open });
        match record {
            MetadataRecord::BeginTransactionRecord(_) if open => return unexpected("BeginTransactionRecord"),
            MetadataRecord::BeginTransactionRecord(_) => {
                self.state.transaction = Some(self.state.image.clone());
            }
            MetadataRecord::EndTransactionRecord(_) if !open => return unexpected("EndTransactionRecord"),
            MetadataRecord::EndTransactionRecord(_) => self.state.transaction = None,
            MetadataRecord::AbortTransactionRecord(_) => match self.state.transaction.take() {
                None => return unexpected("AbortTransactionRecord"),
                Some(before) => {
                    self.state.acls = AclIndex::of(&before);
                    self.state.image = before;
                }
            },
            record => {
                let mut changes = Changes::default();
                let acl_before = acl_of(&self.state.image, record);
                self.state.depositions.extend(deposed_by(&self.state.image, record).map(|id| (id, offset)));
                replay(&mut self.state.image, record, &mut changes)?;
                if let Some(acl) = acl_before {
                    self.state.acls.remove(acl);
                }
                if let Some(acl) = acl_of(&self.state.image, record) {
                    self.state.acls.insert(acl);
                }
                self.follow_brokers(offset, record, &changes);
            }
        }
        self.state.image.provenance.offset = offset;
        Ok(())
    }

    /// Updates registration offsets and sessions after a broker record.
    fn follow_brokers(&mut self, offset: i64, record: &MetadataRecord, changes: &Changes) {
        for &id in &changes.brokers {
            match self.state.image.broker(id) {
                None => {
                    self.state.registrations.remove(&id);
                    self.state.depositions.remove(&id);
                    if let Some(sessions) = &mut self.sessions {
                        sessions.remove(id);
                    }
                }
                Some(broker) => {
                    if matches!(record, MetadataRecord::RegisterBrokerRecord(_)) {
                        self.state.registrations.insert(id, offset);
                    }
                    if let Some(sessions) = &mut self.sessions {
                        sessions.follow(broker);
                    }
                }
            }
        }
    }

    fn active(&mut self) -> (View<'_>, &mut Sessions, &BTreeMap<i32, i64>) {
        let sessions = self.sessions.as_mut().expect("only an active controller decides");
        let view = View { image: &self.state.image, settings: &self.settings, rules: &*self.rules };
        (view, sessions, &self.state.registrations)
    }

    /// Records the arrival of a heartbeat, before it is processed. Heartbeats with an unregistered broker
    /// epoch are ignored, so that made-up epochs cannot create sessions.
    pub fn contact(&mut self, broker: i32, epoch: i64, now_ms: i64) {
        let is_known = self.state.image.broker(broker).is_some_and(|known| known.epoch == epoch);
        if let Some(sessions) = &mut self.sessions
            && is_known
        {
            sessions.contact(broker, epoch, now_ms);
        }
    }

    /// Marks a broker's session as suspect because its connection broke. The session continues, but a new
    /// incarnation on the same log directories may register before it expires. A heartbeat clears the mark.
    pub fn mark_suspect(&mut self, broker: i32, epoch: i64) {
        if let Some(sessions) = &mut self.sessions {
            sessions.mark_suspect(broker, epoch);
        }
    }

    /// Handles CreateAcls. An ACL that already exists succeeds without a record.
    pub fn create_acls(
        &self,
        request: &CreateAclsRequest,
        random: &mut dyn Random,
    ) -> Decision<CreateAclsResponse> {
        self.view().create_indexed_acls(&self.state.acls, request, random)
    }

    /// Handles DeleteAcls: deletes every ACL that a filter matches, and returns the matches per filter.
    pub fn delete_acls(&self, request: &DeleteAclsRequest) -> Decision<DeleteAclsResponse> {
        self.view().delete_indexed_acls(&self.state.acls, request)
    }

    /// Active: handles BrokerHeartbeat. `next_offset` is the offset that its first record will get.
    ///
    /// A broker counts as caught up only if it has also seen every leadership that it has lost. Its leader lease depends on that.
    pub fn broker_heartbeat(
        &mut self,
        request: &BrokerHeartbeatRequest,
        next_offset: i64,
        now_ms: i64,
    ) -> Decision<BrokerHeartbeatResponse> {
        self.contact(request.broker_id, request.broker_epoch, now_ms);
        let (view, sessions, registrations) = self.active();
        let registration = registrations.get(&request.broker_id).copied();
        let decision = view.broker_heartbeat(request, sessions, registration, next_offset);
        let deposition = self.state.depositions.get(&request.broker_id);
        let knows = deposition.is_none_or(|offset| request.current_metadata_offset >= *offset);
        decision.map(|response| BrokerHeartbeatResponse {
            is_caught_up: response.is_caught_up && knows,
            ..response
        })
    }

    /// Active: handles BrokerRegistration.
    pub fn register_broker(
        &mut self,
        request: &BrokerRegistrationRequest,
        context: RegistrationContext,
    ) -> Decision<BrokerRegistrationResponse> {
        let (view, sessions, _) = self.active();
        view.register_broker(request, sessions, context)
    }

    /// Active: removes a broker that is known to be down from partition leadership and ISRs. It is fenced,
    /// and disappears from Metadata responses, only when its session expires.
    pub fn fence_lost_broker(&mut self, id: i32, epoch: i64) -> Decision<bool> {
        let (view, sessions, _) = self.active();
        view.fence_lost_broker(sessions, id, epoch, false)
    }

    /// Active: notes a time by which this node had every record of the earlier controllers. Their leases count from then, instead
    /// of from the activation.
    pub fn inherit_leases(&mut self, since_ms: i64) {
        self.active().1.inherited_ms = since_ms;
    }

    /// Active: returns the ID and epoch of each broker that may be replaced if it stays silent, and the time from which it may.
    pub fn lease_ends(&mut self) -> Vec<(i32, i64, i64)> {
        let (view, sessions, _) = self.active();
        view.image
            .brokers
            .values()
            .filter_map(|it| Some((it.id, it.epoch, view.lease_end_ms(sessions, it)?)))
            .collect()
    }

    /// Active: treats a silent broker as [lost](Controller::fence_lost_broker), unless it may still have a lease.
    pub fn fence_silent_broker(&mut self, id: i32, epoch: i64, now_ms: i64) -> Decision<bool> {
        let (view, sessions, _) = self.active();
        match view.image.broker(id).and_then(|broker| view.lease_end_ms(sessions, broker)) {
            Some(end_ms) if end_ms <= now_ms => view.fence_lost_broker(sessions, id, epoch, true),
            _ => Decision::read(false),
        }
    }

    /// Active: handles AlterPartition, which may also be a [report of log ends](crate::decide::log_end_report).
    pub fn alter_partition(
        &mut self,
        request: &AlterPartitionRequest,
        request_version: i16,
    ) -> Decision<AlterPartitionResponse> {
        let (view, sessions, _) = self.active();
        match is_log_end_report(request) {
            true => view.report_log_ends(request, sessions),
            false => view.alter_partition(request, request_version),
        }
    }

    /// Active: handles ElectLeaders.
    pub fn elect_leaders(&mut self, request: &ElectLeadersRequest) -> Decision<ElectLeadersResponse> {
        let (view, sessions, _) = self.active();
        view.elect_leaders(request, sessions)
    }

    /// Active: runs the periodic unclean leader elections. The reply is true if the pass should be repeated immediately.
    pub fn elect_unclean_leaders(&mut self) -> Decision<bool> {
        let (view, sessions, _) = self.active();
        view.elect_unclean_leaders(sessions)
    }

    /// Active: runs preferred leader election, skipping replicas in cordoned log directories. The reply is true if the pass
    /// reached its limit and should be repeated immediately.
    pub fn balance_leaders(&mut self) -> Decision<bool> {
        self.active().0.balance_leaders()
    }

    /// Active: fences at most one broker whose session has expired. Call it again immediately while the reply
    /// is true, and otherwise every eighth of the session timeout.
    pub fn fence_stale_broker(&mut self, now_ms: i64) -> Decision<bool> {
        let (view, sessions, _) = self.active();
        view.fence_stale_broker(sessions, now_ms)
    }
}

/// Splits a decision's records into batches: one if they are atomic, or else of at most
/// [`MAX_RECORDS_PER_BATCH`] records each.
pub fn batches(records: &[Record], atomic: bool) -> impl Iterator<Item = &[Record]> {
    let size = if atomic { records.len().max(1) } else { MAX_RECORDS_PER_BATCH };
    records.chunks(size)
}
