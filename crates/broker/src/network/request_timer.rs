//! Times the phases of a connection's requests, for the request metrics and the request logs.
//!
//! | Phase | From | To |
//! |---|---|---|
//! | request queue | the thread's wake-up, or the connection's last send if that is later | the start of the handler |
//! | local | | the handler's return |
//! | remote | | a delayed response's completion: replication, a long poll, a disk queue or the controller |
//! | response queue | | the start of the send, after the other requests of the same read |
//! | response send | | the socket accepting the last byte of all responses that are sent together |

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::event_loop;
use ottla_metrics::clients::ClientKey;
use ottla_metrics::network::{PhaseTimes, RequestKind, Software};
use ottla_metrics::usage::Usage;
use ottla_protocol::{ApiKey, ErrorCode, Listener};

use super::request_log::{self, LoggedBodies};
use super::schema_walk;
use crate::reply::{Reply, ReplyTo};
use crate::request::thread::NetThread;
use crate::request::{Call, RequestContext};

/// With this many unsent responses, or this much request log text for them, they are sent before more requests are
/// handled.
const MAX_UNSENT: usize = 1024;
const MAX_LOGGED_BYTES: usize = 1024 * 1024;
/// An idle connection keeps room for this many requests.
const KEPT_REQUESTS: usize = 4;
/// The first version of Fetch without `replica_id` at the front.
const FETCH_REPLICA_STATE_VERSION: i16 = 15;

/// A request that has been handled, and whose response has not been sent.
pub(super) struct TimedRequest {
    pub(super) to: ReplyTo,
    kind: RequestKind,
    /// How long the client allows the response to be delayed.
    pub(super) max_wait: Duration,
    queued: Instant,
    started: Instant,
    handled: Instant,
    ready: Instant,
    /// Present while the request log is enabled.
    pub(super) bodies: Option<Box<LoggedBodies>>,
}

impl TimedRequest {
    fn times(&self, sending: Instant, sent: Instant) -> PhaseTimes {
        let TimedRequest { queued, started, handled, ready, .. } = *self;
        [sent - queued, started - queued, handled - started, ready - handled, sending - ready, sent - sending]
    }
}

/// The clock and the unsent responses of one connection.
pub(super) struct RequestTimer {
    thread: Arc<NetThread>,
    context: Arc<RequestContext>,
    unsent: Vec<TimedRequest>,
    logged_bytes: usize,
    /// The time since which the requests that are being handled have been waiting.
    queued: Instant,
    /// The end of the last phase of any request, which is the start of the next.
    last: Instant,
    /// The client id of the latest request. Clients do not change it.
    client_id: String,
    software: Software,
    /// The key under which the connection is counted by client.
    client: Option<Arc<ClientKey>>,
}

impl RequestTimer {
    pub(super) fn new(thread: Arc<NetThread>, context: Arc<RequestContext>) -> RequestTimer {
        let (name, version) = context.telemetry.software();
        let software = thread.metrics.lock().add_software(&context.listener_name, &name, &version);
        if context.listener == Listener::Broker {
            thread.services.network.usage.watch(context.meter.clone());
        }
        let now = Instant::now();
        let (unsent, client_id) = (Vec::new(), String::new());
        let mut timer = RequestTimer {
            thread,
            context,
            unsent,
            logged_bytes: 0,
            queued: now,
            last: now,
            client_id,
            software,
            client: None,
        };
        timer.identify();
        timer
    }

    /// Counts the connection under its current client id and software.
    #[cold]
    fn identify(&mut self) {
        let (context, (listener, name, version)) = (&self.context, &self.software);
        let (principal, host) = (context.principal_text(), context.address.ip());
        let key =
            ClientKey::new(&self.client_id, (name.as_str(), version.as_str()), &principal, host, listener);
        context.meter.identify(&context.principal.name, &self.client_id);
        let clients = &mut self.thread.metrics.lock().clients;
        clients.remove(self.client.take());
        self.client = clients.add(key);
    }

    /// Call this before handling the requests of one read.
    pub(super) fn begin(&mut self) {
        self.queued = event_loop::woke_at().map_or(self.last, |woke| woke.max(self.last));
        self.last = Instant::now();
    }

