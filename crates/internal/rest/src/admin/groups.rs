//! The consumer groups of v3, with their members and their lag.

use std::collections::BTreeMap;

use ottla_admin::{GroupDescription, GroupMember, GroupType};
use ottla_client::{OffsetSpec, TopicPartition};
use serde_json::{Value, json};

use super::offsets;
use super::v3::{Api, topic_path};
use crate::call::segment;
use crate::error::{Error, NOT_FOUND, Result};
use crate::routes;

pub(super) async fn serve(api: &Api<'_>, path: &[&str]) -> Result<Value> {
    let Some((id, path)) = path.split_first() else { return list(api).await };
    let group = api.admin.describe_consumer_group(id).await?;
    if group.state == "Dead" {
        return Err(Error::new(NOT_FOUND, format!("there is no consumer group {id}")));
    }
    let base = group_path(id);
    let member = |id: &str| {
        group
            .members
            .iter()
            .find(|it| it.id == id)
            .ok_or_else(|| Error::new(NOT_FOUND, format!("the group has no member {id}")))
    };
    let of_partition = |all: Vec<Value>, topic: &str, index: &str| {
        let found = all
            .into_iter()
            .find(|it| it["topic_name"] == topic && it["partition_id"].as_i64() == index.parse().ok());
        found.ok_or_else(|| Error::new(NOT_FOUND, format!("{topic}-{index} is not among these partitions")))
    };
    match path {
        [] => Ok(resource(api, &group, api.admin.group_coordinator(id).await?.id)),
        ["consumers"] => Ok(api.list(
            "KafkaConsumer",
            &format!("{base}/consumers"),
            group.members.iter().map(|it| consumer(api, id, it)),
        )),
        ["consumers", name] => Ok(consumer(api, id, member(name)?)),
        ["consumers", name, "assignments"] => {
            let path = format!("{}/assignments", member_path(id, name));
            Ok(api.list("KafkaConsumerAssignment", &path, assignments(api, id, member(name)?)))
        }
        ["consumers", name, "assignments", topic, "partitions", index] => {
            of_partition(assignments(api, id, member(name)?), topic, index)
        }
        ["lags"] => Ok(api.list("KafkaConsumerLag", &format!("{base}/lags"), lags(api, &group).await?)),
        ["lags", topic, "partitions", index] => of_partition(lags(api, &group).await?, topic, index),
        ["lag-summary"] => summary(api, id, &lags(api, &group).await?),
        _ => Err(routes::unknown(api.call)),
    }
}

fn group_path(group: &str) -> String {
    format!("/consumer-groups/{}", segment(group))
}

fn member_path(group: &str, member: &str) -> String {
    format!("{}/consumers/{}", group_path(group), segment(member))
}

/// Fails if a broker does not respond, because its groups would be missing.
async fn list(api: &Api<'_>) -> Result<Value> {
    api.cluster.refresh().await?;
    let mut groups = BTreeMap::new();
    for listing in api.admin.list_groups(&[], &[]).await {
        listing.error.map_or(Ok(()), Err)?;
        for kind in [GroupType::Classic, GroupType::Consumer] {
            let is_wanted = |it: &&ottla_admin::ListedGroup| {
                GroupType::of(&it.group_type) == kind && ["", "consumer"].contains(&&*it.protocol_type)
            };
            let ids: Vec<String> =
                listing.groups.iter().filter(is_wanted).map(|it| it.group_id.clone()).collect();
            if ids.is_empty() {
                continue;
            }
            for (id, described) in api.admin.describe_groups_on(listing.node, kind, ids).await? {
                match described.map_err(Error::from) {
                    Ok(group) => _ = groups.insert(id, resource(api, &group, listing.node)),
                    // It was deleted meanwhile, or the caller may only list it.
                    Err(error) if matches!(error.status(), 403 | 404) => {}
                    Err(error) => return Err(error),
                }
            }
        }
    }
    Ok(api.list("KafkaConsumerGroup", "/consumer-groups", groups.into_values()))
}

fn resource(api: &Api<'_>, group: &GroupDescription, coordinator: i32) -> Value {
    let fields = json!({
        "consumer_group_id": group.id,
        "is_simple": group.protocol.is_empty(),
        "partition_assignor": group.assignor,
        "state": group.state.replace("Rebalance", "_Rebalance").to_uppercase(),
        "type": group.group_type.name().to_uppercase(),
        "is_mixed_consumer_group": group.members.iter().any(|member| member.upgraded == Some(false)),
        "coordinator": api.related(&format!("/brokers/{coordinator}")),
    });
    api.resource("KafkaConsumerGroup", &group_path(&group.id), fields, &["consumers", "lag-summary"])
}

