//! Temporary directories that are cleaned up even if their owner is killed.

use std::fs::{self, File};
use std::path::Path;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use rustix::fs::{FlockOperation, flock};

/// A directory younger than this is never removed as an orphan, because its owner may be about to lock it.
const MIN_ORPHAN_AGE: Duration = Duration::from_secs(30);

/// A temporary directory that is deleted with its contents when it is dropped.
///
/// The owner holds a lock on it. If the owner is killed, a later [`Temporary::new`] with the same prefix
/// deletes the directory.
#[derive(Debug)]
pub struct Temporary {
    dir: tempfile::TempDir,
    _lock: File,
}

impl Temporary {
    /// Creates a directory whose name starts with `prefix`, after deleting orphaned directories with that
    /// prefix.
    pub fn new(prefix: &str) -> Result<Temporary> {
        let place = std::env::temp_dir();
        remove_orphans(&place, prefix);
        let dir = tempfile::Builder::new().prefix(prefix).tempdir_in(&place);
        let dir =
            dir.with_context(|| format!("failed to create a temporary directory in {}", place.display()))?;
        let lock = File::open(dir.path())?;
        flock(&lock, FlockOperation::LockExclusive)?;
        Ok(Temporary { dir, _lock: lock })
    }

    /// Returns the path of the directory.
    pub fn path(&self) -> &Path {
        self.dir.path()
    }
}

/// Deletes the directories with this prefix that are not locked. Errors are ignored, because such a directory
/// belongs to another user.
fn remove_orphans(place: &Path, prefix: &str) {
    for entry in fs::read_dir(place).into_iter().flatten().flatten() {
        let is_ours = entry.file_name().to_str().is_some_and(|name| name.starts_with(prefix));
        let Ok(metadata) = entry.metadata() else { continue };
        if !is_ours || !metadata.is_dir() || !is_old(&metadata) {
            continue;
        }
        let Ok(dir) = File::open(entry.path()) else { continue };
        if flock(&dir, FlockOperation::NonBlockingLockExclusive).is_ok() {
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}

fn is_old(metadata: &fs::Metadata) -> bool {
    let changed = metadata.modified().ok();
    changed.and_then(|at| SystemTime::now().duration_since(at).ok()).is_some_and(|age| age > MIN_ORPHAN_AGE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn orphans_are_removed_and_locked_directories_kept() {
        let place = tempfile::tempdir().expect("a directory");
        let make = |name: &str, age: Duration| {
            let dir = place.path().join(name);
            fs::create_dir(&dir).expect("a directory");
            fs::write(dir.join("file"), "x").expect("a file");
            let dir = File::open(dir).expect("it is there");
            dir.set_modified(SystemTime::now() - age).expect("its owner may");
            dir
        };
        let old = MIN_ORPHAN_AGE * 2;
        drop(make("ours-left", old));
        drop(make("ours-young", Duration::ZERO));
        drop(make("theirs", old));
        let held = make("ours-held", old);
        flock(&held, FlockOperation::LockExclusive).expect("the directory is not locked");
        remove_orphans(place.path(), "ours-");
        let mut left: Vec<String> = fs::read_dir(place.path())
            .expect("it is there")
            .flatten()
            .map(|entry| entry.file_name().to_string_lossy().into_owned())
            .collect();
        left.sort();
        assert_eq!(left, ["ours-held", "ours-young", "theirs"]);
    }

    #[test]
    fn directory_is_deleted_on_drop() {
        let temporary = Temporary::new("ottla-temporary-").expect("a directory");
        let path = temporary.path().to_owned();
        fs::write(path.join("file"), "x").expect("a file");
        drop(temporary);
        assert!(!path.exists());
    }
}
