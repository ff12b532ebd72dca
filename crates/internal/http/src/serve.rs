//! Serves the requests of one connection, and closes it when it has been idle or open for too long.

use std::convert::Infallible;
use std::error::Error;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::connections::{Activity, InProgress};

/// The extra time for a response that is being written when its connection expires.
const GRACE: Duration = Duration::from_secs(30);

/// The limits of a connection.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// The size of a request's headers. It is also the size of the read buffer.
    pub head_bytes: usize,
    /// The time for the headers of the first request.
    pub setup: Duration,
    /// The time from a response until the headers of the next request. HTTP/2 sends a ping after it instead.
    pub idle: Duration,
    /// The time after which a connection accepts no further request.
    pub lifetime: Option<Duration>,
    /// Whether a client may close its side and still get the response. If not, closing cancels the request.
    pub allows_half_close: bool,
}

/// An extension of a response that is a stream which stays open. Its connection does not expire, and is the last to make room.
#[derive(Debug, Clone, Copy)]
pub struct Watch;

/// The protocol of a new connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// A TLS handshake.
    Tls,
    /// HTTP/1, or anything unknown.
    Http1,
    /// HTTP/2 without TLS.
    Http2,
}

impl Protocol {
    /// Peeks at the first bytes. No HTTP/1 request starts like a TLS handshake or the HTTP/2 preface.
    ///
    /// # Errors
    /// The client leaves without sending anything, as a probe does.
    pub async fn of(stream: &TcpStream) -> io::Result<Protocol> {
        const HANDSHAKE: u8 = 0x16;
        const PREFACE: [u8; 3] = *b"PRI";
        let mut first = [0; PREFACE.len()];
        loop {
            let count = stream.peek(&mut first).await?;
            match &first[..count] {
                [] => return Err(io::ErrorKind::UnexpectedEof.into()),
                [HANDSHAKE, ..] => return Ok(Protocol::Tls),
                bytes if *bytes == PREFACE => return Ok(Protocol::Http2),
                bytes if !PREFACE.starts_with(bytes) => return Ok(Protocol::Http1),
                // The next byte decides.
                _ => sleep(Duration::from_millis(10)).await,
            }
        }
    }
}

/// Serves HTTP/1 until the connection closes or expires.
///
/// # Errors
/// The connection fails, or a request is malformed.
pub async fn serve_http1<F, B>(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    limits: &Limits,
    activity: &Arc<Activity>,
    handle: impl Fn(Request<Incoming>) -> F,
) -> hyper::Result<()>
where
    F: Future<Output = Response<B>>,
    B: Body<Error: Into<Box<dyn Error + Send + Sync>>> + Unpin + 'static,
{
    let connection = http1::Builder::new()
        .header_read_timeout(None)
        .max_buf_size(limits.head_bytes)
        .half_close(limits.allows_half_close)
        // A response is not copied, so its memory counts until it is written.
        .writev(true)
        .serve_connection(
            TokioIo::new(stream),
            service_fn(|request| tracked(activity.begin_request(), handle(request))),
        );
    let expired = async {
        tokio::select! {
            () = aged(limits) => {}
            () = idled(limits, activity) => {}
        }
    };
    drive(connection, expired, limits, activity, http1::Connection::graceful_shutdown).await
}

/// Serves HTTP/2 until the connection closes or reaches its lifetime.
///
/// # Errors
/// The connection fails.
#[cfg(feature = "http2")]
pub async fn serve_http2<F, B>(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    limits: &Limits,
    activity: &Arc<Activity>,
    handle: impl Fn(Request<Incoming>) -> F,
) -> hyper::Result<()>
where
    F: Future<Output = Response<B>> + Send + 'static,
    B: Body<Data: Send, Error: Into<Box<dyn Error + Send + Sync>>> + Send + Unpin + 'static,
{
    use hyper::server::conn::http2;
    use hyper_util::rt::{TokioExecutor, TokioTimer};

    const MAX_STREAMS: u32 = 32;
    let connection = http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .max_concurrent_streams(MAX_STREAMS)
        .max_header_list_size(limits.head_bytes as u32)
        .max_send_buf_size(limits.head_bytes)
        // Detect peers that vanish without closing the connection.
        .keep_alive_interval(limits.idle)
        .keep_alive_timeout(limits.idle)
        .serve_connection(
            TokioIo::new(stream),
            service_fn(|request| tracked(activity.begin_request(), handle(request))),
        );
    drive(connection, aged(limits), limits, activity, http2::Connection::graceful_shutdown).await
}

