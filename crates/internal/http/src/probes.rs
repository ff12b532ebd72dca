//! A whole server for a few small endpoints that need only the path of a request, such as probes and metrics.

use std::sync::Arc;
use std::time::Duration;

use hyper::header::{CONNECTION, CONTENT_TYPE, HeaderValue};
use hyper::{Request, Response, StatusCode};
use tokio::net::TcpListener;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tracing::debug;

use crate::{Connections, Limits, accept, serve_http1};

const MAX_CONNECTIONS: usize = 32;
const TIMEOUT: Duration = Duration::from_secs(10);
const LIMITS: Limits = Limits {
    head_bytes: 16 << 10,
    setup: TIMEOUT,
    idle: TIMEOUT,
    lifetime: Some(TIMEOUT),
    allows_half_close: false,
};

/// The response to a probe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Probe {
    /// The HTTP status.
    pub status: u16,
    /// The value of Content-Type.
    pub content_type: &'static str,
    /// The body.
    pub body: String,
}

/// Serves one request on each connection, until the future is dropped. `respond` gets the path.
pub async fn serve_probes<F>(
    listener: TcpListener,
    tls: Option<Arc<ServerConfig>>,
    respond: impl Fn(&str) -> F + Clone + Send + Sync + 'static,
) where
    F: Future<Output = Probe> + Send + 'static,
{
    let mut connections = Connections::new(MAX_CONNECTIONS);
    loop {
        let (stream, peer) =
            accept(&listener, |error| debug!("failed to accept a connection: {error}")).await;
        let (tls, respond) = (tls.clone(), respond.clone());
        connections.spawn(peer.ip(), |activity| async move {
            let handle = |request: Request<_>| response(respond(request.uri().path()));
            let served = match tls {
                None => serve_http1(stream, &LIMITS, &activity, handle).await,
                Some(tls) => match timeout(TIMEOUT, TlsAcceptor::from(tls).accept(stream)).await {
                    Ok(Ok(stream)) => serve_http1(stream, &LIMITS, &activity, handle).await,
                    Ok(Err(error)) => return debug!("the TLS handshake with {peer} failed: {error}"),
                    Err(_) => return,
                },
            };
            if let Err(error) = served {
                debug!("the connection from {peer} failed: {error}");
            }
        });
    }
}

async fn response(probe: impl Future<Output = Probe>) -> Response<String> {
    let Probe { status, content_type, body } = probe.await;
    let mut response = Response::new(body);
    *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    response
}
