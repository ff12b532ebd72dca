//! A TLS connection after the handshake. rustls only encrypts and decrypts records here, and the socket is
//! read and written in large chunks. By default rustls would read 4 KiB at a time and return one record per
//! call.

use std::cell::RefCell;
use std::io::{self, BufRead as _, IoSlice, Write};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::rustls::ServerConnection;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::server::TlsStream;

use crate::reply::outbox::{Outbox, SendError};

/// The size of one read or one encrypted chunk: eight full TLS records. At most this much is buffered for a
/// slow client.
const CHUNK_BYTES: usize = 128 * 1024;
/// An upper bound on the TLS record overhead of one chunk.
const TLS_OVERHEAD_BYTES: usize = 512;
/// After sending this many bytes, a connection yields to the thread's other connections.
const YIELD_BYTES: usize = 1024 * 1024;
/// The most plaintext in one TLS record.
const RECORD_BYTES: usize = 16 * 1024;
const PAGE_BYTES: usize = 4096;
/// The offset of a chunk within its memory page. rustls copies each record to offset 5 of a page, and AMD Zen
/// 3 copies 30 times slower if the destination's page offset is 1 to 31 bytes above the source's.
const CHUNK_PAGE_OFFSET: usize = PAGE_BYTES / 2 + 5;

/// Runs `work` with the thread's chunk buffer, which is allocated on first use.
fn with_chunk<T>(work: impl FnOnce(&mut [u8]) -> T) -> T {
    thread_local! {
        static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; PAGE_BYTES + CHUNK_BYTES]);
    }
    BUFFER.with_borrow_mut(|space| {
        let at = CHUNK_PAGE_OFFSET.wrapping_sub(space.as_ptr().addr()) % PAGE_BYTES;
        work(&mut space[at..][..CHUNK_BYTES])
    })
}

/// A socket and its TLS session.
pub(crate) struct Encrypted {
    socket: TcpStream,
    session: ServerConnection,
    /// Ciphertext that was read but did not fit into the caller's buffer.
    ahead: Vec<u8>,
    /// The most bytes that are encrypted at a time.
    chunk_bytes: usize,
}

impl From<TlsStream<TcpStream>> for Encrypted {
    fn from(stream: TlsStream<TcpStream>) -> Encrypted {
        let (socket, mut session) = stream.into_inner();
        // No limit is needed, because the session gets one chunk at a time.
        session.set_buffer_limit(None);
        Encrypted { socket, session, ahead: Vec::new(), chunk_bytes: CHUNK_BYTES }
    }
}

impl Encrypted {
    /// Returns the certificates that the client has presented.
    pub(crate) fn peer_certificates(&self) -> Option<&[CertificateDer<'static>]> {
        self.session.peer_certificates()
    }

    pub(crate) fn limit_chunks(&mut self, bytes: usize) {
        self.chunk_bytes = (bytes - bytes % RECORD_BYTES).clamp(RECORD_BYTES, CHUNK_BYTES);
    }

    /// Encrypts and sends the queue, up to its end or to data that is not in the page cache. Calls `on_progress` after each write that makes progress.
    pub(crate) fn poll_send(
        &mut self,
        cx: &mut Context<'_>,
        outbox: &mut Outbox,
        on_progress: &impl Fn(),
    ) -> Poll<Result<(), SendError>> {
        let mut encrypted = 0;
        loop {
            while self.session.wants_write() {
                ready!(self.socket.poll_write_ready(cx)).map_err(SendError::Socket)?;
                match self.session.write_tls(&mut NonBlocking(&self.socket)) {
                    Ok(0) => return Poll::Ready(Err(SendError::Socket(io::ErrorKind::WriteZero.into()))),
                    Ok(_) => on_progress(),
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                    Err(error) => return Poll::Ready(Err(SendError::Socket(error))),
                }
            }
            if outbox.is_empty() {
                return Poll::Ready(Ok(()));
            }
            if encrypted >= YIELD_BYTES {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            let filled = with_chunk(|chunk| {
                let filled = outbox.gather(&mut chunk[..self.chunk_bytes]).map_err(SendError::File)?;
                self.session.writer().write_all(&chunk[..filled]).map_err(SendError::Socket)?;
                Ok(filled)
            })?;
            if filled == 0 {
                return Poll::Ready(Ok(()));
            }
            encrypted += filled;
        }
    }

    /// Decrypts the buffered records and then those in `ciphertext` until `out` is full, and keeps the rest.
    /// Returns whether the client sent `close_notify`. An error is repeated on the next call.
    fn decrypt(&mut self, mut ciphertext: &[u8], out: &mut ReadBuf<'_>) -> io::Result<bool> {
        loop {
            let decrypted = self.session.process_new_packets();
            let mut reader = self.session.reader();
            while out.remaining() > 0 {
                let contents = match reader.fill_buf() {
                    Ok([]) => return Ok(true),
                    Ok(contents) => contents,
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                    Err(error) => return Err(error),
                };
                let taken = contents.len().min(out.remaining());
                out.put_slice(&contents[..taken]);
                reader.consume(taken);
            }
            if let Err(error) = decrypted {
                // Try to send the TLS alert, without blocking.
                let _ = self.session.write_tls(&mut NonBlocking(&self.socket));
                return Err(io::Error::new(io::ErrorKind::InvalidData, error));
            }
            if ciphertext.is_empty() || out.remaining() == 0 {
                self.ahead = ciphertext.to_vec();
                return Ok(false);
            }
            self.session.read_tls(&mut ciphertext).inspect_err(|_| self.ahead = ciphertext.to_vec())?;
        }
    }
}

impl AsyncRead for Encrypted {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let (this, space) = (self.get_mut(), out.remaining());
        let ahead = std::mem::take(&mut this.ahead);
        let mut is_over = this.decrypt(&ahead, out);
        // Return the data that preceded an end of stream or an error first.
        while out.remaining() == space && !is_over? && space > 0 {
            is_over = ready!(with_chunk(|chunk| -> Poll<io::Result<bool>> {
                let mut ciphertext =
                    ReadBuf::new(&mut chunk[..(space + TLS_OVERHEAD_BYTES).min(CHUNK_BYTES)]);
                ready!(Pin::new(&mut this.socket).poll_read(cx, &mut ciphertext))?;
                Poll::Ready(match ciphertext.filled() {
                    [] => Err(io::ErrorKind::UnexpectedEof.into()),
                    ciphertext => this.decrypt(ciphertext, out),
                })
            }));
        }
        Poll::Ready(Ok(()))
    }
}

/// A `Write` adapter that returns `WouldBlock` instead of waiting for the socket.
struct NonBlocking<'a>(&'a TcpStream);

impl Write for NonBlocking<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }

    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.try_write_vectored(parts)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests;
