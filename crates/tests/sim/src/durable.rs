//! Computes the state that a node would keep if it lost power now and all unsynced writes were lost.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use ottla_log::fs::SimDisk;
use ottla_quorum::METADATA_DIRECTORY;
use ottla_quorum::state_file;
use ottla_raft::Election;
use ottla_records::batch::peek;

/// The log directory of every node, on its own disk.
pub const DIRECTORY: &str = "/d";

/// The metadata partition's directory.
static PARTITION: LazyLock<PathBuf> = LazyLock::new(|| Path::new(DIRECTORY).join(METADATA_DIRECTORY));

/// A piece of durable Raft state.
#[derive(Debug, Clone, PartialEq)]
pub enum Durable {
    /// `quorum-state`.
    Election(Option<Election>),
    /// The log end offset after a power loss.
    LogEnd(i64),
}

impl Durable {
    /// Reads the durable vote and epoch.
    pub fn election(disk: &SimDisk) -> Durable {
        let path = PARTITION.join(state_file::FILE_NAME);
        let bytes = disk.durable(&path, <[u8]>::to_vec);
        Durable::Election(
            bytes.and_then(|bytes| state_file::parse_line(&String::from_utf8_lossy(&bytes)).ok()),
        )
    }

    /// Reads the durable log end offset.
    pub fn log(disk: &SimDisk) -> Durable {
        Durable::LogEnd(log_end(disk))
    }
}

/// Returns the durable end offset of the log, or of the latest snapshot if that is higher.
pub fn log_end(disk: &SimDisk) -> i64 {
    let (mut newest, mut end, mut goes_on) = (0, None, true);
    disk.durable_files(&PARTITION, |name, bytes| {
        let Some(name) = name.to_str() else { return };
        let Some(base) = name.get(..20).and_then(|digits| digits.parse::<i64>().ok()) else { return };
        if name.ends_with(".checkpoint") && bytes.is_some() {
            newest = newest.max(base);
        }
        if name.ends_with(".log") && goes_on {
            // The log ends at the first segment that is missing or not contiguous.
            let follows = end.is_none_or(|end| end == base);
            let reached = bytes.filter(|_| follows).map(|bytes| walk(base, bytes));
            goes_on = reached.is_some();
            end = reached.or(end);
        }
    });
    end.unwrap_or(0).max(newest)
}

/// Returns the offset after the last complete batch.
fn walk(start: i64, bytes: &[u8]) -> i64 {
    let (mut end, mut position) = (start, 0);
    while let Some(rest) = bytes.get(position..).filter(|rest| rest.len() >= 61)
        && let Ok(frame) = peek(rest)
        && frame.size <= rest.len()
    {
        let delta: [u8; 4] = rest[23..27].try_into().expect("SIM: four bytes");
        end = frame.base_offset + i64::from(i32::from_be_bytes(delta)) + 1;
        position += frame.size;
    }
    end
}
