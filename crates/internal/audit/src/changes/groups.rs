//! Changes to groups and their offsets.

use ottla_protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteGroupsRequest, DeleteShareGroupOffsetsRequest, OffsetCommitRequest,
    OffsetDeleteRequest,
};
use serde_json::{Value, json};
use uuid::Uuid;

use super::{Codes, Exchange, Parts};
use crate::{Activity, Change};

const GROUP: &str = "group";

/// Returns `topic-0`. A name that no topic can have is shortened, because it is repeated for each partition.
fn partition_name(topic: &str, index: i32) -> String {
    format!("{topic:.249}-{index}")
}

pub(super) fn delete(exchange: &Exchange<'_>) -> Option<Vec<Change>> {
    let (request, response) = exchange.decode::<DeleteGroupsRequest>()?;
    let codes =
        Codes::new(None, response.iter().flat_map(|it| &it.results).map(|it| (&it.group_id, it.error_code)));
    let changes = request
        .groups_names
        .iter()
        .map(|id| Change::new(Activity::Delete, GROUP, id).with_code(codes.of(&id)));
    Some(changes.collect())
}

pub(super) fn set_offsets(exchange: &Exchange<'_>) -> Option<Vec<Change>> {
    let (request, response) = exchange.decode::<OffsetCommitRequest>()?;
    // Newer versions identify topics by their IDs.
    let name =
        |name: &str, id: Uuid| exchange.image.topics.by_id(id).map_or(name, |topic| &topic.name).to_owned();
    let each = response.iter().flat_map(|it| &it.topics).flat_map(|topic| {
        let name = name(&topic.name, topic.topic_id);
        topic.partitions.iter().map(move |it| (partition_name(&name, it.partition_index), it.error_code))
    });
    let (codes, mut parts) = (Codes::new(None, each), Parts::default());
    for topic in &request.topics {
        let name = name(&topic.name, topic.topic_id);
        for partition in &topic.partitions {
            let at = partition_name(&name, partition.partition_index);
            parts.add(
                &request.group_id,
                &at,
                codes.of(&at),
                [Value::Null, partition.committed_offset.into()],
            );
        }
    }
    Some(parts.into_changes(Activity::Update, GROUP))
}

pub(super) fn delete_offsets(exchange: &Exchange<'_>) -> Option<Vec<Change>> {
    let (request, response) = exchange.decode::<OffsetDeleteRequest>()?;
    let topics = response.iter().flat_map(|it| &it.topics);
    let each = topics.flat_map(|topic| {
        topic.partitions.iter().map(|it| ((&topic.name, it.partition_index), it.error_code))
    });
    let (codes, mut parts) = (Codes::new(response.as_ref().map(|it| it.error_code), each), Parts::default());
    for topic in &request.topics {
        for index in topic.partitions.iter().map(|it| it.partition_index) {
            let code = codes.of(&(&topic.name, index));
            parts.add(
                &request.group_id,
                partition_name(&topic.name, index),
                code,
                [Value::Null, json!("deleted")],
            );
        }
    }
    Some(parts.into_changes(Activity::Delete, GROUP))
}

pub(super) fn set_share_offsets(exchange: &Exchange<'_>) -> Option<Vec<Change>> {
    let (request, response) = exchange.decode::<AlterShareGroupOffsetsRequest>()?;
    let topics = response.iter().flat_map(|it| &it.responses);
    let each = topics.flat_map(|topic| {
        topic.partitions.iter().map(|it| ((&topic.topic_name, it.partition_index), it.error_code))
    });
    let (codes, mut parts) = (Codes::new(response.as_ref().map(|it| it.error_code), each), Parts::default());
    for topic in &request.topics {
        for partition in &topic.partitions {
            let (name, index) = (&topic.topic_name, partition.partition_index);
            let values = [Value::Null, partition.start_offset.into()];
            parts.add(&request.group_id, partition_name(name, index), codes.of(&(name, index)), values);
        }
    }
    Some(parts.into_changes(Activity::Update, GROUP))
}

pub(super) fn delete_share_offsets(exchange: &Exchange<'_>) -> Option<Vec<Change>> {
    let (request, response) = exchange.decode::<DeleteShareGroupOffsetsRequest>()?;
    let each = response.iter().flat_map(|it| &it.responses).map(|it| (&it.topic_name, it.error_code));
    let (codes, mut parts) = (Codes::new(response.as_ref().map(|it| it.error_code), each), Parts::default());
    for topic in &request.topics {
        parts.add(
            &request.group_id,
            &topic.topic_name,
            codes.of(&&topic.topic_name),
            [Value::Null, json!("deleted")],
        );
    }
    Some(parts.into_changes(Activity::Delete, GROUP))
}
