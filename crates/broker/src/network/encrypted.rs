//! A connection with TLS, once hands are shaken. The library only seals and opens records here; the socket is read and
//! written in large pieces. Left to itself it would ask the system for 4 KiB at a time, and hand over one record a call.

use std::cell::RefCell;
use std::io::{self, BufRead as _, IoSlice, Write};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::rustls::ServerConnection;
use tokio_rustls::server::TlsStream;

use crate::reply::outbox::{Outbox, Unsent};

/// So much is read at a time, and so much is sealed: eight whole records. No more than that waits for a slow client.
const PIECE_BYTES: usize = 128 * 1024;
/// What the records of a piece are longer than their contents, and a little.
const SEALS_BYTES: usize = 512;
const PAGE_BYTES: usize = 4096;
/// Where in its page a piece begins. The library copies each record to the fifth byte of a page, and AMD's Zen 3 copies
/// thirty times slower where the target lies 1 to 31 bytes further into its page than the source.
const PIECE_AT: usize = PAGE_BYTES / 2 + 5;

/// Lends the thread's room for a piece, which a thread without TLS never makes.
fn with_piece<T>(work: impl FnOnce(&mut [u8]) -> T) -> T {
    thread_local! {
        static ROOM: RefCell<Vec<u8>> = RefCell::new(vec![0; PAGE_BYTES + PIECE_BYTES]);
    }
    ROOM.with_borrow_mut(|room| {
        let at = PIECE_AT.wrapping_sub(room.as_ptr().addr()) % PAGE_BYTES;
        work(&mut room[at..][..PIECE_BYTES])
    })
}

/// A socket, and the session on it.
pub(crate) struct Encrypted {
    socket: TcpStream,
    session: ServerConnection,
    /// What was read, and for whose contents there was no room.
    ahead: Vec<u8>,
}

impl From<TlsStream<TcpStream>> for Encrypted {
    fn from(stream: TlsStream<TcpStream>) -> Encrypted {
        let (socket, mut session) = stream.into_inner();
        // It is given one piece at a time.
        session.set_buffer_limit(None);
        Encrypted { socket, session, ahead: Vec::new() }
    }
}

impl Encrypted {
    /// Sends everything; `moved` is called whenever the client has taken some of it.
    pub(crate) fn poll_send(
        &mut self,
        cx: &mut Context<'_>,
        outbox: &mut Outbox,
        moved: &impl Fn(),
    ) -> Poll<Result<(), Unsent>> {
        loop {
            while self.session.wants_write() {
                ready!(self.socket.poll_write_ready(cx)).map_err(Unsent::Socket)?;
                match self.session.write_tls(&mut AtOnce(&self.socket)) {
                    Ok(0) => return Poll::Ready(Err(Unsent::Socket(io::ErrorKind::WriteZero.into()))),
                    Ok(_) => moved(),
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                    Err(error) => return Poll::Ready(Err(Unsent::Socket(error))),
                }
            }
            if outbox.is_empty() {
                return Poll::Ready(Ok(()));
            }
            with_piece(|piece| {
                let filled = outbox.gather(piece).map_err(Unsent::File)?;
                self.session.writer().write_all(&piece[..filled]).map_err(Unsent::Socket)
            })?;
        }
    }

    /// Opens the records that there are, and then those of `sealed`, until `out` is full; the rest is kept. The answer says
    /// whether the client has said that nothing follows. An error comes again with the next call.
    fn open(&mut self, mut sealed: &[u8], out: &mut ReadBuf<'_>) -> io::Result<bool> {
        loop {
            let opened = self.session.process_new_packets();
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
            if let Err(error) = opened {
                // The alert that says why, if there is room for it.
                let _ = self.session.write_tls(&mut AtOnce(&self.socket));
                return Err(io::Error::new(io::ErrorKind::InvalidData, error));
            }
            if sealed.is_empty() || out.remaining() == 0 {
                self.ahead = sealed.to_vec();
                return Ok(false);
            }
            self.session.read_tls(&mut sealed).inspect_err(|_| self.ahead = sealed.to_vec())?;
        }
    }
}

impl AsyncRead for Encrypted {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let (this, room) = (self.get_mut(), out.remaining());
        let ahead = std::mem::take(&mut this.ahead);
        let mut is_over = this.open(&ahead, out);
        // What has come before an end or an error is handed over first.
        while out.remaining() == room && !is_over? && room > 0 {
            is_over = ready!(with_piece(|piece| -> Poll<io::Result<bool>> {
                let mut sealed = ReadBuf::new(&mut piece[..(room + SEALS_BYTES).min(PIECE_BYTES)]);
                ready!(Pin::new(&mut this.socket).poll_read(cx, &mut sealed))?;
                Poll::Ready(match sealed.filled() {
                    [] => Err(io::ErrorKind::UnexpectedEof.into()),
                    sealed => this.open(sealed, out),
                })
            }));
        }
        Poll::Ready(Ok(()))
    }
}

/// A socket that takes what it has room for, and does not wait.
struct AtOnce<'a>(&'a TcpStream);

impl Write for AtOnce<'_> {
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
