//! Registration and heartbeats of this node's broker and controller (Kafka's `BrokerLifecycleManager` and
//! `ControllerRegistrationManager`). The channel hides whether the active controller is local or remote.

use std::time::{Duration, Instant};

use ottla_config::Listener;
use ottla_metadata::Image;
use ottla_metadata::features::{self, FeatureSet};
use ottla_metadata::image::LeaderRecovery;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::alter_partition_request::{
    AlterPartitionRequest, BrokerState, PartitionData, TopicData,
};
use ottla_protocol::messages::controller_registration_request::{
    Feature as ControllerFeature, Listener as ControllerListener,
};
use ottla_protocol::messages::{
    BrokerHeartbeatRequest, BrokerHeartbeatResponse, ControllerRegistrationRequest,
};
use tokio::sync::watch;
use tracing::{error, info, warn};

use super::registration::REGISTRATION_BACKOFF;
use super::unreported::UnreportedDirFailures;
use super::{ControllerHost, OWN_TIMEOUT, Unavailable, assignments};
use crate::metadata::topic_names::OFFSETS;
use crate::start_error::StartError;

/// The heartbeat interval while waiting for a state transition.
pub(super) const FAST_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(10);
/// The longest pause between heartbeats while this broker waits to be unfenced.
const URGENT_PAUSE: Duration = Duration::from_millis(100);
/// How long a starting broker waits for the response to a heartbeat before it sends another.
const START_HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval at which a waiting startup checks for interruption.
const START_CHECK: Duration = Duration::from_millis(100);
/// The interval between progress lines during log recovery.
const RECOVERY_REMINDER: Duration = Duration::from_secs(30);
/// How long a broker that has moved its leaderships away stays listed, at most: Apache Kafka's default heartbeat interval.
pub(super) const LINGER: Duration = Duration::from_secs(2);
/// The retry backoff for controller registration.
const CONTROLLER_REGISTRATION_BACKOFF: Duration = Duration::from_secs(30);

/// Waits until the condition on the metadata image holds. Returns false if the node stops.
async fn shown(changes: &mut watch::Receiver<i64>, condition: impl Fn() -> bool) -> bool {
    changes.wait_for(|_| condition()).await.is_ok()
}

impl ControllerHost {
    /// Registers this controller with the active one (KIP-919), for DescribeCluster and feature updates.
    /// Registers again if the registration disappears. Runs in the background.
    pub(super) fn register_controller(&self, listeners: &[Listener], offer: FeatureSet) {
        let listeners = listeners.iter().map(|listener| ControllerListener {
            name: listener.name.clone(),
            host: listener.host.clone().unwrap_or_default(),
            port: listener.port,
            security_protocol: listener.protocol.id(),
        });
        let features = features::supported_by(offer).into_iter().map(|(name, range)| ControllerFeature {
            name,
            min_supported_version: range.min,
            max_supported_version: range.max,
        });
        let request = ControllerRegistrationRequest {
            controller_id: self.channel.own_id(),
            incarnation_id: self.replicas.lifecycle().incarnation_id(),
            zk_migration_ready: false,
            listeners: listeners.collect(),
            features: features.collect(),
        };
        let (channel, metadata) = (self.channel.clone(), self.replicas.metadata().clone());
        self.channel.spawn(async move {
            let mut changes = metadata.changes();
            let known = || metadata.image().controllers.get(&request.controller_id).cloned();
            let is_own = || known().is_some_and(|it| it.incarnation_id == request.incarnation_id);
            loop {
                let runs = match channel.request(request.clone(), CONTROLLER_REGISTRATION_BACKOFF).await {
                    // Before metadata.version 3.7 controllers do not register.
                    Ok(response) if response.error_code == ErrorCode::UnsupportedVersion.code() => {
                        let may = || metadata.image().metadata_version().has_controller_registration();
                        shown(&mut changes, may).await
                    }
                    Ok(response) if response.error_code != 0 => {
                        let why = response.error_message.unwrap_or_default();
                        error!("failed to register this controller: {why}");
                        tokio::time::sleep(CONTROLLER_REGISTRATION_BACKOFF).await;
                        true
                    }
                    Ok(_) => {
                        shown(&mut changes, is_own).await && shown(&mut changes, || known().is_none()).await
                    }
                    Err(Unavailable::Stopped) => false,
                    Err(error) => {
                        warn!("failed to register this controller: {error}");
                        true
                    }
                };
                if !runs {
                    return;
                }
            }
        });
    }

