//! The producer. It batches records by partition and sends them to the partition leaders. It is idempotent by
//! default, so retries do not create duplicates (KIP-98, KIP-679).
//!
//! Each record is copied once, into its batch, with no allocation per record. One sender task drains the
//! batches, and one task per node writes the requests in order.

mod batch;
mod collect;
mod error;
mod lane;
mod partitioner;
mod sender;
mod settings;
mod state;
mod transaction;

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_records::Header;
use ottla_records::clock::now_ms;
use parking_lot::Mutex;
use tokio::sync::Notify;

pub use batch::{Delivered, Sent};
pub use error::ProducerError;
pub use partitioner::of_key as partition_for_key;

use crate::Cluster;
use crate::properties::Properties;
use batch::BatchResult;
use settings::Settings;
use state::{AppendResult, State};

/// A record to send, like Kafka's `ProducerRecord`. It borrows its data, which [`Producer::send`] copies.
#[derive(Debug, Clone, Copy, Default)]
pub struct ToSend<'a> {
    /// The topic.
    pub topic: &'a str,
    /// The partition. With `None` it is chosen by the key's hash, or by the sticky partitioner if there is no
    /// key.
    pub partition: Option<i32>,
    /// Milliseconds since the epoch; `None`: now.
    pub timestamp: Option<i64>,
    /// The key.
    pub key: Option<&'a [u8]>,
    /// The value; `None` is a tombstone on a compacted topic.
    pub value: Option<&'a [u8]>,
    /// Headers.
    pub headers: &'a [Header<'a>],
}

/// Cumulative producer statistics.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ProducerStats {
    /// Records accepted by `send`.
    pub records: u64,
    /// Records that were acknowledged.
    pub delivered: u64,
    /// Records that failed.
    pub errors: u64,
    /// Batches that were acknowledged.
    pub batches: u64,
    /// The size of the acknowledged batches, after compression.
    pub bytes: u64,
    /// Requests that completed or failed.
    pub requests: u64,
    /// Batches that were sent again.
    pub retries: u64,
}

/// A Kafka producer, like the Java `KafkaProducer`.
///
/// Create it inside a Tokio runtime; a background task sends the batches. Clones share the producer and may
/// send concurrently.
///
/// # Delivery
/// [`send`](Producer::send) only buffers a record. Await the returned [`Sent`] to learn whether it was
/// acknowledged according to `acks` (default `all`). Retriable errors are retried until
/// `delivery.timeout.ms`. With idempotence, retries neither duplicate nor reorder the records of a partition.
///
/// # Shutdown
/// Call [`flush`](Producer::flush) or [`close`](Producer::close) before the program exits. After the last
/// clone is dropped, buffered records are still sent, but only while the runtime is running.
///
/// # Transactions
/// Set `transactional.id` and call [`init_transactions`](Producer::init_transactions) once. Then enclose the
/// sends in [`begin_transaction`](Producer::begin_transaction) and
/// [`commit_transaction`](Producer::commit_transaction) or
/// [`abort_transaction`](Producer::abort_transaction).
#[derive(Clone)]
pub struct Producer(Arc<Handle>);

struct Handle(Arc<Shared>);

struct Shared {
    cluster: Cluster,
    settings: Settings,
    state: Mutex<State>,
    refresh: Mutex<Refresh>,
    wake: Notify,
    memory_freed: Notify,
}

struct Refresh {
    running: bool,
    last: Instant,
}

impl fmt::Debug for Producer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Producer").field("stats", &self.stats()).finish_non_exhaustive()
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.0.state.lock().closed = true;
        self.0.wake.notify_one();
    }
}

impl Producer {
    /// Creates a producer, using the configuration keys and defaults of the Java producer. Connection and
    /// security settings come from `cluster`.
    ///
    /// # Errors
    /// [`ProducerError::Properties`] for invalid or conflicting values.
    pub async fn new(cluster: Cluster, properties: &Properties) -> Result<Producer, ProducerError> {
        let shared = Arc::new(Shared {
            cluster,
            settings: Settings::new(properties)?,
            state: Mutex::new(State::new()),
            refresh: Mutex::new(Refresh { running: false, last: Instant::now() }),
            wake: Notify::new(),
            memory_freed: Notify::new(),
        });
        tokio::spawn(sender::run(shared.clone()));
        Ok(Producer(Arc::new(Handle(shared))))
    }

