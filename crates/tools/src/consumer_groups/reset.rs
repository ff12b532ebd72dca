//! `--reset-offsets` with `--dry-run`, `--export` or `--execute`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::time::{SystemTime, UNIX_EPOCH};

use ottla_cli::args::jopt::{ParsedOptions, Parser};
use ottla_cli::files;
use ottla_cli::runtime::{self, Out, Stop, ToolException, java};
use ottla_client::{Cluster, CoordinatorKind, OffsetSpec, TopicPartition, exception};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::{MetadataResponse, OffsetCommitRequest};

use super::plan::{self, Offsets};
use super::{Failure, error_line, layout, rethrown, server};

struct Reset<'a> {
    cluster: &'a Cluster,
    parser: &'a Parser,
    opts: &'a ParsedOptions,
    /// Whether an error was reported for a group. The remaining groups are still processed.
    has_failed: bool,
}

pub(super) async fn reset(
    cluster: &Cluster,
    parser: &Parser,
    opts: &ParsedOptions,
    out: &mut Out,
) -> Result<(), Failure> {
    let groups: Vec<String> = if opts.has("all-groups") {
        server::list_consumer_groups(cluster).await?
    } else {
        opts.values("group").into_iter().map(str::to_owned).collect()
    };
    let mut this = Reset { cluster, parser, opts, has_failed: false };
    let mut done: BTreeMap<String, Vec<(TopicPartition, i64)>> = BTreeMap::new();
    for group in groups {
        let state = match server::describe(cluster, &group).await {
            Ok(described) => described.state,
            Err(exception) if exception.class == exception::class(ErrorCode::GroupIdNotFound) => {
                "Dead".to_owned()
            }
            Err(exception) => return Err(rethrown(exception).into()),
        };
        let offsets = match state.as_str() {
            "Empty" | "Dead" => this.inactive(&group, out).await?,
            _ => {
                let message = format!(
                    "Assignments can only be reset if the group '{group}' is inactive, but the current state is {state}."
                );
                writeln!(out, "{}", error_line(&message))?;
                this.has_failed = true;
                Offsets::new()
            }
        };
        done.insert(group, plan::java_order(offsets.into_iter().collect()));
    }
    let done = java::hash_order(done.into_iter().collect(), |(group, _)| group);
    if opts.has("export") {
        writeln!(out, "{}", plan::to_csv(&done, opts.values("group").len() != 1))?;
    } else {
        write!(out, "{}", layout::resets(&done))?;
    }
    if this.has_failed { Err(Stop::quiet(1).into()) } else { Ok(()) }
}

impl Reset<'_> {
    async fn inactive(&mut self, group: &str, out: &mut Out) -> Result<Offsets, Failure> {
        let partitions = self.partitions(group).await?;
        let known = check(self.cluster, &partitions).await?;
        let offsets = self.prepare(group, &partitions, out).await?;
        if self.opts.has("execute") && !offsets.is_empty() {
            commit(self.cluster, group, &offsets, known).await?;
        }
        Ok(offsets)
    }

    /// Returns the partitions in the scope of the reset.
    async fn partitions(&self, group: &str) -> Result<Vec<TopicPartition>, Failure> {
        if self.opts.has("all-topics") {
            let committed = server::committed(self.cluster, group).await.map_err(rethrown)?;
            return Ok(committed.into_keys().collect());
        }
        if !self.opts.has("topic") {
            if !self.opts.has("from-file") {
                let message = "One of the reset scopes should be defined: --all-topics, --topic.";
                return Err(self.parser.usage(message).into());
            }
            return Ok(Vec::new());
        }
        Ok(named(self.cluster, &self.opts.values("topic")).await?)
    }

    async fn prepare(
        &mut self,
        group: &str,
        partitions: &[TopicPartition],
        out: &mut Out,
    ) -> Result<Offsets, Failure> {
        let opts = self.opts;
        if let Some(offset) = opts.long("to-offset") {
            let requested = partitions.iter().map(|at| (at.clone(), offset)).collect();
            return Ok(within(self.cluster, &requested).await?);
        }
        if opts.has("to-earliest") {
            return Ok(server::offsets(self.cluster, partitions, OffsetSpec::Earliest).await?);
        }
        if opts.has("to-latest") {
            return Ok(server::offsets(self.cluster, partitions, OffsetSpec::Latest).await?);
        }
        if let Some(by) = opts.long("shift-by") {
            let committed = server::committed(self.cluster, group).await.map_err(rethrown)?;
            return Ok(within(self.cluster, &plan::shifted(partitions, &committed, by)?).await?);
        }
        if let Some(text) = opts.value("to-datetime") {
            return at_time(self.cluster, partitions, plan::date_time(text)?, out).await;
        }
        if let Some(text) = opts.value("by-duration") {
            let then = now_ms().saturating_sub(plan::duration_ms(text)?);
            return at_time(self.cluster, partitions, then, out).await;
        }
        if let Some(path) = opts.value("from-file") {
            let mut plan = plan::from_csv(&file(path)?, &opts.values("group"))?;
            let Some(requested) = plan.remove(group) else {
                writeln!(out, "{}", error_line(&format!("No reset plan for group {group} found")))?;
                self.has_failed = true;
                return Ok(Offsets::new());
            };
            return Ok(within(self.cluster, &requested).await?);
        }
        if opts.has("to-current") {
            let committed = server::committed(self.cluster, group).await.map_err(rethrown)?;
            return Ok(current(self.cluster, partitions, &committed).await?);
        }
        // In the order of the Java set that Kafka prints.
        let message = "Option '[reset-offsets]' requires one of the following scenarios: [[shift-by], [to-offset], \
                       [to-earliest], [to-current], [to-latest], [by-duration], [to-datetime], [from-file]]";
        Err(self.parser.usage(message).into())
    }
}

