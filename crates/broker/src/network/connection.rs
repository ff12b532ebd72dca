//! A client connection: reads request frames and writes responses in request order.
//!
//! All requests read in one wake-up are handled, and then their responses are sent in one vectored write. As
//! in Kafka, a delayed response blocks the connection's later requests. The exception is pipelined Produce
//! requests: while one waits for replication, the following ones are appended, so that followers fetch them
//! together. Their responses stay in request order.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::{self, poll_fn};
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::BufMut as _;
use ottla_protocol::{ApiKey, Listener};
use tokio::io::{AsyncRead as _, AsyncReadExt as _, ReadBuf};
use tracing::{debug, error, info};

use crate::dispatch::auditing;
use crate::network::ConnectionHandle;
use crate::network::inbox::Inbox;
use crate::network::request_timer::{RequestTimer, TimedRequest};
use crate::network::transport::Transport;
use crate::network::unsent::Unsent;
use crate::reply::outbox::{Outbox, SendError};
use crate::reply::{CloseReason, Outcome, Pending, Reply};
use crate::request::memory::FREE_BYTES;
use crate::request::thread::NetThread;
use crate::request::{Call, RequestContext, delegation};

/// The size of the buffer that a thread's connections take turns to read into.
const SCRATCH_BYTES: usize = 256 * 1024;
/// An incomplete frame up to this size is copied to the front of the thread's buffer, so that one call reads
/// its remainder and the frames after it. The remainder of a larger frame is read separately.
const CARRY_BYTES: usize = 32 * 1024;

/// Once this many response bytes are queued, they are sent before more requests are handled.
const OUTBOX_BYTES: usize = 1024 * 1024;
/// After reading this many bytes, a connection yields to the thread's other connections.
const YIELD_BYTES: usize = 1024 * 1024;
/// The cost charged against [`YIELD_BYTES`] for each turn, so that small requests cannot starve others either.
const TURN_BYTES: usize = 8 * 1024;
/// The maximum number of Produce requests per connection that wait for replication concurrently.
const MAX_PIPELINED_PRODUCE: usize = 64;

/// An open client connection.
pub(crate) struct Connection {
    thread: Arc<NetThread>,
    unsent: Arc<Unsent>,
    stream: Transport,
    context: Arc<RequestContext>,
    handle: Arc<ConnectionHandle>,
    inbox: Inbox,
    outbox: Outbox,
    timer: RequestTimer,
    /// The delayed responses, in request order.
    delayed: VecDeque<(TimedRequest, Pending)>,
    /// Whether all delayed responses are for Produce requests.
    overlaps: bool,
    /// Whether the client has closed its side. Its earlier requests are still answered.
    is_eof: bool,
    /// Bytes read since the connection last yielded.
    turn_bytes: usize,
}

enum Drained {
    /// All complete frames were handled.
    Empty,
    /// The next frame must wait for the delayed responses.
    Blocked,
    /// The client is throttled, so the connection is not read for a while.
    Muted,
    /// The send queue is full and must be flushed first.
    Full,
    /// The next frame must wait until other connections' responses take less memory.
    Starved,
    /// The last response closes the connection.
    Ended,
}

impl Connection {
    /// Creates a connection. `ahead` holds the bytes that were read past the end of authentication.
    pub(crate) fn new(
        thread: Arc<NetThread>,
        unsent: Arc<Unsent>,
        handle: Arc<ConnectionHandle>,
        stream: Transport,
        context: RequestContext,
        ahead: Vec<u8>,
    ) -> Connection {
        let context = Arc::new(context);
        Connection {
            timer: RequestTimer::new(thread.clone(), context.clone()),
            inbox: Inbox::new(thread.clone(), handle.clone(), ahead),
            thread,
            unsent,
            handle,
            stream,
            context,
            outbox: Outbox::default(),
            delayed: VecDeque::new(),
            overlaps: false,
            is_eof: false,
            turn_bytes: 0,
        }
    }

