//! The bounded queue of pending commands, from proposal until they are applied. Each gets exactly one result.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use ottla_quorum::{Gather, Handle, ProposeError};
use ottla_raft::Proposed;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::Error;

/// The result of a command.
pub(crate) type ProposalResult = Result<Bytes, Error>;

/// The target size of a batch of commands.
const BATCH_BYTES: usize = 1024 * 1024;
/// The maximum overhead of a log record.
const RECORD_BYTES: usize = 32;

/// The queue's limits.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QueueLimits {
    pub(crate) commands: usize,
    pub(crate) bytes: usize,
}

/// This member's commands that have no result yet.
#[derive(Debug)]
pub(crate) struct Proposals {
    limits: QueueLimits,
    queue: Mutex<Queue>,
}

#[derive(Debug, Default)]
struct Queue {
    /// Not in the log yet.
    waiting: VecDeque<Waiting>,
    /// In the log, not applied yet; in the order of the log.
    appended: VecDeque<Appended>,
    /// The total of both queues.
    used: Used,
    /// Whether the quorum has been asked to collect the waiting commands.
    is_called: bool,
    /// The reason why no more commands are accepted.
    closed: Option<Error>,
    counts: Counts,
}

/// Counters since the start.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Counts {
    pub(crate) waiting: usize,
    pub(crate) taken: u64,
    pub(crate) refused: u64,
    pub(crate) batches: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Used {
    commands: usize,
    bytes: usize,
}

#[derive(Debug)]
struct Waiting {
    command: Bytes,
    sender: oneshot::Sender<ProposalResult>,
}

#[derive(Debug)]
struct Appended {
    at: Proposed,
    bytes: usize,
    senders: Vec<oneshot::Sender<ProposalResult>>,
}

impl Proposals {
    pub(crate) fn new(limits: QueueLimits) -> Arc<Proposals> {
        Arc::new(Proposals { limits, queue: Mutex::default() })
    }

    /// Queues a command and asks the quorum to collect it, unless that is already pending.
    pub(crate) fn add(
        self: &Arc<Self>,
        quorum: &Handle,
        command: Bytes,
    ) -> oneshot::Receiver<ProposalResult> {
        let (sender, receiver) = oneshot::channel();
        let mut queue = self.queue.lock();
        let rejection = queue.closed.clone().or_else(|| {
            let full = queue.used.commands >= self.limits.commands
                || queue.used.bytes + command.len() > self.limits.bytes;
            full.then_some(Error::Busy)
        });
        if let Some(rejection) = rejection {
            queue.counts.refused += 1;
            drop(queue);
            // The receiver is still here.
            let _ = sender.send(Err(rejection));
            return receiver;
        }
        queue.counts.taken += 1;
        queue.used.commands += 1;
        queue.used.bytes += command.len();
        queue.waiting.push_back(Waiting { command, sender });
        let call = !std::mem::replace(&mut queue.is_called, true);
        drop(queue);
        if call {
            self.call(quorum);
        }
        receiver
    }

    fn call(self: &Arc<Self>, quorum: &Handle) {
        let batch = Batch { proposals: self.clone(), quorum: quorum.clone(), taken: Vec::new(), at: None };
        quorum.propose_gathered(batch);
    }

    /// Takes one batch of commands, and returns whether more are waiting.
    fn take(&self) -> (Vec<Waiting>, bool) {
        let mut queue = self.queue.lock();
        let (mut batch, mut size) = (Vec::new(), 0);
        while let Some(next) = queue.waiting.front() {
            size += next.command.len() + RECORD_BYTES;
            if size > BATCH_BYTES && !batch.is_empty() {
                break;
            }
            batch.extend(queue.waiting.pop_front());
        }
        queue.counts.batches += u64::from(!batch.is_empty());
        queue.is_called = !queue.waiting.is_empty();
        (batch, queue.is_called)
    }

