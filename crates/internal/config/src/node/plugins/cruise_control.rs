//! The settings of Cruise Control's metrics reporter (`cruise.control.metrics.*`).

use std::time::Duration;

use super::{PluginClient, Reader, keys_under};
use crate::node::NodeConfig;
use crate::problem::{Problem, Problems};
use crate::suggest::nearest;
use crate::value::java_trim;

pub(crate) const CLASS: &str =
    "com.linkedin.kafka.cruisecontrol.metricsreporter.CruiseControlMetricsReporter";
const REPORTERS: &str = "metric.reporters";

pub(super) const PREFIX: &str = "cruise.control.metrics.";
pub(super) const CLIENT_PREFIX: &str = "cruise.control.metrics.reporter.";

const TOPIC: &str = "cruise.control.metrics.topic";
const CREATE: &str = "cruise.control.metrics.topic.auto.create";
const CREATE_TIMEOUT: &str = "cruise.control.metrics.topic.auto.create.timeout.ms";
const PARTITIONS: &str = "cruise.control.metrics.topic.num.partitions";
const REPLICAS: &str = "cruise.control.metrics.topic.replication.factor";
const MIN_ISR: &str = "cruise.control.metrics.topic.min.insync.replicas";
const RETENTION: &str = "cruise.control.metrics.topic.retention.ms";
const INTERVAL: &str = "cruise.control.metrics.reporter.metrics.reporting.interval.ms";
const KUBERNETES: &str = "cruise.control.metrics.reporter.kubernetes.mode";

/// The keys that are not passed to the producer. The last two have no effect, because attempts never run out.
const KEYS: [&str; 11] = [
    TOPIC,
    CREATE,
    CREATE_TIMEOUT,
    PARTITIONS,
    REPLICAS,
    MIN_ISR,
    RETENTION,
    INTERVAL,
    KUBERNETES,
    "cruise.control.metrics.topic.auto.create.retries",
    "cruise.control.metrics.reporter.create.retries",
];

/// The settings of Cruise Control's metrics reporter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CruiseControlConfig {
    /// The topic that the metrics are produced to.
    pub topic: String,
    /// The topic's settings, if the reporter creates it.
    pub create: Option<MetricsTopic>,
    /// The time between two reports.
    pub interval: Duration,
    /// Whether CPU usage is relative to the container's exact CPU limit.
    pub kubernetes_mode: bool,
    /// The producer's settings. `bootstrap.servers` may be missing.
    pub producer: PluginClient,
}

/// The settings with which the reporter creates its topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MetricsTopic {
    /// The least number of partitions.
    pub partitions: i32,
    /// The replication factor.
    pub replication_factor: i16,
    /// `min.insync.replicas`, unless the cluster's default applies.
    pub min_isr: Option<i16>,
    /// `retention.ms`
    pub retention_ms: i64,
    /// The timeout of CreateTopics.
    pub timeout_ms: i32,
}

impl NodeConfig {
    /// Returns the settings of Cruise Control's metrics reporter, or `None` if `metric.reporters` does not list it or the
    /// node is not a broker.
    ///
    /// # Errors
    /// Every invalid value. [`Loaded::unserved`](crate::Loaded::unserved) has them too.
    pub fn cruise_control(&self) -> Result<Option<CruiseControlConfig>, Problems> {
        let Some(topic) = self.cruise_control_topic().filter(|_| self.roles.broker) else { return Ok(None) };
        let mut reader = Reader::new(&self.settings);
        reader.parsed(TOPIC, "a topic name", |name| is_topic_name(name).then_some(()));
        let interval_ms = reader.integer(INTERVAL, 1..=i32::MAX.into()).unwrap_or(60_000);
        let creates = reader.is_true(CREATE);
        let mut producer = reader.client(CLIENT_PREFIX, &KEYS);
        producer.set_default("client.id", "CruiseControlMetricsReporter");
        producer.set_default("compression.type", "gzip");
        producer.set_default("linger.ms", "1000");
        producer.set_default("batch.size", "800000");
        let config = CruiseControlConfig {
            topic: topic.to_owned(),
            create: metrics_topic(&mut reader).filter(|_| creates),
            interval: Duration::from_millis(interval_ms.unsigned_abs()),
            kubernetes_mode: reader.is_true(KUBERNETES),
            producer,
        };
        reader.finish(config)
    }

    /// Returns the topic of Cruise Control's metrics reporter, if `metric.reporters` lists it.
    #[must_use]
    pub fn cruise_control_topic(&self) -> Option<&str> {
        let is_listed = self.settings.raw(REPORTERS)?.split(',').any(|class| class.trim() == CLASS);
        is_listed.then(|| self.settings.raw(TOPIC).map_or("__CruiseControlMetrics", java_trim))
    }
}

pub(in crate::node) fn is_topic_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    (1..=249).contains(&name.len()) && name.bytes().all(is_allowed) && name != "." && name != ".."
}

/// Returns the topic's settings if they suffice to create it.
fn metrics_topic(reader: &mut Reader<'_>) -> Option<MetricsTopic> {
    let partitions = reader.integer(PARTITIONS, -1..=i32::MAX.into()).unwrap_or(-1) as i32;
    let [replication_factor, min_isr] =
        [REPLICAS, MIN_ISR].map(|key| reader.integer(key, -1..=i16::MAX.into()).unwrap_or(-1) as i16);
    let topic = MetricsTopic {
        partitions,
        replication_factor,
        min_isr: (min_isr > 0).then_some(min_isr),
        retention_ms: reader.integer(RETENTION, -1..=i64::MAX).unwrap_or(5 * 3_600_000),
        timeout_ms: reader.integer(CREATE_TIMEOUT, 0..=i32::MAX.into()).unwrap_or(10_000) as i32,
    };
    (partitions > 0 && replication_factor > 0 && min_isr <= replication_factor).then_some(topic)
}

pub(super) fn warnings(config: &NodeConfig) -> Vec<Problem> {
    let settings = &config.settings;
    let mut out = Vec::new();
    if config.cruise_control_topic().is_none() {
        out.extend(keys_under(settings, PREFIX).next().map(|key| {
            let message = format!("the keys {PREFIX}* have no effect, because the reporter is off");
            settings.problem(key, message).next(format!("add {CLASS} to {REPORTERS}"))
        }));
        return out;
    }
    for key in
        keys_under(settings, PREFIX).filter(|key| !key.starts_with(CLIENT_PREFIX) && !KEYS.contains(key))
    {
        let meant = nearest(key, KEYS.into_iter()).map(|meant| format!(": did you mean {meant}?"));
        out.push(settings.problem(key, format!("unknown key {key} is ignored{}", meant.unwrap_or_default())));
    }
    let mut reader = Reader::new(settings);
    // Cruise Control's own reporter also only warns, so such a broker has been starting.
    if reader.is_true(CREATE) && metrics_topic(&mut reader).is_none() {
        let message =
            format!("{CREATE} has no effect, because the topic's settings are incomplete or inconsistent");
        let next = format!("set {PARTITIONS} and {REPLICAS}, which must be at least {MIN_ISR}");
        out.push(settings.problem(CREATE, message).next(next));
    }
    out
}
