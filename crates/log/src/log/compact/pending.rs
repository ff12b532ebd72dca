//! Compacted segments that are being synced in the background while the next ones are written.
//!
//! They are swapped in together once all are durable, because a rename blocks while the file system commits
//! its journal or frees blocks.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::{Builder, JoinHandle};

use super::Rewritten;
use crate::disk_space::Level;
use crate::error::Error;
use crate::fs::DiskFile;

/// The limit on pending bytes, which take disk space in addition to the segments they replace. When space is
/// low, only one group is pending.
const MAX_PENDING_BYTES: u64 = 128 << 20;
/// The limit on pending segment groups, because the log is locked while they are renamed.
const MAX_PENDING_GROUPS: usize = 32;
/// One sync thread each for a segment and its two indexes, so that they share a journal commit.
const THREADS: usize = 3;

/// The files to sync.
pub(super) type Files = Vec<(Arc<dyn DiskFile>, PathBuf)>;
/// The outcome of syncing: on failure, the first failed file and its error.
pub(super) type Synced = Result<(), (PathBuf, io::Error)>;

/// The pending segment groups, in offset order.
#[derive(Debug, Default)]
pub(super) struct PendingSegments(Vec<(Syncing, Rewritten)>);

#[derive(Debug)]
enum Syncing {
    Ended(Synced),
    Running(Vec<JoinHandle<Synced>>),
}

impl PendingSegments {
    /// Whether another group may be written before the pending ones are swapped in.
    pub(super) fn has_capacity(&self, disk: Level) -> bool {
        let bytes: u64 = self.0.iter().map(|(_, rewritten)| rewritten.output.bytes()).sum();
        let groups = if disk == Level::Plenty { MAX_PENDING_GROUPS } else { 1 };
        self.0.len() < groups && bytes < MAX_PENDING_BYTES
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds a written group and starts syncing it.
    pub(super) fn push(&mut self, rewritten: Rewritten) -> Result<(), Error> {
        let files = rewritten.output.files()?;
        self.0.push((Syncing::begin(files), rewritten));
        Ok(())
    }

    /// Waits until all pending groups are durable and returns them merged, or `None` if there are none.
    pub(super) fn take(&mut self) -> Result<Option<Rewritten>, Error> {
        let mut all: Option<Rewritten> = None;
        let mut synced = Ok(());
        for (syncing, mut rewritten) in self.0.drain(..) {
            // Keep waiting after a failure, because the files are then deleted.
            synced = synced.and(rewritten.output.mark_durable(syncing.end()));
            match &mut all {
                Some(all) => all.join(rewritten),
                None => all = Some(rewritten),
            }
        }
        synced.map(|()| all)
    }
}

impl Drop for PendingSegments {
    /// Waits for the sync threads before the files are deleted.
    fn drop(&mut self) {
        for (syncing, _rewritten) in self.0.drain(..) {
            // The result does not matter for a file that is about to be deleted.
            let _ = syncing.end();
        }
    }
}

impl Syncing {
    fn begin(files: Files) -> Syncing {
        // Sync a simulated disk on this thread, so that it stays deterministic.
        if files.is_empty() || files.iter().any(|(file, _)| file.as_std().is_none()) {
            return Syncing::Ended(sync(files.iter()));
        }
        let files = Arc::new(files);
        let start = |first: usize| {
            let theirs = files.clone();
            let work = move || sync(theirs.iter().skip(first).step_by(THREADS));
            Builder::new().name("log-sync".into()).spawn(work)
        };
        match (0..THREADS).map(start).collect() {
            Ok(threads) => Syncing::Running(threads),
            Err(_) => Syncing::Ended(sync(files.iter())),
        }
    }

    fn end(self) -> Synced {
        let wait = |thread: JoinHandle<Synced>| thread.join().expect("LOG-31: sync threads do not panic");
        match self {
            Syncing::Ended(synced) => synced,
            // Join every thread, even after a failure.
            Syncing::Running(threads) => threads.into_iter().map(wait).fold(Ok(()), Result::and),
        }
    }
}

fn sync<'a>(mut files: impl Iterator<Item = &'a (Arc<dyn DiskFile>, PathBuf)>) -> Synced {
    files.try_for_each(|(file, path)| file.sync().map_err(|error| (path.clone(), error)))
}
