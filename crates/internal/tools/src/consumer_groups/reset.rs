//! `--reset-offsets` with `--dry-run`, `--export` or `--execute`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use ottla_admin::{Admin, GroupType, OffsetReset, ResetTarget, TopicIndex, all_ok};
use ottla_base::sort::CollectBTree;
use ottla_cli::args::jopt::{ParsedOptions, Parser};
use ottla_cli::files;
use ottla_cli::runtime::{self, Out, Stop, ToolException, java};
use ottla_client::{Cluster, TopicPartition, exception};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::MetadataResponse;
use ottla_records::clock::now_ms;

use super::plan::{self, Offsets};
use super::{Failure, error_line, layout, rethrown, server};
use crate::to_exception;

struct Reset<'a> {
    cluster: &'a Cluster,
    parser: &'a Parser,
    opts: &'a ParsedOptions,
    /// The offsets of `--from-file`.
    plan: Option<BTreeMap<String, Offsets>>,
    /// Whether an error was reported for a group. The remaining groups are still processed.
    has_failed: bool,
}

pub(super) async fn reset(
    cluster: &Cluster,
    parser: &Parser,
    opts: &ParsedOptions,
    out: &mut Out,
) -> Result<(), Failure> {
    let groups = server::selected(cluster, opts).await?;
    let mut this = Reset { cluster, parser, opts, plan: plan_file(opts, &groups)?, has_failed: false };
    let mut done: BTreeMap<String, Vec<(TopicPartition, i64)>> = BTreeMap::new();
    for group in groups {
        let state = match server::describe(cluster, &group).await {
            Ok(group) => group.described.state,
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
            return Ok(committed.offsets.into_keys().collect());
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
        if let Some(target) = target(opts)? {
            let mut current = Offsets::new();
            if matches!(target, ResetTarget::Shift(_) | ResetTarget::Current) {
                current = server::committed(self.cluster, group).await.map_err(rethrown)?.offsets;
            }
            return new_offsets(self.cluster, &each(partitions, target, &current)?, &current, out).await;
        }
        if let Some(plan) = &mut self.plan {
            let Some(requested) = plan.remove(group) else {
                writeln!(out, "{}", error_line(&format!("No reset plan for group {group} found")))?;
                self.has_failed = true;
                return Ok(Offsets::new());
            };
            return new_offsets(self.cluster, &exactly(requested), &Offsets::new(), out).await;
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
    let names: BTreeSet<&str> = without.into_iter().collect_btree();
    for topic in server::topics(cluster, &names).await?.topics {
        let name = topic.name.unwrap_or_default();
        let own = topic.partitions.iter();
        partitions.extend(own.map(|at| TopicPartition::new(name.as_str(), at.partition_index)));
    }
    Ok(partitions)
}

/// The target of each partition.
pub(crate) type Targets = BTreeMap<TopicPartition, ResetTarget>;

/// Returns the scenario that the options select, unless it is `--from-file`.
pub(crate) fn target(opts: &ParsedOptions) -> Result<Option<ResetTarget>, ToolException> {
    let flags = [
        ("to-earliest", ResetTarget::Earliest),
        ("to-latest", ResetTarget::Latest),
        ("to-current", ResetTarget::Current),
    ];
    Ok(if let Some(offset) = opts.long("to-offset") {
        Some(ResetTarget::Offset(offset))
    } else if let Some(by) = opts.long("shift-by") {
        Some(ResetTarget::Shift(by))
    } else if let Some(text) = opts.value("to-datetime") {
        Some(ResetTarget::Time(plan::date_time(text)?))
    } else if let Some(text) = opts.value("by-duration") {
        Some(ResetTarget::Time(now_ms().saturating_sub(plan::duration_ms(text)?)))
    } else {
        flags.into_iter().find(|(flag, _)| opts.has(flag)).map(|(_, target)| target)
    })
}

/// Gives every partition the same target. As in Kafka's tools, a shift needs a current offset, and wraps around.
pub(crate) fn each(
    partitions: &[TopicPartition],
    target: ResetTarget,
    current: &Offsets,
) -> Result<Targets, ToolException> {
    let one = |at: &TopicPartition| match (target, current.get(at)) {
        (ResetTarget::Shift(_), None) => Err(ToolException::illegal_argument(format!(
            "Cannot shift offset for partition {at} since there is no current committed offset"
        ))),
        (ResetTarget::Shift(by), Some(from)) if from.checked_add(by).is_none() => {
            Ok((at.clone(), ResetTarget::Offset(from.wrapping_add(by))))
        }
        _ => Ok((at.clone(), target)),
    };
    partitions.iter().map(one).collect()
}

/// Returns the targets of a plan file.
pub(crate) fn exactly(offsets: Offsets) -> Targets {
    offsets.into_iter().map(|(at, offset)| (at, ResetTarget::Offset(offset))).collect()
}

/// Plans a reset. One failed partition fails the call, like Java's `all()`.
pub(crate) async fn planned(
    cluster: &Cluster,
    targets: &Targets,
    current: &Offsets,
) -> Result<Vec<(TopicPartition, OffsetReset)>, ToolException> {
    let plan = Admin::new(cluster).plan_offset_reset(targets, current).await;
    plan.and_then(all_ok).map_err(|error| rethrown(to_exception(error)))
}

/// Returns Kafka's warning if the requested offset is outside the log.
pub(crate) fn clamped(at: &TopicPartition, requested: i64, to: i64) -> Option<String> {
    let bound = if requested > to { "higher than latest" } else { "lower than earliest" };
    (requested != to).then(|| {
        format!(
            "New offset ({requested}) is {bound} offset for topic partition {at}. Value will be set to {to}"
        )
    })
}

/// Plans a reset, and prints the warnings of Kafka's group tools.
pub(crate) async fn new_offsets(
    cluster: &Cluster,
    targets: &Targets,
    current: &Offsets,
    out: &mut Out,
) -> Result<Offsets, Failure> {
    let resets = planned(cluster, targets, current).await?;
    for warning in resets.iter().filter_map(|(at, reset)| clamped(at, reset.requested, reset.to)) {
        runtime::log("WARN", &warning, "org.apache.kafka.tools.OffsetsUtils");
    }
    let empty = resets.iter().filter(|(_, reset)| reset.is_after_last_record);
    for (at, _) in plan::java_order(empty.cloned().collect()) {
        writeln!(
            out,
            "\nWarn: Partition {} from topic {} is empty. Falling back to latest known offset.",
            at.partition, at.topic
        )?;
    }
    Ok(resets.into_iter().map(|(at, reset)| (at, reset.to)).collect())
}

/// Reads the file of `--from-file`, if there is one. Each of its lines must belong to one of the `selected` groups.
pub(crate) fn plan_file(
    opts: &ParsedOptions,
    selected: &[String],
) -> Result<Option<BTreeMap<String, Offsets>>, ToolException> {
    let Some(path) = opts.value("from-file") else { return Ok(None) };
    let text = files::read(path).map_err(|exception| exception.within("java.lang.RuntimeException"))?;
    plan::from_csv_for(&text, &opts.values("group"), selected).map(Some)
}

/// Checks that every partition exists and has a leader.
pub(crate) async fn check(
    cluster: &Cluster,
    partitions: &[TopicPartition],
) -> Result<MetadataResponse, ToolException> {
    let names: BTreeSet<&str> = partitions.iter().map(|at| &*at.topic).collect_btree();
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
    let (admin, known) = (Admin::new(cluster), TopicIndex::of(&known));
    let results =
        admin.alter_group_offsets(GroupType::Classic, group, offsets, &known).await.map_err(to_exception)?;
    let failed = results.into_iter().filter_map(|(at, result)| Some((at, result.err()?))).collect();
    let failed = plan::java_order(failed);
    let Some((_, first)) = failed.first() else { return Ok(()) };
    let partitions = runtime::java_list(failed.iter().map(|(at, _)| at));
    let message = format!("Failed altering group offsets for the following partitions: {partitions}");
    Err(ToolException { message, ..to_exception(first.clone()) })
}
