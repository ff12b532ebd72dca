//! State shared by the connections of one network thread.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use ottla_config::NodeConfig;

use crate::fetch::WatermarkDelay;
use crate::lifecycle::clock::wall_ms;
use crate::partition::CompressionBuffers;
use crate::services::Services;

/// The size of the I/O buffer that a thread's connections take turns to use.
const SCRATCH_BYTES: usize = 256 * 1024;
/// The largest frame buffer that is kept for reuse. Memory returned to the OS costs a page fault per page
/// when it is used again.
const SPARE_BYTES: usize = 2 * 1024 * 1024;

/// Socket settings.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    /// `socket.request.max.bytes`.
    pub(crate) request_max_bytes: i32,
    /// `connections.max.idle.ms`; negative for never.
    pub(crate) idle_ms: i64,
    /// `socket.send.buffer.bytes`; -1 for the OS default.
    pub(crate) send_buffer_bytes: i32,
    /// `socket.receive.buffer.bytes`; -1 for the OS default.
    pub(crate) receive_buffer_bytes: i32,
}

impl Limits {
    pub(crate) fn of(config: &NodeConfig) -> Limits {
        Limits {
            request_max_bytes: config.sockets.request_max_bytes,
            idle_ms: config.sockets.max_idle_ms.unwrap_or(-1),
            send_buffer_bytes: config.sockets.send_buffer_bytes.unwrap_or(-1),
            receive_buffer_bytes: config.sockets.receive_buffer_bytes.unwrap_or(-1),
        }
    }
}

/// The services and buffers shared by a network thread's connections.
pub(crate) struct NetThread {
    pub(crate) services: Arc<Services>,
    pub(crate) limits: Limits,
    pub(crate) scratch: RefCell<Box<[u8]>>,
    pub(crate) compression_buffers: RefCell<CompressionBuffers>,
    /// An empty buffer for a long frame.
    spare: RefCell<Vec<u8>>,
    pub(crate) watermark_delay: Rc<WatermarkDelay>,
    started: Instant,
}

impl NetThread {
    pub(crate) fn new(services: Arc<Services>, limits: Limits) -> NetThread {
        NetThread {
            services,
            limits,
            scratch: RefCell::new(vec![0; SCRATCH_BYTES].into_boxed_slice()),
            compression_buffers: RefCell::default(),
            spare: RefCell::default(),
            watermark_delay: Rc::default(),
            started: Instant::now(),
        }
    }

    pub(crate) fn now_ms(&self) -> i64 {
        wall_ms()
    }

    /// Reserves `more` bytes in `held`, swapping in the spare buffer if that is large enough.
    pub(crate) fn lend(&self, held: &mut Vec<u8>, more: usize) {
        let mut spare = self.spare.borrow_mut();
        if spare.capacity() >= held.len() + more {
            spare.extend_from_slice(held);
            *held = std::mem::take(&mut *spare);
        } else {
            held.reserve_exact(more);
        }
    }

    /// Keeps a frame buffer for reuse if it is at least as large as the current spare and within the size
    /// limit.
    pub(crate) fn give_back(&self, mut held: Vec<u8>) {
        let mut spare = self.spare.borrow_mut();
        if (spare.capacity()..=SPARE_BYTES).contains(&held.capacity()) {
            held.clear();
            *spare = held;
        }
    }

    /// Milliseconds since the thread was started.
    pub(crate) fn running_ms(&self) -> i64 {
        self.started.elapsed().as_millis() as i64
    }
}
