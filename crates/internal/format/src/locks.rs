//! Exclusive locks on log directories. Any writer takes them first, as a server does.

use std::path::{Path, PathBuf};

use ottla_log::{DirOptions, LOCK_FILE, LogDir};

use crate::FormatError;

/// Holds the locks of log directories. Dropping it releases them and removes the lock files that it created.
#[derive(Debug)]
pub struct DirectoryLocks {
    created: Vec<PathBuf>,
    _dirs: Vec<LogDir>,
}

impl DirectoryLocks {
    /// Locks the given directories, which must exist.
    ///
    /// # Errors
    /// Fails if another process holds one of the locks (the message names the directory), or if a lock cannot
    /// be taken.
    pub fn of<P: AsRef<Path>>(dirs: impl IntoIterator<Item = P>) -> Result<DirectoryLocks, FormatError> {
        let mut locks = DirectoryLocks { created: Vec::new(), _dirs: Vec::new() };
        for dir in dirs {
            let file = dir.as_ref().join(LOCK_FILE);
            let is_new = !file.exists();
            let held = LogDir::open(dir.as_ref(), DirOptions::default());
            locks._dirs.push(held.map_err(|error| FormatError(format!("{error}; nothing was written")))?);
            locks.created.extend(is_new.then_some(file));
        }
        Ok(locks)
    }
}

impl Drop for DirectoryLocks {
    fn drop(&mut self) {
        for file in &self.created {
            let _ = std::fs::remove_file(file);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directory_lock_is_exclusive() {
        let temp = tempfile::tempdir().unwrap();
        let locks = DirectoryLocks::of([temp.path()]).unwrap();
        let refused = DirectoryLocks::of([temp.path()]).unwrap_err().to_string();
        let own = format!("held by process {}", std::process::id());
        assert!(refused.contains(&own) && refused.contains("nothing was written"), "{refused}");
        drop(locks);
        assert!(!temp.path().join(LOCK_FILE).exists(), "as it was");
        std::fs::write(temp.path().join(LOCK_FILE), "").unwrap();
        drop(DirectoryLocks::of([temp.path()]).unwrap());
        assert!(temp.path().join(LOCK_FILE).exists(), "a server's own stays");
    }
}
