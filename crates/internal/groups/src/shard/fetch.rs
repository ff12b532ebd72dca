//! OffsetFetch. With `require_stable`, the response waits for in-flight commits.

use std::collections::HashMap;

use ottla_base::mutant;
use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use ottla_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};
use uuid::Uuid;

use super::context::Timer;
use super::{Group, Shard};
use crate::api::{AppendId, Response, Token};
use crate::offset_fetch::{group_error, nothing, topic_error};
use crate::offsets::Committed;

/// The first version that names topics by their ids.
const TOPIC_IDS_FROM: i16 = 10;

/// A fetch that waits for the appends issued before it.
#[derive(Debug)]
pub(super) struct WaitingFetch {
    after: AppendId,
    api_version: i16,
    token: Token,
    group: OffsetFetchRequestGroup,
}

impl Shard {
    pub(super) fn fetch(
        &mut self,
        api_version: i16,
        token: Token,
        group: OffsetFetchRequestGroup,
        require_stable: bool,
    ) {
        if require_stable && !self.context.writes.is_empty() {
            let deadline = self.context.after(self.context.settings.classic.write_timeout_ms);
            self.context.timers.set(Timer::Fetch { token }, deadline);
            let after = self.context.issued;
            self.fetches.push_back(WaitingFetch { after, api_version, token, group });
            return;
        }
        let result = self.offsets_of(api_version, &group, require_stable);
        self.context.reply(token, Response::OffsetFetch(result));
    }

    /// Completes the fetches whose preceding appends have all finished.
    pub(super) fn release_fetches(&mut self) {
        let oldest = self.context.writes.keys().next().copied().unwrap_or(AppendId::MAX);
        while self.fetches.front().is_some_and(|fetch| fetch.after < oldest) {
            let Some(fetch) = self.fetches.pop_front() else { return };
            self.context.timers.cancel(&Timer::Fetch { token: fetch.token });
            let result = self.offsets_of(fetch.api_version, &fetch.group, true);
            self.context.reply(fetch.token, Response::OffsetFetch(result));
        }
    }

    /// Times out a waiting fetch with NOT_COORDINATOR, because consumers before 3.9 do not retry on a milder
    /// error.
    pub(super) fn on_fetch_timeout(&mut self, token: Token) {
        let at = self.fetches.iter().position(|fetch| fetch.token == token);
        if let Some(fetch) = at.and_then(|at| self.fetches.remove(at)) {
            self.reject_fetch(&fetch, ErrorCode::NotCoordinator);
        }
    }

    pub(super) fn reject_fetch(&mut self, fetch: &WaitingFetch, error: ErrorCode) {
        let result = group_error(&fetch.group, error, fetch.api_version);
        self.context.reply(fetch.token, Response::OffsetFetch(result));
    }

    /// Returns the ID of a request's topic, which older versions only name. It is nil for an unknown topic.
    pub(super) fn topic_id(&self, name: &str, requested: Uuid) -> Uuid {
        if !requested.is_nil() {
            return requested;
        }
        self.context.settings.image.topic(name).map_or(Uuid::nil(), |topic| topic.id)
    }

    /// Builds the response. It omits the offsets of a deleted topic whose name is in use again, which remain if this partition had
    /// no active coordinator at the deletion.
    fn offsets_of(
        &self,
        api_version: i16,
        request: &OffsetFetchRequestGroup,
        require_stable: bool,
    ) -> OffsetFetchResponseGroup {
        let group = &*request.group_id;
        let (member, epoch) = (request.member_id.as_deref(), request.member_epoch);
        let allowed = match self.groups.get(group) {
            Some(Group::Consumer(group)) => group.check_fetch(member, epoch),
            Some(Group::Streams(group)) => group.check_fetch(member, epoch),
            _ => Ok(()),
        };
        if let Err(error) = allowed {
            return group_error(request, error, api_version);
        }
        let give = |topic: &str, partition: i32, committed: Option<&Committed>| {
            if require_stable && self.offsets.is_open(group, topic, partition) {
                return nothing(partition, ErrorCode::UnstableOffsetCommit);
            }
            match committed {
                None => nothing(partition, ErrorCode::None),
                Some(committed) => OffsetFetchResponsePartitions {
                    partition_index: partition,
                    committed_offset: committed.offset,
                    committed_leader_epoch: committed.leader_epoch,
                    metadata: Some(committed.metadata.to_string()),
                    error_code: 0,
                },
            }
        };
        let mut topics: Vec<OffsetFetchResponseTopics> = Vec::new();
        match &request.topics {
            None => {
                let mut places: HashMap<&str, usize> = HashMap::new();
                let mut ids: HashMap<&str, Uuid> = HashMap::new();
                for (topic, partition, committed) in self.offsets.all_stable(group) {
                    let id = *ids.entry(topic).or_insert_with(|| self.topic_id(topic, Uuid::nil()));
                    if is_other(committed.topic_id, id) {
                        continue;
                    }
                    let at = *places.entry(topic).or_insert_with(|| {
                        topics.push(OffsetFetchResponseTopics {
                            name: topic.to_string(),
                            ..Default::default()
                        });
                        topics.len() - 1
                    });
                    topics[at].partitions.push(give(topic, partition, Some(committed)));
                }
            }
            Some(requested) => {
                for topic in requested {
                    if api_version >= TOPIC_IDS_FROM && topic.name.is_empty() {
                        topics.push(topic_error(topic, ErrorCode::UnknownTopicId));
                        continue;
                    }
                    let id = self.topic_id(&topic.name, topic.topic_id);
                    let partitions = topic.partition_indexes.iter().map(|partition| {
                        let committed = match mutant::is("offsets-shown-early") {
                            true => self.offsets.latest(group, &topic.name, *partition),
                            false => self.offsets.stable(group, &topic.name, *partition),
                        };
                        give(&topic.name, *partition, committed.filter(|it| !is_other(it.topic_id, id)))
                    });
                    topics.push(OffsetFetchResponseTopics {
                        name: topic.name.clone(),
                        topic_id: topic.topic_id,
                        partitions: partitions.collect(),
                    });
                }
            }
        }
        OffsetFetchResponseGroup { group_id: request.group_id.clone(), topics, error_code: 0 }
    }
}

/// Whether both ids are known, and differ.
fn is_other(one: Uuid, another: Uuid) -> bool {
    !one.is_nil() && !another.is_nil() && one != another
}
