//! [`ShardDriver`], which runs a shard on its partition log: it loads the log, writes the shard's appends and
//! reports them once they are committed.

use std::collections::VecDeque;

use ottla_base::ids::{NO_PRODUCER_ID, Offset};
use ottla_base::mutant;
use ottla_protocol::error_code::ErrorCode;
use ottla_records::Decompressor;
use ottla_records::coordinator::{LoadError, LogItem, each_record, whole_batches};

use crate::journal::{self, Journal};
use crate::{Append, AppendId, CoordinatorShard, Effect, LogRecord, Moment, ShardOutput};

/// An append that is in the log but above the high watermark.
#[derive(Debug, Clone, Copy)]
struct Uncommitted {
    id: AppendId,
    base_offset: Offset,
    /// The append is committed once the high watermark reaches this offset.
    end_offset: Offset,
}

/// Runs a [`CoordinatorShard`] on its partition log (the per-partition part of Kafka's `CoordinatorRuntime`).
///
/// # Order of calls
///
/// 1. Create it with [`ShardDriver::new`] when this node becomes the partition leader.
/// 2. Pass the whole log to [`ShardDriver::read`], then call [`ShardDriver::loaded`].
/// 3. Send requests through [`ShardDriver::shard_mut`], and call [`ShardDriver::tick`] at [`ShardDriver::next_deadline`].
/// 4. Call [`ShardDriver::unload`] when leadership is lost.
///
/// Call [`ShardDriver::process_effects`] after each of these changes, and whenever the high watermark advances. It is the
/// only method that uses the [`Journal`], and it blocks only as long as the journal does.
#[derive(Debug)]
pub struct ShardDriver<S> {
    shard: S,
    leader_epoch: i32,
    /// Appends that the high watermark has not reached yet, in log order.
    uncommitted: VecDeque<Uncommitted>,
    /// The end offset of the last batch replayed.
    read_to: Offset,
    /// Whether loading has finished but the high watermark is still below `read_to`.
    awaits_tail: bool,
    /// The number of records skipped because they have no key.
    keyless_records: usize,
}

impl<S: CoordinatorShard> ShardDriver<S> {
    /// Creates a driver with an unloaded shard, for a partition that this node leads in `leader_epoch`.
    pub fn new(config: S::Config, leader_epoch: i32) -> ShardDriver<S> {
        ShardDriver {
            shard: S::build(config, leader_epoch),
            leader_epoch,
            uncommitted: VecDeque::new(),
            read_to: 0,
            awaits_tail: false,
            keyless_records: 0,
        }
    }

    /// Returns the shard.
    pub fn shard(&self) -> &S {
        &self.shard
    }

    /// Returns the shard, for passing it requests and events. Call [`ShardDriver::process_effects`] afterwards.
    pub fn shard_mut(&mut self) -> &mut S {
        &mut self.shard
    }

    /// Returns the leader epoch in which this node leads the partition.
    pub fn leader_epoch(&self) -> i32 {
        self.leader_epoch
    }

    /// Returns whether this node, as the leader in `leader_epoch`, is known to have remained the leader. If an epoch was skipped,
    /// another node may have taken over this shard's work and left it unfinished. Unload the shard then, and load a new one.
    pub fn has_remained_leader(&self, leader_epoch: i32) -> bool {
        leader_epoch <= self.leader_epoch.saturating_add(1)
    }

    /// Sets a new leader epoch after this node [has remained the leader](Self::has_remained_leader). The log is unchanged, so the shard
    /// keeps its state, as an active coordinator does in Kafka.
    pub fn set_leader_epoch(&mut self, leader_epoch: i32) {
        self.leader_epoch = leader_epoch;
        self.shard.on_leader_epoch(leader_epoch);
    }

    /// Returns whether loading or an append is waiting for the high watermark to advance.
    pub fn awaits_high_watermark(&self) -> bool {
        self.awaits_tail || !self.uncommitted.is_empty()
    }

    /// Returns when [`ShardDriver::tick`] must next be called, on the monotonic clock.
    pub fn next_deadline(&self) -> Option<i64> {
        self.shard.next_deadline()
    }

    /// Returns the number of records that were skipped during loading because they have no key.
    pub fn keyless_records(&self) -> usize {
        self.keyless_records
    }

    /// Fires the expired timers. Call [`ShardDriver::process_effects`] afterwards to process their effects.
    pub fn tick(&mut self, now: Moment) {
        self.shard.on_timer(now);
    }

    /// Unloads the shard after leadership is lost. The next [`ShardDriver::process_effects`] fails all pending requests.
    pub fn unload(&mut self, now: Moment) {
        self.uncommitted.clear();
        self.awaits_tail = false;
        self.shard.on_unloaded(now);
    }

