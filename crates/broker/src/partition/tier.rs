//! A partition's side of tiered storage, and the interface to the component that provides it ([`crate::tier`]).

#![cfg_attr(not(feature = "tiered-storage"), allow(dead_code))]

use std::sync::Arc;
use std::task::Wake;
use std::time::Duration;

use ottla_config::TopicConfig;
use ottla_protocol::ErrorCode;
use ottla_replica::{FetchRead, ReadError, Replica, TierHold};
use ottla_replication::follower::Fetch;
use ottla_tiering::{DoomedSegments, LeaderView, RemoteLog, TopicIdPartition};
use tokio::sync::oneshot;
use uuid::Uuid;

use super::replica_host::ReplicaHost;
use super::summary::Role;
use super::{FoundOffset, OffsetSpec, Partition, Requester, State, TransactionCheck};
use crate::lifecycle::clock::wall_ms;
use crate::storage::nonblocking::RequestError;

/// The result of an offset lookup.
pub(crate) type Lookup = Result<Option<FoundOffset>, ErrorCode>;

/// A consumer's read below the local log start offset.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RemoteFetch {
    pub(crate) offset: i64,
    pub(crate) max_bytes: usize,
    pub(crate) at_least_one: bool,
    pub(crate) read_committed: bool,
}

/// The timestamp with which ListOffsets looks up the record with the largest one.
pub(crate) const MAX_TIMESTAMP: i64 = -3;

/// A lookup of the first record at or after a timestamp, or of [`MAX_TIMESTAMP`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct TimestampQuery {
    pub(crate) timestamp_ms: i64,
    pub(crate) requester: Requester,
    pub(crate) current_leader_epoch: i32,
    /// Unless it is positive, `remote.list.offsets.request.timeout.ms` applies.
    pub(crate) timeout_ms: i32,
}

/// The offsets that ListOffsets looks up for the timestamps -4, -5 and -6.
#[derive(Debug, Clone, Copy)]
pub(crate) enum TierOffset {
    EarliestLocal,
    LatestTiered,
    EarliestPendingUpload,
}

/// The broker's tiered storage. Except for [`RemoteTier::confirm_store`], no method waits, and any may be
/// called under a partition's lock.
pub(crate) trait RemoteTier: Send + Sync {
    /// Returns a partition's remote segments, or `None` until their metadata is loaded.
    fn remote_log(&self, partition: &Partition) -> Option<Arc<RemoteLog>>;

    /// Returns the segments of `remote` that this broker has read itself, and on which local retention may rely.
    fn verified(&self, partition: &Partition, remote: &RemoteLog) -> RemoteLog;

    /// Checks that the store has not been replaced, before a pass of local retention. Blocks for a short time at most.
    fn confirm_store(self: Arc<Self>);

    /// Records that the cluster metadata log has the deletion of this topic.
    fn topic_deleted(&self, topic_id: Uuid);

    /// Adds remote records to `read` if they are cached. Otherwise loads them, and wakes the partition's waiters.
    fn fetch(
        &self,
        partition: &Arc<Partition>,
        replica: &Replica,
        fetch: RemoteFetch,
        read: &mut FetchRead,
    ) -> Result<(), ReadError>;

    /// Returns `remote.fetch.max.wait.ms`.
    fn fetch_max_wait(&self) -> Duration;

    /// Starts a lookup in the remote and then the local segments.
    fn offset_at(
        self: Arc<Self>,
        partition: Arc<Partition>,
        query: TimestampQuery,
    ) -> oneshot::Receiver<Lookup>;

    /// Has a leader's uploads and remote retention run soon.
    fn schedule(self: Arc<Self>, partition: &Arc<Partition>);

    /// Restarts a follower's log from the tier, after OFFSET_MOVED_TO_TIERED_STORAGE in response to `request`.
    fn start_follower(self: Arc<Self>, partition: &Arc<Partition>, request: Fetch);
}

impl Wake for Partition {
    fn wake(self: Arc<Self>) {
        self.waiters.wake_all();
    }
}

impl Partition {
    pub(crate) fn topic_id_partition(&self) -> TopicIdPartition {
        TopicIdPartition::new(self.topic.clone(), self.topic_id, self.index)
    }

    pub(crate) fn is_tiered(&self) -> bool {
        self.summary.lock().local_start.is_some()
    }

    /// Returns the local log start offset of a tiered partition.
    pub(crate) fn local_start(&self) -> Option<i64> {
        self.summary.lock().local_start
    }

    pub(crate) fn tier_hold(&self) -> TierHold {
        self.summary.lock().tier_hold
    }

    /// Has a new leader wait for its check against the remote segments, if it may have lost records.
    pub(super) fn begin_tier_hold(&self, state: &mut State) {
        let Some(tier) = self.brokers.tier() else { return };
        let remote = state.replica.config().remote_storage.then(|| tier.remote_log(self)).flatten();
        self.call(state, |replica, host| replica.begin_tier_hold(remote.as_deref(), host));
    }

    /// Restores the leader epochs of the remote records, if the log has lost them and the metadata is loaded.
    pub(crate) async fn restore_remote_epochs(self: &Arc<Self>) {
        let lacks_epochs = self.summary.lock().lacks_remote_epochs;
        let Some(remote) =
            self.brokers.tier().filter(|_| lacks_epochs).and_then(|tier| tier.remote_log(self))
        else {
            return;
        };
        if let Some(Err(error)) =
            self.in_disk_queue(move |_, replica, _| replica.restore_remote_epochs(&remote)).await
        {
            tracing::error!("failed to restore the leader epochs of {self:?}: {error}; retrying");
        }
    }

