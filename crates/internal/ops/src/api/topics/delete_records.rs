//! Deletes the oldest records of a topic by advancing the log start offsets.

use std::collections::BTreeMap;

use hyper::StatusCode;
use ottla_admin::Offsets;
use ottla_client::{Cluster, TaskSet, TopicPartition};
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::change::{admin, user_topic};
use super::details::{Detail, Details};
use super::{Operation, TopicNamePath, fan_out, may_delete, name_of, piped};
use crate::api::{ApiError, Call, Change};

/// The records to delete. Exactly one of `all`, `before_offset` and `before_ms` is required.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct RecordDeletion {
    /// All partitions by default.
    partition: Option<i32>,
    /// Deletes everything up to the high watermark.
    all: Option<bool>,
    /// The first offset to keep, in decimal. Requires `partition`.
    before_offset: Option<String>,
    /// Deletes up to the first record with this timestamp or a later one.
    before_ms: Option<i64>,
    /// The `new_start_offset` of each partition in a preview, in decimal. If given, records from these offsets on and
    /// in other partitions are kept, so nothing that arrived after the preview is deleted.
    previewed_offsets: Option<BTreeMap<String, String>>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct RecordsDeleted {
    /// The number of offsets that are deleted in all partitions.
    records: i64,
    partitions: Vec<RecordsDeletedInPartition>,
}

#[derive(Debug, PartialEq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct RecordsDeletedInPartition {
    partition: i32,
    #[serde(skip)]
    leader: i32,
    start_offset: i64,
    new_start_offset: i64,
    records: i64,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Bound {
    End,
    Offset(i64),
    Time(i64),
}

impl RecordDeletion {
    fn bound(&self) -> Result<Bound, ApiError> {
        let why = match (self.all.unwrap_or(false), self.before_offset.as_deref(), self.before_ms) {
            (true, None, None) => return Ok(Bound::End),
            (false, None, Some(ms @ 0..)) => return Ok(Bound::Time(ms)),
            (false, None, Some(_)) => "the time must not be before 1970",
            (false, Some(_), None) if self.partition.is_none() => {
                "an offset belongs to one partition: choose it"
            }
            (false, Some(text), None) => match text.trim().parse::<i64>() {
                Ok(offset @ 0..) => return Ok(Bound::Offset(offset)),
                _ => "the offset must be a whole number, 0 or more",
            },
            _ => "give exactly one of all, before_offset and before_ms",
        };
        Err(ApiError::bad_request(why))
    }

    fn limits(&self) -> Result<Option<BTreeMap<i32, i64>>, ApiError> {
        let parse = |(partition, offset): (&String, &String)| match (partition.parse(), offset.parse()) {
            (Ok(partition @ 0..), Ok(offset @ 0..)) => Ok((partition, offset)),
            _ => Err(ApiError::bad_request(
                "previewed_offsets must map partitions to whole numbers, 0 or more",
            )),
        };
        self.previewed_offsets.as_ref().map(|offsets| offsets.iter().map(parse).collect()).transpose()
    }
}

pub(super) async fn delete(
    call: Call,
    at: TopicNamePath,
    body: RecordDeletion,
) -> Result<Change<RecordsDeleted>, ApiError> {
    let (bound, limits, name) = (body.bound()?, body.limits()?, at.topic);
    let cluster = call.brokers().await?;
    let mut topic = user_topic(&cluster, &name).await?;
    if let Some(index) = body.partition {
        topic.partitions.retain(|partition| partition.partition_index == index);
        if topic.partitions.is_empty() {
            return Err(ApiError::not_found(format!("topic {name} has no partition {index}")));
        }
    }
    let action = format!("delete records of topic {name}");
    let operation = Operation::new(&call, action, "the Delete permission on the topic");
    if !may_delete(&cluster, &name).await? {
        return Err(operation.denied());
    }
    let partitions = plan(&call, &cluster, &topic, bound, limits.as_ref()).await?;
    // Previewed offsets bound the deletion themselves, even if retention has passed them or partitions were added since.
    let offsets = limits
        .unwrap_or_else(|| partitions.iter().map(|row| (row.partition, row.new_start_offset)).collect());
    let call = call.pinned((topic.topic_id, offsets))?;
    let entries: Vec<_> = partitions
        .iter()
        .map(|row| json!({"topic": name, "partition": row.partition, "offset": row.new_start_offset}))
        .collect();
    let file = json!({"version": 1, "partitions": entries}).to_string();
    let command = call.command("kafka-delete-records.sh").await?.option("--offset-json-file", "/dev/stdin");
    if !call.dry_run {
        execute(&cluster, &name, &partitions, &operation).await?;
    }
    let records = partitions.iter().map(|row| row.records).fold(0, i64::saturating_add);
    Ok(call.change(piped(&[file], &command), RecordsDeleted { records, partitions }))
}

