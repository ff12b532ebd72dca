//! One request: who asks, over which listener, for what. All that a handler sees.

pub(crate) mod session;
pub(crate) mod thread;

use std::cell::{OnceCell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::frame::RequestHead;
use ottla_protocol::messages::DefaultPrincipalData;
use ottla_protocol::wire::{DecodeError, Message, View};
use ottla_protocol::{ApiKey, Listener};
use ottla_security::Principal;
use ottla_security::authorizer::Access;
use ottla_security::guard::WritePermits;

use crate::controller::{Client, Unavailable};
use crate::coordinator::MemberConnection;
use crate::fetch::FetchSessionCache;
use crate::quota::channel::Channel;
use crate::reply::{Outcome, Refusal, Reply, ReplyTo};
use crate::request::session::Session;
use crate::request::thread::NetThread;
use crate::security::principal::{anonymous, java_address, named};
use crate::services::Services;
use crate::share::ShareConnection;
use crate::telemetry::TelemetryConnection;

/// What an answer may take beyond four times the bytes of its request.
const ANSWER_BYTES: usize = 32 << 20;

/// Who asks: the same for all requests of a connection, and another for each request in an Envelope.
#[derive(Debug)]
pub(crate) struct RequestContext {
    pub(crate) address: SocketAddr,
    pub(crate) principal: Arc<DefaultPrincipalData>,
    /// `listener.name` as configured, upper case.
    pub(crate) listener_name: Arc<str>,
    pub(crate) listener: Listener,
    /// A broker passed the client's request on in an envelope.
    pub(crate) forwarded: bool,
    /// The login by which it came in, where it needed one.
    pub(crate) session: Option<Session>,
    /// The session of the replica that fetches here.
    pub(crate) replica_session: FetchSessionCache,
    /// Where it was allowed to write.
    pub(crate) permits: RefCell<WritePermits>,
    /// What it has used of its quotas.
    pub(crate) channel: Channel,
    /// The members of groups that are heard on it.
    pub(crate) members: MemberConnection,
    /// Set once a broker has sent a heartbeat here: shows the controller that the connection is open.
    pub(crate) heartbeat_token: OnceCell<Arc<()>>,
    /// The share sessions that end with the connection.
    pub(crate) share: ShareConnection,
    /// What its client says of itself.
    pub(crate) telemetry: TelemetryConnection,
}

impl RequestContext {
    /// A client whose request came to a controller's listener in an envelope. Its port is not told.
    pub(crate) fn forwarded(client: Client, listener_name: &Arc<str>) -> RequestContext {
        RequestContext {
            address: SocketAddr::new(client.address, 0),
            principal: client.principal,
            listener_name: listener_name.clone(),
            listener: Listener::Controller,
            forwarded: true,
            session: None,
            replica_session: FetchSessionCache::of_replica(),
            permits: RefCell::default(),
            channel: Channel::default(),
            members: MemberConnection::default(),
            heartbeat_token: OnceCell::new(),
            share: ShareConnection::default(),
            telemetry: TelemetryConnection::default(),
        }
    }

    /// The same client, now that it has said who it is.
    pub(crate) fn known_as(&self, principal: &Principal, session: Option<Session>) -> RequestContext {
        RequestContext {
            address: self.address,
            principal: named(principal),
            listener_name: self.listener_name.clone(),
            listener: self.listener,
            forwarded: self.forwarded,
            session,
            replica_session: FetchSessionCache::of_replica(),
            permits: RefCell::default(),
            channel: Channel::default(),
            members: MemberConnection::default(),
            heartbeat_token: self.heartbeat_token.clone(),
            share: ShareConnection::default(),
            telemetry: self.telemetry.known(),
        }
    }

    /// Whether it may have to do with delegation tokens: it has said who it is, and not by one. Of a client whose request was
    /// passed on the first was seen there.
    pub(crate) fn may_ask_for_tokens(&self) -> bool {
        let who = &self.principal;
        !who.token_authenticated && (self.forwarded || who.name != anonymous().name)
    }

    /// Who asks, as `Type:name`.
    pub(crate) fn principal_text(&self) -> String {
        format!("{}:{}", self.principal.r#type, self.principal.name)
    }

    /// Who asks, as an Envelope says it.
    pub(crate) fn client(&self) -> Client {
        Client { address: self.address.ip(), principal: self.principal.clone() }
    }

    /// The host as Kafka writes it in group descriptions.
    pub(crate) fn host(&self) -> String {
        format!("/{}", self.address.ip().to_canonical())
    }
}

/// One request as its handler sees it.
pub(crate) struct Call<'a> {
    pub(crate) thread: &'a Rc<NetThread>,
    pub(crate) context: &'a Rc<RequestContext>,
    pub(crate) head: RequestHead<'a>,
    /// Head and body, as they came.
    frame: &'a [u8],
    pub(crate) body: &'a [u8],
    /// Why no controller decides, once all were asked that could.
    undecided: Option<&'a Unavailable>,
}

impl<'a> Call<'a> {
    /// Reads the head of a frame.
    pub(crate) fn read(
        thread: &'a Rc<NetThread>,
        context: &'a Rc<RequestContext>,
        frame: &'a [u8],
    ) -> Result<Call<'a>, Refusal> {
        let (head, body) = RequestHead::read(frame)?;
        Ok(Call { thread, context, head, frame, body, undecided: None })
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

    /// Whether a broker passed the request on, or is about to: what it checks is checked.
    pub(crate) fn is_forwarded(&self) -> bool {
        self.context.listener == Listener::Broker || self.context.forwarded
    }

    /// Why no controller decides on it: then the handler says that in its API's words, and asks nobody.
    pub(crate) fn undecided(&self) -> Option<&'a Unavailable> {
        self.undecided
    }

    /// What the client may do; `None` where everybody may do everything.
    pub(crate) fn access(&self) -> Option<Access> {
        let services = self.services();
        let authorization = services.authorization.as_ref()?;
        let who = &self.context.principal;
        Some(Access {
            authorizer: authorization.authorizer.clone(),
            acls: authorization.acls(&services.metadata.image()),
            principal: Principal::new(&who.r#type, &who.name),
            host: java_address(self.context.address.ip()).into(),
            api: self.api(),
        })
    }

    pub(crate) fn now_ms(&self) -> i64 {
        self.thread.now_ms()
    }

    /// The request was a sign of life of a group's member.
    pub(crate) fn hears(&self, group: &str, member: &str) {
        let services = self.services();
        if services.config.file().early_expulsion {
            let partition = services.group_partition(group);
            self.context.members.hears(&services.groups, partition, group, member);
        }
    }

    /// The request, borrowed from its frame.
    pub(crate) fn view<V: View<'a>>(&self) -> Result<V, Refusal> {
        V::view_front(self.body, self.head.version).map_err(|error| self.malformed(error))
    }

    /// The request, owned.
    pub(crate) fn owned<M: Message>(&self) -> Result<M, Refusal> {
        M::decode_front(self.body, self.head.version).map_err(|error| self.malformed(error))
    }

    fn malformed(&self, error: DecodeError) -> Refusal {
        Refusal::Body { api: self.head.api, version: self.head.version, error }
    }

    /// Refuses a request that asks about so many things, each of which takes `each` bytes until the answer has left,
    /// that a small request would make this node hold a large one. Any client that asks about what there is passes.
    pub(crate) fn afford(&self, count: usize, each: usize) -> Result<(), Refusal> {
        let received = self.body.len();
        if count.saturating_mul(each) <= received.saturating_mul(4).saturating_add(ANSWER_BYTES) {
            return Ok(());
        }
        Err(Refusal::Answer { api: self.head.api, received, count })
    }

    /// Answers with `body`.
    pub(crate) fn reply<M: Message>(&self, body: &M) -> Result<Outcome, Refusal> {
        self.reply_to().with(body).map(Outcome::Reply)
    }

    /// Head and body, as they came.
    pub(crate) fn frame(&self) -> &'a [u8] {
        self.frame
    }

    /// The frame with another body.
    pub(crate) fn with_body(&self, body: &[u8]) -> Vec<u8> {
        [&self.frame[..self.frame.len() - self.body.len()], body].concat()
    }

    /// The same request with another frame.
    pub(crate) fn again<'b>(&'b self, frame: &'b [u8]) -> Result<Call<'b>, Refusal> {
        Ok(Call { undecided: self.undecided, ..Call::read(self.thread, self.context, frame)? })
    }

    /// A copy that outlives the frame.
    pub(crate) fn keep(&self) -> KeptCall {
        KeptCall {
            thread: self.thread.clone(),
            context: self.context.clone(),
            head: RequestHead { client_id: None, ..self.head },
            client_id: self.head.client_id.map(str::to_owned),
            frame: Bytes::copy_from_slice(self.frame),
            body_at: self.frame.len() - self.body.len(),
            undecided: None,
        }
    }
}

