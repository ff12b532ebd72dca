//! Per-connection telemetry state: the client's software, and the client instance to forget on close.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;
use uuid::Uuid;

use super::ClientTelemetry;

/// The software name and version of a client that has not reported them.
const UNKNOWN: &str = "unknown";

/// The telemetry state of one connection.
#[derive(Default)]
pub struct TelemetryConnection {
    /// Name and version, from ApiVersions.
    software: Mutex<Option<(String, String)>>,
    instance: Mutex<Option<ClientInstance>>,
}

struct ClientInstance {
    telemetry: Arc<ClientTelemetry>,
    number: u64,
    id: Uuid,
}

impl TelemetryConnection {
    /// Records the client software from ApiVersions.
    pub fn set_software(&self, name: &str, version: &str) {
        *self.software.lock() = Some((name.to_owned(), version.to_owned()));
    }

    /// Name and version of the client's software.
    pub fn software(&self) -> (String, String) {
        self.software.lock().clone().unwrap_or_else(|| (UNKNOWN.to_owned(), UNKNOWN.to_owned()))
    }

    /// Returns the state that carries over once the client has authenticated.
    pub fn known(&self) -> TelemetryConnection {
        TelemetryConnection { software: Mutex::new(self.software.lock().clone()), instance: Mutex::default() }
    }

    /// Associates client instance `id` with this connection and returns the connection's number.
    pub(super) fn attach(&self, telemetry: &Arc<ClientTelemetry>, id: Uuid) -> u64 {
        let mut instance = self.instance.lock();
        let instance = instance.get_or_insert_with(|| ClientInstance {
            telemetry: telemetry.clone(),
            number: telemetry.connections.fetch_add(1, Ordering::Relaxed),
            id,
        });
        instance.id = id;
        instance.number
    }
}

impl Drop for TelemetryConnection {
    fn drop(&mut self) {
        if let Some(ClientInstance { telemetry, number, id }) = self.instance.get_mut().take() {
            telemetry.disconnected(id, number);
        }
    }
}

impl fmt::Debug for TelemetryConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TelemetryConnection")
    }
}
