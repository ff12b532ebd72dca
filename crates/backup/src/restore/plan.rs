//! Chooses the point and the topics of a restore, and finds every reason to refuse it before anything is changed.

use std::collections::{BTreeMap, BTreeSet};

use ottla_admin::capture::{SourceTopic, TopicFilter};
use ottla_admin::import::{Destination, DestinationTopic};
use ottla_base::clock::now_ms;
use ottla_base::uuid_text;
use ottla_client::{Cluster, TopicPartition};
use ottla_import::mirror::offsets::some_of;
use ottla_import::{Phase, Point, TopicPoint};
use serde::Serialize;

use super::existing::{Fingerprint, batch_at, has_later_records, inspect, is_empty, is_released_at};
use super::read::{Extent, Reader, measure};
use super::warnings::check_histories;
use super::{Restore, RestoreOptions, Target, retention};
use crate::coverage::Coverage;
use crate::format::frame::digest;
use crate::format::state::SavedPoint;
use crate::{Backup, Error, Result, format_time};

/// What a restore will do.
#[derive(Debug, Clone, Default, Serialize)]
#[non_exhaustive]
pub struct Plan {
    /// The ID of the cluster that was backed up.
    pub source_cluster_id: String,
    /// The time of the restore point, in RFC 3339.
    pub time: String,
    /// The same time in milliseconds since the Unix epoch.
    pub time_ms: i64,
    /// Whether it continues an earlier run.
    pub resumes: bool,
    /// The topics to restore.
    pub topics: Vec<PlannedTopic>,
    /// The topics that were restored to this point already.
    pub restored_already: Vec<String>,
    /// The groups whose offsets are set.
    pub groups: Vec<String>,
    /// The number of ACLs that are created.
    pub acls: usize,
    /// The number of entities whose quotas are set.
    pub quotas: usize,
    /// A sentence for everything that is left out.
    pub left_out: Vec<String>,
    /// A line for each ACL, user, quota and group setting that is set, and in a restore of offsets alone for each offset that changes.
    pub changes: Vec<String>,
    /// A sentence for everything that the point lacks, or that does not fit the destination.
    pub warnings: Vec<String>,
    /// Why [`Restore::execute`] refuses, each with the next step.
    pub refusals: Vec<String>,
}

/// One topic of a [`Plan`].
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct PlannedTopic {
    /// Its name in the destination.
    pub name: String,
    /// Its name in the backup.
    pub source_name: String,
    /// The number of partitions.
    pub partitions: i32,
    /// The number of replicas.
    pub replication_factor: i16,
    /// The number of offsets in all partitions.
    pub offsets: i64,
    /// About the size of one replica of all partitions.
    pub bytes: u64,
    /// A sentence for each difference from the source.
    pub changes: Vec<String>,
}

/// What the destination has under a topic's name.
enum Found {
    /// No topic, an empty one, or one of an earlier run.
    Usable,
    /// The topic, restored to this point.
    Restored,
    /// Something else. The text follows the topic's name.
    Problem(String),
}

/// Returns the owner without the point's number. Only a run with the same selection continues a restore.
fn owner_prefix(backup: &Backup, options: &RestoreOptions) -> String {
    let mut selection =
        serde_json::json!([backup.descriptor.id, options.at_ms, options.topics, options.renames]);
    if let (Some(parts), Some(exclude)) = (selection.as_array_mut(), &options.exclude) {
        parts.push(exclude.as_str().into());
    }
    format!("restore.{}.", &digest(selection.to_string().as_bytes())[..16])
}

