//! Hosts this node's KRaft controller and metadata quorum.
//!
//! ```text
//! handler -> submit -> controller (decides, proposes) -> quorum (appends, commits) -> controller (responds)
//!                                                                                 \-> publisher (image, partitions, snapshots)
//! ```
//!
//! Three threads run the parts of `ottla-controller`:
//!
//! * The quorum thread runs Raft.
//! * The controller thread handles one request at a time, on an image that includes uncommitted records.
//! * The publisher thread turns committed records into the image that clients see.
//!
//! A response is sent once its records are committed and in the local image, so that a client that creates a
//! topic through
//! this node can then find it here.

pub(crate) mod alter_partition;
mod assignments;
mod auto_create;
mod broker_lifecycle;
pub(crate) mod broker_liveness;
mod catch_up;
mod channel;
mod controlled_shutdown;
mod controller_thread;
mod envelope;
pub(crate) mod expired_tokens;
mod forward;
mod heartbeats;
mod internal_topics;
mod lead;
mod leader_search;
pub(crate) mod log_ends;
mod machine_name;
mod metrics;
mod min_isr;
pub(crate) mod producer_ids;
mod publisher;
mod reachability;
pub(crate) mod recorded_deletions;
mod request;
mod rivals;
pub(crate) mod silent_brokers;
pub(crate) mod stalled_disks;
mod start;
#[cfg(feature = "schema-registry")]
mod state_topics;
#[cfg(test)]
mod tests;
mod transport;
mod versions;
mod voter_progress;
mod voters_check;
mod waiting;

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender};
use ottla_config::Listener;
use ottla_controller::{NotCommitted, QuorumEvent};
use ottla_metadata::Decision;
use ottla_metadata::random::Seeded;
use ottla_protocol::ErrorCode;
use ottla_quorum::{Driver, Handle};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tracing::{error, warn};

pub(crate) use assignments::assign_directory;
pub(crate) use channel::Channel;
pub(crate) use envelope::Client;
pub(crate) use internal_topics::InternalTopics;
pub(crate) use request::{ControllerRequest, Origin};
pub(crate) use start::QuorumStartup;
pub(crate) use voter_progress::VoterProgress;
pub(crate) use waiting::led_by;

use crate::partition::ReplicaManager;
use controller_thread::{Event, Job};
use lead::LeadershipWatch;
use metrics::ControllerMetrics;
use publisher::{ImagePublisher, PublishedOffset};

/// The time that a stopping quorum leader gets to transfer leadership.
const STOP_MS: i64 = 5_000;
/// How long a response waits for the local image after its records are committed.
const PUBLISH_TIMEOUT_MS: u64 = 10_000;
/// The minimum request timeout, because a commit needs an fsync.
const MIN_TIMEOUT_MS: i32 = 1_000;
/// The timeout of this node's own requests to the controller.
const OWN_TIMEOUT: Duration = Duration::from_secs(30);

/// The context in which the controller handles one request.
pub(crate) struct ControllerContext<'a> {
    pub(crate) controller: &'a mut ottla_metadata::Controller,
    /// The source of randomness for ids and replica placement.
    pub(crate) random: &'a mut Seeded,
    /// The offset at which the resulting records will be appended.
    pub(crate) next_offset: i64,
    /// The controller's monotonic time in milliseconds.
    pub(crate) now_ms: i64,
    /// The epoch that this node leads.
    pub(crate) epoch: i32,
    pub(crate) quorum: &'a Handle,
}

/// The reason why the controller did not handle a request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Unavailable {
    /// This node is not the leader, or lost leadership before the records were committed.
    #[error("No controller appears to be active.")]
    NotController,
    /// The request was not handled and committed in time.
    #[error("The request timed out.")]
    TimedOut,
    /// The resulting records do not fit into one batch.
    #[error("The server experienced an unexpected error when processing the request.")]
    TooLarge,
    /// The node is stopping.
    #[error("The controller is shutting down.")]
    Stopped,
    /// No controller has responded for a long time. The message says which are unreachable and since when.
    #[error("{0}")]
    NoController(Arc<str>),
    /// The active controller runs a release without this request, or without this version of it.
    #[error("{0}")]
    Unsupported(Arc<str>),
    /// The request cannot be encoded, or its response cannot be decoded.
    #[error("{0}")]
    Codec(Arc<str>),
}

