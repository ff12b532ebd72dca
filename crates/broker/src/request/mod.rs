//! A request and its context (principal, listener, connection state), as passed to handlers.

pub(crate) mod delegation;
pub(crate) mod early;
mod limits;
pub(crate) mod memory;
pub(crate) mod session;
pub(crate) mod thread;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use ottla_audit::{Caller, Service};
use ottla_metrics::telemetry::TelemetryConnection;
use ottla_metrics::usage::Meter;
use ottla_protocol::frame::RequestHead;
use ottla_protocol::messages::DefaultPrincipalData;
use ottla_protocol::wire::{DecodeError, Message, View};
use ottla_protocol::{ApiKey, Listener};
use ottla_quota::channel::Channel;
use ottla_security::Principal;
use ottla_security::authorizer::Access;
use ottla_security::guard::ProduceAuthorizationCache;
use parking_lot::Mutex;

use crate::controller::{Client, Unavailable};
use crate::coordinator::MemberConnection;
use crate::fetch::{FetchSessionCache, LastSession};
use crate::partition::replication_links::ReplicationLink;
use crate::reply::{CloseReason, Outcome, Reply, ReplyTo};
use crate::request::early::EarlyLogin;
use crate::request::session::Session;
use crate::request::thread::NetThread;
use crate::security::issuer::ForwardedToken;
use crate::security::opa::OpaRequest;
use crate::security::principal::{anonymous, java_address, named};
use crate::services::Services;
use crate::share::ShareConnection;

/// The client's identity and connection state (Kafka's `RequestContext`). All requests of a connection share
/// one; each request in an Envelope has its own.
#[derive(Debug)]
pub(crate) struct RequestContext {
    pub(crate) address: SocketAddr,
    pub(crate) principal: Arc<DefaultPrincipalData>,
    /// `listener.name` as configured, upper case.
    pub(crate) listener_name: Arc<str>,
    pub(crate) listener: Listener,
    /// Whether a broker forwarded the request in an Envelope.
    pub(crate) forwarded: bool,
    /// The SASL session, if the listener uses SASL.
    pub(crate) session: Option<Arc<Session>>,
    /// Whether the HTTP API of a broker uses this connection for its state.
    pub(crate) keeps_http_state: bool,
    /// Set if a secured listener accepted the connection before the metadata was loaded.
    pub(crate) early: Option<Arc<EarlyLogin>>,
    /// The token of the last authentication, if the listener forwards it with the principal.
    pub(crate) forwarded_token: Mutex<Option<ForwardedToken>>,
    /// The fetch session of a follower on this connection.
    pub(crate) replica_session: FetchSessionCache,
    /// Whether the last Fetch came from a follower.
    is_follower: AtomicBool,
    /// Set once a follower has fetched here: shows the controller that the follower is running.
    pub(crate) follower_link: OnceLock<Arc<ReplicationLink>>,
    /// The fetch session that a consumer last used on this connection.
    pub(crate) last_session: LastSession,
    /// Cached authorization results for Produce.
    pub(crate) permits: Mutex<ProduceAuthorizationCache>,
    /// The connection's quota and mute state.
    pub(crate) channel: Channel,
    /// The group members that heartbeat on this connection.
    pub(crate) members: MemberConnection,
    /// Set once a broker has sent a heartbeat here: shows the controller that the connection is open.
    pub(crate) heartbeat_token: OnceLock<Arc<()>>,
    /// The share sessions that end with the connection.
    pub(crate) share: ShareConnection,
    /// The client information reported for telemetry.
    pub(crate) telemetry: TelemetryConnection,
    /// The connection's traffic since it was last collected.
    pub(crate) meter: Arc<Meter>,
    /// The groups whose offsets this connection has set, as far as the audit log has recorded that.
    pub(crate) recorded_groups: Mutex<BTreeSet<String>>,
    /// The existing user that an authentication in progress has named.
    pub(crate) claimed_user: Mutex<Option<String>>,
}

