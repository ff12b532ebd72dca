//! A replica of a tiered topic: local retention, uploads, the log start offset, and starting a follower from the tier.
//!
//! Every decision takes the partition's [`RemoteLog`] as an argument. The replica keeps no copy of it that a truncation or
//! a leader change could outdate.

use ottla_base::mutant;
use ottla_log::disk_space::Level;
use ottla_log::{Error, ExportedSegment, Log, LogPrefix};
use ottla_replication::follower::{Fetch, Follower, Settings};
use ottla_tiering::{DeletionReason, LeaderView, Lineage, RemoteLog, RemoteSegment, TopicIdPartition};
use tracing::{error, info};
use uuid::Uuid;

use crate::role::{Role, follower_ends};
use crate::{Host, Replica, TierHold};

pub(crate) fn lineage(log: &Log) -> Lineage {
    Lineage::new(log.epochs().iter().map(|entry| (entry.epoch, entry.start_offset)).collect(), log.log_end())
}

fn uploaded_end(log: &Log, remote: &RemoteLog) -> i64 {
    if mutant::is("tier-deletes-before-upload") {
        return log.log_end();
    }
    remote.uploaded_end(&lineage(log), log.local_log_start())
}

/// Returns whether retention would delete a segment of a tiered log that reaches past the `checkpointed` log start offset.
/// It may not be uploaded, so a replica that then lost its leader epochs would wait for remote records that do not exist.
/// A full disk cannot wait, because the checkpoint needs space.
fn awaits_checkpoint(log: &Log, checkpointed: i64, host: &impl Host) -> bool {
    let may_be_tiered = log.is_tiered() || !host.has_current_metadata();
    let mut ends = log.segments().skip(1).map(|(base, _)| base).take_while(|end| *end <= log.log_start());
    may_be_tiered && log.dir().level() < Level::Refuse && ends.any(|end| end > checkpointed)
}

impl Replica {
    /// Applies `remote.storage.enable` to the log. Turning it off cannot be undone, so that waits for current metadata: a
    /// starting broker replays configurations from before tiering was enabled. A leader always has it.
    #[inline]
    pub(crate) fn apply_tiering(&mut self, host: &impl Host) {
        let is_enabled = self.config.remote_storage;
        let is_check_due = self.is_last_epoch_unchecked && host.has_current_metadata();
        if let Some(log) = &mut self.log
            && log.is_tiered() != is_enabled
            && (is_enabled || matches!(self.role, Role::Leads(_)) || host.has_current_metadata())
        {
            log.set_tiered(is_enabled);
            self.checkpoint_tiered_start();
            self.log_start_moved(host);
        }
        if is_check_due {
            self.check_last_epoch();
        }
    }

    /// Drops the leader epoch of a log that has turned out to be empty. The follower has sent no request yet.
    fn check_last_epoch(&mut self) {
        self.is_last_epoch_unchecked = false;
        let Some(log) = self.log.as_mut().filter(|log| log.log_start() == log.log_end()) else { return };
        match &mut self.role {
            Role::Leads(_) => return,
            Role::Follows(follower) => follower.restarted(log.log_end()),
            Role::Idle => {}
        }
        log.drop_empty_epoch();
    }

    /// Applies retention to the local segments and returns the number deleted. `remote` is `None` on a broker without
    /// tiered storage. Metadata that lags only delays a deletion.
    ///
    /// # Errors
    /// The disk failed.
    pub fn apply_retention(
        &mut self,
        remote: Option<&RemoteLog>,
        now_ms: i64,
        host: &impl Host,
    ) -> Result<usize, Error> {
        self.apply_floor();
        let config = self.config.clone();
        let (rules, checkpointed) = (config.remote(), self.log_start.durable(i64::MAX));
        let deleted =
            self.maintain(host, |log| match remote.filter(|_| rules.enabled && !rules.copy_disabled) {
                _ if awaits_checkpoint(log, checkpointed, host) => {
                    log.delete_segments_below(checkpointed, now_ms)
                }
                Some(remote) => {
                    log.restore_leader_epochs()?;
                    let uploaded_end = uploaded_end(log, remote);
                    log.apply_local_retention(
                        uploaded_end,
                        rules.local_retention_ms,
                        rules.local_retention_bytes,
                        now_ms,
                    )
                }
                None if mutant::is("retention-too-early") => {
                    log.apply_retention(now_ms + 1_000).map(|it| it.segments())
                }
                None => log.apply_retention(now_ms).map(|deleted| deleted.segments()),
            });
        self.checkpoint_tiered_start();
        deleted.unwrap_or(Ok(0))
    }

