//! Runs planning and reassignments on threads of their own.
//!
//! Planning takes seconds of CPU time on a large cluster, which the port's thread cannot spare. A run also outlives
//! the console's client, which is closed when idle and has short timeouts.

use std::sync::Arc;

use hyper::StatusCode;
use ottla_client::{Cluster, Properties};
use tokio::sync::{Semaphore, oneshot};

use crate::api::{ApiError, Call};

/// The settings with which a thread connects as the caller.
pub(super) struct Connector {
    bootstrap: String,
    properties: Properties,
}

impl Connector {
    /// Copies the credentials of `cluster`, which is the caller's client.
    pub(super) fn of(call: &Call, cluster: &Cluster) -> Connector {
        let (mut nodes, own) = (cluster.nodes(), call.shared.node.status().node_id);
        // This node's metadata is what the rest of the console shows.
        if nodes.iter().any(|node| node.id == own) {
            nodes.retain(|node| node.id == own);
        }
        let addresses: Vec<String> = nodes.iter().map(|node| node.address()).collect();
        // Kafka's default timeouts, with which a run survives a controller failover.
        let properties = cluster
            .properties()
            .clone()
            .with("default.api.timeout.ms", "60000")
            .with("request.timeout.ms", "30000");
        Connector { bootstrap: addresses.join(","), properties }
    }

    pub(super) async fn connect(&self) -> Result<Cluster, String> {
        Cluster::connect(&self.bootstrap, &self.properties).await.map_err(|error| error.to_string())
    }
}

/// Runs a future to completion on a new thread. If the thread cannot start, `work` and the sender are dropped.
pub(super) fn spawn<F>(work: impl FnOnce() -> F + Send + 'static) -> oneshot::Receiver<F::Output>
where
    F: Future + 'static,
    F::Output: Send + 'static,
{
    let (sender, receiver) = oneshot::channel();
    let thread = std::thread::Builder::new().name("ops-reassign".into()).spawn(move || {
        match tokio::runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => _ = sender.send(runtime.block_on(work())),
            Err(error) => tracing::warn!("failed to create the runtime for a reassignment: {error}"),
        }
    });
    if let Err(error) = thread {
        tracing::warn!("failed to start the thread for a reassignment: {error}");
    }
    receiver
}

/// Runs `work` with a new client of the caller and waits for its result. It finishes even if the request is dropped.
pub(super) async fn run<T, F>(
    call: &Call,
    cluster: &Cluster,
    permits: &Arc<Semaphore>,
    work: impl FnOnce(Cluster) -> F + Send + 'static,
) -> Result<T, ApiError>
where
    T: Send + 'static,
    F: Future<Output = Result<T, String>> + 'static,
{
    let failed = || ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, NO_THREAD);
    let busy = "this node is busy with other reassignment requests; try again in a moment";
    let permit = permits
        .clone()
        .try_acquire_owned()
        .map_err(|_| ApiError::new(StatusCode::TOO_MANY_REQUESTS, busy))?;
    let connector = Connector::of(call, cluster);
    let result = spawn(move || async move {
        let _permit = permit;
        work(connector.connect().await?).await
    });
    result.await.map_err(|_| failed())?.map_err(|why| ApiError::new(StatusCode::CONFLICT, one_line(&why)))
}

pub(super) const NO_THREAD: &str = "failed to start a thread; see the node's log";

/// Joins the `next:` line of a command's error to its cause.
pub(super) fn one_line(message: &str) -> String {
    message.replace("\n    next: ", ". Next: ").replace("\n    ", "; ")
}
