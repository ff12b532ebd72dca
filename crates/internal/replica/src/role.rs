//! The replica's role (leader, follower or neither) and its transitions.

use std::sync::Arc;

use ottla_base::mutant;
use ottla_config::TopicConfig;
use ottla_import::Phase;
use ottla_log::{Log, ReadUpTo};
use ottla_protocol::ErrorCode;
use ottla_records::Batch;
use ottla_replication::leader::{self, Acks, AlterPartitionResult, Assignment, Leader, Progress, Proposal};
use ottla_replication::{BrokerId, Follower, follower};
use tracing::warn;

use crate::copied_tail::CopiedTail;
use crate::{Host, Replica};

/// The current role and its state machine.
pub(crate) enum Role {
    /// The partition has no leader, or the replica is closed.
    Idle,
    Leads(Box<Leader>),
    Follows(Box<Follower>),
}

fn leader_settings(config: &TopicConfig, host: &impl Host) -> leader::Settings {
    leader::Settings {
        min_insync_replicas: config.min_insync_replicas.max(1) as usize,
        replica_lag_time_max_ms: host.replica_lag_time_max_ms(),
    }
}

pub(crate) fn follower_ends(log: &Log) -> follower::LogEnds {
    follower::LogEnds { start: log.log_start(), end: log.log_end(), last_epoch: log.latest_epoch() }
}

impl Replica {
    /// Makes this replica the leader, or updates the assignment if it already is (Kafka's
    /// `Partition.makeLeader`).
    pub fn lead(&mut self, assignment: Assignment, config: Arc<TopicConfig>, host: &impl Host) {
        self.apply_config(config, host);
        if self.leader().is_none() {
            self.is_end_unchecked = true;
            self.flush_if_due(host);
        }
        self.finish_truncation(host);
        if self.import_phase() != Some(Phase::Releasing) {
            self.forget_deleted_transactions(assignment.leader_epoch);
        }
        // Another broker may have led in between, without this replica having seen it.
        let is_elected = !self.remains_leader_in(assignment.leader_epoch);
        // A metadata change can arrive during shutdown.
        let Some(log) = &mut self.log else { return };
        let leader_epoch = assignment.leader_epoch;
        if self.leader_epoch < leader_epoch || log.latest_epoch().is_none() {
            log.begin_epoch(leader_epoch);
        }
        if self.leader_epoch < leader_epoch || !matches!(self.role, Role::Leads(_)) {
            self.copied_tail = CopiedTail::None;
        }
        log.confirm();
        if is_elected
            && let Some(deletion) = host.recorded_deletion()
            && deletion.apply(log)
        {
            self.log_start.want(log.log_start());
            // The deletion may have raised the high watermark too, so the leader starts again from the log's offsets.
            if matches!(self.role, Role::Leads(_)) {
                self.role = Role::Idle;
            }
        }
        let progress = match &mut self.role {
            Role::Leads(leader) => leader.partition_changed(assignment, host, host.now_ms()),
            role => {
                // The fetcher must stop fetching from the previous leader.
                self.effects.asks_anew |= matches!(role, Role::Follows(_));
                let ends = leader::LogEnds {
                    start: log.log_start(),
                    end: log.log_end(),
                    high_watermark: log.high_watermark(),
                };
                let settings = leader_settings(&self.config, host);
                let (own, epoch) = (host.id(), host.broker_epoch());
                let (leader, progress) =
                    Leader::new(own, epoch, settings, assignment, ends, host, host.now_ms());
                *role = Role::Leads(Box::new(leader));
                progress
            }
        };
        self.leader_epoch = leader_epoch;
        self.may_have_lost_log &= leader_epoch > 0;
        self.complete_copy(host);
        self.forget_copied_producers();
        self.effects.wakes = true;
        self.advance(progress);
        self.apply_tiering(host);
        // Tiered storage may have the next offset, so a tiered log waits for the retention check after its hold.
        if !self.config.remote_storage {
            self.repair_log_end(host);
        }
    }

    /// Makes this replica a follower of `leader` (Kafka's `Partition.makeFollower`). Ignores an older leader
    /// epoch.
    pub fn follow(
        &mut self,
        leader: BrokerId,
        leader_epoch: i32,
        config: Arc<TopicConfig>,
        host: &impl Host,
    ) {
        if leader_epoch < self.leader_epoch && !self.drop_batch_of_unknown_epoch(leader_epoch, host) {
            return;
        }
        self.apply_config(config, host);
        self.flush_if_due(host);
        self.may_have_lost_log &= leader_epoch > 0;
        self.complete_copy(host);
        let Some(log) = &self.log else { return };
        let is_unchanged = matches!(&self.role, Role::Follows(follower)
            if follower.leader() == leader && follower.leader_epoch() == leader_epoch);
        if is_unchanged {
            return;
        }
        let settings = follower::Settings { fetch_backoff_ms: host.fetch_backoff_ms() };
        let follower =
            Follower::new(leader, leader_epoch, settings, follower_ends(log), log.high_watermark());
        self.role = Role::Follows(Box::new(follower));
        self.leader_epoch = leader_epoch;
        self.complete_copy(host);
        self.copied_tail = if self.has_unverified_tail() { CopiedTail::Unverified } else { CopiedTail::None };
        self.forget_deleted_transactions(leader_epoch);
        self.forget_copied_producers();
        self.role_changed();
    }

