//! The tiered storage checks of `ottla doctor`.

use std::collections::BTreeSet;

use ottla_base::sort::CollectBTree;
use ottla_client::Cluster;
use ottla_config::NodeConfig;

use super::Findings;
use crate::native::tier::{TierReport, fetch_reports};

/// The upload lag that gets a warning. The alert rule has the same threshold.
const MAX_LAG_MS: i64 = 15 * 60 * 1000;

/// Tests a broker's store from this machine. Its settings have been checked.
#[cfg(feature = "tiered-storage")]
pub(super) fn test_store(findings: &mut Findings, config: &NodeConfig) -> Result<(), String> {
    use ottla_log::MetaProperties;
    use ottla_log::fs::RealDisk;
    use ottla_remote_storage::{Fault, RemoteStorage, StorageConfig};

    let tiered = config.tiered().filter(|_| config.roles.broker);
    let store = tiered.and_then(|tiered| StorageConfig::from_properties(&tiered.properties).ok());
    // A folder may not be mounted or created yet.
    let Some(store) = store.filter(|store| !store.location().starts_with("file:")) else { return Ok(()) };
    let (location, runtime) = (store.location(), crate::native::runtime()?);
    // The test does not depend on the cluster's id.
    let storage = RemoteStorage::open(store, "doctor", None, runtime.handle().clone())
        .map_err(|error| error.to_string())?;
    let tested = runtime.block_on(storage.test_access_with_upload());
    let formatted = MetaProperties::read(&RealDisk, config.dirs.metadata.as_ref()).ok().flatten();
    if let Some(own) = formatted.and_then(|it| it.cluster_id).filter(|_| tested.is_ok())
        && let Ok(Some(owner)) = runtime.block_on(storage.owner())
        && owner != own
    {
        findings.block(format_args!(
            "the store {location} belongs to the cluster {owner}, and this is cluster {own}, so nothing will be uploaded; use \
             another prefix, or restore that cluster's topics with ottla tier recover"
        ));
        return Ok(());
    }
    match tested {
        Ok(warnings) if warnings.is_empty() => {
            findings.good(format_args!("the store {location} accepts the credentials and multipart uploads"));
        }
        Ok(warnings) => warnings.iter().for_each(|warning| findings.warn(warning)),
        Err(error) if error.fault() == Fault::Outage => {
            findings.warn(format_args!("the store {location} could not be tested: {error}"));
        }
        Err(error) => findings.block(format_args!("the store {location} cannot be used: {error}")),
    }
    Ok(())
}

#[cfg(not(feature = "tiered-storage"))]
pub(super) fn test_store(_: &mut Findings, _: &NodeConfig) -> Result<(), String> {
    Ok(())
}

pub(super) async fn check(findings: &mut Findings, cluster: &Cluster) {
    let (mut reports, mut failures) = (Vec::new(), Vec::new());
    for (id, report) in fetch_reports(cluster).await {
        match report {
            Ok(report) => reports.extend(report.map(|report| (id, report))),
            Err(error) => failures.push(format!("cannot check tiered storage on broker {id}: {error}")),
        }
    }
    // Without any report there is no sign of tiered storage, and other checks cover unreachable brokers.
    if !reports.is_empty() {
        failures.iter().for_each(|failure| findings.warn(failure));
        assess(findings, &reports);
    }
}

fn assess(findings: &mut Findings, reports: &[(i32, TierReport)]) {
    const NEXT: &str = "\n        next: ottla tier status";
    let before = findings.all.len();
    for (id, report) in reports {
        let mut failed = report.partitions.iter().filter_map(|it| Some((it, it.error.as_ref()?)));
        if let Some(error) = &report.store_error {
            findings.block(format_args!("broker {id} cannot use the store {}: {error}", report.store));
        } else if let Some((first, error)) = failed.next() {
            let (count, topic, partition) = (failed.count() + 1, &first.topic, first.partition);
            findings.block(format_args!("broker {id} has tiered storage errors in {count} partition(s); {topic}-{partition}: {error}{NEXT}"));
        }
        if !report.metadata_loaded && !report.partitions.is_empty() {
            findings.warn(format_args!(
                "broker {id} is still loading __remote_log_metadata, so uploads and remote reads wait"
            ));
        }
        if let Some(worst) = report.partitions.iter().max_by_key(|it| it.lag_ms)
            && worst.lag_ms > MAX_LAG_MS
        {
            let (topic, partition, minutes) = (&worst.topic, worst.partition, worst.lag_ms / 60_000);
            findings.warn(format_args!("broker {id}: uploads of {topic}-{partition} are {minutes} minutes behind, so its local log grows{NEXT}"));
        }
    }
    let stores = Vec::from_iter(
        reports.iter().map(|(_, report)| report.store.as_str()).collect_btree::<BTreeSet<_>>(),
    );
    if stores.len() > 1 {
        findings.warn(format_args!(
            "the brokers name different stores, but each must read the others' uploads: {}",
            stores.join(", ")
        ));
    }
    if findings.all.len() == before {
        let count: usize = reports.iter().map(|(_, report)| report.partitions.len()).sum();
        findings.good(format_args!("tiered storage in {}: {count} partitions", stores.concat()));
    }
}

#[cfg(test)]
mod tests {
    use super::super::Severity::{Blocking, Good, Warning};
    use super::*;
    use crate::native::tier::PartitionTier;

    #[test]
    fn errors_block_and_lag_warns() {
        let severities = |change: fn(&mut TierReport)| {
            let mut healthy = TierReport::default();
            (healthy.metadata_loaded, healthy.partitions) = (true, vec![PartitionTier::default()]);
            let mut reports = [(1, healthy.clone()), (2, healthy)];
            change(&mut reports[1].1);
            let mut findings = Findings::default();
            assess(&mut findings, &reports);
            findings.all.iter().map(|finding| finding.kind).collect::<Vec<_>>()
        };
        assert_eq!(severities(|it| it.partitions[0].lag_ms = MAX_LAG_MS), [Good]);
        assert_eq!(severities(|it| it.partitions[0].lag_ms = MAX_LAG_MS + 1), [Warning]);
        assert_eq!(severities(|it| it.metadata_loaded = false), [Warning]);
        assert_eq!(severities(|it| it.store = "s3://other/".into()), [Warning]);
        assert_eq!(severities(|it| it.store_error = Some("denied".into())), [Blocking]);
        assert_eq!(severities(|it| it.partitions[0].error = Some("missing".into())), [Blocking]);
    }
}
