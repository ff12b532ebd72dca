//! The Linux calls on the data path: reads that never wait for a disk, `sendfile` and writeback.

use std::fs::File;
use std::io::{self, IoSliceMut};
use std::ops::Range;
use std::os::fd::{AsFd as _, AsRawFd as _, BorrowedFd};
use std::sync::LazyLock;

use rustix::fs::{Advice, OFlags};
use rustix::io::{Errno, ReadWriteFlags, retry_on_intr};
use rustix::net::SendFlags;

/// Reads at `position` from the page cache only (`RWF_NOWAIT`). Returns the number of bytes, which is 0 at the end of
/// the file and less than `buffer` if only a part is cached.
///
/// # Errors
/// `WouldBlock` if the first byte is not cached, and `Unsupported` if the file system cannot tell.
pub fn read_cached(file: &File, buffer: &mut [u8], position: u64) -> io::Result<usize> {
    let buffers = &mut [IoSliceMut::new(buffer)];
    match retry_on_intr(|| rustix::io::preadv2(file, buffers, position, ReadWriteFlags::NOWAIT)) {
        Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL | Errno::PERM) => {
            Err(io::ErrorKind::Unsupported.into())
        }
        read => Ok(read?),
    }
}

/// Reads from the disk at `position` until `buffer` is full or the file ends (`O_DIRECT`). The page cache is neither used nor
/// changed, but its dirty pages in that range are written first. This changes the descriptor, so it must not be shared.
///
/// A file system without direct I/O gets a normal read.
pub fn read_from_disk(file: &File, buffer: &mut [u8], position: u64) -> io::Result<usize> {
    /// A multiple of the logical block size of common disks.
    const ALIGNMENT: usize = 4096;
    let skipped = (position % ALIGNMENT as u64) as usize;
    let len = (skipped + buffer.len()).next_multiple_of(ALIGNMENT);
    let mut space = vec![0; len + ALIGNMENT];
    let padding = space.as_ptr().align_offset(ALIGNMENT);
    let blocks = &mut space[padding..][..len];
    let mut read_blocks = || {
        rustix::fs::fcntl_setfl(file, OFlags::DIRECT)?;
        let mut filled = 0;
        // Only the end of the file gives a part of a block.
        while filled < len && filled.is_multiple_of(ALIGNMENT) {
            let at = position - skipped as u64 + filled as u64;
            match retry_on_intr(|| rustix::io::pread(file, &mut blocks[filled..], at))? {
                0 => break,
                read => filled += read,
            }
        }
        Ok(filled)
    };
    match read_blocks() {
        Err(Errno::INVAL) => {
            rustix::fs::fcntl_setfl(file, OFlags::empty())?;
            crate::portable::read_from_disk(file, buffer, position)
        }
        filled => {
            let count = filled?.saturating_sub(skipped).min(buffer.len());
            buffer[..count].copy_from_slice(&blocks[skipped..][..count]);
            Ok(count)
        }
    }
}

/// Drops the file's clean pages from the page cache. This is only a hint, so errors are ignored.
pub fn drop_cached(file: &File) {
    let _ = rustix::fs::fadvise(file, 0, None, Advice::DontNeed);
}

/// Loads a range of a file that is read sequentially into the page cache, without copying it. Waits for the disk, and
/// stops at the end of the file.
///
/// The bytes are sent to `/dev/null`, which keeps the kernel's own read-ahead going, with twice the usual window. Loading them
/// with `POSIX_FADV_WILLNEED` takes about three times the CPU time, because it allocates single pages.
///
/// # Errors
/// Fails if the disk does, or if `/dev/null` cannot be opened.
pub fn load_sequentially(file: &File, bytes: Range<u64>) -> io::Result<()> {
    static NULL: LazyLock<Option<File>> =
        LazyLock::new(|| File::options().write(true).open("/dev/null").ok());
    let null = NULL.as_ref().ok_or(io::ErrorKind::Unsupported)?;
    let _ = rustix::fs::fadvise(file, 0, None, Advice::Sequential);
    let mut position = bytes.start;
    while position < bytes.end {
        match send_file(null.as_fd(), file, position, (bytes.end - position) as usize)? {
            0 => break,
            loaded => position += loaded as u64,
        }
    }
    Ok(())
}

/// Sends up to `len` bytes of a file to a non-blocking socket without copying them (`sendfile`). Returns the number of
/// bytes sent, which is 0 at the end of the file. Waits for the disk if the bytes are not cached.
pub fn send_file(socket: BorrowedFd<'_>, file: &File, mut position: u64, len: usize) -> io::Result<usize> {
    Ok(retry_on_intr(|| rustix::fs::sendfile(socket, file, Some(&mut position), len))?)
}

/// Sends bytes to a non-blocking socket. With `has_more`, they wait for the next send to fill their packet.
pub fn send(socket: BorrowedFd<'_>, bytes: &[u8], has_more: bool) -> io::Result<usize> {
    let more = if has_more { SendFlags::MORE } else { SendFlags::empty() };
    Ok(retry_on_intr(|| rustix::net::send(socket, bytes, SendFlags::NOSIGNAL | more))?)
}

/// Limits the bytes that the kernel queues for a peer that does not read (`TCP_NOTSENT_LOWAT`). Bytes in flight do not
/// count, so the limit does not shrink the TCP window. This is only a hint, so errors are ignored.
pub fn limit_unsent_bytes(socket: BorrowedFd<'_>, bytes: u32) {
    let _ = socket2::SockRef::from(&socket).set_tcp_notsent_lowat(bytes);
}

/// Starts writing a range of a file to the disk (`sync_file_range`), so that a later fsync has less to do. This makes
/// nothing durable, and that fsync still reports every write error.
#[allow(unsafe_code)]
pub fn start_writeback(file: &File, bytes: Range<u64>) {
    let (Ok(start), Ok(len)) = (bytes.start.try_into(), (bytes.end - bytes.start).try_into()) else { return };
    // SAFETY: the call takes no pointers, and `file` keeps the descriptor open.
    unsafe { libc::sync_file_range(file.as_raw_fd(), start, len, libc::SYNC_FILE_RANGE_WRITE) };
}