/// Fails if a pattern matches no topic of the point. It is mistyped, or its topic was deleted before the point.
pub(crate) async fn check_patterns(
    backup: &Backup,
    manifest: u64,
    saved: &SavedPoint,
    topics: &str,
) -> Result<()> {
    let filter = TopicFilter::new(Some(topics), None).map_err(Error::refused)?;
    let Some(pattern) = filter.unmatched(saved.topics.keys()).into_iter().next() else { return Ok(()) };
    let filter = TopicFilter::new(Some(pattern), None).map_err(Error::refused)?;
    if let Some(left_out) = saved.left_out.values().find(|it| filter.matches(&it.topic)) {
        return Err(Error::refused(format_args!("{left_out}; nothing was changed")));
    }
    let next = match backup.last_point_with(|name| filter.matches(name), manifest).await {
        Ok(Some(time_ms)) => format!("add --at {}, the last point that has one", format_time(time_ms)),
        Ok(None) | Err(_) => "compare it with ottla backup list, or try an earlier --at".to_owned(),
    };
    let time = format_time(saved.time_ms().unwrap_or_default());
    Err(Error::refused(format_args!(
        "the restore point {time} has no topic that matches {pattern}; nothing was changed\n    next: {next}"
    )))
}

/// Returns the names in the backup by the names in the destination.
pub(super) fn select(saved: &SavedPoint, options: &RestoreOptions) -> Result<BTreeMap<String, String>> {
    let filter = options.filter()?;
    let mut chosen: Vec<&String> = saved.topics.keys().filter(|name| filter.matches(name)).collect();
    if chosen.is_empty() {
        let what =
            if options.is_partial() { "no topic that matches --topics and --exclude" } else { "no topic" };
        return Err(Error::refused(format_args!(
            "the restore point has {what}; see ottla backup list, and --at"
        )));
    }
    let schemas = saved.head.as_ref().map(|head| &head.schemas_topic);
    let unless_excluded = TopicFilter::new(Some(".*"), options.exclude.as_deref()).map_err(Error::refused)?;
    let is_added = |name: &&String| {
        saved.topics.contains_key(*name) && !chosen.contains(name) && unless_excluded.matches(name)
    };
    chosen.extend(schemas.filter(is_added));
    if let Some(old) = options.renames.keys().find(|old| !chosen.contains(old)) {
        return Err(Error::refused(format_args!(
            "cannot rename {old}: it is not among the topics to restore"
        )));
    }
    let mut names = BTreeMap::new();
    for old in chosen {
        let new = options.renames.get(old).unwrap_or(old);
        let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        if !(1..=249).contains(&new.len()) || !new.bytes().all(is_legal) || new == "." || new == ".." {
            return Err(Error::refused(format_args!(
                "cannot restore {old} as '{new}': that is not a topic name"
            )));
        } else if let Some(other) = names.insert(new.clone(), old.clone()) {
            return Err(Error::refused(format_args!("both {other} and {old} would be restored as {new}")));
        }
    }
    Ok(names)
}

impl Restore {
    /// Plans a restore, or the rest of an interrupted one that had the same `at_ms`, `topics` and `renames`. It changes nothing.
    pub async fn prepare(backup: &Backup, cluster: &Cluster, options: &RestoreOptions) -> Result<Restore> {
        match Restore::plan_for(backup, cluster, options).await {
            Err(error) => Err(backup.with_complete_point(error).await),
            planned => planned,
        }
    }

