//! OffsetCommit, OffsetFetch and OffsetDelete. Topics are resolved here; the group's coordinator shard holds
//! the offsets.

use std::collections::{HashMap, HashSet};
use std::hash::Hash;
use std::sync::Arc;

use ottla_groups::{Request, Response, offset_fetch};
use ottla_import::command::commit_phase;
use ottla_import::{ImportState, Phase, STATE_KEY};
use ottla_metadata::Image;
use ottla_metadata::image::Topic;
use ottla_metadata::image::config::ConfigResource;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::offset_commit_request::OffsetCommitRequestTopic;
use ottla_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use ottla_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use ottla_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use ottla_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions,
};
use ottla_protocol::messages::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse, OffsetFetchRequest,
};
use uuid::Uuid;

use crate::handle::groups::{submit, submit_to_partition};
use crate::reply::{CloseReason, Outcome};
use crate::request::Call;

pub(super) const COORDINATOR_STOPPED: CloseReason =
    CloseReason::Other("the group coordinator stopped before it responded");
/// The first versions of OffsetCommit and OffsetFetch that name topics by id.
const IDS_FROM: i16 = 10;
/// The memory that one offset uses, as a record and in the group, until it is written to the log.
const RECORD_BYTES: usize = 400;

/// Rejects a request whose `count` offset records would be too large. Each has the group's ID in its key.
pub(super) fn check_records(call: &Call<'_>, group_id: &str, count: usize) -> Result<(), CloseReason> {
    call.check_response_size(count, RECORD_BYTES)?;
    call.check_name_copies([(group_id, count)])
}

pub(crate) fn commit(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let mut request: OffsetCommitRequest = call.owned()?;
    let count = request.topics.iter().map(|topic| topic.partitions.len()).sum();
    check_records(call, &request.group_id, count)?;
    let image = call.services().metadata.image();
    let by_id = call.version() >= IDS_FROM;
    let mut rejected = Vec::new();
    let mut known = Vec::new();
    let import_phase = commit_phase(request.generation_id_or_member_epoch);
    if import_phase.is_some() {
        request.generation_id_or_member_epoch = -1;
    }
    for mut topic in std::mem::take(&mut request.topics) {
        let found =
            if by_id { image.topics.by_id(topic.topic_id) } else { image.topics.by_name(&topic.name) };
        let Some(found) = found else {
            let error = if by_id { ErrorCode::UnknownTopicId } else { ErrorCode::UnknownTopicOrPartition };
            rejected.push(fail_all_partitions(&topic, error));
            continue;
        };
        if import_phase.is_some() && import_phase != phase_of(&image, found) {
            rejected.push(fail_all_partitions(&topic, ErrorCode::PolicyViolation));
            continue;
        }
        topic.name = found.name.to_string();
        topic.topic_id = found.id;
        let partitions = take_missing(Some(found), &mut topic.partitions, |p| p.partition_index);
        if !partitions.is_empty() {
            let of =
                OffsetCommitRequestTopic { name: topic.name.clone(), topic_id: topic.topic_id, partitions };
            rejected.push(fail_all_partitions(&of, ErrorCode::UnknownTopicOrPartition));
        }
        if !topic.partitions.is_empty() {
            known.push(topic);
        }
    }
    if known.is_empty() {
        return call.reply(&OffsetCommitResponse { topics: rejected, ..Default::default() });
    }
    request.topics = known;
    let group_id = request.group_id.clone();
    let pending = submit(call, &group_id, Request::OffsetCommit(request));
    let to = call.reply_to();
    Ok(Outcome::Delayed(Box::pin(async move {
        let Some(Response::OffsetCommit(mut body)) = pending.wait().await else {
            return Err(COORDINATOR_STOPPED);
        };
        let name = |topic: &OffsetCommitResponseTopic| (topic.name.clone(), topic.topic_id);
        merge(&mut body.topics, rejected, name, |same, more| same.partitions.extend(more.partitions));
        to.with(&body)
    })))
}

fn phase_of(image: &Image, topic: &Topic) -> Option<Phase> {
    let state = image.configs.get(&ConfigResource::topic(&topic.name), STATE_KEY)?;
    Some(state.parse::<ImportState>().ok()?.phase)
}

/// Removes and returns the partitions that `topic` does not have: all of them if the topic does not exist.
pub(super) fn take_missing<P>(
    topic: Option<&Arc<Topic>>,
    partitions: &mut Vec<P>,
    index: impl Fn(&P) -> i32,
) -> Vec<P> {
    let is_missing = |p: &mut P| topic.is_none_or(|topic| topic.partition(index(p)).is_none());
    partitions.extract_if(.., is_missing).collect()
}

/// Merges `more` into a response's topics. A topic that is already present gets the additional partitions.
pub(super) fn merge<T, N: Eq + Hash>(
    topics: &mut Vec<T>,
    more: Vec<T>,
    name: impl Fn(&T) -> N,
    join: impl Fn(&mut T, T),
) {
    if more.is_empty() {
        return;
    }
    let places: HashMap<N, usize> = topics.iter().enumerate().map(|(at, topic)| (name(topic), at)).collect();
    for topic in more {
        match places.get(&name(&topic)) {
            Some(&same) => join(&mut topics[same], topic),
            None => topics.push(topic),
        }
    }
}

