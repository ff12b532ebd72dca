//! Appends to a leader replica.

use std::cell::RefCell;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::event_loop;
use ottla_log::VerificationGuard;
use ottla_protocol::ErrorCode;
use ottla_records::BatchHeader;
use parking_lot::MutexGuard;

use super::{AppendRejection, CompressionBuffers, Partition, PendingFlush, State, TransactionCheck, Wait};
use crate::storage::nonblocking::RequestError;

/// The interval at which a coordinator's append that waits for a slow disk checks whether it has stalled.
const STALL_CHECK: Duration = Duration::from_millis(20);

/// Runs `work` with the calling thread's compression buffers.
pub(crate) fn with_compression_buffers<T>(work: impl FnOnce(&mut CompressionBuffers) -> T) -> T {
    thread_local! {
        static BUFFERS: RefCell<CompressionBuffers> = RefCell::default();
    }
    BUFFERS.with_borrow_mut(work)
}

/// The result of a leader append.
pub(crate) struct Appended {
    done: ottla_replica::Appended,
    /// The flush that the response must wait for, if the topic's flush policy requires one.
    pub(crate) pending_flush: Option<PendingFlush>,
}

impl Deref for Appended {
    type Target = ottla_replica::Appended;

    fn deref(&self) -> &Self::Target {
        &self.done
    }
}

impl State {
    /// Returns whether appending this batch only writes to the active segment, without a roll or a read.
    fn appends_in_place(&self, batch: &[u8]) -> bool {
        // A malformed batch is rejected without any I/O, and so is one for a replica that does not lead.
        match (BatchHeader::parse(batch), self.replica.log().filter(|_| self.replica.leader().is_some())) {
            (Ok(header), Some(log)) => log.appends_in_place(batch.len(), header.max_timestamp),
            _ => true,
        }
    }
}

impl Partition {
    /// Validates and appends the records of a Produce request, if that is unlikely to wait for the disk. Otherwise returns
    /// `None`, and the caller must [queue](Partition::queue_append) them.
    pub(crate) fn try_append_produced(
        self: &Arc<Self>,
        records: &[u8],
        acks: i16,
        now_ms: i64,
        compression_buffers: &mut CompressionBuffers,
        guard: Option<VerificationGuard>,
    ) -> Result<Option<Appended>, AppendRejection> {
        if self.io.load().activity.is_slow() && !self.is_deposed() {
            return Ok(None);
        }
        let lock = || self.state.try_lock().filter(|state| state.appends_in_place(records));
        self.append_with(lock, records, acks, now_ms, compression_buffers, guard)
    }

    /// Validates and appends the records of a Produce request. May wait for the disk.
    pub(crate) fn append_produced(
        self: &Arc<Self>,
        records: &[u8],
        acks: i16,
        now_ms: i64,
        compression_buffers: &mut CompressionBuffers,
        guard: Option<VerificationGuard>,
    ) -> Result<Appended, AppendRejection> {
        let appended =
            self.append_with(|| Some(self.state.lock()), records, acks, now_ms, compression_buffers, guard)?;
        Ok(appended.expect("PARTITION-1 an append that waits for the lock gets it"))
    }