    /// Registers this broker and blocks until its own image shows it as unfenced. By then all of its
    /// partitions are open.
    ///
    /// `initial.broker.registration.timeout.ms` limits only the registration. Log recovery has no time limit.
    pub(crate) fn join_cluster(&self) -> Result<(), StartError> {
        let manager = &self.replicas;
        let id = manager.node_id();
        let epoch = self.register_in_time()?;
        // The image shows the registration only after the logs of all earlier partitions are open.
        let registered = |image: &Image| image.broker(id).is_some_and(|broker| broker.epoch >= epoch);
        while !self.image_shows(RECOVERY_REMINDER, registered)? {
            let open = manager.partitions().all().len();
            info!(
                "[BrokerLifecycleManager id={id}] still loading metadata and recovering logs; {open} partitions are open"
            );
        }
        self.wait_until_unfenced()?;
        // Matches Kafka's log line, which test harnesses wait for.
        info!(
            "[BrokerLifecycleManager id={id}] The broker has been unfenced. Transitioning from RECOVERY to RUNNING."
        );
        self.report_recovered();
        self.report_directories();
        if let Some(line) =
            offsets_replication_warning(&manager.image(), manager.config().groups.offsets_replication_factor)
        {
            warn!("{line}");
        }
        if let Some(line) = no_partitions_hint(&manager.image(), id) {
            info!("{line}");
        }
        Ok(())
    }

    /// Registers within `initial.broker.registration.timeout.ms`, and returns the broker epoch.
    fn register_in_time(&self) -> Result<i64, StartError> {
        let manager = &self.replicas;
        let timeout =
            Duration::from_millis(manager.static_config().broker.registration_timeout_ms.max(1) as u64);
        let epoch = self.register(Instant::now() + timeout)?;
        manager.lifecycle().registered(epoch);
        info!("[BrokerLifecycleManager id={}] registered with broker epoch {epoch}", manager.node_id());
        Ok(epoch)
    }

    /// Sends heartbeats until the controller has unfenced this broker and its own image shows that. As in Apache Kafka, a
    /// heartbeat that fails is sent again: a controller that is busy or loses its leadership rejects some.
    fn wait_until_unfenced(&self) -> Result<(), StartError> {
        let id = self.replicas.node_id();
        let interval =
            Duration::from_millis(self.replicas.config().broker.heartbeat_interval_ms.max(1) as u64);
        let mut last_error = None;
        loop {
            self.check_start()?;
            let error = match self
                .channel
                .request_blocking(self.heartbeat_request(false), START_HEARTBEAT_TIMEOUT)
            {
                Ok(response) => match heartbeat_error(&response) {
                    Some(ErrorCode::StaleBrokerEpoch | ErrorCode::BrokerIdNotRegistered) => {
                        self.register_in_time()?;
                        None
                    }
                    Some(code @ ErrorCode::ClusterAuthorizationFailed) => {
                        return Err(StartError::Registration(code.name().to_owned()));
                    }
                    Some(code) => Some(format!("the controller rejected a heartbeat: {}", code.name())),
                    // An earlier incarnation may still be listed, but it is not active.
                    None if !response.is_fenced
                        && self.image_shows(interval, |image| image.is_active(id))? =>
                    {
                        return Ok(());
                    }
                    None => None,
                },
                Err(error @ Unavailable::Stopped) => return Err(StartError::Registration(error.to_string())),
                Err(error) => Some(format!("failed to send a heartbeat to the controller: {error}")),
            };
            if error != last_error
                && let Some(error) = &error
            {
                warn!("[BrokerLifecycleManager id={id}] {error}; trying again");
            }
            std::thread::sleep(if error.is_some() { REGISTRATION_BACKOFF } else { FAST_HEARTBEAT_INTERVAL });
            last_error = error;
        }
    }

    /// Fails if startup must be aborted because the node was interrupted, stopped or has failed.
    pub(super) fn check_start(&self) -> Result<(), StartError> {
        let lifecycle = self.replicas.lifecycle();
        match lifecycle.failure() {
            Some(why) => Err(StartError::Quorum(why.to_owned())),
            None if lifecycle.is_interrupted() || lifecycle.is_stopping() => Err(StartError::Interrupted),
            None => Ok(()),
        }
    }