    /// Serves requests until the client disconnects or violates the protocol, or the node stops.
    pub(crate) async fn serve(&mut self) {
        let end = self.run().await;
        if self.is_eof || matches!(end, Err(ConnectionError::Io(_))) {
            self.context.members.on_client_closed();
        }
        match end {
            Ok(()) => debug!(client = %self.context.address, "client closed the connection"),
            Err(ConnectionError::Closed(reason)) => {
                self.log_close(&reason);
                // Send the responses that are already queued.
                let _ = self.flush().await;
            }
            Err(ConnectionError::Evicted) => self.log_close(&CloseReason::Other(
                "it is slow to read its responses, and other clients need their memory; give the node more memory",
            )),
            Err(ConnectionError::Io(error)) => {
                debug!(client = %self.context.address, %error, "connection failed")
            }
        }
    }

    /// Logs why the connection is closed, subject to the node's log rate limit.
    fn log_close(&self, reason: &CloseReason) {
        // The node logs what its startup is waiting for; a line per client would add nothing.
        if matches!(reason, CloseReason::Starting) {
            return;
        }
        let Some(suppressed) = self.thread.services.lines.spend(self.thread.now_ms()) else { return };
        let (name, address) = (&self.context.listener_name, self.context.address);
        match reason {
            CloseReason::File(_) => {
                error!(
                    "[SocketServer listenerName={name}] closing connection from {address}: {reason}{suppressed}"
                );
            }
            _ => info!(
                "[SocketServer listenerName={name}] closing connection from {address}: {reason}{suppressed}"
            ),
        }
    }

    /// Sends the queued responses, whose memory counts against the node's budget meanwhile.
    async fn flush(&mut self) -> Result<(), ConnectionError> {
        let bytes = self.outbox.memory_bytes();
        let sent = self.stream.flush(&mut self.outbox, || self.handle.touch(&self.thread));
        if bytes <= FREE_BYTES {
            return Ok(sent.await?);
        }
        let charge = self.unsent.charge(bytes);
        tokio::select! {
            biased;
            sent = sent => Ok(sent?),
            () = charge.evicted() => Err(ConnectionError::Evicted),
        }
    }

    async fn run(&mut self) -> Result<(), ConnectionError> {
        let mut drained = self.drain_held()?;
        loop {
            // Sending and throttling can each take long.
            self.inbox.stop_waiting();
            self.flush().await?;
            self.timer.sent();
            if self.turn_bytes >= YIELD_BYTES {
                self.turn_bytes = 0;
                tokio::task::yield_now().await;
            }
            drained = match drained {
                Drained::Ended => return Ok(()),
                Drained::Full => {
                    tokio::task::yield_now().await;
                    self.drain_held()?
                }
                Drained::Starved => {
                    Box::pin(self.unsent.until_room()).await;
                    self.drain_held()?
                }
                Drained::Muted => Box::pin(self.wait_until_unmuted()).await?,
                Drained::Empty | Drained::Blocked => {
                    // A delayed fetch keeps the context alive, which must not hold up the failover.
                    if self.is_eof
                        && let Some(link) = self.context.follower_link.get()
                    {
                        link.close();
                    }
                    if self.is_eof && self.delayed.is_empty() {
                        return Ok(());
                    }
                    self.turn_bytes += TURN_BYTES;
                    let may_read = matches!(drained, Drained::Empty) && !self.is_eof;
                    let next = poll_fn(|cx| self.poll_next(cx, may_read)).await?;
                    self.handle.touch(&self.thread);
                    next
                }
            };
        }
    }

    /// Waits until the throttle time has passed, and meanwhile completes earlier requests.
    async fn wait_until_unmuted(&mut self) -> Result<Drained, ConnectionError> {
        let mut over = pin!(tokio::time::sleep(self.context.channel.remaining_mute()));
        poll_fn(|cx| {
            if over.as_mut().poll(cx).is_ready() {
                // A response sent in the meantime may have extended the throttle time.
                if !self.context.channel.remaining_mute().is_zero() {
                    return Poll::Ready(Ok(Drained::Muted));
                }
                self.context.channel.unmute();
                return Poll::Ready(self.drain_held().map_err(ConnectionError::Closed));
            }
            self.poll_next(cx, false)
        })
        .await
    }

