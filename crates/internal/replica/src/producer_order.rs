//! Keeps an idempotent producer's batches in order before the log knows the producer.
//!
//! A log accepts any sequence number from a producer that it does not know, because the earlier records may have been
//! deleted. If a first batch fails and the pipelined second one is written, librdkafka takes that acknowledgement for both.
//! The broker therefore remembers the batches that it has failed, whatever the cause.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use ottla_base::mutant;
use ottla_records::BatchHeader;
use uuid::Uuid;

/// The most producers and partitions that are remembered.
const CAPACITY: usize = 250_000;
/// How long a failure is remembered: longer than a connection may be idle.
const MEMORY_MS: i64 = 15 * 60_000;
/// The same when the capacity is reached.
const SHORT_MEMORY_MS: i64 = 60_000;
const PURGE_INTERVAL_MS: i64 = 10_000;
/// After later batches have been refused for this long without a retry of the failed one, the producer has either delivered
/// it to another leader or given it up.
const RETRY_WAIT_MS: i64 = 30_000;

/// A topic as a request names it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicKey(u128);

impl TopicKey {
    /// Identifies a topic by its id.
    #[must_use]
    pub fn of_id(id: Uuid) -> TopicKey {
        TopicKey(id.as_u128())
    }

    /// Identifies a topic by its name. The topic need not exist.
    #[must_use]
    pub fn of_name(name: &str) -> TopicKey {
        let mut hasher = DefaultHasher::new();
        name.hash(&mut hasher);
        TopicKey(hasher.finish().into())
    }
}

/// The place of a batch in its producer's order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerBatch {
    id: i64,
    epoch: i16,
    sequence: i32,
}

impl ProducerBatch {
    /// Returns `None` unless the batch is from an idempotent producer.
    #[must_use]
    pub fn of(header: &BatchHeader) -> Option<ProducerBatch> {
        let (id, epoch, sequence) = (header.producer_id, header.producer_epoch, header.base_sequence);
        (header.has_producer_id() && sequence >= 0).then_some(ProducerBatch { id, epoch, sequence })
    }

    /// Returns the producer's id.
    #[must_use]
    pub fn producer_id(&self) -> i64 {
        self.id
    }
}

/// The earliest failed batch of a producer in a partition.
#[derive(Debug)]
struct Failure {
    epoch: i16,
    sequence: i32,
    /// The earliest of the later batches that have failed or were refused.
    next: Option<i32>,
    /// When a later batch was first refused since the last failure of this one.
    refused_ms: Option<i64>,
    updated_ms: i64,
}

/// The failed batches of all partitions of a broker.
#[derive(Debug, Default)]
pub struct ProducerOrder {
    failures: BTreeMap<(i64, i32, TopicKey), Failure>,
    purged_ms: i64,
}

impl ProducerOrder {
    /// Remembers a batch that fails with an error which its producer retries. Returns false if there is no space for it; the
    /// caller must then close the connection, so that the batches behind it are not read.
    #[must_use]
    pub fn failed(&mut self, now_ms: i64, (topic, index): (TopicKey, i32), batch: ProducerBatch) -> bool {
        self.purge(now_ms);
        let (key, is_full) = ((batch.id, index, topic), self.failures.len() >= CAPACITY);
        let (epoch, sequence) = (batch.epoch, batch.sequence);
        match self.failures.get_mut(&key) {
            Some(failure) if failure.epoch > epoch => {}
            Some(failure) if failure.epoch == epoch && is_after(sequence, failure.sequence) => {
                failure.note_later(sequence, now_ms);
            }
            None if is_full => return false,
            _ => {
                let failure = Failure { epoch, sequence, next: None, refused_ms: None, updated_ms: now_ms };
                self.failures.insert(key, failure);
            }
        }
        true
    }

    /// Returns whether `batch` may be its producer's first in a partition. `topic` has each name of the partition's topic.
    pub fn admits(
        &mut self,
        now_ms: i64,
        (topic, index): ([TopicKey; 2], i32),
        batch: ProducerBatch,
    ) -> bool {
        let keys = topic.map(|topic| (batch.id, index, topic));
        for key in &keys {
            if self.failures.get_mut(key).is_some_and(|failure| failure.refuses(batch, now_ms)) {
                return mutant::is("batch-overtakes-failed-one");
            }
        }
        for key in &keys {
            if self.failures.get(key).is_some_and(|failure| failure.epoch <= batch.epoch) {
                self.failures.remove(key);
            }
        }
        true
    }

