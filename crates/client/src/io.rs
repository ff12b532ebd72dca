//! Socket I/O: coalesces requests into vectored writes and splits the input into response frames.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use foldhash::HashMap;
use ottla_protocol::frame::LENGTH_BYTES;
use ottla_protocol::wire::Gathered;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot, watch};

use crate::{CallError, CloseReason};

/// The correlation id at the front of a response.
const CORRELATION_BYTES: usize = 4;
/// The buffer for a large frame grows as data arrives, in steps of this size or of the size received so far.
const GROW_BYTES: usize = 1 << 20;
/// The bounds of the read buffer size. It follows the size of the previous frame, so that one system call
/// usually reads a whole response and shows that the socket is drained.
const READ_BUFFER_BYTES: std::ops::RangeInclusive<usize> = 1 << 10..=256 << 10;
/// The maximum number of requests per write.
const GATHER: usize = 64;

/// The buffers of one framed request.
pub(crate) type Outgoing = VecDeque<Bytes>;
/// A response frame without its length and correlation id.
pub(crate) type RawResponse = Result<Bytes, CallError>;

/// The in-flight requests by correlation id, or the close reason once the connection is closed.
#[derive(Debug, Default)]
pub(crate) struct Pending(Mutex<Waiting>);

#[derive(Debug)]
enum Waiting {
    Open(HashMap<i32, oneshot::Sender<RawResponse>>),
    Closed(CloseReason),
}

impl Default for Waiting {
    fn default() -> Waiting {
        Waiting::Open(HashMap::default())
    }
}

impl Pending {
    /// Registers a request. Fails if the connection is closed.
    pub(crate) fn add(
        &self,
        correlation: i32,
        response: oneshot::Sender<RawResponse>,
    ) -> Result<(), CallError> {
        match &mut *self.0.lock() {
            Waiting::Open(waiting) => {
                waiting.insert(correlation, response);
                Ok(())
            }
            Waiting::Closed(reason) => Err(CallError::Closed(reason.clone())),
        }
    }

    pub(crate) fn remove(&self, correlation: i32) -> Option<oneshot::Sender<RawResponse>> {
        match &mut *self.0.lock() {
            Waiting::Open(waiting) => waiting.remove(&correlation),
            Waiting::Closed(_) => None,
        }
    }

    pub(crate) fn closed(&self) -> Option<CloseReason> {
        match &*self.0.lock() {
            Waiting::Open(_) => None,
            Waiting::Closed(reason) => Some(reason.clone()),
        }
    }

    /// Fails all in-flight requests. The first close reason is kept.
    fn close(&self, reason: &CloseReason) {
        let mut state = self.0.lock();
        if let Waiting::Open(waiting) = &mut *state {
            let waiting = std::mem::take(waiting);
            *state = Waiting::Closed(reason.clone());
            drop(state);
            for (_, response) in waiting {
                // The caller may have dropped its future.
                let _ = response.send(Err(CallError::Closed(reason.clone())));
            }
        }
    }
}

/// Splits an encoded request into the buffers of a vectored write.
pub(crate) fn pieces(bytes: Vec<u8>, gathered: Vec<Gathered>) -> Outgoing {
    let bytes = Bytes::from(bytes);
    let mut pieces = VecDeque::with_capacity(1 + 2 * gathered.len());
    let mut from = 0;
    for part in gathered {
        pieces.push_back(bytes.slice(from..part.at));
        from = part.at;
        let records = part.records.as_bytes().expect("CLIENT-1 the record data of a request is in memory");
        pieces.push_back(records.clone());
    }
    pieces.push_back(bytes.slice(from..));
    pieces.retain(|piece| !piece.is_empty());
    pieces
}

/// The state that the I/O task uses to close a connection and notify its users.
pub(crate) struct Lifecycle {
    pub(crate) pending: Arc<Pending>,
    pub(crate) ended: watch::Sender<Option<CloseReason>>,
    pub(crate) close: Arc<tokio::sync::Notify>,
    /// The SASL session lifetime; 0 means unlimited.
    pub(crate) lifetime_ms: i64,
    /// The descriptor that a probe uses. It ends with the task.
    pub(crate) probed: Option<Arc<OwnedFd>>,
}

