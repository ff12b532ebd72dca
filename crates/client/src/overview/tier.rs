//! The problems of tiered storage. No I/O.

use std::collections::HashSet;

use ottla_status::problem::{AffectedPartitions, ProblemDetails};
use ottla_status::report::{PartitionTier, TierReport};

use super::Survey;
use super::problems::named;

/// The upload lag that is a problem, as in the alert rule.
const MAX_LAG_MS: i64 = 15 * 60_000;

/// Returns the problems, causes first. They name only topics that the user may describe.
pub(super) fn problems(survey: &Survey) -> Vec<ProblemDetails> {
    let mut all = Vec::new();
    if survey.tiers.is_empty() {
        return all;
    }
    let nodes = |has: fn(&TierReport) -> bool| -> Vec<i32> {
        survey.tiers.iter().filter(|(_, report)| has(report)).map(|(node, _)| *node).collect()
    };
    let failure = survey.tiers.values().find_map(|it| Some((it.store_error.clone()?, it.store.clone())));
    if let Some((error, store)) = failure {
        all.push(ProblemDetails::TierStoreFailing {
            nodes: nodes(|it| it.store_error.is_some()),
            store,
            error,
        });
    }
    let loading = nodes(|report| !report.metadata_loaded && !report.partitions.is_empty());
    if !loading.is_empty() {
        all.push(ProblemDetails::TierMetadataLoading { nodes: loading });
    }
    let visible: HashSet<&str> = survey.metadata.iter().filter_map(|topic| topic.name.as_deref()).collect();
    let (mut failing, mut lagging) = (Vec::new(), Vec::new());
    for report in survey.tiers.values() {
        for partition in report.partitions.iter().filter(|it| visible.contains(it.topic.as_str())) {
            failing.extend((partition.error.is_some() && report.store_error.is_none()).then_some(partition));
            lagging.extend((partition.lag_ms > MAX_LAG_MS).then_some(partition));
        }
    }
    if let Some(error) = failing.iter().find_map(|partition| partition.error.clone()) {
        all.push(ProblemDetails::TierPartitionsFailing { partitions: affected(&failing), error });
    }
    if let Some(lag_ms) = lagging.iter().map(|partition| partition.lag_ms).max() {
        let lag_bytes = lagging.iter().map(|partition| partition.lag_bytes).fold(0, u64::saturating_add);
        all.push(ProblemDetails::TierUploadLag { partitions: affected(&lagging), lag_bytes, lag_ms });
    }
    all
}

fn affected(partitions: &[&PartitionTier]) -> AffectedPartitions {
    named(partitions.iter().map(|it| (it.topic.as_str(), it.partition)))
}
