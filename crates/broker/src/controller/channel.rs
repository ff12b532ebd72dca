//! The channel to the active controller (Kafka's `NodeToControllerChannelManager`). Requests go to the local
//! controller while it is active, and otherwise over the leader's controller listener.
//!
//! A request is retried until the caller's timeout: after `NOT_CONTROLLER`, after a broken connection and while the
//! quorum has no leader. A leader change triggers an immediate retry, also one that only [`super::leader_search`] has
//! found. The connections run on a dedicated thread, so callers need no runtime.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::Sender;
use ottla_client::{Backoff, CallError, Connection, Options, Peer, PeerEvent, Peers, Security, SocketProbe};
use ottla_protocol::wire::Request;
use ottla_protocol::{ApiKey, ErrorCode};
use ottla_quorum::{Handle, Status};
use ottla_raft::HostPort;
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;
use tracing::{debug, info};

use super::controller_thread::{Event, Job};
use super::lead::{Leadership, LeadershipWatch};
use super::reachability::VoterReachability;
use super::request::{ControllerRequest, Origin};
use super::transport::PeerStates;
use super::versions::{ControllerApis, incompatibility};
use super::{Committed, ControllerContext, Unavailable};
use crate::metadata::cache::MetadataCache;

/// The bounds of the retry backoff (`retry.backoff.ms` and `retry.backoff.max.ms` in Kafka).
const MIN_BACKOFF: Duration = Duration::from_millis(20);
const MAX_BACKOFF: Duration = Duration::from_millis(500);
/// After this long without a response from any controller, client requests fail fast. It is long enough for
/// an election, or for the restart of a single controller.
const NO_CONTROLLER_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs once the version is negotiated. It returns the request to send instead, if any, or why none can be sent.
pub(super) type Fit<'a, R> = &'a (dyn Fn(i16) -> Result<Option<R>, Unavailable> + Sync);

/// Sends requests to the active controller. Clones share the connections.
#[derive(Clone)]
pub(crate) struct Channel(Arc<Shared>);

struct Shared {
    events: Sender<Event>,
    quorum: Handle,
    lead: LeadershipWatch,
    peers: Peers,
    /// Changes whenever a connection breaks.
    breaks: watch::Sender<()>,
    /// The connection of the last successful heartbeat; `None` if that went to this node's own controller.
    heartbeat_socket: Mutex<Option<SocketProbe>>,
    /// The timeout of one attempt (`controller.socket.timeout.ms`).
    request_timeout: Duration,
    runtime: tokio::runtime::Handle,
    /// The controller listener's name.
    listener: String,
    own_id: i32,
    metadata: Arc<MetadataCache>,
    /// The state of the Raft connections to the controllers.
    states: PeerStates,
    /// The time of the first failed attempt since the last response.
    failing_since: Mutex<Option<Instant>>,
    apis: ControllerApis,
}

/// The thread that runs a channel's connections.
#[derive(Debug)]
pub(super) struct ChannelThread {
    stop: oneshot::Sender<()>,
    join: std::thread::JoinHandle<()>,
}

impl ChannelThread {
    /// Closes the connections. Pending requests fail with [`Unavailable::Stopped`].
    pub(super) fn stop(self) -> std::thread::Result<()> {
        let _ = self.stop.send(());
        self.join.join()
    }
}

impl std::fmt::Debug for Channel {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Channel").field("peers", &self.0.peers).finish_non_exhaustive()
    }
}

