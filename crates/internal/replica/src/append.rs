//! The leader's append path (Kafka's `Partition.appendRecordsToLeader`).

use ottla_base::mutant;
use ottla_log::{AppendError, Error, LeaderAppend, Origin, Transaction, VerificationGuard};
use ottla_protocol::ErrorCode;
use ottla_records::validate::{Accepted, Rejected};
use ottla_records::{Batch, TimestampType};
use ottla_replication::leader::Admission;
use tracing::{error, info};

use crate::flush::watermark_limit;
use crate::role::Role;
use crate::{Host, ProduceRules, ProducerBatch, Replica, TierHold};

/// The result of an append (Kafka's `LogAppendInfo`).
#[derive(Debug, Clone, Copy)]
pub struct Appended {
    /// The first record's offset.
    pub base_offset: i64,
    /// The offset after the last record. Pass it to [`Replica::acked`].
    pub next_offset: i64,
    /// The append time if the topic uses `LogAppendTime`, otherwise -1.
    pub log_append_time_ms: i64,
    /// The log start offset.
    pub log_start_offset: i64,
    /// The leader epoch of the append.
    pub leader_epoch: i32,
    /// Whether the high watermark has already passed the records.
    pub committed: bool,
    /// Whether `flush.messages` requires a flush before the response. See also [`Host::reports_flushes`].
    pub flush_due: bool,
    /// Whether the append rolled a segment, which should be flushed soon.
    pub rolled: bool,
}

/// The inputs for validating a transactional batch.
#[derive(Debug, Clone, Copy, Default)]
pub struct TransactionCheck {
    /// The guard from [`Replica::begin_verification`], once the coordinator has confirmed the transaction.
    pub guard: Option<VerificationGuard>,
    /// The transaction version of a marker.
    pub version: i16,
}

impl TransactionCheck {
    fn with(self, host: &impl Host) -> Transaction {
        Transaction { guard: self.guard, version: self.version, verify: host.verifies_transactions() }
    }
}

/// The reason why a batch was not appended.
#[derive(Debug)]
pub enum AppendRejection {
    /// The partition does not accept appends now.
    Code(ErrorCode),
    /// The batch failed validation.
    Rejected(Rejected),
    /// An error with its own message, such as an out-of-order sequence number, an invalid transaction state
    /// or an oversized record.
    Sequence(ErrorCode, String),
    /// The log could not be written.
    Storage(String),
    /// The disk is full. Nothing was written, so the records can be retried.
    Full(String),
}

impl Replica {
    /// Checks that the partition accepts a produce request and returns its validation rules. With `acks_all`,
    /// it also checks `min.insync.replicas`.
    ///
    /// # Errors
    /// NOT_ENOUGH_REPLICAS, or the errors of [`Replica::check_leader`].
    pub fn admit(&self, acks_all: bool) -> Result<ProduceRules, ErrorCode> {
        self.check_leader(-1)?;
        if acks_all {
            self.check_in_sync()?;
        }
        Ok(ProduceRules::of(&self.config))
    }

    pub(crate) fn check_in_sync(&self) -> Result<(), ErrorCode> {
        match &self.role {
            Role::Leads(leader) if leader.admits() != Admission::Admitted => {
                Err(ErrorCode::NotEnoughReplicas)
            }
            _ => Ok(()),
        }
    }

    /// Appends a client's batch, which [`ProduceRules::accept`] has checked.
    ///
    /// # Errors
    /// This broker is no longer the leader, or the log rejected the batch or failed.
    pub fn append(
        &mut self,
        accepted: Accepted<'_>,
        wall_ms: i64,
        guard: Option<VerificationGuard>,
        host: &impl Host,
    ) -> Result<Appended, AppendRejection> {
        self.check_leader(-1).map_err(AppendRejection::Code)?;
        if self.config.import().is_some() {
            return Err(self.read_only());
        }
        if let (Some(batch), Some(log)) = (ProducerBatch::of(accepted.batch.header()), &self.log)
            && log.producer(batch.producer_id()).is_none()
            && !host.admits_first_batch(batch)
        {
            // Clients retry this error, and know that nothing was written.
            let why = "an earlier batch of this producer has failed and must be sent again first";
            return Err(AppendRejection::Sequence(ErrorCode::NotEnoughReplicas, why.to_owned()));
        }
        let mut append = LeaderAppend::from_client(wall_ms, self.leader_epoch);
        if accepted.batch.is_transactional() {
            append.transaction = TransactionCheck { guard, version: 0 }.with(host);
        }
        self.write(&append, accepted, host).map_err(|rejection| self.doubt_sequence_gap(rejection, host))
    }

    /// Starts transaction verification (KIP-890). Pass the guard to the append once the transaction
    /// coordinator has confirmed the transaction. Returns `None` if the transaction is already open on this
    /// partition.
    ///
    /// # Errors
    /// The errors of [`Replica::check_leader`].
    pub fn begin_verification(
        &mut self,
        (id, epoch): (i64, i16),
        sequence: i32,
        supports_epoch_bump: bool,
        host: &impl Host,
    ) -> Result<Option<VerificationGuard>, ErrorCode> {
        self.check_leader(-1)?;
        let log = self.log.as_mut();
        Ok(log
            .and_then(|log| log.begin_verification(host.wall_ms(), id, sequence, epoch, supports_epoch_bump)))
    }