impl From<NotCommitted> for Unavailable {
    fn from(why: NotCommitted) -> Unavailable {
        match why {
            NotCommitted::NotController => Unavailable::NotController,
            NotCommitted::TooLarge => Unavailable::TooLarge,
            NotCommitted::Stopped => Unavailable::Stopped,
        }
    }
}

impl Unavailable {
    /// Returns the error code for clients. A stopping node returns `NOT_CONTROLLER`, so that the client finds
    /// another.
    pub(crate) fn code(&self) -> ErrorCode {
        match self {
            Unavailable::NotController | Unavailable::Stopped => ErrorCode::NotController,
            // After NOT_CONTROLLER, Kafka's clients retry until they time out and then report no reason.
            Unavailable::TimedOut | Unavailable::NoController(_) => ErrorCode::RequestTimedOut,
            Unavailable::TooLarge | Unavailable::Codec(_) => ErrorCode::UnknownServerError,
            Unavailable::Unsupported(_) => ErrorCode::UnsupportedVersion,
        }
    }

    /// Returns whether the request is at fault, so that sending it to the same controller again would not help.
    fn is_incompatible(&self) -> bool {
        matches!(self, Unavailable::Unsupported(_) | Unavailable::Codec(_))
    }
}

/// A response, and the metadata offset at which it is valid.
type Committed<R> = Result<(R, i64), Unavailable>;

/// The controller and the quorum of this node.
pub(crate) struct ControllerHost {
    events: Sender<Event>,
    channel: Channel,
    quorum: Handle,
    lead: LeadershipWatch,
    shown: PublishedOffset,
    /// The state of the connections to the other controllers.
    peers: transport::PeerStates,
    metrics: Arc<ControllerMetrics>,
    heartbeats: heartbeats::Heartbeats,
    heartbeat_connections: broker_liveness::HeartbeatConnections,
    contacted_brokers: broker_liveness::ContactedBrokers,
    /// Wakes the task that reports log ends.
    log_end_awaited: tokio::sync::Notify,
    /// The advertised listeners of this node's controller.
    controllers: Vec<Listener>,
    /// The broker state for registration and heartbeats.
    replicas: Arc<ReplicaManager>,
    /// The image publisher, until its thread starts.
    publisher: Mutex<Option<(ImagePublisher, Receiver<QuorumEvent>)>>,
    threads: Mutex<Option<Threads>>,
}

struct Threads {
    quorum: Driver,
    sender: JoinHandle<()>,
    controller: JoinHandle<()>,
    publisher: Option<JoinHandle<()>>,
    channel: channel::ChannelThread,
}

impl std::fmt::Debug for ControllerHost {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ControllerHost").field("channel", &self.channel).finish_non_exhaustive()
    }
}

impl ControllerHost {
    /// Runs `decide` on the controller thread. `done` is called there once the records are committed, or
    /// dropped if the controller has stopped.
    fn submit<R: Send + 'static>(
        &self,
        decide: impl FnOnce(&mut ControllerContext<'_>) -> Decision<R> + Send + 'static,
        done: impl FnOnce(Committed<R>) + Send + 'static,
    ) {
        let job: Job = Box::new(move |thread| thread.decide(decide, done));
        // A stopped controller drops the job and `done` with it, which the waiter observes.
        let _ = self.events.send(Event::job(job));
    }

    /// Runs `decide`, commits its records and waits until they are in the local image. `timeout_ms` comes
    /// from the request.
    pub(crate) async fn execute<R: Send + 'static>(
        &self,
        timeout_ms: i32,
        decide: impl FnOnce(&mut ControllerContext<'_>) -> Decision<R> + Send + 'static,
    ) -> Result<R, Unavailable> {
        let (reply, offset) = self.committed(timeout_ms, decide).await?;
        self.until_published(offset).await;
        Ok(reply)
    }

