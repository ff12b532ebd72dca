//! `ottla tier verify`: compares the store, the metadata topic and the partitions' offsets while the cluster runs.
//!
//! Brokers publish a record before they create or delete an object. So the metadata is read before and after the store,
//! and segments that changed in between are not reported.

use std::collections::{BTreeMap, HashSet};
use std::ops::Range;
use std::path::Path;
use std::process::ExitCode;

use ottla_client::{Cluster, OffsetSpec};
use ottla_records::uuid_text;
use ottla_remote_storage::{FindingKind, RemoteStorage, StorageConfig};
use ottla_tiering::{MetadataCache, MetadataRecord, SegmentState};
use serde::Serialize;
use uuid::Uuid;

use super::metadata::{all_offsets, catch_up};
use super::status::{describe_broker, tiered_partitions};
use super::{TierError, VerifyOptions};
use crate::native::OutputFormat;
use crate::native::rebalance::changes::bytes;
use crate::native::status::plain;
use crate::{config_file, json_output};

#[derive(Serialize)]
struct Report {
    store: String,
    /// The number and size of the finished segments.
    segments: usize,
    bytes: u64,
    records_checked: bool,
    /// Segments whose upload or deletion has started and not finished.
    unfinished_segments: usize,
    /// Finished segments of topics that were deleted, or that the client may not describe.
    unknown_topic_segments: usize,
    findings: Vec<Finding>,
}

#[derive(Serialize)]
struct Finding {
    kind: &'static str,
    /// The object's key. A gap has none.
    key: Option<String>,
    segment_id: Option<String>,
    detail: String,
}

pub(super) async fn run(
    cluster: &Cluster,
    options: &VerifyOptions,
    form: OutputFormat,
) -> Result<ExitCode, TierError> {
    let properties = match &options.config {
        Some(file) => store_of_file(file)?,
        None => store_of_brokers(cluster).await?,
    };
    let config = StorageConfig::from_properties(&properties).map_err(TierError::new)?;
    let store = config.location();
    let storage = RemoteStorage::open(config, &cluster.cluster_id(), None, tokio::runtime::Handle::current())
        .map_err(TierError::new)?;

    let mut cache = MetadataCache::default();
    let mut findings = load_and_find_gaps(cluster, &mut cache).await?;
    let topics = cluster.metadata(None).await.map_err(TierError::new)?.topics;
    let topic_ids: HashSet<Uuid> = topics.iter().map(|topic| topic.topic_id).collect();
    let segments: Vec<_> = cache.logs().flat_map(|log| log.segments()).cloned().collect();
    let suspects = storage
        .verify(&segments, options.records)
        .await
        .map_err(|error| TierError::new(format!("failed to verify {store}: {error}")))?;
    let mut unchanged: HashSet<Uuid> = suspects.iter().filter_map(|suspect| suspect.segment_id).collect();
    catch_up(cluster, &mut cache, |record| match record {
        MetadataRecord::Segment(segment) => _ = unchanged.remove(&segment.id),
        MetadataRecord::Update(update) => _ = unchanged.remove(&update.id),
        _ => {}
    })
    .await?;
    let confirmed = suspects.into_iter().filter(|it| it.segment_id.is_none_or(|id| unchanged.contains(&id)));
    findings.extend(confirmed.map(|finding| Finding {
        kind: match finding.kind {
            FindingKind::Missing => "missing",
            FindingKind::Orphaned => "orphaned",
            _ => "corrupt",
        },
        key: Some(finding.key),
        segment_id: finding.segment_id.as_ref().map(uuid_text::encode),
        detail: finding.detail,
    }));

    let finished = || segments.iter().filter(|segment| segment.state == SegmentState::CopyFinished);
    let report = Report {
        store,
        segments: finished().count(),
        bytes: finished().map(|segment| u64::from(segment.size)).sum(),
        records_checked: options.records,
        unfinished_segments: segments.len() - finished().count(),
        unknown_topic_segments: finished().filter(|it| !topic_ids.contains(&it.partition.topic_id)).count(),
        findings,
    };
    match form {
        OutputFormat::Text => print_text(&report),
        OutputFormat::Json => println!("{}", json_output::json(&report)),
    }
    Ok(ExitCode::from(u8::from(!report.findings.is_empty())))
}

fn print_text(report: &Report) {
    let depth = if report.records_checked { "with" } else { "without" };
    println!("store {}", plain(&report.store));
    println!("checked {} segment(s), {}, {depth} their records", report.segments, bytes(report.bytes));
    if report.unfinished_segments > 0 {
        println!("{} more segment(s) are being uploaded or deleted", report.unfinished_segments);
    }
    if report.unknown_topic_segments > 0 {
        println!(
            "{} segment(s) belong to deleted topics, or to topics that you may not describe",
            report.unknown_topic_segments
        );
    }
    for Finding { kind, key, detail, .. } in &report.findings {
        let key = key.as_ref().filter(|key| !detail.contains(*key)).map(|key| format!("{key}: "));
        println!("{kind:<9}{}{}", plain(&key.unwrap_or_default()), plain(detail));
    }
    match report.findings.len() {
        0 => println!("no problems found"),
        count => println!("{count} problem(s) found; nothing was changed"),
    }
}

