//! Exclusive locks on log directories. Any writer takes them first, as a server does.

use std::path::{Path, PathBuf};

use ottla_log::{DirOptions, LOCK_FILE, LogDir};

use super::FormatError;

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
    use std::ffi::OsString;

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

    #[test]
    fn nothing_is_formatted_under_a_running_server() {
        let temp = tempfile::tempdir().unwrap();
        let (file, data) = (temp.path().join("f"), temp.path().join("data"));
        let text = format!(
            "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:9093\n\
             listeners=PLAINTEXT://:9092,CONTROLLER://:9093\ncontroller.listener.names=CONTROLLER\nlog.dirs={}\n",
            data.display()
        );
        std::fs::write(&file, text).unwrap();
        std::fs::create_dir(&data).unwrap();
        let format = || {
            let words = ["format", "-t", "MkU3OEVBNTcwNTJENDM2Qg", "-c"].map(OsString::from);
            crate::storage::run(&words.into_iter().chain([file.clone().into()]).collect::<Vec<_>>());
            std::fs::read_dir(&data).unwrap().count()
        };
        // A running server whose meta.properties has been deleted.
        let server = LogDir::open(&data, DirOptions::default()).unwrap();
        assert_eq!(format(), 1, "its lock file alone");
        drop(server);
        assert!(format() > 2);
    }
}
