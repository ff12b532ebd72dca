//! The send queue of one connection. Queued responses are written together, in as few system calls as possible.
//!
//! Large slices of a log go from the page cache to the socket with `sendfile`. Small ones are read into the thread's buffer
//! together with the bytes around them. A response that waits for its client therefore holds no record data and no mapping.
//! Pages that are not cached are loaded by the log directory's threads first.
//!
//! A slice was verified when its response was built. If it has waited long or missed the page cache since, it is verified again.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes};
use ottla_log::Slice;
use rustix::io::Errno;
use tokio::io::Interest;
use tokio::net::TcpStream;

use crate::reply::{InsertData, Reply};
use crate::storage::nonblocking::{self, Retry};

/// A part of this size or more is sent by a call of its own. For a smaller one, copying costs less than the call.
const DIRECT_BYTES: usize = 32 * 1024;
/// The size of the buffer in which small parts are gathered.
const GATHER_BYTES: usize = 256 * 1024;
/// The bounds of one send. After this many bytes, the connection also yields to the thread's others.
const MIN_WINDOW: usize = 64 * 1024;
const MAX_WINDOW: usize = 1024 * 1024;
/// The size charged to [`Outbox::memory_bytes`] for a file slice.
const FILE_PART_BYTES: usize = 384;
/// For how long the pages of a verified slice are assumed to stay in the page cache.
const VERIFIED_FOR: Duration = Duration::from_secs(1);
/// An empty queue keeps room for this many parts.
const KEPT_PARTS: usize = 16;

enum Part {
    Bytes(Bytes),
    File(Slice),
}

impl Part {
    fn len(&self) -> usize {
        match self {
            Part::Bytes(bytes) => bytes.len(),
            Part::File(slice) => slice.len(),
        }
    }

    fn is_direct(&self) -> bool {
        self.len() >= DIRECT_BYTES && !matches!(self, Part::File(slice) if slice.file().is_none())
    }
}

/// The reason why sending failed.
#[derive(Debug)]
pub(crate) enum SendError {
    /// The client is gone.
    Socket(io::Error),
    /// The record data of a response cannot be read.
    File(io::Error),
}

/// The unsent parts of responses, in order.
#[derive(Default)]
pub(crate) struct Outbox {
    parts: VecDeque<Part>,
    memory_bytes: usize,
    retry: Retry,
    /// How many bytes at the front of the queue need no second verification, and since when. `None` without a file slice.
    verified: Option<(usize, Instant)>,
}

impl Outbox {
    /// Appends a response to the queue.
    pub(crate) fn push(&mut self, reply: Reply) {
        let mut bytes = Bytes::from(reply.bytes);
        let mut taken = 0;
        self.parts.reserve(2 * reply.inserts.len() + 1);
        for insert in reply.inserts {
            let before = bytes.split_to(insert.at - taken);
            taken = insert.at;
            self.push_bytes(before);
            match insert.data {
                InsertData::Bytes(data) => self.push_bytes(data),
                InsertData::File(slice) if slice.is_empty() => {}
                InsertData::File(slice) => match slice.in_memory() {
                    Some(data) => self.push_bytes(data),
                    None => {
                        self.memory_bytes += FILE_PART_BYTES;
                        self.parts.push_back(Part::File(slice));
                        self.verified.get_or_insert_with(|| (usize::MAX, Instant::now()));
                    }
                },
            }
        }
        self.push_bytes(bytes);
    }

    fn push_bytes(&mut self, bytes: Bytes) {
        if !bytes.is_empty() {
            self.memory_bytes += bytes.len();
            self.parts.push_back(Part::Bytes(bytes));
        }
    }