    /// Blocks until the metadata image satisfies `wanted`. Returns false on timeout.
    fn image_shows(&self, timeout: Duration, wanted: impl Fn(&Image) -> bool) -> Result<bool, StartError> {
        let until = Instant::now() + timeout;
        loop {
            let image = self.replicas.image();
            if wanted(&image) {
                return Ok(true);
            }
            self.check_start()?;
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Ok(false);
            }
            self.shown.wait(image.provenance.offset + 1, left.min(START_CHECK));
        }
    }

    /// Sends a heartbeat every `broker.heartbeat.interval.ms`, and immediately after a controller change,
    /// until the node stops.
    pub(crate) async fn run_heartbeats(&self) {
        let manager = &self.replicas;
        let mut leading = self.channel.leading();
        let mut images = manager.image_changes();
        let mut fenced = false;
        let mut last_error = String::new();
        let mut unreported = UnreportedDirFailures::default();
        let dir_failure_timeout_ms = manager.static_config().broker.log_dir_failure_timeout_ms.max(1);
        loop {
            let interval = Duration::from_millis(manager.config().broker.heartbeat_interval_ms.max(1) as u64);
            let due = tokio::time::Instant::now() + interval;
            let after = |pause: Duration| due - interval + interval.min(pause);
            loop {
                // A fenced broker heartbeats sooner, because the controller unfences it as soon as it reports
                // that it has caught up. Another broker's controlled shutdown also waits for this heartbeat,
                // but must not complete before clients have found the new leaders.
                let next = match fenced {
                    true => after(URGENT_PAUSE),
                    false if peer_is_shutting_down(&manager.image(), manager.node_id()) => after(LINGER),
                    false => due,
                };
                tokio::select! {
                    () = tokio::time::sleep_until(next) => break,
                    Ok(()) = leading.changed() => break,
                    Ok(()) = images.changed() => {}
                }
            }
            leading.borrow_and_update();
            if manager.is_stopping() {
                return;
            }
            let request = self.heartbeat_request(false);
            let offline = request.offline_log_dirs.clone();
            unreported.offline(&offline, Instant::now());
            let now = match self.channel.request(request, interval).await {
                Ok(response) => match heartbeat_error(&response) {
                    None => {
                        unreported.reported(&offline);
                        self.log_fencing(&mut fenced, response.is_fenced);
                        String::new()
                    }
                    Some(ErrorCode::StaleBrokerEpoch) => self.register_again(interval).await,
                    Some(code) => format!("the controller rejected a heartbeat: {}", code.name()),
                },
                Err(Unavailable::Stopped) => return,
                Err(error) => format!("failed to send a heartbeat to the controller: {error}"),
            };
            if now != last_error {
                match now.is_empty() {
                    true => {
                        info!(
                            "[BrokerLifecycleManager id={}] heartbeats are succeeding again",
                            manager.node_id()
                        )
                    }
                    false => warn!("[BrokerLifecycleManager id={}] {now}", manager.node_id()),
                }
                last_error = now;
            }
            if let Some(dir) = unreported
                .overdue(Instant::now(), Duration::from_millis(dir_failure_timeout_ms.unsigned_abs()))
            {
                return manager.fail(&format!(
                    "failed to report to the controller within {dir_failure_timeout_ms} ms (log.dir.failure.timeout.ms) that log directory {} has failed",
                    ottla_records::uuid_text::encode(&dir)
                ));
            }
        }
    }

    fn log_fencing(&self, before: &mut bool, now: bool) {
        if *before != now {
            let state = if now { "fenced" } else { "unfenced" };
            info!("[BrokerLifecycleManager id={}] the broker has been {state}", self.replicas.node_id());
        }
        *before = now;
    }

    /// Reports the log directories of the replicas that were opened before this broker registered.
    fn report_directories(&self) {
        let manager = &self.replicas;
        let all = manager.partitions().all();
        let replicas = all.iter().map(|partition| (partition.topic_id(), partition.index()));
        if let Some(request) = assignments::missing(manager, &manager.image(), replicas) {
            assignments::send_in_background(&self.channel, request);
        }
    }

    /// Sets the leader recovery state to `RECOVERED` for the partitions that this broker leads after an
    /// unclean election. The local log is authoritative, so there is nothing else to recover.
    fn report_recovered(&self) {
        let manager = &self.replicas;
        let (own, broker_epoch) = (manager.node_id(), manager.lifecycle().broker_epoch());
        let mut topics: Vec<TopicData> = Vec::new();
        for (topic, index, partition) in manager.image().partitions() {
            if partition.leader != own || partition.recovery == LeaderRecovery::Recovered {
                continue;
            }
            // The image lists partitions grouped by topic.
            if topics.last().is_none_or(|last| last.topic_id != topic.id) {
                topics.push(TopicData { topic_id: topic.id, partitions: Vec::new() });
            }
            let Some(last) = topics.last_mut() else { continue };
            last.partitions.push(PartitionData {
                partition_index: index,
                leader_epoch: partition.leader_epoch,
                new_isr_with_epochs: vec![BrokerState { broker_id: own, broker_epoch }],
                leader_recovery_state: LeaderRecovery::Recovered.code(),
                partition_epoch: partition.partition_epoch,
                ..Default::default()
            });
        }
        if topics.is_empty() {
            return;
        }
        let request = AlterPartitionRequest { broker_id: own, broker_epoch, topics };
        match self.channel.request_blocking(request, OWN_TIMEOUT) {
            Ok(response) if response.error_code == 0 => {
                info!("partitions with an unclean leader election are reported as recovered");
            }
            Ok(response) => {
                let error =
                    ErrorCode::from_i16(response.error_code).map_or("an unknown error", ErrorCode::name);
                warn!("AlterPartition failed for partitions recovered from an unclean election: {error}");
            }
            Err(error) => {
                warn!("AlterPartition failed for partitions recovered from an unclean election: {error}")
            }
        }
    }

    pub(super) fn heartbeat_request(&self, want_shut_down: bool) -> BrokerHeartbeatRequest {
        let manager = &self.replicas;
        let offline = manager.dirs().iter().filter(|dir| !dir.is_online()).map(|dir| dir.id());
        // Report a full or stalled disk as cordoned, so that it gets no new replicas and avoidable leaders. A disk that
        // is only low is not reported: if it is the node's only one, as on a laptop, topic creation would
        // fail although writes succeed.
        let cordoned = manager
            .dirs()
            .iter()
            .filter(|dir| dir.is_cordoned() || dir.is_full() || dir.is_stalled())
            .map(|dir| dir.id());
        BrokerHeartbeatRequest {
            broker_id: manager.node_id(),
            broker_epoch: manager.lifecycle().broker_epoch(),
            current_metadata_offset: manager.image().provenance.offset,
            want_fence: false,
            want_shut_down,
            offline_log_dirs: offline.collect(),
            cordoned_log_dirs: Some(cordoned.collect()),
        }
    }
}

