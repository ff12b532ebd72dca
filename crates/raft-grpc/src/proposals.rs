//! Commands that wait: first for the quorum, then in the log until they are applied. Bounded, and each is answered once.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use ottla_quorum::{Gather, Handle, ProposeError};
use ottla_raft::Proposed;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::Error;

/// What a command became.
pub(crate) type ProposalResult = Result<Bytes, Error>;

/// Commands are put together into batches of about this size.
const BATCH_BYTES: usize = 1024 * 1024;
/// What a record of the log adds to its command at most.
const RECORD_BYTES: usize = 32;

/// How much may wait.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Room {
    pub(crate) commands: usize,
    pub(crate) bytes: usize,
}

/// All commands of this member that are not answered yet.
#[derive(Debug)]
pub(crate) struct Proposals {
    room: Room,
    queue: Mutex<Queue>,
}

#[derive(Debug, Default)]
struct Queue {
    /// Not in the log yet.
    waiting: VecDeque<Waiting>,
    /// In the log, not applied yet; in the order of the log.
    appended: VecDeque<Appended>,
    /// Both.
    used: Used,
    /// The quorum will come for those that wait.
    is_called: bool,
    /// Why nothing is taken any more.
    closed: Option<Error>,
    counts: Counts,
}

/// What was counted since the start.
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
    answer: oneshot::Sender<ProposalResult>,
}

#[derive(Debug)]
struct Appended {
    at: Proposed,
    bytes: usize,
    answers: Vec<oneshot::Sender<ProposalResult>>,
}

impl Proposals {
    pub(crate) fn new(room: Room) -> Arc<Proposals> {
        Arc::new(Proposals { room, queue: Mutex::default() })
    }

    /// Puts a command into the queue, and calls the quorum if it is not on its way already.
    pub(crate) fn add(
        self: &Arc<Self>,
        quorum: &Handle,
        command: Bytes,
    ) -> oneshot::Receiver<ProposalResult> {
        let (answer, answered) = oneshot::channel();
        let mut queue = self.queue.lock();
        let refusal = queue.closed.clone().or_else(|| {
            let full = queue.used.commands >= self.room.commands
                || queue.used.bytes + command.len() > self.room.bytes;
            full.then_some(Error::Busy)
        });
        if let Some(refusal) = refusal {
            queue.counts.refused += 1;
            drop(queue);
            // The receiver is still here.
            let _ = answer.send(Err(refusal));
            return answered;
        }
        queue.counts.taken += 1;
        queue.used.commands += 1;
        queue.used.bytes += command.len();
        queue.waiting.push_back(Waiting { command, answer });
        let call = !std::mem::replace(&mut queue.is_called, true);
        drop(queue);
        if call {
            self.call(quorum);
        }
        answered
    }

    fn call(self: &Arc<Self>, quorum: &Handle) {
        let batch = Batch { proposals: self.clone(), quorum: quorum.clone(), taken: Vec::new(), at: None };
        quorum.propose_gathered(batch);
    }

    /// As many as make a batch, and whether there are more.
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

    /// Those who wait for the commands of this batch, as it is applied; nobody if it is another leader's.
    pub(crate) fn applied(&self, base_offset: i64, epoch: i32) -> Vec<oneshot::Sender<ProposalResult>> {
        let mut queue = self.queue.lock();
        match queue
            .appended
            .pop_front_if(|first| (first.at.base_offset, first.at.epoch) == (base_offset, epoch))
        {
            Some(batch) => {
                queue.release(batch.answers.len(), batch.bytes);
                batch.answers
            }
            None => Vec::new(),
        }
    }

    /// Takes nothing more, and refuses what is not in the log. What is there may yet be applied.
    pub(crate) fn close(&self, why: Error) {
        let mut queue = self.queue.lock();
        let why = queue.closed.get_or_insert(why).clone();
        let refused = std::mem::take(&mut queue.waiting);
        queue.release(refused.len(), refused.iter().map(|waiting| waiting.command.len()).sum());
        drop(queue);
        refuse(refused.into_iter().map(|waiting| waiting.answer), &why);
    }

    /// Nothing is applied any more: whoever still waits learns that it is not known what became of it.
    pub(crate) fn abandon(&self) {
        let lost = std::mem::take(&mut self.queue.lock().appended);
        refuse(lost.into_iter().flat_map(|batch| batch.answers), &Error::Unknown);
    }

    /// Why it is closed.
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

fn refuse(answers: impl Iterator<Item = oneshot::Sender<ProposalResult>>, why: &Error) {
    for answer in answers {
        // Who asked may have stopped waiting.
        let _ = answer.send(Err(why.clone()));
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
            // Behind whatever else the quorum has been sent meanwhile: Raft's own messages do not wait for all of them.
            self.proposals.call(&self.quorum);
        }
        let mut commands = Vec::with_capacity(batch.len());
        for Waiting { command, answer } in batch {
            self.taken.push((answer, command.len()));
            commands.push(command);
        }
        commands
    }

    fn appended(&mut self, at: Proposed) {
        self.at = Some(at);
        let bytes = self.taken.iter().map(|(_, bytes)| bytes).sum();
        let answers = std::mem::take(&mut self.taken).into_iter().map(|(answer, _)| answer).collect();
        self.proposals.queue.lock().appended.push_back(Appended { at, bytes, answers });
    }

    fn settled(self: Box<Self>, outcome: Result<Proposed, ProposeError>) {
        let Err(error) = outcome else { return };
        let mut queue = self.proposals.queue.lock();
        let Some(at) = self.at else {
            // Never appended: somebody else leads, or nobody works here any more.
            let why = match error {
                ProposeError::Stopped(_) => queue.closed.clone().unwrap_or_else(stopped),
                _ => Error::NoLeader,
            };
            queue.release(self.taken.len(), self.taken.iter().map(|(_, bytes)| bytes).sum());
            drop(queue);
            return refuse(self.taken.into_iter().map(|(answer, _)| answer), &why);
        };
        // Another leader may have it committed, or cut it off.
        let Some(lost) = queue.appended.iter().position(|batch| batch.at == at) else { return };
        let Some(batch) = queue.appended.remove(lost) else { return };
        queue.release(batch.answers.len(), batch.bytes);
        drop(queue);
        refuse(batch.answers.into_iter(), &Error::Unknown);
    }
}

/// It was asked to, or let go of.
pub(crate) fn stopped() -> Error {
    Error::Stopped("it was asked to".to_owned())
}