    fn purge(&mut self, now_ms: i64) {
        if now_ms - self.purged_ms >= PURGE_INTERVAL_MS {
            let memory_ms = if self.failures.len() >= CAPACITY { SHORT_MEMORY_MS } else { MEMORY_MS };
            self.failures.retain(|_, failure| now_ms - failure.updated_ms < memory_ms);
            self.purged_ms = now_ms;
        }
    }
}

impl Failure {
    fn note_later(&mut self, sequence: i32, now_ms: i64) {
        self.next = self.next.filter(|next| is_after(sequence, *next)).or(Some(sequence));
        self.updated_ms = now_ms;
    }

    fn refuses(&mut self, batch: ProducerBatch, now_ms: i64) -> bool {
        if batch.epoch != self.epoch
            || !is_after(batch.sequence, self.sequence)
            || now_ms - self.updated_ms >= MEMORY_MS
        {
            return false;
        }
        self.note_later(batch.sequence, now_ms);
        if now_ms - *self.refused_ms.get_or_insert(now_ms) >= RETRY_WAIT_MS {
            (self.sequence, self.refused_ms) = (self.next.take().unwrap_or(batch.sequence), None);
        }
        is_after(batch.sequence, self.sequence)
    }
}

/// Compares sequence numbers, which wrap around to 0.
fn is_after(sequence: i32, other: i32) -> bool {
    (1..1 << 30).contains(&(sequence.wrapping_sub(other) & i32::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: Uuid = Uuid::from_u128(7);

    fn batch(epoch: i16, sequence: i32) -> ProducerBatch {
        ProducerBatch { id: 1, epoch, sequence }
    }

    fn fail(order: &mut ProducerOrder, now_ms: i64, sequence: i32) {
        assert!(order.failed(now_ms, (TopicKey::of_name("t"), 0), batch(0, sequence)));
    }

    fn admits(order: &mut ProducerOrder, now_ms: i64, batch: ProducerBatch) -> bool {
        order.admits(now_ms, ([TopicKey::of_id(ID), TopicKey::of_name("t")], 0), batch)
    }

    #[test]
    fn later_batches_wait_for_the_earliest_failed_one() {
        for (first, second, third) in [(0, 5, 9), (i32::MAX - 1, 3, 9)] {
            let mut order = ProducerOrder::default();
            fail(&mut order, 0, second);
            fail(&mut order, 0, first);
            fail(&mut order, 0, third);
            assert!(!admits(&mut order, 1, batch(0, second)) && !admits(&mut order, 1, batch(0, third)));
            assert!(order.admits(1, ([TopicKey::of_name("t"); 2], 1), batch(0, second)), "another partition");
            assert!(admits(&mut order, 2, batch(0, first)));
            assert!(order.failures.is_empty());
        }
    }

    #[test]
    fn a_new_epoch_starts_over() {
        let mut order = ProducerOrder::default();
        fail(&mut order, 0, 0);
        assert!(admits(&mut order, 0, batch(1, 4)));
    }

    #[test]
    fn a_batch_that_is_never_retried_yields_only_to_the_next() {
        let mut order = ProducerOrder::default();
        fail(&mut order, 0, 0);
        assert!(
            !admits(&mut order, 2 * RETRY_WAIT_MS, batch(0, 5)),
            "the wait starts with the first refusal"
        );
        fail(&mut order, 3 * RETRY_WAIT_MS, 0);
        assert!(!admits(&mut order, 3 * RETRY_WAIT_MS, batch(0, 5)), "and again after each retry");
        assert!(!admits(&mut order, 4 * RETRY_WAIT_MS, batch(0, 9)));
        assert!(admits(&mut order, 4 * RETRY_WAIT_MS, batch(0, 5)));
    }

    #[test]
    fn a_full_table_forgets_nothing_recent() {
        let mut order = ProducerOrder::default();
        let mut fail = |now_ms, index| order.failed(now_ms, (TopicKey::of_id(ID), index), batch(0, 0));
        assert!((0..CAPACITY as i32).all(|index| fail(0, index)));
        assert!(!fail(PURGE_INTERVAL_MS, -1) && fail(PURGE_INTERVAL_MS, 0));
        assert!(fail(SHORT_MEMORY_MS, -1));
        assert!(!admits(&mut order, SHORT_MEMORY_MS, batch(0, 1)));
    }
}
