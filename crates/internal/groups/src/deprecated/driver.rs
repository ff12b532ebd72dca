//! The first release's driver API, which serves classic groups only. It is kept for compatibility; new code
//! uses [`ottla_coordinator::ShardDriver`] with a [`Shard`].

#![allow(deprecated)]

use std::ops::{Deref, DerefMut};

use ottla_coordinator::{Journal, Moment, Token};
use ottla_records::Decompressor;
use uuid::Uuid;

use crate::api::{BackgroundTask, Client, GroupResponse, Notice, Request, Response};
use crate::config::Config;
use crate::record::ReplayError;
use crate::shard::Shard;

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
        Keeper(ottla_coordinator::ShardDriver::new(config.into(), leader_epoch))
    }

    /// Number of groups, and of committed offsets.
    pub fn size(&self) -> (usize, usize) {
        self.shard().size()
    }

    /// Calls [`Shard::handle`]. Call [`Keeper::settle`] afterwards.
    pub fn handle(&mut self, now: Moment, client: Client<'_>, token: Token, request: Request) {
        self.shard_mut().at(now).handle(now.running_ms, client, token, request);
    }

    /// Calls [`Shard::topics_deleted`]. Call [`Keeper::settle`] afterwards.
    pub fn topics_deleted(&mut self, now: Moment, topics: &[(&str, Uuid)]) {
        self.shard_mut().at(now).topics_deleted(now.running_ms, topics);
    }

    /// Calls [`ottla_coordinator::ShardDriver::read`]. The high watermark argument is ignored.
    pub fn read(
        &mut self,
        decompressor: &mut Decompressor,
        bytes: &[u8],
        offset: i64,
        _high_watermark: Option<i64>,
    ) -> Result<(usize, i64), LoadError> {
        self.0.read(decompressor, bytes, offset)
    }

    /// Marks the log as fully read. [`Keeper::settle`] activates the shard once all of it is committed.
    pub fn loaded(&mut self, _now: Moment) {
        self.0.loaded();
    }

    /// Calls [`ottla_coordinator::ShardDriver::process_effects`], and runs background tasks inline.
    pub fn settle(
        &mut self,
        mut journal: Option<&mut dyn Journal>,
        now: Moment,
        on_output: &mut dyn FnMut(Said),
    ) {
        let mut errands = Vec::new();
        loop {
            let journal = journal.as_mut().map(|journal| &mut **journal as &mut dyn Journal);
            self.0.process_effects(journal, now, &mut |output| match output {
                ottla_coordinator::ShardOutput::Reply {
                    token,
                    response: GroupResponse::Classic(response),
                } => {
                    on_output(Said::Reply { token, response });
                }
                ottla_coordinator::ShardOutput::Reply { response, .. } => {
                    panic!("GROUPS-31 {response:?} is not a classic response; use the inner ShardDriver")
                }
                ottla_coordinator::ShardOutput::Notice(notice) => on_output(Said::Notice(notice)),
                ottla_coordinator::ShardOutput::Errand(errand) => errands.push(errand),
            });
            let shard = self.shard_mut();
            match errands.pop() {
                None => return,
                Some(BackgroundTask::Resolve(resolve)) => {
                    shard.at(now).resolved(now.running_ms, &resolve.group, resolve.run(now.wall_ms));
                }
                Some(BackgroundTask::Assign(assign)) => shard.at(now).assigned(now.running_ms, assign.run()),
            }
        }
    }
}
