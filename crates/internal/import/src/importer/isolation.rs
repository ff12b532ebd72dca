//! Finds the topics that the destination cannot commit, so that a mirror can go on without them.

use std::collections::BTreeMap;

use super::{Failure, Importer};
use crate::PartitionId;
use crate::command::Report;

/// The delay before a request is repeated whose failure needs the operator, and before a suspended topic is tried again.
const LONG_RETRY_MS: i64 = 5_000;

impl Importer {
    /// Makes a partition's fatal failure one that is retried, until a release begins. The other topics then go on.
    pub fn isolate_failures(&mut self) {
        self.isolates_failures = true;
    }

    /// Records whether the partition is failing. Returns the result as the importer must treat it.
    pub(super) fn note_progress(
        &mut self,
        id: &PartitionId,
        result: Result<Report, Failure>,
        now_ms: i64,
    ) -> Result<Report, Failure> {
        let committed = self.committed(id).unwrap_or_default();
        let Some(partition) = self.partitions.get_mut(id) else { return result };
        let why = match &result {
            Ok(report) if report.high_watermark >= report.end_offset.min(committed + 1) => None,
            Ok(_) => Some(format!("{id} has too few in-sync replicas at the destination")),
            Err(failure) => Some(failure.to_string()),
        };
        let since_ms = partition.failing.as_ref().map_or(now_ms, |(since_ms, _)| *since_ms);
        partition.failing = why.map(|why| (since_ms, why));
        match result {
            Err(Failure::Fatal(why)) if self.isolates_failures && self.release.is_none() => {
                partition.turn.not_before_ms = now_ms + LONG_RETRY_MS;
                Err(Failure::Retriable(why))
            }
            result => result,
        }
    }

    /// Returns the topics that have a failing partition, each with the longest time of such a failure and its cause.
    pub(crate) fn failing_topics(&self) -> BTreeMap<String, (i64, String)> {
        let mut topics: BTreeMap<String, (i64, String)> = BTreeMap::new();
        for (id, partition) in &self.partitions {
            let Some((since_ms, why)) = &partition.failing else { continue };
            let failure = (self.polled_ms - since_ms, why.clone());
            let longest = topics.entry(id.topic.to_string()).or_default();
            if failure > *longest {
                *longest = failure;
            }
        }
        topics
    }

    /// Drops the topic's queued batches. After a pause, each of its partitions gets a new position once its leader responds.
    pub(crate) fn suspend(&mut self, topic: &str) {
        let ids = PartitionId::new(topic, 0)..=PartitionId::new(topic, i32::MAX);
        for (id, partition) in self.partitions.range_mut(ids) {
            self.queued_bytes -= partition.queue.take().map_or(0, |queue| queue.bytes());
            partition.turn.not_before_ms = self.polled_ms + LONG_RETRY_MS;
            partition.failing = None;
            self.due.insert(id.clone());
        }
    }

    /// Returns whether batches of the topic wait for the destination.
    pub(crate) fn has_queued(&self, topic: &str) -> bool {
        let mut partitions =
            self.partitions.range(PartitionId::new(topic, 0)..=PartitionId::new(topic, i32::MAX));
        partitions.any(|(_, it)| it.queue.as_ref().is_some_and(|queue| queue.bytes() > 0))
    }
}