    /// Queues the delayed responses that are ready. If there are none and `may_read` is set, reads from the
    /// socket.
    fn poll_next(&mut self, cx: &mut Context<'_>, may_read: bool) -> Poll<Result<Drained, ConnectionError>> {
        let mut has_response = false;
        while let Some((_, first)) = self.delayed.front_mut() {
            let Poll::Ready(reply) = first.as_mut().poll(cx) else { break };
            let Some((mut request, _)) = self.delayed.pop_front() else { break };
            self.timer.completed(&mut request);
            if let Some(drained) = self.queue_response(request, reply?) {
                return Poll::Ready(Ok(drained));
            }
            has_response = true;
        }
        if has_response {
            return Poll::Ready(self.drain_held().map_err(ConnectionError::Closed));
        }
        if may_read { self.poll_read(cx) } else { Poll::Pending }
    }

    /// Queues a response for sending. Returns the reason if the queue must be sent before anything else is done.
    fn queue_response(&mut self, request: TimedRequest, mut reply: Reply) -> Option<Drained> {
        let last = reply.last;
        self.timer.respond(request, &mut reply);
        self.outbox.push(reply);
        if last {
            return Some(Drained::Ended);
        }
        (self.outbox.memory_bytes() > OUTBOX_BYTES || self.timer.is_full()).then_some(Drained::Full)
    }

    /// Reads from the socket and handles the complete frames. A short read means that the socket is drained;
    /// using `poll_read` lets the runtime see this and skip a system call that would return nothing.
    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<Result<Drained, ConnectionError>> {
        thread_local! {
            static SCRATCH: RefCell<Vec<u8>> = RefCell::new(vec![0; SCRATCH_BYTES]);
        }
        let begun = self.inbox.bytes.len();
        let limit = if self.thread.memory.is_tight() { FREE_BYTES } else { SCRATCH_BYTES };
        if self.inbox.is_reserving() || begun >= limit.min(CARRY_BYTES) {
            return self.poll_read_large_frame(cx);
        }
        SCRATCH.with_borrow_mut(|scratch| {
            let mut buffer = ReadBuf::new(&mut scratch[begun..limit]);
            ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buffer))?;
            let read = buffer.filled().len();
            if read == 0 {
                self.is_eof = true;
                return Poll::Ready(Ok(Drained::Empty));
            }
            self.turn_bytes += read;
            scratch[..begun].copy_from_slice(&self.inbox.bytes);
            let all = &scratch[..begun + read];
            let (used, drained) = self.drain(all)?;
            self.inbox.hold(&all[used..]);
            Poll::Ready(Ok(drained))
        })
    }

    /// Reads the rest of an incomplete frame into memory that is reserved for it.
    fn poll_read_large_frame(&mut self, cx: &mut Context<'_>) -> Poll<Result<Drained, ConnectionError>> {
        let size = frame_size(&self.inbox.bytes, self.thread.limits.request_max_bytes)?;
        let size = 4 + size.expect("CONNECTION-1 the buffer holds more than a length prefix");
        // A frame that would have to wait for earlier responses must not hold memory meanwhile. Those responses wake the task.
        if !self.inbox.is_reserving() && self.is_blocked(&self.inbox.bytes[4..]) {
            return Poll::Pending;
        }
        ready!(self.inbox.poll_reserve(cx, size));
        // One extra byte makes the last read a short one, which shows that the socket is drained.
        let space = size + 1 - self.inbox.bytes.len();
        let read = ready!(pin!(self.stream.read_buf(&mut (&mut self.inbox.bytes).limit(space))).poll(cx))?;
        self.is_eof = read == 0;
        self.turn_bytes += read;
        self.handle.set_receiving(Some((size, self.inbox.bytes.len())), &self.thread);
        Poll::Ready(self.drain_held().map_err(ConnectionError::Closed))
    }

    fn drain_held(&mut self) -> Result<Drained, CloseReason> {
        if self.inbox.bytes.is_empty() {
            return Ok(self.idle_state());
        }
        let buffered = std::mem::take(&mut self.inbox.bytes);
        let (used, drained) = self.drain(&buffered)?;
        self.inbox.consume(buffered, used);
        Ok(drained)
    }

    /// Returns whether the request that begins with these bytes must wait for the delayed responses.
    fn is_blocked(&self, frame: &[u8]) -> bool {
        let may_overlap = is_produce(frame) && self.overlaps && self.delayed.len() < MAX_PIPELINED_PRODUCE;
        !self.delayed.is_empty() && !may_overlap
    }

    /// Handles complete frames from the front of `data` until none is left or one must wait. Returns the
    /// number of bytes consumed and the reason for stopping.
    fn drain(&mut self, data: &[u8]) -> Result<(usize, Drained), CloseReason> {
        let mut used = 0;
        while !self.context.channel.is_muted()
            && let Some(size) = frame_size(&data[used..], self.thread.limits.request_max_bytes)?
        {
            let Some(frame) = data[used + 4..].get(..size) else { break };
            if self.is_blocked(frame) {
                return Ok((used, Drained::Blocked));
            }
            if !is_urgent(frame) && self.unsent.is_full() {
                return Ok((used, Drained::Starved));
            }
            if used == 0 {
                self.timer.begin();
            }
            used += 4 + size;
            let call = Call::read(&self.thread, &self.context, frame)?;
            let (outcome, context) = match call.api() {
                ApiKey::Envelope if self.context.listener == Listener::Broker => delegation::handle(&call)?,
                _ => (auditing::serve(&call)?, None),
            };
            let request = self.timer.handled(&call);
            if let Some(context) = context {
                self.context = context;
                self.timer = RequestTimer::new(self.thread.clone(), self.context.clone());
            }
            match outcome {
                Outcome::Reply(reply) if !self.delayed.is_empty() => {
                    self.delayed.push_back((request, Box::pin(future::ready(Ok(reply)))));
                }
                Outcome::Reply(reply) => {
                    if let Some(drained) = self.queue_response(request, reply) {
                        return Ok((used, drained));
                    }
                }
                Outcome::NoResponse => self.timer.without_response(&request),
                Outcome::Delayed(pending) => {
                    self.delayed.push_back((request, pending));
                    self.overlaps = is_produce(frame);
                }
                Outcome::Exclusive(pending) => {
                    self.delayed.push_back((request, pending));
                    self.overlaps = false;
                }
            }
        }
        Ok((used, self.idle_state()))
    }

    /// Returns the state after the last complete frame, or when the connection is muted.
    fn idle_state(&self) -> Drained {
        if self.context.channel.is_muted() { Drained::Muted } else { Drained::Empty }
    }
}

