//! The file system abstraction that all I/O in this crate goes through.
//!
//! [`RealDisk`] makes system calls. [`SimDisk`] keeps files in memory and simulates power loss, torn writes
//! and I/O errors.
//!
//! After a power loss, callers may rely only on what POSIX guarantees: file contents are durable once
//! [`DiskFile::sync`] returns, and created, renamed or removed entries once [`Disk::sync_dir`] returns for
//! their directory.

mod real;
mod sim;
mod tail_cache;
mod unsynced;

use std::any::Any;
use std::ffi::OsString;
use std::fmt::Debug;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub use real::RealDisk;
pub use sim::{Fault, SimDisk};
pub use tail_cache::TailCachedDisk;
pub use unsynced::UnsyncedDisk;

/// The mode of [`Disk::open`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OpenMode {
    /// Opens an existing file read-only.
    Read,
    /// Opens an existing file for reading and writing.
    Write,
    /// Opens a file for reading and writing, creating it if needed.
    Create,
    /// Opens a file for reading and writing, creating or truncating it.
    Replace,
}

/// A directory entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DirEntry {
    /// The file name, without the path.
    pub name: OsString,
    /// Whether it is a directory itself.
    pub is_dir: bool,
}

/// File metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stat {
    /// Its length in bytes.
    pub len: u64,
    /// The modification time, in milliseconds since the Unix epoch.
    pub modified_ms: i64,
    /// Whether it is a directory.
    pub is_dir: bool,
}

/// A file's inode and ctime, used to detect changes. Unlike the modification time, the ctime cannot be set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stamp {
    /// The inode number.
    pub inode: u64,
    /// The last change of content or metadata (for a directory, of its entries), in nanoseconds since the
    /// Unix epoch.
    pub changed_ns: i64,
}

/// An error from [`Disk::lock`].
#[derive(Debug)]
pub enum LockError {
    /// The lock is already held.
    Held {
        /// The process that holds it, if known.
        pid: Option<u32>,
    },
    /// The lock file could not be created or locked.
    Io(io::Error),
}

/// A lock that lasts until it is dropped.
pub type LockGuard = Box<dyn Any + Send + Sync>;

/// A file system. Calls block and may come from several threads. See the [module documentation](self) for the
/// durability that an implementation must provide.
pub trait Disk: Send + Sync + Debug {
    /// Opens a file. A directory can be opened with [`OpenMode::Read`], but not read.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>>;
    /// Lists a directory, in unspecified order.
    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>>;
    /// Returns a file's metadata, or `None` if it does not exist.
    fn stat(&self, path: &Path) -> io::Result<Option<Stat>>;
    /// Returns the inode and ctime of a file or directory, or `None` if it does not exist or this is
    /// unsupported.
    fn stamp(&self, path: &Path) -> io::Result<Option<Stamp>> {
        let _ = path;
        Ok(None)
    }
    /// Renames a file or directory, replacing any file at `to`.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file, or a directory that is empty.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Creates a directory. Its parent must exist.
    fn create_dir(&self, path: &Path) -> io::Result<()>;
    /// Makes a directory's entries durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Makes all writes in and below `dir` durable. The real disk may sync the whole file system that holds `dir`.
    fn sync_all(&self, dir: &Path) -> io::Result<()>;
    /// Takes an exclusive lock on a file without blocking, creating the file if needed.
    fn lock(&self, path: &Path) -> Result<LockGuard, LockError>;
}

