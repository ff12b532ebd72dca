//! `ottla tier prune`: deletes objects that no segment refers to.
//!
//! A plan's id is a checksum of its objects and reasons. `--execute` plans again, and deletes only if the id is the same.
//! Brokers record an upload before they write an object, and the metadata is read after the listing, so an upload in
//! progress is never in a plan.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::process::ExitCode;
use std::sync::Arc;

use ottla_admin::moves::bytes;
use ottla_base::uuid_text;
use ottla_client::Cluster;
use ottla_records::clock::now_ms;
use ottla_records::crc::crc32c;
use ottla_remote_storage::{FindingKind, StoredSegment};
use ottla_tiering::{DeletionReason, MetadataRecord, RemoteSegment, SegmentState};
use serde::Serialize;
use uuid::Uuid;

use super::metadata::{Metadata, publish};
use super::recover::is_needed;
use super::store::Store;
use super::topics::{is_blocked, offsets_of, partitions_of, settings_of, topic_names};
use super::unreferenced::Unreferenced;
use super::{PruneOptions, TierError};
use crate::json_output;
use crate::native::OutputFormat;
use crate::native::status::plain;

#[derive(Serialize)]
struct Plan {
    store: String,
    plan_id: String,
    executed: bool,
    deletions: Vec<Deletion>,
    kept: Vec<Kept>,
}

#[derive(Serialize)]
struct Deletion {
    reason: &'static str,
    detail: String,
    keys: Vec<String>,
    bytes: u64,
    #[serde(skip)]
    decision: DeletionReason,
    #[serde(skip)]
    stored: StoredSegment,
    /// The segment, if the metadata has it although the cluster has lost its topic.
    #[serde(skip)]
    recorded: Option<Arc<RemoteSegment>>,
}

/// Unreferenced segments of one topic that stay.
#[derive(Serialize)]
struct Kept {
    topic: String,
    topic_id: String,
    segments: usize,
    detail: &'static str,
}

pub(super) async fn run(
    cluster: &Cluster,
    options: &PruneOptions,
    form: OutputFormat,
) -> Result<ExitCode, TierError> {
    let store = Store::open(cluster, options.store.config.as_deref(), options.execute.is_some()).await?;
    let mut plan = plan(cluster, &store, &options.topic_id).await?;
    let is_text = form == OutputFormat::Text;
    if let Some(approved) = options.execute.as_ref().filter(|id| **id != plan.plan_id) {
        return Err(TierError::new(format!(
            "the plan is no longer {approved}: the store, the metadata or the options have changed; nothing was deleted\n    next: ottla tier prune --plan"
        )));
    }
    plan.executed = options.execute.is_some();
    if is_text {
        println!("store {}", plain(&plan.store));
    }
    for deletion in &plan.deletions {
        if plan.executed {
            delete(cluster, &store, deletion).await?;
        }
        let verb = if plan.executed { "deleted" } else { "delete" };
        for key in &deletion.keys {
            let line = plain(&format!("{verb} {key} ({}: {})", deletion.reason, deletion.detail));
            // Also beside JSON, because a run that fails later prints no report.
            if is_text {
                println!("{line}");
            } else if plan.executed {
                eprintln!("{line}");
            }
        }
    }
    match form {
        OutputFormat::Text => print_summary(&plan),
        OutputFormat::Json => println!("{}", json_output::json(&plan)),
    }
    Ok(ExitCode::SUCCESS)
}

