//! Drains batches that are full or past `linger.ms` into requests, with at most one batch per partition in
//! each (`RecordAccumulator.drain`).

use std::collections::BTreeSet;
use std::time::Instant;

use ottla_protocol::ErrorCode;

use super::ProducerError;
use super::batch::{Batch, Body, Stamp};
use super::settings::Settings;
use super::state::{Partition, State};
use crate::TopicPartition;

/// The number of batches per partition that a broker keeps for deduplication, which limits the batches in
/// flight.
const MAX_IDEMPOTENT_IN_FLIGHT: usize = 5;

/// A drained batch and the stamp to send it with.
pub(super) struct DrainedBatch {
    pub(super) topic: usize,
    pub(super) partition: usize,
    pub(super) batch: Batch,
    pub(super) stamp: Stamp,
}

/// The result of one drain.
pub(super) struct Work {
    /// Requests, with the nodes they go to.
    pub(super) requests: Vec<(i32, Vec<DrainedBatch>)>,
    /// The next linger, backoff or expiry deadline.
    pub(super) next: Option<Instant>,
    /// Whether batches wait for a leader that is not known.
    pub(super) leaderless: bool,
}

/// The reason why a partition's first batch cannot be sent yet.
enum Blocked {
    Until(Instant),
    /// It waits for a response, which wakes the sender.
    OnResponse,
    Leaderless,
}

impl State {
    pub(super) fn collect(&mut self, settings: &Settings, now: Instant) -> Work {
        let mut work = Work { requests: Vec::new(), next: None, leaderless: false };
        let mut ready = BTreeSet::new();
        let mut at = 0;
        while at < self.active.len() {
            let (topic, partition) = self.active[at];
            self.expire(topic, partition, settings, now, &mut work);
            let flushes_in_progress = self.flushes_in_progress > 0 || self.closed;
            let slot = &mut self.topics[topic].partitions[partition];
            let Some(first) = slot.queue.front() else {
                slot.active = false;
                self.active.swap_remove_back(at);
                continue;
            };
            at += 1;
            let full = slot.is_full();
            match slot.blocked(settings, now) {
                Some(Blocked::Until(then)) => work.look_at(then),
                Some(Blocked::OnResponse) => {}
                Some(Blocked::Leaderless) => work.leaderless = true,
                None if full || flushes_in_progress || now >= first.created + settings.linger => {
                    ready.insert(slot.leader);
                }
                None => work.look_at(first.created + settings.linger),
            }
        }
        for node in ready {
            // The first request takes any batch; further requests take only full ones.
            let mut only_full = false;
            while self.in_flight.get(&node).copied().unwrap_or(0) < settings.in_flight
                && self.fill(node, settings, now, only_full, &mut work)
            {
                only_full = true;
            }
        }
        work
    }

    /// Builds one request from the first batch of each partition that `node` leads, up to `max.request.size`.
    /// Returns whether there was anything to send.
    fn fill(
        &mut self,
        node: i32,
        settings: &Settings,
        now: Instant,
        only_full: bool,
        work: &mut Work,
    ) -> bool {
        let (mut bytes, mut drained) = (0, Vec::new());
        for turn in 0..self.active.len() {
            let (topic, partition) = self.active[turn];
            let slot = &mut self.topics[topic].partitions[partition];
            if slot.leader != node || slot.queue.is_empty() || slot.blocked(settings, now).is_some() {
                continue;
            }
            if only_full && !slot.is_full() {
                continue;
            }
            let size = slot.queue.front().map_or(0, Batch::size);
            if !drained.is_empty() && bytes + size > settings.max_request_size {
                // Start with this partition next time, to avoid starvation.
                self.active.rotate_left(turn);
                break;
            }
            bytes += size;
            let batch = slot.queue.pop_front().expect("CLIENT-22 the queue has a first batch");
            // Each transaction has a new producer epoch, so sequences restart at 0.
            if settings.transactional_id.is_some() && slot.identity != self.identity {
                slot.identity = None;
            }
            let stamp = if settings.idempotent { slot.stamp(&batch, self.identity) } else { Stamp::NONE };
            slot.in_flight.push((batch.number, batch.done.clone()));
            drained.push(DrainedBatch { topic, partition, batch, stamp });
        }
        if drained.is_empty() {
            return false;
        }
        *self.in_flight.entry(node).or_default() += 1;
        work.requests.push((node, drained));
        true
    }