/// An open file. It stays usable after the file was renamed or removed.
pub trait DiskFile: Send + Sync + Debug {
    /// Reads at `position` until `buf` is full or the file ends; returns the bytes read.
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize>;
    /// Like [`DiskFile::read_at`], but never from a copy of this process: these are the bytes that `sendfile` would send.
    fn read_stored_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.read_at(buf, position)
    }
    /// Writes all of `bufs` contiguously at `position`. After an error, any part may have been written.
    fn write_at(&self, bufs: &mut [IoSlice<'_>], position: u64) -> io::Result<()>;
    /// Like [`DiskFile::write_at`], but fails if the file ends before `position`. Another program has then truncated it, and
    /// the write would fill the gap with zeros.
    fn append_at(&self, bufs: &mut [IoSlice<'_>], position: u64) -> io::Result<()> {
        match self.len()? {
            len if len < position => Err(io::Error::other(format!(
                "the file has {len} of the {position} bytes that were written to it, so another program has truncated it"
            ))),
            _ => self.write_at(bufs, position),
        }
    }
    /// Truncates the file to `len` bytes, or extends it with zeros.
    fn truncate(&self, len: u64) -> io::Result<()>;
    /// Allocates `len` bytes of disk space for the file (`fallocate`). Fails if the disk is full.
    fn allocate(&self, len: u64) -> io::Result<()> {
        let _ = len;
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Hints that this range past the end of the file is about to be written, so that it can be preallocated
    /// for faster writes. Does not change the file's length.
    fn will_write(&self, bytes: Range<u64>) {
        let _ = bytes;
    }
    /// Hints that nothing more will be appended, so that what served the file's tail can be freed.
    fn appends_ended(&self) {}
    /// Returns the position from which the file's bytes have just been appended and have not left memory, so that a read need not
    /// verify them. By default there are no such bytes.
    fn fresh_from(&self) -> u64 {
        u64::MAX
    }
    /// Makes the file's bytes and length durable.
    fn sync(&self) -> io::Result<()>;
    /// Makes all writes to this file's file system since it was opened durable (`syncfs`), or returns `None`
    /// unless that is known to equal an fsync of each file. One call can replace many fsyncs, but it also waits for other processes' writes.
    fn sync_file_system(&self) -> Option<io::Result<()>> {
        None
    }
    /// The length in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Whether the file is empty.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// The operating system's file, if there is one: for `sendfile` and memory maps.
    fn as_std(&self) -> Option<&std::fs::File>;
}

/// Reads a whole file. Returns `None` if it does not exist.
///
/// # Errors
/// The disk failed.
pub fn read_file(disk: &dyn Disk, path: &Path) -> io::Result<Option<Vec<u8>>> {
    let file = match disk.open(path, OpenMode::Read) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        file => file?,
    };
    // Startup reads thousands of small files, so avoid a `stat` for each.
    let mut small = [0; 1024];
    let read = file.read_at(&mut small, 0)?;
    if read < small.len() {
        return Ok(Some(small[..read].to_vec()));
    }
    let mut bytes = vec![0; usize::try_from(file.len()?).map_err(io::Error::other)?];
    let read = file.read_at(&mut bytes, 0)?;
    bytes.truncate(read);
    Ok(Some(bytes))
}

/// Makes the names of `dir` and its ancestors durable. Skips the directories that are unreadable or on a read-only file system.
pub(crate) fn sync_ancestors(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    use io::ErrorKind::{InvalidInput, PermissionDenied, ReadOnlyFilesystem, Unsupported};
    for parent in dir.ancestors().skip(1) {
        match disk.sync_dir(if parent.as_os_str().is_empty() { Path::new(".") } else { parent }) {
            Err(error)
                if matches!(
                    error.kind(),
                    InvalidInput | PermissionDenied | ReadOnlyFilesystem | Unsupported
                ) => {}
            synced => synced?,
        }
    }
    Ok(())
}

/// Atomically and durably replaces a file: writes `<name>.tmp`, syncs it, renames it and syncs the directory.
///
/// # Errors
/// The disk failed or is full.
pub fn replace_file(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace_file_unsynced_name(disk, path, bytes)?;
    disk.sync_dir(path.parent().unwrap_or(Path::new(".")))
}

/// [`replace_file`] without the last step: after a crash the file may still be the old one.
pub(crate) fn replace_file_unsynced_name(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = temporary_name(path);
    let file = disk.open(&temporary, OpenMode::Replace)?;
    file.write_at(&mut [IoSlice::new(bytes)], 0)?;
    file.sync()?;
    drop(file);
    disk.rename(&temporary, path)
}

/// Returns the `.tmp` path used to replace `path`.
pub(crate) fn temporary_name(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".tmp");
    name.into()
}