/// Expands `topic` and `topic:0,1` arguments into partitions.
pub(crate) async fn named(cluster: &Cluster, topics: &[&str]) -> Result<Vec<TopicPartition>, ToolException> {
    let (with, without): (Vec<&str>, Vec<&str>) = topics.iter().partition(|topic| topic.contains(':'));
    let mut partitions = Vec::new();
    for arg in with {
        partitions.extend(plan::topic_with_partitions(arg)?);
    }
    let names: BTreeSet<&str> = without.into_iter().collect();
    for topic in server::topics(cluster, &names).await?.topics {
        let name = topic.name.unwrap_or_default();
        let own = topic.partitions.iter();
        partitions.extend(own.map(|at| TopicPartition::new(name.as_str(), at.partition_index)));
    }
    Ok(partitions)
}

/// Clamps offsets to each log's range and logs every change.
pub(crate) async fn within(cluster: &Cluster, requested: &Offsets) -> Result<Offsets, ToolException> {
    let starts = server::offsets(cluster, requested.keys(), OffsetSpec::Earliest).await?;
    let ends = server::offsets(cluster, requested.keys(), OffsetSpec::Latest).await?;
    let (offsets, warnings) = plan::within(requested, &starts, &ends);
    for warning in warnings {
        runtime::log("WARN", &warning, "org.apache.kafka.tools.OffsetsUtils");
    }
    Ok(offsets)
}

/// Returns the committed offsets, or the log end offset for a partition without one.
pub(crate) async fn current(
    cluster: &Cluster,
    partitions: &[TopicPartition],
    own: &BTreeMap<TopicPartition, (i64, Option<i32>)>,
) -> Result<Offsets, ToolException> {
    let without = partitions.iter().filter(|at| !own.contains_key(*at));
    let mut offsets = server::offsets(cluster, without, OffsetSpec::Latest).await?;
    offsets.extend(partitions.iter().filter_map(|at| Some((at.clone(), own.get(at)?.0))));
    Ok(offsets)
}

/// Returns the first offset at or after `timestamp`, or the log end offset if there is none.
pub(crate) async fn at_time(
    cluster: &Cluster,
    partitions: &[TopicPartition],
    timestamp: i64,
    out: &mut Out,
) -> Result<Offsets, Failure> {
    let listed = server::offsets(cluster, partitions, OffsetSpec::Timestamp(timestamp)).await?;
    let (mut offsets, mut without) = (Offsets::new(), Vec::new());
    for (at, offset) in listed {
        if offset >= 0 {
            offsets.insert(at, offset);
        } else {
            without.push((at, ()));
        }
    }
    let without = plan::java_order(without);
    for (at, ()) in &without {
        writeln!(
            out,
            "\nWarn: Partition {} from topic {} is empty. Falling back to latest known offset.",
            at.partition, at.topic
        )?;
    }
    let partitions = without.iter().map(|(at, ())| at);
    offsets.extend(server::offsets(cluster, partitions, OffsetSpec::Latest).await?);
    Ok(offsets)
}

