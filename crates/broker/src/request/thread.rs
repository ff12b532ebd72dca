//! State shared by the connections of one network thread.

use std::sync::Arc;
use std::time::Instant;

use ottla_config::NodeConfig;
use ottla_metrics::network::ThreadMetrics;

use super::memory::RequestMemory;
use crate::fetch::FetchThread;
use crate::lifecycle::clock::wall_ms;
use crate::services::Services;

/// Socket settings.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    /// `socket.request.max.bytes`.
    pub(crate) request_max_bytes: i32,
    /// `connections.max.idle.ms`; negative for never.
    pub(crate) idle_ms: i64,
    /// `socket.send.buffer.bytes`; `None` lets the OS tune the buffer.
    pub(crate) send_buffer_bytes: Option<usize>,
    /// `socket.receive.buffer.bytes`; `None` lets the OS tune the buffer.
    pub(crate) receive_buffer_bytes: Option<usize>,
}

impl Limits {
    pub(crate) fn of(config: &NodeConfig) -> Limits {
        // Kafka's default of 100 KiB applies only if it is set, because it limits a connection to that much per round trip.
        let buffer = |key: &str, bytes: Option<i32>| {
            let is_default = !config.settings().is_set(key) && bytes == Some(config.settings().int(key));
            usize::try_from(bytes?).ok().filter(|bytes| *bytes > 0 && !is_default)
        };
        Limits {
            request_max_bytes: config.sockets.request_max_bytes,
            idle_ms: config.sockets.max_idle_ms.unwrap_or(-1),
            send_buffer_bytes: buffer("socket.send.buffer.bytes", config.sockets.send_buffer_bytes),
            receive_buffer_bytes: buffer("socket.receive.buffer.bytes", config.sockets.receive_buffer_bytes),
        }
    }
}

/// The services and memory shared by a network thread's connections.
pub(crate) struct NetThread {
    pub(crate) services: Arc<Services>,
    pub(crate) limits: Limits,
    pub(crate) memory: RequestMemory,
    pub(crate) fetch: Arc<FetchThread>,
    pub(crate) metrics: Arc<ThreadMetrics>,
    started: Instant,
}

impl NetThread {
    pub(crate) fn new(services: Arc<Services>, memory: RequestMemory, name: &str) -> NetThread {
        let (limits, fetch) = (
            Limits::of(&services.config.current()),
            FetchThread::new(services.replicas.clone(), services.inter_broker.clone()),
        );
        let metrics = services.network.thread(name);
        NetThread { services, limits, memory, fetch, metrics, started: Instant::now() }
    }

    pub(crate) fn now_ms(&self) -> i64 {
        wall_ms()
    }

    /// Milliseconds since the thread was started.
    pub(crate) fn running_ms(&self) -> i64 {
        self.started.elapsed().as_millis() as i64
    }
}
