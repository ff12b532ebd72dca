//! Where a partition's directory is, for work that uses its files without the log's lock.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::{RwLock, RwLockReadGuard};

use crate::error::Error;

/// The current path of a partition's directory, shared by a log, its pending flushes and its compaction; `None` once the log
/// is deleted.
///
/// The partition can be renamed or deleted during that work, and another partition can take the old name. So the work holds the
/// read lock whenever it changes a file by name, and a rename takes the write lock.
pub(crate) type Location = Arc<RwLock<Option<PathBuf>>>;

/// Keeps the directory at `path` until the guard is dropped. Fails if it has been renamed or deleted, which leaves the log
/// directory online. A thread must not hold two guards, because a waiting rename blocks the second.
pub(crate) fn pin<'a>(
    location: &'a Location,
    path: &Path,
) -> Result<RwLockReadGuard<'a, Option<PathBuf>>, Error> {
    let current = location.read();
    if current.as_deref().map(Path::as_os_str) == Some(path.as_os_str()) {
        return Ok(current);
    }
    let reason = io::Error::new(io::ErrorKind::NotFound, "the partition has been moved or deleted");
    Err(Error::io("use", path, reason))
}
