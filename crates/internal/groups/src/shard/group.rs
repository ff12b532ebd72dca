//! [`Group`]: a group of any type, and the operations common to all types.

use ottla_protocol::error_code::ErrorCode;
use uuid::Uuid;

use crate::api::Record;
use crate::classic::Classic;
use crate::consumer::{Consumer, ConsumerGroup};
use crate::modern::{Committer, Kind};
use crate::record;
use crate::share::{Share, ShareGroup};
use crate::streams::{Streams, StreamsGroup};

/// A group of any type.
#[derive(Debug, Clone)]
pub(crate) enum Group {
    Classic(Box<Classic>),
    Consumer(Box<ConsumerGroup>),
    Share(Box<ShareGroup>),
    Streams(Box<StreamsGroup>),
}

/// Evaluates one expression for the modern group types and another for classic groups.
macro_rules! dispatch {
    ($group:expr, $modern:ident => $result:expr, $classic:ident => $other:expr) => {
        match $group {
            Group::Classic($classic) => $other,
            Group::Consumer($modern) => $result,
            Group::Share($modern) => $result,
            Group::Streams($modern) => $result,
        }
    };
}

impl Group {
    /// Kafka's name of the group's type.
    pub(super) fn type_name(&self) -> &'static str {
        match self {
            Group::Classic(_) => "classic",
            Group::Consumer(_) => Consumer::NAME,
            Group::Share(_) => Share::NAME,
            Group::Streams(_) => Streams::NAME,
        }
    }

    pub(super) fn state_name(&self) -> &'static str {
        dispatch!(self, group => group.state(), classic => classic.state.name())
    }

    pub(super) fn is_empty(&self) -> bool {
        dispatch!(self, group => group.is_empty(), classic => classic.is_empty())
    }

    /// Returns whether this is a share group. These have no offsets and are never replaced by another type.
    pub(super) fn is_share(&self) -> bool {
        matches!(self, Group::Share(_))
    }

    /// Whether offsets of a topic are kept because members read it.
    pub(super) fn is_subscribed_to(&self, topic: &str) -> bool {
        // A share group's subscription does not affect offsets.
        !self.is_share()
            && dispatch!(self, group => group.is_subscribed_to(topic), classic => classic.is_subscribed_to(topic))
    }

    /// Returns whether a member has partitions pending revocation.
    pub(super) fn is_revoking(&self, member: &str) -> bool {
        dispatch!(self, group => group.is_revoking(member), _classic => false)
    }

    /// Whether a member may commit offsets of these partitions, each with the name and the id of its topic.
    pub(super) fn check_commit<'a>(
        &self,
        of: Committer<'_>,
        partitions: impl Iterator<Item = ((&'a str, Option<Uuid>), i32)>,
    ) -> Result<(), ErrorCode> {
        match self {
            Group::Consumer(group) => group.check_commit(of, partitions.map(|((_, id), at)| (id, at))),
            Group::Streams(group) => {
                group.check_commit(of, partitions.map(|((name, _), at)| (group.reader_of(name), at)))
            }
            Group::Classic(_) | Group::Share(_) => Err(ErrorCode::UnknownMemberId),
        }
    }

    /// Reports changed topics to the group.
    pub(super) fn topics_changed<'a>(&mut self, changed: impl Iterator<Item = &'a str>) {
        dispatch!(self, group => group.topics_changed(changed), _classic => {});
    }

    /// Abandons the offloaded assignment in progress.
    pub(super) fn forget_assigning(&mut self) {
        dispatch!(self, group => group.assigning = None, _classic => {});
    }

    /// Tombstones for every record of the group.
    pub(super) fn tombstones(&self) -> Vec<Record> {
        dispatch!(
            self,
            group => group.tombstones().iter().map(|it| it.record(group.id())).collect(),
            classic => vec![record::group_tombstone(&classic.id)]
        )
    }
}
