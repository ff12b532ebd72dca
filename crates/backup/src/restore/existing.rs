//! Topics that the destination has already: empty ones are taken over, and restored ones are recognised.

use std::time::{Duration, Instant};

use ottla_admin::import::{Destination, DestinationTopic};
use ottla_client::reader::Read;
use ottla_client::{Cluster, Isolation, TopicPartition};
use ottla_import::command::Report;
use ottla_import::mirror::inspect_leaders;
use ottla_import::{EPOCH_JUMP, ImportState, PartitionPoint, Phase, TopicChange};
use ottla_records::Entry;
use uuid::Uuid;

use crate::format::frame::digest;
use crate::{Error, ErrorKind, Result};

/// The time that the leaders get to learn that a topic is read-only.
const FENCE_TIMEOUT: Duration = Duration::from_secs(60);
/// The time that a leader gets to load a batch from tiered storage, or to advance its high watermark after an election.
const LOAD_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the leaders' reports, by partition index.
pub(super) async fn inspect(
    destination: &Destination,
    name: &str,
    topic: &DestinationTopic,
) -> Result<Vec<Report>> {
    let reports = destination.ask_leaders(inspect_leaders([(&name.to_owned(), topic)])).await;
    let reports = reports.map_err(Error::cluster(format_args!("inspect the topic {name}")))?;
    if reports.len() != topic.partitions as usize {
        return Err(Error::new(
            ErrorKind::Cluster,
            format_args!("failed to inspect every partition of {name}"),
        ));
    }
    Ok(reports.into_values().collect())
}

pub(super) fn is_empty(reports: &[Report]) -> bool {
    reports.iter().all(|report| report.end_offset == 0)
}

/// Returns whether an import has released the topic at exactly these offsets, and they are still there. Its own leader epochs
/// begin where the copied batches end.
pub(super) async fn is_released_at(
    cluster: &Cluster,
    name: &str,
    reports: &[Report],
    points: &[PartitionPoint],
) -> Result<bool> {
    let is_plausible = |(report, point): (&Report, &PartitionPoint)| {
        report.leader_epoch >= 2 * EPOCH_JUMP
            && report.log_start == point.log_start
            && report.end_offset >= point.end_offset
    };
    if reports.len() < points.len() || !reports.iter().zip(points).all(is_plausible) {
        return Ok(false);
    }
    let at = |index| TopicPartition::new(name, index);
    let epochs = (0..)
        .zip(&reports[..points.len()])
        .map(|(index, report)| (at(index), report.leader_epoch - 2 * EPOCH_JUMP));
    let ends = cluster
        .epoch_ends(&epochs.collect())
        .await
        .map_err(Error::cluster(format!("inspect the topic {name}")))?;
    // A partition without copied batches has no such boundary after its log start offset.
    let matches = |(index, point): (i32, &PartitionPoint)| matches!(ends.get(&at(index)), Some(Ok((_, end))) if (*end).max(point.log_start) == point.end_offset);
    Ok((0..).zip(points).all(matches))
}

/// Returns whether a client has written to a released topic. The release's markers have much older leader epochs.
pub(super) fn has_later_records(reports: &[Report]) -> bool {
    reports
        .iter()
        .any(|report| report.last_epoch.is_some_and(|epoch| epoch > report.leader_epoch - EPOCH_JUMP))
}

/// Identifies a batch.
#[derive(Debug)]
pub(super) struct Fingerprint {
    hash: String,
    /// What the cleaner changes: the last offset of the batch at an offset, the number of records and the delete horizon.
    shape: (i64, Option<(i32, Option<i64>)>),
}

impl Fingerprint {
    /// Returns that of the first batch.
    pub(super) fn of(batches: &[u8]) -> Option<Fingerprint> {
        let entry = Entry::parse(batches).ok()?;
        let header = entry.as_batch().map(|batch| (batch.count, batch.delete_horizon()));
        Some(Fingerprint { hash: digest(entry.bytes()), shape: (entry.last_offset(), header) })
    }

    pub(super) fn may_be(&self, original: &Fingerprint, is_compacted: bool) -> bool {
        self.hash == original.hash || is_compacted && self.shape != original.shape
    }
}

/// Reads the destination's batch at an offset.
pub(super) async fn batch_at(
    cluster: &Cluster,
    at: TopicPartition,
    topic_id: Uuid,
    offset: i64,
) -> Result<Fingerprint> {
    let action = format!("compare the existing topic {} with the backup", at.topic);
    let start = Instant::now();
    loop {
        let chunk =
            cluster.fetch(Read::new(at.clone(), topic_id, offset, 1), Isolation::ReadUncommitted).await;
        let chunk = chunk
            .map_err(Error::cluster(&action))?
            .map_err(|code| format!("Fetch failed with {}; it needs READ on the topic", code.name()));
        if let Some(found) = Fingerprint::of(&chunk.map_err(Error::cluster(&action))?.bytes) {
            return Ok(found);
        }
        if start.elapsed() > LOAD_TIMEOUT {
            return Err(Error::cluster(&action)("its leader has returned no batch"));
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Makes an empty topic read-only and moves it to the phase `Copying`. If a record arrives first, it makes the topic an ordinary
/// one again and returns false. It continues after a kill at any step.
pub(super) async fn take_over(
    destination: &Destination,
    name: &str,
    topic: &DestinationTopic,
    copying: &ImportState,
) -> Result<bool> {
    let change = async |from: Option<Phase>, to: Option<Phase>, epoch_step| {
        let [from, to] = [from, to].map(|phase| phase.map(|phase| copying.in_phase(phase)));
        let mut change = TopicChange::new(topic.id, from, to);
        change.epoch_step = epoch_step;
        let changed = destination.change_topic(name, &change).await;
        changed.map_err(Error::cluster(format!("take over the empty topic {name}")))
    };
    let phase = topic.state.as_ref().map(|state| state.phase);
    if phase != Some(Phase::Frozen) {
        // A leader that reports a higher epoch has seen the change, and rejects producers.
        let before = inspect(destination, name, topic).await?;
        change(phase, Some(Phase::Truncating), 1).await?;
        let start = Instant::now();
        let reports = loop {
            let reports = inspect(destination, name, topic).await?;
            if reports.iter().zip(&before).all(|(now, before)| now.leader_epoch > before.leader_epoch) {
                break reports;
            } else if start.elapsed() > FENCE_TIMEOUT {
                let why = format!("the leaders of {name} have not made it read-only; run the restore again");
                return Err(Error::new(ErrorKind::Cluster, why));
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        };
        if is_empty(&reports) {
            return change(Some(Phase::Truncating), Some(Phase::Copying), 0).await.map(|()| true);
        }
        change(Some(Phase::Truncating), Some(Phase::Frozen), 0).await?;
    }
    change(Some(Phase::Frozen), None, 0).await.map(|()| false)
}