    async fn until_published(&self, offset: i64) {
        let mut changes = self.replicas.image_changes();
        let shown = changes.wait_for(|at| *at >= offset);
        if tokio::time::timeout(Duration::from_millis(PUBLISH_TIMEOUT_MS), shown).await.is_err() {
            warn!(
                "metadata offset {offset} is committed, but not applied on this node after {PUBLISH_TIMEOUT_MS} ms"
            );
        }
    }

    /// As [`ControllerHost::execute`], without waiting for the image.
    pub(crate) async fn committed<R: Send + 'static>(
        &self,
        timeout_ms: i32,
        decide: impl FnOnce(&mut ControllerContext<'_>) -> Decision<R> + Send + 'static,
    ) -> Committed<R> {
        let (sender, receiver) = oneshot::channel();
        // The requester may be gone.
        self.submit(decide, move |result| _ = sender.send(result));
        let timeout = Duration::from_millis(timeout_ms.max(MIN_TIMEOUT_MS) as u64);
        match tokio::time::timeout(timeout, receiver).await {
            Ok(result) => result.unwrap_or(Err(Unavailable::Stopped)),
            Err(_) => Err(Unavailable::TimedOut),
        }
    }

    /// Sends `request` to the active controller, retrying until `timeout` (see [`Channel::request`]).
    ///
    /// # Errors
    /// [`Unavailable`] if no active controller responds in time.
    pub(crate) fn send_to_controller<R: ControllerRequest>(
        &self,
        request: R,
        timeout: Duration,
    ) -> impl Future<Output = Result<R::Response, Unavailable>> + Send + 'static {
        self.channel.request(request, timeout)
    }

    /// Returns the channel to the active controller.
    pub(crate) fn channel(&self) -> &Channel {
        &self.channel
    }

    /// Returns the Raft handle, for quorum requests.
    pub(crate) fn quorum(&self) -> &Handle {
        &self.quorum
    }

    pub(crate) fn metrics(&self) -> &ControllerMetrics {
        &self.metrics
    }

    /// The level of `kraft.version`.
    pub(crate) fn kraft_version(&self) -> i16 {
        self.quorum.status().kraft_version
    }

    /// Whether this node is the active controller.
    pub(crate) fn is_active(&self) -> bool {
        self.lead.is_active()
    }

    /// The leader of the quorum, as far as this node knows.
    pub(crate) fn leader(&self) -> Option<i32> {
        self.quorum.status().leader
    }

    /// The id of this broker.
    pub(crate) fn broker_id(&self) -> i32 {
        self.replicas.node_id()
    }

    /// The epoch of this broker's registration; -1 before it is registered.
    pub(crate) fn broker_epoch(&self) -> i64 {
        self.replicas.lifecycle().broker_epoch()
    }

    /// Blocks the controller and quorum threads for as long as the node is paused.
    pub(crate) fn block_while_paused(&self) {
        let pause = self.replicas.lifecycle().pause();
        let (controller, quorum) = (pause.thread(), pause.thread());
        let _ = self.events.send(Event::job(Box::new(move |_| controller.block_while_paused())));
        self.quorum.hold(move || quorum.block_while_paused());
    }

    /// Stops the quorum and joins the threads. Committed records are on disk; uncommitted requests fail.
    pub(crate) fn stop(&self) {
        self.end(Self::stop_quorum);
    }

    /// Stops the quorum and the threads without resigning, as in a crash.
    pub(crate) fn abandon(&self) {
        // An error only means that the quorum has already stopped.
        self.end(|host| _ = host.quorum.shutdown(0));
    }

    fn end(&self, stop_quorum: impl FnOnce(&Self)) {
        let Some(threads) = self.threads.lock().take() else { return };
        stop_quorum(self);
        if let Err(error) = threads.quorum.join() {
            error!("the metadata quorum did not stop cleanly: {error}");
        }
        let _ = self.events.send(Event::Stop);
        let sender = threads.sender.join();
        let channel = threads.channel.stop();
        let controller = threads.controller.join();
        let publisher = threads.publisher.map_or(Ok(()), JoinHandle::join);
        for (name, ended) in [
            ("quorum's sender", sender),
            ("controller", controller),
            ("metadata", publisher),
            ("controller channel", channel),
        ] {
            if ended.is_err() {
                error!("the {name} thread had panicked");
            }
        }
    }
}
