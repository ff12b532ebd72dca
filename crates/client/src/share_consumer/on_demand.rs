//! Acquiring and acknowledging for a program that passes records on to workers, and learns their outcomes later and in any order.

use std::time::Duration;

use tokio::time::{Instant, timeout, timeout_at};

use super::records::Acknowledgements;
use super::{AcknowledgeType, ShareConsumer, SharedRecords};
use crate::{ConsumerError, TopicPartition};

impl ShareConsumer {
    /// Returns the number of brokers that lead its partitions, which is 0 until it has an assignment.
    pub fn leader_count(&self) -> usize {
        self.by_leader().len()
    }

    /// Sends one fetch to the next leader in turn, which waits up to `max_wait` for records. Unlike with [`ShareConsumer::poll`], no fetch
    /// stays in progress, so no record is acquired that the caller does not get. Do not mix the two.
    ///
    /// # Errors
    /// As [`ShareConsumer::poll`].
    pub async fn acquire(
        &mut self,
        max_records: i32,
        max_wait: Duration,
    ) -> Result<Option<SharedRecords>, ConsumerError> {
        while let Ok(event) = self.events.try_recv() {
            self.take(event)?;
        }
        self.maybe_refresh_metadata();
        let (mut led, now) = (self.by_leader(), Instant::now());
        led.retain(|node, _| {
            self.sessions.get(node).is_none_or(|it| !it.is_busy() && !it.is_backing_off(now))
        });
        match led.split_off(&(self.last_leader + 1)).pop_first().or_else(|| led.pop_first()) {
            _ if !self.buffer.is_empty() => {}
            Some((node, partitions)) => {
                self.last_leader = node;
                self.settings.max_records = max_records;
                self.settings.max_wait_ms = max_wait.as_millis() as i32;
                self.fetch_from([(node, partitions)].into());
                // A leader that has gone silent must not stop the others. Its late response is returned by a later call.
                let until = now + max_wait + Duration::from_secs(2);
                while self.sessions[&node].is_busy()
                    && let Ok(Some(event)) = timeout_at(until, self.events.recv()).await
                {
                    self.take(event)?;
                }
            }
            None => {
                if let Ok(Some(event)) = timeout(super::PAUSE, self.events.recv()).await {
                    self.take(event)?;
                }
            }
        }
        Ok(self.buffer.pop_front().map(|(_, parts)| SharedRecords::new(parts)))
    }

    /// Like [`ShareConsumer::acknowledge`], but the accepted records stay acquired until [`ShareConsumer::acknowledge_record`].
    pub fn hold(&mut self, records: SharedRecords) {
        for Acknowledgements { node, at, mut ranges } in records.into_acknowledgements() {
            ranges.retain(|(.., kinds)| kinds[..] != [AcknowledgeType::Accept as i8]);
            self.sessions.entry(node).or_default().queue_acks(at, ranges);
        }
    }

    /// Queues the release of all `records`, whatever [`SharedRecords::for_each`] has decided.
    pub fn release(&mut self, records: SharedRecords) {
        self.acknowledge(records.unprocessed());
    }

    /// Queues the acknowledgement of one held record. Returns false if the consumer has fetched nothing from the partition's leader.
    pub fn acknowledge_record(
        &mut self,
        partition: &TopicPartition,
        offset: i64,
        kind: AcknowledgeType,
    ) -> bool {
        let mut ids = self
            .names
            .iter()
            .filter(|(_, name)| **name == partition.topic)
            .map(|(id, _)| (*id, partition.partition));
        let Some((at, leader)) = ids.find_map(|at| Some((at, *self.leaders.get(&at)?))) else { return false };
        let session = self.sessions.get_mut(&leader).filter(|session| session.is_open());
        session.map(|session| session.queue_acks(at, vec![(offset, offset, vec![kind as i8])])).is_some()
    }
}
