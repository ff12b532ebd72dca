//! Reads a running cluster for a backup or a mirror: its batches, its topics, and consistent points.
//!
//! The source may be Ottla or Apache Kafka 3.3 and later. Nothing is written to it.
//!
//! | Module | Job |
//! |---|---|
//! | `state` | what is known of each partition, and the [`Tracker`](ottla_import::Tracker); the tasks share it |
//! | `events` | the bounded queue in front of [`Capture::next`] |
//! | `watcher` | the task that reads the source's metadata and settings |
//! | `fetcher`, `session` | the tasks that fetch, two for each broker, and their fetch sessions |
//! | `surveyor`, `readings`, `groups` | the task that reads the end offsets for points |

mod events;
mod fetcher;
mod filter;
mod groups;
mod readings;
mod session;
mod shared;
mod shares;
mod state;
mod surveyor;
mod watcher;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::{Cluster, TaskSet};
use ottla_import::tracker::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use ottla_import::{PartitionId, Point, Position};

use crate::schemas::DEFAULT_TOPIC;
use crate::{Error, Result};
pub use filter::TopicFilter;
pub use ottla_import::SourceTopic;
use shared::Shared;
use state::State;
pub(crate) use watcher::{RETENTION_KEYS, copied_settings};

/// The settings of a [`Capture`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct CaptureOptions {
    /// The topics to read.
    pub topics: TopicFilter,
    /// The time between points.
    pub point_interval: Duration,
    /// The least time between a broker's fetches after a small response. A longer one saves CPU time on both sides, and delays
    /// records by up to that much.
    pub fetch_interval: Duration,
    /// The throttle for the topics' batches.
    pub bytes_per_second: Option<u64>,
    /// The `next_producer_id` of the last point of an earlier run.
    pub next_producer_id: i64,
    /// Whether a point must have all that `schemas_topic` had when the ends of the other topics were read, and so the schemas of
    /// its records. A point then needs a few round trips without a write to that topic.
    pub awaits_schemas: bool,
    /// The topic of the source's schema registry.
    pub schemas_topic: String,
    /// The topics of the last point of an earlier run. The points go on without any other topic until its copy has caught up.
    /// With `None`, the first point waits for every topic that can be read.
    pub established: Option<BTreeSet<String>>,
    /// Whether points have their [undecided transactions](ottla_import::PartitionPoint::undecided).
    pub lists_undecided: bool,
}

impl CaptureOptions {
    /// Creates the settings for one point a second, without a throttle.
    pub fn new(topics: TopicFilter) -> CaptureOptions {
        CaptureOptions {
            topics,
            point_interval: Duration::from_secs(1),
            fetch_interval: Duration::from_millis(5),
            bytes_per_second: None,
            next_producer_id: 0,
            awaits_schemas: false,
            schemas_topic: DEFAULT_TOPIC.to_owned(),
            established: None,
            lists_undecided: false,
        }
    }
}

/// Explains what points lack if the coordinators' topics cannot be read. `why` is from [`Capture::hidden_coordinators`].
pub fn without_coordinators(why: &str) -> String {
    format!(
        "{why}; points have only the topics and groups that the principal may describe, and need a moment without open transactions. \
         For all groups, {OFFSETS_TOPIC} and {TRANSACTIONS_TOPIC} must be online, and the principal needs READ on them"
    )
}

/// Where an earlier copy of a partition ends.
// Exhaustive: these two decide whether the copy can be continued.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Resume {
    /// Its end. The epoch is compared with the source's log.
    pub position: Position,
    /// The time of the last point that has the partition, or else the time at which the copy began.
    pub current_at_ms: i64,
}

/// What a [`Capture`] has read.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum CaptureEvent {
    /// All selected topics: the first event, and again after every change of a topic, its partitions or its settings. A topic
    /// that is absent or has a new ID is no longer read. A new partition is read only after [`Capture::seek`].
    Topics(BTreeMap<String, SourceTopic>),
    /// Whole, committed batches with verified checksums, unchanged.
    Batches {
        /// Their partition.
        partition: PartitionId,
        /// Where the partition's previous event ended, or its seek position, or 0. The first batch may begin before or after it.
        from: i64,
        /// The batches.
        batches: Bytes,
        /// Their end.
        end: Position,
    },
    /// The source's log starts at `to`, so reading continues there.
    Skipped {
        /// The partition.
        partition: PartitionId,
        /// As in `Batches`.
        from: i64,
        /// The log start offset.
        to: i64,
        /// True if retention or DeleteRecords has overtaken the copy. False if the copy only begins here.
        is_gap: bool,
    },
    /// The source no longer has the copy's last records, as after an unclean election. The partition waits for a seek.
    Diverged {
        /// The partition.
        partition: PartitionId,
        /// The source's highest leader epoch up to the copy's last one, and its end. The logs agree at most up to there.
        source: Position,
    },
    /// The copy of a compacted partition has lagged for longer than `delete.retention.ms`, and may have missed tombstones or
    /// markers. The partition waits for a seek, which should begin a new copy.
    Stale(PartitionId),
    /// A point of the topics of the last `Topics` event, apart from ignored ones and those that it
    /// [leaves out](Point::left_out). Earlier events had all of its batches.
    Point(Point),
}

