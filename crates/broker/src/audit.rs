//! The node's audit log: takes events from every interface, and holds them for the [writer](crate::audit_writer).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use ottla_audit::{Encoded, Event, Journal, Origin};
use ottla_base::{AUDIT_TOPIC, uuid_text};
use ottla_config::NodeConfig;
use ottla_status::{Family, MetricSink, counter, gauge};
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};
use tracing::{info, warn};

use crate::lifecycle::clock::wall_ms;

/// The logger of the events that are not in the topic.
const LOGGER: &str = "ottla.audit";
/// The brokers put this in the leader epoch of their batches, a field that no producer lets its user set.
pub(crate) const BATCH_MARK: i32 = i32::from_be_bytes(*b"OAUD");
/// The most changes that are followed to their end even if their client disconnects.
const MAX_DETACHED: usize = 256;
/// How long a shutdown waits for the queued events.
const STOP_WAIT: Duration = Duration::from_secs(1);

/// The events of one node.
pub(crate) struct AuditLog {
    is_enabled: bool,
    journal: Mutex<Journal>,
    recorded: Notify,
    pub(crate) detached: Arc<Semaphore>,
    stored: AtomicU64,
    unstored: AtomicU64,
    /// Why the last attempt to store events failed.
    failure: Mutex<Option<String>>,
    /// The number of unstored events at the last success.
    unstored_before: AtomicU64,
}

impl AuditLog {
    pub(crate) fn new(config: &NodeConfig, cluster_id: &str) -> AuditLog {
        let run_id = uuid_text::encode(&uuid_text::random());
        AuditLog {
            is_enabled: config.settings().boolean("ottla.audit.enable"),
            journal: Mutex::new(Journal::new(Origin {
                cluster_id: cluster_id.to_owned(),
                node_id: config.node_id,
                run_id,
            })),
            recorded: Notify::new(),
            detached: Arc::new(Semaphore::new(MAX_DETACHED)),
            stored: AtomicU64::new(0),
            unstored: AtomicU64::new(0),
            failure: Mutex::default(),
            unstored_before: AtomicU64::new(0),
        }
    }

    #[inline]
    pub(crate) fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    /// Records an event. It never waits for the topic.
    pub(crate) fn record(&self, event: Event) {
        if !self.is_enabled {
            return;
        }
        // A change to the topic could erase its own event.
        let is_about_topic = event.change.resource == AUDIT_TOPIC && !event.is_routine;
        let copy = self.with_journal(|journal| {
            let json = journal.record(event, wall_ms());
            json.inspect(|_| self.recorded.notify_one()).filter(|_| is_about_topic).map(str::to_owned)
        });
        copy.inspect(|json| info!(target: LOGGER, "{AUDIT_TOPIC} was changed: {json}"));
    }

    /// Runs `work`, and logs the events that the journal has given up.
    fn with_journal<T>(&self, work: impl FnOnce(&mut Journal) -> T) -> T {
        let mut journal = self.journal.lock();
        let (result, unstored) = (work(&mut journal), journal.take_unstored());
        drop(journal);
        self.unstored.fetch_add(unstored.len() as u64, Ordering::Relaxed);
        unstored
            .iter()
            .for_each(|json| warn!(target: LOGGER, "audit event not stored in {AUDIT_TOPIC}: {json}"));
        result
    }

    /// Waits for events, and returns the oldest. They stay queued until [`AuditLog::note_stored`].
    pub(crate) async fn next_batch(&self) -> Vec<Encoded> {
        loop {
            let (batch, is_idle) = self.with_journal(|journal| {
                journal.tick(wall_ms());
                (journal.batch(), journal.is_idle())
            });
            if !batch.is_empty() {
                return batch;
            } else if is_idle {
                self.recorded.notified().await;
            } else {
                let _ = tokio::time::timeout(Duration::from_secs(1), self.recorded.notified()).await;
            }
        }
    }

    pub(crate) fn note_stored(&self, batch: &[Encoded]) {
        batch.last().inspect(|last| self.journal.lock().stored(last.sequence));
        self.stored.fetch_add(batch.len() as u64, Ordering::Relaxed);
        self.unstored_before.store(self.unstored.load(Ordering::Relaxed), Ordering::Relaxed);
        *self.failure.lock() = None;
    }

    pub(crate) fn note_failure(&self, why: String) {
        *self.failure.lock() = Some(why);
    }

    /// Blocks briefly while the writer stores the last events.
    pub(crate) fn flush(&self) {
        self.with_journal(|journal| journal.end_window(wall_ms()));
        self.recorded.notify_one();
        let start = Instant::now();
        while self.journal.lock().queued() > 0 && start.elapsed() < STOP_WAIT {
            std::thread::sleep(Duration::from_millis(2));
        }
    }

    /// Logs the remaining events. Call it once no request is served.
    pub(crate) fn close(&self) {
        self.with_journal(|journal| {
            journal.end_window(wall_ms());
            journal.give_up();
        });
    }

    /// Returns a warning from the first event that is given up until the topic accepts one again.
    pub(crate) fn notice(&self) -> Option<String> {
        let has_lost = self.unstored.load(Ordering::Relaxed) > self.unstored_before.load(Ordering::Relaxed);
        let why = self.failure.lock().clone().filter(|_| has_lost)?;
        Some(format!(
            "the last audit events are only in this node's log, because {AUDIT_TOPIC} did not accept them: {why}"
        ))
    }

    pub(crate) fn report(&self, sink: &mut MetricSink<'_>) {
        const STORED: Family = counter(
            "ottla_audit_events_stored_total",
            "Audit events that this node has stored in the topic.",
        );
        const UNSTORED: Family =
            counter("ottla_audit_events_unstored_total", "Audit events that went to the node's log instead.");
        const QUEUED: Family = gauge("ottla_audit_events_queued", "Audit events that wait to be stored.");
        if self.is_enabled {
            let queued = self.journal.lock().queued();
            sink(&STORED, &[], self.stored.load(Ordering::Relaxed) as f64);
            sink(&UNSTORED, &[], self.unstored.load(Ordering::Relaxed) as f64);
            sink(&QUEUED, &[], queued as f64);
        }
    }
}
