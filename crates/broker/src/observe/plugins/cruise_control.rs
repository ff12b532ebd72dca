//! Cruise Control's metrics reporter: reads the broker's counters at each interval, and produces the raw metrics of
//! [`ottla_metrics::cruise_control`].
//!
//! One report is sent at a time, and a new reading replaces one that still waits. That bounds the memory while the topic
//! is unavailable.

use std::error::Error;
use std::sync::Arc;
use std::time::Instant;

use ottla_client::{Cluster, Producer, Properties, Role, ToSend};
use ottla_config::NodeConfig;
use ottla_config::endpoint::host_port;
use ottla_config::node::plugins::CruiseControlConfig;
use ottla_metrics::cruise_control::Reading;
use tokio::sync::watch;
use tracing::{info, warn};

use super::{FailureLog, metrics_topic};
use crate::lifecycle::clock::wall_ms;
use crate::lifecycle::{resources, supervise};
use crate::observe::requests::thread_load;
use crate::security::plugin_clients;
use crate::services::Services;

type Failure = Box<dyn Error + Send + Sync>;

pub(super) fn start(services: &Arc<Services>, config: CruiseControlConfig) {
    let (interval, kubernetes_mode) = (config.interval, config.kubernetes_mode);
    let mut properties = plugin_clients::properties(&config.producer);
    properties.set_default("bootstrap.servers", &own_address(services));
    let first = Arc::new(read(services, kubernetes_mode));
    let (latest, readings) = watch::channel(first.clone());
    let node = services.config.current();
    let reporter = Reporter { node, config, properties, producer: None, is_topic_updated: false };
    services.start_client("cruise-control", reporter.run(first, readings));
    let measured = services.clone();
    supervise::spawn(&services.lifecycle, "Cruise Control sampler", async move {
        loop {
            tokio::time::sleep(interval).await;
            latest.send_replace(Arc::new(read(&measured, kubernetes_mode)));
        }
    });
    info!("reporting metrics to Cruise Control every {} ms", interval.as_millis());
}

/// Returns the address of the first broker listener, which is the default of `bootstrap.servers`.
fn own_address(services: &Services) -> String {
    let Some(listener) = services.config.file().listeners.brokers().next() else { return String::new() };
    let host = listener.host.as_deref().filter(|host| !matches!(*host, "" | "0.0.0.0" | "::"));
    host_port(
        host.unwrap_or("localhost"),
        services.lifecycle.bound_port(&listener.name).unwrap_or(listener.port),
    )
}

/// Reads the counters. It waits for no partition's lock and no disk.
fn read(services: &Services, kubernetes_mode: bool) -> Reading {
    let mut reading = Reading::default();
    for partition in services.replicas.partitions().all() {
        let Some(metrics) = partition.metrics() else { continue };
        let topic = (partition.topic_id(), partition.shared_topic());
        reading.add_partition(topic, partition.index(), metrics.size_bytes, partition.collect_traffic());
    }
    reading.set_totals(&services.replicas.traffic().node, &services.network);
    services.replicas.dirs().iter().for_each(|dir| reading.flushes.add(&dir.io().activity.fsyncs()));
    (reading.idle_share, reading.request_queue, reading.response_queue) =
        thread_load(&services.network, Instant::now());
    // The limit of a running pod can change.
    let limit = kubernetes_mode.then(ottla_platform::cpu_limit).flatten();
    (reading.cpu_seconds, reading.cores) =
        (ottla_platform::cpu_seconds(), limit.unwrap_or(resources::cores() as f64));
    (reading.time_ms, reading.uptime) = (wall_ms(), services.windows.started.elapsed());
    reading
}

struct Reporter {
    node: Arc<NodeConfig>,
    config: CruiseControlConfig,
    properties: Properties,
    /// `None` after a failure, so that the next report reads the key stores again and looks for the topic.
    producer: Option<Producer>,
    /// Whether the topic was found or created once. Later changes to its settings are left alone.
    is_topic_updated: bool,
}

impl Reporter {
    async fn run(mut self, mut earlier: Arc<Reading>, mut readings: watch::Receiver<Arc<Reading>>) {
        for unknown in self.properties.check(Role::Producer).unwrap_or_default() {
            warn!("{}*: {unknown}", self.config.producer.prefix);
        }
        let action = format!("report metrics to Cruise Control's topic {}", self.config.topic);
        let mut failures = FailureLog::new(self.node.clone(), action, "trying again with the next report");
        // Cruise Control does not start without the topic, so it is created before the first report.
        match self.connect().await {
            Ok(producer) => self.producer = Some(producer),
            Err(error) => failures.record(Some(error.to_string())),
        }
        while readings.changed().await.is_ok() {
            let reading = readings.borrow_and_update().clone();
            failures.record(self.report(&reading, &earlier).await.err().map(|error| error.to_string()));
            earlier = reading;
        }
    }

    async fn connect(&mut self) -> Result<Producer, Failure> {
        let bootstrap = self.properties.get("bootstrap.servers").unwrap_or_default();
        let cluster = Cluster::connect(bootstrap, &self.properties).await?;
        // A producer must not come first: it could have the topic created with the cluster's defaults.
        if let Some(settings) = &self.config.create {
            let existing = metrics_topic::find_or_create(&cluster, &self.config.topic, settings).await?;
            if let Some(partitions) = existing.filter(|_| !self.is_topic_updated)
                && let Err(error) =
                    metrics_topic::update(&cluster, &self.config.topic, settings, partitions).await
            {
                warn!("failed to update Cruise Control's metrics topic: {error}; using it as it is");
            }
            self.is_topic_updated = true;
        }
        Ok(Producer::new(cluster, &self.properties).await?)
    }

    /// Returns once every record is acknowledged or has failed, so that a dropped producer holds none.
    async fn report(&mut self, reading: &Reading, earlier: &Reading) -> Result<(), Failure> {
        let producer = match self.producer.take() {
            Some(producer) => producer,
            None => self.connect().await?,
        };
        let (mut sent, mut result) = (Vec::new(), Ok(()));
        for metric in reading.since(earlier) {
            let (key, value) = metric.encode(self.node.node_id);
            let record = ToSend {
                topic: &self.config.topic,
                timestamp: Some(reading.time_ms),
                key: Some(&key),
                value: Some(&value),
                ..ToSend::default()
            };
            result = producer.send(&record).await.map(|record| sent.push(record));
            if result.is_err() {
                break;
            }
        }
        producer.flush().await;
        result?;
        for record in sent {
            record.await?;
        }
        self.producer = Some(producer);
        Ok(())
    }
}
