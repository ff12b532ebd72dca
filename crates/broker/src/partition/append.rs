//! Appends to a leader replica, and flushes its log.

use std::ops::Deref;
use std::sync::Arc;

use ottla_log::{FlushWork, Flushed, LogDir, VerificationGuard};
use ottla_protocol::ErrorCode;
use ottla_records::BatchHeader;
use parking_lot::MutexGuard;
use tokio::sync::oneshot;

use super::{AppendRejection, CompressionBuffers, Partition, State, TransactionCheck};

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

/// A pending flush.
pub(crate) struct PendingFlush(oneshot::Receiver<bool>);

impl PendingFlush {
    /// Waits for the flush and returns whether it succeeded.
    pub(crate) async fn flushed(self) -> bool {
        self.0.await.unwrap_or(false)
    }
}

impl Partition {
    /// Validates and appends the records of a Produce request. `check` may reject the batch by its header
    /// first.
    pub(crate) fn append_produced(
        self: &Arc<Self>,
        records: &[u8],
        acks: i16,
        now_ms: i64,
        compression_buffers: &mut CompressionBuffers,
        guard: Option<VerificationGuard>,
        check: impl FnOnce(&BatchHeader) -> Result<(), AppendRejection>,
    ) -> Result<Appended, AppendRejection> {
        let rules = {
            let state = self.state.lock();
            let rules = state.replica.admit(acks == -1).map_err(AppendRejection::Code)?;
            if state.dir.is_full() {
                return Err(AppendRejection::Full(state.dir.disk_full_message()));
            }
            rules
        };
        // A malformed header is rejected below, with the reason.
        if let Ok(header) = BatchHeader::parse(records) {
            check(&header)?;
        }
        // Validate outside the lock, so that other producers can append concurrently.
        rules.accept(records, now_ms, compression_buffers, |accepted| {
            let mut state = self.state.lock();
            let appended =
                self.call(&mut state, |replica, host| replica.append(accepted, now_ms, guard, host));
            match appended {
                Ok(done) => Ok(self.appended(state, done)),
                Err(AppendRejection::Full(_)) => Err(AppendRejection::Full(state.dir.disk_full_message())),
                Err(rejection) => Err(rejection),
            }
        })
    }

    /// Starts transaction verification for a producer (KIP-890). Pass the guard to the append once the
    /// transaction coordinator has confirmed the transaction. Returns `None` if the transaction is already
    /// open in this partition.
    pub(crate) fn begin_verification(
        &self,
        producer: (i64, i16),
        sequence: i32,
        supports_epoch_bump: bool,
    ) -> Result<Option<VerificationGuard>, ErrorCode> {
        let mut state = self.state.lock();
        self.call(&mut state, |replica, host| {
            replica.begin_verification(producer, sequence, supports_epoch_bump, host)
        })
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
        let mut state = self.state.lock();
        let done = self
            .call(&mut state, |replica, host| replica.append_own(batch, leader_epoch, now_ms, check, host))?;
        Ok(self.appended(state, done))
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

    /// Runs the flush of rolled segments in the background. Must be called without the partition's lock.
    pub(super) fn flush_segments(self: &Arc<Self>, work: FlushWork, dir: &LogDir) {
        let partition = self.clone();
        dir.flusher().submit(work, move |flushed| {
            partition.with_replica(|replica, host| replica.segments_flushed(flushed.as_ref(), host));
        });
    }

    pub(super) fn on_flushed(self: &Arc<Self>, flushed: &Flushed) {
        self.with_replica(|replica, host| replica.flushed(flushed, host));
    }

    /// Submits the log's unflushed files to the directory's flusher, which batches the fsyncs of many
    /// partitions.
    pub(super) fn flush_soon(self: &Arc<Self>, state: &mut State) -> PendingFlush {
        let (done, pending_flush) = oneshot::channel();
        let work = match state.replica.log_mut().map_or(Ok(None), |log| log.flush_work()) {
            Ok(Some(work)) => work,
            Ok(None) => {
                let _ = done.send(true);
                return PendingFlush(pending_flush);
            }
            Err(error) => {
                tracing::error!("cannot flush {self:?}: {error}");
                let _ = done.send(false);
                return PendingFlush(pending_flush);
            }
        };
        let partition = self.clone();
        state.dir.log().flusher().submit(work, move |flushed| {
            let succeeded = flushed.is_ok();
            match flushed {
                Ok(flushed) => partition.on_flushed(&flushed),
                Err(error) => tracing::error!("cannot flush {partition:?}: {error}"),
            }
            let _ = done.send(succeeded);
        });
        PendingFlush(pending_flush)
    }
}
