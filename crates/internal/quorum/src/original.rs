//! The file `ottla-original`, which shows whether the metadata log's files are a [copy](ottla_raft::Restored::is_copy).
//!
//! It contains its own creation time, which a copy does not keep. A snapshot of a whole volume does, and so is not noticed.

use std::io::{self, IoSlice};
use std::path::Path;
use std::time::UNIX_EPOCH;

use ottla_log::fs::{Disk, DiskFile, OpenMode};

use crate::files;

pub(crate) const FILE_NAME: &str = "ottla-original";

/// Returns the file's creation time in nanoseconds, if its file system has one.
fn creation_time(file: &dyn DiskFile) -> Option<String> {
    let created = file.as_std()?.metadata().and_then(|it| it.created()).ok()?;
    Some(format!("{}\n", created.duration_since(UNIX_EPOCH).ok()?.as_nanos()))
}

/// Returns whether the file exists, and was not created at the time that it contains.
pub(crate) fn is_copy(disk: &dyn Disk, directory: &Path) -> bool {
    let path = directory.join(FILE_NAME);
    let created = disk.open(&path, OpenMode::Read).ok().and_then(|file| creation_time(&*file));
    let stored = files::read(disk, &path).ok().flatten().filter(|it| !it.is_empty());
    created.zip(stored).is_some_and(|(created, stored)| created.as_bytes() != stored)
}

/// Declares the files in `directory` to be the original ones.
pub(crate) fn declare(disk: &dyn Disk, directory: &Path) -> io::Result<()> {
    let file = disk.open(&directory.join(FILE_NAME), OpenMode::Create)?;
    let Some(created) = creation_time(&*file) else { return Ok(()) };
    file.write_at(&mut [IoSlice::new(created.as_bytes())], 0).map(drop)
}