    async fn plan_for(backup: &Backup, cluster: &Cluster, options: &RestoreOptions) -> Result<Restore> {
        let destination = Destination::connect(cluster).await.map_err(Error::cluster("begin the restore"))?;
        let existing = destination.each_topic().await.map_err(Error::cluster("describe the topics"))?;
        let prefix = owner_prefix(backup, options);
        let mut owners =
            existing.values().flatten().filter_map(|topic| topic.state.as_ref()?.owner.strip_prefix(&prefix));
        let resumed = owners.find_map(|number| number.parse::<u64>().ok());
        let manifest = match resumed {
            Some(number) if backup.manifests().contains(&number) => number,
            Some(_) => {
                return Err(Error::refused(
                    "the point of the interrupted restore was pruned; delete its read-only topics, and restore again",
                ));
            }
            None => backup.find(options.at_ms).await?.manifest,
        };
        let saved = backup.state_before(manifest + 1).await?.point;
        let head = saved.head.clone().ok_or_else(|| Error::refused("the manifest has no restore point"))?;
        if resumed.is_none() {
            check_histories(backup, &saved, options)?;
        }
        if let Some(topics) = &options.topics {
            check_patterns(backup, manifest, &saved, topics).await?;
        }
        let mut restore = Restore {
            backup: backup.clone(),
            cluster: cluster.clone(),
            destination,
            manifest,
            owner: format!("{prefix}{manifest}"),
            targets: BTreeMap::new(),
            restored_names: BTreeMap::new(),
            point: Point::default(),
            plan: Plan {
                source_cluster_id: backup.cluster_id().to_owned(),
                time: format_time(head.time_ms),
                time_ms: head.time_ms,
                resumes: resumed.is_some(),
                ..Plan::default()
            },
            acls: BTreeSet::new(),
            is_live_source: false,
            has_source_topic: existing.iter().any(|(name, topic)| {
                let ids = topic.as_ref().ok().zip(saved.topics.get(name));
                ids.is_some_and(|(own, saved)| uuid_text::encode(&own.id) == saved.id)
            }),
            saved,
        };
        restore.point.time_ms = head.time_ms;
        restore.point.next_producer_id = head.next_producer_id;
        restore.describe_omissions(options)?;
        let names: BTreeSet<String> = existing.keys().cloned().collect();
        if options.offsets_only {
            restore.choose_offsets_only(existing, options).await?;
        } else {
            restore.choose_topics(existing, options, &head.schemas_topic).await?;
            restore.choose_groups(options).await?;
            restore.check_schemas(&head.schemas_topic, |name| names.contains(name), options).await;
        }
        restore.choose_acls(names, options).await?;
        restore.choose_quotas(options).await?;
        restore.choose_users(options).await?;
        restore.choose_group_settings(options).await?;
        restore.describe_topics().await?;
        Ok(restore)
    }

    async fn choose_topics(
        &mut self,
        mut existing: BTreeMap<String, ottla_admin::Result<DestinationTopic>>,
        options: &RestoreOptions,
        schemas_topic: &str,
    ) -> Result<()> {
        let brokers = self.cluster.nodes().len();
        if options.replication_factor.is_some_and(|factor| factor < 1 || factor as usize > brokers) {
            return Err(Error::refused(format_args!("the replication factor must be from 1 to {brokers}")));
        }
        let owned = existing
            .values()
            .flatten()
            .filter_map(|topic| topic.state.as_ref().filter(|it| it.owner == self.owner));
        let phase = owned.map(|state| state.phase).max();
        let names = select(&self.saved, options)?;
        let others = self.saved.topics.len() - names.len();
        if let Some(exclude) = &options.exclude {
            let patterns = TopicFilter::new(Some(exclude), None).unwrap_or_default();
            let unused = patterns.unmatched(self.saved.topics.keys().chain(self.saved.left_out.keys()));
            self.plan.warnings.extend(
                unused.iter().map(|pattern| format!("--exclude {pattern} matches no topic of the point")),
            );
        }
        if others > 0 {
            self.plan.left_out.push(format!("{others} topic(s) that --topics or --exclude leaves out"));
        }
        let (mut refusals, mut released) = (Vec::new(), BTreeMap::new());
        for (name, source_name) in names {
            let topic = existing.remove(&name).transpose().map_err(Error::refused)?;
            let (target, point) = self.target(source_name, topic, options)?;
            let problem = match self.examine(&name, (&target, &point), phase, options).await? {
                Found::Usable => None,
                Found::Problem(problem) => Some(problem),
                Found::Restored => {
                    self.plan.restored_already.push(name.clone());
                    self.restored_names.insert(name.clone(), target.source_name.clone());
                    released.insert(name, (target, point));
                    continue;
                }
            };
            let is_copied = target.phase() >= Some(Phase::Copying);
            match problem {
                Some(problem) if name == schemas_topic && target.source_name == name => {
                    self.plan.left_out.push(format!(
                        "the schemas, because {name} {problem}; the restored records need their schemas under the same \
                         IDs; --rename {name}=NAME restores them beside it"
                    ));
                }
                // A release cannot take further topics, and must be completed whatever has happened to the others.
                _ if phase > Some(Phase::Copying) && (!is_copied || problem.is_some()) => {
                    let why =
                        problem.unwrap_or("is missing or empty; restore it again afterwards".to_owned());
                    self.plan.left_out.push(format!("the topic {name}, which {why}"));
                }
                Some(problem) => refusals.push(format!("the topic {name} {problem}")),
                None => {
                    self.point.topics.insert(name.clone(), point);
                    self.targets.insert(name, target);
                }
            }
        }
        if !released.is_empty() && phase <= Some(Phase::Copying) {
            let others = self.other_records(&released).await?;
            refusals.extend(
                others.iter().map(|name| format!("the topic {name} has other records than the backup")),
            );
            let what =
                "the groups' offsets in the topics that were restored already; they keep their current ones";
            self.plan.left_out.push(what.to_owned());
        }
        if !refusals.is_empty() {
            return Err(Error::refused(format_args!(
                "{}; nothing was changed\n    next: delete the topic, restore it beside itself with --rename OLD=NEW, or \
                 leave it out with --exclude",
                some_of(&refusals)
            )));
        } else if self.targets.is_empty() && self.plan.restored_already.is_empty() {
            return Err(Error::refused(format_args!(
                "nothing to restore; left out: {}",
                self.plan.left_out.join("; ")
            )));
        }
        Ok(())
    }

