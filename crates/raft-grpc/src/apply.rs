//! The state machine's thread: applies committed commands, responds to proposers, and writes and restores
//! snapshots.

use std::io::{self, Read, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, OnceLock};
use std::thread::{Builder, JoinHandle};

use bytes::{Buf, Bytes, BytesMut};
use ottla_base::clock::now_ms;
use ottla_quorum::snapshots::SnapshotError;
use ottla_quorum::{
    BeginSnapshotError, Committed, Handle, Leadership, Listener, QuorumError, SnapshotHeader, SnapshotReader,
    SnapshotWriter,
};
use ottla_raft::SnapshotId;
use parking_lot::RwLock;
use tokio::sync::watch;

use crate::proposals::{Proposals, stopped};
use crate::{Error, StateMachine};

/// The most committed bytes that are read ahead of the state machine.
const READ_AHEAD_BYTES: usize = 8 * 1024 * 1024;
/// The size of the records into which a snapshot's bytes are split.
const PIECE_BYTES: usize = 64 * 1024;

/// An event from the quorum to the state machine.
pub(crate) enum Event {
    Restore(i64, SnapshotReader),
    Commit(Committed),
}

/// The state machine's position in the log.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Applied {
    /// Everything before this offset is applied.
    pub(crate) end: i64,
    /// Whether the state machine has stopped.
    pub(crate) is_over: bool,
}

/// The state shared by the quorum's thread and the state machine's thread.
#[derive(Debug)]
pub(crate) struct Progress {
    pub(crate) applied: watch::Sender<Applied>,
    pub(crate) leadership: watch::Sender<Leadership>,
    pub(crate) proposals: Arc<Proposals>,
    /// Set once the quorum is open.
    pub(crate) quorum: OnceLock<Handle>,
    /// Bytes that are committed and not applied.
    backlog: AtomicUsize,
    /// Whether the quorum has paused delivery because the backlog is full.
    is_full: AtomicBool,
    pub(crate) commands: AtomicU64,
    pub(crate) panics: AtomicU64,
    pub(crate) snapshots: AtomicU64,
}

impl Progress {
    pub(crate) fn new(proposals: Arc<Proposals>) -> Arc<Progress> {
        let no_leader = Leadership { leader: None, epoch: 0, active: false };
        Arc::new(Progress {
            applied: watch::Sender::new(Applied::default()),
            leadership: watch::Sender::new(no_leader),
            proposals,
            quorum: OnceLock::new(),
            backlog: AtomicUsize::new(0),
            is_full: AtomicBool::new(false),
            commands: AtomicU64::new(0),
            panics: AtomicU64::new(0),
            snapshots: AtomicU64::new(0),
        })
    }

    fn has_room(&self) -> bool {
        self.backlog.load(Ordering::SeqCst) < READ_AHEAD_BYTES
    }

    /// Stops accepting commands and wakes the callers that wait for a leader.
    pub(crate) fn end(&self, why: Error) {
        self.proposals.close(why);
        self.leadership.send_modify(|known| *known = Leadership { leader: None, active: false, ..*known });
    }

    /// Marks the state machine as stopped and wakes the callers that wait for it.
    pub(crate) fn finish(&self) {
        self.applied.send_modify(|applied| applied.is_over = true);
        self.proposals.abandon();
    }
}

/// The quorum's listener: queues committed batches for the state machine and applies backpressure.
pub(crate) struct QuorumListener {
    events: Sender<Event>,
    progress: Arc<Progress>,
}

impl Listener for QuorumListener {
    fn load_snapshot(
        &mut self,
        end: i64,
        _: i32,
        snapshot: &mut SnapshotReader,
    ) -> Result<(), SnapshotError> {
        // If the send fails, the state machine's thread has stopped and already reported why.
        let _ = self.events.send(Event::Restore(end, snapshot.clone()));
        Ok(())
    }

    fn has_room(&mut self) -> bool {
        if self.progress.has_room() {
            return true;
        }
        self.progress.is_full.store(true, Ordering::SeqCst);
        // Check again: the state machine may have caught up before it saw the flag.
        self.progress.has_room()
    }