/// A request that is answered after its frame is gone.
pub(crate) struct KeptCall {
    thread: Rc<NetThread>,
    context: Rc<RequestContext>,
    /// Without the client's id.
    head: RequestHead<'static>,
    client_id: Option<String>,
    frame: Bytes,
    body_at: usize,
    undecided: Option<Unavailable>,
}

impl KeptCall {
    pub(crate) fn call(&self) -> Call<'_> {
        Call {
            thread: &self.thread,
            context: &self.context,
            head: RequestHead { client_id: self.client_id.as_deref(), ..self.head },
            frame: &self.frame,
            body: &self.frame[self.body_at..],
            undecided: self.undecided.as_ref(),
        }
    }

    /// Head and body, as they came.
    pub(crate) fn frame(&self) -> &Bytes {
        &self.frame
    }

    /// Nobody decides on it, for this reason.
    pub(crate) fn give_up(&mut self, why: Unavailable) {
        self.undecided = Some(why);
    }
}

impl Outcome {
    /// Waits for the response; without one, `silent` says what that means.
    pub(crate) async fn reply(self, silent: Result<Reply, Refusal>) -> Result<Reply, Refusal> {
        match self {
            Outcome::Reply(reply) => Ok(reply),
            Outcome::Later(pending) | Outcome::Alone(pending) => pending.await,
            Outcome::Silence => silent,
        }
    }
}
