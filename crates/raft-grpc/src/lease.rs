//! Persists the read lease duration, so that a restarted member can wait until any lease it granted has
//! expired.

use std::io::{self, ErrorKind, IoSlice};
use std::path::Path;
use std::time::Duration;

use ottla_log::LogDir;
use ottla_log::fs::{Disk, OpenMode};

use crate::Error;

/// The file with the lease duration in milliseconds. It is absent if leases were never enabled.
const FILE: &str = "read-lease";

fn failed(path: &Path, error: impl std::fmt::Display) -> Error {
    Error::Directory(format!("{}: {error}", path.display()))
}

/// Returns how long a lease granted before the restart may still be in effect.
pub(crate) fn outstanding(log_dir: &LogDir) -> Result<Duration, Error> {
    let path = log_dir.path().join(FILE);
    let file = match log_dir.disk().open(&path, OpenMode::Read) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Duration::ZERO),
        file => file.map_err(|error| failed(&path, error))?,
    };
    let mut text = [0; 20];
    let read = file.read_at(&mut text, 0).map_err(|error| failed(&path, error))?;
    let ms = std::str::from_utf8(&text[..read]).ok().and_then(|text| text.trim_end().parse().ok());
    ms.map(Duration::from_millis)
        .ok_or_else(|| failed(&path, "the file does not contain a number of milliseconds"))
}

/// Persists the new lease duration. Any earlier lease must have expired.
pub(crate) fn remember(log_dir: &LogDir, lease: Duration) -> Result<(), Error> {
    if outstanding(log_dir)? == lease {
        return Ok(());
    }
    let path = log_dir.path().join(FILE);
    let text = format!("{}\n", lease.as_millis());
    replace(&**log_dir.disk(), &path, text.as_bytes()).map_err(|error| failed(&path, error))
}

fn replace(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = path.with_extension("tmp");
    let file = disk.open(&temporary, OpenMode::Replace)?;
    file.write_at(&mut [IoSlice::new(bytes)], 0)?;
    file.sync()?;
    disk.rename(&temporary, path)?;
    disk.sync_dir(path.parent().unwrap_or(Path::new(".")))
}