impl Channel {
    /// Starts the channel's thread. `listener` is the controller listener's name.
    pub(super) fn start(
        events: Sender<Event>,
        quorum: Handle,
        lead: LeadershipWatch,
        (own_id, listener): (i32, String),
        metadata: Arc<MetadataCache>,
        states: PeerStates,
        (options, security): (Options, Security),
    ) -> std::io::Result<(Channel, ChannelThread)> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel::<()>();
        let join = std::thread::Builder::new().name("controller-channel".into()).spawn(move || {
            // A dropped sender also means stop.
            let _ = runtime.block_on(stopped);
            runtime.shutdown_background();
        })?;
        let request_timeout = options.request_timeout;
        let logger = ConnectionLogger { own_id, last: Mutex::default() };
        let way = (options, security.probed());
        let breaks = watch::Sender::new(());
        let broken = breaks.clone();
        let on_event = move |peer: &Peer, event: &PeerEvent| {
            if matches!(event, PeerEvent::Broken(_)) {
                broken.send_replace(());
            }
            logger.log(peer, event);
        };
        let peers = Peers::secured(way, Backoff::NONE, || 0, on_event);
        let failing_since = Mutex::default();
        let shared = Shared {
            events,
            quorum,
            lead,
            peers,
            breaks,
            heartbeat_socket: Mutex::default(),
            request_timeout,
            runtime: handle,
            listener,
            own_id,
            metadata,
            states,
            failing_since,
            apis: ControllerApis::default(),
        };
        Ok((Channel(Arc::new(shared)), ChannelThread { stop, join }))
    }

    /// Sends `request` to the active controller, retrying until `timeout`. The future can be polled without a
    /// tokio runtime.
    pub(crate) fn request<R: ControllerRequest>(
        &self,
        request: R,
        timeout: Duration,
    ) -> impl Future<Output = Result<R::Response, Unavailable>> + Send + 'static {
        let receiver = self.send(request, timeout);
        async move { receiver.await.unwrap_or(Err(Unavailable::Stopped)) }
    }

    /// The blocking version of [`Channel::request`].
    pub(crate) fn request_blocking<R: ControllerRequest>(
        &self,
        request: R,
        timeout: Duration,
    ) -> Result<R::Response, Unavailable> {
        self.send(request, timeout).blocking_recv().unwrap_or(Err(Unavailable::Stopped))
    }

    fn send<R: ControllerRequest>(
        &self,
        request: R,
        timeout: Duration,
    ) -> oneshot::Receiver<Result<R::Response, Unavailable>> {
        let (mut sender, receiver) = oneshot::channel();
        let channel = self.clone();
        self.spawn(async move {
            let result = tokio::select! {
                result = channel.send_with_retries(Arc::new(request), timeout) => result,
                // The caller has given up.
                () = sender.closed() => return,
            };
            let _ = sender.send(result);
        });
        receiver
    }

    /// Spawns `work` on the channel's thread.
    pub(crate) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        // Boxed, so that tokio's task code is compiled once instead of for every caller.
        self.0.runtime.spawn(Box::pin(work) as Pin<Box<dyn Future<Output = ()> + Send>>);
    }

    /// Runs `work` on the channel's thread and returns its result.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, Unavailable>> + Send + 'static,
    ) -> Result<T, Unavailable> {
        self.0.runtime.spawn(work).await.unwrap_or(Err(Unavailable::Stopped))
    }

    /// Whether this node's own controller is the active one, and no voter has reported a successor.
    pub(crate) fn leads(&self) -> bool {
        self.0.lead.is_active() && self.reported_leader().is_none()
    }

    /// Returns the leader that another voter has reported, unless it has turned out to lead another quorum.
    fn reported_leader(&self) -> Option<i32> {
        let (leader, _) = self.0.lead.get().reported?;
        if self.is_rival(leader) {
            self.0.lead.forget_report();
            return None;
        }
        Some(leader)
    }

    fn is_rival(&self, id: i32) -> bool {
        self.0.quorum.status().rivals.iter().any(|rival| rival.id == id)
    }

    /// Returns the addresses of the voters other than this node.
    pub(super) fn other_voters(&self) -> Vec<HostPort> {
        let status = self.0.quorum.status();
        let others = status.voters.iter().filter(|voter| voter.key.id != self.0.own_id);
        others.filter_map(|voter| voter.endpoints.get(&self.0.listener).cloned()).collect()
    }

    /// Sends requests to `leader` from now on. Returns false, and does nothing, if it or a later leader is already known.
    pub(super) fn redirect(&self, leader: i32, epoch: i32) -> bool {
        !self.is_rival(leader) && self.0.lead.report(leader, epoch)
    }

    /// Returns the part of this node's version range of a forwarded API that the active controller supports, if any.
    pub(crate) fn forwardable_versions(&self, api: ApiKey, own: (i16, i16)) -> Option<(i16, i16)> {
        if self.leads() { Some(own) } else { self.0.apis.common(api, own) }
    }

    pub(super) fn apis(&self) -> &ControllerApis {
        &self.0.apis
    }

    /// Subscribes to changes of the quorum leader.
    pub(super) fn leading(&self) -> watch::Receiver<Leadership> {
        self.0.lead.changes()
    }

    /// Subscribes to the loss of connections to controllers.
    pub(super) fn breaks(&self) -> watch::Receiver<()> {
        self.0.breaks.subscribe()
    }

    /// Returns the connection of the last heartbeat that had a response.
    pub(super) fn heartbeat_socket(&self) -> Option<SocketProbe> {
        self.0.heartbeat_socket.lock().clone()
    }

    fn note_response<R: Request>(&self, connection: Option<&Connection>) {
        if ApiKey::from_i16(R::KEY) == Some(ApiKey::BrokerHeartbeat) {
            *self.0.heartbeat_socket.lock() = connection.and_then(Connection::probe);
        }
    }

    /// Returns the controller listener's name.
    pub(super) fn listener(&self) -> &str {
        &self.0.listener
    }

    pub(super) fn own_id(&self) -> i32 {
        self.0.own_id
    }

    /// Starts a retry loop with an overall `timeout`.
    pub(super) fn attempts(&self, timeout: Duration) -> Attempts {
        Attempts { until: Instant::now() + timeout, changes: self.leading(), pause: MIN_BACKOFF }
    }

    /// Records whether the active controller responded to an attempt.
    pub(super) fn record_attempt(&self, responded: bool) {
        let mut failing_since = self.0.failing_since.lock();
        match responded {
            true => *failing_since = None,
            false => _ = failing_since.get_or_insert_with(Instant::now),
        }
    }

    /// Returns the error for clients if no controller has responded for [`NO_CONTROLLER_TIMEOUT`].
    pub(super) fn no_controller_error(&self) -> Option<Unavailable> {
        let failing_since =
            self.0.failing_since.lock().filter(|since| since.elapsed() >= NO_CONTROLLER_TIMEOUT)?;
        let (status, listener) = (self.0.quorum.status(), &self.0.listener);
        let absence = VoterReachability::of(&status, &self.0.states, self.0.own_id, listener);
        Some(Unavailable::NoController(absence.no_controller_error(failing_since.into_std()).into()))
    }

    async fn send_with_retries<R: ControllerRequest>(
        &self,
        request: Arc<R>,
        timeout: Duration,
    ) -> Result<R::Response, Unavailable> {
        let mut attempts = self.attempts(timeout);
        loop {
            attempts.begin();
            let result = self.attempt(&request, &mut attempts).await;
            let leads = |response| R::code(response) != ErrorCode::NotController.code();
            self.record_attempt(result.as_ref().map_or_else(Unavailable::is_incompatible, leads));
            match result {
                Ok(response) if leads(&response) => return Ok(response),
                Err(Unavailable::TooLarge) => return Err(Unavailable::TooLarge),
                Err(error) if error.is_incompatible() => return Err(error),
                Ok(_) | Err(_) => {}
            }
            if !attempts.pause().await {
                return Err(result.err().unwrap_or(Unavailable::NotController));
            }
        }
    }

    async fn attempt<R: ControllerRequest>(
        &self,
        request: &Arc<R>,
        attempts: &mut Attempts,
    ) -> Result<R::Response, Unavailable> {
        if self.leads() {
            let (request, origin) = (request.clone(), Origin { version: R::VERSION, own_process: true });
            let decided = self.decide(move |cx| request.decide(cx, origin));
            let decided = tokio::time::timeout(attempts.left(), decided);
            // A controller whose disk is stalled does not notice that it has been replaced.
            let replaced = async { attempts.changes.wait_for(|it| it.reported.is_some()).await.is_ok() };
            let result = tokio::select! {
                biased;
                result = decided => result.unwrap_or(Err(Unavailable::TimedOut)),
                true = replaced => Err(Unavailable::NotController),
            };
            return result.map(|(response, _)| response).inspect(|_| self.note_response::<R>(None));
        }
        attempts.call(self, &**request, R::VERSION, &|version| Ok(request.fitted(version))).await
    }

    /// Runs `decide` on the local controller and waits for its records to commit.
    pub(super) async fn decide<T: Send + 'static>(
        &self,
        decide: impl FnOnce(&mut ControllerContext<'_>) -> ottla_metadata::Decision<T> + Send + 'static,
    ) -> Committed<T> {
        let (sender, receiver) = oneshot::channel();
        let done = move |result: Committed<T>| _ = sender.send(result);
        let job: Job = Box::new(move |thread| thread.decide(decide, done));
        let _ = self.0.events.send(Event::job(job));
        receiver.await.unwrap_or(Err(Unavailable::Stopped))
    }

    /// Returns the quorum leader's address, unless it is unknown or this node is the leader.
    fn leader(&self, status: &Status) -> Option<Peer> {
        let id = self.reported_leader().or(status.leader).filter(|&id| id != self.0.own_id)?;
        if let Some(at) = status.voters.endpoints(id).get(&self.0.listener) {
            return Some(Peer { id, host: at.host.clone(), port: at.port });
        }
        let image = self.0.metadata.image();
        let at = image.controllers.get(&id)?.endpoints.iter().find(|at| at.name == self.0.listener)?;
        Some(Peer { id, host: at.host.clone(), port: at.port })
    }

    /// Sends one request to a remote controller. Must run on the channel's thread.
    async fn call_leader<R: Request>(
        &self,
        leader: &Peer,
        request: &R,
        version: i16,
        fit: Fit<'_, R>,
        within: Duration,
    ) -> Result<R::Response, Unavailable> {
        let connection = match tokio::time::timeout(within, self.0.peers.connection(leader)).await {
            Ok(connection) => connection.map_err(|_| Unavailable::NotController)?,
            Err(_) => return Err(Unavailable::TimedOut),
        };
        self.0.apis.update(&connection.versions().answer.api_keys);
        let result = match connection.version_of::<R>() {
            Ok(common) => {
                let (version, within) = (common.min(version), within.min(self.0.request_timeout));
                let fitted = fit(version)?;
                connection.call_within(version, fitted.as_ref().unwrap_or(request), within).await
            }
            Err(error) => Err(error),
        };
        result.inspect(|_| self.note_response::<R>(Some(&connection))).map_err(|error| {
            debug!("[NodeToControllerChannelManager id={}] {}: {error}", self.0.own_id, R::NAME);
            match error {
                CallError::Timeout(_) => {
                    // Drop the connection, so that a late response is discarded.
                    self.0.peers.forget(leader);
                    self.0.breaks.send_replace(());
                    Unavailable::TimedOut
                }
                _ => incompatibility(R::NAME, leader, &error).unwrap_or(Unavailable::NotController),
            }
        })
    }
}

