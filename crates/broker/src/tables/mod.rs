//! Hosts the agent of `ottla-iceberg`, which writes topics to Iceberg tables. Its threads start with the cluster's first table.

mod host;
mod metrics;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_base::TABLES_TOPIC;
use ottla_base::import::Phase;
use ottla_config::NodeConfig;
use ottla_config::topic::table::{KEY_PREFIX, MODE, Mode, STORAGE_PREFIX, WAREHOUSE};
use ottla_iceberg::{Agent, CatalogSettings, ExternalCatalog, Settings, StateTopic, Topic, View, Warehouse};
use ottla_metadata::Image;
use ottla_metadata::image::ConfigResource;
use ottla_status::table::{TableCommand, TablesReport};
use parking_lot::Mutex;
use tokio::runtime::{Builder, Runtime};
use tokio::time::sleep;
use tracing::warn;

use crate::controller::ControllerHost;
use crate::lifecycle::clock::wall_ms;
use crate::lifecycle::supervise::Supervised;
use crate::metadata::topic_names;
use crate::partition::ReplicaManager;
use crate::registry::RegistryServer;
use crate::start_error::StartError;
use host::Broker;

/// The least time between two looks at the metadata, each of which visits the settings of all topics.
const VIEW_INTERVAL: Duration = Duration::from_millis(100);
/// How long a shutdown waits for the threads, which may be in the middle of a file.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) struct Tables {
    pub(crate) agent: Arc<Agent>,
    host: Arc<Broker>,
    runtime: Mutex<Option<Runtime>>,
}

fn settings(config: &NodeConfig) -> Result<Settings, StartError> {
    let all = config.settings();
    let text = |name: &str| all.text(&format!("{KEY_PREFIX}{name}"));
    let storage = all.iter().filter(|(name, _)| name.starts_with(STORAGE_PREFIX));
    let storage: BTreeMap<_, _> =
        storage.map(|(name, it)| (name[KEY_PREFIX.len()..].to_owned(), it.value.trim().to_owned())).collect();
    let warehouse = all.text(WAREHOUSE).map(|url| Warehouse::new(&url, &storage)).transpose();
    let external = text("catalog.url").map(|url| {
        ExternalCatalog::new(CatalogSettings {
            url,
            warehouse: text("catalog.warehouse"),
            token: text("catalog.token"),
            credential: text("catalog.credential"),
            token_url: text("catalog.token.url"),
            scope: text("catalog.scope").unwrap_or_default(),
        })
    });
    Ok(Settings {
        node_id: config.node_id,
        warehouse: warehouse.map_err(|why| {
            StartError::setting(format!("{WAREHOUSE}: {}", why.replace("rsm.config.", KEY_PREFIX)))
        })?,
        external: external
            .transpose()
            .map_err(|why| StartError::setting(format!("{KEY_PREFIX}catalog.url: {why}")))?,
        threads: all.int("ottla.iceberg.threads") as usize,
        snapshot_retention_ms: all.long("ottla.iceberg.snapshot.retention.ms"),
    })
}

impl Tables {
    pub(crate) fn check(config: &NodeConfig) -> Result<(), StartError> {
        settings(config).map(drop)
    }

    pub(crate) fn open(replicas: &Arc<ReplicaManager>) -> Result<Tables, StartError> {
        let host = Arc::new(Broker::new(replicas.clone()));
        Ok(Tables {
            agent: Agent::new(host.clone(), settings(replicas.static_config())?),
            host,
            runtime: Mutex::default(),
        })
    }

    /// Makes the tables use this broker's own schema registry.
    pub(crate) fn use_registry(&self, registry: Arc<RegistryServer>) {
        self.host.registry.get_or_init(|| registry);
    }

    /// Keeps the agent informed of the metadata.
    pub(crate) async fn run(self: Arc<Self>, controller: Arc<ControllerHost>) {
        self.host.controller.get_or_init(|| controller);
        let mut changes = self.host.replicas.image_changes();
        loop {
            let view = self.view(&self.host.replicas.image());
            let is_needed = view != View::default();
            self.agent.update(view);
            if is_needed && let Err(error) = self.start_threads() {
                warn!("failed to start the threads of the Iceberg tables: {error}; trying again");
                sleep(50 * VIEW_INTERVAL).await;
            } else if changes.changed().await.is_err() {
                return;
            }
            sleep(VIEW_INTERVAL).await;
        }
    }