impl RequestContext {
    /// Creates the context of a new connection, which has not authenticated.
    pub(crate) fn new(address: SocketAddr, listener_name: &str, listener: Listener) -> RequestContext {
        RequestContext {
            address,
            principal: anonymous(),
            // A copy, so that requests do not count references on a cache line that all connections share.
            listener_name: listener_name.into(),
            listener,
            forwarded: false,
            session: None,
            keeps_http_state: false,
            early: None,
            forwarded_token: Mutex::default(),
            replica_session: FetchSessionCache::for_follower(),
            is_follower: AtomicBool::new(false),
            follower_link: OnceLock::new(),
            last_session: LastSession::default(),
            permits: Mutex::default(),
            channel: Channel::default(),
            members: MemberConnection::default(),
            heartbeat_token: OnceLock::new(),
            share: ShareConnection::default(),
            telemetry: TelemetryConnection::default(),
            meter: Arc::default(),
            recorded_groups: Mutex::default(),
            claimed_user: Mutex::default(),
        }
    }

    /// Creates the context of a request forwarded in an Envelope, which does not carry the client's port.
    pub(crate) fn forwarded(client: Client, listener_name: &Arc<str>) -> RequestContext {
        let new =
            RequestContext::new(SocketAddr::new(client.address, 0), listener_name, Listener::Controller);
        RequestContext { principal: client.principal, forwarded: true, ..new }
    }

    /// Returns the context of the same connection after it has authenticated as `principal`.
    pub(crate) fn authenticated_as(&self, principal: &Principal, session: Option<Session>) -> RequestContext {
        RequestContext {
            principal: named(principal),
            forwarded: self.forwarded,
            session: session.map(Arc::new),
            early: self.early.clone(),
            forwarded_token: Mutex::new(self.forwarded_token.lock().clone()),
            heartbeat_token: self.heartbeat_token.clone(),
            telemetry: self.telemetry.known(),
            ..RequestContext::new(self.address, &self.listener_name, self.listener)
        }
    }

    /// Returns the context of the same connection after another broker has made it that of `client`. The broker's session still expires.
    fn acting_for(&self, client: Client, keeps_http_state: bool) -> RequestContext {
        let ip = if client.address.is_unspecified() { self.address.ip() } else { client.address };
        RequestContext {
            principal: client.principal,
            session: self.session.clone(),
            keeps_http_state,
            telemetry: self.telemetry.known(),
            ..RequestContext::new(
                SocketAddr::new(ip, self.address.port()),
                &self.listener_name,
                self.listener,
            )
        }
    }

    /// Returns whether the client may use the delegation token APIs: it must be authenticated, and not with a
    /// token. For a forwarded request, the forwarding broker has checked the first condition.
    pub(crate) fn may_use_delegation_tokens(&self) -> bool {
        let identity = &self.principal;
        !identity.token_authenticated && (self.forwarded || identity.name != anonymous().name)
    }

    pub(crate) fn set_follower(&self, is_follower: bool) {
        self.is_follower.store(is_follower, Ordering::Relaxed);
    }

    /// Returns whether the last Fetch on the connection came from a follower.
    pub(crate) fn is_follower(&self) -> bool {
        self.is_follower.load(Ordering::Relaxed)
    }

