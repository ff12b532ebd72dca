//! Tiered storage (KIP-405): runs the decisions of `ottla-tiering` against `ottla-remote-storage` (Kafka's
//! `RemoteLogManager`).
//!
//! Everything that waits for the store runs on the `tier` threads, and holds no partition's lock meanwhile. Requests only
//! read caches.

mod adoption;
mod alarms;
mod cleanup;
mod follower;
mod leader;
mod manager;
mod metadata;
mod metrics;
mod peers;
mod read;
mod startup;
mod status;
mod steps;
mod store_identity;

use std::sync::Arc;
use std::time::Duration;

use ottla_remote_storage::{ConfigError, RemoteStorage, StorageConfig};
use ottla_status::MetricSink;
use ottla_status::report::TierReport;
use parking_lot::Mutex;
use tokio::runtime::{Builder, Runtime};

use crate::controller::ControllerHost;
use crate::lifecycle::resources;
use crate::partition::ReplicaManager;
use crate::start_error::StartError;
use manager::RemoteLogManager;

/// The threads for HTTP, TLS and checksums: one per core, up to this.
const MAX_THREADS: usize = 8;
/// The threads for file I/O, compression and encryption. They start on demand.
const MAX_BLOCKING_THREADS: usize = 64;
/// How long a shutdown waits for file I/O, such as a write to a folder store that hangs.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// A broker's tiered storage, with its threads.
pub(crate) struct TieredStorage {
    manager: Arc<RemoteLogManager>,
    runtime: Mutex<Option<Runtime>>,
}

impl TieredStorage {
    /// Checks the configuration, and tests the store for a few seconds at most. Returns `None` if tiering is off or this is no broker.
    pub(crate) fn open(replicas: &Arc<ReplicaManager>) -> Result<Option<TieredStorage>, StartError> {
        let node = replicas.static_config();
        let Some(config) = node.tiered().filter(|_| node.roles.broker) else { return Ok(None) };
        let invalid = |error: ConfigError| StartError::setting(error.to_string());
        let store = StorageConfig::from_properties(&config.properties).map_err(invalid)?;
        startup::check_credentials(&store, replicas)?;
        let runtime = Builder::new_multi_thread()
            .thread_name("tier")
            .worker_threads(resources::cores().min(MAX_THREADS))
            .max_blocking_threads(MAX_BLOCKING_THREADS)
            .enable_all()
            .build()
            .map_err(StartError::Thread)?;
        let (location, handle) = (store.location(), runtime.handle().clone());
        let dir = replicas.dirs().first().map(|dir| dir.path().to_owned());
        let opened = RemoteStorage::open(store, replicas.lifecycle().cluster_id(), dir, handle.clone());
        let tested = |storage| startup::test_store(&storage, replicas, &handle).map(|()| storage);
        let storage = match opened.map_err(invalid).and_then(tested) {
            Ok(storage) => storage,
            Err(error) => {
                runtime.shutdown_background();
                return Err(error);
            }
        };
        let manager = Arc::new(RemoteLogManager::new(replicas.clone(), config, storage, location, handle));
        replicas.brokers().set_tier(Arc::downgrade(&manager) as _);
        Ok(Some(TieredStorage { manager, runtime: Mutex::new(Some(runtime)) }))
    }

    /// Starts the background work of a broker that has joined the cluster.
    pub(crate) fn start(&self, controller: &Arc<ControllerHost>) {
        self.manager.start(controller);
    }

    /// Cancels all work; the next start cleans up after an upload. A controlled shutdown also saves the metadata snapshot.
    pub(crate) fn stop(&self, is_controlled: bool) {
        let Some(runtime) = self.runtime.lock().take() else { return };
        // A runtime must not be waited for on a thread of another one, which an embedding program may be using.
        std::thread::scope(|scope| drop(scope.spawn(|| runtime.shutdown_timeout(SHUTDOWN_TIMEOUT))));
        if is_controlled {
            self.manager.mark_deleted_topics_locally();
            self.manager.metadata.save_snapshot();
        }
    }

    pub(crate) fn report_metrics(&self, sink: &mut MetricSink<'_>) {
        self.manager.report_metrics(sink);
    }

    /// Returns the state of the store and of the led partitions whose topics are `visible`.
    pub(crate) fn status_report(&self, visible: impl Fn(&str) -> bool) -> TierReport {
        self.manager.status_report(visible)
    }

    /// Returns health warnings.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let outage = self.manager.outage().map(|why| {
            format!("the remote store is unavailable: {why}; nothing is uploaded, and local segments may be kept until it responds")
        });
        [self.manager.metadata.warnings(), self.manager.alarms.messages(|_| true), Vec::from_iter(outage)]
            .concat()
    }
}

impl Drop for TieredStorage {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.get_mut().take() {
            runtime.shutdown_background();
        }
    }
}