    fn start_threads(&self) -> std::io::Result<()> {
        let (mut runtime, lifecycle) = (self.runtime.lock(), self.host.replicas.lifecycle());
        if runtime.is_some() || lifecycle.is_stopping() {
            return Ok(());
        }
        let threads = self.host.replicas.static_config().settings().int("ottla.iceberg.threads") as usize + 1;
        let mut builder = Builder::new_multi_thread();
        builder.thread_name("tables").worker_threads(threads).max_blocking_threads(32);
        let runtime = runtime.insert(builder.enable_all().build()?);
        (0..threads).for_each(|_| drop(runtime.spawn(lifecycle.pause().hold())));
        let (supervised, agent) = (Supervised::new(lifecycle, "agent of the tables"), self.agent.clone());
        runtime.spawn(async move {
            let _supervised = supervised;
            agent.run().await;
        });
        Ok(())
    }

    fn view(&self, image: &Image) -> View {
        let replicas = &self.host.replicas;
        let leaders = |topic: &ottla_metadata::image::Topic| {
            (0..topic.partitions.len() as i32)
                .map(|index| topic.partition(index).map_or(-1, |it| it.leader))
                .collect()
        };
        let topic = |name: &str| {
            let (topic, config) = (image.topics.by_name(name)?, replicas.topic_config(image, name));
            let obstacle = match config.import() {
                _ if topic_names::is_internal(name) => {
                    Some("an internal topic cannot be a table; remove ottla.iceberg.mode")
                }
                Some(state) if !state.is_ok_and(|it| it.phase == Phase::Frozen) => Some(
                    "a mirror or a restore is writing the topic, and may still remove records; the table waits for its release",
                ),
                _ => None,
            };
            let default_interval_ms =
                replicas.static_config().settings().long("ottla.iceberg.default.commit.interval.ms");
            let table = Topic {
                id: topic.id,
                leaders: leaders(topic),
                commit_interval_ms: config.table.commit_interval_ms.unwrap_or(default_interval_ms),
                tombstone_ms: config.cleanup.compact.then_some(config.delete_retention_ms),
                obstacle: obstacle.map(str::to_owned),
                config: config.table.clone(),
            };
            (config.table.mode != Mode::None || topic_names::is_internal(name))
                .then(|| (name.to_owned(), Arc::new(table)))
        };
        let named = image.configs.iter().filter(|(resource, settings)| {
            settings.get(MODE).is_some_and(|mode| mode != "none")
                && **resource == ConfigResource::topic(&resource.name)
        });
        View {
            state: image
                .topics
                .by_name(TABLES_TOPIC)
                .map(|topic| StateTopic { id: topic.id, leaders: leaders(topic) }),
            topics: named.filter_map(|(resource, _)| topic(&resource.name)).collect(),
        }
    }

    /// Cancels all work. The node must be stopping already.
    pub(crate) fn stop(&self) {
        let Some(runtime) = self.runtime.lock().take() else { return };
        // A runtime must not be waited for on a thread of another one, which an embedding program may be using.
        std::thread::scope(|scope| drop(scope.spawn(|| runtime.shutdown_timeout(SHUTDOWN_TIMEOUT))));
    }

    pub(crate) fn report(&self, visible: impl Fn(&str) -> bool) -> TablesReport {
        self.agent.report(visible)
    }

    pub(crate) fn command(&self, command: TableCommand) -> Result<(), String> {
        self.agent.command(command)
    }

    /// Returns health warnings.
    pub(crate) fn notices(&self) -> Vec<String> {
        let (report, now_ms) = (self.report(|_| true), wall_ms());
        let problem = report.problem.map(|why| format!("no Iceberg table is written: {why}"));
        problem.into_iter().chain(report.tables.iter().flat_map(|table| table.notices(now_ms))).collect()
    }
}
