//! The events that wait for the caller.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use ottla_import::PartitionId;
use uuid::Uuid;

use super::CaptureEvent;
use crate::{Error, Result};

/// No fetch of a topic begins while this much memory is queued.
const MAX_BYTES: usize = 16 << 20;
/// No survey begins while this many points are queued.
const MAX_POINTS: usize = 2;
/// The memory of an event, and of one topic in it.
const EVENT_BYTES: usize = 256;

struct Queued {
    number: u64,
    bytes: usize,
    event: CaptureEvent,
}

#[derive(Default)]
pub(super) struct Events {
    queue: VecDeque<Queued>,
    next_number: u64,
    bytes: usize,
    points: usize,
    /// The queued events with lower numbers are cancelled. They are dropped when they reach the front.
    partitions_from: BTreeMap<PartitionId, u64>,
    topics_from: BTreeMap<Arc<str>, u64>,
    points_from: u64,
    /// The ID and partition count of each topic, as the caller knows them.
    delivered: BTreeMap<String, (Uuid, i32)>,
    /// It is returned before the queued events, because a busy queue may never be empty.
    error: Option<Error>,
}

impl Events {
    pub(super) fn has_room(&self) -> bool {
        self.bytes < MAX_BYTES
    }

    pub(super) fn has_room_for_point(&self) -> bool {
        self.points < MAX_POINTS
    }

    /// Adds an event. Its batches count once they are [charged](Events::charge).
    pub(super) fn push(&mut self, event: CaptureEvent) {
        let mut bytes = EVENT_BYTES;
        if let CaptureEvent::Topics(topics) = &event {
            // The caller must see that a topic was absent, because its partitions need new seeks when it returns.
            let is_known =
                |name: &String| self.delivered.get(name).is_some_and(|(id, _)| *id == topics[name].id);
            let is_replaced = |last: &mut Queued| {
                matches!(&last.event, CaptureEvent::Topics(last)
                    if topics.keys().all(|name| last.contains_key(name) || !is_known(name)))
            };
            while let Some(last) = self.queue.pop_back_if(is_replaced) {
                self.bytes -= last.bytes;
            }
            bytes += topics.len() * EVENT_BYTES;
        }
        self.points += usize::from(matches!(event, CaptureEvent::Point(_)));
        self.bytes += bytes;
        self.queue.push_back(Queued { number: self.next_number, bytes, event });
        self.next_number += 1;
    }

    /// Counts memory until the last event has left the queue.
    pub(super) fn charge(&mut self, bytes: usize) {
        if let Some(last) = self.queue.back_mut() {
            last.bytes += bytes;
            self.bytes += bytes;
        }
    }

    pub(super) fn fail(&mut self, error: Error) {
        self.error = Some(error);
    }

    /// Cancels the partition's events, and the points.
    pub(super) fn cancel_partition(&mut self, id: &PartitionId) {
        self.partitions_from.insert(id.clone(), self.next_number);
        self.points_from = self.next_number;
        self.drop_cancelled();
    }

    /// Cancels the events of the topic's partitions, and the points.
    pub(super) fn cancel_topic(&mut self, topic: &str) {
        self.topics_from.insert(topic.into(), self.next_number);
        self.points_from = self.next_number;
        self.drop_cancelled();
    }

    /// Returns the ID of the topic that the caller means by this partition. A queued event may have a newer one.
    pub(super) fn delivered_id(&self, id: &PartitionId) -> Option<Uuid> {
        let (topic_id, partitions) = self.delivered.get(&*id.topic)?;
        (0..*partitions).contains(&id.index).then_some(*topic_id)
    }

    /// Drops the cancelled events at the front, so that their memory does not hold the fetchers back.
    fn drop_cancelled(&mut self) {
        while self.queue.front().is_some_and(|first| first.number < self.valid_from(&first.event)) {
            self.pop_front();
        }
        if self.queue.is_empty() {
            self.partitions_from.clear();
            self.topics_from.clear();
        }
    }

    fn valid_from(&self, event: &CaptureEvent) -> u64 {
        match event {
            CaptureEvent::Topics(_) => 0,
            CaptureEvent::Point(_) => self.points_from,
            CaptureEvent::Batches { partition, .. }
            | CaptureEvent::Skipped { partition, .. }
            | CaptureEvent::Diverged { partition, .. }
            | CaptureEvent::Stale(partition) => {
                let from = self.partitions_from.get(partition).max(self.topics_from.get(&partition.topic));
                from.copied().unwrap_or(0)
            }
        }
    }

    fn pop_front(&mut self) -> Option<CaptureEvent> {
        let Queued { bytes, event, .. } = self.queue.pop_front()?;
        self.bytes -= bytes;
        self.points -= usize::from(matches!(event, CaptureEvent::Point(_)));
        Some(event)
    }

    pub(super) fn pop(&mut self) -> Option<Result<CaptureEvent>> {
        if let Some(error) = self.error.take() {
            return Some(Err(error));
        }
        let event = self.pop_front()?;
        self.drop_cancelled();
        if let CaptureEvent::Topics(topics) = &event {
            self.delivered.clear();
            self.delivered.extend(topics.iter().map(|(name, it)| (name.clone(), (it.id, it.partitions))));
        }
        Some(Ok(event))
    }
}
