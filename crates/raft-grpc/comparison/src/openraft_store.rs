//! The log storage and state machine that openraft requires.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io::Cursor;
use std::ops::RangeBounds;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};

use openraft::storage::{LogFlushed, LogState, RaftLogStorage, RaftStateMachine};
use openraft::{
    BasicNode, Entry, EntryPayload, LogId, OptionalSend, RaftLogReader, RaftSnapshotBuilder, Snapshot,
    SnapshotMeta, StorageError, StoredMembership, Vote,
};
use serde::Serialize;

use crate::wal::Wal;

openraft::declare_raft_types!(pub Types: D = String, R = (),);

type Stored<T = ()> = Result<T, StorageError<u64>>;

/// An in-memory copy of the log for reads. It survives restarts of the member.
#[derive(Clone)]
pub struct Log {
    wal: Wal,
    known: Arc<Mutex<Known>>,
}

#[derive(Default)]
struct Known {
    vote: Option<Vote<u64>>,
    entries: BTreeMap<u64, Entry<Types>>,
    purged: Option<LogId<u64>>,
}

impl Log {
    pub fn open(directory: &Path) -> std::io::Result<Log> {
        Ok(Log { wal: Wal::open(directory)?, known: Arc::default() })
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().expect("the lock is not poisoned")
    }
}

pub fn encode(value: &impl Serialize) -> Vec<u8> {
    postcard::to_stdvec(value).expect("plain data")
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Stored<Vec<Entry<Types>>> {
        Ok(self.known().entries.range(range).map(|(_, entry)| entry.clone()).collect())
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Log;

    async fn get_log_state(&mut self) -> Stored<LogState<Types>> {
        let known = self.known();
        let last = known.entries.values().next_back().map(|entry| entry.log_id);
        Ok(LogState { last_purged_log_id: known.purged, last_log_id: last.or(known.purged) })
    }

    async fn get_log_reader(&mut self) -> Log {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote<u64>) -> Stored {
        self.wal.append_and_wait(encode(vote)).await;
        self.known().vote = Some(*vote);
        Ok(())
    }

    async fn read_vote(&mut self) -> Stored<Option<Vote<u64>>> {
        Ok(self.known().vote)
    }

    async fn append<I>(&mut self, entries: I, flushed: LogFlushed<Types>) -> Stored
    where
        I: IntoIterator<Item = Entry<Types>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut bytes = Vec::new();
        for entry in entries {
            bytes.extend(encode(&entry));
            self.known().entries.insert(entry.log_id.index, entry);
        }
        self.wal.append(bytes, move || flushed.log_io_completed(Ok(())));
        Ok(())
    }

    async fn truncate(&mut self, from: LogId<u64>) -> Stored {
        self.wal.append_and_wait(encode(&from)).await;
        self.known().entries.split_off(&from.index);
        Ok(())
    }

    async fn purge(&mut self, to: LogId<u64>) -> Stored {
        let mut known = self.known();
        known.entries = known.entries.split_off(&(to.index + 1));
        known.purged = Some(to);
        Ok(())
    }
}

/// The last applied entry and membership.
type Applied = (Option<LogId<u64>>, StoredMembership<u64, BasicNode>);

/// Does nothing with a command.
#[derive(Clone, Default)]
pub struct Machine(Arc<Mutex<Applied>>);

impl RaftSnapshotBuilder<Types> for Machine {
    async fn build_snapshot(&mut self) -> Stored<Snapshot<Types>> {
        let (last_log_id, last_membership) = self.applied_state().await?;
        let meta = SnapshotMeta { last_log_id, last_membership, snapshot_id: "0".to_owned() };
        Ok(Snapshot { meta, snapshot: Box::new(Cursor::new(Vec::new())) })
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotBuilder = Machine;

    async fn applied_state(&mut self) -> Stored<(Option<LogId<u64>>, StoredMembership<u64, BasicNode>)> {
        Ok(self.0.lock().expect("the lock is not poisoned").clone())
    }

    async fn apply<I>(&mut self, entries: I) -> Stored<Vec<()>>
    where
        I: IntoIterator<Item = Entry<Types>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut state = self.0.lock().expect("the lock is not poisoned");
        let mut responses = Vec::new();
        for entry in entries {
            state.0 = Some(entry.log_id);
            if let EntryPayload::Membership(membership) = entry.payload {
                state.1 = StoredMembership::new(Some(entry.log_id), membership);
            }
            responses.push(());
        }
        Ok(responses)
    }

    async fn get_snapshot_builder(&mut self) -> Machine {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Stored<Box<Cursor<Vec<u8>>>> {
        Ok(Box::default())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta<u64, BasicNode>,
        _: Box<Cursor<Vec<u8>>>,
    ) -> Stored {
        *self.0.lock().expect("the lock is not poisoned") = (meta.last_log_id, meta.last_membership.clone());
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Stored<Option<Snapshot<Types>>> {
        Ok(None)
    }
}