/// Loads the metadata, and reports the offsets below each local log that no finished segment covers.
///
/// An upload is recorded before the local start offset passes it, and the log start offset moves before a deletion is
/// recorded. So the former is read before the metadata, and the latter after it.
async fn load_and_find_gaps(cluster: &Cluster, cache: &mut MetadataCache) -> Result<Vec<Finding>, TierError> {
    let before = tiered_partitions(cluster, &[]).await?;
    let local_starts = all_offsets(cluster, &before, OffsetSpec::EarliestLocal).await?;
    catch_up(cluster, cache, |_| {}).await?;
    let mut after = tiered_partitions(cluster, &[]).await?;
    after.retain(|key, (topic_id, _)| before.get(key).is_some_and(|(id, _)| id == topic_id));
    let log_starts = all_offsets(cluster, &after, OffsetSpec::Earliest).await?;
    let mut findings = Vec::new();
    for (key, (topic_id, _)) in &after {
        let segments = cache.log(*topic_id, key.partition).into_iter().flat_map(|log| log.segments());
        let finished = segments.filter(|segment| segment.state == SegmentState::CopyFinished);
        let covered = finished.map(|segment| segment.start_offset..segment.next_offset()).collect();
        for gap in gaps(log_starts[key]..local_starts[key], covered) {
            let detail = format!(
                "{key}: offsets {} to {} are neither on the leader nor in a remote segment",
                gap.start,
                gap.end - 1
            );
            findings.push(Finding { kind: "gap", key: None, segment_id: None, detail });
        }
    }
    Ok(findings)
}

/// Returns the parts of `needed` that are in none of the `covered` ranges, which may overlap.
fn gaps(needed: Range<i64>, mut covered: Vec<Range<i64>>) -> Vec<Range<i64>> {
    covered.sort_unstable_by_key(|range| range.start);
    let (mut gaps, mut next) = (Vec::new(), needed.start);
    for range in covered {
        gaps.push(next..range.start.min(needed.end));
        next = next.max(range.end);
    }
    gaps.push(next..needed.end);
    gaps.retain(|gap| !gap.is_empty());
    gaps
}

fn store_of_file(file: &Path) -> Result<BTreeMap<String, String>, TierError> {
    let tiered = config_file::load_config(file, &[]).map_err(TierError::new)?.config.tiered();
    tiered.map(|tiered| tiered.properties).ok_or_else(|| {
        TierError::new(format!("{} does not configure a broker with tiered storage", file.display()))
    })
}

/// Returns a broker's store URL, unless hidden keys take part in locating or reading the store. Without the hidden
/// endpoint, for example, the requests would go to another service.
async fn store_of_brokers(cluster: &Cluster) -> Result<BTreeMap<String, String>, TierError> {
    const URL: &str = "ottla.tiered.url";
    let mut why = "no broker has tiered storage on".to_owned();
    for node in cluster.nodes().iter().filter(|node| !node.fenced) {
        let entries = match describe_broker(cluster, node.id, None).await {
            Ok(entries) => entries,
            Err(error) => {
                why = format!("broker {}: {error}", node.id);
                continue;
            }
        };
        let value = |name: &str| entries.iter().find(|entry| entry.name == name)?.value.as_deref();
        if value("remote.log.storage.system.enable") != Some("true") {
            continue;
        }
        let prefix = value("remote.log.storage.manager.impl.prefix").unwrap_or("rsm.config.");
        let has_hidden_keys = entries
            .iter()
            .filter_map(|entry| entry.name.strip_prefix(prefix))
            .any(|name| ["storage.", "encryption.", "key."].iter().any(|group| name.starts_with(group)));
        match value(URL) {
            Some(url) if !has_hidden_keys => return Ok([(URL.to_owned(), url.to_owned())].into()),
            _ => why = format!("brokers do not disclose their {prefix}* settings"),
        }
    }
    Err(TierError::new(format!(
        "cannot locate the store: {why}\n    next: add --config with a broker's server.properties"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_are_found_at_both_ends_and_between_overlapping_segments() {
        assert_eq!(gaps(0..50, vec![30..40, 5..20, 8..10, 60..70]), [0..5, 20..30, 40..50]);
        assert_eq!(gaps(5..20, vec![0..2, 4..10, 10..25, 30..40]), []);
        assert_eq!(gaps(5..20, Vec::new()).first(), Some(&(5..20)));
        // Retention has passed the local start offset that was read earlier.
        assert_eq!(gaps(Range { start: 9, end: 5 }, Vec::new()), []);
    }
}
