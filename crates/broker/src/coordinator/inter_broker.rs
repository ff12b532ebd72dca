//! Inter-broker requests other than replication, such as transaction verification and WriteTxnMarkers.
//!
//! The connections run on the node's main thread, whichever thread sends the request.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::{Backoff, CallError, Peer, Peers, Security};
use ottla_config::NodeConfig;
use ottla_protocol::ErrorCode;
use ottla_protocol::wire::Request;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tracing::{error, info};

use crate::config::connections;
use crate::metadata::cache::MetadataCache;

/// The initial and maximum reconnect backoff.
const PAUSES: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(500));

type Job = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Sends requests to other brokers.
pub(crate) struct InterBrokerChannel {
    metadata: Arc<MetadataCache>,
    listener: String,
    peers: Peers,
    jobs: mpsc::UnboundedSender<Job>,
    to_do: Mutex<Option<mpsc::UnboundedReceiver<Job>>>,
}

impl InterBrokerChannel {
    pub(crate) fn new(
        config: &NodeConfig,
        security: Security,
        metadata: Arc<MetadataCache>,
    ) -> InterBrokerChannel {
        let listener = config.listeners.inter_broker_name.clone();
        let backoff = Backoff { first: PAUSES.0, most: PAUSES.1 };
        let peers = Peers::secured((connections::broker(config), security), backoff, || 0, |_, _| ());
        let (jobs, to_do) = mpsc::unbounded_channel();
        InterBrokerChannel { metadata, listener, peers, jobs, to_do: Mutex::new(Some(to_do)) }
    }

    /// Runs the queued requests until the node stops.
    pub(crate) async fn run(self: Arc<Self>) {
        let to_do = self.to_do.lock().take();
        let Some(mut to_do) = to_do else { return };
        while let Some(job) = to_do.recv().await {
            tokio::spawn(job);
        }
    }

    /// Sends a request to `broker`, without retries.
    ///
    /// # Errors
    /// `NETWORK_EXCEPTION` if there is no response, `UNSUPPORTED_VERSION` if the broker does not support the request,
    /// and `COORDINATOR_NOT_AVAILABLE` if the broker is not in the metadata.
    pub(crate) async fn call<R>(&self, broker: i32, request: R) -> Result<R::Response, ErrorCode>
    where
        R: Request<Response: Send> + Send + Sync + 'static,
    {
        self.call_from_version(broker, request, R::MIN_VERSION).await
    }

    /// Like [`InterBrokerChannel::call`], for a request that needs at least version `lowest`.
    pub(crate) async fn call_from_version<R>(
        &self,
        broker: i32,
        request: R,
        lowest: i16,
    ) -> Result<R::Response, ErrorCode>
    where
        R: Request<Response: Send> + Send + Sync + 'static,
    {
        let image = self.metadata.image();
        let endpoint = image.broker(broker).and_then(|known| known.endpoint(&self.listener));
        let endpoint = endpoint.ok_or(ErrorCode::CoordinatorNotAvailable)?;
        let peer = Peer { id: broker, host: endpoint.host.to_string(), port: endpoint.port };
        let (sender, receiver) = oneshot::channel();
        let peers = self.peers.clone();
        let job = async move {
            // The caller may have given up.
            let _ = sender.send(send_request(&peers, &peer, &request, lowest).await);
        };
        let _ = self.jobs.send(Box::pin(job));
        // The sender is dropped only when the node stops.
        receiver.await.unwrap_or(Err(ErrorCode::NetworkException))
    }
}

async fn send_request<R: Request>(
    peers: &Peers,
    peer: &Peer,
    request: &R,
    lowest: i16,
) -> Result<R::Response, ErrorCode> {
    let connection = peers.connection(peer).await.map_err(|error| {
        info!("failed to connect to broker {}: {error}", peer.id);
        ErrorCode::NetworkException
    })?;
    if connection.version_of::<R>().is_ok_and(|version| version < lowest) {
        return Err(ErrorCode::UnsupportedVersion);
    }
    connection.call(request).await.map_err(|error| match error {
        CallError::Timeout(_) => {
            // Drop the connection, so that a late response is discarded.
            peers.forget(peer);
            ErrorCode::NetworkException
        }
        CallError::Unsupported { .. } => ErrorCode::UnsupportedVersion,
        CallError::Encode(_) | CallError::Decode(_) => {
            error!("{} to broker {}: {error}; check which releases the two nodes run", R::NAME, peer.id);
            ErrorCode::NetworkException
        }
        error => {
            info!("request to broker {} failed: {error}", peer.id);
            ErrorCode::NetworkException
        }
    })
}
