//! Startup diagnostics (a previous unclean shutdown, the available memory) and the pid file.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use time::{OffsetDateTime, UtcOffset};

/// Files that a running node rewrites regularly.
const WRITTEN: [&str; 3] = [
    "replication-offset-checkpoint",
    "recovery-point-offset-checkpoint",
    "__cluster_metadata-0/quorum-state",
];

/// Estimates when the previous run ended, from file modification times. Returns `None` after a clean shutdown
/// or on the first start.
pub(crate) fn unclean_shutdown_time(dirs: &[impl AsRef<Path>], metadata: &str) -> Option<String> {
    let ran = Path::new(metadata).join("__cluster_metadata-0/quorum-state").exists();
    let clean = |dir: &Path| dir.join(".kafka_cleanshutdown").exists();
    if !ran || dirs.iter().all(|dir| clean(dir.as_ref())) {
        return None;
    }
    let times = dirs.iter().flat_map(|dir| {
        let log = fs::read_dir(dir.as_ref().join("__cluster_metadata-0")).into_iter().flatten().flatten();
        let logs: Vec<PathBuf> = log.map(|entry| entry.path()).collect();
        WRITTEN.iter().map(|name| dir.as_ref().join(name)).chain(logs).collect::<Vec<_>>()
    });
    let last = times.filter_map(|file| fs::metadata(file).and_then(|meta| meta.modified()).ok()).max();
    last.map(format_time)
}

/// Formats a time in the local time zone, as `2026-11-21 10:11:12`.
fn format_time(at: SystemTime) -> String {
    let at = OffsetDateTime::from(at).to_offset(UtcOffset::current_local_offset().unwrap_or(UtcOffset::UTC));
    let (date, clock) = (at.date(), at.time());
    format!(
        "{:04}-{:02}-{:02} {:02}:{:02}:{:02}",
        date.year(),
        u8::from(date.month()),
        date.day(),
        clock.hour(),
        clock.minute(),
        clock.second()
    )
}

/// Returns a log line with the machine's memory and the limits of this process.
pub(crate) fn memory() -> String {
    let memory = ottla_platform::memory();
    let mib = |bytes: Option<u64>| bytes.map_or("?".to_owned(), |bytes| (bytes >> 20).to_string());
    let group = memory.limit.map_or(String::new(), |bytes| format!(", limited to {} MiB", bytes >> 20));
    let files = ottla_platform::open_file_limit().map_or("?".to_owned(), |n| n.to_string());
    format!(
        "memory: {} MiB total, {} MiB available{group}; open files: {files} at most",
        mib(memory.total),
        mib(memory.available)
    )
}

/// The file `kafka-NODE.pid` next to the server log. Dropping it deletes the file.
pub(crate) struct PidFile(PathBuf);

impl PidFile {
    /// Writes the file. A failure is only logged, because the file is a convenience for operators and
    /// scripts.
    pub(crate) fn write(dir: &Path, node_id: i32) -> PidFile {
        let path = dir.join(format!("kafka-{node_id}.pid"));
        if let Err(error) = fs::write(&path, format!("{}\n", std::process::id())) {
            tracing::warn!("cannot write {}: {error}", path.display());
        }
        PidFile(path)
    }
}

impl Drop for PidFile {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_end_is_unclean_after_a_run_without_the_marker() {
        let temp = tempfile::tempdir().unwrap();
        let dir = temp.path();
        let name = dir.display().to_string();
        assert_eq!(unclean_shutdown_time(&[dir], &name), None, "there was no previous run");
        fs::create_dir(dir.join("__cluster_metadata-0")).unwrap();
        fs::write(dir.join("__cluster_metadata-0/quorum-state"), "{}").unwrap();
        assert!(unclean_shutdown_time(&[dir], &name).is_some_and(|when| when.len() == 19));
        fs::write(dir.join(".kafka_cleanshutdown"), "").unwrap();
        assert_eq!(unclean_shutdown_time(&[dir], &name), None);
    }

    #[test]
    fn pid_file_is_deleted_on_drop() {
        let temp = tempfile::tempdir().unwrap();
        let file = PidFile::write(temp.path(), 7);
        let text = fs::read_to_string(temp.path().join("kafka-7.pid")).unwrap();
        assert_eq!(text.trim(), std::process::id().to_string());
        drop(file);
        assert!(!temp.path().join("kafka-7.pid").exists());
    }
}