    /// Appends a batch that this broker built: coordinator records or a transaction marker. If `leader_epoch`
    /// is given, it must be the current one.
    ///
    /// # Errors
    /// This broker is not the leader in that epoch, the ISR is too small, or the log rejected the batch or
    /// failed.
    pub fn append_own(
        &mut self,
        batch: &[u8],
        leader_epoch: Option<i32>,
        wall_ms: i64,
        check: TransactionCheck,
        host: &impl Host,
    ) -> Result<Appended, ErrorCode> {
        let batch = Batch::parse(batch).expect("REPLICA-2 a batch that was built can be parsed");
        let leader_epoch = leader_epoch.unwrap_or(self.leader_epoch);
        if self.check_leader(-1).is_err() || self.leader_epoch != leader_epoch {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        if let Some(result) = self.withhold(&batch) {
            return result;
        }
        // Coordinator writes have the durability of acks=all.
        self.check_in_sync()?;
        let transaction = check.with(host);
        let append = LeaderAppend { now_ms: wall_ms, leader_epoch, origin: Origin::Coordinator, transaction };
        let accepted = Accepted { batch, timestamp: (TimestampType::CreateTime, batch.max_timestamp) };
        self.write(&append, accepted, host).map_err(|rejection| match rejection {
            AppendRejection::Code(code) => code,
            AppendRejection::Rejected(_) => ErrorCode::UnknownServerError,
            // The transaction has ended, or the marker comes from a fenced coordinator.
            AppendRejection::Sequence(code, message) => {
                info!("partition {self:?} rejected a coordinator's batch: {message}");
                code
            }
            AppendRejection::Full(message) => {
                error!("failed to append to partition {self:?}: {message}; delete topics, lower their retention or enlarge the disk");
                ErrorCode::KafkaStorageError
            }
            AppendRejection::Storage(message) => {
                error!("failed to append to partition {self:?}: {message}");
                ErrorCode::KafkaStorageError
            }
        })
    }

    /// Returns the ID and epoch of each producer with an open transaction, and a coordinator epoch for its marker. The oldest
    /// transaction comes first.
    pub(crate) fn open_transactions(&self) -> Vec<((i64, i16), i32)> {
        let producers = self.log.iter().flat_map(|log| log.producers());
        let mut open: Vec<_> = producers
            .filter_map(|(id, it)| {
                Some((it.open_transaction()?, (id, it.epoch), it.coordinator_epoch.max(0)))
            })
            .collect();
        open.sort_unstable();
        open.into_iter().map(|(_, producer, coordinator_epoch)| (producer, coordinator_epoch)).collect()
    }

    /// Appends a batch that this replica built, whatever the size of the ISR.
    pub(crate) fn write_own(&mut self, batch: &[u8], host: &impl Host) -> Result<Appended, AppendRejection> {
        let batch = Batch::parse(batch).expect("REPLICA-2 a batch that was built can be parsed");
        let (now_ms, leader_epoch) = (host.wall_ms(), self.leader_epoch);
        let transaction = TransactionCheck::default().with(host);
        let append = LeaderAppend { now_ms, leader_epoch, origin: Origin::Coordinator, transaction };
        let accepted = Accepted { batch, timestamp: (TimestampType::CreateTime, batch.max_timestamp) };
        self.write(&append, accepted, host)
    }

    fn write(
        &mut self,
        append: &LeaderAppend,
        accepted: Accepted<'_>,
        host: &impl Host,
    ) -> Result<Appended, AppendRejection> {
        let hold = self.tier_hold();
        let (Some(log), Role::Leads(leader), TierHold::None) = (&mut self.log, &mut self.role, hold) else {
            return Err(AppendRejection::Code(ErrorCode::NotLeaderOrFollower));
        };
        let appended = log.append_as_leader(append, &[accepted]).map_err(rejection)?;
        let mut flush_due = appended.flush_due;
        if appended.duplicate {
            // The original batch may not be flushed yet.
            flush_due |=
                log.unflushed() >= self.config.flush_messages && log.recovery_point() <= appended.last_offset;
        } else {
            // A leader without followers skips reading the clock.
            let now_ms = if leader.remotes().is_empty() { 0 } else { host.now_ms() };
            if flush_due && host.reports_flushes() {
                leader.limit_watermark(watermark_limit(log));
            }
            let progress = leader.appended(log.log_end(), host, now_ms);
            self.advance(progress);
        }
        let (log_start_offset, high_watermark) =
            self.log.as_ref().map_or((-1, -1), |log| (log.log_start(), log.high_watermark()));
        let is_known = appended.duplicate && mutant::is("duplicate-acknowledged-at-once");
        Ok(Appended {
            base_offset: appended.first_offset,
            next_offset: appended.last_offset + 1,
            log_append_time_ms: appended.log_append_time,
            log_start_offset,
            leader_epoch: self.leader_epoch,
            committed: high_watermark > appended.last_offset || is_known,
            flush_due,
            rolled: appended.rolled,
        })
    }
}

fn rejection(error: AppendError) -> AppendRejection {
    let code = match &error {
        AppendError::OutOfOrderSequence { .. } => ErrorCode::OutOfOrderSequenceNumber,
        AppendError::InvalidProducerEpoch { .. } => ErrorCode::InvalidProducerEpoch,
        AppendError::InvalidTxnState { .. } => ErrorCode::InvalidTxnState,
        AppendError::CoordinatorFenced { .. } => ErrorCode::TransactionCoordinatorFenced,
        AppendError::LargerThanSegment { .. } => ErrorCode::RecordListTooLarge,
        AppendError::Storage(Error::DiskFull { .. }) => return AppendRejection::Full(error.to_string()),
        AppendError::Storage(error) => return AppendRejection::Storage(error.to_string()),
        other => return AppendRejection::Storage(other.to_string()),
    };
    AppendRejection::Sequence(code, error.to_string())
}
