//! The decisions of a mirror. `ottla-admin` and the simulator make its requests; nothing here is meant for other programs.
//!
//! | Module | Decides |
//! |---|---|
//! | [`follow`] | which topics are copied, which are left out, and what the next recorded point is |
//! | [`offsets`] | which of the groups' offsets are committed while the mirror runs |
//! | [`release`] | which topics a failover or a promotion makes writable, and at which offsets |
//! | [`failback`] | how the old source becomes a copy of the cluster that has taken over |
//! | [`records`] | nothing: it has what a mirror stores |

pub mod failback;
pub mod follow;
pub mod offsets;
pub mod records;
pub mod release;

use std::collections::BTreeMap;

use ottla_base::mutant;

use crate::command::{Command, Report, Request};
use crate::{DestinationTopic, PartitionId, Phase};

/// A cluster's topics, by name.
pub type Topics = BTreeMap<String, DestinationTopic>;
/// The report of each partition's leader.
pub type Reports = BTreeMap<PartitionId, Report>;
/// Offsets by partition.
pub type Offsets = BTreeMap<PartitionId, i64>;

/// The reason why an operation cannot go on, and the operator's next step.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Refusal(pub String);

impl Refusal {
    fn unreported(id: &PartitionId) -> Refusal {
        Refusal(format!("{id} has not reported its log"))
    }
}

/// A consumer group or a share group of one cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Group {
    pub id: String,
    pub is_share: bool,
    pub has_members: bool,
    pub offsets: Offsets,
}

impl Group {
    /// Keeps only the offsets that are above their limits, and sets them to those.
    ///
    /// A share group may have acknowledged records beyond its start offset, so it keeps every offset that has a limit. Setting
    /// one again forgets those acknowledgements.
    fn lower(&mut self, limit: impl Fn(&PartitionId) -> Option<i64>) {
        self.offsets.retain(|at, offset| {
            limit(at)
                .is_some_and(|limit| std::mem::replace(offset, limit.min(*offset)) > limit || self.is_share)
        });
    }
}

/// Returns the owner in the import state of a mirror's topics.
pub fn owner(mirror: &str) -> String {
    format!("mirror.{mirror}")
}

fn owned_from(mut topics: Topics, owner: &str, phase: Phase) -> Topics {
    topics
        .retain(|_, it| it.state.as_ref().is_some_and(|state| state.owner == owner && state.phase >= phase));
    topics
}

/// Keeps the topics that the mirror copies or releases. One that is frozen belongs to the other direction.
pub fn copies(topics: Topics, owner: &str) -> Topics {
    owned_from(topics, owner, Phase::Copying)
}

/// Keeps the copies, and the topics that an unfinished failback has made read-only.
pub fn releasable(topics: Topics, owner: &str) -> Topics {
    owned_from(topics, owner, Phase::Truncating)
}

/// Returns the requests for a report that only each partition's leader gives. Any replica responds to `Inspect`, so after an
/// election its report could be that of a former leader, which may have lost the end of its log.
pub fn inspect_leaders<'a>(
    topics: impl IntoIterator<Item = (&'a String, &'a DestinationTopic)>,
) -> Vec<(PartitionId, Request)> {
    // No import has this owner, so the verdict is `WrongState`, and nothing changes.
    let command = if mutant::is("failback-trusts-former-leader") {
        Command::Inspect
    } else {
        Command::Truncate { end_offset: i64::MAX - 1 }
    };
    to_each(topics, "", &command)
}

/// Returns the same command for every partition of the topics.
pub fn to_each<'a>(
    topics: impl IntoIterator<Item = (&'a String, &'a DestinationTopic)>,
    owner: &str,
    command: &Command,
) -> Vec<(PartitionId, Request)> {
    let mut requests = Vec::new();
    for (name, topic) in topics {
        let request = Request::new(topic.id, owner, command.clone());
        requests.extend(
            (0..topic.partitions).map(|index| (PartitionId::new(name.as_str(), index), request.clone())),
        );
    }
    requests
}
