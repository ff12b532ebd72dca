//! Forwards client telemetry (KIP-714) to an OpenTelemetry collector by OTLP over gRPC, one push at a time.

use std::io;
use std::task::{Context, Poll};
use std::thread::JoinHandle;
use std::time::Duration;

use bytes::Bytes;
use hyper::body::Incoming;
use hyper::client::conn::http2::{self, SendRequest};
use hyper::http::uri::{PathAndQuery, Scheme};
use hyper::{Request, Response, Uri};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use prost::Message;
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout};
use tonic::body::Body;
use tonic::client::Grpc;
use tonic::codegen::{BoxFuture, Service};
use tonic::{Code, Status};
use tonic_prost::ProstCodec;
use tracing::{debug, info, warn};

/// The queue capacity. Further pushes are rejected.
const QUEUE_CAPACITY: usize = 64;
/// The timeout of one export call.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(10);
/// The total time for which a push is retried.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
/// The initial retry backoff. It doubles after each attempt.
const INITIAL_BACKOFF: Duration = Duration::from_millis(200);
const EXPORT: &str = "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export";

/// A background exporter to an OpenTelemetry collector. Dropping it stops the thread and discards queued
/// pushes.
#[derive(Debug)]
pub struct Collector {
    pushes: mpsc::Sender<Bytes>,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Collector {
    /// Starts exporting to `address` (`host:port`). The collector need not be reachable yet.
    ///
    /// # Errors
    /// Fails if the thread or its runtime cannot be created.
    pub fn start(address: String) -> io::Result<Collector> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_io()
            .enable_time()
            .max_blocking_threads(1)
            .build()?;
        let (pushes, waiting) = mpsc::channel(QUEUE_CAPACITY);
        let (stop, stopped) = oneshot::channel();
        let thread = std::thread::Builder::new().name("telemetry".into()).spawn(move || {
            runtime.block_on(async move {
                tokio::select! {
                    () = Exporter { address, grpc: None, is_failing: false }.run(waiting) => {}
                    _ = stopped => {}
                }
            });
            // Do not wait for a DNS lookup in progress.
            runtime.shutdown_background();
        })?;
        Ok(Collector { pushes, stop: Some(stop), thread: Some(thread) })
    }

    /// Returns a function that queues an encoded `MetricsData` without blocking. It returns false if the
    /// queue is full.
    pub fn intake(&self) -> impl Fn(Vec<u8>) -> bool + Send + Sync + use<> {
        let pushes = self.pushes.clone();
        move |metrics| pushes.try_send(metrics.into()).is_ok()
    }
}

impl Drop for Collector {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            warn!("the telemetry exporter thread panicked");
        }
    }
}

/// The OTLP export request. Its elements come from clients and are forwarded unchanged.
#[derive(Clone, PartialEq, Message)]
struct ExportMetricsServiceRequest {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    resource_metrics: Vec<Bytes>,
}

#[derive(Clone, PartialEq, Message)]
struct ExportMetricsServiceResponse {
    #[prost(message, optional, tag = "1")]
    partial_success: Option<PartialSuccess>,
}

#[derive(Clone, PartialEq, Message)]
struct PartialSuccess {
    #[prost(int64, tag = "1")]
    rejected_data_points: i64,
    #[prost(string, tag = "2")]
    error_message: String,
}

/// The exporter's connection state.
struct Exporter {
    address: String,
    grpc: Option<Grpc<Connection>>,
    /// Whether the last push failed. A failure is logged once, until a push succeeds again.
    is_failing: bool,
}

impl Exporter {
    async fn run(mut self, mut waiting: mpsc::Receiver<Bytes>) {
        while let Some(push) = waiting.recv().await {
            let Ok(push) = ExportMetricsServiceRequest::decode(push) else { continue };
            let sent = self.send(push).await;
            match &sent {
                Ok(()) if self.is_failing => {
                    info!("the collector at {} is accepting client metrics again", self.address)
                }
                Err(status) if !self.is_failing => warn!(
                    "failed to export client metrics to the collector at {}, dropping them: {}: {}; next: check that it serves OTLP over gRPC, or remove ottla.telemetry.collector",
                    self.address,
                    status.code(),
                    status.message()
                ),
                _ => {}
            }
            self.is_failing = sent.is_err();
        }
    }

    /// Sends a push, retrying on retriable errors.
    async fn send(&mut self, push: ExportMetricsServiceRequest) -> Result<(), Status> {
        let (since, mut pause) = (Instant::now(), INITIAL_BACKOFF);
        loop {
            let sent = timeout(EXPORT_TIMEOUT, self.export(push.clone())).await;
            let Err(status) = sent
                .unwrap_or_else(|_| Err(Status::deadline_exceeded("timed out waiting for the collector")))
            else {
                return Ok(());
            };
            // Reconnect after any error.
            self.grpc = None;
            if !is_retriable(status.code()) || since.elapsed() + pause > RETRY_TIMEOUT {
                return Err(status);
            }
            debug!("retrying the export of client metrics: {status}");
            sleep(pause).await;
            pause *= 2;
        }
    }

    async fn export(&mut self, push: ExportMetricsServiceRequest) -> Result<(), Status> {
        let grpc = match &mut self.grpc {
            Some(grpc) => grpc,
            none => none.insert(
                connect(&self.address).await.map_err(|error| Status::unavailable(error.to_string()))?,
            ),
        };
        grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
        let codec = ProstCodec::<ExportMetricsServiceRequest, ExportMetricsServiceResponse>::default();
        let response =
            grpc.unary(tonic::Request::new(push), PathAndQuery::from_static(EXPORT), codec).await?;
        if let Some(partly) =
            response.into_inner().partial_success.filter(|partly| partly.rejected_data_points > 0)
        {
            let PartialSuccess { rejected_data_points, error_message } = partly;
            debug!("the collector rejected {rejected_data_points} data points: {error_message}");
        }
        Ok(())
    }
}

/// Returns whether OTLP defines this status as retriable.
fn is_retriable(code: Code) -> bool {
    use Code::{Aborted, Cancelled, DataLoss, DeadlineExceeded, OutOfRange, Unavailable};
    matches!(code, Aborted | Cancelled | DataLoss | DeadlineExceeded | OutOfRange | Unavailable)
}

type Failed = Box<dyn std::error::Error + Send + Sync>;

async fn connect(address: &str) -> Result<Grpc<Connection>, Failed> {
    let origin = Uri::builder().scheme(Scheme::HTTP).authority(address).path_and_query("/").build()?;
    Ok(Grpc::with_origin(Connection::open(address).await?, origin))
}

/// An HTTP/2 connection, adapted to tonic's `Service` interface.
pub(crate) struct Connection(SendRequest<Body>);

impl Connection {
    async fn open(address: &str) -> Result<Connection, Failed> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let http2 = http2::Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .handshake(TokioIo::new(stream));
        let (sender, connection) = http2.await?;
        tokio::spawn(async move {
            if let Err(error) = connection.await {
                debug!("the connection to the collector failed: {error}");
            }
        });
        Ok(Connection(sender))
    }
}

impl Service<Request<Body>> for Connection {
    type Response = Response<Incoming>;
    type Error = hyper::Error;
    type Future = BoxFuture<Self::Response, Self::Error>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), hyper::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        Box::pin(self.0.send_request(request))
    }
}

#[cfg(test)]
pub(crate) mod tests;
