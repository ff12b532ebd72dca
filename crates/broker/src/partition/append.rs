//! Appending to a partition that this node leads, and making durable what was appended.

use std::ops::Deref;
use std::sync::Arc;

use ottla_log::{FlushWork, Flushed, LogDir, VerificationGuard};
use ottla_protocol::ErrorCode;
use ottla_records::BatchHeader;
use parking_lot::MutexGuard;
use tokio::sync::oneshot;

use super::{AppendRefusal, Partition, State, Tools, TransactionCheck};

/// What an append has done.
pub(crate) struct Appended {
    done: ottla_replica::Appended,
    /// What the answer has to wait for, when the topic asks for a flush before it.
    pub(crate) durable: Option<Durable>,
}

impl Deref for Appended {
    type Target = ottla_replica::Appended;

    fn deref(&self) -> &Self::Target {
        &self.done
    }
}

/// A flush that an answer waits for.
pub(crate) struct Durable(oneshot::Receiver<bool>);

impl Durable {
    /// Whether the flush succeeded.
    pub(crate) async fn flushed(self) -> bool {
        self.0.await.unwrap_or(false)
    }
}

impl Partition {
    /// Appends what a client's produce request carries for this partition. `check` sees the batch's header first.
    pub(crate) fn append_produced(
        self: &Arc<Self>,
        records: &[u8],
        acks: i16,
        now_ms: i64,
        tools: &mut Tools,
        guard: Option<VerificationGuard>,
        check: impl FnOnce(&BatchHeader) -> Result<(), AppendRefusal>,
    ) -> Result<Appended, AppendRefusal> {
        let rules = {
            let state = self.state.lock();
            let rules = state.replica.admit(acks == -1).map_err(AppendRefusal::Code)?;
            if state.dir.is_full() {
                return Err(AppendRefusal::Full(state.dir.no_room()));
            }
            rules
        };
        // What cannot be parsed is refused below, with its reason.
        if let Ok(header) = BatchHeader::parse(records) {
            check(&header)?;
        }
        // Checked outside of the lock: other producers append meanwhile.
        rules.accept(records, now_ms, tools, |accepted| {
            let mut state = self.state.lock();
            let appended =
                self.call(&mut state, |replica, around| replica.append(accepted, now_ms, guard, around));
            match appended {
                Ok(done) => Ok(self.appended(state, done)),
                Err(AppendRefusal::Full(_)) => Err(AppendRefusal::Full(state.dir.no_room())),
                Err(refusal) => Err(refusal),
            }
        })
    }

    /// Begins to verify a producer's transaction (KIP-890): the guard goes with the append once the transaction coordinator
    /// has confirmed the transaction. `None` if the transaction is open here already.
    pub(crate) fn begin_verification(
        &self,
        producer: (i64, i16),
        sequence: i32,
        supports_epoch_bump: bool,
    ) -> Result<Option<VerificationGuard>, ErrorCode> {
        let mut state = self.state.lock();
        self.call(&mut state, |replica, around| {
            replica.begin_verification(producer, sequence, supports_epoch_bump, around)
        })
    }

    /// Appends a batch of this node's own making (coordinator records, markers): in this epoch only, or whenever this node
    /// leads.
    pub(crate) fn append_own(
        self: &Arc<Self>,
        batch: &[u8],
        leader_epoch: Option<i32>,
        now_ms: i64,
        check: TransactionCheck,
    ) -> Result<Appended, ErrorCode> {
        let mut state = self.state.lock();
        let done = self.call(&mut state, |replica, around| {
            replica.append_own(batch, leader_epoch, now_ms, check, around)
        })?;
        Ok(self.appended(state, done))
    }

    /// Has flushed what is to be, and lets everybody know.
    fn appended(
        self: &Arc<Self>,
        mut state: MutexGuard<'_, State>,
        done: ottla_replica::Appended,
    ) -> Appended {
        let durable = done.flush_due.then(|| self.flush_soon(&mut state));
        self.settle(state);
        Appended { done, durable }
    }

    /// Runs the flush of rolled segments in the background. Must be called without the partition's lock.
    pub(super) fn flush_segments(self: &Arc<Self>, work: FlushWork, dir: &LogDir) {
        let partition = self.clone();
        dir.flusher().submit(work, move |flushed| {
            partition.act(|replica, around| replica.segments_flushed(flushed.as_ref(), around));
        });
    }

    pub(super) fn note_flushed(self: &Arc<Self>, flushed: &Flushed) {
        self.act(|replica, around| replica.flushed(flushed, around));
    }

    /// Hands the log's unflushed files to the directory's flusher; one round of fsyncs serves many partitions.
    pub(super) fn flush_soon(self: &Arc<Self>, state: &mut State) -> Durable {
        let (done, durable) = oneshot::channel();
        let work = match state.replica.log_mut().map_or(Ok(None), |log| log.flush_work()) {
            Ok(Some(work)) => work,
            Ok(None) => {
                let _ = done.send(true);
                return Durable(durable);
            }
            Err(error) => {
                tracing::error!("cannot flush {self:?}: {error}");
                let _ = done.send(false);
                return Durable(durable);
            }
        };
        let partition = self.clone();
        state.dir.log().flusher().submit(work, move |flushed| {
            let succeeded = flushed.is_ok();
            match flushed {
                Ok(flushed) => partition.note_flushed(&flushed),
                Err(error) => tracing::error!("cannot flush {partition:?}: {error}"),
            }
            let _ = done.send(succeeded);
        });
        Durable(durable)
    }
}