    /// Looks at the destination's topic of this name. `phase` is the furthest one of an earlier run.
    async fn examine(
        &mut self,
        name: &str,
        (target, point): (&Target, &TopicPoint),
        phase: Option<Phase>,
        options: &RestoreOptions,
    ) -> Result<Found> {
        let Some(topic) = &target.existing else { return Ok(Found::Usable) };
        match &topic.state {
            Some(state) if state.owner == self.owner => return Ok(Found::Usable),
            Some(state) => {
                return Ok(Found::Problem(format!(
                    "is being written by {}, a mirror or a restore with another --at, --topics, --exclude or --rename",
                    state.owner
                )));
            }
            None => {}
        }
        let reports = inspect(&self.destination, name, topic).await?;
        let was_copied = !is_empty(&reports) || phase == Some(Phase::Ready);
        let is_released = is_released_at(&self.cluster, name, &reports, &point.partitions).await?;
        if is_released && (was_copied || phase.is_none()) {
            if has_later_records(&reports) {
                self.plan.left_out.push(format!(
                    "the topic {name}, which keeps the records that were written after its restore; to undo them, delete it \
                     and restore it again"
                ));
            }
            return Ok(Found::Restored);
        }
        let problem = if reports.iter().any(|report| report.log_start < report.end_offset) {
            "has records".to_owned()
        } else if !is_empty(&reports) {
            "has had records, and its offsets cannot be used again".to_owned()
        } else if let Some(factor) = options.replication_factor.filter(|it| *it != topic.replication_factor) {
            format!("exists with the replication factor {}, not {factor}", topic.replication_factor)
        } else if topic.partitions > target.plan.partitions {
            format!("has {} partitions, and the backup {}", topic.partitions, target.plan.partitions)
        } else {
            return Ok(Found::Usable);
        };
        Ok(Found::Problem(problem))
    }

    /// Returns the topics that were released at the point's offsets, but from another topic. It compares one last batch of each.
    async fn other_records(&self, released: &BTreeMap<String, (Target, TopicPoint)>) -> Result<Vec<String>> {
        let mut needed = Coverage::default();
        for (name, (target, point)) in released {
            let mut partitions = (0..).zip(&point.partitions);
            let Some((index, last)) = partitions.find(|(_, it)| it.log_start < it.end_offset) else {
                continue;
            };
            let lineage = &self.saved.partitions[&(target.source_name.clone(), index)].lineage;
            needed.add(&(name.clone(), index), lineage, last.end_offset - 1..last.end_offset);
        }
        let (mut reader, mut others) = (Reader::new(&self.backup, self.manifest + 1, needed), Vec::new());
        while let Some(chunks) = reader.next().await? {
            for chunk in chunks {
                let (name, index) = chunk.partition;
                let Some(topic) = &released[&name].0.existing else { continue };
                let found = batch_at(
                    &self.cluster,
                    TopicPartition::new(name.as_str(), index),
                    topic.id,
                    chunk.end - 1,
                )
                .await?;
                let is_compacted =
                    topic.configs.get("cleanup.policy").is_some_and(|it| it.contains("compact"));
                if !Fingerprint::of(&chunk.batches)
                    .is_some_and(|original| found.may_be(&original, is_compacted))
                {
                    others.push(name);
                }
            }
        }
        Ok(others)
    }