/// Follows a source. It stops when it is dropped.
///
/// It fetches at most 32 MiB ahead of [`Capture::next`]. A broker always returns one whole batch, so larger batches than a
/// broker's share of that amount exceed it.
pub struct Capture {
    shared: Arc<Shared>,
    shares: shares::Shares,
    tasks: TaskSet<()>,
}

impl fmt::Debug for Capture {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Capture").finish_non_exhaustive()
    }
}

impl Capture {
    /// Starts to follow the cluster, on the current runtime. A current-thread runtime is enough.
    pub fn start(cluster: &Cluster, options: CaptureOptions) -> Capture {
        let shared = Arc::new(Shared::new(cluster, State::new(&options)));
        let mut tasks = TaskSet::default();
        tasks.spawn(watcher::run(shared.clone(), options.topics));
        tasks.spawn(fetcher::run_all(shared.clone(), options.fetch_interval));
        let schemas_topic = options.awaits_schemas.then_some(options.schemas_topic);
        let shares = shares::Shares::default();
        tasks.spawn(shares.clone().poll(crate::Admin::new(cluster)));
        tasks.spawn(surveyor::run(shared.clone(), shares.clone(), options.point_interval, schemas_topic));
        Capture { shared, shares, tasks }
    }

    /// Returns the next event. It is cancel safe. Failures are retried for ever and show in [`Capture::obstacle`], apart from
    /// those that need the operator, such as a denied authorization. These are returned every few seconds while they last. A
    /// failure of only some topics is no error: the points leave them out.
    pub async fn next(&mut self) -> Result<CaptureEvent> {
        // The fetchers must run while the caller drains a long queue.
        tokio::task::coop::consume_budget().await;
        let mut event = tokio::select! {
            biased;
            event = self.shared.take(|state| state.events.pop()) => event,
            ended = self.tasks.join_next() => match ended {
                Some(Err(error)) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                _ => Err(Error::failed("failed to read the source: the runtime has shut down".to_owned())),
            },
        };
        self.shared.wake();
        if let Ok(CaptureEvent::Point(point)) = &mut event {
            self.shares.add_to(point);
        }
        event
    }

    /// Reads a partition after an earlier copy, or from its log start offset. No later event has anything that was read for it
    /// before this call. It applies to the topics of the last `Topics` event, and does nothing for another partition.
    pub fn seek(&mut self, partition: &PartitionId, resume: Option<Resume>) {
        self.shared.update(|state| state.seek(partition, resume));
    }

    /// Stops reading a topic, and leaves it out of the points, until one of its partitions gets a seek.
    pub fn ignore(&mut self, topic: &str) {
        self.shared.update(|state| state.ignore(topic));
    }

    /// Changes the throttle.
    pub fn set_throttle(&mut self, bytes_per_second: Option<u64>) {
        self.shared.update(|state| state.set_throttle(bytes_per_second));
    }

    /// Returns the partition's latest known high watermark at the source.
    pub fn source_end(&self, partition: &PartitionId) -> Option<i64> {
        self.shared.read(|state| state.source_end(partition))
    }

    /// Returns why there is no new point, if the last attempt has failed. It has no secrets.
    pub fn obstacle(&self) -> Option<String> {
        self.shared.read(State::obstacle)
    }

    /// Returns the topics that the next points go on without, each with the reason.
    pub fn left_out(&self) -> BTreeMap<String, String> {
        self.shared.read(State::left_out)
    }

    /// Returns why the coordinators' topics cannot be read. Points then have only the groups that the principal may describe.
    pub fn hidden_coordinators(&self) -> Option<String> {
        self.shared.read(State::hidden)
    }
}