    /// Returns whether `offset` is below the local log start offset of a tiered partition.
    pub(crate) fn is_remote(&self, offset: i64) -> bool {
        self.summary.lock().local_start.is_some_and(|start| offset < start)
    }

    /// Returns the leader epoch, if this node is the leader.
    pub(crate) fn led_epoch(&self) -> Option<i32> {
        let role = self.summary.lock().role;
        match role {
            Role::Leader { epoch, .. } if !self.is_deposed() => Some(epoch),
            _ => None,
        }
    }

    /// Returns the remote segments for local retention: none while they are loading, and `None` without tiered storage.
    pub(super) fn known_remote_log(&self, state: &State) -> Option<Arc<RemoteLog>> {
        let tier = self.brokers.tier().filter(|_| state.replica.config().remote_storage);
        let is_reliable = |remote: &Arc<RemoteLog>| {
            state.doomed_segments.as_ref().is_none_or(|doomed| !doomed.affect(remote, self.brokers.now_ms()))
        };
        tier.map(|tier| {
            Arc::new(tier.verified(self, &tier.remote_log(self).filter(is_reliable).unwrap_or_default()))
        })
    }

    /// Call this before the replica gets `config`.
    pub(super) fn prepare_config(&self, state: &mut State, config: &TopicConfig) {
        let before = state.replica.config().remote();
        if config.remote_storage && !before.enabled && before.delete_on_disable {
            let remote = self.brokers.tier().and_then(|tier| tier.remote_log(self));
            state.doomed_segments =
                remote.map(|remote| Box::new(DoomedSegments::new(&remote, self.brokers.now_ms())));
        }
    }

    /// Notifies tiered storage of a roll, an election, a new configuration or a new log start offset.
    pub(super) fn notify_tier(self: &Arc<Self>) {
        if let Some(tier) = self.brokers.tier() {
            tier.schedule(self);
        }
    }

    /// Calls the replica in the maintenance queue of its log directory. Returns `None` if that is stalled or has stopped.
    pub(crate) async fn in_disk_queue<R: Send + 'static>(
        self: &Arc<Self>,
        action: impl FnOnce(&Arc<Partition>, &mut Replica, &ReplicaHost<'_>) -> R + Send + 'static,
    ) -> Option<R> {
        let (partition, io) = (self.clone(), self.io());
        if io.activity.is_stalled() {
            return None;
        }
        let job = move || partition.with_replica(|replica, host| action(&partition, replica, host));
        io.maintenance.call(job).await.ok()
    }

    /// Appends the batch that `build` makes from the log, with no other append in between, and waits for its flush. Returns
    /// the offset after it.
    pub(crate) async fn append_after_reading(
        self: &Arc<Self>,
        leader_epoch: i32,
        build: impl FnOnce(&Replica) -> Result<Option<Vec<u8>>, String> + Send + 'static,
    ) -> Result<Option<i64>, String> {
        let partition = self.clone();
        let job = move || {
            let mut state = partition.state.lock();
            let Some(batch) = build(&state.replica)? else { return Ok::<_, String>(None) };
            let appended = partition.call(&mut state, |replica, host| {
                replica.append_own(&batch, Some(leader_epoch), wall_ms(), TransactionCheck::default(), host)
            });
            let appended = appended.map(|it| (it.next_offset, partition.flush_soon(&mut state)));
            partition.dispatch_effects(state);
            Ok(Some(appended.map_err(ErrorCode::name)?))
        };
        let appended =
            self.io().maintenance.call(job).await.ok().ok_or("its log directory has stopped")??;
        let Some((end, flush)) = appended else { return Ok(None) };
        if flush.flushed().await { Ok(Some(end)) } else { Err("its flush failed".to_owned()) }
    }

    /// Returns the leader's view and whether uploads are enabled, or `None` on a follower or if the lock is busy.
    pub(crate) fn try_leader_view(self: &Arc<Self>) -> Option<(LeaderView, bool)> {
        let mut state = self.state.try_lock()?;
        let view = self.call(&mut state, |replica, host| replica.leader_view(host))?;
        Some((view, !state.replica.config().remote().copy_disabled))
    }

    /// Looks up one of the offsets of tiered storage.
    pub(crate) fn tier_offset(
        &self,
        which: TierOffset,
        requester: Requester,
        current_leader_epoch: i32,
    ) -> Result<Option<FoundOffset>, RequestError> {
        let replica = &mut self.lock_for_request()?.replica;
        replica.offset_of(OffsetSpec::Tiered, requester, current_leader_epoch)?;
        let remote = || match self.brokers.tier().filter(|_| replica.config().remote_storage) {
            Some(tier) => tier.remote_log(self).ok_or(ErrorCode::OffsetNotAvailable),
            None => Ok(Arc::default()),
        };
        Ok(match which {
            TierOffset::EarliestLocal => replica.earliest_local_offset(),
            TierOffset::LatestTiered => replica.latest_tiered_offset(&*remote()?),
            TierOffset::EarliestPendingUpload => replica.earliest_pending_upload_offset(&*remote()?),
        })
    }

    /// Starts a lookup by timestamp in a [tiered](Partition::is_tiered) partition. Dropping the future cancels it.
    pub(crate) fn tiered_offset_at(
        self: &Arc<Self>,
        query: TimestampQuery,
    ) -> impl Future<Output = Lookup> + use<> {
        let result = self.brokers.tier().map(|tier| tier.offset_at(self.clone(), query));
        async move { result.ok_or(ErrorCode::KafkaStorageError)?.await.unwrap_or(Err(ErrorCode::RequestTimedOut)) }
    }
}