async fn plan(cluster: &Cluster, store: &Store, named: &[Uuid]) -> Result<Plan, TierError> {
    let (before, topics) = (Metadata::load(cluster).await?, topic_names(cluster).await?);
    let is_candidate = |metadata: &Metadata, topic_id, id| {
        !metadata.has(id)
            || (metadata.state(id) == Some(SegmentState::CopyFinished) && !topics.contains_key(&topic_id))
    };
    let stored = store.storage.inventory(|partition, id| is_candidate(&before, partition.topic_id, id)).await;
    let mut stored = stored.map_err(store.failed("list"))?;
    let metadata = Metadata::load(cluster).await?;
    stored.retain(|it| is_candidate(&metadata, it.partition.topic_id, it.id));

    // A duplicate goes only if every byte of the recorded segment can be read. This also rejects another cluster's prefix.
    let originals = stored.iter().filter_map(|it| match Unreferenced::of(it, &metadata, &topics, |_| true) {
        Unreferenced::Duplicate(original) => Some((original.id, original)),
        _ => None,
    });
    let originals: Vec<_> = originals.collect::<HashMap<_, _>>().into_values().collect();
    let mut intact: HashSet<Uuid> = originals.iter().map(|original| original.id).collect();
    let findings = store.storage.verify(&originals, true).await.map_err(store.failed("verify"))?;
    for id in findings.iter().filter(|it| it.kind != FindingKind::Orphaned).filter_map(|it| it.segment_id) {
        intact.remove(&id);
    }

    let mut by_topic: BTreeMap<_, Vec<StoredSegment>> = BTreeMap::new();
    for it in stored {
        by_topic.entry((it.partition.topic.to_string(), it.partition.topic_id)).or_default().push(it);
    }
    let (mut deletions, mut kept) = (Vec::new(), Vec::new());
    for ((topic, topic_id), segments) in by_topic {
        let (mut offsets, mut is_recovering) = (BTreeMap::new(), false);
        if named.contains(&topic_id) {
            // This fails for a topic that seems unknown only because the principal may not describe it.
            let partitions = partitions_of(cluster, &topic).await?;
            let exists = partitions.values().any(|(id, _)| *id == topic_id);
            if exists != topics.contains_key(&topic_id) {
                return Err(TierError::new(format!(
                    "topic {topic} has just been created or deleted; plan again"
                )));
            }
            if exists {
                offsets = offsets_of(cluster, &partitions).await?;
                is_recovering = is_blocked(&settings_of(cluster, &topic, None).await?);
            }
        }
        let mut counts: BTreeMap<&'static str, usize> = BTreeMap::new();
        for stored in segments {
            let why = Unreferenced::of(&stored, &metadata, &topics, |id| intact.contains(&id));
            let recorded = metadata.segment(&stored).cloned();
            let fills_gap = (stored.metadata.as_ref().ok().zip(offsets.get(&stored.partition.partition)))
                .is_some_and(|(segment, offsets)| is_needed(segment, *offsets, &metadata));
            let decision = match why.deletion(named.contains(&topic_id)) {
                // The brokers are deleting it.
                Some(DeletionReason::Resumed) if recorded.is_some() => continue,
                Some(DeletionReason::Pruned) if is_recovering => {
                    Err("ottla tier recover has not finished this topic")
                }
                Some(DeletionReason::Pruned) if fills_gap => {
                    Err("the log lacks their records; run ottla tier recover")
                }
                Some(decision) => Ok(decision),
                None => Err(
                    "they may be the only copy of their records, or another cluster's; run ottla tier recover, or name the topic with --topic-id",
                ),
            };
            match decision {
                Err(detail) => *counts.entry(detail).or_default() += 1,
                Ok(decision) => deletions.push(Deletion {
                    decision,
                    reason: why.reason(),
                    detail: why.to_string(),
                    keys: stored.objects.iter().map(|(key, _)| key.clone()).collect(),
                    bytes: stored.objects.iter().map(|(_, size)| size).sum(),
                    stored,
                    recorded,
                }),
            }
        }
        kept.extend(counts.into_iter().map(|(detail, segments)| Kept {
            topic: topic.clone(),
            topic_id: uuid_text::encode(&topic_id),
            segments,
            detail,
        }));
    }
    let plan_id = format!("{:08x}", crc32c(json_output::json(&(&store.location, &deletions)).as_bytes()));
    Ok(Plan { store: store.location.clone(), plan_id, executed: false, deletions, kept })
}

async fn delete(cluster: &Cluster, store: &Store, deletion: &Deletion) -> Result<(), TierError> {
    let record = async |state| {
        publish(
            cluster,
            deletion
                .recorded
                .iter()
                .map(|segment| vec![MetadataRecord::update(segment, state, -1, now_ms())]),
        )
        .await
    };
    record(SegmentState::DeleteStarted).await?;
    store.storage.delete_stored(&deletion.stored, deletion.decision).await.map_err(store.failed("prune"))?;
    record(SegmentState::DeleteFinished).await
}

fn print_summary(plan: &Plan) {
    for Kept { topic, topic_id, segments, detail } in &plan.kept {
        println!("keep {segments} segment(s) of {topic} (topic id {topic_id}): {detail}");
    }
    let objects: usize = plan.deletions.iter().map(|deletion| deletion.keys.len()).sum();
    let size = bytes(plan.deletions.iter().map(|deletion| deletion.bytes).sum());
    match objects {
        0 => println!("nothing to delete"),
        _ if plan.executed => println!("deleted {objects} object(s), {size}"),
        _ => println!(
            "would delete {objects} object(s), {size}\n\nnext: the same command with --execute {} in place of --plan",
            plan.plan_id
        ),
    }
}