    fn commit(&mut self, batch: Committed) {
        self.progress.backlog.fetch_add(batch.size, Ordering::SeqCst);
        let _ = self.events.send(Event::Commit(batch));
    }

    fn leadership(&mut self, leadership: Leadership) {
        self.progress.leadership.send_replace(leadership);
    }

    fn failed(&mut self, error: &QuorumError) {
        self.progress.end(Error::Stopped(error.to_string()));
    }
}

impl Drop for QuorumListener {
    fn drop(&mut self) {
        self.progress.end(stopped());
    }
}

/// Creates the two ends of the channel from the quorum to the state machine.
pub(crate) fn connect<M: StateMachine>(
    machine: Arc<RwLock<M>>,
    progress: Arc<Progress>,
    snapshot_after_bytes: usize,
) -> (QuorumListener, Applier<M>) {
    let (events, inbox) = channel();
    let feed = QuorumListener { events, progress: progress.clone() };
    (feed, Applier { machine, progress, inbox, since_snapshot: 0, snapshot_after_bytes })
}

/// A snapshot that waits for its header from the quorum. Nothing is applied in the meantime.
pub(crate) struct PendingSnapshot {
    id: SnapshotId,
    last_timestamp: i64,
    pub(crate) header: Receiver<Result<SnapshotHeader, BeginSnapshotError>>,
}

/// Applies the quorum's events in order.
pub(crate) struct Applier<M> {
    machine: Arc<RwLock<M>>,
    progress: Arc<Progress>,
    pub(crate) inbox: Receiver<Event>,
    since_snapshot: usize,
    snapshot_after_bytes: usize,
}

impl<M: StateMachine> Applier<M> {
    /// Starts the thread. It ends when the quorum does, after everything that was committed is applied.
    pub(crate) fn start(mut self) -> io::Result<JoinHandle<()>> {
        let run = move || {
            while let Ok(event) = self.inbox.recv() {
                match self.handle(event) {
                    Ok(None) => {}
                    // If no header arrives, the quorum has stopped.
                    Ok(Some(due)) => _ = due.header.recv().map(|header| self.make_snapshot(&due, header)),
                    Err(error) => {
                        self.progress.end(error);
                        if let Some(quorum) = self.progress.quorum.get() {
                            // The quorum may have stopped already.
                            let _ = quorum.shutdown(0);
                        }
                        break;
                    }
                }
            }
            self.progress.finish();
        };
        Builder::new().name("state-machine".to_owned()).spawn(run)
    }

    /// Applies a batch or restores a snapshot. Fails if the restore does, which leaves the state unknown.
    pub(crate) fn handle(&mut self, event: Event) -> Result<Option<PendingSnapshot>, Error> {
        match event {
            Event::Commit(batch) => Ok(self.apply(&batch)),
            Event::Restore(end, snapshot) => match self.restore(end, snapshot) {
                Ok(()) => Ok(None),
                Err(why) => {
                    tracing::error!(%why, "failed to restore the state machine from a snapshot; stopping this member");
                    Err(Error::Stopped(format!("failed to restore the state machine from a snapshot: {why}")))
                }
            },
        }
    }

    fn apply(&mut self, batch: &Committed) -> Option<PendingSnapshot> {
        let mut waiting = self.progress.proposals.applied(batch.base_offset, batch.epoch).into_iter();
        let mut results = Vec::with_capacity(waiting.len());
        if !batch.values.is_empty() {
            let mut machine = self.machine.write();
            for command in &batch.values {
                let result = catch_unwind(AssertUnwindSafe(|| machine.apply(command)));
                let result = result.map(Bytes::from).map_err(|panic| Error::Panicked(panic_message(&*panic)));
                self.progress.panics.fetch_add(u64::from(result.is_err()), Ordering::Relaxed);
                results.extend(waiting.next().map(|to| (to, result)));
            }
        }
        self.progress.commands.fetch_add(batch.values.len() as u64, Ordering::Relaxed);
        self.progress.applied.send_modify(|applied| applied.end = batch.last_offset + 1);
        for (to, result) in results {
            // The caller may have stopped waiting.
            let _ = to.send(result);
        }
        self.progress.backlog.fetch_sub(batch.size, Ordering::SeqCst);
        if self.progress.has_room()
            && self.progress.is_full.swap(false, Ordering::SeqCst)
            && let Some(quorum) = self.progress.quorum.get()
        {
            quorum.resume_delivery();
        }
        self.since_snapshot += batch.size;
        if self.since_snapshot < self.snapshot_after_bytes {
            return None;
        }
        // A snapshot needs the quorum to be open.
        let quorum = self.progress.quorum.get()?;
        self.since_snapshot = 0;
        let (sender, header) = channel();
        let id = SnapshotId { epoch: batch.epoch, end_offset: batch.last_offset + 1 };
        quorum.snapshot_header(id, move |header| _ = sender.send(header));
        Some(PendingSnapshot { id, last_timestamp: batch.timestamp, header })
    }

