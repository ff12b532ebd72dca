//! Opens or creates a partition's log.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicUsize};

use arc_swap::ArcSwap;
use ottla_config::TopicRules;
use ottla_log::PartitionDir;
use ottla_replica::{Checkpoints, Opened, Opening, Replica, log_config};
use parking_lot::Mutex;
use tracing::{info, warn};
use uuid::Uuid;

use super::{Flushes, Partition, State, Summary};
use crate::metrics::TopicTraffic;
use crate::partition::broker_registry::BrokerRegistry;
use crate::partition::wait::Waiters;
use crate::storage::dirs::Dir;
use crate::storage::disk_lock::DiskLock;

/// A failure to open a partition's log.
#[derive(Debug)]
pub(crate) struct OpenError {
    pub(crate) path: PathBuf,
    pub(crate) why: String,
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
        config: Arc<TopicRules>,
        producer_expiry_ms: i64,
        now_ms: i64,
        brokers: &Arc<BrokerRegistry>,
    ) -> Result<Partition, OpenError> {
        let name = PartitionDir::current(&**topic, index);
        let path = dir.log().partition_path(&name);
        let failed = |why: String| OpenError { path: path.clone(), why };
        let log_error = |error: ottla_log::Error| failed(error.to_string());
        let exists = dir.holds(topic, index);
        let checkpointed = dir.take_checkpointed(topic, index);
        let found = match exists {
            true => Some(checkpointed),
            // A promoted future log has no checkpoints.
            false => dir.promote(topic, index).map_err(log_error)?.then(Checkpoints::default),
        };
        let closed = dir.closed();
        let mut opening = Opening {
            dir: dir.log(),
            partition: name.clone(),
            topic_id,
            config: Arc::new(log_config(&config, producer_expiry_ms)),
            now_ms,
            clean: dir.clean,
            found,
            closed: closed.as_deref(),
        };
        let (log, report) = loop {
            match opening.open_tiered().map_err(log_error)? {
                Opened::Log(log, report) => break (*log, report),
                // The topic was deleted and recreated while this node was down.
                Opened::OfAnother { topic_id: other } => {
                    let stray_name = dir.rename_as_stray(&name).map_err(log_error)?;
                    warn!(
                        "partition {topic}-{index} in {} belongs to another topic of this name: topic id {} in partition.metadata, {} in the metadata; it was renamed to {stray_name}",
                        dir.path().display(),
                        ottla_records::uuid_text::encode(&other),
                        ottla_records::uuid_text::encode(&topic_id)
                    );
                    opening.found = None;
                }
            }
        };
        dir.opened(&checkpointed, &log, topic, index).map_err(log_error)?;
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
        let replica = Replica::new(log, config);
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
                disk_full_epoch: None,
                doomed_segments: None,
            }),
            pending_resignations: AtomicU32::new(0),
            write_turn: tokio::sync::Mutex::new(()),
            waiters: Waiters::default(),
            brokers: brokers.clone(),
            traffic: TopicTraffic::default(),
            topic_traffic: Arc::default(),
        })
    }
}
