//! Segments that are written and not durable yet: the disk works on them while the next ones are written.
//!
//! They get their names together, when all are durable: a file system that writes its journal, or gives room back, keeps whoever
//! changes names waiting.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::{Builder, JoinHandle};

use super::Rewritten;
use crate::error::Error;
use crate::fs::DiskFile;
use crate::room::Level;

/// So many bytes wait at most: they take room beside the segments that they replace. One group of segments, where room is short.
const WAITING_BYTES: u64 = 128 << 20;
/// And so many groups of segments: whoever uses the log waits while they get their names.
const WAITING_GROUPS: usize = 32;
/// Threads that make files durable: a log and its two indexes at once, for which a file system writes its journal once.
const THREADS: usize = 3;

/// What has to become durable.
pub(super) type Files = Vec<(Arc<dyn DiskFile>, PathBuf)>;
/// The first file that did not, and why.
pub(super) type Synced = Result<(), (PathBuf, io::Error)>;

/// In the order of their offsets.
#[derive(Debug, Default)]
pub(super) struct Waiting(Vec<(Syncing, Rewritten)>);

#[derive(Debug)]
enum Syncing {
    Ended(Synced),
    GoesOn(Vec<JoinHandle<Synced>>),
}

impl Waiting {
    /// Whether more may be written before those that wait get their names.
    pub(super) fn has_room(&self, disk: Level) -> bool {
        let bytes: u64 = self.0.iter().map(|(_, rewritten)| rewritten.output.bytes()).sum();
        let groups = if disk == Level::Plenty { WAITING_GROUPS } else { 1 };
        self.0.len() < groups && bytes < WAITING_BYTES
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Takes in segments that are complete but for the disk.
    pub(super) fn push(&mut self, rewritten: Rewritten) -> Result<(), Error> {
        let files = rewritten.output.files()?;
        self.0.push((Syncing::begin(files), rewritten));
        Ok(())
    }

    /// All that wait as one, once they are durable; `None` if nothing waits.
    pub(super) fn take(&mut self) -> Result<Option<Rewritten>, Error> {
        let mut all: Option<Rewritten> = None;
        let mut synced = Ok(());
        for (syncing, mut rewritten) in self.0.drain(..) {
            // Each is waited for, also behind one that failed: its files are removed then.
            synced = synced.and(rewritten.output.take_for_durable(syncing.end()));
            match &mut all {
                Some(all) => all.join(rewritten),
                None => all = Some(rewritten),
            }
        }
        synced.map(|()| all)
    }
}

impl Drop for Waiting {
    /// Their files are removed, when nobody works on them any more.
    fn drop(&mut self) {
        for (syncing, _rewritten) in self.0.drain(..) {
            // Nobody needs to know whether a file that goes was durable.
            let _ = syncing.end();
        }
    }
}

impl Syncing {
    fn begin(files: Files) -> Syncing {
        // What only plays a disk does one thing after the other.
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
            Ok(threads) => Syncing::GoesOn(threads),
            Err(_) => Syncing::Ended(sync(files.iter())),
        }
    }

    fn end(self) -> Synced {
        let wait =
            |thread: JoinHandle<Synced>| thread.join().expect("LOG-31: who syncs files does not panic");
        match self {
            Syncing::Ended(synced) => synced,
            // Each is waited for, also behind one that failed.
            Syncing::GoesOn(threads) => threads.into_iter().map(wait).fold(Ok(()), Result::and),
        }
    }
}

fn sync<'a>(mut files: impl Iterator<Item = &'a (Arc<dyn DiskFile>, PathBuf)>) -> Synced {
    files.try_for_each(|(file, path)| file.sync().map_err(|error| (path.clone(), error)))
}
