//! What operators see of damage and repairs, and the requests of `ottla check` and `ottla repair`.

use std::sync::Arc;
use std::time::Duration;

use ottla_status::report::{AcceptedLoss, CheckRequest, DamagedReplica, ReplicaCheck, ScrubReport};
use ottla_status::{Family, MetricSink, counter, gauge};
use tracing::warn;

use super::scrub;
use crate::lifecycle::clock::wall_ms;
use crate::partition::{Partition, ReplicaManager};

/// Returns the broker's counts.
pub(crate) fn scrub_report(replicas: &ReplicaManager) -> ScrubReport {
    let repairs = &replicas.brokers().repairs;
    let online = replicas.dirs().iter().filter(|dir| dir.is_online());
    let oldest_ms = online.filter_map(|dir| dir.checked_since_ms()).min();
    let mut report = ScrubReport::default();
    report.damaged_replicas = repairs.running.lock().len() as u64;
    report.damage_found = repairs.found.get();
    report.repairs = repairs.repaired.get();
    report.unchecked_age_ms = oldest_ms.map_or(0, |ms| wall_ms().saturating_sub(ms).max(0).unsigned_abs());
    report
}

/// Returns the first damaged replicas of the topics for which `is_visible` is true.
pub(crate) fn damaged_replicas(
    replicas: &ReplicaManager,
    is_visible: impl Fn(&str) -> bool,
) -> Vec<DamagedReplica> {
    const MAX_LISTED: usize = 1_000;
    let running: Vec<_> =
        replicas.brokers().repairs.running.lock().iter().map(|(id, it)| (*id, it.stuck.clone())).collect();
    let described = running.into_iter().filter_map(|((topic_id, index), stuck)| {
        let partition = replicas.partitions().by_id(topic_id, index).filter(|it| is_visible(it.topic()))?;
        Some(DamagedReplica {
            node: replicas.brokers().node_id(),
            topic: partition.topic().to_owned(),
            partition: index,
            stuck_offset: stuck.as_ref().map(|stuck| stuck.offset),
            awaited_brokers: stuck.map(|stuck| stuck.unavailable).unwrap_or_default(),
        })
    });
    described.take(MAX_LISTED).collect()
}

pub(crate) fn report_metrics(replicas: &ReplicaManager, sink: &mut MetricSink<'_>) {
    const DAMAGED: Family =
        gauge("ottla_damaged_replicas", "Replicas that are damaged, and wait for their repair.");
    const FOUND: Family =
        counter("ottla_damage_found_total", "Times that a replica's segment or index was found damaged.");
    const REPAIRS: Family =
        counter("ottla_repairs_total", "Repairs that have restored every record of a replica.");
    const FETCHED: Family =
        counter("ottla_repair_fetched_bytes_total", "Bytes that repairs have fetched from other replicas.");
    const CHECKED: Family =
        counter("ottla_scrub_bytes_total", "Bytes of segments that were read to check them.");
    const AGE: Family =
        gauge("ottla_scrub_unchecked_age_seconds", "Time since the oldest data was last checked.");
    const INTERVAL: Family =
        gauge("ottla_scrub_interval_seconds", "ottla.scrub.interval.ms, or 0 if scrubbing is off.");
    let (repairs, report) = (&replicas.brokers().repairs, scrub_report(replicas));
    sink(&DAMAGED, &[], report.damaged_replicas as f64);
    sink(&FOUND, &[], report.damage_found as f64);
    sink(&REPAIRS, &[], report.repairs as f64);
    sink(&FETCHED, &[], repairs.fetched_bytes.get() as f64);
    sink(&CHECKED, &[], repairs.checked_bytes.get() as f64);
    sink(&AGE, &[], report.unchecked_age_ms as f64 / 1e3);
    sink(&INTERVAL, &[], scrub::interval_ms(replicas).unwrap_or(0) as f64 / 1e3);
}

/// Checks the requested segment, if any, and describes the replica.
pub(crate) async fn check_replica(
    partition: Arc<Partition>,
    request: CheckRequest,
) -> Result<ReplicaCheck, String> {
    const CLOSED: &str = "the replica is closed";
    let mut checked = None;
    if let Some(offset) = request.offset {
        let check = partition.in_repair_queue(move |it| it.with_log(|log| log.begin_check(offset))).await?;
        // After a move between log directories, the segment may begin with batches that earlier requests have covered.
        let check = check.ok_or(CLOSED)?.with_digest(request.digest_start.max(offset)..request.digest_end);
        checked = Some(partition.run_check(check, |_| Duration::ZERO).await?);
    }
    let mut report =
        partition.in_repair_queue(|partition| partition.describe_damage()).await?.ok_or(CLOSED)?;
    if let Some(checked) = checked {
        report.next_offset = (!checked.is_active).then_some(checked.end);
        report.checked_bytes = checked.bytes;
        report.digest = checked.digest;
        (report.gaps, report.gaps_end) = (checked.gaps, checked.gaps_end);
        report.problem = checked.problem;
    }
    Ok(report)
}

/// Lets a repair that is stuck go on without these records.
pub(crate) fn accept_loss(
    replicas: &ReplicaManager,
    loss: &AcceptedLoss,
    principal: &str,
) -> Result<(), String> {
    let name = format!("{}-{}", loss.topic, loss.partition);
    let partition = replicas.partitions().by_name(&loss.topic, loss.partition);
    let partition = partition.ok_or_else(|| format!("this broker has no open replica of {name}"))?;
    let mut running = replicas.brokers().repairs.running.lock();
    let progress = running.get_mut(&(partition.topic_id(), partition.index()));
    let progress = progress.ok_or_else(|| format!("the replica of {name} is not damaged"))?;
    progress.accepted =
        Some(loss.offsets.iter().map(|(first, last)| *first..last.saturating_add(1)).collect());
    warn!(
        "{principal} has given up the damaged offsets of {name}, as pairs of first and last: {:?}",
        loss.offsets
    );
    Ok(())
}