    /// Fails all expired batches and returns whether there were any.
    pub(super) fn expire_all(&mut self, settings: &Settings, now: Instant) -> bool {
        let mut work = Work { requests: Vec::new(), next: None, leaderless: false };
        let before = self.stats.errors;
        for at in 0..self.active.len() {
            let (topic, partition) = self.active[at];
            self.expire(topic, partition, settings, now, &mut work);
        }
        self.stats.errors > before
    }

    /// Fails batches that are older than `delivery.timeout.ms`.
    fn expire(&mut self, topic: usize, partition: usize, settings: &Settings, now: Instant, work: &mut Work) {
        loop {
            let slot = &mut self.topics[topic].partitions[partition];
            let Some(first) = slot.queue.front() else { return };
            let end = first.created + settings.delivery_timeout;
            if now < end {
                work.look_at(end);
                return;
            }
            let batch = slot.queue.pop_front().expect("CLIENT-22 the queue has a first batch");
            let no_leader = (slot.leader < 0).then(|| ErrorCode::LeaderNotAvailable.name().to_owned());
            let sent_before = batch.stamp().is_some();
            let name = self.topics[topic].name.clone();
            batch.end(Err(ProducerError::Expired {
                partition: TopicPartition::new(name, partition as i32),
                records: batch.records,
                after: now - batch.created,
                why: no_leader.or_else(|| batch.last.clone()),
            }));
            self.stats.errors += u64::from(batch.records.unsigned_abs());
            self.free(&batch);
            if settings.idempotent && sent_before {
                self.restart(topic, partition);
            }
        }
    }
}

impl Work {
    fn look_at(&mut self, then: Instant) {
        self.next = Some(self.next.map_or(then, |next| next.min(then)));
    }
}

impl Partition {
    /// Whether its first batch takes no more records.
    fn is_full(&self) -> bool {
        self.queue.len() > 1
            || self.queue.front().is_some_and(|first| matches!(first.body, Body::Sealed { .. }))
    }

    fn blocked(&self, settings: &Settings, now: Instant) -> Option<Blocked> {
        let first = self.queue.front()?;
        if let Some(then) = first.not_before.filter(|then| *then > now) {
            return Some(Blocked::Until(then));
        }
        if self.leader < 0 {
            return Some(Blocked::Leaderless);
        }
        let most = if settings.idempotent { MAX_IDEMPOTENT_IN_FLIGHT } else { usize::MAX };
        let one = settings.in_flight == 1 || self.restart || !self.has_delivered;
        if (one && !self.in_flight.is_empty()) || self.in_flight.len() >= most {
            return Some(Blocked::OnResponse);
        }
        // A retry waits for earlier batches, because their responses determine its sequence.
        let again = first.attempts > 0 && self.in_flight.iter().any(|(number, _)| *number < first.number);
        again.then_some(Blocked::OnResponse)
    }

    /// Returns the batch's previous stamp if it is still valid, or assigns the next sequence.
    fn stamp(&mut self, batch: &Batch, identity: Option<super::state::Identity>) -> Stamp {
        if self.restart || self.identity.is_none() {
            self.restart = false;
            self.identity = identity;
            self.next_sequence = 0;
            for waiting in &mut self.queue {
                waiting.renew();
            }
        } else if let Some(stamp) = batch.stamp().filter(|stamp| *stamp != Stamp::NONE) {
            return stamp;
        }
        let identity = self.identity.expect("CLIENT-23 nothing is sent before the producer has its id");
        let sequence = self.next_sequence;
        // Sequences wrap around at 2^31.
        self.next_sequence = sequence.wrapping_add(batch.records) & i32::MAX;
        Stamp { id: identity.id, epoch: identity.epoch, sequence }
    }
}
