//! A log file that is rotated by size: `server.log` becomes `server.log.1`, which becomes `server.log.2`, and
//! so on. Other programs may also truncate, rename or delete it.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};
use tracing::warn;

#[derive(Debug, Clone, Copy)]
pub(super) struct Rotation {
    pub(super) max_bytes: u64,
    pub(super) old_files: u64,
}

pub(super) struct LogFile {
    path: PathBuf,
    file: File,
    rotation: Option<Rotation>,
    /// Whether standard output and standard error are redirected to this file, and follow it when it is rotated.
    is_console: bool,
    /// Whether the last rotation failed. Only the first failure in a row is reported.
    rotation_failed: bool,
}

impl LogFile {
    pub(super) fn open(path: &Path, rotation: Option<Rotation>) -> io::Result<LogFile> {
        let file = append_to(path).map_err(|error| {
            io::Error::new(error.kind(), format!("cannot write the log file {}: {error}", path.display()))
        })?;
        Ok(LogFile { path: path.to_owned(), file, rotation, is_console: false, rotation_failed: false })
    }

    /// Opens the file that standard output and standard error are redirected to.
    pub(super) fn console(path: &Path, rotation: Option<Rotation>) -> io::Result<LogFile> {
        Ok(LogFile { is_console: true, ..LogFile::open(path, rotation)? })
    }

