//! What the tools that read and write records share: a producer or a consumer for the cluster that was named, and the
//! end that a signal asks for.

use ottla_client::{
    Cluster, Consumer, ConsumerError, Producer, ProducerError, Properties, Role, ShareConsumer,
};

use crate::runtime::{self, Stop};

impl From<ProducerError> for Stop {
    fn from(error: ProducerError) -> Stop {
        match error {
            ProducerError::Cluster(error) => Stop::from(error),
            error => said(error.exception()),
        }
    }
}

impl From<ConsumerError> for Stop {
    fn from(error: ConsumerError) -> Stop {
        match error {
            ConsumerError::Cluster(error) => Stop::from(error),
            error => said(error.exception()),
        }
    }
}

fn said((class, message): (&'static str, String)) -> Stop {
    Stop::error(format!("{class}: {message}"))
}

/// Connects, and warns of keys that nobody knows.
pub async fn cluster(bootstrap: &str, properties: &Properties, role: Role) -> Result<Cluster, Stop> {
    let unknown = properties
        .check(role)
        .map_err(|error| Stop::error(format!("org.apache.kafka.common.config.ConfigException: {error}")))?;
    for unknown in unknown {
        runtime::warn(unknown);
    }
    Ok(Cluster::connect(bootstrap, properties).await?)
}

/// A producer for the cluster.
pub async fn producer(bootstrap: &str, properties: &Properties) -> Result<Producer, Stop> {
    let cluster = cluster(bootstrap, properties, Role::Producer).await?;
    Ok(Producer::new(cluster, properties).await?)
}

/// A consumer for the cluster.
pub async fn consumer(bootstrap: &str, properties: &Properties) -> Result<(Cluster, Consumer), Stop> {
    let cluster = cluster(bootstrap, properties, Role::Consumer).await?;
    let consumer = Consumer::new(cluster.clone(), properties)?;
    Ok((cluster, consumer))
}

/// A member-to-be of a share group.
pub async fn share_consumer(bootstrap: &str, properties: &Properties) -> Result<ShareConsumer, Stop> {
    let cluster = cluster(bootstrap, properties, Role::Consumer).await?;
    Ok(ShareConsumer::new(cluster, properties)?)
}

/// The exit code of a process that Ctrl-C ended.
pub const INTERRUPTED: u8 = 130;

/// The signals that end a tool in its own time: Ctrl-C and a plain `kill`.
pub struct Signals {
    interrupt: tokio::signal::unix::Signal,
    terminate: tokio::signal::unix::Signal,
}

impl Signals {
    /// From here on the two signals no longer end the process by themselves.
    pub fn listen() -> Result<Signals, Stop> {
        use tokio::signal::unix::{SignalKind, signal};
        Ok(Signals {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
        })
    }

    /// The next signal, as the exit code that a shell gives a process which it ended.
    pub async fn next(&mut self) -> u8 {
        tokio::select! {
            _ = self.interrupt.recv() => INTERRUPTED,
            _ = self.terminate.recv() => 143,
        }
    }
}

/// Subscribes to every topic whose whole name the pattern means, as Java's `Pattern` does.
pub fn subscribe_matching(consumer: &mut Consumer, pattern: &str) -> Result<(), Stop> {
    let regex = ottla_pattern::JavaPattern::new(pattern).map_err(|error| {
        Stop::error(format!("java.util.regex.PatternSyntaxException: {error}\n{pattern}"))
    })?;
    Ok(consumer.subscribe_matching(move |topic| regex.matches(topic) == Ok(true), true)?)
}
