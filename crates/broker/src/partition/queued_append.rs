//! Appends that may wait for the disk. They run in the write queue of the log directory instead of a network thread.

use std::sync::Arc;
use std::time::Duration;

use ottla_log::VerificationGuard;
use ottla_protocol::ErrorCode;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use super::append::with_compression_buffers;
use super::{AppendCondition, AppendRejection, Appended, Partition};
use crate::lifecycle::clock::wall_ms;
use crate::storage::dir_io::QueuedBytes;

/// The interval at which a waiting append checks its disk and its partition's leader.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// A copy of one partition's records of a Produce request, counted against its log directory's share of memory.
pub(crate) struct QueuedAppend {
    partition: Arc<Partition>,
    records: Vec<u8>,
    acks: i16,
    guard: Option<VerificationGuard>,
    condition: Option<AppendCondition>,
    _memory: QueuedBytes,
}

/// An append's place in its partition's write queue. Dropping it gives the next append its turn.
struct Place<'a> {
    partition: &'a Partition,
    ticket: u64,
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.partition.write_queue.lock().remove(self.ticket).inspect(|next| next.notify_one());
    }
}

impl Partition {
    /// Copies records for [`QueuedAppend::run`].
    ///
    /// # Errors
    /// Fails if too many records are waiting for the directory already. The producer then retries.
    pub(crate) fn queue_append(
        self: &Arc<Self>,
        records: &[u8],
        acks: i16,
        guard: Option<VerificationGuard>,
    ) -> Result<QueuedAppend, AppendRejection> {
        let memory = self.reserve_queued(records.len())?;
        Ok(QueuedAppend {
            partition: self.clone(),
            records: records.to_vec(),
            acks,
            guard,
            condition: None,
            _memory: memory,
        })
    }

    pub(super) fn reserve_queued(&self, bytes: usize) -> Result<QueuedBytes, AppendRejection> {
        let full = || {
            AppendRejection::Full(
                "the write queue of the log directory is full: its disk is slow or stalled".into(),
            )
        };
        self.io.load().reserve(bytes).ok_or_else(full)
    }

    /// Runs `job` in the write queue of the log directory, as [`QueuedAppend::run`] describes.
    pub(super) async fn in_turn<R: Send + 'static>(
        &self,
        deadline: Instant,
        needs_leader: bool,
        job: impl FnOnce() -> Result<R, AppendRejection> + Send + 'static,
    ) -> Result<R, AppendRejection> {
        let turn = Arc::new(Notify::new());
        let place = Place { partition: self, ticket: self.write_queue.lock().push(turn.clone()) };
        loop {
            let is_stuck = self.io.load().activity.is_hanging() || self.state.is_stuck();
            let (is_leader, is_overdue) = (!needs_leader || self.is_leader(), Instant::now() >= deadline);
            let polled = self.write_queue.lock().poll(place.ticket, is_stuck, is_leader, is_overdue);
            match polled {
                Some(result) => break result.map_err(AppendRejection::Code)?,
                None => _ = timeout(CHECK_INTERVAL, turn.notified()).await,
            }
        }
        let mut done = self.io.load().writes.call(job);
        loop {
            tokio::select! {
                biased;
                // The receiver fails only when the node stops.
                result = &mut done => return result.unwrap_or(Err(AppendRejection::Code(ErrorCode::NotLeaderOrFollower))),
                // A deposed leader's records are truncated later, so the producer need not wait for this write.
                () = sleep(CHECK_INTERVAL) => if needs_leader && self.is_deposed() {
                    return Err(AppendRejection::Code(ErrorCode::NotLeaderOrFollower));
                },
            }
        }
    }
}

impl QueuedAppend {
    /// Applies the condition that the batch's header has.
    pub(crate) fn only_if(mut self, condition: AppendCondition) -> QueuedAppend {
        AppendCondition::erase(&mut self.records);
        self.condition = Some(condition);
        self
    }

    pub(crate) fn records(&self) -> &[u8] {
        &self.records
    }

    /// Waits for the partition's earlier appends and for a stuck disk, and then appends. Until then it holds no thread, and
    /// fails without having written anything if the leader changes or `deadline` passes.
    pub(crate) async fn run(self, deadline: Instant) -> Result<Appended, AppendRejection> {
        let partition = self.partition.clone();
        partition.in_turn(deadline, true, move || self.append()).await
    }

    fn append(self) -> Result<Appended, AppendRejection> {
        if let Some(condition) = self.condition {
            return self.partition.append_if(condition, &self.records, self.acks);
        }
        with_compression_buffers(|buffers| {
            self.partition.append_produced(&self.records, self.acks, wall_ms(), buffers, self.guard)
        })
    }
}
