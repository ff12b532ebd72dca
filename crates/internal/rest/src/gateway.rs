//! The entry points of the API, and the state that all requests share.

use std::io::Read as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::Incoming;
use hyper::header::CONTENT_ENCODING;
use hyper::{Request, Response};
use ottla_http::{Buffer, Memory};

use crate::call::Call;
use crate::clients::Clients;
use crate::consume::{Bookmarks, Slots};
use crate::error::{BAD_REQUEST, Error, Result, WRONG_MEDIA_TYPE};
use crate::host::{Caller, Host, Settings};
use crate::owner::Owners;
use crate::reply::{Body, Reply};
use crate::{produce, routes};

const CLEANUP_INTERVAL: Duration = Duration::from_secs(1);

/// The HTTP API of one broker.
pub struct Gateway {
    pub(crate) host: Arc<dyn Host>,
    pub(crate) settings: Settings,
    pub(crate) memory: Memory,
    pub(crate) clients: Clients,
    pub(crate) owners: Owners,
    pub(crate) slots: Arc<Slots>,
    pub(crate) bookmarks: Bookmarks,
    pub(crate) produced: AtomicU64,
    pub(crate) consumed: AtomicU64,
    pub(crate) replayed: AtomicU64,
}

/// The counters and gauges of a [`Gateway`].
#[derive(Debug, Clone, Copy)]
pub struct Statistics {
    /// The records that were written.
    pub produced: u64,
    /// The records that were returned.
    pub consumed: u64,
    /// The requests whose idempotency key was known.
    pub replayed: u64,
    /// The consumer instances, queues, streams and reads that are open.
    pub consumers: usize,
}

impl std::fmt::Debug for Gateway {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Gateway").field("settings", &self.settings).finish_non_exhaustive()
    }
}

impl Gateway {
    /// Creates a gateway. Run [`Gateway::maintain`] on the runtime that serves it.
    pub fn new(host: Arc<dyn Host>, settings: Settings) -> Arc<Gateway> {
        Arc::new(Gateway {
            memory: Memory::new(settings.max_body_bytes),
            clients: Clients::new(host.clone(), &settings),
            owners: Owners::default(),
            slots: Arc::new(Slots::new(&settings)),
            bookmarks: Bookmarks::default(),
            produced: AtomicU64::new(0),
            consumed: AtomicU64::new(0),
            replayed: AtomicU64::new(0),
            host,
            settings,
        })
    }

    /// Serves a request. Dropping the future loses no records, but those of the request may still be written.
    pub async fn respond(self: &Arc<Self>, caller: Caller, request: Request<Incoming>) -> Response<Body> {
        let (head, body) = request.into_parts();
        let call = match Call::new(self.clone(), caller, head) {
            Ok(call) => call,
            Err(error) => return error.into(),
        };
        let media_type = call.media_type();
        let reply = self.serve(call, body).await.and_then(|reply| self.hold(reply));
        reply.unwrap_or_else(Reply::from).into_response(media_type)
    }

    async fn serve(&self, mut call: Call, mut body: Incoming) -> Result<Reply> {
        let mut received = self.memory.buffer();
        if produce::may_stream(&call, &body) && !produce::arrives_promptly(&mut body, &mut received).await? {
            return Box::pin(produce::stream(call, body, received)).await;
        }
        received.read(body).await?;
        call.body = self.decompress(&call, received)?;
        routes::serve(Arc::new(call)).await
    }

    fn decompress(&self, call: &Call, received: Buffer) -> Result<Bytes> {
        match call.header(CONTENT_ENCODING).map(str::to_ascii_lowercase).as_deref() {
            None | Some("identity") => return Ok(received.into_bytes()),
            Some("gzip" | "x-gzip") => {}
            Some(other) => {
                let why = format!("the Content-Encoding {other} is not supported; use gzip, or none");
                return Err(Error::new(WRONG_MEDIA_TYPE, why));
            }
        }
        let mut decoder = flate2::bufread::MultiGzDecoder::new(received.as_ref());
        let (mut plain, mut piece) = (self.memory.buffer(), vec![0; 32 << 10]);
        loop {
            match decoder.read(&mut piece) {
                Ok(0) => return Ok(plain.into_bytes()),
                Ok(count) => plain
                    .push(&piece[..count])
                    .map_err(|error| Error::from(error).at("after decompression"))?,
                Err(error) => {
                    return Err(Error::new(BAD_REQUEST, format!("the body is not valid gzip: {error}")));
                }
            }
        }
    }

    /// Counts a response with records against the memory until it is written. A client would repeat any other request whose
    /// response is withheld, although it has taken effect.
    fn hold(&self, mut reply: Reply) -> Result<Reply> {
        reply.body = match self.memory.hold(reply.body.clone()) {
            Ok(held) => held,
            Err(error) if reply.receipt.is_some() => return Err(error.into()),
            Err(_) => reply.body,
        };
        Ok(reply)
    }

    /// Serves a message from the gateway of another broker, which the host has authorized.
    pub async fn receive(self: Arc<Self>, message: Bytes) -> Bytes {
        crate::owner::receive(self, message).await
    }

    /// Closes what is idle, and gives up the state that this broker no longer owns. It never returns.
    pub async fn maintain(self: Arc<Self>) {
        loop {
            tokio::time::sleep(CLEANUP_INTERVAL).await;
            self.clients.close_idle();
            self.bookmarks.close_idle();
            self.owners.maintain(&self);
        }
    }

    /// Returns the current figures.
    pub fn statistics(&self) -> Statistics {
        Statistics {
            produced: self.produced.load(Ordering::Relaxed),
            consumed: self.consumed.load(Ordering::Relaxed),
            replayed: self.replayed.load(Ordering::Relaxed),
            consumers: self.slots.count(),
        }
    }
}