    /// Returns the memory held by the queue. A file slice counts as a small constant.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// Returns whether everything has been sent.
    pub(crate) fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// Sends the whole queue. Calls `on_progress` after each write that makes progress.
    pub(crate) async fn flush(
        &mut self,
        stream: &TcpStream,
        on_progress: impl Fn(),
    ) -> Result<(), SendError> {
        let (mut window, mut since_yield) = (MAX_WINDOW, 0);
        while !self.parts.is_empty() {
            stream.writable().await.map_err(SendError::Socket)?;
            match self.send_some(stream, window) {
                Ok(None) => self.wait_for_disk().await,
                Ok(Some((sent, offered))) => {
                    self.advance(sent);
                    on_progress();
                    // Read no more for a slow client than it takes.
                    window = (2 * if sent < offered { sent } else { window }).clamp(MIN_WINDOW, MAX_WINDOW);
                    since_yield += sent;
                }
                Err(SendError::Socket(error)) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
            if since_yield >= MAX_WINDOW && !self.parts.is_empty() {
                since_yield = 0;
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    /// Waits until the front of the queue is likely to be in the page cache.
    pub(crate) async fn wait_for_disk(&mut self) {
        Box::pin(self.retry.wait()).await;
        self.verified.iter_mut().for_each(|(bytes, _)| *bytes = 0);
    }

    /// Returns how many bytes at the front of the queue may be sent, which is 0 if they are not in the page cache.
    fn verified_bytes(&mut self) -> io::Result<usize> {
        match self.verified {
            None => return Ok(usize::MAX),
            Some((bytes, since)) if bytes > 0 && since.elapsed() < VERIFIED_FOR => return Ok(bytes),
            Some(_) => {}
        }
        let bytes = self.retry.attempt(|retry| {
            let mut verified = 0;
            for part in &mut self.parts {
                let mut len = part.len().min(MAX_WINDOW - verified);
                if let Part::File(slice) = part {
                    match nonblocking::verifying(slice, len, |slice| slice.verify_again(len)) {
                        Ok(Ok(covered)) => len = covered,
                        Ok(Err(error)) => return Err(io::Error::other(error)),
                        Err(obstacle) => {
                            retry.record(obstacle);
                            break;
                        }
                    }
                }
                verified += len;
                if verified >= MAX_WINDOW {
                    break;
                }
            }
            Ok(verified)
        })?;
        self.verified = Some((bytes, Instant::now()));
        Ok(bytes)
    }

    /// Makes one send of up to `window` bytes. Returns the bytes that were sent and offered, or `None` if the front of the
    /// queue is not in the page cache.
    fn send_some(&mut self, stream: &TcpStream, window: usize) -> Result<Option<(usize, usize)>, SendError> {
        thread_local! {
            static GATHERED: RefCell<Vec<u8>> = RefCell::new(vec![0; GATHER_BYTES]);
        }
        let window = match self.verified_bytes().map_err(SendError::File)? {
            0 => return Ok(None),
            verified => window.min(verified),
        };
        let send = |bytes: &[u8], has_more: bool| match stream
            .try_io(Interest::WRITABLE, || ottla_platform::send(stream.as_fd(), bytes, has_more))
        {
            Ok(0) => Err(SendError::Socket(io::ErrorKind::WriteZero.into())),
            sent => Ok(Some((sent.map_err(SendError::Socket)?, bytes.len()))),
        };
        match &self.parts[0] {
            part @ Part::Bytes(bytes)
                if part.is_direct() || self.parts.get(1).is_none_or(Part::is_direct) =>
            {
                send(bytes, self.parts.len() > 1)
            }
            part @ Part::File(slice) if part.is_direct() => {
                send_slice(stream, slice, window, &mut self.retry)
            }
            _ => GATHERED.with_borrow_mut(|buffer| {
                let small = self.parts.iter().take_while(|part| !part.is_direct());
                let buffer = &mut buffer[..window.min(GATHER_BYTES)];
                match self.retry.attempt(|retry| copy(small, buffer, retry)).map_err(SendError::File)? {
                    0 if self.retry.is_blocked() => Ok(None),
                    filled => send(&buffer[..filled], self.exceeds(filled)),
                }
            }),
        }
    }

    /// Returns whether more than `bytes` are queued.
    fn exceeds(&self, bytes: usize) -> bool {
        self.parts.iter().try_fold(bytes, |left, part| left.checked_sub(part.len())).is_none()
    }

    /// Moves bytes from the front of the queue into `chunk` for TLS encryption and returns their count. It fills across
    /// part boundaries, because each call produces separate TLS records and each record costs CPU time on both ends.
    ///
    /// Returns 0 if the front of the queue is not in the page cache; then call [`Outbox::wait_for_disk`].
    pub(crate) fn gather(&mut self, chunk: &mut [u8]) -> io::Result<usize> {
        let chunk = match self.verified_bytes()?.min(chunk.len()) {
            0 => return Ok(0),
            len => &mut chunk[..len],
        };
        let filled = self.retry.attempt(|retry| copy(self.parts.iter(), chunk, retry))?;
        self.advance(filled);
        Ok(filled)
    }

    fn advance(&mut self, mut sent: usize) {
        self.verified.iter_mut().for_each(|(bytes, _)| *bytes = bytes.saturating_sub(sent));
        while let Some(part) = self.parts.front_mut() {
            if sent < part.len() {
                return match part {
                    Part::Bytes(bytes) => bytes.advance(sent),
                    Part::File(slice) => slice.advance(sent),
                };
            }
            sent -= part.len();
            self.parts.pop_front();
        }
        self.memory_bytes = 0;
        self.verified = None;
        self.parts.shrink_to(KEPT_PARTS);
    }
}

/// Copies parts into `buffer` until it is full or a read does not succeed. Returns the number of bytes copied. An error
/// is returned only if there are none, so that those are sent first.
fn copy<'a>(
    parts: impl Iterator<Item = &'a Part>,
    buffer: &mut [u8],
    retry: &mut Retry,
) -> io::Result<usize> {
    let mut filled = 0;
    for part in parts {
        let len = part.len().min(buffer.len() - filled);
        match part {
            _ if len == 0 => break,
            Part::Bytes(bytes) => buffer[filled..][..len].copy_from_slice(&bytes[..len]),
            Part::File(slice) => {
                match nonblocking::unless_blocked(slice.read_at(0, &mut buffer[filled..][..len])) {
                    Ok(Ok(())) => {}
                    Ok(Err(error)) if filled == 0 => return Err(error),
                    Ok(Err(_)) => break,
                    Err(obstacle) => {
                        retry.record(obstacle);
                        break;
                    }
                }
            }
        }
        filled += len;
    }
    Ok(filled)
}

/// Sends the start of a slice with `sendfile`, if it is in the page cache.
fn send_slice(
    stream: &TcpStream,
    slice: &Slice,
    window: usize,
    retry: &mut Retry,
) -> Result<Option<(usize, usize)>, SendError> {
    let (position, len) = (slice.position(), slice.len().min(window));
    let probed = retry.attempt(|retry| nonblocking::probe(slice, len).map_err(|it| retry.record(it)));
    let Ok(probed) = probed else { return Ok(None) };
    probed.map_err(SendError::File)?;
    let file = slice.file().expect("OUTBOX-1 only slices of real files are sent directly");
    match stream.try_io(Interest::WRITABLE, || ottla_platform::send_file(stream.as_fd(), file, position, len))
    {
        // The log was truncated.
        Ok(0) => Err(SendError::File(io::ErrorKind::UnexpectedEof.into())),
        Ok(sent) => Ok(Some((sent, len))),
        Err(error) if Errno::from_io_error(&error) == Some(Errno::IO) => Err(SendError::File(error)),
        Err(error) => Err(SendError::Socket(error)),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt as _;
    use std::sync::Arc;

    use ottla_log::{DirOptions, Log, LogConfig, LogDir, OpenOptions, PartitionDir, ReadUpTo};
    use ottla_records::{BatchBuilder, NewRecord};

    use super::*;

    #[test]
    fn a_slice_that_has_waited_is_verified_again() {
        let path = tempfile::tempdir().unwrap();
        let dir = LogDir::open(path.path(), DirOptions::default()).unwrap();
        let options = OpenOptions::new(Arc::new(LogConfig::default()), 0, true);
        let mut log = Log::create(&dir, &PartitionDir::current("t", 0), None, &options).unwrap();
        let mut batch = BatchBuilder::new(0).leader_epoch(0);
        batch.append(&NewRecord::new(0, None, Some(&vec![7; 500_000])));
        log.append_as_follower(0, 0, &batch.build()).unwrap();
        let slice = log.read(0, 1 << 20, true, ReadUpTo::LogEnd).unwrap().slice;
        let mut outbox = Outbox { parts: [Part::File(slice)].into(), ..Outbox::default() };
        let mut gather_after_a_wait = || {
            outbox.verified = Some((usize::MAX, Instant::now().checked_sub(VERIFIED_FOR).unwrap()));
            outbox.gather(&mut [0; 100])
        };
        assert_eq!(gather_after_a_wait().unwrap(), 100);
        let segment = path.path().join("t-0/00000000000000000000.log");
        std::fs::File::options().write(true).open(segment).unwrap().write_all_at(&[8], 1_000).unwrap();
        assert!(gather_after_a_wait().is_err());
    }
}