/// Returns the current time in milliseconds since the epoch.
pub(crate) fn now_ms() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(now.as_millis()).unwrap_or(i64::MAX)
}

/// Reads a plan file.
pub(crate) fn file(path: &str) -> Result<String, ToolException> {
    files::read(path).map_err(|exception| exception.within("java.lang.RuntimeException"))
}

/// Checks that every partition exists and has a leader.
pub(crate) async fn check(
    cluster: &Cluster,
    partitions: &[TopicPartition],
) -> Result<MetadataResponse, ToolException> {
    let names: BTreeSet<&str> = partitions.iter().map(|at| &*at.topic).collect();
    let known = server::topics(cluster, &names).await.map_err(rethrown)?;
    let mut leaders: BTreeMap<TopicPartition, i32> = BTreeMap::new();
    for topic in &known.topics {
        let name = topic.name.as_deref().unwrap_or_default();
        for at in &topic.partitions {
            leaders.insert(TopicPartition::new(name, at.partition_index), at.leader_id);
        }
    }
    let list = |wrong: &dyn Fn(&TopicPartition) -> bool| {
        let wrong = partitions.iter().filter(|at| wrong(at)).map(ToString::to_string);
        wrong.collect::<Vec<_>>().join(",")
    };
    let missing = list(&|at| !leaders.contains_key(at));
    if !missing.is_empty() {
        let class = exception::class(ErrorCode::UnknownTopicOrPartition);
        return Err(ToolException::new(class, format!("The partitions \"{missing}\" do not exist")));
    }
    let leaderless = list(&|at| leaders.get(at).is_some_and(|leader| *leader < 0));
    if !leaderless.is_empty() {
        let class = exception::class(ErrorCode::LeaderNotAvailable);
        return Err(ToolException::new(class, format!("The partitions \"{leaderless}\" have no leader")));
    }
    Ok(known)
}

/// Commits offsets for a group that has no members.
pub(crate) async fn commit(
    cluster: &Cluster,
    group: &str,
    offsets: &Offsets,
    known: MetadataResponse,
) -> Result<(), ToolException> {
    let known = if known.topics.is_empty() {
        let names = offsets.keys().map(|at| &*at.topic).collect();
        server::topics(cluster, &names).await?
    } else {
        known
    };
    let mut topics: Vec<OffsetCommitRequestTopic> = Vec::new();
    for (at, offset) in offsets {
        if topics.last().is_none_or(|topic| topic.name != *at.topic) {
            let topic = known.topics.iter().find(|topic| topic.name.as_deref() == Some(&at.topic));
            topics.push(OffsetCommitRequestTopic {
                name: at.topic.to_string(),
                topic_id: topic.map(|topic| topic.topic_id).unwrap_or_default(),
                partitions: Vec::new(),
            });
        }
        let topic = topics.last_mut().expect("a topic was just pushed");
        topic.partitions.push(OffsetCommitRequestPartition {
            partition_index: at.partition,
            committed_offset: *offset,
            committed_leader_epoch: -1,
            committed_metadata: Some(String::new()),
        });
    }
    let request = OffsetCommitRequest {
        group_id: group.to_owned(),
        generation_id_or_member_epoch: -1,
        topics,
        ..OffsetCommitRequest::default()
    };
    let response = cluster.coordinator(CoordinatorKind::Group, group, &request).await;
    let response = response.map_err(ToolException::from)?;
    let mut failed: Vec<(TopicPartition, i16)> = Vec::new();
    for topic in &response.topics {
        let of_id = known.topics.iter().find(|known| known.topic_id == topic.topic_id);
        let name = match topic.name.as_str() {
            "" => of_id.and_then(|topic| topic.name.as_deref()).unwrap_or_default(),
            name => name,
        };
        let wrong = topic.partitions.iter().filter(|at| at.error_code != 0);
        failed.extend(wrong.map(|at| (TopicPartition::new(name, at.partition_index), at.error_code)));
    }
    let failed = plan::java_order(failed);
    let Some((_, code)) = failed.first() else { return Ok(()) };
    let partitions = runtime::java_list(failed.iter().map(|(at, _)| at));
    let message = format!("Failed altering group offsets for the following partitions: {partitions}");
    Err(ToolException::of_item(*code, Some(&message)).expect_err("the code is not 0"))
}
