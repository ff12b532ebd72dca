//! A client connection: reads request frames and writes responses in request order.
//!
//! All requests read in one wake-up are handled, and then their responses are sent in one vectored write. As
//! in Kafka, a delayed response blocks the connection's later requests. The exception is pipelined Produce
//! requests: while one waits for replication, the following ones are appended, so that followers fetch them
//! together. Their responses stay in request order.

use std::collections::VecDeque;
use std::future::{self, Future as _, poll_fn};
use std::io;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use bytes::BufMut as _;
use ottla_protocol::ApiKey;
use tokio::io::{AsyncRead as _, AsyncReadExt as _, ReadBuf};
use tracing::{debug, error, info};

use crate::dispatch::throttling;
use crate::network::ConnectionHandle;
use crate::network::transport::Transport;
use crate::reply::outbox::{Outbox, SendError};
use crate::reply::{CloseReason, Outcome, Pending};
use crate::request::RequestContext;
use crate::request::thread::NetThread;

/// A connection releases an empty receive buffer that is larger than this.
const KEEP_BYTES: usize = 16 * 1024;
/// The minimum growth of the buffer for an incomplete frame, unless less is missing.
const GROW_BYTES: usize = 64 * 1024;
/// An incomplete frame up to this size is copied to the front of the thread's buffer, so that one call reads
/// its remainder and the frames after it. The remainder of a larger frame is read separately.
const CARRY_BYTES: usize = 32 * 1024;

/// Once this many response bytes are queued, they are sent before more requests are handled.
const OUTBOX_BYTES: usize = 1024 * 1024;
/// After reading this many bytes, a connection yields to the thread's other connections.
const YIELD_BYTES: usize = 1024 * 1024;
/// The maximum number of Produce requests per connection that wait for replication concurrently.
const MAX_PIPELINED_PRODUCE: usize = 64;

/// An open client connection.
pub(crate) struct Connection {
    thread: Rc<NetThread>,
    stream: Transport,
    context: Rc<RequestContext>,
    /// Received bytes not handled yet: an incomplete frame, or frames blocked by a delayed response.
    buffered: Vec<u8>,
    outbox: Outbox,
    /// The delayed responses, in request order.
    delayed: VecDeque<Pending>,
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
    /// The last response closes the connection.
    Ended,
}

impl Connection {
    pub(crate) fn new(thread: Rc<NetThread>, stream: Transport, context: RequestContext) -> Connection {
        Connection {
            thread,
            stream,
            context: Rc::new(context),
            buffered: Vec::new(),
            outbox: Outbox::default(),
            delayed: VecDeque::new(),
            overlaps: false,
            is_eof: false,
            turn_bytes: 0,
        }
    }

    /// Sets the bytes that were read past the end of authentication.
    pub(crate) fn beginning_with(self, buffered: Vec<u8>) -> Connection {
        Connection { buffered, ..self }
    }

