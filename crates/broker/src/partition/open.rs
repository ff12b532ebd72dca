//! Opens or creates a partition's log.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicUsize};

use arc_swap::ArcSwap;
use crossbeam_utils::atomic::AtomicCell;
use ottla_config::TopicConfig;
use ottla_log::{Error, LogIdentity, PartitionDir, RemovalReason};
use ottla_metrics::TopicTraffic;
use ottla_replica::{Opened, Opening, Replica, log_config};
use parking_lot::Mutex;
use tracing::{info, warn};
use uuid::Uuid;

use super::{Flushes, Partition, State, Summary};
use crate::alarms::Alarm;
use crate::partition::broker_registry::BrokerRegistry;
use crate::partition::wait::Waiters;
use crate::storage::dirs::Dir;
use crate::storage::disk_lock::DiskLock;

/// A failure to open a partition's log.
#[derive(Debug)]
pub(crate) struct OpenError {
    pub(crate) path: PathBuf,
    pub(crate) error: Error,
}

impl Partition {
    /// Opens or creates the partition's log in `dir`, whose index among the log directories is `number`.
    #[allow(clippy::too_many_arguments)]
    pub(crate) fn open(
        dir: &Arc<Dir>,
        number: usize,
        topic: &Arc<str>,
        topic_id: Uuid,
        index: i32,
        config: Arc<TopicConfig>,
        producer_expiry_ms: i64,
        now_ms: i64,
        brokers: &Arc<BrokerRegistry>,
    ) -> Result<Partition, OpenError> {
        let name = PartitionDir::current(&**topic, index);
        let path = dir.log().partition_path(&name);
        let log_error = |error: Error| OpenError { path: path.clone(), error };
        let (config_of_log, closed) = (Arc::new(log_config(&config, producer_expiry_ms)), dir.closed());
        dir.wait_for_departures();
        if !dir.holds(topic, index) {
            dir.forget_checkpoints(topic, index).map_err(log_error)?;
            dir.promote(topic, index).map_err(log_error)?;
        }
        // The checkpoints stay with the directory until the log is open, so that they outlive a failure.
        let (log, report) = loop {
            let opening = Opening {
                dir: dir.log(),
                partition: name.clone(),
                topic_id,
                config: config_of_log.clone(),
                now_ms,
                clean: dir.clean,
                found: dir.holds(topic, index).then(|| dir.checkpointed(topic, index)),
                closed: closed.as_deref(),
            };
            let identify = || LogIdentity::read(dir.log(), &name).map_err(log_error);
            if opening.found.is_some() && brokers.deletions.may_reuse_a_name(topic_id) {
                let identity = identify()?;
                if identity.topic_id.is_none() && identity.has_records {
                    let reason =
                        "it has no topic id, and may belong to a deleted topic of this name".to_owned();
                    return Err(log_error(Error::Corrupt {
                        path: path.join("partition.metadata"),
                        position: 0,
                        reason,
                    }));
                }
            }
            let other = match opening.open_repairable(&config) {
                Ok(Opened::Log(log, report)) => break (*log, report),
                Ok(Opened::OfAnother { topic_id: other }) => other,
                Err(error @ Error::Corrupt { .. }) => {
                    identify()?.topic_id.filter(|id| *id != topic_id).ok_or_else(|| log_error(error))?
                }
                Err(error) => return Err(log_error(error)),
            };
            // Random ids do not resemble each other, so this one was altered. An empty log in its place could be elected.
            let bytes = other.as_bytes().iter().zip(topic_id.as_bytes());
            if bytes.filter(|(found, own)| found == own && **own != 0).count() >= 10 {
                let (path, reason) = (path.join("partition.metadata"), "the topic id has changed".to_owned());
                return Err(log_error(Error::Corrupt { path, position: 0, reason }));
            }
            let removed = match brokers.deletions.contains(other) {
                true => dir.delete_unopened(&name, RemovalReason::TopicDeleted),
                false => {
                    let [other, own] = [other, topic_id].map(|id| ottla_base::uuid_text::encode(&id));
                    let why =
                        format!("it has the topic id {other}, but the metadata has {own} for this name");
                    dir.set_aside(&name, &why, &brokers.alarms)
                }
            };
            removed.map_err(log_error)?;
        };
        dir.opened(&dir.checkpointed(topic, index), &log, topic, index).map_err(log_error)?;
        let checkpointed = dir.take_checkpointed(topic, index);
        brokers.alarms.clear(Alarm::OfflineLog, path.display());
        for repair in &report.repairs {
            warn!("[UnifiedLog partition={topic}-{index}] repaired: {repair}");
        }
        if !dir.clean && report.bytes_checked > 0 {
            info!(
                "[UnifiedLog partition={topic}-{index}] checked {} bytes after an unclean shutdown, log end offset {}",
                report.bytes_checked,
                log.log_end()
            );
        }
        let schema_validation = config.schema_validation.map(AtomicCell::new);
        let mut replica = Replica::new(log, config);
        replica.track_log_start(checkpointed.log_start);
        Ok(Partition {
            topic: topic.clone(),
            topic_id,
            index,
            dir: AtomicUsize::new(number),
            io: ArcSwap::new(dir.io().clone()),
            summary: Mutex::new(Summary::of(&replica)),
            state: DiskLock::new(State {
                replica,
                dir: dir.clone(),
                flushes: Flushes::default(),
                idle_at: -1,
                is_log_start_queued: false,
                is_repair_queued: false,
                has_jump_alarm: false,
                disk_full_epoch: None,
                doomed_segments: None,
            }),
            pending_resignations: AtomicU32::new(0),
            has_lease_timeout: false.into(),
            is_pinned: false.into(),
            write_queue: Mutex::default(),
            waiters: Waiters::default(),
            schema_validation,
            brokers: brokers.clone(),
            traffic: TopicTraffic::default(),
            topic_traffic: Arc::default(),
        })
    }
}