/// Returns whether another broker is waiting to complete its controlled shutdown.
fn peer_is_shutting_down(image: &Image, own: i32) -> bool {
    image.brokers.values().any(|broker| broker.id != own && broker.in_controlled_shutdown && !broker.fenced)
}

pub(super) fn heartbeat_error(response: &BrokerHeartbeatResponse) -> Option<ErrorCode> {
    match response.error_code {
        0 => None,
        code => Some(ErrorCode::from_i16(code).unwrap_or(ErrorCode::UnknownServerError)),
    }
}

/// Returns a warning if the offsets topic has fewer replicas than configured. Adding brokers does not raise
/// its replication factor.
fn offsets_replication_warning(image: &Image, wanted: i16) -> Option<String> {
    let has = image.partition(OFFSETS, 0)?.replicas.len();
    (has < usize::try_from(wanted).unwrap_or(0)).then(|| {
        format!(
            "offsets.topic.replication.factor={wanted} but {OFFSETS} has RF {has}: raise it with: \
             ottla topic set-rf {OFFSETS} {wanted}"
        )
    })
}

/// Returns a hint for a broker that has no replicas while others do. As in Kafka, partitions do not move
/// automatically.
fn no_partitions_hint(image: &Image, own: i32) -> Option<String> {
    let mut partitions = image.topics.iter().flat_map(|topic| topic.partitions.values()).peekable();
    partitions.peek()?;
    let none = partitions.all(|partition| !partition.replicas.contains(&own));
    none.then(|| {
        format!(
            "broker {own} has no partitions: existing partitions are not reassigned automatically; see \
             ottla rebalance --plan"
        )
    })
}