    /// Returns `None`, having appended nothing, if `lock` does.
    pub(super) fn append_with<'a>(
        self: &'a Arc<Self>,
        lock: impl Fn() -> Option<MutexGuard<'a, State>>,
        records: &[u8],
        acks: i16,
        now_ms: i64,
        compression_buffers: &mut CompressionBuffers,
        guard: Option<VerificationGuard>,
    ) -> Result<Option<Appended>, AppendRejection> {
        let check_leader = || match self.is_deposed() {
            true => Err(AppendRejection::Code(ErrorCode::NotLeaderOrFollower)),
            false => Ok(()),
        };
        check_leader()?;
        let rules = {
            let Some(mut state) = lock() else { return Ok(None) };
            let rules = state.replica.admit(acks == -1).map_err(AppendRejection::Code)?;
            if state.dir.is_full() && !crate::metadata::topic_names::is_needed_to_free_space(&self.topic) {
                return Err(AppendRejection::Full(state.dir.disk_full_message()));
            }
            if acks == 0 {
                self.pin();
            }
            // Each retry of an append that times out would add a duplicate.
            if acks == 1 && self.has_lease_timeout.load(Ordering::Relaxed) {
                let admitted = self.call(&mut state, |replica, host| replica.admit_unreplicated(host));
                admitted.inspect_err(|_| self.note_wait(Wait::Lease))?;
                self.has_lease_timeout.store(false, Ordering::Relaxed);
            }
            rules
        };
        // Validate outside the lock, so that other producers can append concurrently.
        rules.accept(records, now_ms, compression_buffers, |accepted| {
            let Some(mut state) = lock() else { return Ok(None) };
            let appended =
                self.call(&mut state, |replica, host| replica.append(accepted, now_ms, guard, host));
            match appended {
                Ok(done) => {
                    // The write may have stalled until another broker became the leader. Its records will be truncated
                    // then, so they must not be acknowledged, even with acks=1. The lock keeps the role from changing.
                    let is_leader = check_leader();
                    let appended = self.appended(state, done);
                    is_leader.map(|()| Some(appended))
                }
                Err(AppendRejection::Full(_)) => Err(AppendRejection::Full(state.dir.disk_full_message())),
                // A successor may have what the producer state lacks, and the lease may be renewed already.
                Err(rejection) => check_leader().and(Err(rejection)),
            }
        })
    }

    /// Returns whether the producer's sequence has passed this batch, so that an append would not write it. Returns `None` if
    /// the lock is busy.
    pub(crate) fn is_retry(&self, batch: &BatchHeader) -> Option<bool> {
        let state = self.state.try_lock()?;
        Some(state.replica.log().and_then(|log| log.producer(batch.producer_id)).is_some_and(|known| {
            // After the largest sequence, 0 is the next one.
            known.epoch == batch.producer_epoch
                && (batch.base_sequence..i32::MAX).contains(&known.last_sequence())
        }))
    }

    /// Starts transaction verification for a producer (KIP-890). Pass the guard to the append once the
    /// transaction coordinator has confirmed the transaction. Returns `None` if the transaction is already
    /// open in this partition.
    pub(crate) fn begin_verification(
        &self,
        producer: (i64, i16),
        sequence: i32,
        supports_epoch_bump: bool,
    ) -> Result<Option<VerificationGuard>, RequestError> {
        let mut state = self.lock_for_request()?;
        Ok(self.call(&mut state, |replica, host| {
            replica.begin_verification(producer, sequence, supports_epoch_bump, host)
        })?)
    }

    /// Appends a batch that the broker built itself: coordinator records or a transaction marker. With
    /// `leader_epoch`, fails unless this node leads in exactly that epoch.
    pub(crate) fn append_own(
        self: &Arc<Self>,
        batch: &[u8],
        leader_epoch: Option<i32>,
        now_ms: i64,
        check: TransactionCheck,
    ) -> Result<Appended, ErrorCode> {
        // The coordinators treat this error like a change of leader, which a stall leads to.
        let mut state = self.lock_for_own_append(batch).ok_or(ErrorCode::NotLeaderOrFollower)?;
        let done = self
            .call(&mut state, |replica, host| replica.append_own(batch, leader_epoch, now_ms, check, host))?;
        Ok(self.appended(state, done))
    }

    /// Takes the lock for an append that cannot be queued, because its caller holds a coordinator's lock. If the append may
    /// wait for the disk, the event loop is handed over first. Returns `None` if the directory has stalled, or is slow while
    /// no thread is left for a handover.
    fn lock_for_own_append(&self, batch: &[u8]) -> Option<MutexGuard<'_, State>> {
        if !event_loop::is_loop_thread() {
            return Some(self.state.lock());
        }
        let io = self.io.load();
        if !io.activity.is_slow()
            && let Some(state) = self.state.try_lock().filter(|state| state.appends_in_place(batch))
        {
            return Some(state);
        }
        let is_handed_over = event_loop::hand_over();
        while !self.is_deposed() && !io.activity.is_stalled() {
            if !is_handed_over && (io.activity.is_slow() || self.state.is_stuck()) {
                break;
            } else if io.activity.is_hanging() {
                std::thread::sleep(STALL_CHECK);
            } else if let Some(state) = self.state.try_lock_for(STALL_CHECK) {
                return Some(state);
            }
        }
        None
    }

    /// Starts a flush if one is due, then releases the lock and dispatches the append's effects.
    fn appended(
        self: &Arc<Self>,
        mut state: MutexGuard<'_, State>,
        done: ottla_replica::Appended,
    ) -> Appended {
        let pending_flush = done.flush_due.then(|| self.flush_soon(&mut state));
        self.dispatch_effects(state);
        Appended { done, pending_flush }
    }
}
