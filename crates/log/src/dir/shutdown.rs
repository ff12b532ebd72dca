//! `.kafka_cleanshutdown`: the marker file of a clean shutdown.
//!
//! It contains `{"version":0,"brokerEpoch":N}`; older Kafka versions left it empty. Its presence alone means
//! a clean shutdown. If the content cannot be parsed, the broker epoch is unknown.

use std::io::{self, IoSlice};
use std::path::Path;

use crate::fs::{Disk, OpenMode, read_file};

pub(super) const FILE: &str = ".kafka_cleanshutdown";

/// The content of the clean shutdown marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CleanShutdown {
    /// The broker epoch at shutdown, if recorded.
    pub broker_epoch: Option<i64>,
}

pub(super) fn read(disk: &dyn Disk, path: &Path) -> io::Result<Option<CleanShutdown>> {
    let bytes = read_file(disk, path)?;
    Ok(bytes.map(|bytes| CleanShutdown { broker_epoch: broker_epoch(&bytes) }))
}

pub(super) fn write(disk: &dyn Disk, dir: &Path, path: &Path, broker_epoch: i64) -> io::Result<()> {
    let text = format!("{{\"version\":0,\"brokerEpoch\":{broker_epoch}}}");
    let file = disk.open(path, OpenMode::Replace)?;
    file.write_at(&mut [IoSlice::new(text.as_bytes())], 0)?;
    file.sync()?;
    disk.sync_dir(dir)
}

pub(super) fn remove(disk: &dyn Disk, dir: &Path, path: &Path) -> io::Result<()> {
    match disk.remove(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        // A killed process may have removed the marker, or replaced a checkpoint, without this sync.
        _ => disk.sync_dir(dir),
    }
}

fn broker_epoch(bytes: &[u8]) -> Option<i64> {
    let text = std::str::from_utf8(bytes).ok()?;
    let (_, rest) = text.split_once("\"brokerEpoch\"")?;
    let value = rest.trim_start().strip_prefix(':')?.trim_start();
    let end = value.find(|c: char| !c.is_ascii_digit() && c != '-').unwrap_or(value.len());
    value[..end].parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn broker_epoch_is_parsed_or_unknown() {
        assert_eq!(broker_epoch(br#"{"version":0,"brokerEpoch":17}"#), Some(17));
        assert_eq!(broker_epoch(br#"{ "brokerEpoch" : -1 , "version": 0 }"#), Some(-1));
        for bad in [&b""[..], b"{}", b"\"brokerEpoch\":x", b"\xff", b"\"brokerEpoch\" 7"] {
            assert_eq!(broker_epoch(bad), None);
        }
    }
}
