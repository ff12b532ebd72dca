//! The former shape of a shard on its log, for classic groups alone: kept for programs written against the first release.
//! What replaced it is [`ottla_coordinator::Keeper`] with a [`Shard`] in it, which serves groups of every kind.

use std::ops::{Deref, DerefMut};

use ottla_coordinator::{Journal, Moment, Token};
use ottla_records::Decompressor;
use uuid::Uuid;

use crate::api::{Client, Errand, GroupResponse, Notice, Request, Response};
use crate::config::Config;
use crate::record::ReplayError;
use crate::shard::Shard;

/// What comes out of a [`Keeper`]: now [`ottla_coordinator::Said`].
#[derive(Debug, Clone, PartialEq)]
pub enum Said {
    /// Answers the request of this token.
    Reply {
        /// The request's token.
        token: Token,
        /// The answer.
        response: Response,
    },
    /// Something worth a log line.
    Notice(Notice),
}

/// Why the log of a shard cannot be read.
pub type LoadError = ottla_coordinator::LoadError<ReplayError>;

/// The former shape of [`ottla_coordinator::Keeper`] with a [`Shard`] in it, which does the work: embed that.
#[derive(Debug)]
pub struct Keeper(ottla_coordinator::Keeper<Shard>);

impl Deref for Keeper {
    type Target = ottla_coordinator::Keeper<Shard>;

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
    /// A shard that is still to be loaded, of a partition that is led here in `leader_epoch`.
    pub fn new(config: Config, leader_epoch: i32) -> Keeper {
        Keeper(ottla_coordinator::Keeper::new(config.into(), leader_epoch))
    }

    /// Number of groups, and of committed offsets.
    pub fn size(&self) -> (usize, usize) {
        self.shard().size()
    }

    /// [`Shard::handle`]; [`Keeper::settle`] comes next.
    pub fn handle(&mut self, now: Moment, client: Client<'_>, token: Token, request: Request) {
        self.shard_mut().at(now).handle(now.running_ms, client, token, request);
    }

    /// [`Shard::topics_deleted`]; [`Keeper::settle`] comes next.
    pub fn topics_deleted(&mut self, now: Moment, topics: &[(&str, Uuid)]) {
        self.shard_mut().at(now).topics_deleted(now.running_ms, topics);
    }

    /// As [`ottla_coordinator::Keeper::read`]; how much of it is committed decides when the groups are served.
    pub fn read(
        &mut self,
        decompressor: &mut Decompressor,
        bytes: &[u8],
        offset: i64,
        _high_watermark: Option<i64>,
    ) -> Result<(usize, i64), LoadError> {
        self.0.read(decompressor, bytes, offset)
    }

    /// The log has been read to its end. [`Keeper::settle`] comes next, and has the groups served once all of it is committed.
    pub fn loaded(&mut self, _now: Moment) {
        self.0.loaded();
    }

    /// As [`ottla_coordinator::Keeper::settle`]. Errands are done at once.
    pub fn settle(&mut self, mut journal: Option<&mut dyn Journal>, now: Moment, said: &mut dyn FnMut(Said)) {
        let mut errands = Vec::new();
        loop {
            let journal = journal.as_mut().map(|journal| &mut **journal as &mut dyn Journal);
            self.0.settle(journal, now, &mut |what| match what {
                ottla_coordinator::Said::Reply { token, response: GroupResponse::Classic(response) } => {
                    said(Said::Reply { token, response });
                }
                ottla_coordinator::Said::Reply { response, .. } => {
                    panic!(
                        "GROUPS-31 {response:?} comes of a request of another kind, and by the inner keeper"
                    )
                }
                ottla_coordinator::Said::Notice(notice) => said(Said::Notice(notice)),
                ottla_coordinator::Said::Errand(errand) => errands.push(errand),
            });
            let shard = self.shard_mut();
            match errands.pop() {
                None => return,
                Some(Errand::Resolve(resolve)) => {
                    shard.at(now).resolved(now.running_ms, &resolve.group, resolve.run(now.wall_ms));
                }
                Some(Errand::Assign(assign)) => shard.at(now).assigned(now.running_ms, assign.run()),
            }
        }
    }
}
