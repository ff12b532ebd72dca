//! Joins this node's broker and controller to the cluster. The channel hides whether the active controller is local or remote.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_config::Listener;
use ottla_controller::LifecycleEnd;
use ottla_metadata::Image;
use ottla_metadata::features::{self, FeatureSet};
use ottla_metadata::image::LeaderRecovery;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::ControllerRegistrationRequest;
use ottla_protocol::messages::alter_partition_request::{
    AlterPartitionRequest, BrokerState, PartitionData, TopicData,
};
use ottla_protocol::messages::controller_registration_request::{
    Feature as ControllerFeature, Listener as ControllerListener,
};
use tokio::sync::{oneshot, watch};
use tracing::{error, info, warn};

use super::heartbeats::Progress;
use super::{ControllerHost, OWN_TIMEOUT, Unavailable, assignments};
use crate::lifecycle::supervise::Supervised;
use crate::metadata::topic_names::OFFSETS;
use crate::start_error::StartError;

/// The interval at which a waiting startup checks for interruption.
const START_CHECK: Duration = Duration::from_millis(100);
/// The interval between progress lines during log recovery.
const RECOVERY_REMINDER: Duration = Duration::from_secs(30);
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
        let features = features::registered_by(offer).into_iter().map(|feature| ControllerFeature {
            name: feature.name,
            min_supported_version: feature.min_supported_version,
            max_supported_version: feature.max_supported_version,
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
            // Before metadata.version 3.7 controllers do not register, and the active one may lack the API.
            if !shown(&mut changes, || metadata.image().metadata_version().has_controller_registration())
                .await
            {
                return;
            }
            loop {
                let runs = match channel.request(request.clone(), CONTROLLER_REGISTRATION_BACKOFF).await {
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
                        if error.is_incompatible() {
                            tokio::time::sleep(CONTROLLER_REGISTRATION_BACKOFF).await;
                        }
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
    pub(crate) fn join_cluster(self: &Arc<Self>) -> Result<(), StartError> {
        let manager = &self.replicas;
        let id = manager.node_id();
        let (host, supervised) = (self.clone(), Supervised::new(manager.lifecycle(), "heartbeat task"));
        self.channel.spawn(async move {
            let _supervised = supervised;
            host.heartbeats.run(&host.channel).await;
        });
        let (host, (done, joined)) = (self.clone(), oneshot::channel());
        self.channel.spawn(async move { _ = done.send(host.until_joined().await) });
        joined.blocking_recv().unwrap_or(Err(StartError::Interrupted))?;
        self.report_recovered();
        self.report_directories();
        self.report_directories_after_upgrade();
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

    async fn until_joined(&self) -> Result<(), StartError> {
        let (mut progress, mut reminded) = (self.heartbeats.progress(), Instant::now());
        loop {
            let Progress { is_recovering, has_joined, end, .. } = progress.borrow_and_update().clone();
            match end {
                _ if has_joined => return Ok(()),
                Some(LifecycleEnd::Failed(why)) => return Err(StartError::Registration(why)),
                _ => self.check_start()?,
            }
            if !is_recovering {
                reminded = Instant::now();
            } else if reminded.elapsed() >= RECOVERY_REMINDER {
                let (id, open) = (self.replicas.node_id(), self.replicas.partitions().all().len());
                info!(
                    "[BrokerLifecycleManager id={id}] still loading metadata and recovering logs; {open} partitions are open"
                );
                reminded = Instant::now();
            }
            let _ = tokio::time::timeout(START_CHECK, progress.changed()).await;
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

    /// Reports the log directories of the replicas that were opened before this broker registered.
    fn report_directories(&self) {
        let manager = &self.replicas;
        let (image, own) = (manager.image(), manager.node_id());
        let local = image.partitions().filter(|(.., partition)| partition.replicas.contains(&own));
        let replicas = local.map(|(topic, index, _)| (topic.id, index));
        if let Some(request) = assignments::missing(manager, &image, replicas) {
            assignments::send_in_background(&self.channel, request);
        }
    }

    /// Reports them again once an upgrade of `metadata.version` has added directories to this broker's registration.
    fn report_directories_after_upgrade(self: &Arc<Self>) {
        let (metadata, id) = (self.replicas.metadata().clone(), self.replicas.node_id());
        if metadata.image().metadata_version().has_directories() {
            return;
        }
        let host = Arc::downgrade(self);
        self.channel.spawn(async move {
            let has_directories =
                || metadata.image().broker(id).is_some_and(|own| !own.directories.is_empty());
            if shown(&mut metadata.changes(), has_directories).await
                && let Some(host) = host.upgrade()
            {
                host.report_directories();
            }
        });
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
