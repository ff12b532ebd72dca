//! The transport of a client connection: plaintext or TLS.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, ReadBuf};
use tokio::net::TcpStream;

use super::encrypted::Encrypted;
use crate::reply::outbox::{Outbox, Unsent};

/// The byte stream of a connection.
pub(crate) enum Transport {
    Plain(TcpStream),
    Tls(Box<Encrypted>),
}

impl Transport {
    /// Sends the whole queue. Calls `moved` after each write that makes progress.
    pub(crate) async fn flush(&mut self, outbox: &mut Outbox, moved: impl Fn()) -> Result<(), Unsent> {
        match self {
            Transport::Plain(stream) => outbox.flush(stream, moved).await,
            Transport::Tls(stream) => poll_fn(|cx| stream.poll_send(cx, outbox, &moved)).await,
        }
    }
}

impl AsyncRead for Transport {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match &mut *self {
            Transport::Plain(stream) => Pin::new(stream).poll_read(cx, buf),
            Transport::Tls(stream) => Pin::new(&mut **stream).poll_read(cx, buf),
        }
    }
}
