//! The partition commands of a restore or a mirror. They run in the write queue of the log directory.

use std::sync::Arc;

use bytes::Bytes;
use ottla_import::command::{Command, Report, Request, Verdict};
use ottla_protocol::ErrorCode;
use tokio::time::Instant;

use super::delayed_produce::DelayedProduce;
use super::{AppendRejection, Partition, PendingFlush};
use crate::storage::dir_io::QueuedBytes;

/// The memory of a waiting command besides its bytes: mostly its task.
const COMMAND_BYTES: usize = 1024;

/// A copy of one partition's command, counted against its log directory's share of memory.
pub(crate) struct QueuedImport {
    partition: Arc<Partition>,
    request: Request,
    _memory: QueuedBytes,
}

impl Partition {
    /// Decodes a command for [`QueuedImport::run`].
    ///
    /// # Errors
    /// The command is malformed or for another topic of this name, or too much is waiting for the directory already.
    pub(crate) fn queue_import(self: &Arc<Self>, bytes: &[u8]) -> Result<QueuedImport, AppendRejection> {
        let memory = self.reserve_queued(bytes.len() + COMMAND_BYTES)?;
        let request = Request::decode(Bytes::copy_from_slice(bytes))
            .map_err(|error| AppendRejection::Sequence(ErrorCode::InvalidRequest, error.to_string()))?;
        if request.topic_id != self.topic_id {
            return Err(AppendRejection::Code(ErrorCode::InconsistentTopicId));
        }
        Ok(QueuedImport { partition: self.clone(), request, _memory: memory })
    }

    /// Runs a command, and starts the flush that it needs. Waits for the disk.
    fn import(
        self: &Arc<Self>,
        request: &Request,
    ) -> Result<(Report, Option<PendingFlush>), AppendRejection> {
        let mut state = self.state.lock();
        if request.command.needs_leader() && self.is_deposed() {
            return Err(AppendRejection::Code(ErrorCode::NotLeaderOrFollower));
        }
        let (remote, bytes) = match &request.command {
            Command::Append { batches, .. } => (None, batches.iter().map(Bytes::len).sum()),
            _ => (self.known_remote_log(&state), 0),
        };
        if bytes > 0 && state.dir.is_full() {
            return Err(AppendRejection::Full(state.dir.disk_full_message()));
        }
        if matches!(request.command, Command::Truncate { .. })
            && remote.is_some()
            && self.brokers.tier().is_some_and(|tier| tier.remote_log(self).is_none())
        {
            let why = "this broker does not know yet which records are in tiered storage; try again";
            return Err(AppendRejection::Sequence(ErrorCode::NotLeaderOrFollower, why.to_owned()));
        }
        let done =
            self.call(&mut state, |replica, host| replica.import_unflushed(request, remote.as_deref(), host));
        let flush = done.as_ref().is_ok_and(|done| done.flush_due).then(|| self.flush_soon(&mut state));
        self.dispatch_effects(state);
        if !matches!(
            request.command,
            Command::Inspect | Command::Measure { .. } | Command::Scan { .. } | Command::Append { .. }
        ) {
            self.notify_tier();
        }
        let done = done?;
        if done.report.verdict == Verdict::Done {
            self.traffic.messages_in.add(done.records);
            self.traffic.bytes_in.add(bytes as u64);
        }
        Ok((done.report, flush))
    }
}

impl QueuedImport {
    pub(crate) fn is_append(&self) -> bool {
        matches!(self.request.command, Command::Append { .. })
    }

    /// Runs the command, and waits for its flush. An append also waits for the high watermark, until `deadline`. The command
    /// fails without a change if a stuck disk keeps it from starting until `disk_deadline`.
    pub(crate) async fn run(
        self,
        disk_deadline: Instant,
        deadline: Instant,
    ) -> Result<Report, AppendRejection> {
        let (partition, is_append, needs_leader) =
            (self.partition.clone(), self.is_append(), self.request.command.needs_leader());
        let start = |queued: Arc<QueuedImport>| {
            partition.in_turn(disk_deadline, needs_leader, move || queued.partition.import(&queued.request))
        };
        let queued = Arc::new(self);
        // An append releases its memory as soon as it is written.
        let again = (!is_append).then(|| queued.clone());
        let (mut report, flush) = start(queued).await?;
        let is_flushing = flush.is_some();
        let replicated = (is_append && report.verdict == Verdict::Done)
            .then_some((report.leader_epoch, report.end_offset));
        let delayed = DelayedProduce::of_import(partition.clone(), flush, replicated);
        delayed.wait(deadline).await.map_err(AppendRejection::Code)?;
        if replicated.is_some() {
            report.high_watermark = report.end_offset;
        } else if let Some(queued) = again.filter(|_| is_flushing) {
            // The flush may have settled it.
            (report, _) = start(queued).await?;
        }
        Ok(report)
    }
}
