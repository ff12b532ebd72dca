//! What compaction has to know of transactions: whose records go because they were aborted, and which markers are of no
//! use any more because all records of their transaction are gone (Kafka: `CleanedTransactionMetadata`).
//!
//! Fed with the batches of a log in their order. A marker is never compared with others by its key.

use std::cmp::Reverse;

use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use ottla_records::ids::{Offset, ProducerId};
use ottla_records::{Batch, ControlRecord};

use crate::index::AbortedTxn;

#[derive(Debug, Clone, Default)]
pub(super) struct Transactions {
    /// Aborted transactions whose first record is still to come, the next one last.
    announced: Vec<AbortedTxn>,
    /// Aborted transactions that have begun, and whether a batch of theirs was met.
    aborted: HashMap<ProducerId, (AbortedTxn, bool), FixedState>,
    /// Producers of whom a batch was met since their last marker.
    committed: HashSet<ProducerId, FixedState>,
}

/// What becomes of a marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Marker {
    /// No record of its transaction was met: it may go, once whoever reads slowly has seen it.
    Idle,
    /// It is needed. With the transaction, if that was aborted.
    Needed(Option<AbortedTxn>),
}

impl Transactions {
    /// Announces aborted transactions, which may have been announced before.
    pub(super) fn announce(&mut self, aborted: Vec<AbortedTxn>) {
        if !aborted.is_empty() {
            self.announced.extend(aborted);
            self.announced.sort_by_key(|txn| Reverse(txn.first_offset));
        }
    }

    fn begin_up_to(&mut self, offset: Offset) {
        while let Some(txn) = self.announced.pop_if(|txn| txn.first_offset <= offset) {
            self.aborted.entry(txn.producer_id).or_insert((txn, false));
        }
    }

    /// Takes in a batch that is no marker. Returns whether it was aborted.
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

    /// Takes in a control batch.
    pub(super) fn marker(&mut self, batch: &Batch<'_>) -> Marker {
        self.begin_up_to(batch.last_offset());
        // Emptied by an earlier compaction, its transaction is gone.
        let Some(record) = batch.plain_records().and_then(|mut records| records.next()) else {
            return Marker::Idle;
        };
        let record = record.ok().and_then(|record| ControlRecord::parse(&record).ok());
        match record {
            Some(ControlRecord::EndTransaction { commit: true, .. }) => {
                if self.committed.remove(&batch.producer_id) { Marker::Needed(None) } else { Marker::Idle }
            }
            Some(ControlRecord::EndTransaction { commit: false, .. }) => {
                match self.aborted.remove(&batch.producer_id) {
                    Some((txn, true)) => Marker::Needed(Some(txn)),
                    _ => Marker::Idle,
                }
            }
            _ => Marker::Needed(None),
        }
    }
}
