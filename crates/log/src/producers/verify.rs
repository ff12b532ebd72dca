//! Verification of transactional appends (KIP-890). It lasts from the request to the transaction coordinator,
//! which checks that the partition is in the transaction, until the transaction's first append.
//!
//! Each verification has its own guard, so a response that arrives after a marker has ended the transaction
//! cannot admit records into the next one.

use ottla_base::ids::{ProducerEpoch, ProducerId, Sequence, TimestampMs};

/// Identifies one verification (Kafka: `VerificationGuard`). Pass it with the append in
/// [`Transaction::guard`](crate::Transaction::guard).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct VerificationGuard(u64);

impl VerificationGuard {
    /// Returns the guard as an opaque number.
    pub fn number(self) -> u64 {
        self.0
    }

    /// Restores a guard from its [`number`](VerificationGuard::number). An unknown number matches no
    /// verification.
    pub fn from_number(number: u64) -> VerificationGuard {
        VerificationGuard(number)
    }
}

#[derive(Debug, Clone, Copy)]
struct Verification {
    producer_id: ProducerId,
    guard: VerificationGuard,
    since_ms: TimestampMs,
    lowest_sequence: Sequence,
    epoch: ProducerEpoch,
    supports_epoch_bump: bool,
}

/// The verifications in progress. They are few and short-lived, so a list is enough.
#[derive(Debug, Default)]
pub(super) struct Verifications {
    list: Vec<Verification>,
    last_guard: u64,
}

impl Verifications {
    /// Returns the guard of the producer's verification, starting one if needed.
    pub(super) fn begin(
        &mut self,
        now_ms: TimestampMs,
        producer_id: ProducerId,
        sequence: Sequence,
        epoch: ProducerEpoch,
        supports_epoch_bump: bool,
    ) -> VerificationGuard {
        if let Some(known) = self.list.iter_mut().find(|known| known.producer_id == producer_id) {
            // Batches can arrive out of order, and the lowest sequence must be appended first.
            if epoch == known.epoch && sequence < known.lowest_sequence {
                known.lowest_sequence = sequence;
            } else if epoch > known.epoch {
                known.epoch = epoch;
                known.lowest_sequence = sequence;
                known.supports_epoch_bump = supports_epoch_bump;
            }
            return known.guard;
        }
        self.last_guard += 1;
        let guard = VerificationGuard(self.last_guard);
        self.list.push(Verification {
            producer_id,
            guard,
            since_ms: now_ms,
            lowest_sequence: sequence,
            epoch,
            supports_epoch_bump,
        });
        guard
    }

    fn find(&self, producer_id: ProducerId) -> Option<&Verification> {
        self.list.iter().find(|known| known.producer_id == producer_id)
    }

    pub(super) fn matches(&self, producer_id: ProducerId, guard: Option<VerificationGuard>) -> bool {
        guard.is_some() && self.find(producer_id).map(|known| known.guard) == guard
    }

    /// The lowest sequence seen in this epoch, and whether the producer has to begin at 0.
    pub(super) fn lowest_sequence(
        &self,
        producer_id: ProducerId,
        epoch: ProducerEpoch,
    ) -> Option<(Sequence, bool)> {
        let known = self.find(producer_id).filter(|known| known.epoch == epoch)?;
        Some((known.lowest_sequence, known.supports_epoch_bump))
    }

    /// Ends a verification after a transactional batch is written. If the producer bumps its epoch with each
    /// transaction, a marker with the epoch being verified belongs to the previous transaction and does not
    /// end it.
    pub(super) fn end(&mut self, producer_id: ProducerId, marker: bool, epoch: ProducerEpoch) {
        self.list.retain(|known| {
            known.producer_id != producer_id || (known.supports_epoch_bump && marker && epoch == known.epoch)
        });
    }

    pub(super) fn expire(&mut self, now_ms: TimestampMs, after_ms: i64) {
        self.list.retain(|known| now_ms.saturating_sub(known.since_ms) < after_ms);
    }

    pub(super) fn clear(&mut self) {
        self.list.clear();
    }
}