/// Resolves the new start offset of every partition. Fails unless all of them can be changed.
async fn plan(
    call: &Call,
    cluster: &Cluster,
    topic: &MetadataResponseTopic,
    bound: Bound,
    limits: Option<&BTreeMap<i32, i64>>,
) -> Result<Vec<RecordsDeletedInPartition>, ApiError> {
    let (name, topics) = (name_of(topic), std::slice::from_ref(topic));
    let mut details = Details::default();
    details.fetch(call, cluster, topics, &[Detail::Offsets, Detail::Policies]).await;
    if details
        .policy(name)
        .cleanup
        .is_some_and(|policy| policy.contains("compact") && !policy.contains("delete"))
    {
        return Err(ApiError::bad_request(format!(
            "records cannot be deleted by offset from the compacted topic {name}: set cleanup.policy to compact,delete first, or produce tombstones"
        )));
    }
    let mut by_time = fan_out::ByPartition::new();
    if let Bound::Time(ms) = bound {
        let (offsets, gaps) = fan_out::offsets(cluster, &fan_out::by_leader(topics), ms).await;
        by_time = offsets;
        details.gaps.extend(gaps.found);
    }
    let mut rows = Vec::new();
    for partition in &topic.partitions {
        let (index, leader) = (partition.partition_index, partition.leader_id);
        let unavailable = || {
            let gap = details.gaps.iter().find(|gap| gap.node == Some(leader));
            let cause = gap.map_or("it has no leader", |gap| gap.detail.trim_end_matches('.'));
            let why = format!(
                "failed to read the offsets of partition {index}: {cause}. No records were deleted; try again when the partition is online."
            );
            ApiError::new(StatusCode::SERVICE_UNAVAILABLE, why)
        };
        let (start, end) =
            details.start(name, index).zip(details.end(name, index)).ok_or_else(unavailable)?;
        let found = match bound {
            Bound::End => end,
            Bound::Offset(offset) => offset,
            Bound::Time(_) => {
                *by_time.get(name).and_then(|found| found.get(&index)).ok_or_else(unavailable)?
            }
        };
        let new_start_offset = new_start(bound, found, start, end).ok_or_else(|| {
            ApiError::bad_request(format!(
                "offset {found} is beyond the end of partition {index}, which is {end}"
            ))
        })?;
        let limit = limits.map_or(i64::MAX, |limits| limits.get(&index).copied().unwrap_or(start));
        let new_start_offset = new_start_offset.min(limit).max(start);
        let records = new_start_offset.saturating_sub(start);
        rows.push(RecordsDeletedInPartition {
            partition: index,
            leader,
            start_offset: start,
            new_start_offset,
            records,
        });
    }
    Ok(rows)
}

/// Returns the new log start offset for the offset that a bound resolved to, or `None` if it is out of range.
fn new_start(bound: Bound, found: i64, start: i64, end: i64) -> Option<i64> {
    let offset = match bound {
        Bound::Offset(_) if found > end => return None,
        // All records are older than the time.
        Bound::Time(_) if found < 0 => end,
        _ => found.min(end),
    };
    Some(offset.max(start))
}

async fn execute(
    cluster: &Cluster,
    name: &str,
    rows: &[RecordsDeletedInPartition],
    operation: &Operation,
) -> Result<(), ApiError> {
    let mut by_leader: BTreeMap<i32, Offsets> = BTreeMap::new();
    for row in rows {
        by_leader
            .entry(row.leader)
            .or_default()
            .insert(TopicPartition::new(name, row.partition), row.new_start_offset);
    }
    let mut calls = TaskSet::default();
    for (leader, before) in by_leader {
        let admin = admin(cluster);
        calls.spawn(async move { admin.delete_records_on(leader, &before).await });
    }
    let (mut done, mut failure) = (0, None);
    for response in calls.join_all().await {
        match response {
            Err(error) => failure = Some(operation.failed(&error)),
            Ok(results) => {
                for (_, result) in results {
                    match result {
                        Ok(_) => done += 1,
                        Err(error) => _ = failure.get_or_insert(operation.failed(&error)),
                    }
                }
            }
        }
    }
    match failure {
        None => Ok(()),
        Some(error) if done == 0 => Err(error),
        Some(ApiError { status, why }) => Err(ApiError::new(
            status,
            format!("{why} The deletion succeeded in {done} of {} partitions.", rows.len()),
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_explicit_bound_deletes_records() {
        let bound = |body| serde_json::from_value::<RecordDeletion>(body).expect("a body").bound().ok();
        assert_eq!(bound(json!({"all": true})), Some(Bound::End));
        assert_eq!(bound(json!({"before_ms": 5})), Some(Bound::Time(5)));
        let large = json!({"partition": 0, "before_offset": "9007199254740993"});
        assert_eq!(bound(large), Some(Bound::Offset((1 << 53) + 1)));
        // In Kafka's protocol, -1 means the end of the partition.
        for body in [
            json!({}),
            json!({"all": false}),
            json!({"all": true, "before_ms": 5}),
            json!({"before_ms": -1}),
            json!({"before_offset": "3"}),
            json!({"partition": 0, "before_offset": "-1"}),
            json!({"partition": 0, "before_offset": ""}),
        ] {
            assert_eq!(bound(body.clone()), None, "{body}");
        }
    }

    #[test]
    fn the_start_offset_stays_within_the_log() {
        assert_eq!(new_start(Bound::Offset(3), 3, 5, 9), Some(5));
        assert_eq!(new_start(Bound::Offset(9), 9, 5, 9), Some(9));
        assert_eq!(new_start(Bound::Offset(10), 10, 5, 9), None);
        assert_eq!(new_start(Bound::Time(1), 7, 5, 9), Some(7));
        assert_eq!(new_start(Bound::Time(1), -1, 5, 9), Some(9));
    }
}