    /// Returns the principal as `Type:name`.
    pub(crate) fn principal_text(&self) -> String {
        format!("{}:{}", self.principal.r#type, self.principal.name)
    }

    /// Returns the client's address and principal for an Envelope.
    pub(crate) fn client(&self) -> Client {
        let token = self.forwarded_token.lock().clone();
        Client { address: self.address.ip(), principal: self.principal.clone(), token }
    }

    /// Returns the client host in the format of Kafka's group descriptions.
    pub(crate) fn host(&self) -> String {
        format!("/{}", self.address.ip().to_canonical())
    }
}

/// A request as passed to its handler, borrowed from the receive buffer.
pub(crate) struct Call<'a> {
    pub(crate) thread: &'a Arc<NetThread>,
    pub(crate) context: &'a Arc<RequestContext>,
    pub(crate) head: RequestHead<'a>,
    /// The header and body as received.
    frame: &'a [u8],
    pub(crate) body: &'a [u8],
    /// Set once all attempts to reach an active controller have failed.
    controller_error: Option<&'a Unavailable>,
    /// Set if Open Policy Agent authorizes the request.
    opa: Option<&'a OpaRequest>,
}

impl<'a> Call<'a> {
    /// Parses the request header of a frame.
    pub(crate) fn read(
        thread: &'a Arc<NetThread>,
        context: &'a Arc<RequestContext>,
        frame: &'a [u8],
    ) -> Result<Call<'a>, CloseReason> {
        let (head, body) = RequestHead::read(frame)?;
        Ok(Call { thread, context, head, frame, body, controller_error: None, opa: None })
    }

    pub(crate) fn services(&self) -> &'a Arc<Services> {
        &self.thread.services
    }

    pub(crate) fn api(&self) -> ApiKey {
        self.head.api
    }

    pub(crate) fn version(&self) -> i16 {
        self.head.version
    }

    pub(crate) fn reply_to(&self) -> ReplyTo {
        ReplyTo::from(&self.head)
    }

    /// Returns whether the request came through a broker listener, here or on a forwarding broker, which has
    /// done the broker-side validation.
    pub(crate) fn is_forwarded(&self) -> bool {
        self.context.listener == Listener::Broker || self.context.forwarded
    }

    /// Returns why no active controller could be reached. If set, the handler must return its API's error
    /// response without calling a controller.
    pub(crate) fn controller_error(&self) -> Option<&'a Unavailable> {
        self.controller_error
    }

    /// Returns the request's authorization by Open Policy Agent. A handler that makes checks of its own must
    /// [settle](OpaRequest::settle) them first, or be rehearsed by `dispatch::opa`. Otherwise they are denied.
    pub(crate) fn opa(&self) -> Option<&'a OpaRequest> {
        self.opa
    }

    /// Returns this request with the decisions of `opa`.
    pub(crate) fn with_opa<'b>(&'b self, opa: &'b OpaRequest) -> Call<'b> {
        Call { opa: Some(opa), ..*self }
    }

    /// Returns the client's permissions, or `None` if no authorizer is configured.
    pub(crate) fn access(&self) -> Option<Access> {
        if let Some(opa) = self.opa {
            return Some(opa.access().clone());
        }
        let services = self.services();
        let authorization = services.authorization.as_ref()?;
        let identity = &self.context.principal;
        Some(Access {
            authorizer: authorization.authorizer.clone(),
            acls: authorization.acls(),
            principal: Principal::new(&identity.r#type, &identity.name),
            host: java_address(self.context.address.ip()).into(),
            client_id: self.head.client_id.unwrap_or_default().to_owned(),
            api: self.api(),
            keeps_http_state: self.context.keeps_http_state,
        })
    }

    /// Returns the client as the audit log names it.
    pub(crate) fn caller(&self) -> Caller {
        let (context, client_id) = (self.context, self.head.client_id.unwrap_or_default());
        Caller::new(Service::Kafka, &context.principal_text(), Some(context.address.ip()), client_id)
    }

    pub(crate) fn now_ms(&self) -> i64 {
        self.thread.now_ms()
    }

    /// Records that a group member is alive on this connection.
    pub(crate) fn note_member_alive(&self, group: &str, member: &str) {
        let services = self.services();
        if services.config.file().early_expulsion {
            let partition = services.group_partition(group);
            self.context.members.record_member(&services.groups, partition, group, member);
        }
    }

    /// Decodes the body without copying.
    pub(crate) fn view<V: View<'a>>(&self) -> Result<V, CloseReason> {
        V::view_front(self.body, self.head.version).map_err(|error| self.malformed(error))
    }

    /// Decodes the body into an owned message.
    pub(crate) fn owned<M: Message>(&self) -> Result<M, CloseReason> {
        M::decode_front(self.body, self.head.version).map_err(|error| self.malformed(error))
    }

    fn malformed(&self, error: DecodeError) -> CloseReason {
        CloseReason::Body { api: self.head.api, version: self.head.version, error }
    }

    /// Responds immediately with `body`.
    pub(crate) fn reply<M: Message>(&self, body: &M) -> Result<Outcome, CloseReason> {
        self.reply_to().with(body).map(Outcome::Reply)
    }

    /// Returns the header and body as received.
    pub(crate) fn frame(&self) -> &'a [u8] {
        self.frame
    }

    /// Returns a copy of the frame with its body replaced.
    pub(crate) fn with_body(&self, body: &[u8]) -> Vec<u8> {
        [&self.frame[..self.frame.len() - self.body.len()], body].concat()
    }

    /// Parses another frame in the context of this request.
    pub(crate) fn with_frame<'b>(&'b self, frame: &'b [u8]) -> Result<Call<'b>, CloseReason> {
        Ok(Call {
            controller_error: self.controller_error,
            opa: self.opa,
            ..Call::read(self.thread, self.context, frame)?
        })
    }

    /// Copies the request so that it outlives the receive buffer.
    pub(crate) fn to_owned_call(&self) -> OwnedCall {
        self.copy(self.frame)
    }

    /// Like [`Call::to_owned_call`], but with an empty body.
    pub(crate) fn to_owned_head(&self) -> OwnedCall {
        self.copy(&self.frame[..self.frame.len() - self.body.len()])
    }

    fn copy(&self, frame: &[u8]) -> OwnedCall {
        OwnedCall {
            thread: self.thread.clone(),
            context: self.context.clone(),
            head: RequestHead { client_id: None, ..self.head },
            client_id: self.head.client_id.map(str::to_owned),
            frame: Bytes::copy_from_slice(frame),
            body_at: self.frame.len() - self.body.len(),
            controller_error: self.controller_error.cloned(),
            opa: self.opa.cloned().map(Box::new),
        }
    }
}

