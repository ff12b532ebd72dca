//! Broker lifecycle: heartbeats, fencing, unfencing, controlled shutdown and log directory failures.

use ottla_base::mutant;
use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::broker_heartbeat_request::BrokerHeartbeatRequest;
use ottla_protocol::messages::broker_heartbeat_response::BrokerHeartbeatResponse;
use ottla_protocol::messages::unregister_broker_request::UnregisterBrokerRequest;
use ottla_protocol::messages::unregister_broker_response::UnregisterBrokerResponse;
use ottla_protocol::metadata_records::MetadataRecord;
use ottla_protocol::metadata_records::broker_registration_change_record::BrokerRegistrationChangeRecord;
use ottla_protocol::metadata_records::partition_change_record::PartitionChangeRecord;
use ottla_protocol::metadata_records::unregister_broker_record::UnregisterBrokerRecord;
use uuid::Uuid;

use super::configs::config_record;
use super::elect::BrokerChange;
use super::{ApiError, BrokerState, Decision, Record, Sessions, View};
use crate::features;
use crate::image::config::CORDONED_LOG_DIRS;
use crate::image::{Broker, ConfigResource};

/// Values of `BrokerRegistrationChangeRecord.Fenced`.
const FENCE: i8 = 1;
const UNFENCE: i8 = -1;

fn change(broker: &Broker) -> BrokerRegistrationChangeRecord {
    BrokerRegistrationChangeRecord {
        broker_id: broker.id,
        broker_epoch: broker.epoch,
        ..BrokerRegistrationChangeRecord::default()
    }
}

fn fencing(broker: &Broker, fenced: i8) -> Record {
    let record = BrokerRegistrationChangeRecord { fenced, ..change(broker) };
    (MetadataRecord::BrokerRegistrationChangeRecord(record), 0)
}

