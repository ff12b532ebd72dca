//! `ottla tier verify`: compares the store, the metadata topic and the partitions' offsets while the cluster runs.
//!
//! Brokers publish a record before they create or delete an object. So the metadata is read before and after the store,
//! and segments that changed in between are not reported.

use std::collections::HashSet;
use std::ops::Range;
use std::process::ExitCode;

use ottla_admin::moves::bytes;
use ottla_base::uuid_text;
use ottla_client::{Cluster, OffsetSpec};
use ottla_remote_storage::FindingKind;
use ottla_tiering::SegmentState;
use serde::Serialize;
use uuid::Uuid;

use super::metadata::{Metadata, all_offsets};
use super::status::tiered_partitions;
use super::store::Store;
use super::topics::topic_names;
use super::unreferenced::Unreferenced;
use super::{TierError, VerifyOptions};
use crate::json_output;
use crate::native::OutputFormat;
use crate::native::status::plain;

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
    let store = Store::open(cluster, options.store.config.as_deref(), false).await?;
    let (before, mut findings) = load_and_find_gaps(cluster).await?;
    let segments: Vec<_> = before.segments().cloned().collect();
    let suspects = store.storage.verify(&segments, options.records).await.map_err(store.failed("verify"))?;
    let (unknown, mut damaged): (Vec<_>, Vec<_>) =
        suspects.into_iter().partition(|suspect| suspect.kind == FindingKind::Orphaned);
    let unknown: HashSet<Uuid> = unknown.iter().filter_map(|suspect| suspect.segment_id).collect();
    let mut stored = Vec::new();
    if !unknown.is_empty() {
        stored =
            store.storage.inventory(|_, id| unknown.contains(&id)).await.map_err(store.failed("verify"))?;
    }
    let (after, topics) = (Metadata::load(cluster).await?, topic_names(cluster).await?);

    let is_unchanged = |id| before.state(id) == after.state(id);
    let damaged_ids: HashSet<Uuid> = damaged.iter().filter_map(|finding| finding.segment_id).collect();
    damaged.retain(|finding| finding.segment_id.is_none_or(is_unchanged));
    findings.extend(damaged.into_iter().map(|finding| Finding {
        kind: if finding.kind == FindingKind::Missing { "missing" } else { "corrupt" },
        key: Some(finding.key),
        segment_id: finding.segment_id.as_ref().map(uuid_text::encode),
        detail: finding.detail,
    }));
    for stored in stored.iter().filter(|stored| is_unchanged(stored.id)) {
        // Only a segment that was checked above can show that another is redundant.
        let is_intact = |id| is_unchanged(id) && !damaged_ids.contains(&id);
        let why = Unreferenced::of(stored, &after, &topics, is_intact);
        findings.extend(stored.objects.iter().map(|(key, _)| Finding {
            kind: why.kind(),
            key: Some(key.clone()),
            segment_id: Some(uuid_text::encode(&stored.id)),
            detail: format!("{why}; {}", why.remedy()),
        }));
    }

    let finished = || segments.iter().filter(|segment| segment.state == SegmentState::CopyFinished);
    let report = Report {
        store: store.location.clone(),
        segments: finished().count(),
        bytes: finished().map(|segment| u64::from(segment.size)).sum(),
        records_checked: options.records,
        unfinished_segments: segments.len() - finished().count(),
        unknown_topic_segments: finished().filter(|it| !topics.contains_key(&it.partition.topic_id)).count(),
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
            "{} segment(s) belong to topics that were deleted or lost (see ottla tier recover), or that you may not describe",
            report.unknown_topic_segments
        );
    }
    for Finding { kind, key, detail, .. } in &report.findings {
        let key = key.as_ref().filter(|key| !detail.contains(*key)).map(|key| format!("{key}: "));
        println!("{kind:<8} {}{}", plain(&key.unwrap_or_default()), plain(detail));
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
async fn load_and_find_gaps(cluster: &Cluster) -> Result<(Metadata, Vec<Finding>), TierError> {
    let before = tiered_partitions(cluster, &[]).await?;
    let local_starts = all_offsets(cluster, &before, OffsetSpec::EarliestLocal).await?;
    let metadata = Metadata::load(cluster).await?;
    let mut after = tiered_partitions(cluster, &[]).await?;
    after.retain(|key, (topic_id, _)| before.get(key).is_some_and(|(id, _)| id == topic_id));
    let log_starts = all_offsets(cluster, &after, OffsetSpec::Earliest).await?;
    let mut findings = Vec::new();
    for (key, (topic_id, _)) in &after {
        let finished = metadata.finished(*topic_id, key.partition);
        let covered = finished.map(|segment| segment.start_offset..segment.next_offset()).collect();
        for gap in gaps(log_starts[key]..local_starts[key], covered) {
            let detail = format!(
                "{key}: offsets {} to {} are neither on the leader nor in a recorded segment; run ottla tier recover",
                gap.start,
                gap.end - 1
            );
            findings.push(Finding { kind: "gap", key: None, segment_id: None, detail });
        }
    }
    Ok((metadata, findings))
}

/// Returns the parts of `needed` that are in none of the `covered` ranges, which may overlap.
pub(super) fn gaps(needed: Range<i64>, mut covered: Vec<Range<i64>>) -> Vec<Range<i64>> {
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
