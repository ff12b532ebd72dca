//! The transport of a client connection: plaintext or TLS.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, ReadBuf};
use tokio::net::TcpStream;

use super::encrypted::Encrypted;
use crate::reply::outbox::{Outbox, SendError};

/// The byte stream of a connection.
pub(crate) enum Transport {
    Plain(TcpStream),
    Tls(Box<Encrypted>),
}

impl Transport {
    /// Limits the encrypted bytes that are buffered for a slow client.
    pub(crate) fn limit_buffering(&mut self, bytes: usize) {
        if let Transport::Tls(stream) = self {
            stream.limit_chunks(bytes);
        }
    }

    /// Sends the whole queue. Calls `on_progress` after each write that makes progress.
    pub(crate) async fn flush(
        &mut self,
        outbox: &mut Outbox,
        on_progress: impl Fn() + Sync,
    ) -> Result<(), SendError> {
        match self {
            Transport::Plain(stream) => outbox.flush(stream, on_progress).await,
            Transport::Tls(stream) => loop {
                poll_fn(|cx| stream.poll_send(cx, outbox, &on_progress)).await?;
                if outbox.is_empty() {
                    return Ok(());
                }
                outbox.wait_for_disk().await;
            },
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
