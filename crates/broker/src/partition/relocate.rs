//! Moving a partition to another directory of this node: a copy grows there until it has everything, and takes the
//! place of the log. Who leads, who follows and who reads notices nothing.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

use ottla_log::room::Level;
use ottla_log::{AppendError, Error, Log, LogConfig, PartitionDir, ReadUpTo};
use ottla_records::Entry;
use ottla_replica::log_config;
use ottla_replication::{Ends, compare_ends};
use tracing::error;

use super::Partition;
use crate::lifecycle::clock::wall_ms;
use crate::storage::dirs::Dir;

/// A move under way.
#[derive(Debug)]
pub(crate) struct Relocation {
    /// The number of the directory it goes to.
    pub(crate) to: usize,
    /// What the copy is called until it is the partition.
    pub(crate) name: PartitionDir,
    is_cancelled: AtomicBool,
    /// Whether the controller takes the replica to lie there already.
    is_assigned: AtomicBool,
    end: AtomicI64,
    size: AtomicU64,
}

impl Relocation {
    pub(crate) fn new(to: usize, name: PartitionDir) -> Relocation {
        Relocation {
            to,
            name,
            is_cancelled: AtomicBool::new(false),
            is_assigned: AtomicBool::new(false),
            end: AtomicI64::new(0),
            size: AtomicU64::new(0),
        }
    }

    pub(crate) fn cancel(&self) {
        self.is_cancelled.store(true, Ordering::Release);
    }

    pub(crate) fn is_cancelled(&self) -> bool {
        self.is_cancelled.load(Ordering::Acquire)
    }

    pub(crate) fn assign(&self) {
        self.is_assigned.store(true, Ordering::Release);
    }

    pub(crate) fn is_assigned(&self) -> bool {
        self.is_assigned.load(Ordering::Acquire)
    }

    /// Bytes of the copy, and how many records it lacks of a log that ends at `end`.
    pub(crate) fn progress(&self, end: i64) -> (u64, i64) {
        (self.size.load(Ordering::Relaxed), (end - self.end.load(Ordering::Relaxed)).max(0))
    }

    fn note(&self, copy: &Log) {
        self.end.store(copy.log_end(), Ordering::Relaxed);
        self.size.store(copy.size(), Ordering::Relaxed);
    }
}

/// What one step of copying has come to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Copied {
    Bytes(usize),
    /// There is nothing more to copy now.
    All,
    /// The disk that it goes to takes no more.
    NoRoom,
    /// The partition is gone, or is to stay where it is.
    Over,
}

impl Partition {
    /// The move under way.
    pub(crate) fn relocation(&self) -> Option<Arc<Relocation>> {
        self.state.lock().relocation.clone()
    }

    /// Moves from now on, and nowhere else; not if it is gone, or has come to lie there meanwhile.
    pub(crate) fn begin_relocation(&self, relocation: &Arc<Relocation>) {
        let mut state = self.state.lock();
        if let Some(former) = state.relocation.take() {
            former.cancel();
        }
        match state.replica.log().is_some() && relocation.to != self.dir() {
            true => state.relocation = Some(relocation.clone()),
            false => relocation.cancel(),
        }
    }

    /// Ends this move, and no other that has begun since.
    pub(crate) fn end_relocation(&self, relocation: &Arc<Relocation>) {
        self.state.lock().relocation.take_if(|now| Arc::ptr_eq(now, relocation));
        relocation.cancel();
    }

    /// Whether it lies in this directory. Then it stays there: a move is taken back.
    pub(crate) fn stay_in(&self, dir: usize) -> bool {
        let mut state = self.state.lock();
        let lies_there = self.dir() == dir;
        if let Some(relocation) = state.relocation.take_if(|_| lies_there) {
            relocation.cancel();
        }
        lies_there
    }

    /// The directory that the controller is to know of.
    pub(crate) fn recorded_dir(&self) -> usize {
        let relocation = self.relocation().filter(|relocation| relocation.is_assigned());
        relocation.map_or_else(|| self.dir(), |relocation| relocation.to)
    }

    fn config_of_copy(&self) -> Arc<LogConfig> {
        let state = self.state.lock();
        let expiry_ms = state.replica.log().map_or(i64::MAX, |log| log.config().producer_id_expiration_ms);
        Arc::new(log_config(state.replica.config(), expiry_ms))
    }

    /// Makes the copy, empty: from now on a start knows of the move.
    pub(crate) fn make_copy(&self, relocation: &Relocation, dir: &Dir) -> Result<(), Error> {
        dir.make_copy(&relocation.name, self.topic_id, self.config_of_copy())
    }

