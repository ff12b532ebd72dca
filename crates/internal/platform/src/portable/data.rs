//! The portable calls on the data path. They copy record data, and cannot tell whether a read would wait for a disk.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::os::unix::fs::FileExt as _;

use rustix::io::retry_on_intr;

/// The most bytes that [`send_file`] copies in one call.
const COPY_BYTES: usize = 128 * 1024;

/// Fails with `Unsupported`, because POSIX cannot limit a read to the page cache.
pub fn read_cached(file: &File, buffer: &mut [u8], position: u64) -> io::Result<usize> {
    let _ = (file, buffer, position);
    Err(io::ErrorKind::Unsupported.into())
}

/// Reads at `position` until `buffer` is full or the file ends. POSIX cannot read past the page cache.
pub fn read_from_disk(file: &File, buffer: &mut [u8], position: u64) -> io::Result<usize> {
    let mut filled = 0;
    while filled < buffer.len() {
        match retry_on_intr(|| rustix::io::pread(file, &mut buffer[filled..], position + filled as u64))? {
            0 => break,
            read => filled += read,
        }
    }
    Ok(filled)
}

/// Does nothing: the system decides what stays in the page cache.
pub fn drop_cached(file: &File) {
    let _ = file;
}

/// Reads up to `len` bytes of a file and sends them to a non-blocking socket. Returns the number of bytes sent, which
/// is 0 at the end of the file.
pub fn send_file(socket: BorrowedFd<'_>, file: &File, position: u64, len: usize) -> io::Result<usize> {
    let mut buffer = vec![0; len.min(COPY_BYTES)];
    match file.read_at(&mut buffer, position)? {
        0 => Ok(0),
        read => send(socket, &buffer[..read], false),
    }
}

/// Sends bytes to a non-blocking socket. `has_more` has no effect.
pub fn send(socket: BorrowedFd<'_>, bytes: &[u8], has_more: bool) -> io::Result<usize> {
    let _ = has_more;
    Ok(retry_on_intr(|| rustix::io::write(socket, bytes))?)
}

/// Does nothing: the socket's send buffer is the only limit.
pub fn limit_unsent_bytes(socket: BorrowedFd<'_>, bytes: u32) {
    let _ = (socket, bytes);
}

/// Does nothing: the system decides when to write.
pub fn start_writeback(file: &File, bytes: Range<u64>) {
    let _ = (file, bytes);
}

/// Fails with `Unsupported`, because POSIX cannot load pages without copying them. Read them instead.
pub fn load_sequentially(file: &File, bytes: Range<u64>) -> io::Result<()> {
    let _ = (file, bytes);
    Err(io::ErrorKind::Unsupported.into())
}