    /// Writes the pending snapshot with the header from the quorum.
    pub(crate) fn make_snapshot(
        &self,
        due: &PendingSnapshot,
        header: Result<SnapshotHeader, BeginSnapshotError>,
    ) {
        match header.map_err(|error| error.to_string()).and_then(|header| self.snapshot(due, header)) {
            Ok(()) => _ = self.progress.snapshots.fetch_add(1, Ordering::Relaxed),
            Err(why) => {
                tracing::warn!(%why, "failed to write a snapshot; keeping the log until the next attempt")
            }
        }
    }

    fn snapshot(&self, due: &PendingSnapshot, header: SnapshotHeader) -> Result<(), String> {
        let quorum = self.progress.quorum.get().ok_or("the quorum is not open yet")?;
        let now = now_ms();
        let file = quorum.write_snapshot(due.id, header, due.last_timestamp, now);
        let file = file.map_err(|error| error.to_string())?;
        let mut pieces = SnapshotSink { file, piece: BytesMut::with_capacity(PIECE_BYTES) };
        let machine = self.machine.read();
        match catch_unwind(AssertUnwindSafe(|| machine.snapshot(&mut pieces))) {
            Ok(written) => written.map_err(|error| error.to_string())?,
            Err(panic) => return Err(format!("the state machine panicked: {}", panic_message(&*panic))),
        }
        drop(machine);
        pieces.put().map_err(|error| error.to_string())?;
        quorum.finish_snapshot(pieces.file).map_err(|error| error.to_string())?;
        Ok(())
    }

    fn restore(&mut self, end: i64, file: SnapshotReader) -> Result<(), String> {
        let mut content = SnapshotSource { file, batch: Vec::new().into_iter(), piece: Bytes::new() };
        let mut machine = self.machine.write();
        match catch_unwind(AssertUnwindSafe(|| machine.restore(&mut content))) {
            Ok(restored) => restored.map_err(|error| error.to_string())?,
            Err(panic) => return Err(format!("the state machine panicked: {}", panic_message(&*panic))),
        }
        drop(machine);
        self.since_snapshot = 0;
        self.progress.applied.send_modify(|applied| applied.end = end);
        Ok(())
    }
}

fn panic_message(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("no message").to_owned()
}

/// A writer that splits the state machine's output into snapshot records.
struct SnapshotSink {
    file: SnapshotWriter,
    piece: BytesMut,
}

impl SnapshotSink {
    fn put(&mut self) -> io::Result<()> {
        if self.piece.is_empty() {
            return Ok(());
        }
        self.file.append(self.piece.split().freeze()).map_err(io::Error::other)
    }
}

impl Write for SnapshotSink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(PIECE_BYTES - self.piece.len());
        self.piece.extend_from_slice(&bytes[..taken]);
        if self.piece.len() == PIECE_BYTES {
            self.put()?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A reader that joins a snapshot's records into the original byte stream.
struct SnapshotSource {
    file: SnapshotReader,
    batch: std::vec::IntoIter<Bytes>,
    piece: Bytes,
}

impl Read for SnapshotSource {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.piece.is_empty() {
            if let Some(next) = self.batch.next() {
                self.piece = next;
            } else {
                let Some(batch) = self.file.next_batch().map_err(io::Error::other)? else { return Ok(0) };
                self.batch = batch.values.into_iter();
            }
        }
        let taken = into.len().min(self.piece.len());
        self.piece.copy_to_slice(&mut into[..taken]);
        Ok(taken)
    }
}