    /// Counts a request whose handler has returned.
    pub(super) fn handled(&mut self, call: &Call<'_>) -> TimedRequest {
        let (api, context) = (call.api(), &self.context);
        let is_follower_fetch =
            api == ApiKey::Fetch && (context.listener == Listener::Controller || context.is_follower());
        let kind = RequestKind { api, is_follower_fetch };
        let mut stats = self.thread.metrics.lock();
        stats.count(kind, call.version());
        if api == ApiKey::ApiVersions {
            let (name, version) = context.telemetry.software();
            stats.remove_software(&self.software);
            self.software = stats.add_software(&context.listener_name, &name, &version);
        }
        drop(stats);
        let client_id = call.head.client_id.unwrap_or_default();
        if self.client_id != client_id || api == ApiKey::ApiVersions {
            client_id.clone_into(&mut self.client_id);
            self.identify();
        }
        if !is_follower_fetch {
            self.context.meter.add(Usage {
                bytes_in: 4 + call.frame().len() as u64,
                requests: 1,
                ..Usage::default()
            });
        }
        let bodies = request_log::is_enabled().then(|| Box::new(LoggedBodies::of_request(call)));
        let handled = Instant::now();
        let started = std::mem::replace(&mut self.last, handled);
        let (to, max_wait, queued) = (call.reply_to(), max_wait(call), self.queued);
        TimedRequest { to, kind, max_wait, queued, started, handled, ready: handled, bodies }
    }

    /// Notes that a delayed response has completed. Call [`RequestTimer::respond`] next.
    pub(super) fn completed(&mut self, request: &mut TimedRequest) {
        self.last = Instant::now();
        request.ready = self.last;
    }

    /// Counts the errors of a response that is about to be queued for sending.
    pub(super) fn respond(&mut self, mut request: TimedRequest, reply: &mut Reply) {
        if reply.bytes.is_empty() {
            return self.without_response(&request);
        }
        let errors = reply.errors.take().unwrap_or_else(|| schema_walk::errors(request.to, reply));
        if !request.kind.is_follower_fetch {
            let has_failed = errors.iter().any(|(error, _)| error != ErrorCode::None);
            self.context.meter.add(Usage {
                bytes_out: reply.size() as u64,
                errors: has_failed.into(),
                ..Usage::default()
            });
        }
        if let Some(bodies) = &mut request.bodies {
            bodies.set_response(request.to, reply);
            self.logged_bytes += bodies.len();
        }
        let mut stats = self.thread.metrics.lock();
        stats.of(request.kind).errors.merge(&errors);
        stats.unsent_responses += 1;
        self.unsent.push(request);
    }

    /// Completes a request that has no response (acks=0).
    pub(super) fn without_response(&self, request: &TimedRequest) {
        let times = request.times(request.ready, request.ready);
        self.thread.metrics.lock().record(request.kind, times);
        request_log::log(&self.thread, &self.context, &self.client_id, request, times);
    }

    /// Returns whether the queued responses must be sent before another request is handled.
    pub(super) fn is_full(&self) -> bool {
        self.unsent.len() >= MAX_UNSENT || self.logged_bytes > MAX_LOGGED_BYTES
    }

    /// Completes the requests whose responses have just been sent.
    pub(super) fn sent(&mut self) {
        if self.unsent.is_empty() {
            return;
        }
        let sent = Instant::now();
        let sending = std::mem::replace(&mut self.last, sent);
        let mut stats = self.thread.metrics.lock();
        stats.unsent_responses -= self.unsent.len();
        self.unsent.iter().for_each(|request| stats.record(request.kind, request.times(sending, sent)));
        drop(stats);
        for request in self.unsent.drain(..) {
            request_log::log(
                &self.thread,
                &self.context,
                &self.client_id,
                &request,
                request.times(sending, sent),
            );
        }
        self.unsent.shrink_to(KEPT_REQUESTS);
        self.logged_bytes = 0;
    }
}

impl Drop for RequestTimer {
    fn drop(&mut self) {
        let mut stats = self.thread.metrics.lock();
        stats.unsent_responses -= self.unsent.len();
        stats.remove_software(&self.software);
        stats.clients.remove(self.client.take());
    }
}

/// Returns for how long a response may be delayed without being slow.
fn max_wait(call: &Call<'_>) -> Duration {
    match call.api() {
        ApiKey::Fetch => {
            let at = if call.version() < FETCH_REPLICA_STATE_VERSION { 4 } else { 0 };
            let field = call.body.get(at..).and_then(|rest| rest.first_chunk());
            Duration::from_millis(field.map_or(0, |ms| i32::from_be_bytes(*ms).max(0) as u64))
        }
        ApiKey::ShareFetch | ApiKey::JoinGroup | ApiKey::SyncGroup => Duration::MAX,
        _ => Duration::ZERO,
    }
}
