//! The first release's driver API, kept for compatibility. New code uses [`ottla_coordinator::ShardDriver`]
//! with a [`Shard`].

#![allow(deprecated)]

use std::ops::{Deref, DerefMut};

use ottla_coordinator::{Moment, Token, TransactionCheck};
use ottla_protocol::error_code::ErrorCode;
use ottla_records::Decompressor;
use ottla_records::ids::{Offset, ProducerId};

use crate::api::{MarkId, Markers, Notice, Request, Response};
use crate::config::Config;
use crate::record::ReplayError;
use crate::shard::Shard;
use crate::txn::TopicPartition;

/// The partition of `__transaction_state` that a [`Keeper`] writes to. New code uses
/// [`ottla_coordinator::Journal`].
pub trait Journal {
    /// Appends a batch if this node leads the partition in `leader_epoch`. Returns the batch's end offset
    /// (exclusive); it is committed once the high watermark reaches that.
    fn append(&mut self, batch: &[u8], leader_epoch: i32, wall_ms: i64) -> Result<Offset, ErrorCode>;

    /// Returns the high watermark, or `None` if this node does not lead the partition in `leader_epoch`. In
    /// that case records appended in that epoch may have been overwritten.
    fn high_watermark(&self, leader_epoch: i32) -> Option<Offset>;
}

/// Adapts a [`Journal`] to [`ottla_coordinator::Journal`]. The shard does not use base offsets.
struct JournalAdapter<'a>(&'a mut dyn Journal);

impl ottla_coordinator::Journal for JournalAdapter<'_> {
    fn append(
        &mut self,
        batch: &[u8],
        leader_epoch: i32,
        wall_ms: i64,
        _: TransactionCheck,
    ) -> Result<(Offset, Offset), ErrorCode> {
        self.0.append(batch, leader_epoch, wall_ms).map(|end| (end, end))
    }

    fn high_watermark(&self, leader_epoch: i32) -> Option<Offset> {
        self.0.high_watermark(leader_epoch)
    }
}

/// The output of a [`Keeper`]. New code uses [`ottla_coordinator::ShardOutput`].
#[derive(Debug, Clone, PartialEq)]
#[deprecated(note = "use `ottla_coordinator::ShardOutput`")]
pub enum Said {
    /// The response to a request.
    Reply {
        /// The request's token.
        token: Token,
        /// The response.
        response: Response,
    },
    /// Write these markers and report the results with [`Keeper::marked`].
    Mark(Markers),
    /// An event to log.
    Notice(Notice),
}

/// An error while loading a shard's log.
pub type LoadError = ottla_coordinator::LoadError<ReplayError>;

/// A compatibility wrapper around [`ottla_coordinator::ShardDriver`]. New code uses that type with a
/// [`Shard`].
#[derive(Debug)]
#[deprecated(note = "use `ottla_coordinator::ShardDriver`")]
pub struct Keeper(ottla_coordinator::ShardDriver<Shard>);

impl Deref for Keeper {
    type Target = ottla_coordinator::ShardDriver<Shard>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl DerefMut for Keeper {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}

impl Keeper {
    /// Creates a driver with an unloaded shard, for a partition that this node leads in `leader_epoch`.
    pub fn new(config: Config, leader_epoch: i32) -> Keeper {
        Keeper(ottla_coordinator::ShardDriver::new(config, leader_epoch))
    }

    /// Applies a new configuration.
    pub fn configure(&mut self, config: Config) {
        self.shard_mut().configure(config);
    }

    /// Number of transactional ids.
    pub fn size(&self) -> usize {
        self.shard().size()
    }

    /// [`Shard::lacks_producer_id`].
    pub fn lacks_producer_id(&self) -> bool {
        self.shard().lacks_producer_id()
    }

    /// [`Shard::add_producer_id`].
    pub fn stock(&mut self, producer_id: ProducerId) {
        self.shard_mut().add_producer_id(producer_id);
    }

    /// Calls [`Shard::handle`]. Call [`Keeper::settle`] afterwards.
    pub fn handle(&mut self, now: Moment, token: Token, request: Request) {
        self.shard_mut().handle(now, token, request);
    }

    /// Calls [`Shard::marked`]. Call [`Keeper::settle`] afterwards.
    pub fn marked(
        &mut self,
        now: Moment,
        transactional_id: &str,
        id: MarkId,
        outcomes: impl IntoIterator<Item = (TopicPartition, ErrorCode)>,
    ) {
        self.shard_mut().marked(now, transactional_id, id, outcomes);
    }

    /// Calls [`ottla_coordinator::ShardDriver::read`].
    pub fn read(
        &mut self,
        decompressor: &mut Decompressor,
        bytes: &[u8],
        offset: Offset,
    ) -> Result<(usize, Offset), LoadError> {
        self.0.read(decompressor, bytes, offset)
    }

    /// Unloads the shard after leadership is lost. The next [`Keeper::settle`] fails all pending requests.
    pub fn unload(&mut self) {
        self.0.unload(Moment { running_ms: 0, wall_ms: 0 });
    }

    /// Calls [`ottla_coordinator::ShardDriver::process_effects`].
    pub fn settle(
        &mut self,
        journal: Option<&mut dyn Journal>,
        now: Moment,
        on_output: &mut dyn FnMut(Said),
    ) {
        let mut led = journal.map(JournalAdapter);
        let journal = led.as_mut().map(|led| led as &mut dyn ottla_coordinator::Journal);
        self.0.process_effects(journal, now, &mut |output| {
            on_output(match output {
                ottla_coordinator::ShardOutput::Reply { token, response } => Said::Reply { token, response },
                ottla_coordinator::ShardOutput::Errand(markers) => Said::Mark(markers),
                ottla_coordinator::ShardOutput::Notice(notice) => Said::Notice(notice),
            });
        });
    }
}

#[cfg(test)]
mod tests;
