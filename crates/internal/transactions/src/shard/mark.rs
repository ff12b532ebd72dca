//! Writes the markers of a prepared transaction to all its partitions, with retries, and then the completion
//! record.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_base::mutant;
use ottla_coordinator::Moment;
use ottla_protocol::error_code::ErrorCode;

use super::context::{OnComplete, Reply};
use super::{Pending, Phase, Shard};
use crate::api::{Effect, MarkId, Markers, Notice};
use crate::state::State;
use crate::txn::TopicPartition;

/// The progress of a transaction's markers.
#[derive(Debug)]
pub(super) struct MarkerProgress {
    /// The id of the latest attempt. Results of earlier attempts are ignored.
    sent: MarkId,
    /// Partitions whose marker has no outcome yet.
    in_flight: BTreeSet<TopicPartition>,
    /// Partitions whose marker failed and will be retried.
    again: BTreeSet<TopicPartition>,
    /// Whether a newer coordinator has fenced this one and will finish the transaction.
    is_fenced: bool,
}

impl Shard {
    /// Starts writing markers once the prepare record of `id` is committed.
    pub(super) fn begin_marking(&mut self, id: &Arc<str>) {
        let txn = self.ids.get(id).and_then(|entry| entry.txn.as_ref());
        let partitions = txn.expect("TRANSACTIONS-17 the transactional id exists").partitions.clone();
        self.mark(id, partitions);
    }

    fn mark(&mut self, id: &Arc<str>, partitions: BTreeSet<TopicPartition>) {
        if partitions.is_empty() {
            return self.complete(id);
        }
        let entry = self.ids.get_mut(id).expect("TRANSACTIONS-17 the transactional id exists");
        let txn = entry.txn.as_ref().expect("TRANSACTIONS-9 a decided transaction has a value");
        assert!(
            txn.state.is_prepared() && partitions.is_subset(&txn.partitions),
            "TRANSACTIONS-9 markers of {id} for {partitions:?} in {txn:?}"
        );
        let sent = self.context.next_mark();
        self.context.effects.push_back(Effect::Task(Markers {
            id: sent,
            transactional_id: id.clone(),
            producer_id: txn.producer_id,
            epoch: txn.epoch,
            commit: txn.state == State::PrepareCommit,
            coordinator_epoch: self.context.coordinator_epoch,
            transaction_version: txn.client_version,
            partitions: partitions.iter().cloned().collect(),
        }));
        let again = BTreeSet::new();
        entry.pending =
            Some(Pending::Markers(MarkerProgress { sent, in_flight: partitions, again, is_fenced: false }));
    }

    /// Reports the results of markers: NONE if the marker is committed or the partition no longer exists,
    /// otherwise the error. Results may be reported over several calls, once per partition.
    pub fn marked(
        &mut self,
        now: Moment,
        transactional_id: &str,
        id: MarkId,
        outcomes: impl IntoIterator<Item = (TopicPartition, ErrorCode)>,
    ) {
        if self.phase != Phase::Active {
            return;
        }
        self.context.now = now;
        let Some((name, _)) = self.ids.get_key_value(transactional_id) else { return };
        let name = name.clone();
        let Some(entry) = self.ids.get_mut(&name) else { return };
        let Some(Pending::Markers(marking)) = entry
            .pending
            .as_mut()
            .filter(|pending| matches!(pending, Pending::Markers(marking) if marking.sent == id))
        else {
            return;
        };
        for (partition, error) in outcomes {
            if !marking.in_flight.remove(&partition) {
                continue;
            }
            match error {
                ErrorCode::None => {}
                _ if mutant::is("refused-marker-counts") => {}
                // The partition has seen a newer producer epoch or cannot take markers, so there is nothing
                // to retry.
                ErrorCode::InvalidProducerEpoch
                | ErrorCode::UnsupportedForMessageFormat
                | ErrorCode::UnsupportedVersion => {
                    self.context.notice(Notice::MarkerOvertaken {
                        transactional_id: name.clone(),
                        partition,
                        error,
                    });
                }
                ErrorCode::TransactionCoordinatorFenced => {
                    marking.is_fenced = true;
                    self.context.notice(Notice::Fenced { transactional_id: name.clone(), partition });
                }
                error => {
                    marking.again.insert(partition.clone());
                    self.context.notice(Notice::MarkerRefused {
                        transactional_id: name.clone(),
                        partition,
                        error,
                    });
                }
            }
        }
        if marking.is_fenced || !marking.in_flight.is_empty() {
            return;
        }
        if marking.again.is_empty() {
            self.complete(&name);
        } else {
            self.context.retry_markers(&name);
        }
    }

    /// Retries the failed markers or the completion record after the backoff.
    pub(super) fn try_again(&mut self, id: &Arc<str>) {
        match self.ids.get_mut(id).and_then(|entry| entry.pending.as_mut()) {
            Some(Pending::Markers(marking)) if marking.in_flight.is_empty() => {
                let again = std::mem::take(&mut marking.again);
                self.mark(id, again);
            }
            Some(Pending::Completion) => self.complete(id),
            _ => {}
        }
    }

    /// Writes the completion record once every partition has its marker.
    fn complete(&mut self, id: &Arc<str>) {
        let entry = self.ids.get_mut(id).expect("TRANSACTIONS-17 the transactional id exists");
        let is_marked = match &entry.pending {
            Some(Pending::Markers(marking)) => marking.in_flight.is_empty() && marking.again.is_empty(),
            _ => true,
        };
        assert!(is_marked, "TRANSACTIONS-10 {id} is complete only when every partition has its marker");
        let txn = entry.txn.as_ref().expect("TRANSACTIONS-9 a decided transaction has a value");
        let next = txn.completed(self.context.now.wall_ms);
        let record = crate::record::record(id, &next, self.context.config.transaction_version);
        let then = OnComplete { reply: Reply::None, completes: true };
        let append = self.context.append(vec![record], vec![(id.clone(), Some(next))], then);
        self.wait_for(id, append);
    }
}