    /// Returns the result channels of a batch that is being applied. Empty if another leader proposed it.
    pub(crate) fn applied(&self, base_offset: i64, epoch: i32) -> Vec<oneshot::Sender<ProposalResult>> {
        let mut queue = self.queue.lock();
        match queue
            .appended
            .pop_front_if(|first| (first.at.base_offset, first.at.epoch) == (base_offset, epoch))
        {
            Some(batch) => {
                queue.release(batch.senders.len(), batch.bytes);
                batch.senders
            }
            None => Vec::new(),
        }
    }

    /// Stops accepting commands and fails those not yet appended. Appended ones may still be applied.
    pub(crate) fn close(&self, why: Error) {
        let mut queue = self.queue.lock();
        let why = queue.closed.get_or_insert(why).clone();
        let refused = std::mem::take(&mut queue.waiting);
        queue.release(refused.len(), refused.iter().map(|waiting| waiting.command.len()).sum());
        drop(queue);
        fail_all(refused.into_iter().map(|waiting| waiting.sender), &why);
    }

    /// Fails the appended commands with [`Error::Unknown`], because the state machine has stopped.
    pub(crate) fn abandon(&self) {
        let lost = std::mem::take(&mut self.queue.lock().appended);
        fail_all(lost.into_iter().flat_map(|batch| batch.senders), &Error::Unknown);
    }

    /// Returns the reason if the queue is closed.
    pub(crate) fn closed(&self) -> Option<Error> {
        self.queue.lock().closed.clone()
    }

    pub(crate) fn counts(&self) -> Counts {
        let queue = self.queue.lock();
        Counts { waiting: queue.used.commands, ..queue.counts }
    }
}

impl Queue {
    fn release(&mut self, commands: usize, bytes: usize) {
        self.used.commands -= commands;
        self.used.bytes -= bytes;
    }
}

fn fail_all(senders: impl Iterator<Item = oneshot::Sender<ProposalResult>>, why: &Error) {
    for sender in senders {
        // The caller may have stopped waiting.
        let _ = sender.send(Err(why.clone()));
    }
}

/// One batch on its way into the log.
struct Batch {
    proposals: Arc<Proposals>,
    quorum: Handle,
    taken: Vec<(oneshot::Sender<ProposalResult>, usize)>,
    at: Option<Proposed>,
}

impl Gather for Batch {
    fn take(&mut self) -> Vec<Bytes> {
        let (batch, more) = self.proposals.take();
        if more {
            // Queue behind the quorum's other commands, so that Raft's messages do not wait for every batch.
            self.proposals.call(&self.quorum);
        }
        let mut commands = Vec::with_capacity(batch.len());
        for Waiting { command, sender } in batch {
            self.taken.push((sender, command.len()));
            commands.push(command);
        }
        commands
    }

    fn appended(&mut self, at: Proposed) {
        self.at = Some(at);
        let bytes = self.taken.iter().map(|(_, bytes)| bytes).sum();
        let senders = std::mem::take(&mut self.taken).into_iter().map(|(sender, _)| sender).collect();
        self.proposals.queue.lock().appended.push_back(Appended { at, bytes, senders });
    }

    fn settled(self: Box<Self>, outcome: Result<Proposed, ProposeError>) {
        let Err(error) = outcome else { return };
        let mut queue = self.proposals.queue.lock();
        let Some(at) = self.at else {
            // Never appended: this member is not the leader, or has stopped.
            let why = match error {
                ProposeError::Stopped(_) => queue.closed.clone().unwrap_or_else(stopped),
                _ => Error::NoLeader,
            };
            queue.release(self.taken.len(), self.taken.iter().map(|(_, bytes)| bytes).sum());
            drop(queue);
            return fail_all(self.taken.into_iter().map(|(sender, _)| sender), &why);
        };
        // A later leader may commit or truncate it.
        let Some(lost) = queue.appended.iter().position(|batch| batch.at == at) else { return };
        let Some(batch) = queue.appended.remove(lost) else { return };
        queue.release(batch.senders.len(), batch.bytes);
        drop(queue);
        fail_all(batch.senders.into_iter(), &Error::Unknown);
    }
}

/// Returns the error for a member that was stopped or dropped.
pub(crate) fn stopped() -> Error {
    Error::Stopped("it was shut down".to_owned())
}
