//! The send queue of one connection. Queued responses are written together, in as few system calls as
//! possible.
//!
//! Record data is copied once, by the kernel, from the page cache to the socket: the log maps the file and
//! `writev` reads the mapping. Files are mapped just before they are sent, so a long response needs no more
//! mappings than one call can write. This takes the place of Kafka's zero-copy `sendfile`.

use std::collections::VecDeque;
use std::io;
use std::os::fd::AsFd;

use bytes::{Buf, Bytes};
use ottla_log::Slice;
use ottla_log::map::{Mapped, Part as Gather, write_gathered};
use smallvec::SmallVec;
use tokio::io::Interest;
use tokio::net::TcpStream;

use crate::reply::{InsertData, Reply};

/// The most parts of one vectored write.
const PARTS: usize = 128;
/// The size charged to [`Outbox::memory_bytes`] for a file slice.
const FILE_PART_BYTES: usize = 64;

enum Part {
    Bytes(Bytes),
    File(Slice),
    Mapped { mapped: Mapped, sent: usize },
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
}

impl Outbox {
    /// Appends a response to the queue.
    pub(crate) fn push(&mut self, reply: Reply) {
        let mut bytes = Bytes::from(reply.bytes);
        let mut taken = 0;
        for insert in reply.inserts {
            let before = bytes.split_to(insert.at - taken);
            taken = insert.at;
            self.push_bytes(before);
            match insert.data {
                InsertData::Bytes(data) => self.push_bytes(data),
                InsertData::File(slice) if slice.is_empty() => {}
                InsertData::File(slice) => {
                    self.memory_bytes += FILE_PART_BYTES;
                    self.parts.push_back(Part::File(slice));
                }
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

    /// Sends the whole queue. Calls `on_progress` after each write that makes progress.
    pub(crate) async fn flush(
        &mut self,
        stream: &TcpStream,
        on_progress: impl Fn(),
    ) -> Result<(), SendError> {
        while !self.parts.is_empty() {
            self.open_next().map_err(SendError::File)?;
            match stream.try_io(Interest::WRITABLE, || self.write_some(stream)) {
                Ok(0) => return Err(SendError::Socket(io::ErrorKind::WriteZero.into())),
                Ok(sent) => {
                    self.advance(sent);
                    on_progress();
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    stream.writable().await.map_err(SendError::Socket)?;
                }
                // The kernel could not read the mapping because the file was truncated.
                Err(error) if error.raw_os_error() == Some(rustix::io::Errno::FAULT.raw_os_error()) => {
                    return Err(SendError::File(error));
                }
                Err(error) => return Err(SendError::Socket(error)),
            }
        }
        self.memory_bytes = 0;
        Ok(())
    }

    /// Returns whether everything has been sent.
    pub(crate) fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// Moves bytes from the front of the queue into `chunk` for TLS encryption and returns their count. It
    /// fills across part boundaries, because each call produces separate TLS records and each record costs
    /// CPU time on both ends. Files are read, not mapped, so that a concurrent truncation is an error and not
    /// a crash.
    pub(crate) fn gather(&mut self, chunk: &mut [u8]) -> io::Result<usize> {
        let mut filled = 0;
        while filled < chunk.len()
            && let Some(part) = self.parts.front_mut()
        {
            let space = &mut chunk[filled..];
            let (taken, left) = match part {
                Part::Bytes(bytes) => {
                    let taken = space.len().min(bytes.len());
                    bytes.copy_to_slice(&mut space[..taken]);
                    (taken, bytes.len())
                }
                Part::File(slice) => {
                    let taken = space.len().min(slice.len());
                    slice.read_at(0, &mut space[..taken])?;
                    slice.advance(taken);
                    (taken, slice.len())
                }
                Part::Mapped { .. } => panic!("OUTBOX-2 only plaintext connections map files"),
            };
            filled += taken;
            if left == 0 {
                self.parts.pop_front();
            }
        }
        if self.parts.is_empty() {
            self.memory_bytes = 0;
        }
        Ok(filled)
    }

    /// Maps the file slices of the next write. A slice that cannot be mapped is read into memory.
    fn open_next(&mut self) -> io::Result<()> {
        for part in self.parts.iter_mut().take(PARTS) {
            if let Part::File(slice) = part {
                *part = match slice.map() {
                    Ok(Some(mapped)) => Part::Mapped { mapped, sent: 0 },
                    Ok(None) | Err(_) => Part::Bytes(slice.to_vec()?.into()),
                };
            }
        }
        Ok(())
    }

    fn write_some(&self, stream: &TcpStream) -> io::Result<usize> {
        let gather: SmallVec<[Gather<'_>; 16]> = self
            .parts
            .iter()
            .take(PARTS)
            .map_while(|part| match part {
                Part::Bytes(bytes) => Some(Gather::Bytes(bytes)),
                Part::Mapped { mapped, sent } => Some(Gather::Mapped { mapped, skip: *sent }),
                Part::File(_) => None,
            })
            .collect();
        write_gathered(stream.as_fd(), &gather)
    }

    fn advance(&mut self, mut sent: usize) {
        while let Some(part) = self.parts.front_mut() {
            let left = match part {
                Part::Bytes(bytes) => bytes.len(),
                Part::Mapped { mapped, sent } => mapped.len() - *sent,
                Part::File(slice) => slice.len(),
            };
            if sent < left {
                match part {
                    Part::Bytes(bytes) => bytes.advance(sent),
                    Part::Mapped { sent: before, .. } => *before += sent,
                    Part::File(_) => assert_eq!(sent, 0, "OUTBOX-1 a file is mapped before it is sent"),
                }
                return;
            }
            sent -= left;
            self.parts.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reply::Insert;

    #[test]
    fn gather_fills_whole_chunks() {
        const CHUNK_BYTES: usize = 64 * 1024;
        let (mut outbox, mut expected) = (Outbox::default(), Vec::new());
        for number in 0..3 {
            let data = vec![number + 10; 50_000];
            expected.extend([&[number; 2][..], &data, &[number; 3]].concat());
            let inserts = vec![Insert { at: 2, data: InsertData::Bytes(data.into()) }];
            outbox.push(Reply { bytes: vec![number; 5], inserts, last: false });
        }
        let (mut chunk, mut bytes, mut pieces) = (vec![0; CHUNK_BYTES], Vec::new(), Vec::new());
        while !outbox.is_empty() {
            let filled = outbox.gather(&mut chunk).unwrap();
            bytes.extend_from_slice(&chunk[..filled]);
            pieces.push(filled);
        }
        assert!(bytes == expected, "they are the same bytes in the same order");
        assert_eq!(pieces, [CHUNK_BYTES, CHUNK_BYTES, expected.len() - 2 * CHUNK_BYTES]);
        assert_eq!(outbox.memory_bytes(), 0);
    }
}