    /// Serves requests until the client disconnects or violates the protocol, or the node stops.
    pub(crate) async fn serve(mut self, open: Rc<ConnectionHandle>) {
        let end = self.run(&open).await;
        if self.is_eof || matches!(end, Err(ConnectionError::Io(_))) {
            self.context.members.on_client_closed();
        }
        match end {
            Ok(()) => debug!(client = %self.context.address, "client closed the connection"),
            Err(ConnectionError::Closed(reason)) => {
                self.log_close(&reason);
                // Send the responses that are already queued.
                let _ = self.stream.flush(&mut self.outbox, || ()).await;
            }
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

    async fn run(&mut self, open: &ConnectionHandle) -> Result<(), ConnectionError> {
        let mut drained = self.drain_held()?;
        loop {
            self.stream.flush(&mut self.outbox, || open.touch(&self.thread)).await?;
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
                Drained::Muted => Box::pin(self.wait_until_unmuted()).await?,
                Drained::Empty | Drained::Blocked => {
                    if self.is_eof && self.delayed.is_empty() {
                        return Ok(());
                    }
                    // Yield now and then, so that a run of ready responses cannot starve other connections.
                    tokio::task::coop::consume_budget().await;
                    let may_read = matches!(drained, Drained::Empty) && !self.is_eof;
                    let next = poll_fn(|cx| self.poll_next(cx, may_read)).await?;
                    open.touch(&self.thread);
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
        while let Some(first) = self.delayed.front_mut() {
            let Poll::Ready(reply) = first.as_mut().poll(cx) else { break };
            self.delayed.pop_front();
            let reply = reply?;
            let last = reply.last;
            self.outbox.push(reply);
            if last {
                return Poll::Ready(Ok(Drained::Ended));
            }
            has_response = true;
            if self.outbox.memory_bytes() > OUTBOX_BYTES {
                return Poll::Ready(Ok(Drained::Full));
            }
        }
        if has_response {
            return Poll::Ready(self.drain_held().map_err(ConnectionError::Closed));
        }
        if may_read { self.poll_read(cx) } else { Poll::Pending }
    }

    /// Reads from the socket and handles the complete frames. A short read means that the socket is drained;
    /// using `poll_read` lets the runtime see this and skip a system call that would return nothing.
    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<Result<Drained, ConnectionError>> {
        let begun = self.buffered.len();
        if begun <= CARRY_BYTES {
            let thread = self.thread.clone();
            let mut scratch = thread.scratch.borrow_mut();
            let mut buffer = ReadBuf::new(&mut scratch[begun..]);
            ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buffer))?;
            let read = buffer.filled().len();
            if read > 0 {
                self.turn_bytes += read;
                scratch[..begun].copy_from_slice(&self.buffered);
                let all = &scratch[..begun + read];
                let (used, drained) = self.drain(all)?;
                self.hold(&all[used..]);
                return Poll::Ready(Ok(drained));
            }
        } else {
            let space = self.reserve_for_frame()?;
            let read = ready!(pin!(self.stream.read_buf(&mut (&mut self.buffered).limit(space))).poll(cx))?;
            if read > 0 {
                self.turn_bytes += read;
                return Poll::Ready(self.drain_held().map_err(ConnectionError::Closed));
            }
        }
        self.is_eof = true;
        Poll::Ready(Ok(Drained::Empty))
    }

    /// Keeps the unhandled bytes for later.
    fn hold(&mut self, rest: &[u8]) {
        self.buffered.clear();
        if rest.is_empty() && self.buffered.capacity() > KEEP_BYTES {
            self.thread.give_back(std::mem::take(&mut self.buffered));
        }
        self.buffered.extend_from_slice(rest);
    }

    /// Reserves space for the rest of an incomplete frame and returns its size. The buffer at most doubles
    /// (or grows by `GROW_BYTES`), so a length prefix alone cannot force a large allocation. One extra byte
    /// makes the last read a short one, which shows that the socket is drained.
    fn reserve_for_frame(&mut self) -> Result<usize, ConnectionError> {
        let missing = match frame_size(&self.buffered, self.thread.limits.request_max_bytes)? {
            Some(size) => (4 + size).saturating_sub(self.buffered.len()),
            None => GROW_BYTES,
        };
        let space = missing.min(self.buffered.len().max(GROW_BYTES)) + 1;
        if self.buffered.capacity() - self.buffered.len() < space {
            self.thread.lend(&mut self.buffered, space);
        }
        Ok(space)
    }

    fn drain_held(&mut self) -> Result<Drained, CloseReason> {
        if self.buffered.is_empty() {
            return Ok(self.idle_state());
        }
        let mut buffered = std::mem::take(&mut self.buffered);
        let (used, drained) = self.drain(&buffered)?;
        if used == buffered.len() {
            buffered.clear();
            if buffered.capacity() > KEEP_BYTES {
                self.thread.give_back(std::mem::take(&mut buffered));
            }
        } else {
            buffered.drain(..used);
        }
        self.buffered = buffered;
        Ok(drained)
    }

    /// Handles complete frames from the front of `data` until none is left or one must wait. Returns the
    /// number of bytes consumed and the reason for stopping.
    fn drain(&mut self, data: &[u8]) -> Result<(usize, Drained), CloseReason> {
        let mut used = 0;
        while !self.context.channel.is_muted()
            && let Some(size) = frame_size(&data[used..], self.thread.limits.request_max_bytes)?
        {
            let Some(frame) = data[used + 4..].get(..size) else { break };
            let is_produce = frame.first_chunk() == Some(&(ApiKey::Produce as i16).to_be_bytes());
            let may_overlap = is_produce && self.overlaps && self.delayed.len() < MAX_PIPELINED_PRODUCE;
            if !self.delayed.is_empty() && !may_overlap {
                return Ok((used, Drained::Blocked));
            }
            used += 4 + size;
            match throttling::serve(&self.thread, &self.context, frame)? {
                Outcome::Reply(reply) if !self.delayed.is_empty() => {
                    self.delayed.push_back(Box::pin(future::ready(Ok(reply))));
                }
                Outcome::Reply(reply) => {
                    let last = reply.last;
                    self.outbox.push(reply);
                    if last {
                        return Ok((used, Drained::Ended));
                    }
                    if self.outbox.memory_bytes() > OUTBOX_BYTES {
                        return Ok((used, Drained::Full));
                    }
                }
                Outcome::NoResponse => {}
                Outcome::Delayed(pending) => {
                    self.delayed.push_back(pending);
                    self.overlaps = is_produce;
                }
                Outcome::Exclusive(pending) => {
                    self.delayed.push_back(pending);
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
