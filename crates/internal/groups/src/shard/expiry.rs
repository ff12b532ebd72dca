//! Offset expiration, deletion of empty groups, and cleanup after topic deletion.

use std::sync::Arc;

use uuid::Uuid;

use super::commit::OffsetBatch;
use super::context::{ShardContext, Timer, Undo};
use super::{Group, Phase, Shard};
use crate::api::Notice;
use crate::classic::{Classic, State};
use crate::offsets::{Committed, GroupPartition};

/// Tombstones are split into appends of about this size, well below any sensible batch size limit.
const APPEND_BYTES: usize = 256 * 1024;
/// The most deleted topics that a loading shard remembers. The offsets of further ones stay until they expire.
const MAX_DEFERRED_TOPICS: usize = 100_000;

/// The point from which offset retention is measured (KIP-211).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Since {
    /// From each offset's commit.
    Commit,
    /// From the moment the group lost its last member.
    Emptied(i64),
}

fn retention_of(group: &Classic) -> Option<Since> {
    if group.protocol_type.is_none() {
        return Some(Since::Commit);
    }
    match group.state {
        State::Empty => Some(group.state_since_ms.map_or(Since::Commit, Since::Emptied)),
        // Offsets of subscribed topics are kept; the others expire.
        State::Stable if group.is_of_consumers() && group.subscribed.is_some() => Some(Since::Commit),
        _ => None,
    }
}

impl ShardContext {
    pub(super) fn schedule_expiry(&mut self) {
        let deadline = self.after(self.settings.classic.offsets_retention_check_interval_ms);
        self.timers.set(Timer::Expiry, deadline);
    }

    fn is_over(&self, committed: &Committed, since: Since) -> bool {
        if let Some(expire_ms) = committed.expire_ms {
            return self.wall_ms() >= expire_ms;
        }
        let since_ms = match since {
            Since::Commit => committed.commit_ms,
            Since::Emptied(ms) => ms,
        };
        self.wall_ms().saturating_sub(since_ms) >= self.settings.classic.offsets_retention_ms
    }
}

impl Shard {
    /// Deletes expired offsets and empty groups, and schedules the next check.
    pub(super) fn expire(&mut self) {
        let mut issue = OffsetBatch::default();
        let (mut offsets, mut groups) = (0, 0);
        let ids: Vec<Arc<str>> = self.groups.keys().cloned().collect();
        for id in ids {
            let (over, holds_more) = self.expired_of(&id);
            offsets += over.len();
            for place in over {
                issue.delete(place);
                self.flush_if_large(&mut issue);
            }
            if !holds_more && self.groups.get(&id).is_some_and(Group::is_empty) {
                groups += 1;
                let mut tombstones = Vec::new();
                let undo: Vec<Undo> = self.remove_group(&id, &mut tombstones).into_iter().collect();
                issue.records.append(&mut tombstones);
                self.issue(std::mem::take(&mut issue), undo);
            }
        }
        self.issue(issue, Vec::new());
        if offsets + groups > 0 {
            self.context.notice(Notice::Expired { offsets, groups });
        }
        self.context.schedule_expiry();
    }

    fn flush_if_large(&mut self, issue: &mut OffsetBatch) {
        if issue.bytes >= APPEND_BYTES {
            self.issue(std::mem::take(issue), Vec::new());
        }
    }

    /// The expired offsets of a group, and whether it has others or open transactions.
    fn expired_of(&self, id: &Arc<str>) -> (Vec<GroupPartition>, bool) {
        let holds_open = self.offsets.all_open(id).next().is_some();
        let since = match self.groups.get(id) {
            None => None,
            Some(Group::Classic(group)) => retention_of(group),
            Some(Group::Consumer(_) | Group::Streams(_)) => Some(Since::Commit),
            // They have no offsets here and are only deleted on request.
            Some(Group::Share(_)) => return (Vec::new(), true),
        };
        let mut over = Vec::new();
        let mut holds_more = holds_open;
        for (topic, partition, committed) in self.offsets.all_latest(id) {
            let is_over = since.is_some_and(|since| self.context.is_over(committed, since))
                && !self.protects(id, topic)
                && !self.offsets.is_open(id, topic, partition);
            if is_over {
                over.push(GroupPartition { group: id.clone(), topic: topic.clone(), partition });
            } else {
                holds_more = true;
            }
        }
        (over, holds_more)
    }

    /// Deletes the offsets of deleted topics, given by name and id. An offset without a topic id is matched
    /// by name. A loading shard does this once it is loaded.
    pub fn topics_deleted(&mut self, now_ms: i64, topics: &[(&str, Uuid)]) {
        if self.phase == Phase::Loading {
            // If the name is already in use again, the log may have offsets of the new topic.
            let image = &self.context.settings.image;
            let gone =
                topics.iter().filter(|(name, id)| image.topic(name).is_none_or(|topic| topic.id == *id));
            let room = MAX_DEFERRED_TOPICS - self.deleted_topics.len();
            self.deleted_topics.extend(gone.take(room).map(|&(name, id)| (name.to_owned(), id)));
            return;
        }
        self.context.now_ms = now_ms;
        let mut issue = OffsetBatch::default();
        for place in self.offsets.of_topics(topics) {
            issue.delete(place);
            self.flush_if_large(&mut issue);
        }
        self.issue(issue, Vec::new());
        let ids: Vec<Uuid> = topics.iter().map(|(_, id)| *id).collect();
        self.forget_shared_topics(&ids);
    }
}
