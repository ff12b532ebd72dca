//! A switch with which tests isolate a node from the network.

use std::future::Future;
use std::sync::Arc;

use tokio::sync::watch;

/// A switch that simulates a network partition around one node. It starts open, and clones share its state.
#[derive(Clone, Debug)]
pub struct Gate(Arc<watch::Sender<bool>>);

impl Default for Gate {
    fn default() -> Gate {
        Gate(Arc::new(watch::Sender::new(true)))
    }
}

impl Gate {
    /// Opens or closes the gate. Closing it drops the existing connections and makes new ones hang.
    pub fn open(&self, is_open: bool) {
        self.0.send_replace(is_open);
    }

    /// Returns whether the gate is open.
    pub fn is_open(&self) -> bool {
        *self.0.borrow()
    }

    /// Waits until the gate is in the given state. The future does not keep the gate alive.
    pub fn becomes(&self, is_open: bool) -> impl Future<Output = ()> + Send + 'static {
        let mut changes = self.0.subscribe();
        async move {
            // All handles were dropped, so the state can never change.
            if changes.wait_for(|now| *now == is_open).await.is_err() {
                std::future::pending().await
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;
    use crate::{ConnectError, Connection, Options, Security};

    #[tokio::test]
    async fn closed_gate_blocks_connections() {
        let gate = Gate::default();
        gate.open(false);
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let options = Options { connect_timeout: Duration::from_millis(50), ..Options::default() };
        let security = Security::default().behind(gate.clone());
        let refused = Connection::secured("localhost", port, &options, &security);
        assert!(matches!(refused.await, Err(ConnectError::Timeout { .. })));
        assert!(timeout(Duration::from_millis(20), listener.accept()).await.is_err(), "nobody came");
        gate.open(true);
        timeout(Duration::from_secs(5), gate.becomes(true)).await.expect("it is open");
    }
}