fn fail_all_partitions(topic: &OffsetCommitRequestTopic, error: ErrorCode) -> OffsetCommitResponseTopic {
    let partition =
        |index: i32| OffsetCommitResponsePartition { partition_index: index, error_code: error.code() };
    OffsetCommitResponseTopic {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: topic.partitions.iter().map(|p| partition(p.partition_index)).collect(),
    }
}

pub(crate) fn fetch(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: OffsetFetchRequest = call.owned()?;
    let version = call.version();
    let require_stable = version >= 7 && request.require_stable;
    let image = call.services().metadata.image();
    let mut groups = offset_fetch::groups(request, version);
    let topics = groups.iter().flat_map(|group| group.topics.iter().flatten());
    let count = groups.len() + topics.map(|topic| 1 + topic.partition_indexes.len()).sum::<usize>();
    call.check_response_size(count, size_of::<OffsetFetchResponsePartitions>())?;
    call.check_name_copies(groups.iter().map(|group| {
        (&*group.group_id, group.topics.iter().flatten().map(|topic| topic.partition_indexes.len()).sum())
    }))?;
    remove_repeats(&mut groups);
    let mut waiting = Vec::new();
    for mut group in groups {
        let mut unknown = Vec::new();
        if version >= IDS_FROM
            && let Some(topics) = &mut group.topics
        {
            topics.retain_mut(|topic| match image.topics.by_id(topic.topic_id) {
                Some(found) => {
                    topic.name = found.name.to_string();
                    true
                }
                None => {
                    unknown.push(offset_fetch::topic_error(topic, ErrorCode::UnknownTopicId));
                    false
                }
            });
        }
        let partition = call.services().group_partition(&group.group_id);
        waiting.push((
            submit_to_partition(call, partition, Request::OffsetFetch { group, require_stable }),
            unknown,
        ));
    }
    let to = call.reply_to();
    Ok(Outcome::Delayed(Box::pin(async move {
        let mut groups: Vec<OffsetFetchResponseGroup> = Vec::with_capacity(waiting.len());
        for (pending, unknown) in waiting {
            let Some(Response::OffsetFetch(mut group)) = pending.wait().await else {
                return Err(COORDINATOR_STOPPED);
            };
            if version >= IDS_FROM {
                with_ids(&image, &mut group);
                group.topics.extend(unknown);
            }
            groups.push(group);
        }
        to.with(&offset_fetch::response(groups, version))
    })))
}

/// Removes what an OffsetFetch requests a second time. Each repeat would copy the offsets' metadata.
fn remove_repeats(groups: &mut Vec<OffsetFetchRequestGroup>) {
    let mut whole: HashSet<String> = HashSet::new();
    groups.retain(|group| group.topics.is_some() || whole.insert(group.group_id.clone()));
    let mut seen: HashMap<&str, HashMap<(&str, Uuid), HashSet<i32>>> = HashMap::new();
    for group in groups {
        let of_group = seen.entry(&group.group_id).or_default();
        for topic in group.topics.iter_mut().flatten() {
            let of_topic = of_group.entry((&topic.name, topic.topic_id)).or_default();
            topic.partition_indexes.retain(|index| of_topic.insert(*index));
        }
    }
}

/// Fills in topic ids. Deleted topics are omitted, because they have no id to return.
fn with_ids(image: &Image, group: &mut OffsetFetchResponseGroup) {
    group.topics.retain_mut(|topic| {
        if topic.topic_id.is_nil() {
            match image.topics.id_of(&topic.name) {
                Some(id) => topic.topic_id = id,
                None => return false,
            }
        }
        true
    });
}

pub(crate) fn delete(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let mut request: OffsetDeleteRequest = call.owned()?;
    let count = request.topics.iter().map(|topic| topic.partitions.len()).sum();
    check_records(call, &request.group_id, count)?;
    let image = call.services().metadata.image();
    let mut rejected = Vec::new();
    for topic in &mut request.topics {
        let found = image.topics.by_name(&topic.name);
        let gone = take_missing(found, &mut topic.partitions, |p| p.partition_index);
        if !gone.is_empty() {
            let partition = |index| OffsetDeleteResponsePartition {
                partition_index: index,
                error_code: ErrorCode::UnknownTopicOrPartition.code(),
            };
            rejected.push(OffsetDeleteResponseTopic {
                name: topic.name.clone(),
                partitions: gone.iter().map(|p| partition(p.partition_index)).collect(),
            });
        }
    }
    request.topics.retain(|topic| !topic.partitions.is_empty());
    let group_id = request.group_id.clone();
    let pending = submit(call, &group_id, Request::OffsetDelete(request));
    let to = call.reply_to();
    Ok(Outcome::Delayed(Box::pin(async move {
        let Some(Response::OffsetDelete(mut body)) = pending.wait().await else {
            return Err(COORDINATOR_STOPPED);
        };
        if body.error_code == 0 {
            let name = |topic: &OffsetDeleteResponseTopic| topic.name.clone();
            merge(&mut body.topics, rejected, name, |same, more| same.partitions.extend(more.partitions));
        } else {
            body = OffsetDeleteResponse { error_code: body.error_code, ..Default::default() };
        }
        to.with(&body)
    })))
}