async fn tracked<B>(
    mut in_progress: InProgress,
    response: impl Future<Output = Response<B>>,
) -> Result<Response<Tracked<B>>, Infallible> {
    let response = response.await;
    if response.extensions().get::<Watch>().is_some() {
        in_progress.become_watch();
    }
    Ok(response.map(|body| Tracked { body, in_progress }))
}

/// A body that keeps its request in progress until it is dropped.
struct Tracked<B> {
    body: B,
    in_progress: InProgress,
}

impl<B: Body + Unpin> Body for Tracked<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        let frame = Pin::new(&mut self.body).poll_frame(context);
        self.in_progress.note_sending(frame.is_ready());
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

async fn aged(limits: &Limits) {
    match limits.lifetime {
        Some(lifetime) => sleep(lifetime).await,
        None => std::future::pending().await,
    }
}

/// Waits until the connection has been idle for too long. A request only moves the deadline, and touches no timer.
async fn idled(limits: &Limits, activity: &Activity) {
    let mut deadline = Instant::now() + limits.setup;
    loop {
        sleep_until(deadline).await;
        let (usage, now) = (activity.usage(), Instant::now());
        deadline = if usage.requests > 0 { usage.stalled_since.unwrap_or(now) } else { usage.last_used }
            + limits.idle;
        if !usage.has_served || deadline <= now {
            return;
        }
    }
}

/// Drives a connection until it closes. Once it has expired it accepts no new requests: those in progress get a grace period,
/// and watches continue for as long as their client reads.
async fn drive<C: Future<Output = hyper::Result<()>>>(
    connection: C,
    expired: impl Future<Output = ()>,
    limits: &Limits,
    activity: &Activity,
    end: impl FnOnce(Pin<&mut C>),
) -> hyper::Result<()> {
    let mut connection = pin!(connection);
    // A connection that is still writing a buffered response looks idle, so it keeps the rest of its lifetime.
    let end_of_life = Instant::now() + limits.lifetime.unwrap_or_default();
    tokio::select! {
        biased;
        ended = connection.as_mut() => return ended,
        () = expired => end(connection.as_mut()),
    }
    match activity.usage() {
        usage if !usage.has_served => Ok(()),
        usage
            if usage.watches > 0 && usage.stalled_since.is_none_or(|since| since.elapsed() < limits.idle) =>
        {
            connection.await
        }
        _ => timeout_at(end_of_life.max(Instant::now()) + GRACE, connection).await.unwrap_or(Ok(())),
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::time::timeout;

    use super::*;

    const MOMENT: Duration = Duration::from_millis(20);

    /// Sends `bytes`, and returns all that the server sends until it closes the connection.
    async fn exchange(bytes: &[u8]) -> String {
        let limits = Limits {
            head_bytes: 8 << 10,
            setup: MOMENT,
            idle: MOMENT,
            lifetime: None,
            allows_half_close: false,
        };
        let (mut client, server) = tokio::io::duplex(1 << 10);
        client.write_all(bytes).await.unwrap();
        let slow = |_| async {
            sleep(5 * MOMENT).await;
            Response::new("late".to_owned())
        };
        let activity = Activity::new();
        timeout(GRACE / 2, serve_http1(server, &limits, &activity, slow)).await.expect("it expires").ok();
        let mut text = String::new();
        client.read_to_string(&mut text).await.unwrap();
        text
    }

    #[tokio::test]
    async fn only_an_idle_connection_expires() {
        assert_eq!(exchange(b"").await, "");
        assert_eq!(exchange(b"GET /unfin").await, "");
        let response = exchange(b"GET / HTTP/1.1\r\n\r\nGET /unfin").await;
        assert!(response.ends_with("late") && !response.contains("connection: close"), "{response}");
    }
}