    /// Removes a last batch whose leader epoch is above the current one, so that it is fetched again. No CRC covers that field, and
    /// after a crash only the metadata shows that it is damaged. Returns whether it has done so.
    fn drop_batch_of_unknown_epoch(&mut self, current: i32, host: &impl Host) -> bool {
        let Some(log) = self.log.as_ref().filter(|_| host.is_electable(current) == Some(false)) else {
            return false;
        };
        let Some(last) = log.epochs().last().filter(|last| last.epoch > current) else { return false };
        let (epoch, start) = (last.epoch, last.start_offset);
        let batch = log.begin_read(start, 1, true, ReadUpTo::LogEnd).and_then(|read| read.slice.to_vec());
        let is_last =
            |bytes: Vec<u8>| Batch::parse(&bytes).is_ok_and(|it| it.last_offset() + 1 == log.log_end());
        // A batch that contradicts its epoch shows that the checkpoint is damaged instead.
        let is_damaged = matches!(batch, Err(ottla_log::Error::Corrupt { .. }));
        if !(is_damaged || batch.is_ok_and(is_last)) || log.epoch_at(start - 1) > Some(current) {
            return false;
        }
        warn!(
            "[UnifiedLog partition={self:?}] truncating to offset {start}: the last batch has the unknown leader epoch {epoch}"
        );
        self.truncate_with_checkpoints(start, host).is_ok()
    }

    /// Records that the partition has no leader.
    pub fn resign(&mut self, leader_epoch: i32) {
        self.role = Role::Idle;
        self.leader_epoch = self.leader_epoch.max(leader_epoch);
        self.forget_deleted_transactions(self.leader_epoch);
        self.role_changed();
    }

    /// Notifies the delayed operations and the fetcher of a role change.
    fn role_changed(&mut self) {
        self.effects.wakes = true;
        self.effects.asks_anew = true;
    }

    /// Applies a new topic configuration.
    pub fn configure(&mut self, config: Arc<TopicConfig>, host: &impl Host) {
        self.apply_config(config, host);
        let Role::Leads(leader) = &mut self.role else { return };
        let progress = leader.configure(leader_settings(&self.config, host), host, host.now_ms());
        // `min.insync.replicas` affects delayed produce requests.
        self.effects.wakes = true;
        self.advance(progress);
    }

    /// Applies the output of the leader state machine.
    pub(crate) fn advance(&mut self, progress: Progress) {
        if let (Some(high_watermark), Some(log)) = (progress.high_watermark, &mut self.log) {
            log.set_high_watermark(high_watermark);
        }
        // DeleteRecords requests wait for the low watermark.
        self.effects.wakes |= progress.low_watermark.is_some();
        if progress.proposal.is_some() {
            self.effects.proposal = progress.proposal;
        }
    }

    /// Passes a raised log start offset on to the state machine.
    pub(crate) fn log_start_moved(&mut self, host: &impl Host) {
        let Some(start) = self.log.as_ref().map(Log::log_start) else { return };
        match &mut self.role {
            Role::Leads(leader) if leader.log_start() < start => {
                let progress = leader.log_start_raised(start, host);
                self.advance(progress);
            }
            Role::Follows(follower) if follower.log().start < start => {
                follower.log_start_raised(start);
                // The next fetch reports it to the leader.
                self.effects.asks_anew = true;
            }
            _ => {}
        }
    }

    /// Handles the controller's AlterPartition response to `proposal`.
    pub fn handle_alter_partition_response(
        &mut self,
        proposal: &Proposal,
        response: AlterPartitionResult,
        host: &impl Host,
    ) {
        let Role::Leads(leader) = &mut self.role else { return };
        let progress = leader.handle_alter_partition_response(proposal, response, host, host.now_ms());
        // DeleteRecords requests do not wait for a replica that has left the ISR.
        self.effects.wakes = true;
        self.advance(progress);
    }

    /// Runs the leader's periodic work: ISR shrink and AlterPartition retries. Returns the milliseconds until
    /// the next call, or `None` unless this replica is a leader with followers.
    pub fn poll(&mut self, host: &impl Host) -> Option<i64> {
        let Role::Leads(leader) = &mut self.role else { return None };
        if leader.remotes().is_empty() {
            return None;
        }
        let now_ms = host.now_ms();
        let progress = leader.poll(host, now_ms);
        let next = (leader.next_poll(now_ms) - now_ms).max(1);
        self.advance(progress);
        Some(next)
    }

    /// Records that follower `replica` removed this partition from its fetches at `since_ms`.
    pub fn follower_left(&mut self, replica: BrokerId, since_ms: i64, host: &impl Host) {
        let Role::Leads(leader) = &mut self.role else { return };
        let progress = leader.follower_left(replica, since_ms, host, host.now_ms());
        self.advance(progress);
    }

    /// Returns the result of an `acks=all` produce that was appended in `leader_epoch` and ends before offset
    /// `required`, or `None` while it must wait. Call it again whenever
    /// [`Effects::wakes`](crate::Effects::wakes) is set.
    #[must_use]
    pub fn acked(&self, leader_epoch: i32, required: i64) -> Option<Result<(), ErrorCode>> {
        let outlives = mutant::is("truncation-leaves-waiters");
        match &self.role {
            Role::Leads(leader) if self.leader_epoch == leader_epoch || outlives => {
                match leader.may_ack(required) {
                    Acks::Acked => Some(Ok(())),
                    Acks::Waiting => None,
                    Acks::NotEnoughReplicasAfterAppend => Some(Err(ErrorCode::NotEnoughReplicasAfterAppend)),
                }
            }
            _ if outlives => None,
            _ => Some(Err(ErrorCode::NotLeaderOrFollower)),
        }
    }
}