fn is_produce(frame: &[u8]) -> bool {
    frame.first_chunk() == Some(&(ApiKey::Produce as i16).to_be_bytes())
}

/// Returns whether the request moves records or keeps a group member alive, and so never waits for response memory.
fn is_urgent(frame: &[u8]) -> bool {
    use ApiKey::{
        ConsumerGroupHeartbeat, Fetch, Heartbeat, Produce, ShareGroupHeartbeat, StreamsGroupHeartbeat,
    };
    [Produce, Fetch, Heartbeat, ConsumerGroupHeartbeat, ShareGroupHeartbeat, StreamsGroupHeartbeat]
        .iter()
        .any(|api| frame.first_chunk() == Some(&(*api as i16).to_be_bytes()))
}

/// Returns the size of the first frame in `data`, or `None` if its length prefix is incomplete.
fn frame_size(data: &[u8], max_bytes: i32) -> Result<Option<usize>, CloseReason> {
    let Some(size) = data.first_chunk::<4>() else { return Ok(None) };
    match i32::from_be_bytes(*size) {
        size if size < 0 || size > max_bytes => Err(CloseReason::FrameSize(size)),
        size => Ok(Some(size as usize)),
    }
}

enum ConnectionError {
    Closed(CloseReason),
    /// The queued responses must be dropped.
    Evicted,
    Io(io::Error),
}

impl From<CloseReason> for ConnectionError {
    fn from(reason: CloseReason) -> ConnectionError {
        ConnectionError::Closed(reason)
    }
}

impl From<SendError> for ConnectionError {
    fn from(unsent: SendError) -> ConnectionError {
        match unsent {
            SendError::Socket(error) => ConnectionError::Io(error),
            SendError::File(error) => ConnectionError::Closed(CloseReason::File(error)),
        }
    }
}

impl From<io::Error> for ConnectionError {
    fn from(error: io::Error) -> ConnectionError {
        ConnectionError::Io(error)
    }
}
