//! Periodic work: aborts timed-out transactions and expires unused transactional ids.

use std::sync::Arc;

use ottla_base::mutant;

use super::Shard;
use super::context::{Change, OnComplete, Reply};
use crate::api::{Notice, Record};
use crate::record::tombstone;
use crate::state::State;

/// Tombstones are split into appends of about this size, well below any sensible batch size limit.
const APPEND_BYTES: usize = 16 * 1024;

impl Shard {
    /// Aborts the transactions that have exceeded their transaction timeout (the producer's
    /// `transaction.timeout.ms`), and fences their producers.
    pub(super) fn abort_timed_out(&mut self) {
        self.context.abort_check_done();
        let now_ms = self.context.wall_ms();
        let mut late: Vec<Arc<str>> = Vec::new();
        let mut open = 0;
        for (id, entry) in &self.ids {
            let Some(txn) = entry.txn.as_ref().filter(|txn| txn.state == State::Ongoing) else { continue };
            open += 1;
            let ends_ms = txn.started_ms.saturating_add(txn.timeout_ms.into());
            if entry.pending.is_none()
                && !txn.is_two_phase()
                && ends_ms < now_ms
                && !mutant::is("timeout-unseen")
            {
                late.push(id.clone());
            }
        }
        for id in late {
            // If a new producer id is needed and none is available, retry at the next check.
            let Ok(next) = self.fenced(&id) else { continue };
            self.context.notice(Notice::TimedOut {
                transactional_id: id.clone(),
                producer_id: next.producer_id,
                epoch: next.epoch,
            });
            self.step(&id, next, Reply::None);
        }
        if open > 0 {
            self.context.schedule_abort_check();
        }
    }

    /// Deletes the ids without an open transaction that have not changed for
    /// `transactional.id.expiration.ms`.
    pub(super) fn expire(&mut self) {
        let oldest_ms = self.context.wall_ms().saturating_sub(self.context.config.id_expiration_ms);
        let is_over = |id: &Arc<str>| {
            let entry = self.ids.get(id)?;
            let txn = entry.txn.as_ref()?;
            (entry.pending.is_none() && txn.state.is_idle() && txn.updated_ms <= oldest_ms)
                .then(|| id.clone())
        };
        let over: Vec<Arc<str>> = self.ids.keys().filter_map(is_over).collect();
        if !over.is_empty() {
            self.context.notice(Notice::Expired { ids: over.len() });
        }
        let (mut records, mut bytes): (Vec<Record>, usize) = (Vec::new(), 0);
        let mut ids: Vec<Arc<str>> = Vec::new();
        for id in over {
            let record = tombstone(&id);
            bytes += record.key.len() + 16;
            records.push(record);
            ids.push(id);
            if bytes >= APPEND_BYTES {
                self.forget(std::mem::take(&mut records), std::mem::take(&mut ids));
                bytes = 0;
            }
        }
        if !records.is_empty() {
            self.forget(records, ids);
        }
        self.context.schedule_expiration_check();
    }

    fn forget(&mut self, records: Vec<Record>, ids: Vec<Arc<str>>) {
        let changes: Vec<Change> = ids.iter().map(|id| (id.clone(), None)).collect();
        let append =
            self.context.append(records, changes, OnComplete { reply: Reply::None, completes: false });
        for id in ids {
            self.wait_for(&id, append);
        }
    }
}
