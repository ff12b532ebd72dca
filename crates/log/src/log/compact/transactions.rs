//! Tracks transactions during compaction: which records were aborted, and which markers are obsolete because
//! all records of their transaction are gone (Kafka: `CleanedTransactionMetadata`).
//!
//! Batches must be passed in log order. Markers are never deduplicated by key.

use std::cmp::Reverse;

use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use ottla_base::ids::{Offset, ProducerId};
use ottla_records::{Batch, ControlRecord};

use crate::index::AbortedTxn;

#[derive(Debug, Clone, Default)]
pub(super) struct Transactions {
    /// Aborted transactions whose first record has not been reached, in reverse order.
    upcoming_aborted: Vec<AbortedTxn>,
    /// Aborted transactions that have started, and whether any of their batches was seen.
    aborted: HashMap<ProducerId, (AbortedTxn, bool), FixedState>,
    /// Producers with a non-aborted batch since their last marker.
    committed: HashSet<ProducerId, FixedState>,
}

/// Whether a transaction marker is still needed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Marker {
    /// No record of its transaction remains. It can be removed after the delete horizon, which gives slow
    /// consumers time to see it.
    Obsolete,
    /// The marker is needed. Carries the transaction if it was aborted.
    Needed(Option<AbortedTxn>),
}

impl Transactions {
    /// Registers upcoming aborted transactions. Duplicates are allowed.
    pub(super) fn add_aborted(&mut self, aborted: Vec<AbortedTxn>) {
        if !aborted.is_empty() {
            self.upcoming_aborted.extend(aborted);
            self.upcoming_aborted.sort_by_key(|txn| Reverse(txn.first_offset));
        }
    }

    fn begin_up_to(&mut self, offset: Offset) {
        while let Some(txn) = self.upcoming_aborted.pop_if(|txn| txn.first_offset <= offset) {
            self.aborted.entry(txn.producer_id).or_insert((txn, false));
        }
    }

    /// Processes a data batch. Returns whether it was aborted.
    pub(super) fn data(&mut self, batch: &Batch<'_>) -> bool {
        self.begin_up_to(batch.last_offset());
        if !batch.is_transactional() {
            return false;
        }
        match self.aborted.get_mut(&batch.producer_id) {
            Some((_, met)) => {
                *met = true;
                true
            }
            None => {
                self.committed.insert(batch.producer_id);
                false
            }
        }
    }

    /// Processes a control batch.
    pub(super) fn marker(&mut self, batch: &Batch<'_>) -> Marker {
        self.begin_up_to(batch.last_offset());
        // An empty control batch was left by an earlier compaction; its transaction is gone.
        let Some(record) = batch.plain_records().and_then(|mut records| records.next()) else {
            return Marker::Obsolete;
        };
        let record = record.ok().and_then(|record| ControlRecord::parse(&record).ok());
        match record {
            Some(ControlRecord::EndTransaction { commit: true, .. }) => {
                if self.committed.remove(&batch.producer_id) {
                    Marker::Needed(None)
                } else {
                    Marker::Obsolete
                }
            }
            Some(ControlRecord::EndTransaction { commit: false, .. }) => {
                match self.aborted.remove(&batch.producer_id) {
                    Some((txn, true)) => Marker::Needed(Some(txn)),
                    _ => Marker::Obsolete,
                }
            }
            _ => Marker::Needed(None),
        }
    }
}