    /// Opens `server.log` in the first writable directory, or `server-NODE_ID.log` if another node has locked
    /// that file.
    pub(super) fn first_in(
        dirs: &[PathBuf],
        node_id: i32,
        rotation: Option<Rotation>,
    ) -> io::Result<Option<LogFile>> {
        for dir in dirs {
            let Ok(log) = LogFile::open(&dir.join("server.log"), rotation) else { continue };
            if lock(&log.file) {
                return Ok(Some(log));
            }
            return LogFile::open(&dir.join(format!("server-{node_id}.log")), rotation).map(Some);
        }
        Ok(None)
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    fn with_suffix(&self, suffix: impl std::fmt::Display) -> PathBuf {
        let mut name = self.path.clone().into_os_string();
        name.push(format!(".{suffix}"));
        name.into()
    }

    fn switch_to(&mut self, file: File) {
        if self.is_console {
            let _ = rustix::stdio::dup2_stdout(&file);
            let _ = rustix::stdio::dup2_stderr(&file);
        }
        self.file = file;
    }

    /// Returns the file's size, after reopening it if another program has renamed or deleted it. Returns `None`
    /// if the path is not a regular file: a link, a pipe or a device is never rotated.
    fn size(&mut self) -> io::Result<Option<u64>> {
        let open = self.file.metadata()?;
        match fs::symlink_metadata(&self.path) {
            Ok(named) if !named.is_file() => Ok(None),
            Ok(named) if (named.dev(), named.ino()) == (open.dev(), open.ino()) => Ok(Some(open.len())),
            _ => {
                let file = append_to(&self.path)?;
                lock(&file);
                self.switch_to(file);
                Ok(Some(self.file.metadata()?.len()))
            }
        }
    }

    /// Replaces the file with an empty one. The path always names a locked file, so that a second node cannot
    /// take it.
    fn rotate(&mut self, old_files: u64) -> io::Result<()> {
        let (new, first) = (self.with_suffix("new"), self.with_suffix(1));
        let file = append_to(&new)?;
        lock(&file);
        // Shifting stops at the first free number, so that a rotation that keeps failing deletes nothing more.
        let last = (1..old_files).find(|number| !self.with_suffix(number).exists()).unwrap_or(old_files);
        for number in (1..last).rev() {
            fs::rename(self.with_suffix(number), self.with_suffix(number + 1))?;
        }
        // The rename is for file systems without hard links, and replaces the only old file if one is kept.
        fs::hard_link(&self.path, &first).or_else(|_| fs::rename(&self.path, &first))?;
        fs::rename(&new, &self.path)?;
        self.switch_to(file);
        Ok(())
    }

    /// Returns the length of the lines at the start of `lines` to write now, after a rotation if none fits.
    fn make_space(&mut self, lines: &[u8]) -> usize {
        let size = self.size().ok().flatten();
        let (Some(size), Some(rotation)) = (size, self.rotation) else { return lines.len() };
        let fitting = |size: u64| {
            let free = usize::try_from(rotation.max_bytes.saturating_sub(size)).unwrap_or(usize::MAX);
            if lines.len() <= free {
                return Some(lines.len());
            }
            lines[..free].iter().rposition(|byte| *byte == b'\n').map(|at| at + 1)
        };
        if let Some(length) = fitting(size) {
            return length;
        }
        let rotated = if size > 0 { self.rotate(rotation.old_files) } else { Ok(()) };
        let was_failing = std::mem::replace(&mut self.rotation_failed, rotated.is_err());
        if let Err(error) = rotated {
            if !was_failing {
                let path = self.path.display();
                warn!("cannot rotate {path}: {error}; it keeps growing until its directory is writable");
            }
            return lines.len();
        }
        // A line that exceeds the limit gets a file of its own.
        let first_line = || lines.iter().position(|byte| *byte == b'\n').map_or(lines.len(), |at| at + 1);
        fitting(0).unwrap_or_else(first_line)
    }
}

impl Write for LogFile {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        let length = self.make_space(lines);
        self.file.write_all(&lines[..length]).map(|()| length)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn append_to(path: &Path) -> io::Result<File> {
    if let Some(dir) = path.parent() {
        fs::create_dir_all(dir)?;
    }
    OpenOptions::new().create(true).append(true).open(path)
}

/// Tries to lock the file until it is closed, so that a second node of the same installation uses another one.
fn lock(file: &File) -> bool {
    flock(file, FlockOperation::NonBlockingLockExclusive).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(dir: &Path, node_id: i32) -> LogFile {
        let rotation = Rotation { max_bytes: 8, old_files: 2 };
        LogFile::first_in(&[dir.to_owned()], node_id, Some(rotation)).unwrap().unwrap()
    }

    fn contents(dir: &Path) -> Vec<String> {
        let mut paths: Vec<PathBuf> = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect();
        paths.sort();
        let show = |path: &PathBuf| {
            format!("{}={}", path.file_name().unwrap().display(), fs::read_to_string(path).unwrap())
        };
        paths.iter().map(show).collect()
    }

    #[test]
    fn rotation_keeps_whole_lines_the_newest_files_and_the_lock() {
        let dir = tempfile::tempdir().unwrap();
        let mut log = open(dir.path(), 1);
        log.write_all(b"one\ntwo\nsix\nten\nlonger than the limit\nend\n").unwrap();
        assert_eq!(
            contents(dir.path()),
            ["server.log=end\n", "server.log.1=longer than the limit\n", "server.log.2=six\nten\n"]
        );
        assert!(open(dir.path(), 2).path().ends_with("server-2.log"));
    }

    #[test]
    fn another_program_may_truncate_or_rename_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let mut log = open(dir.path(), 1);
        log.write_all(b"one\ntwo\n").unwrap();
        fs::write(log.path(), "").unwrap();
        log.write_all(b"six\n").unwrap();
        fs::rename(log.path(), dir.path().join("moved")).unwrap();
        log.write_all(b"ten\n").unwrap();
        assert_eq!(contents(dir.path()), ["moved=six\n", "server.log=ten\n"]);
    }

    #[test]
    fn a_failed_rotation_loses_no_line() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("server.log.new")).unwrap();
        let mut log = open(dir.path(), 1);
        log.write_all(b"one\ntwo\nsix\n").unwrap();
        assert_eq!(fs::read_to_string(log.path()).unwrap(), "one\ntwo\nsix\n");
    }
}