    /// Appends a record to its partition's batch. Waits only for topic metadata and for buffer memory, each
    /// for up to `max.block.ms`. Yields to the runtime whenever a batch fills up.
    ///
    /// # Errors
    /// [`ProducerError`] if the record cannot be buffered. Delivery errors are reported by [`Sent`].
    pub async fn send(&self, record: &ToSend<'_>) -> Result<Sent, ProducerError> {
        loop {
            match self.take(record) {
                AppendResult::Yes { sent, ended, .. } => {
                    if ended {
                        tokio::task::yield_now().await;
                    }
                    return Ok(sent);
                }
                AppendResult::No(error) => return Err(error),
                AppendResult::UnknownTopic => {
                    self.shared().find_topic(record.topic, record.partition).await?
                }
                AppendResult::NoMemory(wanted) => self.wait_for_memory(wanted).await?,
            }
        }
    }

    /// Like [`Producer::send`], but returns `None` instead of waiting. A caller that loops must yield
    /// regularly, so that the sender task can run.
    pub fn try_send(&self, record: &ToSend<'_>) -> Option<Result<Sent, ProducerError>> {
        match self.take(record) {
            AppendResult::Yes { sent, .. } => Some(Ok(sent)),
            AppendResult::No(error) => Some(Err(error)),
            AppendResult::UnknownTopic | AppendResult::NoMemory(_) => None,
        }
    }

    fn take(&self, record: &ToSend<'_>) -> AppendResult {
        let now_ms = if record.timestamp.is_some() { 0 } else { now_ms() };
        let shared = self.shared();
        let taken = shared.state.lock().take(&shared.settings, record, Instant::now(), now_ms);
        if let AppendResult::Yes { wake: true, .. } = &taken {
            shared.wake.notify_one();
        }
        taken
    }

    /// Waits until `wanted` bytes of `buffer.memory` are free.
    async fn wait_for_memory(&self, wanted: usize) -> Result<(), ProducerError> {
        let (shared, settings) = (self.shared(), &self.shared().settings);
        let until = tokio::time::Instant::now() + settings.max_block;
        let _flush_guard = FlushGuard::new(shared);
        loop {
            let memory_freed = shared.memory_freed.notified();
            let used = shared.state.lock().memory_used;
            if used + wanted <= settings.memory || used == 0 {
                return Ok(());
            }
            if tokio::time::timeout_at(until, memory_freed).await.is_err() {
                let free = settings.memory.saturating_sub(shared.state.lock().memory_used);
                let (total, after) = (settings.memory, settings.max_block);
                return Err(ProducerError::NoMemory { wanted, total, free, after });
            }
        }
    }

    /// Sends the buffered records without lingering, and waits until each has been acknowledged or has
    /// failed. Errors are reported only by [`Sent`].
    pub async fn flush(&self) {
        let shared = self.shared();
        let waiting: Vec<Arc<BatchResult>> = {
            let state = shared.state.lock();
            let partitions = state.topics.iter().flat_map(|topic| &topic.partitions);
            let batches = partitions.flat_map(|partition| {
                let queued = partition.queue.iter().map(|batch| batch.done.clone());
                partition.in_flight.iter().map(|(_, done)| done.clone()).chain(queued)
            });
            batches.collect()
        };
        let _flush_guard = FlushGuard::new(shared);
        for done in waiting {
            std::future::poll_fn(|context| done.poll_ended(context)).await;
        }
    }

    /// Stops accepting records on all clones and flushes for up to `within`. Records still pending then fail
    /// with [`ProducerError::Closed`].
    pub async fn close(self, within: Duration) {
        let shared = self.shared().clone();
        shared.state.lock().closed = true;
        if tokio::time::timeout(within, self.flush()).await.is_err() {
            shared.fail_waiting(&ProducerError::Closed);
            let mut state = shared.state.lock();
            for partition in state.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
                for (number, done) in &partition.in_flight {
                    done.end(*number, Err(ProducerError::Closed));
                }
            }
        }
    }

    /// Returns a topic's partition count, waiting up to `max.block.ms` for its metadata.
    ///
    /// # Errors
    /// [`ProducerError`] if the topic remains unknown.
    pub async fn partitions_of(&self, topic: &str) -> Result<i32, ProducerError> {
        loop {
            let known = self.shared().state.lock().topic(topic).map(|topic| topic.partitions.len());
            match known {
                Some(count) => return Ok(count as i32),
                None => self.shared().find_topic(topic, None).await?,
            }
        }
    }

    /// Returns the cumulative statistics.
    pub fn stats(&self) -> ProducerStats {
        self.shared().state.lock().stats
    }

    fn shared(&self) -> &Arc<Shared> {
        &self.0.0
    }
}

/// A guard that disables `linger.ms` while it exists.
struct FlushGuard<'a>(&'a Shared);

impl FlushGuard<'_> {
    fn new(shared: &Shared) -> FlushGuard<'_> {
        shared.state.lock().flushes_in_progress += 1;
        shared.wake.notify_one();
        FlushGuard(shared)
    }
}

impl Drop for FlushGuard<'_> {
    fn drop(&mut self) {
        self.0.state.lock().flushes_in_progress -= 1;
    }
}