    /// Sets the offset before which the topic's Iceberg table has every record, and returns the previous one.
    pub fn set_table_offset(&mut self, offset: i64) -> i64 {
        std::mem::replace(&mut self.table_offset, offset)
    }

    /// Returns the offset from which retention and compaction keep the records.
    fn floor(&self) -> i64 {
        if self.config.table.mode == ottla_config::topic::table::Mode::None {
            i64::MAX
        } else {
            self.table_offset
        }
    }

    /// Call this before retention or compaction.
    pub(crate) fn apply_floor(&mut self) {
        let floor = self.floor();
        self.log.iter_mut().for_each(|log| log.set_floor(floor));
    }

    /// Asks for a checkpoint of the log start offset, which the segments of a tiered log do not show.
    pub(crate) fn checkpoint_tiered_start(&mut self) {
        if let Some(log) = self.log.as_ref().filter(|log| log.is_tiered()) {
            self.log_start.want(log.log_start());
        }
    }

    /// Returns the largest timestamp and size of each local segment that is wholly in the store, in offset order.
    ///
    /// # Errors
    /// The disk failed.
    pub fn uploaded_segments(&mut self, remote: &RemoteLog) -> Result<Vec<(i64, u32)>, Error> {
        let Some(log) = self.log.as_mut().filter(|_| self.config.remote_storage) else {
            return Ok(Vec::new());
        };
        let end = uploaded_end(log, remote);
        let mut segments = log.completed()?;
        segments.truncate(log.segments().skip(1).take_while(|(base, _)| *base <= end).count());
        Ok(segments)
    }

    /// Deletes up to `count` of the [uploaded segments](Replica::uploaded_segments) to free disk space, and returns the
    /// number deleted.
    ///
    /// # Errors
    /// The disk failed.
    pub fn delete_uploaded(&mut self, count: usize, remote: &RemoteLog, now_ms: i64) -> Result<usize, Error> {
        let Some(log) = self.log.as_mut().filter(|_| self.config.remote_storage) else { return Ok(0) };
        log.delete_uploaded(count, uploaded_end(log, remote), now_ms)
    }

    /// Returns the input of a leader's tiering decisions, or `None` if this replica is not the leader. It does no I/O.
    #[must_use]
    pub fn leader_view(&self, host: &impl Host) -> Option<LeaderView> {
        let log = self.log.as_ref().filter(|_| self.leader().is_some())?;
        let mut view = LeaderView::new(host.id(), self.leader_epoch, lineage(log));
        (view.log_start, view.last_stable_offset) = (log.log_start(), log.last_stable_offset());
        let ends = log.segments().skip(1).map(|(base, _)| base).chain([log.log_end()]);
        view.segments = log.segments().zip(ends).map(|((base, size), end)| (base..end, size)).collect();
        view.retention_floor = self.floor();
        // An empty `cleanup.policy` keeps records for ever.
        if self.config.cleanup.delete && log.hold().is_none() {
            (view.retention_ms, view.retention_bytes) =
                (self.config.retention_ms, self.config.retention_bytes);
        }
        Some(view)
    }

    /// Returns the segment that this leader should upload next, under the new random `id`, with its files.
    ///
    /// # Errors
    /// The disk failed.
    pub fn next_upload(
        &mut self,
        partition: &TopicIdPartition,
        id: Uuid,
        remote: &RemoteLog,
        host: &impl Host,
    ) -> Result<Option<(RemoteSegment, ExportedSegment)>, Error> {
        let rules = self.config.remote();
        if let Some(log) = self.log.as_mut().filter(|_| rules.enabled) {
            log.restore_leader_epochs()?;
        }
        let Some(view) = self.leader_view(host).filter(|_| rules.enabled && !rules.copy_disabled) else {
            return Ok(None);
        };
        let (Some(offsets), Some(log)) = (view.next_upload(remote), &mut self.log) else { return Ok(None) };
        if log.hold().is_some_and(|hold| offsets.end > hold) {
            return Ok(None);
        }
        let leader_epochs = view.lineage.epochs_between(offsets.start, offsets.end);
        if leader_epochs.is_empty() {
            let reason = format!(
                "the segment at offset {} has no leader epoch, which tiered storage needs; delete the records before offset {}",
                offsets.start, offsets.end
            );
            return Err(Error::Io {
                action: "upload from",
                path: log.path().to_owned(),
                source: std::io::Error::other(reason),
            });
        }
        let Some(files) = log.export_segment(offsets.start, host.wall_ms())? else { return Ok(None) };
        let following = view
            .segments
            .iter()
            .filter(|(later, _)| later.start >= offsets.end)
            .map(|(_, size)| u64::from(*size));
        // `remote.copy.lag.*` yields to a low disk, which only uploads can free.
        if log.dir().level() == Level::Plenty
            && !rules.is_copy_due(host.wall_ms().saturating_sub(files.max_timestamp), following.sum())
        {
            return Ok(None);
        }
        let mut segment =
            RemoteSegment::new(partition.clone(), id, offsets.start, offsets.end - 1, files.log.len() as u32);
        (segment.broker_id, segment.event_timestamp_ms) = (host.id(), host.wall_ms());
        (segment.max_timestamp_ms, segment.leader_epochs) = (files.max_timestamp, leader_epochs);
        segment.txn_index_empty = files.transaction_index.is_none();
        self.import.uploading_end = offsets.end;
        Ok(Some((segment, files)))
    }

