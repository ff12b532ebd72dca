//! Client creation and signal handling for the tools that produce and consume.

use ottla_cli::runtime::{self, Stop};
use ottla_client::{
    Cluster, Consumer, ConsumerError, Producer, Properties, Role, ShareConsumer, TopicPartition,
};

/// Connects to the cluster and warns about unknown configuration keys.
pub async fn cluster(bootstrap: &str, properties: &Properties, role: Role) -> Result<Cluster, Stop> {
    let unknown = properties
        .check(role)
        .map_err(|error| Stop::error(format!("org.apache.kafka.common.config.ConfigException: {error}")))?;
    for unknown in unknown {
        runtime::warn(unknown);
    }
    Ok(Cluster::connect(bootstrap, properties).await?)
}

/// Ends a tool whose timeout has expired. That is a success only if there were no more records, so it fails if the consumer was
/// still retrying a request, or could not read the `unavailable` partitions.
pub(crate) fn timed_out(cluster: &Cluster, unavailable: &[TopicPartition]) -> Result<(), Stop> {
    match cluster.retried_error() {
        Some(error) => Err(Stop::error(format!("    cause: {error}"))),
        None if unavailable.is_empty() => Ok(()),
        None => Err(Stop::error(format!(
            "    cause: the partitions {} could not be read\n    next: ottla health",
            runtime::java_list(unavailable)
        ))),
    }
}

/// Returns the end of a console consumer whose poll has failed. Kafka's tools print the same, but exit with 0.
pub(crate) fn poll_failed(error: &ConsumerError, logger: &str) -> Stop {
    let (class, message) = error.exception();
    runtime::log("ERROR", "Error processing message, terminating consumer process: ", logger);
    eprintln!("{class}: {message}");
    Stop::quiet(1)
}

/// Logs a failure to close a consumer, which has then not stored its progress.
pub(crate) fn close_failed(error: &ConsumerError, logger: &str) -> Stop {
    let (class, message) = error.exception();
    runtime::log("ERROR", &format!("Failed to close the consumer: {class}: {message}"), logger);
    Stop::quiet(1)
}

/// Connects and creates a producer.
pub async fn producer(bootstrap: &str, properties: &Properties) -> Result<Producer, Stop> {
    let cluster = cluster(bootstrap, properties, Role::Producer).await?;
    Ok(Producer::new(cluster, properties).await?)
}

/// Connects and creates a consumer.
pub async fn consumer(bootstrap: &str, properties: &Properties) -> Result<(Cluster, Consumer), Stop> {
    let cluster = cluster(bootstrap, properties, Role::Consumer).await?;
    let consumer = Consumer::new(cluster.clone(), properties)?;
    Ok((cluster, consumer))
}

/// Connects and creates a share consumer.
pub async fn share_consumer(bootstrap: &str, properties: &Properties) -> Result<ShareConsumer, Stop> {
    let cluster = cluster(bootstrap, properties, Role::Consumer).await?;
    Ok(ShareConsumer::new(cluster, properties)?)
}

/// The exit status after SIGINT.
pub(crate) const INTERRUPTED: u8 = 130;

/// Handlers for SIGINT and SIGTERM, so that a tool can shut down cleanly.
pub struct Signals {
    interrupt: tokio::signal::unix::Signal,
    terminate: tokio::signal::unix::Signal,
}

impl Signals {
    /// Installs the handlers. The two signals then no longer terminate the process.
    pub fn listen() -> Result<Signals, Stop> {
        use tokio::signal::unix::{SignalKind, signal};
        Ok(Signals {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
        })
    }

    /// Waits for a signal and returns the conventional exit status for it (130 or 143).
    pub async fn next(&mut self) -> u8 {
        tokio::select! {
            _ = self.interrupt.recv() => INTERRUPTED,
            _ = self.terminate.recv() => 143,
        }
    }
}

/// Subscribes to all non-internal topics whose whole name matches a Java regular expression.
pub fn subscribe_matching(consumer: &mut Consumer, pattern: &str) -> Result<(), Stop> {
    let regex = ottla_pattern::JavaPattern::new(pattern).map_err(|error| {
        Stop::error(format!("java.util.regex.PatternSyntaxException: {error}\n{pattern}"))
    })?;
    Ok(consumer.subscribe_matching(move |topic| regex.matches(topic) == Ok(true), true)?)
}