/// An owned copy of a request, for handling it after the receive buffer is reused.
pub(crate) struct OwnedCall {
    thread: Arc<NetThread>,
    context: Arc<RequestContext>,
    /// The header, without the client id.
    head: RequestHead<'static>,
    client_id: Option<String>,
    frame: Bytes,
    body_at: usize,
    controller_error: Option<Unavailable>,
    opa: Option<Box<OpaRequest>>,
}

impl OwnedCall {
    pub(crate) fn call(&self) -> Call<'_> {
        Call {
            thread: &self.thread,
            context: &self.context,
            head: RequestHead { client_id: self.client_id.as_deref(), ..self.head },
            frame: &self.frame,
            body: &self.frame[self.body_at..],
            controller_error: self.controller_error.as_ref(),
            opa: self.opa.as_deref(),
        }
    }

    /// Returns the header and body as received.
    pub(crate) fn frame(&self) -> &Bytes {
        &self.frame
    }

    /// Records why no active controller could be reached.
    pub(crate) fn set_controller_error(&mut self, reason: Unavailable) {
        self.controller_error = Some(reason);
    }
}

impl Outcome {
    /// Waits for the response. Returns `if_no_response` if the request has none.
    pub(crate) async fn reply(
        self,
        if_no_response: Result<Reply, CloseReason>,
    ) -> Result<Reply, CloseReason> {
        match self {
            Outcome::Reply(reply) => Ok(reply),
            Outcome::Delayed(pending) | Outcome::Exclusive(pending) => pending.await,
            Outcome::NoResponse => if_no_response,
        }
    }
}
