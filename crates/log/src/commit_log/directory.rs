//! Checks that a directory is empty or holds exactly one log, so that a log is never created among unrelated
//! files.

use std::path::Path;

use super::CommitLogError;
use crate::dir::{DirError, DirKind, LogDir, PartitionDir};
use crate::fs::{DirEntry, Disk, RealDisk};

/// The topic name of a newly created log.
pub(super) const NAME: &str = "log";

/// Creates the directory if needed. Rejects, without modifying it, a directory that has other files and no
/// log.
pub(super) fn prepare(path: &Path) -> Result<(), CommitLogError> {
    let failed = |source| DirError::Io { path: path.to_owned(), source };
    std::fs::create_dir_all(path).map_err(failed)?;
    let entries = RealDisk.list(path).map_err(failed)?;
    let names = entries.iter().map(|entry| entry.name.to_string_lossy());
    let what = match names.clone().filter(|name| !name.starts_with('.') && name != "lost+found").min() {
        _ if names.clone().any(|name| name == "meta.properties") => {
            "the data of a Kafka node (meta.properties)".to_owned()
        }
        Some(name) if !entries.iter().any(|entry| is_log(path, entry)) => format!("'{name}' and no log"),
        _ => return Ok(()),
    };
    Err(CommitLogError::ForeignDirectory { path: path.to_owned(), what })
}

/// Whether `entry` is a log created by `CommitLog`, or another partition directory with a segment. The name
/// alone is not enough: `photos-2024` also parses as a partition.
fn is_log(path: &Path, entry: &DirEntry) -> bool {
    let is_segment = |file: &DirEntry| {
        let base = file.name.to_str().and_then(|name| name.strip_suffix(".log"));
        base.is_some_and(|base| base.len() == 20 && base.bytes().all(|byte| byte.is_ascii_digit()))
    };
    let has_segment =
        || RealDisk.list(&path.join(&entry.name)).is_ok_and(|files| files.iter().any(is_segment));
    let partition = PartitionDir::parse(&entry.name.to_string_lossy());
    entry.is_dir && partition.is_ok_and(|found| found == PartitionDir::current(NAME, 0) || has_segment())
}

/// Returns the directory's only log, if any. Fails if there are several.
pub(super) fn partition_in(dir: &LogDir) -> Result<Option<PartitionDir>, CommitLogError> {
    let mut logs = dir.partitions()?;
    logs.retain(|partition| partition.kind == DirKind::Current);
    match logs.len() {
        0 | 1 => Ok(logs.pop()),
        count => Err(CommitLogError::ForeignDirectory {
            path: dir.path().to_owned(),
            what: format!("{count} logs"),
        }),
    }
}
