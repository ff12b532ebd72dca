//! Appending to a partition that this node leads.

use ottla_log::{AppendError, Error, LeaderAppend, Origin, Transaction, VerificationGuard};
use ottla_protocol::ErrorCode;
use ottla_records::validate::{Accepted, Rejected};
use ottla_records::{Batch, TimestampType, mutant};
use ottla_replication::leader::Admission;
use tracing::{error, info};

use crate::flush::watermark_limit;
use crate::role::Role;
use crate::{Host, ProduceRules, Replica};

/// What an append has done.
#[derive(Debug, Clone, Copy)]
pub struct Appended {
    /// The first record's offset.
    pub base_offset: i64,
    /// The offset behind the last one: what [`Replica::acked`] is asked with.
    pub next_offset: i64,
    /// The append time on a topic that stamps records itself; else -1.
    pub log_append_time_ms: i64,
    /// Where the log begins.
    pub log_start_offset: i64,
    /// The epoch it was appended in.
    pub leader_epoch: i32,
    /// Whether all in-sync replicas have it already.
    pub committed: bool,
    /// Whether the topic asks for a flush before the answer. See also [`Host::reports_flushes`].
    pub flush_due: bool,
    /// Whether a segment was completed, which should be flushed soon.
    pub rolled: bool,
}

/// What the log has to know to check a batch of a transaction.
#[derive(Debug, Clone, Copy, Default)]
pub struct TransactionCheck {
    /// What [`Replica::begin_verification`] gave, once the coordinator has confirmed the transaction.
    pub guard: Option<VerificationGuard>,
    /// The transaction version of a marker.
    pub version: i16,
}

impl TransactionCheck {
    fn with(self, host: &impl Host) -> Transaction {
        Transaction { guard: self.guard, version: self.version, verify: host.verifies_transactions() }
    }
}

/// Why a batch was not appended.
#[derive(Debug)]
pub enum AppendRefusal {
    /// The partition takes none now.
    Code(ErrorCode),
    /// The batch breaks a rule.
    Rejected(Rejected),
    /// With words of its own: it does not follow on what its producer wrote before, belongs to no transaction, or has too large a record.
    Sequence(ErrorCode, String),
    /// The log could not be written.
    Storage(String),
    /// There is no room: nothing was written, and the same records may be sent again.
    Full(String),
}

impl Replica {
    /// What is asked of a client's batch, if there may be one now; with `acks_all` only while enough replicas are in sync.
    ///
    /// # Errors
    /// NOT_ENOUGH_REPLICAS, or that this node does not lead.
    pub fn admit(&self, acks_all: bool) -> Result<ProduceRules, ErrorCode> {
        self.check_leader(-1)?;
        if acks_all {
            self.check_in_sync()?;
        }
        Ok(ProduceRules::of(&self.config))
    }

    fn check_in_sync(&self) -> Result<(), ErrorCode> {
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
    /// The lead may have gone meanwhile; else what the log says.
    pub fn append(
        &mut self,
        accepted: Accepted<'_>,
        wall_ms: i64,
        guard: Option<VerificationGuard>,
        host: &impl Host,
    ) -> Result<Appended, AppendRefusal> {
        self.check_leader(-1).map_err(AppendRefusal::Code)?;
        let mut append = LeaderAppend::from_client(wall_ms, self.leader_epoch);
        if accepted.batch.is_transactional() {
            append.transaction = TransactionCheck { guard, version: 0 }.with(host);
        }
        self.write(&append, accepted, host)
    }

    /// Begins to verify a producer's transaction (KIP-890): the guard goes with the append once the transaction coordinator
    /// has confirmed the transaction. `None` if the transaction is open here already.
    ///
    /// # Errors
    /// This node does not lead.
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

    /// Appends a batch of this node's own making (coordinator records, markers): in this epoch only, or whenever this node
    /// leads.
    ///
    /// # Errors
    /// This node does not lead in that epoch, too few replicas are in sync, or what the log says.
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
        // What a coordinator writes is as durable as what acks=all asks for.
        self.check_in_sync()?;
        let transaction = check.with(host);
        let append = LeaderAppend { now_ms: wall_ms, leader_epoch, origin: Origin::Coordinator, transaction };
        let accepted = Accepted { batch, timestamp: (TimestampType::CreateTime, batch.max_timestamp) };
        self.write(&append, accepted, host).map_err(|refusal| match refusal {
            AppendRefusal::Code(code) => code,
            AppendRefusal::Rejected(_) => ErrorCode::UnknownServerError,
            // A transaction that is over, or the marker of a coordinator that is none any more.
            AppendRefusal::Sequence(code, message) => {
                info!("{self:?}: {message}");
                code
            }
            AppendRefusal::Full(message) => {
                error!("{self:?}: {message}; delete topics, lower their retention or enlarge the disk");
                ErrorCode::KafkaStorageError
            }
            AppendRefusal::Storage(message) => {
                error!("{self:?}: {message}");
                ErrorCode::KafkaStorageError
            }
        })
    }

    fn write(
        &mut self,
        append: &LeaderAppend,
        accepted: Accepted<'_>,
        host: &impl Host,
    ) -> Result<Appended, AppendRefusal> {
        let (Some(log), Role::Leads(leader)) = (&mut self.log, &mut self.role) else {
            return Err(AppendRefusal::Code(ErrorCode::NotLeaderOrFollower));
        };
        let appended = log.append_as_leader(append, &[accepted]).map_err(refusal)?;
        let mut flush_due = appended.flush_due;
        if appended.duplicate {
            // It may be on its way to the disk still.
            flush_due |=
                log.unflushed() >= self.config.flush_messages && log.recovery_point() <= appended.last_offset;
        } else {
            // Alone, a leader needs no clock.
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

fn refusal(error: AppendError) -> AppendRefusal {
    let code = match &error {
        AppendError::OutOfOrderSequence { .. } => ErrorCode::OutOfOrderSequenceNumber,
        AppendError::InvalidProducerEpoch { .. } => ErrorCode::InvalidProducerEpoch,
        AppendError::InvalidTxnState { .. } => ErrorCode::InvalidTxnState,
        AppendError::CoordinatorFenced { .. } => ErrorCode::TransactionCoordinatorFenced,
        AppendError::LargerThanSegment { .. } => ErrorCode::RecordListTooLarge,
        AppendError::Storage(Error::DiskFull { .. }) => return AppendRefusal::Full(error.to_string()),
        AppendError::Storage(error) => return AppendRefusal::Storage(error.to_string()),
        other => return AppendRefusal::Storage(other.to_string()),
    };
    AppendRefusal::Sequence(code, error.to_string())
}