    /// Opens the copy, which may be an earlier process's. `None` if it is that of another topic of this name.
    pub(crate) fn open_copy(&self, relocation: &Relocation, dir: &Dir) -> Result<Option<Log>, Error> {
        let (name, config) = (&relocation.name, self.config_of_copy());
        let mut copy = dir.open_copy(name, config.clone())?;
        if copy.topic_id().is_some_and(|id| id != self.topic_id) {
            return Ok(None);
        }
        // While the copy's disk was away the log may have been compacted, and have lost the tombstones and markers of records
        // that the copy has. And in the copy of a compacted log nothing tells a gap from what a power cut took.
        if copy.topic_id().is_none() || (config.compact && copy.size() > 0) {
            drop(copy);
            dir.discard_copy(name);
            self.make_copy(relocation, dir)?;
            copy = dir.open_copy(name, config)?;
        }
        relocation.note(&copy);
        Ok(Some(copy))
    }

    /// Brings the copy nearer: cuts off what the log has not, or appends what it has.
    pub(crate) fn copy(
        &self,
        relocation: &Relocation,
        copy: &mut Log,
        max_bytes: usize,
    ) -> Result<Copied, AppendError> {
        let (slice, start) = {
            let state = self.state.lock();
            let Some(source) = state.replica.log().filter(|_| !relocation.is_cancelled()) else {
                return Ok(Copied::Over);
            };
            if copy.dir().level() >= Level::Refuse {
                return Ok(Copied::NoRoom);
            }
            if let Some(parting) = parting(source, copy) {
                drop(state);
                match parting {
                    Parting::Cut(to) => copy.truncate_to(to, wall_ms()).map(drop)?,
                    Parting::Anew(start) => copy.truncate_fully(start, wall_ms())?,
                }
                return Ok(Copied::Bytes(0));
            }
            if copy.log_end() == source.log_end() {
                relocation.note(copy);
                return Ok(Copied::All);
            }
            let read = source.read(copy.log_end(), max_bytes, true, ReadUpTo::LogEnd)?;
            (read.slice, source.log_start())
        };
        let read = slice.to_vec();
        let bytes =
            read.map_err(|source| Error::Io { action: "read", path: copy.path().to_owned(), source })?;
        // Deleted records may end in the middle of the first batch.
        let first =
            Entry::parse(&bytes).ok().and_then(|entry| entry.as_batch().map(|batch| batch.base_offset));
        if let Some(first) = first.filter(|first| *first < copy.log_end() && copy.size() == 0) {
            copy.truncate_fully(first, wall_ms())?;
        }
        let appended = copy.append_as_follower(wall_ms(), i32::MAX, &bytes)?;
        copy.set_high_watermark(copy.log_end());
        copy.follow_log_start(start);
        relocation.note(copy);
        Ok(Copied::Bytes(appended.bytes))
    }

    /// Puts the copy in the log's place, if it has everything at this moment; else gives it back. What of it is not durable
    /// yet becomes so while appends wait.
    pub(crate) fn move_in(
        self: &Arc<Self>,
        relocation: &Arc<Relocation>,
        mut copy: Log,
        to: &Arc<Dir>,
    ) -> Result<Option<Log>, Error> {
        let mut state = self.state.lock();
        let is_whole = |log: &&Log| log.log_end() == copy.log_end() && parting(log, &copy).is_none();
        let Some(source) = state.replica.log().filter(is_whole).filter(|_| !relocation.is_cancelled()) else {
            return Ok(Some(copy));
        };
        copy.follow_log_start(source.log_start());
        to.adopt_copy(&relocation.name, &mut copy)?;
        let former = state.replica.replace_log(copy);
        let from = std::mem::replace(&mut state.dir, to.clone());
        self.dir.store(relocation.to, Ordering::Release);
        state.relocation = None;
        let delay_ms = state.replica.config().file_delete_delay_ms;
        self.settle(state);
        // Reads under way hold the files open.
        let due_ms = wall_ms() + delay_ms;
        let deleted = former.map_or(Ok(()), |former| from.delete(former, &self.topic, self.index, due_ms));
        if let Err(error) = deleted {
            // The metadata says which of the two counts.
            error!("{self:?} has left {}, but not without a trace: {error}", from.path().display());
        }
        Ok(None)
    }
}

/// What the copy has and the log has not.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Parting {
    /// What lies behind this offset.
    Cut(i64),
    /// All of it: the log begins here by now.
    Anew(i64),
}

/// The log may have been cut since the last step, and may have lost its beginning.
fn parting(source: &Log, copy: &Log) -> Option<Parting> {
    let (start, end, own) = (source.log_start(), source.log_end(), copy.log_end());
    let common = match compare_ends(own, copy.latest_epoch(), start, end, |epoch| source.end_of_epoch(epoch))
    {
        Ends::Match => return None,
        Ends::OutOfRange if own < start => return Some(Parting::Anew(start)),
        Ends::OutOfRange if own > end => end,
        // An epoch that the log has lost as a whole.
        Ends::OutOfRange => {
            let known = source.latest_epoch().and_then(|epoch| copy.end_of_epoch(epoch));
            known.map_or(start, |(_, end)| end)
        }
        Ends::Diverging(at) => copy.end_of_epoch(at.epoch).map_or(start, |(_, end)| end.min(at.end_offset)),
    };
    // Each step cuts something, so that there is a last one.
    Some(Parting::Cut(common.clamp(0, own - 1)))
}