/// Runs a connection until all senders of `outgoing` are dropped, it is closed explicitly, or the socket
/// fails.
pub(crate) async fn run<I: AsyncRead + Unpin, O: AsyncWrite + Unpin>(
    (input, output): (I, O),
    outgoing: mpsc::Receiver<Outgoing>,
    Lifecycle { pending, ended, close, lifetime_ms, probed }: Lifecycle,
    max_frame_bytes: usize,
) {
    let reason = tokio::select! {
        reason = read(input, &pending, max_frame_bytes) => reason,
        reason = write(output, outgoing) => reason,
        () = close.notified() => CloseReason::Local,
        // The server would close an expired SASL session at its next request. Close it earlier; callers
        // reconnect.
        () = tokio::time::sleep(Duration::from_millis(lifetime_ms.unsigned_abs() / 10 * 9)), if lifetime_ms > 0 => {
            CloseReason::Ended
        }
    };
    drop(probed);
    pending.close(&reason);
    ended.send_replace(Some(reason));
}

async fn write<O: AsyncWrite + Unpin>(mut output: O, mut outgoing: mpsc::Receiver<Outgoing>) -> CloseReason {
    let mut batch = Vec::with_capacity(GATHER);
    loop {
        if outgoing.recv_many(&mut batch, GATHER).await == 0 {
            return CloseReason::Local;
        }
        let mut pieces = Pieces(batch.drain(..).flatten().collect());
        let written = async { output.write_all_buf(&mut pieces).await.and(output.flush().await) };
        if let Err(error) = written.await {
            return CloseReason::of(&error);
        }
    }
}

async fn read<I: AsyncRead + Unpin>(input: I, pending: &Pending, max_frame_bytes: usize) -> CloseReason {
    let mut input = Input { input, buffer: BytesMut::new(), read_size: *READ_BUFFER_BYTES.start() };
    loop {
        match input.frame(max_frame_bytes).await {
            Ok(Ok((correlation, body))) => {
                if let Some(response) = pending.remove(correlation) {
                    let _ = response.send(Ok(body));
                }
            }
            Ok(Err(reason)) => return reason,
            Err(error) => return CloseReason::of(&error),
        }
    }
}

/// Reads response frames from a socket.
struct Input<I> {
    input: I,
    /// Received bytes that are not yet returned as a frame.
    buffer: BytesMut,
    /// The capacity to reserve for the next read.
    read_size: usize,
}

impl<I: AsyncRead + Unpin> Input<I> {
    /// Reads one frame. Allocation follows the bytes received, not the declared length.
    async fn frame(&mut self, max_frame_bytes: usize) -> io::Result<Result<(i32, Bytes), CloseReason>> {
        while self.buffer.len() < LENGTH_BYTES {
            self.buffer.reserve(self.read_size);
            self.more().await?;
        }
        let length = self.buffer.get_i32();
        let size = match usize::try_from(length) {
            Ok(size) if (CORRELATION_BYTES..=max_frame_bytes).contains(&size) => size,
            _ => return Ok(Err(CloseReason::FrameLength(length.into()))),
        };
        // One spare byte makes the read short, which shows that the socket is drained.
        self.read_size =
            (LENGTH_BYTES + size + 1).clamp(*READ_BUFFER_BYTES.start(), *READ_BUFFER_BYTES.end());
        while self.buffer.len() < size {
            let left = size - self.buffer.len();
            self.buffer.reserve((left + 1).min(self.buffer.len().max(GROW_BYTES)));
            self.more().await?;
        }
        let mut frame = self.buffer.split_to(size);
        let correlation = frame.get_i32();
        Ok(Ok((correlation, frame.freeze())))
    }

    async fn more(&mut self) -> io::Result<()> {
        match self.input.read_buf(&mut self.buffer).await? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(()),
        }
    }
}

/// The buffers of several requests as one `Buf`.
struct Pieces(VecDeque<Bytes>);

impl Buf for Pieces {
    fn remaining(&self) -> usize {
        self.0.iter().map(Bytes::len).sum()
    }

    fn chunk(&self) -> &[u8] {
        self.0.front().map_or(&[], |piece| piece)
    }

    fn chunks_vectored<'a>(&'a self, to: &mut [IoSlice<'a>]) -> usize {
        let count = to.len().min(self.0.len());
        for (slot, piece) in to.iter_mut().zip(&self.0) {
            *slot = IoSlice::new(piece);
        }
        count
    }

    fn advance(&mut self, mut n: usize) {
        while let Some(front) = self.0.front_mut() {
            if n < front.len() {
                return front.advance(n);
            }
            n -= front.len();
            self.0.pop_front();
        }
        assert!(n == 0, "CLIENT-2 no more bytes are written than there are");
    }
}
