//! Ends the leader lease with the connection that has granted it, before the controller channel has noticed the loss.
//!
//! Early fencing follows the end of that connection within tens of milliseconds. When a paused process resumes, its network
//! threads can run before the channel's thread, and would acknowledge `acks=1` records as a leader that has been replaced.

use std::sync::atomic::{AtomicI64, Ordering};

use ottla_client::SocketProbe;
use parking_lot::Mutex;

/// How long one inspection of the socket holds. The controller needs at least 20 ms to fence a broker early.
const INSPECTION_MS: i64 = 5;

/// The connection that has carried the last heartbeat.
#[derive(Debug, Default)]
pub(crate) struct ControllerContact {
    /// `None` if this node is the active controller.
    socket: Mutex<Option<SocketProbe>>,
    open_until_ms: AtomicI64,
}

impl ControllerContact {
    /// Call this once the lease of a heartbeat's response is published.
    pub(crate) fn set(&self, socket: Option<SocketProbe>) {
        *self.socket.lock() = socket;
    }

    /// Returns whether the connection was open a moment ago.
    pub(super) fn is_open(&self, now_ms: i64) -> bool {
        if now_ms < self.open_until_ms.load(Ordering::Relaxed) {
            return true;
        }
        let socket = self.socket.lock().clone();
        let is_open = socket.is_none_or(|socket| socket.is_open());
        if is_open {
            self.open_until_ms.fetch_max(now_ms + INSPECTION_MS, Ordering::Relaxed);
        }
        is_open
    }
}