    fn target(
        &self,
        source_name: String,
        existing: Option<DestinationTopic>,
        options: &RestoreOptions,
    ) -> Result<(Target, TopicPoint)> {
        let invalid =
            || Error::new(crate::ErrorKind::Damaged, format!("the point's topic {source_name} is invalid"));
        let saved = self.saved.topics.get(&source_name).ok_or_else(invalid)?;
        let mut source = SourceTopic::default();
        source.id = uuid_text::decode(&saved.id).map_err(|_| invalid())?;
        source.replication_factor = options.replication_factor.unwrap_or(saved.replication_factor);
        (source.partitions, source.configs) = (saved.partitions, saved.configs.clone());
        let point = |index| Some(self.saved.partitions.get(&(source_name.clone(), index))?.point.clone());
        let points = (0..saved.partitions).map(point).collect::<Option<Vec<_>>>().ok_or_else(invalid)?;
        let point = TopicPoint::new(saved.id.clone(), points);
        let plan = self.destination.plan(&source);
        Ok((Target { source_name, plan, existing, extent: Extent::default() }, point))
    }

    async fn describe_topics(&mut self) -> Result<()> {
        if self.targets.is_empty() {
            return Ok(());
        }
        let extents = measure(&self.backup, self.manifest + 1, self.needed(|_| 0)).await;
        let extents = extents.map_err(|error| {
            error.if_damage(
                "run ottla backup verify, try an earlier --at, or leave the topic out with --exclude",
            )
        })?;
        let defaults = retention::defaults(&self.cluster).await;
        for (name, target) in &mut self.targets {
            let partitions =
                extents.range((name.clone(), 0)..=(name.clone(), i32::MAX)).map(|(_, extent)| extent);
            target.extent.bytes = partitions.clone().map(|extent| extent.bytes).max().unwrap_or_default();
            target.extent.oldest_ms = partitions.clone().filter_map(|extent| extent.oldest_ms).min();
            let mut changes = target.plan.notes.clone();
            let mut effective = defaults.clone();
            effective.extend(target.plan.configs.clone());
            for (key, value) in retention::raised(&effective, target.extent, now_ms()) {
                let old = &effective[key];
                changes.push(format!(
                    "{key} is raised from {old} to about {value}, or it would delete records soon"
                ));
            }
            if target.existing.is_some() && target.phase().is_none() {
                changes.push("the existing empty topic is used, with the backup's settings".to_owned());
            }
            let (factor, planned) =
                (target.existing.as_ref().map(|it| it.replication_factor), target.plan.replication_factor);
            if let Some(factor) = factor.filter(|factor| *factor < planned) {
                changes.push(format!(
                    "it keeps the replication factor {factor} of the existing topic instead of {planned}; delete that topic \
                     first, or add replicas afterwards"
                ));
            }
            let points = self.point.topics.get(name).into_iter().flat_map(|topic| &topic.partitions);
            self.plan.topics.push(PlannedTopic {
                name: name.clone(),
                source_name: target.source_name.clone(),
                partitions: target.plan.partitions,
                replication_factor: target
                    .existing
                    .as_ref()
                    .map_or(target.plan.replication_factor, |topic| topic.replication_factor),
                offsets: points
                    .map(|it| it.end_offset.saturating_sub(it.log_start))
                    .fold(0, i64::saturating_add),
                bytes: partitions.map(|extent| extent.bytes).sum(),
                changes,
            });
        }
        Ok(())
    }
}