    /// Like [`Replica::apply_total_retention`], without the reasons.
    pub fn expire_remote(
        &mut self,
        remote: &RemoteLog,
        limit: usize,
        host: &impl Host,
    ) -> Vec<RemoteSegment> {
        self.apply_total_retention(remote, limit, host).into_iter().map(|(segment, _)| segment).collect()
    }

    /// Applies total retention on a leader: raises the log start offset, and returns up to `limit` remote segments to
    /// delete. Do not call it during an upload of this partition.
    ///
    /// `remote` must have been read to its end since the process started, and must be no older than any that was passed to
    /// this replica before.
    pub fn apply_total_retention(
        &mut self,
        remote: &RemoteLog,
        limit: usize,
        host: &impl Host,
    ) -> Vec<(RemoteSegment, DeletionReason)> {
        if let Err(error) = self.restore_remote_epochs(remote) {
            error!("failed to restore the leader epochs of {self:?}: {error}; its remote segments are kept");
        }
        let Some(mut view) = self.leader_view(host).filter(|_| self.tier_hold() == TierHold::None) else {
            return Vec::new();
        };
        let rules = self.config.remote();
        if !rules.enabled {
            // A later leader may have seen tiering enabled again.
            let known = remote
                .segments()
                .filter(|it| rules.delete_on_disable && it.last_epoch() <= view.leader_epoch);
            return known
                .take(limit)
                .map(|it| (RemoteSegment::clone(it), DeletionReason::TieringDisabled))
                .collect();
        }
        let has_limit =
            (view.retention_ms >= 0 || view.retention_bytes >= 0) && !mutant::is("tier-expiry-awaits-upload");
        if let Some(log) = self.log.as_mut().filter(|_| has_limit) {
            // If the disk fails, only the remote segments expire.
            view.max_timestamps =
                log.completed().into_iter().flatten().map(|(timestamp, _)| timestamp).collect();
        }
        let (now_ms, start) = (host.wall_ms(), view.retained_start(remote, host.wall_ms()));
        if start > view.log_start {
            info!("retention or a recorded deletion raised the log start offset of {self:?} to {start}");
        }
        self.maintain(host, |log| log.follow_log_start(start));
        self.checkpoint_tiered_start();
        let Some(view) = self.leader_view(host) else { return Vec::new() };
        let due = remote.segments().filter_map(|it| Some((it, view.deletion_reason(remote, it, now_ms)?)));
        due.take(limit).map(|(segment, reason)| (RemoteSegment::clone(segment), reason)).collect()
    }

    /// Restarts a follower's log after `prefix`, because the leader responded to `request` with
    /// OFFSET_MOVED_TO_TIERED_STORAGE. `log_start` is the leader's. Returns false if the follower has moved on since.
    ///
    /// # Errors
    /// `prefix` is damaged, or the disk failed.
    pub fn start_from_tier(
        &mut self,
        request: &Fetch,
        prefix: &LogPrefix,
        log_start: i64,
        host: &impl Host,
    ) -> Result<bool, Error> {
        let (Some(log), Role::Follows(follower)) = (&mut self.log, &mut self.role) else { return Ok(false) };
        let is_current = follower.leader_epoch() == request.leader_epoch && log.log_end() == request.offset;
        if !is_current || !self.config.remote_storage || prefix.end <= request.offset {
            return Ok(false);
        }
        log.dir().check_descriptors()?;
        self.log_start.lowered(log_start);
        host.prepare_truncation(log_start)?;
        host.lower_checkpoints(0, log_start)?;
        let restarted = log.restart_after(prefix, log_start, host.wall_ms());
        let lowered = host.lower_checkpoints(log.recovery_point(), log.first_dirty());
        let settings = Settings { fetch_backoff_ms: host.fetch_backoff_ms() };
        **follower = Follower::new(
            follower.leader(),
            request.leader_epoch,
            settings,
            follower_ends(log),
            log.high_watermark(),
        );
        self.effects.asks_anew = true;
        self.checkpoint_tiered_start();
        restarted.and(lowered).map(|()| true)
    }
}
