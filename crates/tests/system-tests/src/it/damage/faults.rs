//! The kinds of files that a node keeps, and the faults that each of them gets.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::{EVENTS, TABLE};

const BLOCK: u64 = 4096;
const METADATA: &str = "__cluster_metadata";

/// Which of several files, batches or entries is damaged.
#[derive(Debug, Clone, Copy)]
pub enum Place {
    First,
    Middle,
    Last,
}

impl Place {
    pub fn among<T>(self, all: &[T]) -> Option<&T> {
        match self {
            Place::First => all.first(),
            Place::Middle => all.get(all.len() / 2),
            Place::Last => all.last(),
        }
    }
}

/// A kind of file: the topic in whose first partition it is, or none for the log directory, and the end of its name.
#[derive(Debug, Clone, Copy)]
pub struct Kind(pub Option<&'static str>, pub &'static str, pub Place);

/// Every kind but `meta.properties`, which is the node's identity.
pub const KINDS: &[Kind] = &[
    Kind(Some(EVENTS), ".log", Place::First),
    Kind(Some(EVENTS), ".log", Place::Middle),
    Kind(Some(EVENTS), ".log", Place::Last),
    Kind(Some(EVENTS), ".index", Place::Middle),
    Kind(Some(EVENTS), ".index", Place::Last),
    Kind(Some(EVENTS), ".timeindex", Place::Middle),
    Kind(Some(EVENTS), ".txnindex", Place::First),
    Kind(Some(EVENTS), ".snapshot", Place::Last),
    Kind(Some(EVENTS), "leader-epoch-checkpoint", Place::First),
    Kind(Some(EVENTS), "partition.metadata", Place::First),
    Kind(Some(EVENTS), ".deleted", Place::Middle),
    Kind(Some(TABLE), ".log", Place::First),
    Kind(Some(TABLE), ".log", Place::Last),
    Kind(Some("__consumer_offsets"), ".log", Place::First),
    Kind(Some("__transaction_state"), ".log", Place::First),
    Kind(Some(METADATA), ".log", Place::Last),
    Kind(Some(METADATA), ".index", Place::Last),
    Kind(Some(METADATA), "leader-epoch-checkpoint", Place::First),
    Kind(Some(METADATA), "quorum-state", Place::First),
    Kind(Some(METADATA), "partition.metadata", Place::First),
    Kind(None, "recovery-point-offset-checkpoint", Place::First),
    Kind(None, "log-start-offset-checkpoint", Place::First),
    Kind(None, "replication-offset-checkpoint", Place::First),
    Kind(None, "cleaner-offset-checkpoint", Place::First),
    Kind(None, ".kafka_cleanshutdown", Place::First),
    Kind(None, ".ottla-closed-logs", Place::First),
    Kind(None, ".ottla-scrub", Place::First),
];

impl Kind {
    /// Returns whether a node has this file only after a controlled shutdown.
    pub fn needs_shutdown(self) -> bool {
        [".kafka_cleanshutdown", ".ottla-closed-logs"].contains(&self.1)
    }

    /// Returns the file in the log directory `data`. An empty segment is never chosen.
    pub fn find(self, data: &Path) -> Result<PathBuf> {
        let Kind(topic, suffix, place) = self;
        let dir = topic.map_or(data.to_owned(), |topic| data.join(format!("{topic}-0")));
        let file = place.among(&files_in(&dir, suffix)?).cloned();
        file.with_context(|| format!("{} has no *{suffix}", dir.display()))
    }
}

/// Returns the files whose names end with `suffix` in order, without empty segments.
pub fn files_in(dir: &Path, suffix: &str) -> Result<Vec<PathBuf>> {
    let mut files: Vec<PathBuf> = fs::read_dir(dir)?.flatten().map(|entry| entry.path()).collect();
    files.retain(|file| file.to_string_lossy().ends_with(suffix));
    files.retain(|file| suffix != ".log" || fs::metadata(file).is_ok_and(|it| it.len() > 0));
    files.sort();
    Ok(files)
}

#[derive(Debug, Clone, Copy)]
pub enum Fault {
    Removed,
    Emptied,
    CutShort,
    Zeros,
    Junk,
}

pub const FAULTS: [Fault; 5] = [Fault::Removed, Fault::Emptied, Fault::CutShort, Fault::Zeros, Fault::Junk];

impl Fault {
    pub fn inject(self, path: &Path) -> Result<()> {
        let file = File::options().write(true).open(path)?;
        let len = file.metadata()?.len();
        // The indexes of a killed node's active segments have their entries at the start of a large, sparse file.
        let start = if path.extension() == Some("log".as_ref()) { len / 2 / BLOCK * BLOCK } else { 0 };
        let block = 0..BLOCK.min(len - start);
        let junk = |at: u64| (at.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 56) as u8 ^ 0x5a;
        match self {
            Fault::Removed => fs::remove_file(path)?,
            Fault::Emptied => file.set_len(0)?,
            Fault::CutShort => file.set_len(start + block.end / 2)?,
            Fault::Zeros => file.write_all_at(&vec![0; block.end as usize], start)?,
            Fault::Junk => file.write_all_at(&block.map(junk).collect::<Vec<u8>>(), start)?,
        }
        Ok(())
    }
}