/// The retry state of one request.
pub(crate) struct Attempts {
    until: Instant,
    changes: watch::Receiver<Leadership>,
    pause: Duration,
}

impl Attempts {
    /// Starts an attempt. A leader change from now on aborts it.
    pub(super) fn begin(&mut self) {
        self.changes.borrow_and_update();
    }

    /// Returns the time until the overall deadline.
    pub(super) fn left(&self) -> Duration {
        self.until.saturating_duration_since(Instant::now())
    }

    /// Sends the request to a remote controller, and aborts if another node becomes the leader. Any other news of the leadership
    /// may only confirm that controller, and a second attempt would then carry out the request twice.
    pub(super) async fn call<R: Request>(
        &mut self,
        channel: &Channel,
        request: &R,
        version: i16,
        fit: Fit<'_, R>,
    ) -> Result<R::Response, Unavailable> {
        let (within, status) = (self.left(), channel.0.quorum.status());
        let leader = channel.leader(&status).ok_or(Unavailable::NotController)?;
        let is_replaced = |now: &Leadership| {
            let newest = now.reported.or(now.leader.map(|id| (id, now.epoch)));
            newest.is_some_and(|(id, epoch)| id != leader.id && epoch > status.epoch)
        };
        let replaced = async { self.changes.wait_for(is_replaced).await.is_ok() };
        tokio::select! {
            biased;
            result = channel.call_leader(&leader, request, version, fit, within) => result,
            true = replaced => {
                self.changes.mark_changed();
                Err(Unavailable::NotController)
            }
        }
    }

    /// Waits for the backoff or a leader change. Returns false once the deadline has passed.
    pub(super) async fn pause(&mut self) -> bool {
        let left = self.left();
        if left.is_zero() {
            return false;
        }
        tokio::select! {
            Ok(()) = self.changes.changed() => self.pause = MIN_BACKOFF,
            () = tokio::time::sleep(self.pause.min(left)) => self.pause = (self.pause * 2).min(MAX_BACKOFF),
        }
        !self.left().is_zero()
    }
}

/// Logs the state of connections to controllers, once per change.
struct ConnectionLogger {
    own_id: i32,
    last: Mutex<String>,
}

impl ConnectionLogger {
    fn log(&self, peer: &Peer, event: &PeerEvent) {
        let Peer { id, host, port } = peer;
        let line = match event {
            PeerEvent::Connected => format!("connected to controller {id} at {host}:{port}"),
            PeerEvent::Broken(why) => {
                format!("the connection to controller {id} at {host}:{port} broke: {why}")
            }
            PeerEvent::Failed(why) => format!("failed to connect to controller {id}: {why}"),
        };
        let mut last = self.last.lock();
        if *last != line {
            info!("[NodeToControllerChannelManager id={}] {line}", self.own_id);
            *last = line;
        }
    }
}