fn consumer(api: &Api<'_>, group: &str, member: &GroupMember) -> Value {
    let fields = json!({"consumer_group_id": group, "consumer_id": member.id, "instance_id": member.instance, "client_id": member.client});
    api.resource("KafkaConsumer", &member_path(group, &member.id), fields, &["assignments"])
}

fn assignments(api: &Api<'_>, group: &str, member: &GroupMember) -> Vec<Value> {
    let assignment = |at: &TopicPartition| {
        let place = format!("{}/partitions/{}", at.topic, at.partition);
        let fields = json!({
            "consumer_group_id": group,
            "consumer_id": member.id,
            "topic_name": &*at.topic,
            "partition_id": at.partition,
            "partition": api.related(&format!("/topics/{place}")),
            "lag": api.related(&format!("{}/lags/{place}", group_path(group))),
        });
        api.resource(
            "KafkaConsumerAssignment",
            &format!("{}/assignments/{place}", member_path(group, &member.id)),
            fields,
            &[],
        )
    };
    member.assignment.iter().map(assignment).collect()
}

/// Returns the lag in each partition, the largest first. A partition without a committed offset counts from its start.
async fn lags(api: &Api<'_>, group: &GroupDescription) -> Result<Vec<Value>> {
    let mut found = api.admin.group_offsets(group.group_type, &group.id, None).await?;
    let topics = api.admin.topic_index_for(group, &found).await?;
    found.errors.pop().map_or(Ok(()), |(_, error)| Err(error))?;
    let uncommitted = found.without_offset(Some(group), &topics);
    found.add_uncommitted(
        uncommitted.clone(),
        &offsets(api.cluster, uncommitted, OffsetSpec::Earliest).await?,
    );
    let partitions: Vec<TopicPartition> = found.partitions().cloned().collect();
    let ends = offsets(api.cluster, partitions, OffsetSpec::Latest).await?;
    let owners: BTreeMap<_, _> =
        group.members.iter().flat_map(|it| it.assignment.iter().map(move |at| (at, it))).collect();
    let lag = |(at, end): (&TopicPartition, &i64)| {
        let owner = owners.get(at);
        let fields = json!({
            "consumer_group_id": group.id,
            "topic_name": &*at.topic,
            "partition_id": at.partition,
            "consumer_id": owner.map_or("", |it| &it.id),
            "instance_id": owner.and_then(|it| it.instance.as_ref()),
            "client_id": owner.map_or("", |it| &it.client),
            "current_offset": found.offsets.get(at).or(found.uncommitted.get(at)),
            "log_end_offset": end,
            "lag": found.lag(at, Some(end)),
        });
        api.resource(
            "KafkaConsumerLag",
            &format!("{}/lags/{}/partitions/{}", group_path(&group.id), at.topic, at.partition),
            fields,
            &[],
        )
    };
    let mut lags: Vec<Value> = ends.iter().map(lag).collect();
    lags.sort_by_cached_key(|it| std::cmp::Reverse(it["lag"].as_i64()));
    Ok(lags)
}

fn summary(api: &Api<'_>, group: &str, lags: &[Value]) -> Result<Value> {
    let max =
        lags.first().ok_or_else(|| Error::new(NOT_FOUND, format!("group {group} has no partitions")))?;
    let text = |field: &str| max[field].as_str().unwrap_or_default();
    let fields = json!({
        "consumer_group_id": group,
        "max_lag_consumer_id": max["consumer_id"],
        "max_lag_instance_id": max["instance_id"],
        "max_lag_client_id": max["client_id"],
        "max_lag_topic_name": max["topic_name"],
        "max_lag_partition_id": max["partition_id"],
        "max_lag": max["lag"],
        "total_lag": lags.iter().filter_map(|it| it["lag"].as_i64()).sum::<i64>(),
        "max_lag_consumer": api.related(&member_path(group, text("consumer_id"))),
        "max_lag_partition": api.related(&format!("{}/partitions/{}", topic_path(text("topic_name")), max["partition_id"])),
    });
    Ok(api.resource(
        "KafkaConsumerGroupLagSummary",
        &format!("{}/lag-summary", group_path(group)),
        fields,
        &[],
    ))
}