    /// Replays the complete batches in `bytes`, which holds the log from `offset` on. Returns the number of
    /// records replayed and the next offset to read.
    ///
    /// # Errors
    /// Fails if a batch or record is invalid. The shard must not serve requests after that.
    pub fn read(
        &mut self,
        decompressor: &mut Decompressor,
        bytes: &[u8],
        offset: Offset,
    ) -> Result<(usize, Offset), LoadError<S::ReplayError>> {
        let ShardDriver { shard, read_to, keyless_records, .. } = self;
        let mut records = 0;
        let next = whole_batches(bytes, offset, |batch| {
            let header = *batch.header();
            let producer_id = if header.is_transactional() { header.producer_id } else { NO_PRODUCER_ID };
            records += each_record(decompressor, batch, keyless_records, |found| match found {
                LogItem::Record { offset, key, value } => {
                    shard.replay(LogRecord { offset, producer_id, key, value })
                }
                LogItem::EndTransaction { commit } => {
                    shard.replay_end_transaction_marker(header.producer_id, commit);
                    Ok(())
                }
            })?;
            // Transaction markers count too: offsets that a marker commits must stay hidden until the marker
            // itself is below the high watermark. A batch without records, which a new leader may append, changes nothing.
            if header.count > 0 && !(header.is_control() && mutant::is("marker-counts-at-once")) {
                *read_to = header.next_offset();
            }
            Ok(())
        })?;
        Ok((records, next))
    }

    /// Marks the log as fully read. Call [`ShardDriver::process_effects`] afterwards.
    ///
    /// The shard becomes active only when the high watermark covers every replayed record. Records above it
    /// cannot be skipped, because the previous leader, with a higher watermark, may have acknowledged them.
    /// They cannot be exposed either, because they may still be lost with this leader. (Kafka activates the
    /// shard immediately.)
    pub fn loaded(&mut self) {
        self.awaits_tail = true;
    }

    /// Returns whether the log is fully read but the high watermark has not reached the end of it yet.
    pub fn awaits_tail(&self) -> bool {
        self.awaits_tail
    }

    /// Processes the shard's effects in order: writes appends to `journal`, completes the committed ones, and
    /// passes everything else to the callback.
    ///
    /// Call it after every other mutating call, and whenever the high watermark advances while
    /// [`ShardDriver::awaits_high_watermark`] is true. Without a journal, every append fails with NOT_COORDINATOR.
    pub fn process_effects(
        &mut self,
        mut journal: Option<&mut dyn Journal>,
        now: Moment,
        on_output: &mut dyn FnMut(ShardOutput<S>),
    ) {
        self.commit(journal.as_deref(), now);
        while let Some(effect) = self.shard.next_effect() {
            let output = match effect {
                Effect::Append(append) => {
                    self.append(journal.as_deref_mut(), &append, now);
                    continue;
                }
                Effect::Reply { token, response } => ShardOutput::Reply { token, response },
                Effect::Task(task) => ShardOutput::Task(task),
                Effect::Notice(notice) => ShardOutput::Notice(notice),
            };
            on_output(output);
        }
    }

    fn append(&mut self, mut journal: Option<&mut (dyn Journal + '_)>, append: &Append, now: Moment) {
        let appended = match journal.as_deref_mut() {
            Some(journal) => {
                journal::write(journal, append, S::BASE_SEQUENCE, self.leader_epoch, now.wall_ms)
            }
            None => Err(ErrorCode::NotCoordinator),
        };
        match appended {
            Ok((base_offset, _)) if mutant::is("stored-before-committed") => {
                self.shard.on_appended(now, append.id, Ok(base_offset));
            }
            Ok((base_offset, end_offset)) => {
                self.uncommitted.push_back(Uncommitted { id: append.id, base_offset, end_offset });
                self.commit(journal.as_deref(), now);
            }
            Err(error) => self.shard.on_appended(now, append.id, Err(error)),
        }
    }

    /// Completes the load and the appends that the high watermark has reached.
    fn commit(&mut self, journal: Option<&dyn Journal>, now: Moment) {
        let Some(journal) = journal.filter(|_| self.awaits_high_watermark()) else { return };
        // In a different leader epoch, the high watermark may cover records that overwrote ours.
        let Some(high_watermark) = journal.high_watermark(self.leader_epoch) else { return };
        if self.awaits_tail && (self.read_to <= high_watermark || mutant::is("tail-not-awaited")) {
            self.awaits_tail = false;
            self.shard.on_loaded(now);
        }
        while let Some(first) = self.uncommitted.pop_front_if(|first| first.end_offset <= high_watermark) {
            self.shard.on_appended(now, first.id, Ok(first.base_offset));
        }
    }
}

#[cfg(test)]
mod tests;
