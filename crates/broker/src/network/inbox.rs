//! The receive buffer of one connection, within the limits of the [request memory](crate::request::memory).

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::sync::OwnedSemaphorePermit;

use super::ConnectionHandle;
use crate::request::thread::NetThread;

/// A connection releases an empty buffer that is larger than this.
const KEEP_BYTES: usize = 32 * 1024;

/// Received bytes that are not handled yet: an incomplete frame, or frames blocked by a delayed response.
pub(super) struct Inbox {
    pub(super) bytes: Vec<u8>,
    memory: Memory,
    /// The bytes charged to the thread for a buffer without a reservation.
    charged: usize,
    thread: Arc<NetThread>,
    handle: Arc<ConnectionHandle>,
}

enum Memory {
    Unreserved,
    Waiting(Pin<Box<dyn Future<Output = OwnedSemaphorePermit> + Send>>),
    /// The buffer has room for the whole first frame.
    Reserved {
        _permit: OwnedSemaphorePermit,
    },
}

impl Inbox {
    pub(super) fn new(thread: Arc<NetThread>, handle: Arc<ConnectionHandle>, bytes: Vec<u8>) -> Inbox {
        Inbox { bytes, memory: Memory::Unreserved, charged: 0, thread, handle }
    }

    /// Returns whether the first frame has its own memory, or is waiting for it.
    pub(super) fn is_reserving(&self) -> bool {
        !matches!(self.memory, Memory::Unreserved)
    }

    /// Waits for the memory of the first frame, which has `size` bytes, and makes room for it and one byte more.
    pub(super) fn poll_reserve(&mut self, cx: &mut Context<'_>, size: usize) -> Poll<()> {
        let memory = &self.thread.memory;
        let permit = loop {
            match &mut self.memory {
                Memory::Reserved { .. } => return Poll::Ready(()),
                Memory::Waiting(reserving) => break ready!(reserving.as_mut().poll(cx)),
                Memory::Unreserved => match memory.pool(size).try_reserve(size) {
                    Some(permit) => break permit,
                    None => self.memory = Memory::Waiting(Box::pin(memory.pool(size).clone().reserve(size))),
                },
            }
        };
        self.memory = Memory::Reserved { _permit: permit };
        let mut buffer = memory.take_buffer(size + 1);
        buffer.extend_from_slice(&self.bytes);
        self.bytes = buffer;
        memory.charge(&mut self.charged, 0);
        self.handle.set_receiving(Some((size, self.bytes.len())), &self.thread);
        Poll::Ready(())
    }

    /// Leaves the queue for memory. Memory that is granted while the connection is not reading would be held for nothing.
    pub(super) fn stop_waiting(&mut self) {
        if matches!(self.memory, Memory::Waiting(_)) {
            self.memory = Memory::Unreserved;
        }
    }

    /// Replaces the contents with `rest`.
    pub(super) fn hold(&mut self, rest: &[u8]) {
        self.bytes.clear();
        self.bytes.extend_from_slice(rest);
        self.settle();
    }

    /// Takes back the buffer, whose first `used` bytes have been handled.
    pub(super) fn consume(&mut self, mut bytes: Vec<u8>, used: usize) {
        if used > 0 && self.is_reserving() {
            self.bytes = bytes[used..].to_vec();
            self.thread.memory.give_back(bytes);
            self.memory = Memory::Unreserved;
            self.handle.set_receiving(None, &self.thread);
        } else {
            bytes.drain(..used);
            self.bytes = bytes;
        }
        if !matches!(self.memory, Memory::Reserved { .. }) {
            self.settle();
        }
    }

    /// Frees an oversized buffer, and charges the thread for what remains.
    fn settle(&mut self) {
        if self.bytes.capacity() > KEEP_BYTES.max(2 * self.bytes.len())
            || (self.bytes.is_empty() && self.charged > 0)
        {
            self.bytes.shrink_to_fit();
        }
        self.thread.memory.charge(&mut self.charged, self.bytes.capacity());
    }
}

impl Drop for Inbox {
    fn drop(&mut self) {
        self.thread.memory.charge(&mut self.charged, 0);
    }
}