impl View<'_> {
    /// Handles BrokerHeartbeat. `registration_offset` is the offset of the broker's registration record, if
    /// this controller has replayed one. `next_offset` is the offset that the first new record will get.
    ///
    /// Call [`Sessions::contact`] when the request arrives, so that queueing time cannot expire the session.
    pub fn broker_heartbeat(
        &self,
        request: &BrokerHeartbeatRequest,
        sessions: &mut Sessions,
        registration_offset: Option<i64>,
        next_offset: i64,
    ) -> Decision<BrokerHeartbeatResponse> {
        let reject = |error: ApiError| {
            let error_code = error.code.code();
            Decision::read(BrokerHeartbeatResponse { error_code, ..BrokerHeartbeatResponse::default() })
        };
        let id = request.broker_id;
        if let Err(error) = self.check_broker_epoch(id, request.broker_epoch) {
            return reject(error);
        }
        let (Some(registration_offset), Some(broker)) = (registration_offset, self.image.broker(id)) else {
            return reject(ApiError::code(ErrorCode::StaleBrokerEpoch));
        };
        let leads = || self.image.partitions().any(|(_, _, partition)| partition.leader == id);
        let states = sessions.next_state(request, registration_offset, leads);
        let Some((current, next)) = states else {
            return reject(ApiError::code(ErrorCode::StaleBrokerEpoch));
        };
        let mut records = Vec::new();
        if current != next {
            match next {
                BrokerState::Fenced | BrokerState::ShutdownNow => self.fence(broker, &mut records),
                BrokerState::Unfenced => {
                    self.unfence(broker, &mut records);
                    sessions.drop_other_incarnations(id, request.broker_epoch);
                }
                BrokerState::ControlledShutdown => self.begin_shutdown(broker, &mut records),
            }
        }
        sessions.touch(id, next.is_fenced(), request.current_metadata_offset);
        if next == BrokerState::ShutdownNow {
            if !self.image.brokers.values().any(|other| other.id != id && other.is_active()) {
                self.fence_dead_brokers(id, sessions, &mut records);
            }
            sessions.end(id, request.broker_epoch);
        }
        sessions.cordoned(id, request.cordoned_log_dirs.as_deref().unwrap_or_default());
        let version = self.image.metadata_version();
        if version.has_directories() {
            self.directories_offline(broker, &request.offline_log_dirs, &mut records);
        }
        if version.has_cordoned_dirs() {
            directories_cordoned(broker, request.cordoned_log_dirs.as_deref(), &mut records);
        }
        if next == BrokerState::ControlledShutdown {
            sessions.begin_shutdown(id, next_offset + records.len() as i64 - 1);
        }
        let response = BrokerHeartbeatResponse {
            is_caught_up: request.current_metadata_offset >= registration_offset,
            is_fenced: next.is_fenced(),
            should_shut_down: next == BrokerState::ShutdownNow,
            ..BrokerHeartbeatResponse::default()
        };
        Decision::of(records, response)
    }

    /// Fences at most one broker whose session has expired, so that the resulting partition changes are
    /// applied before the next broker is fenced. The reply is true if a session expired; call it again
    /// immediately.
    pub fn fence_stale_broker(&self, sessions: &mut Sessions, now_ms: i64) -> Decision<bool> {
        let Some((id, epoch)) = sessions.take_expired(now_ms) else {
            return Decision::read(false);
        };
        let mut records = Vec::new();
        match self.image.broker(id) {
            None => sessions.remove(id),
            Some(broker) if broker.fenced => {}
            // The expired session belongs to a previous incarnation, and the current one is serving.
            Some(broker) if broker.epoch != epoch && !sessions.is_fenced(id) => {}
            Some(broker) => {
                self.fence(broker, &mut records);
                sessions.fence(id);
            }
        }
        Decision::of(records, true)
    }

    /// Removes a broker that is known to be down from partition leadership and ISRs, without waiting for its
    /// session to expire. The reply is false if this was already done or `epoch` is stale.
    ///
    /// Until the session expires, the broker is marked as in controlled shutdown instead of fenced. It
    /// therefore stays in Metadata responses, on every node and across controller failovers, for as long as
    /// it would with Kafka.
    ///
    /// If it `may_return`, it keeps the leaderships whose move can lose records: those of its [pinned](features::pin) topics, and those
    /// without another replica in sync.
    pub fn fence_lost_broker(
        &self,
        sessions: &mut Sessions,
        id: i32,
        epoch: i64,
        may_return: bool,
    ) -> Decision<bool> {
        let advertised = self.image.broker(id).filter(|broker| broker.epoch == epoch && !broker.fenced);
        // Marking the session as dead also lets a restarted broker register immediately.
        let Some(broker) = advertised.filter(|_| sessions.mark_dead(id, epoch)) else {
            return Decision::read(false);
        };
        let mut records = Vec::new();
        self.begin_shutdown(broker, &mut records);
        let is_kept = |change: &PartitionChangeRecord| {
            let partition = self
                .image
                .topics
                .by_id(change.topic_id)
                .and_then(|topic| topic.partitions.get(&change.partition_id));
            partition.is_some_and(|it| {
                it.leader == id && (it.isr.len() == 1 || features::is_pinned(broker, change.topic_id))
            })
        };
        records.retain(|(record, _)| !matches!(record, MetadataRecord::PartitionChangeRecord(change) if may_return && is_kept(change)));
        sessions.fence(id);
        Decision::of(records, true)
    }

    /// Returns the time from which a broker has no leader lease, unless it sends another heartbeat. That is known only for
    /// an active broker with a [short lease](features::SHORT_LEASE), in a quorum without Apache Kafka's controllers.
    pub fn lease_end_ms(&self, sessions: &Sessions, broker: &Broker) -> Option<i64> {
        let lease_ms = features::short_lease_ms(self.image, broker)
            .filter(|_| broker.is_active() && self.can_compare_logs(&[]))?;
        let silence_ms = i64::from(lease_ms) + self.settings.stale_grant_ms?;
        Some(
            sessions.heard_ms(broker.id)
                + if mutant::is("silent-broker-keeps-lease") { 0 } else { silence_ms },
        )
    }

    /// Handles UnregisterBroker. Unlike Apache Kafka, it also deletes the broker's cordon. Only the running broker could
    /// do that otherwise, and a new broker with the same id would get no replicas.
    pub fn unregister_broker(&self, request: &UnregisterBrokerRequest) -> Decision<UnregisterBrokerResponse> {
        let id = request.broker_id;
        let Some(broker) = self.image.broker(id) else {
            return Decision::read(UnregisterBrokerResponse {
                error_code: ErrorCode::BrokerIdNotRegistered.code(),
                error_message: Some(format!("Broker ID {id} is not currently registered")),
                throttle_time_ms: 0,
            });
        };
        let mut records = Vec::new();
        self.leave(broker, &mut records);
        let resource = ConfigResource::broker(id);
        if self.image.configs.get(&resource, CORDONED_LOG_DIRS).is_some() {
            records.push(config_record(&resource, (CORDONED_LOG_DIRS.to_owned(), None)));
        }
        let unregister = UnregisterBrokerRecord { broker_id: id, broker_epoch: broker.epoch };
        records.push((MetadataRecord::UnregisterBrokerRecord(unregister), 0));
        Decision::of(records, UnregisterBrokerResponse { error_message: None, ..Default::default() })
    }

    /// Takes a broker that is about to be unregistered out of every ISR and ELR.
    fn leave(&self, broker: &Broker, records: &mut Vec<Record>) {
        let id = broker.id;
        let broker_change = BrokerChange { removed: Some(id), unclean: Some(id), ..BrokerChange::default() };
        let affected = |p: &crate::image::Partition| p.isr.contains(&id) || p.elr().contains(&id);
        self.leader_and_isr_updates(broker_change, affected, records);
    }

    /// Takes a broker out of the ISRs, then fences it.
    fn fence(&self, broker: &Broker, records: &mut Vec<Record>) {
        let id = broker.id;
        let broker_change = BrokerChange { removed: Some(id), ..BrokerChange::default() };
        if !mutant::is("fenced-stays-in-sync") {
            self.leader_and_isr_updates(broker_change, |partition| partition.isr.contains(&id), records);
        }
        records.push(fencing(broker, FENCE));
    }

    /// Fences the brokers that are down but still advertised when the `last` live broker stops. No broker is
    /// left to advertise them, and the next startup, possibly of Apache Kafka, must not treat them as alive.
    fn fence_dead_brokers(&self, last: i32, sessions: &mut Sessions, records: &mut Vec<Record>) {
        let advertised = |broker: &&std::sync::Arc<Broker>| {
            broker.id != last && !broker.fenced && sessions.is_fenced(broker.id)
        };
        let gone: Vec<_> = self.image.brokers.values().filter(advertised).cloned().collect();
        for broker in gone {
            self.fence(&broker, records);
            sessions.end(broker.id, broker.epoch);
        }
    }

    /// Unfences a broker and elects leaders for leaderless partitions.
    fn unfence(&self, broker: &Broker, records: &mut Vec<Record>) {
        if broker.in_controlled_shutdown {
            // No record cancels a controlled shutdown, so register the same incarnation again.
            let stays = Broker { fenced: false, in_controlled_shutdown: false, ..broker.clone() };
            let (record, version) = stays.to_record(self.image.metadata_version());
            records.push((MetadataRecord::RegisterBrokerRecord(record), version));
        } else {
            records.push(fencing(broker, UNFENCE));
        }
        let broker_change = BrokerChange { added: Some(broker.id), ..BrokerChange::default() };
        self.leader_and_isr_updates(broker_change, |partition| !partition.has_leader(), records);
    }

    /// Starts a controlled shutdown: marks the broker, moves its leaderships and removes it from the ISRs.
    fn begin_shutdown(&self, broker: &Broker, records: &mut Vec<Record>) {
        let id = broker.id;
        if !broker.in_controlled_shutdown {
            let record = BrokerRegistrationChangeRecord { in_controlled_shutdown: 1, ..change(broker) };
            records.push((MetadataRecord::BrokerRegistrationChangeRecord(record), 1));
        }
        let broker_change = BrokerChange { removed: Some(id), ..BrokerChange::default() };
        self.leader_and_isr_updates(broker_change, |partition| partition.isr.contains(&id), records);
    }

    /// Removes a broker's previous incarnation from the ISRs. After an unclean shutdown it may have lost
    /// unflushed records, so it is also removed from every ELR, and leads only after a comparison of the logs.
    pub(super) fn clean_up_previous_incarnation(&self, id: i32, clean: bool, records: &mut Vec<Record>) {
        if !clean && !mutant::is("every-stop-is-clean") {
            let broker_change = BrokerChange { unclean: Some(id), ..BrokerChange::default() };
            let affected = |p: &crate::image::Partition| p.isr.contains(&id) || p.elr().contains(&id);
            self.leader_and_isr_updates(broker_change, affected, records);
        } else {
            let broker_change = BrokerChange { removed: Some(id), ..BrokerChange::default() };
            self.leader_and_isr_updates(broker_change, |partition| partition.isr.contains(&id), records);
        }
    }

    /// Handles failed log directories: their replicas lose leadership and leave the ISR. Other directories
    /// stay online.
    fn directories_offline(&self, broker: &Broker, offline: &[Uuid], records: &mut Vec<Record>) {
        let (failed, online): (Vec<Uuid>, Vec<Uuid>) =
            broker.directories.iter().partition(|dir| offline.contains(dir));
        if failed.is_empty() {
            return;
        }
        let id = broker.id;
        let broker_change = BrokerChange { removed: Some(id), ..BrokerChange::default() };
        let affected = |p: &crate::image::Partition| p.directory(id).is_some_and(|dir| failed.contains(&dir));
        self.leader_and_isr_updates(broker_change, affected, records);
        let record = BrokerRegistrationChangeRecord { log_dirs: online, ..change(broker) };
        records.push((MetadataRecord::BrokerRegistrationChangeRecord(record), 2));
    }
}

/// Records a change in a broker's cordoned log directories. A broker sends null until it has caught up.
fn directories_cordoned(broker: &Broker, cordoned: Option<&[Uuid]>, records: &mut Vec<Record>) {
    let Some(cordoned) = cordoned else { return };
    let same = broker.cordoned.as_ref().is_some_and(|known| {
        known.iter().all(|dir| cordoned.contains(dir)) && cordoned.iter().all(|dir| known.contains(dir))
    });
    if !same {
        let record =
            BrokerRegistrationChangeRecord { cordoned_log_dirs: Some(cordoned.to_vec()), ..change(broker) };
        records.push((MetadataRecord::BrokerRegistrationChangeRecord(record), 3));
    }
}
